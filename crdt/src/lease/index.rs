//! The index of all leases of a replica, by wall-clock deadline, by ttl and by writer.
//! It decides which dots are hidden from readers.
//!
//! A *dot* is the id of the write that has added a value. For example, a value arrives at 12:00 with a ttl of
//! a minute. Its lease is *over*, and the value hidden, when the wall clock shows 12:01
//! ([`LeaseIndex::pass_time`]). The lease has *elapsed* when this node has run for a minute
//! ([`LeaseIndex::pass_uptime`]), which hides the value too. Only then may it be deleted, because the wall
//! clock may be wrong. An ephemeral lease is over while its writer is no live member
//! ([`LeaseIndex::set_present`]).
//!
//! Each of these queues the affected dots, whose [marks](super::marks) in the cells are then outdated.

mod ages;

pub use ages::LeaseAges;

use super::{Lease, LeaseChange, cap_lease_expired_dots};
use crate::{Cell, Dot, Dots};
use chinwag_base::{Generation, Key, NodeId, ReplicaId, Uptime, WallTime};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, RangeInclusive};
use std::time::Duration;

/// All leases of a replica, with the current time and the live members,
/// which determine whether a lease is over.
#[derive(Debug, Clone, Default)]
pub(crate) struct LeaseIndex {
    /// This replica's clock, in milliseconds since 1970; zero until it is known.
    now: u64,
    uptime: Uptime,
    /// The generation of each node that is a member.
    present: BTreeMap<NodeId, Generation>,
    /// The leases that end at a point in time (all but the ephemeral leases).
    ends: BTreeMap<Dot, LeaseExpiry>,
    /// The leases of `ends`, sorted by their wall-clock end.
    until: BTreeSet<(u64, Dot)>,
    /// The leases of `ends` with their keys, sorted by when their ttl elapses.
    due: BTreeMap<(Uptime, Dot), Key>,
    /// Ephemeral leases, with their keys.
    ephemeral: BTreeMap<Dot, Key>,
    /// The dots whose lease has ended (true) or become valid again, and whose cells don't know that yet; the
    /// oldest first. The last item of a dot has its present state.
    toggles: VecDeque<(Dot, bool)>,
    /// Counts the changes of `now`, `uptime` and `present`.
    version: u64,
}

/// The two deadlines of a lease on this replica: its writer's wall-clock time,
/// and its ttl counted from arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LeaseExpiry {
    /// The lease's end in milliseconds since 1970, by the writer's wall clock.
    until: u64,
    arrived: Uptime,
    ttl_ms: u64,
}

impl LeaseExpiry {
    fn due(&self) -> Uptime {
        self.arrived.plus_ms(self.ttl_ms)
    }
}

/// Tolerated jitter of the wall clock. A backward step up to this size is ignored,
/// so that expired values don't reappear.
const CLOCK_JITTER_MS: u64 = 1_000;

impl LeaseIndex {
    pub(crate) fn record(&mut self, key: &Key, changes: &[LeaseChange]) {
        for &LeaseChange { dot, lease, is_added } in changes {
            match (lease, is_added) {
                (Lease::Until { unix_ms: until, ttl_ms }, true) => {
                    self.insert(dot, key.clone(), LeaseExpiry { until, arrived: self.uptime, ttl_ms });
                }
                (Lease::Until { .. }, false) => self.remove(dot),
                (Lease::Ephemeral, true) => drop(self.ephemeral.insert(dot, key.clone())),
                (Lease::Ephemeral, false) => drop(self.ephemeral.remove(&dot)),
            }
        }
    }

    fn insert(&mut self, dot: Dot, key: Key, end: LeaseExpiry) {
        // A malicious member may use one dot for several keys.
        self.remove(dot);
        self.ends.insert(dot, end);
        self.until.insert((end.until, dot));
        self.due.insert((end.due(), dot), key);
    }

    fn remove(&mut self, dot: Dot) {
        if let Some(end) = self.ends.remove(&dot) {
            self.until.remove(&(end.until, dot));
            self.due.remove(&(end.due(), dot));
        }
    }

