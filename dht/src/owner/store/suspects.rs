//! The files in which this node has found a damaged chunk. A file is identified by its *pin* (`pins.rs`).
//!
//! Suppose that three chunks of a file are damaged on all owners. A get stops at the first one, and advises
//! to put the file again. An owner doesn't read a chunk that it has hashed recently, and only adds the new
//! pin. So the put would repair one chunk, and the next get would stop at the second. Therefore all chunks of
//! such a file are *suspect*, and take a new pin only after their hash was checked again.

use crate::distance::Id;
use crate::index_entry::IndexEntry;
use chinwag_crdt::Dot;
use std::collections::BTreeSet;

#[derive(Debug, Clone, Default)]
pub(super) struct SuspectFiles {
    pins: BTreeSet<Dot>,
    /// Their chunks that have had the right hash since the last damage.
    verified: BTreeSet<Id>,
}

impl SuspectFiles {
    pub(super) fn on_damage(&mut self, entry: &IndexEntry) {
        self.pins.extend(entry.pins.iter());
        self.verified.clear();
    }

    pub(super) fn on_verified(&mut self, id: Id, entry: &IndexEntry) {
        if self.is_suspect(&id, entry) {
            self.verified.insert(id);
        }
    }

    pub(super) fn is_suspect(&self, id: &Id, entry: &IndexEntry) -> bool {
        entry.pins.iter().any(|pin| self.pins.contains(&pin)) && !self.verified.contains(id)
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(Dot) -> bool) {
        self.pins.retain(|pin| is_kept(*pin));
        if self.pins.is_empty() {
            self.verified.clear();
        }
    }
}
