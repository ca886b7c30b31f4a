//! The blobs that named files list, whether this owner has them or not: one may arrive later without that
//! pin.

use crate::distance::Id;
use chinwag_base::limits::LISTED_BLOBS_MAX;
use chinwag_crdt::Dot;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Debug, Clone, Default)]
pub(super) struct ListedBlobs {
    pins: BTreeSet<Arc<Dot>>,
    /// The start of each blob's id with a shared pin, which takes a fifth of the memory of both in full. A
    /// collision only keeps a blob. `None` is just the lower bound of a search.
    blobs: BTreeSet<(u64, Option<Arc<Dot>>)>,
}

fn prefix(id: &Id) -> u64 {
    u64::from_be_bytes(*id.as_bytes().first_chunk().expect("eight bytes, because an id has 32"))
}

impl ListedBlobs {
    pub(super) fn is_full(&self) -> bool {
        self.blobs.len() >= LISTED_BLOBS_MAX
    }

    pub(super) fn insert(&mut self, id: &Id, pin: Dot) {
        if !self.pins.contains(&pin) {
            self.pins.insert(Arc::new(pin));
        }
        self.blobs.insert((prefix(id), self.pins.get(&pin).cloned()));
    }

    pub(super) fn pins(&self) -> impl Iterator<Item = Dot> + '_ {
        self.pins.iter().map(|pin| **pin)
    }

    /// The pin of one of the files that list this blob.
    pub(super) fn pin_of(&self, id: &Id) -> Option<Dot> {
        let (found, pin) = self.blobs.range((prefix(id), None)..).next()?;
        pin.as_deref().copied().filter(|_| *found == prefix(id))
    }

    pub(super) fn retain(&mut self, is_named: impl Fn(Dot) -> bool) {
        let ended: BTreeSet<Arc<Dot>> = self.pins.iter().filter(|pin| !is_named(***pin)).cloned().collect();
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

    #[test]
    fn a_blob_stays_listed_until_its_last_file_loses_its_name() {
        let [first, second] = [1, 2].map(|counter| Dot::new(replica(1), counter));
        let [low, shared, high] = [1, 2, 3].map(|byte| Id::from_bytes([byte; 32]));
        let mut listed = ListedBlobs::default();
        for (id, pin) in [(low, first), (shared, first), (shared, second)] {
            listed.insert(&id, pin);
        }
        assert_eq!([low, shared, high].map(|id| listed.pin_of(&id)), [Some(first), Some(first), None]);
        listed.retain(|pin| pin == second);
        assert_eq!([low, shared, high].map(|id| listed.pin_of(&id)), [None, Some(second), None]);
    }

    #[test]
    fn the_list_is_full_at_its_limit_until_the_file_loses_its_name() {
        let pin = Arc::new(Dot::new(replica(1), 1));
        let blobs = (1..LISTED_BLOBS_MAX as u64).map(|prefix| (prefix, Some(pin.clone()))).collect();
        let mut listed = ListedBlobs { blobs, ..ListedBlobs::default() };
        assert!(!listed.is_full());
        listed.insert(&Id::from_bytes([0; 32]), *pin);
        assert!(listed.is_full());
        listed.retain(|_| false);
        assert!(!listed.is_full());
    }
}
