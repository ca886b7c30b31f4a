//! Kademlia lookups among members. Each test plays the driver, which decides about the lookup's dials.

use super::harness::{Node, TCP, connect, key};
use crate::kad::{Contacts, Lookup};
use crate::transport::NetEvent;
use chinwag_base::NodeId;
use chinwag_base::limits::KAD_LOOKUP_STEPS_MAX;
use chinwag_dht::Id;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const KEY: &[u8] = b"/chinwag/cell/motto";

async fn set_contacts(node: &Node, contacts: Contacts) {
    assert!(node.network.set_contacts(contacts));
    // Commands run in order, so the contacts are in the buckets after this reply.
    node.network.buckets().await.unwrap();
}

fn contact(node: &Node) -> (NodeId, Vec<chinwag_base::Address>) {
    (node.id, node.addresses.clone())
}

/// Runs a lookup, and dials the peers that `may_dial` allows. Returns it with the number of requested dials.
async fn look_up(node: &mut Node, may_dial: impl Fn(&NodeId) -> bool) -> (Option<Lookup>, usize) {
    let network = node.network.clone();
    let mut lookup = std::pin::pin!(network.lookup(KEY.to_vec(), "test".into(), Duration::from_secs(60)));
    let mut dials = 0;
    loop {
        tokio::select! {
            lookup = &mut lookup => return (lookup, dials),
            event = node.inbox.next() => if let Some(NetEvent::LookupDial { peer, addresses }) = event {
                dials += 1;
                if may_dial(&peer) {
                    assert!(network.dial(peer, addresses));
                } else {
                    network.refuse_lookup_dial(peer);
                }
            },
        }
    }
}

/// Repeats a lookup until `count` members answer, because a step can time out on a busy machine.
async fn look_up_until_answered(node: &mut Node, count: usize, may_dial: impl Fn(&NodeId) -> bool) -> Lookup {
    for _ in 0..10 {
        let lookup = look_up(node, &may_dial).await.0.unwrap();
        if lookup.steps.iter().filter(|step| step.has_answered).count() >= count {
            return lookup;
        }
    }
    panic!("fewer than {count} members answer");
}

fn distance(node: &NodeId) -> [u8; 32] {
    let node = Id::of_node(node);
    let key = Id::hash(KEY);
    std::array::from_fn(|i| node.as_bytes()[i] ^ key.as_bytes()[i])
}

#[tokio::test]
async fn a_lookup_reaches_a_member_that_only_a_peer_knows_if_the_driver_dials_it() {
    let mut ada = Node::start(1, &[TCP]).await;
    let mut bob = Node::start(2, &[TCP]).await;
    let cleo = Node::start(3, &[TCP]).await;
    connect(&mut ada, &mut bob).await;
    set_contacts(&ada, [contact(&bob)].into()).await;
    set_contacts(&bob, [contact(&ada), contact(&cleo)].into()).await;

    let refused = look_up_until_answered(&mut ada, 1, |_| false).await;
    let steps: BTreeMap<NodeId, (bool, bool)> =
        refused.steps.iter().map(|step| (step.node, (step.needed_dial, step.has_answered))).collect();
    assert_eq!(steps, BTreeMap::from([(bob.id, (false, true)), (cleo.id, (true, false))]));
    assert_eq!(BTreeSet::from_iter(refused.nearest), BTreeSet::from([ada.id, bob.id]));
    assert_eq!(cleo.network.kad_stats().served_requests, 0, "only the driver dials");

    let found = look_up_until_answered(&mut ada, 2, |_| true).await;
    let mut expected = vec![ada.id, bob.id, cleo.id];
    expected.sort_by_key(distance);
    assert_eq!(found.nearest, expected);
    for step in found.steps {
        let first_bytes = u128::from_be_bytes(distance(&step.node)[..16].try_into().unwrap());
        assert_eq!(step.distance_log2, first_bytes.ilog2() + 128);
    }
}

#[tokio::test]
async fn a_lookup_does_not_cross_the_cut_of_a_lab() {
    let mut ada = Node::start(1, &[TCP]).await;
    let mut bob = Node::start(2, &[TCP]).await;
    connect(&mut ada, &mut bob).await;
    set_contacts(&ada, [contact(&bob)].into()).await;
    ada.network.cut([bob.id].into());
    assert_eq!(look_up(&mut ada, |_| true).await.0.unwrap().nearest, [ada.id]);
    assert_eq!(bob.network.kad_stats().served_requests, 0, "no bootstrap has asked bob either");
}

#[tokio::test]
async fn a_lookup_gives_up_when_members_keep_naming_strangers() {
    let mut ada = Node::start(1, &[TCP]).await;
    let mut liars = Vec::new();
    for n in 0..4 {
        let mut liar = Node::start(2 + n, &[TCP]).await;
        connect(&mut ada, &mut liar).await;
        set_contacts(&liar, (0..20).map(|i| (key(100 + 20 * n + i).id(), Vec::new())).collect()).await;
        liars.push(liar);
    }
    set_contacts(&ada, liars.iter().map(contact).collect()).await;
    // A liar whose answer times out on a busy machine names no strangers.
    for _ in 0..10 {
        let (lookup, dials) = look_up(&mut ada, |_| false).await;
        if lookup.is_none() {
            assert!(dials <= KAD_LOOKUP_STEPS_MAX + chinwag_dht::OWNERS_DEFAULT, "{dials} dials");
            return assert_eq!(ada.network.kad_stats().unfinished_lookups, 1);
        }
    }
    panic!("the lookup asks all 80 strangers");
}
