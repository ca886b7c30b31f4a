//! Records of readers, whichever peer forwards them.

use crate::testing::{NOW, change, node, put, replica, signer};
use crate::*;
use chinwag_base::{Core, MemberState, Moment, Role, Value};
use chinwag_crdt::KeyContent;
use std::collections::BTreeSet;
use std::time::Duration;

fn role(node: u8) -> Role {
    match node {
        3 => Role::Reader,
        _ => Role::Member,
    }
}

/// Creates node 1's DHT, connected to member 2 and reader 3. Node 9 is unknown to it.
fn owner() -> Dht {
    let mut dht = Dht::new(Config::default(), replica(1), signer(1).clone(), Vec::new(), 1, Moment::ZERO);
    let member = |n| Member {
        node: node(n),
        state: MemberState::Alive,
        is_silent: false,
        role: role(n),
        rtt: None,
        is_metered: false,
    };
    for input in [
        Input::Wall(NOW),
        Input::Members { members: (1..=3).map(member).collect() },
        Input::PeerUp { peer: node(2), role: Role::Member },
        Input::PeerUp { peer: node(3), role: Role::Reader },
    ] {
        outputs(&mut dht, input);
    }
    dht
}

/// Handles `input` and returns the outputs, confirming each batch as durable at once.
fn outputs(dht: &mut Dht, input: Input) -> Vec<Output> {
    dht.handle(Moment::ZERO, input);
    let mut outputs = Vec::new();
    while let Some(output) = dht.poll_output() {
        if let Output::Persist { batch, .. } = output {
            dht.handle(Moment::ZERO, Input::Persisted { batch });
        }
        outputs.push(output);
    }
    outputs
}

fn record(cell: Cell) -> Record {
    Record::cell("k".parse().unwrap(), cell, NOW)
}

/// Returns the stored values of `k` after member `from` has handed `cell` off.
fn values_after_put(dht: &mut Dht, from: u8, cell: Cell) -> BTreeSet<String> {
    let message = Message::Put { rpc: RpcId(1), record: record(cell), forwarded: true };
    outputs(dht, Input::Message { from: node(from), message });
    let entry = dht.store().get(&RecordKey::Cell("k".parse().unwrap()).id(), NOW);
    entry.and_then(|entry| entry.cell()).map(values).unwrap_or_default()
}

fn values(cell: &Cell) -> BTreeSet<String> {
    match cell.read() {
        None => BTreeSet::new(),
        Some(KeyContent::Register { siblings, .. }) => {
            siblings.iter().map(|sibling| sibling.value.as_text().unwrap().to_owned()).collect()
        }
        Some(other) => panic!("{other:?}"),
    }
}

#[test]
fn a_readers_change_is_dropped_whichever_peer_forwards_it() {
    let mut dht = owner();
    let good = put(2, 1, "by a member");
    let bad = put(3, 1, "by a reader");
    assert_eq!(values_after_put(&mut dht, 2, bad.clone()), BTreeSet::new());
    let mut both = good.clone();
    both.join(&bad).unwrap();
    let member = BTreeSet::from(["by a member".to_owned()]);
    assert_eq!(values_after_put(&mut dht, 2, both), member, "the rest of the record is accepted");
    assert_eq!(
        values_after_put(&mut dht, 2, change(&good, &Edit::Delete, 3, 2)),
        member,
        "a reader's removal"
    );
    // A change that a member has signed is valid from any peer.
    let next = change(&good, &Edit::Set(Value::new(b"next".as_slice()).unwrap()), 2, 2);
    assert_eq!(values_after_put(&mut dht, 3, next), BTreeSet::from(["next".to_owned()]));
}

#[test]
fn a_former_members_value_is_accepted_from_a_member_only() {
    let mut dht = owner();
    let former = put(9, 1, "from before");
    assert_eq!(values_after_put(&mut dht, 3, former.clone()), BTreeSet::new());
    assert_eq!(values_after_put(&mut dht, 2, former), BTreeSet::from(["from before".to_owned()]));
}

#[test]
fn a_value_of_a_reader_that_once_could_write_is_accepted_from_a_member_only() {
    let mut dht = owner();
    let earlier = put(3, 1, "from before");
    outputs(&mut dht, Input::Writers(BTreeSet::from([node(3)])));
    assert_eq!(values_after_put(&mut dht, 3, earlier.clone()), BTreeSet::new());
    assert_eq!(values_after_put(&mut dht, 2, earlier), BTreeSet::from(["from before".to_owned()]));
}

#[test]
fn a_get_ignores_a_removal_signed_by_a_reader() {
    let mut dht = owner();
    let value = put(2, 1, "by a member");
    values_after_put(&mut dht, 2, value.clone());
    let op = RecordOp::Get { key: RecordKey::Cell("k".parse().unwrap()), quorum: Some(2) };
    let until = Moment::ZERO + Duration::from_secs(5);
    let sent = outputs(&mut dht, Input::Request { request: RequestId(1), op, until });
    let rpc = sent.iter().find_map(|output| match output {
        Output::Send { message: Message::Get { rpc, .. }, .. } => Some(*rpc),
        _ => None,
    });
    let found = GetResult::Record(record(change(&value, &Edit::Delete, 3, 2)));
    let message = Message::GetReply { rpc: rpc.unwrap(), result: found };
    let answered = outputs(&mut dht, Input::Message { from: node(2), message });
    let reply = answered.iter().find_map(|output| match output {
        Output::Reply { reply, .. } => Some(reply),
        _ => None,
    });
    let Ok(Outcome::Found(Some(found))) = &reply.unwrap().result else { panic!("{answered:?}") };
    assert_eq!(values(found.content.cell().unwrap()).len(), 1);
}
