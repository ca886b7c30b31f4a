//! An entry: one write, as it is sent between replicas and stored in the log.
//!
//! For example, ada sets `colour` from "red" to "green". The entry has a new id (its [`Dot`]), the [`Effect`]
//! that adds "green", and the dot of "red" as removed. So each replica removes exactly the value that ada has
//! seen, and keeps one that bob has written meanwhile. This file also has the reasons for which a replica
//! refuses an entry.

use crate::dots::{NUMBER_BYTES, REPLICA_ID_BYTES};
use crate::{CounterBase, Dot, Dots, Hlc, Kind, Lease, LeasedContent};
use chinwag_base::limits::{
    CLOCK_GAPS_MAX, ELEMENT_BYTES_MAX, ENTRY_BYTES_MAX, GENERATIONS_MAX, REMOVED_DOTS_MAX,
};
use chinwag_base::{Key, ReplicaId, Value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One write: the content that it adds under its dot, and the dots that it has seen and removes,
/// all under one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub dot: Dot,
    /// The write's timestamp, which orders concurrent writes.
    pub hlc: Hlc,
    pub key: Key,
    /// The content that the write adds.
    pub effect: Effect,
    /// The dots of this key that the write removes.
    pub removed: Dots,
}

/// The content that an entry adds to its cell, besides removing dots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    /// Adds no content: the entry's removed dots delete a register, a set or a flag.
    Delete,
    /// A value of a register.
    Set { value: Value },
    /// An element of a set.
    Add { element: Value },
    /// Adds no content: the entry's removed dots remove one element from a set.
    Remove,
    /// An increment of a counter: the running sum of the writer's increments up to this dot, so the entry
    /// includes the earlier increments of its run.
    Count {
        /// The writer's running sum as of this entry; `run.last` is the counter of the entry's own dot.
        run: IncrementRun,
    },
    /// A reset of a counter, which removes the increments and the bases that its writer had seen.
    /// Concurrent increments still count.
    Reset {
        /// The reset baselines: each replica's running sum of increments, as the writer of the reset saw it.
        baselines: BTreeMap<ReplicaId, IncrementRun>,
    },
    /// Enables a flag. (Disabling it is a [`Delete`](Effect::Delete).)
    Enable,
    /// A value, an element or a flag with a lease.
    Leased {
        /// The leased value, element or flag.
        content: LeasedContent,
        lease: Lease,
    },
    /// A reset of a counter that also gives it a base. Concurrent increments still count.
    Base {
        base: CounterBase,
        /// As in a [`Reset`](Effect::Reset).
        baselines: BTreeMap<ReplicaId, IncrementRun>,
    },
}

/// A *run*: the sum of one replica's increments of a counter since its last complete reset. Cumulative, so
/// the latest one replaces the earlier ones. Ordered by age: a higher `start` is a later run, a higher `last`
/// is a later state of the same run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IncrementRun {
    /// The counter of the dot that started the run.
    pub start: u64,
    /// The counter of the last dot that extended the run.
    pub last: u64,
    /// Sum of the positive increments.
    pub plus: u64,
    /// Sum of the absolute values of the negative increments.
    pub minus: u64,
}

impl Effect {
    /// The kind of value that this effect writes; `None` for a delete, which applies to any kind.
    pub(crate) fn kind(&self) -> Option<Kind> {
        match self {
            Effect::Set { .. } => Some(Kind::Register),
            Effect::Add { .. } | Effect::Remove => Some(Kind::Set),
            Effect::Enable => Some(Kind::Flag),
            Effect::Count { .. } | Effect::Reset { .. } | Effect::Base { .. } => Some(Kind::Counter),
            Effect::Leased { content, .. } => content.effect().kind(),
            Effect::Delete => None,
        }
    }

    /// The reset baselines, if this effect resets a counter.
    pub(crate) fn baselines(&self) -> Option<&BTreeMap<ReplicaId, IncrementRun>> {
        match self {
            Effect::Reset { baselines } | Effect::Base { baselines, .. } => Some(baselines),
            _ => None,
        }
    }
}

impl IncrementRun {
    /// Whether the run is valid: `1 <= start <= last`.
    pub(crate) fn is_possible(&self) -> bool {
        1 <= self.start && self.start <= self.last
    }

    /// Whether this run is later than `other`, or a later state of the same run.
    pub(crate) fn is_after(&self, other: &IncrementRun) -> bool {
        (self.start, self.last) > (other.start, other.last)
    }
}

