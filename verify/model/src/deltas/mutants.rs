//! Rules with one error each. The checker must find a counterexample for every mutant.

use super::rules::Rules;
use chinwag_base::Key;
use chinwag_crdt::{Dot, Dots, Effect, Entry, KeyContent, Replica, Sibling};
use std::sync::Arc;

/// All entries that a replica has applied.
fn log(replica: &Replica) -> impl Iterator<Item = &Arc<Entry>> {
    replica.clock().replicas().flat_map(|writer| replica.entries(writer, 1..=u64::MAX))
}

/// A clock without gaps: a writer's highest counter covers all lower counters, as in a plain version vector.
#[derive(Debug, Clone, Copy)]
pub struct ClockWithoutGaps;

impl Rules for ClockWithoutGaps {
    fn entry_to_stage(&self, replica: &Replica, entry: &Entry) -> Option<Entry> {
        (!self.covers(replica, entry.dot)).then(|| entry.clone())
    }

    fn covers(&self, replica: &Replica, dot: Dot) -> bool {
        dot.counter <= replica.clock().last(dot.replica)
    }
}

/// The rule of Almeida et al. 2018 applied to entries: a removed dot is covered at once, so its entry is
/// dropped as a duplicate.
#[derive(Debug, Clone, Copy)]
pub struct ClockCoversRemovedDots;

impl Rules for ClockCoversRemovedDots {
    fn entry_to_stage(&self, replica: &Replica, entry: &Entry) -> Option<Entry> {
        let is_removed = log(replica).any(|other| other.removed.contains(entry.dot));
        (!is_removed).then(|| entry.clone())
    }
}

/// Removed dots that haven't arrived aren't remembered.
#[derive(Debug, Clone, Copy)]
pub struct ForgetsPendingRemovals;

impl Rules for ForgetsPendingRemovals {
    fn entry_to_stage(&self, replica: &Replica, entry: &Entry) -> Option<Entry> {
        let removed: Dots = entry.removed.iter().filter(|dot| replica.clock().covers(*dot)).collect();
        Some(Entry { removed, ..entry.clone() })
    }
}

#[derive(Debug, Clone, Copy)]
pub struct RemovalsAreIgnored;

impl Rules for RemovalsAreIgnored {
    fn entry_to_stage(&self, _: &Replica, entry: &Entry) -> Option<Entry> {
        Some(Entry { removed: Dots::new(), ..entry.clone() })
    }
}

/// A remove deletes all values present when it arrives, not only those that its writer had seen.
#[derive(Debug, Clone, Copy)]
pub struct RemovesUnseenValues;

impl Rules for RemovesUnseenValues {
    fn entry_to_stage(&self, replica: &Replica, entry: &Entry) -> Option<Entry> {
        let mut entry = entry.clone();
        if entry.only_removes() {
            entry.removed.extend(log(replica).map(|other| other.dot).filter(|dot| *dot != entry.dot));
        }
        Some(entry)
    }
}

/// Entries are sent when they are staged, before the disk has reported them as written.
#[derive(Debug, Clone, Copy)]
pub struct SendsStagedEntries;

impl Rules for SendsStagedEntries {
    fn sends_staged_entries(&self) -> bool {
        true
    }
}

#[derive(Debug, Clone, Copy)]
pub struct ClockCoversStagedEntries;

impl Rules for ClockCoversStagedEntries {
    fn covers(&self, replica: &Replica, dot: Dot) -> bool {
        replica.clock().covers(dot) || replica.staged().iter().any(|entry| entry.dot == dot)
    }
}

#[derive(Debug, Clone, Copy)]
pub struct ReusesGenerationAfterRestart;

impl Rules for ReusesGenerationAfterRestart {
    fn next_generation(&self, last: u64) -> u64 {
        last
    }
}

/// Duplicate entries count twice: a counter adds increments as they arrive.
#[derive(Debug, Clone, Copy)]
pub struct CountsDuplicateIncrements;

impl Rules for CountsDuplicateIncrements {
    fn read(&self, replica: &Replica, key: &Key, arrived: &[Arc<Entry>]) -> Option<KeyContent> {
        let by = |entry: &Arc<Entry>| match &entry.effect {
            // The amount added by this entry: each writer always adds the same amount.
            Effect::Count { run } => i128::from(run.plus) / i128::from(run.last - run.start + 1),
            _ => 0,
        };
        replica.get(key).map(|_| KeyContent::counter(arrived.iter().map(by).sum()))
    }
}

/// The highest timestamp wins, regardless of causality.
#[derive(Debug, Clone, Copy)]
pub struct TimestampWins;

impl Rules for TimestampWins {
    fn read(&self, replica: &Replica, _: &Key, _: &[Arc<Entry>]) -> Option<KeyContent> {
        let newest = log(replica).max_by_key(|entry| (entry.hlc, entry.dot))?;
        let Effect::Set { value } = &newest.effect else { return None };
        let sibling = Sibling { value: value.clone(), hlc: newest.hlc, dot: newest.dot };
        Some(KeyContent::Register { value: value.clone(), siblings: vec![sibling] })
    }
}
