//! Pending removals: the ids (*dots*) of writes that were removed before they arrived.
//!
//! For example, a key is set to red, then green, then blue, and cleo receives blue before green. Blue removes
//! the dot of green, so she notes that dot here. When green arrives, she applies its removal of red, doesn't
//! show its value, and drops the note. She can't simply treat green as applied, because only green says that
//! red is replaced.

use crate::Dot;
use crate::delta::TermBuilder;
use crate::store::KEY_HANDLE_BYTES;
use chinwag_base::{Digest, Key};
use std::collections::{BTreeMap, BTreeSet};

/// Each dot that an entry or a state transfer has removed and whose own entry hasn't arrived, with its key
/// (several keys only if a sender is malicious). A dot is dropped when its entry arrives under any key, so
/// the order of entries doesn't affect this state either.
#[derive(Debug, Default)]
pub(crate) struct PendingRemovals {
    dots: BTreeMap<Dot, BTreeSet<Key>>,
    count: usize,
    digest: Digest,
}

const PENDING_REMOVAL_BYTES: usize = size_of::<Dot>() + size_of::<BTreeSet<Key>>() + 2 * KEY_HANDLE_BYTES;

impl PendingRemovals {
    pub(crate) fn contains(&self, dot: Dot, key: &Key) -> bool {
        self.dots.get(&dot).is_some_and(|keys| keys.contains(key))
    }

    pub(crate) fn insert(&mut self, dot: Dot, key: &Key) {
        if self.dots.entry(dot).or_default().insert(key.clone()) {
            self.count += 1;
            self.digest += term(key, dot);
        }
    }

    /// Drops the pending removals of a dot. Returns the keys that the dot was removed from.
    pub(crate) fn take(&mut self, dot: Dot) -> BTreeSet<Key> {
        let keys = self.dots.remove(&dot).unwrap_or_default();
        self.count -= keys.len();
        for key in &keys {
            self.digest -= term(key, dot);
        }
        keys
    }

    /// All pending removals: each dot, with a key that it was removed from.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Dot, &Key)> {
        self.dots.iter().flat_map(|(dot, keys)| keys.iter().map(move |key| (*dot, key)))
    }

    /// Number of pairs of dot and key.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// All pairs of dot and key.
    pub(crate) fn to_vec(&self) -> Vec<(Dot, Key)> {
        self.iter().map(|(dot, key)| (dot, key.clone())).collect()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.count * PENDING_REMOVAL_BYTES
    }

    pub(crate) fn digest(&self) -> Digest {
        self.digest
    }

    pub(crate) fn recompute_digest(&self) -> Digest {
        self.iter().fold(Digest::EMPTY, |sum, (dot, key)| sum + term(key, dot))
    }
}

pub(crate) fn term(key: &Key, dot: Dot) -> Digest {
    TermBuilder::of_key("chinwag doomed", key).dot(dot).digest()
}
