//! The rules of the model: those of a real [`Replica`], unless a mutant replaces one.

use chinwag_base::Key;
use chinwag_crdt::{Dot, Entry, KeyContent, Replica};
use std::sync::Arc;

/// The replaceable rules. The defaults are the daemon's.
pub trait Rules: Clone + Send + Sync + 'static {
    /// Returns the entry to stage when `entry` arrives; `None` if it counts as a duplicate.
    fn entry_to_stage(&self, _: &Replica, entry: &Entry) -> Option<Entry> {
        Some(entry.clone())
    }

    /// Whether the replica claims to have applied the entry with that dot.
    fn covers(&self, replica: &Replica, dot: Dot) -> bool {
        replica.clock().covers(dot)
    }

    /// The result of a read. `arrived` has all entries committed here, including duplicates.
    fn read(&self, replica: &Replica, key: &Key, _arrived: &[Arc<Entry>]) -> Option<KeyContent> {
        replica.get(key)
    }

    /// Whether entries are sent while the disk can still refuse them.
    fn sends_staged_entries(&self) -> bool {
        false
    }

    fn next_generation(&self, last: u64) -> u64 {
        last + 1
    }
}

/// The daemon's rules.
#[derive(Debug, Clone, Copy)]
pub struct Correct;

impl Rules for Correct {}