    /// Adds the leases of another index. Only for start-up, before the time is first set.
    pub(crate) fn append(&mut self, other: LeaseIndex) {
        self.ends.extend(other.ends);
        self.until.extend(other.until);
        self.due.extend(other.due);
        self.ephemeral.extend(other.ephemeral);
        // The other index knew no members, so its cells have marked all ephemeral leases.
        for (node, generation) in self.present.clone() {
            self.toggle_writer(ReplicaId { node, generation }, false);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ends.is_empty() && self.ephemeral.is_empty()
    }

    /// Sets the wall-clock time to `now`, and queues the leases that thereby end or become valid again.
    pub(crate) fn pass_time(&mut self, now: u64) {
        let is_jitter = now <= self.now && self.now - now <= CLOCK_JITTER_MS;
        if is_jitter {
            return;
        }
        // The leases that end between the old and the new time change, in whichever direction the clock has
        // moved.
        let from = (self.now.min(now).saturating_add(1), LOWEST_DOT);
        let to = (self.now.max(now).saturating_add(1), LOWEST_DOT);
        for (_, dot) in self.until.range(from..to) {
            let is_over = now > self.now || self.has_elapsed(*dot);
            self.toggles.push_back((*dot, is_over));
        }
        self.now = now;
        self.version += 1;
    }

    pub(crate) fn pass_uptime(&mut self, uptime: Uptime) {
        if uptime > self.uptime {
            let later = self.due.range((self.uptime + Duration::from_nanos(1), LOWEST_DOT)..);
            let elapsed = later.take_while(|((due, _), _)| *due <= uptime);
            self.toggles.extend(elapsed.map(|((_, dot), _)| (*dot, true)));
            self.uptime = uptime;
            self.version += 1;
        }
    }

    pub(crate) fn set_present(&mut self, node: NodeId, current: Option<Generation>) {
        let before = match current {
            Some(generation) => self.present.insert(node, generation),
            None => self.present.remove(&node),
        };
        if before == current {
            return;
        }
        if let Some(generation) = current {
            self.toggle_writer(ReplicaId { node, generation }, false);
        }
        if let Some(generation) = before {
            self.toggle_writer(ReplicaId { node, generation }, true);
        }
    }

    fn toggle_writer(&mut self, writer: ReplicaId, is_over: bool) {
        let leases = self.ephemeral.range(dots_of(writer));
        self.toggles.extend(leases.map(|(dot, _)| (*dot, is_over)));
        self.version += 1;
    }

    /// Number of queued dots.
    pub(crate) fn toggles(&self) -> usize {
        self.toggles.len()
    }

    /// Takes up to `max` of the oldest queued dots, each with its new mark, by key.
    ///
    /// They all get the same mark. Otherwise a dot that was hidden and shown again would cause no change,
    /// although a watcher may have read its key in between.
    pub(crate) fn take_toggles(&mut self, max: usize) -> BTreeMap<Key, Vec<(Dot, bool)>> {
        let first = self.toggles.front().map(|(_, is_over)| *is_over);
        let len = self.toggles.iter().take(max).take_while(|(_, is_over)| Some(*is_over) == first).count();
        let mut by_key: BTreeMap<Key, Vec<(Dot, bool)>> = BTreeMap::new();
        for &(dot, is_over) in self.toggles.range(..len) {
            // A write may have removed the dot meanwhile.
            if let Some(key) = self.key_of(dot) {
                by_key.entry(key.clone()).or_default().push((dot, is_over));
            }
        }
        self.toggles.drain(..len);
        if self.toggles.is_empty() {
            self.toggles.shrink_to_fit();
        }
        by_key
    }

    /// Queues the present state of a lease again, after its cell has got the mark of an earlier one.
    pub(crate) fn toggle_again(&mut self, dot: Dot, is_over: bool) {
        self.toggles.push_back((dot, is_over));
        self.version += 1;
    }

    fn key_of(&self, dot: Dot) -> Option<&Key> {
        match self.ends.get(&dot) {
            Some(end) => self.due.get(&(end.due(), dot)),
            None => self.ephemeral.get(&dot),
        }
    }

    /// Changes whenever a lease may have ended or become valid again.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Whether exactly those leases of a cell are marked that are over.
    pub(crate) fn has_current_marks(&self, cell: &Cell) -> bool {
        self.toggles.is_empty() || !cell.has_leases() || cell.marks_version() == self.version
    }

    /// Whether `writer` is the current generation of a live member.
    pub(crate) fn is_present(&self, writer: ReplicaId) -> bool {
        self.present.get(&writer.node) == Some(&writer.generation)
    }

    pub(crate) fn is_lease_over(&self, dot: Dot, lease: Lease) -> bool {
        match lease {
            Lease::Until { unix_ms, .. } => unix_ms <= self.now || self.has_elapsed(dot),
            Lease::Ephemeral => !self.is_present(dot.replica),
        }
    }

    fn has_elapsed(&self, dot: Dot) -> bool {
        self.ends.get(&dot).is_some_and(|end| end.due() <= self.uptime)
    }

    /// The dots of a cell that one write deletes together with `dot`, whose lease is permanently over.
    /// These are dots with an elapsed ttl and, if `dot` is ephemeral and its writer is gone, that writer's
    /// other ephemeral dots. `None` if the cell lacks `dot`, or if that isn't deletable.
    pub(crate) fn deletable_leased_dots(&self, cell: &Cell, dot: Dot) -> Option<Dots> {
        let is_writer_gone = self.ephemeral.contains_key(&dot) && !self.is_present(dot.replica);
        let is_deletable = |(other, lease): &(Dot, Lease)| match lease {
            Lease::Until { .. } => self.has_elapsed(*other),
            Lease::Ephemeral => is_writer_gone && other.replica == dot.replica,
        };
        if !is_deletable(&(dot, cell.lease(dot)?)) {
            return None;
        }
        let mut dots = cap_lease_expired_dots(cell.leases().filter(is_deletable).map(|(dot, _)| dot));
        dots.insert(dot);
        Some(dots)
    }

    /// When the value of `dot` will be hidden, by this replica's wall clock: at `until`, or earlier if its
    /// ttl elapses first.
    fn local_expiry_ms(&self, dot: Dot, until: u64) -> u64 {
        let Some(end) = self.ends.get(&dot) else { return until };
        let is_time_known = self.now > 0;
        let left = end.due().since(self.uptime);
        let elapses_at = self.now.saturating_add(left.as_millis() as u64);
        let is_clearly_earlier = elapses_at.saturating_add(CLOCK_JITTER_MS) < until;
        if is_time_known && is_clearly_earlier { elapses_at } else { until }
    }

    /// A cell without its ephemeral values, and without the dots whose lease is over.
    pub(crate) fn shown_without_ephemeral<'a>(&self, key: &Key, cell: &'a Cell) -> Cow<'a, Cell> {
        let is_out =
            |(dot, lease): &(Dot, Lease)| *lease == Lease::Ephemeral || self.is_lease_over(*dot, *lease);
        let out: Dots = cell.leases().filter(is_out).map(|(dot, _)| dot).collect();
        if out.is_empty() { Cow::Borrowed(cell) } else { Cow::Owned(cell.without(&out, key)) }
    }

    /// Returns `lease` with its end set to the time at which this replica will hide the value.
    pub(crate) fn by_local_clock(&self, dot: Dot, lease: Lease) -> Lease {
        match lease {
            Lease::Until { unix_ms, ttl_ms } => {
                Lease::Until { unix_ms: self.local_expiry_ms(dot, unix_ms), ttl_ms }
            }
            Lease::Ephemeral => Lease::Ephemeral,
        }
    }

    pub(crate) fn next_expiry(&self) -> Option<WallTime> {
        let from = (self.now.saturating_add(1), LOWEST_DOT);
        self.until.range(from..).next().map(|(unix_ms, _)| WallTime::from_unix_ms(*unix_ms))
    }

    pub(crate) fn next_due(&self) -> Option<Uptime> {
        let from = (self.uptime + Duration::from_nanos(1), LOWEST_DOT);
        self.due.range(from..).next().map(|((due, _), _)| *due)
    }

    pub(crate) fn expired(&self) -> impl Iterator<Item = (&Key, Dot, Duration)> {
        let elapsed = self.due.iter().take_while(|((due, _), _)| *due <= self.uptime);
        elapsed.map(|((due, dot), key)| (key, *dot, self.uptime.since(*due)))
    }

    /// The writers of ephemeral leases, ascending, with one search for each.
    pub(crate) fn ephemeral_writers(&self) -> impl Iterator<Item = ReplicaId> {
        let first = self.ephemeral.keys().next().map(|dot| dot.replica);
        std::iter::successors(first, |writer| {
            let later = (Bound::Excluded(Dot::new(*writer, u64::MAX)), Bound::Unbounded);
            self.ephemeral.range(later).next().map(|(dot, _)| dot.replica)
        })
    }

    pub(crate) fn ephemeral_leases(&self, writer: ReplicaId) -> impl Iterator<Item = (&Key, Dot)> {
        self.ephemeral.range(dots_of(writer)).map(|(dot, key)| (key, *dot))
    }

    /// Whether the indexes of all leases agree with the cells.
    #[cfg(test)]
    pub(crate) fn matches_cells<'a>(&self, cells: impl Iterator<Item = (&'a Key, &'a Cell)>) -> bool {
        let mut rebuilt = LeaseIndex { uptime: self.uptime, ..LeaseIndex::default() };
        for (key, (dot, lease)) in cells.flat_map(|(key, cell)| cell.leases().map(move |lease| (key, lease)))
        {
            match lease {
                Lease::Until { unix_ms: until, ttl_ms } => {
                    let arrived = self.ends.get(&dot).map_or(Uptime::ZERO, |end| end.arrived);
                    rebuilt.insert(dot, key.clone(), LeaseExpiry { until, arrived, ttl_ms });
                }
                Lease::Ephemeral => drop(rebuilt.ephemeral.insert(dot, key.clone())),
            }
        }
        let LeaseIndex { ends, until, due, ephemeral, .. } = &rebuilt;
        (ends, until, due, ephemeral) == (&self.ends, &self.until, &self.due, &self.ephemeral)
    }
}

fn dots_of(writer: ReplicaId) -> RangeInclusive<Dot> {
    Dot::new(writer, 0)..=Dot::new(writer, u64::MAX)
}

/// Sorts before every valid dot.
const LOWEST_DOT: Dot = Dot::new(ReplicaId::ZERO, 0);
