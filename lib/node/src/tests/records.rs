//! Tests with DHT records that a hostile owner has forged.

use super::*;
use chinwag_base::{Key, ReplicaId, Value};
use chinwag_crdt::Hlc;
use chinwag_dht::{
    Cell, Edit, GetResult, Message, Outcome, PutResult, Quorum, Record, RecordKey, RecordOp, RpcId,
};

fn key() -> Key {
    "k".parse().unwrap()
}

fn write(text: &str) -> Edit {
    Edit::Set(Value::new(text.as_bytes()).unwrap())
}

impl World {
    /// `from` sends a message of the DHT to `to`.
    fn send_record(&mut self, to: NodeId, from: NodeId, message: Message) {
        let bytes = wire::encode(&wire::Frame::Dht(message));
        assert!(wire::may_be_signed(&bytes), "it would be checked ahead");
        self.input(to, Input::Frame { from, lane: Lane::Bulk, bytes });
    }

    fn refused_signatures(&self) -> usize {
        let is_refusal = |(_, event): &&(NodeId, Event)| {
            matches!(event, Event::FrameRefused { why: FrameError::Signature, .. })
        };
        self.events.iter().filter(is_refusal).count()
    }

    /// Reads the DHT cell `k` through the node `id`.
    fn read_cell(&mut self, id: NodeId) -> Option<Cell> {
        let reply = self.request_record_op(id, RecordOp::Get { key: RecordKey::Cell(key()), quorum: None });
        let Ok(Outcome::Found(found)) = reply.result else { panic!("{reply:?}") };
        found.and_then(|record| record.content.cell().cloned())
    }
}

#[test]
fn dht_changes_without_a_valid_signature_are_refused_even_from_an_owner() {
    let (mut world, a, b) = pair();
    let put = RecordOp::Put { key: key(), edit: write("by a"), expires: None, quorum: Some(Quorum::of(2)) };
    assert!(world.request_record_op(a, put).result.is_ok());
    let stored = world.read_cell(a).unwrap();

    let dot = |node| Dot::new(ReplicaId { node, generation: Generation::new(1) }, 99);
    let plan = |edit: &Edit, node| stored.plan(edit, dot(node), Hlc::new(1 << 40, 0), None).unwrap();
    let overlay = OverlayId::of_root(&world.root.id());
    let signed = |mut cell: Cell, name: &str, overlay| {
        let by_b = Signer::new(Keypair::from_secret([2; 32]), overlay);
        cell.sign(&name.parse().unwrap(), &by_b);
        cell
    };
    let forged = [
        plan(&write("in the name of a"), a),
        signed(plan(&write("in the name of a"), a), "k", overlay),
        plan(&Edit::Delete, b),
        signed(plan(&Edit::Delete, b), "other", overlay),
        signed(plan(&Edit::Delete, b), "k", OverlayId::from_bytes([7; 16])),
    ];

    let rpc = RpcId(1);
    for cell in forged {
        let record = Record::cell(key(), cell, WallTime::from_unix_ms(1_800_000_000_000));
        for message in [
            Message::Put { rpc, record: record.clone(), forwarded: true },
            Message::GetReply { rpc, result: GetResult::Record(record.clone()) },
            Message::PutReply { rpc, result: PutResult::Merged(record.clone()) },
        ] {
            let before = world.refused_signatures();
            // Reconnect each time, because a connection is closed after a few forged frames.
            world.disconnect(a, b);
            world.connect(a, b);
            world.send_record(a, b, message);
            assert_eq!(world.refused_signatures(), before + 1);
        }
    }
    world.run(Duration::from_secs(5));
    assert_eq!([world.read_cell(a), world.read_cell(b)], [Some(stored.clone()), Some(stored.clone())]);

    // A correctly signed write is accepted.
    let cell = signed(plan(&write("by b"), b), "k", overlay);
    let record = Record::cell(key(), cell, WallTime::from_unix_ms(1_800_000_000_000));
    world.send_record(a, b, Message::Put { rpc, record, forwarded: true });
    world.run(Duration::from_secs(5));
    assert_eq!(world.read_cell(a).unwrap().publisher(), b);
}