/// Why a received entry is refused. A refused entry changes nothing, and the clock doesn't cover its dot.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The entry's dot, or a dot that it removes, has counter 0, which names no write.
    #[error("it refers to write 0, but writes are numbered from 1")]
    CounterZero,
    /// The entry removes its own dot.
    #[error("it removes itself")]
    RemovesItself,
    /// A run of counter increments starts before dot 1 or after its own end,
    /// or does not end at its entry's own dot.
    #[error("a counter's run from {} to {} is not possible", run.start, run.last)]
    RunImpossible { run: IncrementRun },
    /// A set element exceeds the size limit.
    #[error("an element has at most {ELEMENT_BYTES_MAX} bytes, this one has {len}")]
    ElementTooLong {
        /// The element's length in bytes.
        len: usize,
    },
    /// The entry removes more dots of one replica than any correct write does.
    #[error("it removes {count} writes of one replica, at most {REMOVED_DOTS_MAX} are allowed")]
    RemovesTooMany { count: usize },
    /// The entry exceeds [`ENTRY_BYTES_MAX`].
    #[error("it has up to {bytes} bytes, at most {ENTRY_BYTES_MAX} are allowed")]
    TooLarge {
        /// An upper bound of the entry's size in bytes.
        bytes: usize,
    },
    /// The cells of a state transfer's slice are out of order, or outside the slice's key range.
    #[error("its keys are not in order")]
    SliceMalformed,
    /// The entry has this replica's id, but this replica did not write it: two processes run with the same
    /// key and generation.
    #[error("it bears our own replica id, but we did not write it")]
    OwnReplicaId,
    /// The entry claims to have seen writes that this replica has not made.
    #[error("it has seen our write {counter}, which we have not made")]
    FromOurFuture {
        /// The counter of the write that doesn't exist.
        counter: u64,
    },
    /// The entry claims to have seen a write whose counter is implausibly far beyond that writer's last known
    /// write.
    #[error("it has seen write {counter} of a member that is far from it")]
    TooFarAhead {
        /// The implausibly high counter.
        counter: u64,
    },
    /// The clock has too many generations, and the entry's generation is neither in the clock nor a current
    /// member's.
    #[error("it is from an unknown run of a daemon, and {GENERATIONS_MAX} runs are known already")]
    TooManyGenerations,
    /// The entry would open too many gaps in the clock. It is accepted once other gaps have closed.
    #[error("it leaves a gap, and its writer has {CLOCK_GAPS_MAX} already")]
    TooManyGaps,
    /// The entry removes dots that haven't arrived, and too many pending removals are stored.
    /// It is accepted once those dots arrive.
    #[error("it removes {count} writes that are not here yet, and too many of those are remembered")]
    TooManyPendingRemovals {
        /// Number of dots that haven't arrived.
        count: usize,
    },
    /// Too many staged entries: nothing is accepted until the next commit.
    #[error("too much waits for the disk")]
    Busy,
    /// The memory limit is reached, including the reserve for received writes.
    #[error("the state has {bytes} bytes, more than twice its limit")]
    StateFull {
        /// Bytes in use.
        bytes: usize,
    },
}

/// Maximum encoded size of dot, HLC, the effect's tag, and the lengths of key and value.
const HEAD_BYTES: usize = REPLICA_ID_BYTES + 5 * NUMBER_BYTES;
const RUN_BYTES: usize = 4 * NUMBER_BYTES;
pub(crate) const BASE_BYTES: usize = NUMBER_BYTES + 2;
/// Encoded size of a lease, including the enum tags of the lease and of its content.
const LEASE_BYTES: usize = 2 + NUMBER_BYTES;

impl Entry {
    /// A cheap upper bound of the entry's encoded size in bytes.
    pub fn weight(&self) -> usize {
        let effect = match &self.effect {
            Effect::Delete | Effect::Remove | Effect::Enable => 0,
            Effect::Set { value } => value.as_bytes().len(),
            Effect::Add { element } => element.as_bytes().len(),
            Effect::Count { .. } => RUN_BYTES,
            Effect::Leased { content, .. } => content.bytes() + LEASE_BYTES,
            Effect::Reset { baselines } => baselines.len() * (REPLICA_ID_BYTES + RUN_BYTES),
            Effect::Base { baselines, .. } => BASE_BYTES + baselines.len() * (REPLICA_ID_BYTES + RUN_BYTES),
        };
        HEAD_BYTES + self.key.as_str().len() + effect + self.removed.weight()
    }

    /// Whether the entry only removes, which is accepted even when memory is short.
    pub fn only_removes(&self) -> bool {
        matches!(self.effect, Effect::Delete | Effect::Remove | Effect::Reset { .. })
    }

