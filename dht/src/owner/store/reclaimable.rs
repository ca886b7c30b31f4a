//! The blobs that an owner may delete to make room, and the order in which it deletes them.
//!
//! These are the blobs whose *pins* all belong to removed or deleted files (`pins.rs`). Some of them may be
//! needed all the same. For example, ada changes one file of a folder and puts the folder again, while bob
//! sleeps. He then has its chunks only with the pin of the replaced version. Until he can fetch the new
//! version's *manifest*, the list of its chunks, he can't tell which of them it shares. So he deletes these
//! last, after the chunks of a file that was simply removed.

use crate::distance::Id;
use std::collections::BTreeSet;

/// Why a blob has no held pin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// All its pins are released. While a manifest can't be reached, that file may need the blob.
    Released,
    /// Its versions are removed.
    Removed,
    /// One of its versions is replaced by a named one whose manifest can't be reached.
    Replaced,
}

#[derive(Debug, Clone, Default)]
pub(super) struct ReclaimableBlobs {
    by_cause: [BTreeSet<Id>; 3],
    bytes: usize,
}

impl ReclaimableBlobs {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn insert(&mut self, id: Id, cause: Cause, bytes: usize) {
        if self.by_cause[cause as usize].insert(id) {
            self.bytes += bytes;
        }
    }

    pub(super) fn remove(&mut self, id: Id, bytes: usize) {
        for ids in &mut self.by_cause {
            if ids.remove(&id) {
                self.bytes -= bytes;
                return;
            }
        }
    }

    /// Gives [`Cause::Replaced`] to exactly those blobs of removed versions that are among `replaced`.
    pub(super) fn set_replaced(&mut self, replaced: impl Iterator<Item = Id>) {
        let [_, removed_ids, replaced_ids] = &mut self.by_cause;
        removed_ids.append(replaced_ids);
        for id in replaced {
            if removed_ids.remove(&id) {
                replaced_ids.insert(id);
            }
        }
    }

    /// The blobs in the order of their deletion.
    pub(super) fn in_order(&self, are_manifests_read: bool) -> impl Iterator<Item = Id> + '_ {
        let order = if are_manifests_read {
            [Cause::Released, Cause::Removed, Cause::Replaced]
        } else {
            // A released blob may belong to the file whose manifest is unread.
            [Cause::Removed, Cause::Released, Cause::Replaced]
        };
        order.into_iter().flat_map(|cause| &self.by_cause[cause as usize]).copied()
    }
}
