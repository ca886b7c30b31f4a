//! Which files contain each blob, according to the files' manifests. A file is identified by its *pin*
//! (`pins.rs`).
//!
//! For example, a new version of a file shares a blob with the old one, but this node was offline during the
//! put, so its copy has only the old pin. The new manifest lists the blob, which keeps it from being deleted
//! with the old version. Blobs that this node doesn't have are recorded too, because one may arrive later
//! with only the old pin.

use crate::distance::Id;
use chinwag_base::limits::LISTED_BLOBS_MAX;
use chinwag_crdt::Dot;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Debug, Clone, Default)]
pub(super) struct ListedBlobs {
    /// The blobs that this owner had when they were listed.
    stored: Listings,
    /// The others. Any member can put manifests that list more, so these are limited.
    absent: Listings,
}

impl ListedBlobs {
    /// Records that the file with this pin lists the blob `id`, unless the blob is absent and the limit is
    /// reached.
    pub(super) fn insert(&mut self, id: &Id, pin: Dot, is_stored: bool) {
        if is_stored {
            self.stored.insert(id, pin);
        } else if self.absent.blobs.len() < LISTED_BLOBS_MAX {
            self.absent.insert(id, pin);
        }
    }

    /// Forgets the absent blobs of removed files, if `count` more of a named file wouldn't fit otherwise.
    pub(super) fn make_room(&mut self, count: usize, is_named: impl Fn(Dot) -> bool) {
        if self.absent.blobs.len() + count > LISTED_BLOBS_MAX {
            self.absent.retain(&is_named);
        }
    }

    pub(super) fn pins(&self) -> impl Iterator<Item = Dot> + '_ {
        self.stored.pins.iter().chain(&self.absent.pins).map(|pin| **pin)
    }

    /// The pins of the files that list this blob.
    pub(super) fn pins_of(&self, id: &Id) -> impl Iterator<Item = Dot> + '_ {
        self.stored.pins_of(id.prefix()).chain(self.absent.pins_of(id.prefix()))
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(Dot) -> bool) {
        self.stored.retain(&is_kept);
        self.absent.retain(&is_kept);
    }
}

#[derive(Debug, Clone, Default)]
struct Listings {
    pins: BTreeSet<Arc<Dot>>,
    /// Pairs of a blob and the pin of a file that lists it. The first eight bytes of the id and a pointer
    /// into `pins` take a fifth of the memory of both in full. If two ids begin alike, a blob is only kept
    /// for too long. The pin is never `None`, which serves as the lower bound of a search.
    blobs: BTreeSet<(u64, Option<Arc<Dot>>)>,
}

impl Listings {
    fn insert(&mut self, id: &Id, pin: Dot) {
        if !self.pins.contains(&pin) {
            self.pins.insert(Arc::new(pin));
        }
        self.blobs.insert((id.prefix(), self.pins.get(&pin).cloned()));
    }

    fn pins_of(&self, prefix: u64) -> impl Iterator<Item = Dot> + '_ {
        let listings = self.blobs.range((prefix, None)..).take_while(move |(found, _)| *found == prefix);
        listings.filter_map(|(_, pin)| pin.as_deref().copied())
    }

    fn retain(&mut self, is_kept: &impl Fn(Dot) -> bool) {
        let ended: BTreeSet<Arc<Dot>> = self.pins.iter().filter(|pin| !is_kept(***pin)).cloned().collect();
        if !ended.is_empty() {
            self.pins.retain(|pin| !ended.contains(pin));
            self.blobs.retain(|(_, pin)| pin.as_ref().is_some_and(|pin| !ended.contains(pin)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::replica;

    fn counters(listed: &ListedBlobs, id: Id) -> Vec<u64> {
        listed.pins_of(&id).map(|pin| pin.counter).collect()
    }

    #[test]
    fn a_blob_stays_listed_until_its_last_file_ends() {
        let [first, second] = [1, 2].map(|counter| Dot::new(replica(1), counter));
        let [low, shared, high] = [1, 2, 3].map(|byte| Id::from_bytes([byte; 32]));
        let mut listed = ListedBlobs::default();
        for (id, pin, is_stored) in [(low, first, false), (shared, first, true), (shared, second, false)] {
            listed.insert(&id, pin, is_stored);
        }
        assert_eq!([low, shared, high].map(|id| counters(&listed, id)), [vec![1], vec![1, 2], vec![]]);
        listed.retain(|pin| pin == second);
        assert_eq!([low, shared, high].map(|id| counters(&listed, id)), [vec![], vec![2], vec![]]);
    }

    #[test]
    fn at_the_limit_a_named_file_displaces_only_the_absent_blobs_of_removed_files() {
        let [removed, named] = [1, 2].map(|counter| Dot::new(replica(1), counter));
        let [last, surplus, stored] = [1, 2, 3].map(|byte| Id::from_bytes([byte; 32]));
        let pin = Arc::new(removed);
        let blobs = (1..LISTED_BLOBS_MAX as u64).map(|prefix| (prefix, Some(pin.clone()))).collect();
        let mut listed = ListedBlobs { absent: Listings { blobs, pins: [pin].into() }, ..Default::default() };
        listed.make_room(1, |pin| pin == named);
        for (id, is_stored) in [(last, false), (surplus, false), (stored, true)] {
            listed.insert(&id, removed, is_stored);
        }
        assert_eq!([last, surplus, stored].map(|id| counters(&listed, id)), [vec![1], vec![], vec![1]]);

        listed.make_room(1, |pin| pin == named);
        listed.insert(&surplus, named, false);
        assert_eq!([last, surplus, stored].map(|id| counters(&listed, id)), [vec![], vec![2], vec![1]]);
    }
}
