//! Tracing writes: each replica records how and when its latest writes arrived.
//!
//! For example, bob's record may say that ada pushed a write to him, and that he stored it 3 ms after its
//! arrival. For `GET /v1/trace/color`, a daemon looks up the dot of the last write to `color` (see the
//! [terms](crate#terms)), and asks each member for its [`Delivery`] of that dot. The crate `node` carries
//! that query.
//!
//! All times are by the clock of the member that reports them. Clocks differ, so the times of two members
//! aren't directly comparable.

use crate::Path;
use chinwag_base::limits::TRACED_WRITES_MAX;
use chinwag_base::{Key, WallTime};
use chinwag_crdt::{Change, Clock, Dot, Hlc};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The last write to a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TracedWrite {
    /// The key that was written: the requested key, or one of its fields.
    pub key: Key,
    pub dot: Dot,
    /// The time of the write, by its writer's clock.
    pub hlc: Hlc,
}

/// Whether a write has reached a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delivery {
    /// The member has a record of the write's arrival.
    Arrived(Arrival),
    /// The member has applied the write, but has no record of its arrival any more.
    Forgotten,
    /// The member doesn't have the write.
    Lacks,
}

/// The arrival of a write at one member, by that member's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// The path by which the write arrived.
    pub path: Path,
    /// When the write was received from a peer, or requested by a client.
    pub arrived: WallTime,
    /// When the write became durable and visible; `None` if it hasn't yet.
    pub durable: Option<WallTime>,
}

#[derive(Debug)]
struct AppliedWrite {
    write: TracedWrite,
    path: Path,
    durable: WallTime,
}

/// Recorded arrivals of writes. They serve diagnosis only, and replication doesn't depend on them.
///
/// Each write is recorded, and few are ever asked for. So a record is only appended, and a query scans them.
#[derive(Debug, Default)]
pub(crate) struct Traces {
    /// The latest writes that were queued for the disk, oldest first.
    arrived: VecDeque<(Dot, Path, WallTime)>,
    /// The latest writes that have become durable, oldest first.
    applied: VecDeque<AppliedWrite>,
}

impl Traces {
    /// Records the arrival of a write that isn't durable yet. If it arrives again, the last arrival counts.
    pub(crate) fn record_arrival(&mut self, dot: Dot, path: Path, arrived: WallTime) {
        push_bounded(&mut self.arrived, (dot, path, arrived));
    }

    /// Records that a write has become durable and visible.
    pub(crate) fn record_applied(&mut self, change: &Change, path: Path, durable: WallTime) {
        let (Some(dot), Some(hlc)) = (change.dot, change.hlc) else { return };
        let write = TracedWrite { key: change.key.clone(), dot, hlc };
        push_bounded(&mut self.applied, AppliedWrite { write, path, durable });
    }

    /// The latest write to a key or to any field of it, by the writers' clocks.
    pub(crate) fn latest_write_to(&self, key: &Key) -> Option<TracedWrite> {
        let is_meant = |written: &Key| written == key || (written.has_fields() && written.root() == *key);
        let writes = self.applied.iter().map(|applied| &applied.write);
        writes.filter(|write| is_meant(&write.key)).max_by_key(|write| (write.hlc, write.dot)).cloned()
    }

    pub(crate) fn key_and_time(&self, dot: Dot) -> Option<(&Key, Hlc)> {
        // The callers mostly ask for recent writes.
        let applied = self.applied.iter().rfind(|applied| is_same(&applied.write.dot, &dot))?;
        Some((&applied.write.key, applied.write.hlc))
    }

    /// The recorded ones of the `writes` with their keys, the newest first.
    pub(crate) fn keys_of(&self, writes: &Clock) -> impl Iterator<Item = (Dot, &Key)> {
        let recorded = self.applied.iter().rev().map(|applied| (applied.write.dot, &applied.write.key));
        recorded.filter(|(dot, _)| writes.covers(*dot))
    }

    /// `clock` is the replica's.
    pub(crate) fn delivery(&self, dot: Dot, clock: &Clock) -> Delivery {
        // A state transfer may bring a write's value before its entry. The first of the two counts.
        let applied = self.applied.iter().find(|applied| is_same(&applied.write.dot, &dot));
        let queued = self.arrived.iter().rfind(|(queued, ..)| is_same(queued, &dot));
        match (applied, queued) {
            (Some(applied), Some(&(_, path, arrived))) if path == applied.path => {
                Delivery::Arrived(Arrival { path, arrived, durable: Some(applied.durable) })
            }
            (Some(&AppliedWrite { path, durable, .. }), _) => {
                Delivery::Arrived(Arrival { path, arrived: durable, durable: Some(durable) })
            }
            (None, _) if clock.covers(dot) => Delivery::Forgotten,
            (None, Some(&(_, path, arrived))) => Delivery::Arrived(Arrival { path, arrived, durable: None }),
            (None, None) => Delivery::Lacks,
        }
    }
}

/// Compares the counters first, so that a scan seldom compares the long ids of replicas.
fn is_same(one: &Dot, other: &Dot) -> bool {
    one.counter == other.counter && one.replica == other.replica
}

fn push_bounded<T>(records: &mut VecDeque<T>, record: T) {
    if records.len() == TRACED_WRITES_MAX {
        records.pop_front();
    }
    records.push_back(record);
}