    /// Validates the entry without looking at any replica's state.
    ///
    /// # Errors
    /// The first violation.
    pub fn check(&self) -> Result<(), Refusal> {
        if self.dot.counter == 0 || self.removed.iter().any(|dot| dot.counter == 0) {
            return Err(Refusal::CounterZero);
        }
        if self.removed.contains(self.dot) {
            return Err(Refusal::RemovesItself);
        }

        if self.removed.largest_group() > REMOVED_DOTS_MAX {
            return Err(Refusal::RemovesTooMany { count: self.removed.largest_group() });
        }
        if self.weight() > ENTRY_BYTES_MAX {
            return Err(Refusal::TooLarge { bytes: self.weight() });
        }

        match &self.effect {
            Effect::Count { run } if !run.is_possible() || run.last != self.dot.counter => {
                Err(Refusal::RunImpossible { run: *run })
            }
            Effect::Reset { baselines } | Effect::Base { baselines, .. } => {
                match baselines.values().find(|baseline| !baseline.is_possible()) {
                    Some(baseline) => Err(Refusal::RunImpossible { run: *baseline }),
                    None => Ok(()),
                }
            }
            Effect::Add { element } | Effect::Leased { content: LeasedContent::Element(element), .. }
                if element.as_bytes().len() > ELEMENT_BYTES_MAX =>
            {
                Err(Refusal::ElementTooLong { len: element.as_bytes().len() })
            }
            _ => Ok(()),
        }
    }

    /// The replicas whose writes this entry claims to have seen, each with the highest counter.
    pub(crate) fn seen(&self) -> impl Iterator<Item = (ReplicaId, u64)> + '_ {
        let baselines = self.effect.baselines().into_iter().flatten();
        let removed = self.removed.groups().filter_map(|(replica, dots)| Some((replica, *dots.last()?)));
        baselines.map(|(replica, run)| (*replica, run.last)).chain(removed)
    }

    /// The highest counter of `replica` that this entry claims to have seen.
    pub fn highest_seen_counter(&self, replica: ReplicaId) -> u64 {
        let baseline = self.effect.baselines().and_then(|baselines| baselines.get(&replica));
        baseline.map(|baseline| baseline.last).max(self.removed.last(replica)).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::world::{key, replica_id};
    use chinwag_base::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
    use chinwag_base::{Generation, NodeId};

    fn round_trip(entry: &Entry) -> usize {
        let config = bincode::config::standard();
        let bytes = bincode::serde::encode_to_vec(entry, config).unwrap();
        let (again, len): (Entry, usize) = bincode::serde::decode_from_slice(&bytes, config).unwrap();
        assert_eq!((&again, len), (entry, bytes.len()));
        bytes.len()
    }

    /// With maximum numbers everywhere, where an estimate could be too low.
    #[test]
    fn the_size_estimate_of_an_entry_is_a_close_upper_bound_of_its_encoded_size() {
        let replica =
            |n: u8| ReplicaId { node: NodeId::from_bytes([n; 32]), generation: Generation::new(u64::MAX) };
        let run = IncrementRun { start: u64::MAX, last: u64::MAX, plus: u64::MAX, minus: u64::MAX };
        let large = Value::new(vec![7; VALUE_BYTES_MAX]).unwrap();
        let effects = [
            Effect::Delete,
            Effect::Remove,
            Effect::Enable,
            Effect::Leased { content: LeasedContent::Flag, lease: Lease::Ephemeral },
            Effect::Leased {
                content: LeasedContent::Value(large.clone()),
                lease: Lease::Until { unix_ms: u64::MAX, ttl_ms: u64::MAX },
            },
            Effect::Set { value: large.clone() },
            Effect::Add { element: large },
            Effect::Count { run },
            Effect::Reset { baselines: (0..200).map(|n| (replica(n), run)).collect() },
            Effect::Base {
                base: CounterBase::new(u64::MAX.into(), true).unwrap(),
                baselines: (0..200).map(|n| (replica(n), run)).collect(),
            },
        ];

        for effect in effects {
            let mut entry = Entry {
                dot: Dot::new(replica(1), u64::MAX),
                hlc: Hlc::new(u64::MAX, u16::MAX),
                key: key(&"k".repeat(KEY_BYTES_MAX)),
                effect,
                removed: Dots::new(),
            };
            assert!((round_trip(&entry)..round_trip(&entry) + 64).contains(&entry.weight()), "{entry:?}");
            entry.removed = (0..200).map(|n| Dot::new(replica(n), u64::MAX)).collect();
            assert!(round_trip(&entry) <= entry.weight());
        }
    }

    #[test]
    fn a_small_entry_encodes_in_105_bytes() {
        let entry = Entry {
            dot: Dot::new(replica_id(1), 7),
            hlc: Hlc::new(1_700_000_000_000, 0),
            key: key("app/greeting"),
            effect: Effect::Set { value: Value::new(*b"hello").unwrap() },
            removed: Dots::from_iter([Dot::new(replica_id(1), 6)]),
        };
        assert!(round_trip(&entry) <= 105, "{}", round_trip(&entry));
    }
}
