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
use chinwag_base::{Key, ReplicaId, WallTime};
use chinwag_crdt::{Change, Clock, Dot, Hlc};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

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

/// A dot with its counter first, so that a search seldom compares the long ids of replicas.
type CounterFirstDot = (u64, ReplicaId);

fn counter_first(dot: Dot) -> CounterFirstDot {
    (dot.counter, dot.replica)
}

#[derive(Debug)]
struct Record {
    arrival: Arrival,
    /// Key and time of the write, once known.
    write: Option<(Key, Hlc)>,
}

/// Recorded arrivals of writes. They serve diagnosis only, and replication doesn't depend on them.
#[derive(Debug, Default)]
pub(crate) struct Traces {
    records: BTreeMap<CounterFirstDot, Record>,
    /// The dots in `records`, oldest first.
    order: VecDeque<Dot>,
}

impl Traces {
    /// Records the arrival of a write. An earlier record of the same dot is replaced only if the write never
    /// became durable.
    pub(crate) fn record_arrival(&mut self, dot: Dot, path: Path, arrived: WallTime) {
        let new = Arrival { path, arrived, durable: None };
        let arrival = &mut self.record_or_insert(dot, new).arrival;
        if arrival.durable.is_none() {
            *arrival = new;
        }
    }

    /// Records that a write has become durable and visible.
    pub(crate) fn record_applied(&mut self, change: &Change, path: Path, now: WallTime) {
        let (Some(dot), Some(hlc)) = (change.dot, change.hlc) else { return };
        let record = self.record_or_insert(dot, Arrival { path, arrived: now, durable: None });
        if record.arrival.durable.is_none() {
            record.arrival.durable = Some(now);
            record.write = Some((change.key.clone(), hlc));
        }
    }

    fn record_or_insert(&mut self, dot: Dot, arrival: Arrival) -> &mut Record {
        // The oldest record is dropped one call late, so that a single search finds or inserts the new one.
        if self.order.len() > TRACED_WRITES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.records.remove(&counter_first(oldest));
        }
        self.records.entry(counter_first(dot)).or_insert_with(|| {
            self.order.push_back(dot);
            Record { arrival, write: None }
        })
    }

    /// The latest write to a key or to any field of it, by the writers' clocks.
    pub(crate) fn latest_write_to(&self, key: &Key) -> Option<TracedWrite> {
        let writes = self.records.iter().filter_map(|(&(counter, replica), record)| {
            let (written, hlc) = record.write.as_ref()?;
            let is_meant = written == key || (written.has_fields() && written.root() == *key);
            is_meant.then_some((*hlc, Dot::new(replica, counter), written))
        });
        let (hlc, dot, key) = writes.max()?;
        Some(TracedWrite { key: key.clone(), dot, hlc })
    }

    pub(crate) fn key_and_time(&self, dot: Dot) -> Option<(&Key, Hlc)> {
        self.records.get(&counter_first(dot))?.write.as_ref().map(|(key, hlc)| (key, *hlc))
    }

    /// `applied` is the replica's clock.
    pub(crate) fn delivery(&self, dot: Dot, applied: &Clock) -> Delivery {
        match self.records.get(&counter_first(dot)) {
            Some(record) => Delivery::Arrived(record.arrival),
            None if applied.covers(dot) => Delivery::Forgotten,
            None => Delivery::Lacks,
        }
    }
}
