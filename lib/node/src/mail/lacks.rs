//! The part of a note that says which blobs of files its sender lacks.

use chinwag_crdt::Dot;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// Each takes about 50 bytes.
const FILES_MAX: usize = 2_048;
/// The last range of a file includes all further missing blobs.
const RANGES_MAX: usize = 32;

/// The versions of files that a member knows, and doesn't have whole.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lacks {
    /// By the version's pin.
    files: BTreeMap<Dot, Missing>,
    /// The first pin that doesn't fit. From there on, each version counts as missing.
    unlisted_from: Option<Dot>,
}

/// Positions in the list of a version's blobs: its top manifest, then that one's children, then theirs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Missing {
    /// Blobs that the member has looked for.
    ranges: Vec<Range<u32>>,
    /// From here on the member doesn't know the list, because it lacks a manifest. So it may have those blobs from
    /// another version.
    unknown_from: Option<u32>,
}

impl Missing {
    pub(super) const ALL: Missing = Missing { ranges: Vec::new(), unknown_from: Some(0) };

    /// `positions` ascend.
    pub(super) fn new(positions: impl Iterator<Item = u32>, unknown_from: Option<u32>) -> Self {
        let mut ranges: Vec<Range<u32>> = Vec::new();
        for position in positions {
            let is_full = ranges.len() == RANGES_MAX;
            match ranges.last_mut() {
                Some(last) if last.end == position || is_full => last.end = position + 1,
                _ => ranges.push(position..position + 1),
            }
        }
        Missing { ranges, unknown_from }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty() && self.unknown_from.is_none()
    }

    pub(super) fn is_certain_at(&self, position: u32) -> bool {
        self.ranges.iter().take(RANGES_MAX).any(|range| range.contains(&position))
    }

    pub(super) fn is_unknown_at(&self, position: u32) -> bool {
        self.unknown_from.is_some_and(|first| first <= position)
    }
}

impl Lacks {
    pub(super) fn new(mut files: BTreeMap<Dot, Missing>) -> Self {
        let unlisted_from = files.keys().nth(FILES_MAX).copied();
        files.retain(|pin, _| unlisted_from.is_none_or(|first| *pin < first));
        Lacks { files, unlisted_from }
    }

    /// What is missing of a version that the member knows.
    pub(super) fn of(&self, pin: Dot) -> Option<&Missing> {
        if self.unlisted_from.is_some_and(|first| first <= pin) {
            return Some(const { &Missing::ALL });
        }
        self.files.get(&pin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::ReplicaId;

    #[test]
    fn what_does_not_fit_counts_as_missing() {
        let missing = Missing::new((0..1_000).step_by(2), None);
        assert!((0..1_000).step_by(2).all(|position| missing.is_certain_at(position)));
        assert_eq!((missing.ranges.len(), missing.is_certain_at(1)), (RANGES_MAX, false));

        let pin = |counter| Dot::new(ReplicaId::ZERO, counter);
        let lacks = Lacks::new((0..3_000).map(|number| (pin(2 * number), missing.clone())).collect());
        assert_eq!(
            [0, 1, 5_999].map(|counter| lacks.of(pin(counter))),
            [Some(&missing), None, Some(&Missing::ALL)]
        );
    }
}
