//! The flag CRDT. It stores the ids (*dots*) of the writes that have enabled it, until a write removes them.
//!
//! An enable-wins flag (Almeida et al. 2018, section 7.2): it is on while any dot is live. Disabling it
//! removes the dots that were seen, so an unseen enable survives. Enabling it again replaces them by a new
//! dot, so a concurrent disable loses.

use crate::Dot;
use crate::compact_dot::CompactDot;
use crate::delta::{CellDelta, TermBuilder};
use crate::sorted_list::SortedList;
use chinwag_base::{Digest, Key};

/// The live dots that enabled a flag, sorted. There are several only after concurrent enables.
#[derive(Debug, Clone, Default)]
pub(crate) struct Flag(SortedList<CompactDot>);

impl Flag {
    pub(crate) fn is_live(&self) -> bool {
        !self.0.is_empty()
    }

    pub(crate) fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.0.iter().map(CompactDot::dot)
    }

    pub(crate) fn insert(&mut self, dot: Dot, delta: &mut CellDelta<'_>) {
        if self.0.insert(|compact| compact.cmp_dot(&dot), delta.compact(dot)) {
            delta.add(|key| term(key, dot), size_of::<CompactDot>());
        }
    }

    /// Removes a dot. Returns whether it was present.
    pub(crate) fn remove(&mut self, dot: Dot, delta: &mut CellDelta<'_>) -> bool {
        if self.0.remove(|compact| compact.cmp_dot(&dot)).is_none() {
            return false;
        }
        delta.subtract(|key| term(key, dot), size_of::<CompactDot>());
        true
    }

    /// Recomputes the digest of the dots that are `included`.
    pub(crate) fn digest(&self, key: &Key, included: impl Fn(Dot) -> bool) -> Digest {
        self.dots().filter(|dot| included(*dot)).fold(Digest::EMPTY, |sum, dot| sum + term(key, dot))
    }
}

fn term(key: &Key, dot: Dot) -> Digest {
    TermBuilder::of_key("chinwag flag", key).dot(dot).digest()
}
