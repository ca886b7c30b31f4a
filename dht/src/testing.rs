//! Helpers for the tests of several modules.

use crate::cell::{Cell, Edit};
use crate::record::{Content, Record, RecordKey};
use chinwag_base::limits::TOMBSTONE_TTL_MS;
use chinwag_base::{Blob, BlobHash, Generation, Keypair, NodeId, OverlayId, ReplicaId, Value, WallTime};
use chinwag_crdt::{Dot, Hlc, Signer};
use proptest::prelude::*;
use std::sync::LazyLock;

pub(crate) const NOW: WallTime = WallTime::from_unix_ms(1_800_000_000_000);

pub(crate) const OVERLAY: OverlayId = OverlayId::from_bytes([1; 16]);

static SIGNERS: LazyLock<Vec<Signer>> =
    LazyLock::new(|| (0..=u8::MAX).map(|n| Signer::new(Keypair::from_secret([n; 32]), OVERLAY)).collect());

/// The signer of node `n`.
pub(crate) fn signer(n: u8) -> &'static Signer {
    &SIGNERS[usize::from(n)]
}

pub(crate) fn node(n: u8) -> NodeId {
    signer(n).id()
}

pub(crate) fn replica(n: u8) -> ReplicaId {
    ReplicaId { node: node(n), generation: Generation::new(1) }
}

/// The register `k` after one put.
pub(crate) fn put(writer: u8, counter: u64, text: &str) -> Cell {
    let edit = Edit::Set(Value::new(text.as_bytes()).unwrap());
    change(&Cell::new(), &edit, writer, counter)
}

/// The change that a node makes to the cell `k`, signed.
pub(crate) fn change(cell: &Cell, edit: &Edit, n: u8, counter: u64) -> Cell {
    let dot = Dot::new(replica(n), counter);
    let mut change = cell.plan(edit, dot, Hlc::new(counter, 0), None).unwrap();
    change.sign(&"k".parse().unwrap(), signer(n));
    change
}

/// A cell after some edits by three coordinators, each of which has seen some of the others' changes.
/// Each dot names one write, because the edit is derived from the dot.
pub(crate) fn any_cell() -> impl Strategy<Value = Cell> {
    let edit =
        |(writer, counter): (u8, u64)| Edit::Set(Value::new([writer, counter as u8 % 3].as_slice()).unwrap());
    let end = |counter: u64| (!counter.is_multiple_of(3)).then(|| NOW.plus_ms(counter));
    proptest::collection::vec(((1_u8..4, 1_u64..6), any::<bool>(), any::<bool>()), 0..8).prop_map(
        move |puts| {
            let mut cell = Cell::new();
            for ((writer, counter), sees, delete) in puts {
                let dot = Dot::new(replica(writer), counter);
                let seen = if sees { cell.clone() } else { Cell::new() };
                let change = if delete {
                    seen.plan(&Edit::Delete, dot, Hlc::ZERO, None)
                } else {
                    seen.plan(&edit((writer, counter)), dot, Hlc::new(counter, 0), end(counter))
                };
                if let Ok(mut change) = change {
                    change.sign(&"k".parse().unwrap(), signer(writer));
                    cell.join(&change).unwrap();
                }
            }
            cell
        },
    )
}

/// Records of a malicious member: any content under any key, with any expiry; some are valid.
pub(crate) fn any_record() -> impl Strategy<Value = Record> {
    let bytes = proptest::collection::vec(any::<u8>(), 0..64).prop_map(Blob::new);
    let content = prop_oneof![bytes.prop_map(Content::Blob), any_cell().prop_map(Content::Cell)];
    let end = prop_oneof![
        3 => (0..TOMBSTONE_TTL_MS).prop_map(|ms| Some(NOW.plus_ms(ms))),
        1 => any::<u64>().prop_map(|ms| Some(WallTime::from_unix_ms(ms))),
        1 => Just(None),
    ];
    let named = prop_oneof![3 => Just(true), 1 => Just(false)];

    (content, named, "[ab]", 0..3_u8, end).prop_map(|(content, honest, name, publisher, expires)| {
        let cell = || RecordKey::Cell(name.parse().unwrap());
        let key = match (&content, honest) {
            (Content::Blob(bytes), true) => RecordKey::Blob(BlobHash::of(bytes)),
            (Content::Blob(_), false) if publisher == 0 => cell(),
            (Content::Cell(_), true) => cell(),
            (_, false) => RecordKey::Blob(BlobHash::of(name.as_bytes())),
        };
        Record {
            key,
            content,
            publisher: node(publisher),
            expires,
            ttl_ms: expires.map_or(u64::MAX, WallTime::unix_ms),
            pins: crate::Pins::default(),
        }
    })
}
