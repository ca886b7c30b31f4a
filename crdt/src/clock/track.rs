//! The part of a [`Clock`](super::Clock) for one writer: the numbers (*counters*) of its writes that have
//! been applied, or are *covered*.
//!
//! For example, the counters 1, 2, 3, 6 and 7 are stored as the base 3 and the island 6 to 7. Once 4 and 5
//! are inserted, the base is 7, and there is no island.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The covered counters of one replica: `1..=base`, and the ranges above gaps (*islands*).
/// No island is adjacent to the base or to another one, so equal sets have equal representations.
///
/// Nearly all generations are finished and have no gaps, so the islands are allocated separately: a track
/// without islands takes 16 bytes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Track {
    base: u64,
    /// `None` if there are no islands.
    islands: Option<Box<Islands>>,
}

/// Ranges of covered counters above a gap: maps each range's first counter to its last.
type Islands = BTreeMap<u64, u64>;

impl Track {
    /// The counter up to which all writes are covered without a gap.
    pub(super) fn base(&self) -> u64 {
        self.base
    }

    /// The highest covered counter; 0 if none.
    pub(super) fn last(&self) -> u64 {
        self.islands().last().map_or(self.base, |(_, end)| end)
    }

    pub(super) fn gaps(&self) -> usize {
        self.islands.as_ref().map_or(0, |islands| islands.len())
    }

    /// First and last counter of each range above a gap, ascending.
    pub(super) fn islands(&self) -> impl DoubleEndedIterator<Item = (u64, u64)> + '_ {
        self.islands.iter().flat_map(|islands| islands.iter()).map(|(&start, &end)| (start, end))
    }

    /// The first and last counter of each covered range, ascending.
    pub(super) fn ranges(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        (self.base > 0).then_some((1, self.base)).into_iter().chain(self.islands())
    }

    /// The last range above a gap that starts at or before a counter.
    fn island_before(&self, counter: u64) -> Option<(u64, u64)> {
        let (&start, &end) = self.islands.as_ref()?.range(..=counter).next_back()?;
        Some((start, end))
    }

    /// A quick check whether this track covers all of `other`. May return a false negative.
    pub(super) fn has_all_of(&self, other: &Track) -> bool {
        self.base >= other.last() || self == other
    }

    pub(super) fn covers(&self, counter: u64) -> bool {
        self.covers_all(counter, counter)
    }

    /// Whether `start..=end` is covered; false if the range is empty or starts with 0.
    pub(super) fn covers_all(&self, start: u64, end: u64) -> bool {
        let in_island = || self.island_before(start).is_some_and(|(_, last)| end <= last);
        1 <= start && start <= end && (end <= self.base || in_island())
    }

    /// Covers `start..=end`, where 1 <= start <= end, and merges adjacent ranges.
    pub(super) fn insert(&mut self, mut start: u64, mut end: u64) {
        if start <= self.base.saturating_add(1) {
            self.extend_base(end);
            return;
        }
        // The new island absorbs one that touches it from below, and then all that begin in it or right after
        // it.
        if let Some((before, its_end)) = self.island_before(start)
            && its_end >= start - 1
        {
            start = before;
            end = end.max(its_end);
        }
        let islands = self.islands.get_or_insert_default();
        while let Some((&next, &its_end)) = islands.range(start..=end.saturating_add(1)).next() {
            end = end.max(its_end);
            islands.remove(&next);
        }
        islands.insert(start, end);
    }

    /// Covers all counters up to `end`. The islands that the base then touches become part of it.
    fn extend_base(&mut self, end: u64) {
        self.base = self.base.max(end);
        let Some(islands) = &mut self.islands else { return };
        while let Some(island) = islands.first_entry()
            && *island.key() <= self.base.saturating_add(1)
        {
            let island_end = island.remove();
            self.base = self.base.max(island_end);
        }
        self.shrink();
    }

    /// Covers everything that `other` covers.
    pub(super) fn merge(&mut self, other: &Track) {
        for (start, end) in other.ranges() {
            self.insert(start, end);
        }
    }

    /// Omits everything above the first `gaps_max` gaps. Returns whether nothing was omitted.
    pub(super) fn round_down(&mut self, gaps_max: usize) -> bool {
        let is_complete = self.gaps() <= gaps_max;
        if let Some(islands) = &mut self.islands {
            while islands.len() > gaps_max {
                islands.pop_last();
            }
        }
        self.shrink();
        is_complete
    }

    fn shrink(&mut self) {
        self.islands.take_if(|islands| islands.is_empty());
    }

    /// The counters covered here but not in `other`.
    pub(super) fn minus(&self, other: &Track) -> Vec<RangeInclusive<u64>> {
        let mut missing = Vec::new();
        let mut theirs = other.ranges().peekable();
        for (start, end) in self.ranges() {
            // `from` is the first undecided counter; `None` once the whole range is decided.
            let mut from = Some(start);
            while let Some(first) = from
                && let Some(&(their_start, their_end)) = theirs.peek()
                && their_start <= end
            {
                if first < their_start {
                    missing.push(first..=their_start - 1);
                }

                if their_end > end {
                    // The other track's range may extend into this track's next range,
                    // so it isn't consumed yet.
                    from = None;
                } else {
                    theirs.next();
                    from = if their_end < end { Some(first.max(their_end + 1)) } else { None };
                }
            }

            if let Some(first) = from {
                missing.push(first..=end);
            }
        }
        missing
    }

    /// The first `max` ranges above gaps, each as (counters skipped before it, counters in it).
    pub(super) fn encoded_islands(&self, max: usize) -> Vec<(u64, u64)> {
        let mut last = self.base;
        let mut encoded = Vec::with_capacity(self.gaps().min(max));
        for (start, end) in self.islands().take(max) {
            let skipped = start - last - 1;
            let length = end - start + 1;
            encoded.push((skipped, length));
            last = end;
        }
        encoded
    }

    /// Builds a track from its highest counter without a gap and its ranges above gaps, each as (counters
    /// skipped before it, counters in it). `None` if a range is empty or exceeds the highest counter.
    pub(super) fn from_encoded_islands(
        base: u64,
        encoded_islands: impl IntoIterator<Item = (u64, u64)>,
    ) -> Option<Self> {
        let mut track = Track { base, islands: None };
        let mut last = base;
        for (skipped, length) in encoded_islands {
            let start = last.checked_add(skipped)?.checked_add(1)?;
            let end = start.checked_add(length.checked_sub(1)?)?;
            track.insert(start, end);
            last = end;
        }
        Some(track)
    }
}
