//! The index of all leases of a replica, by wall-clock deadline, by ttl and by writer.
//! It decides which dots are hidden from readers.
//!
//! A *dot* is the id of the write that has added a value. For example, a value arrives at 12:00 with a ttl of
//! a minute. Its lease is *over*, and the value hidden, when the wall clock shows 12:01
//! ([`LeaseIndex::pass_time`]). The lease has *elapsed* when this node has run for a minute
//! ([`LeaseIndex::pass_uptime`]), which hides the value too. Only then may it be deleted, because the wall
//! clock may be wrong. An ephemeral lease is over while its writer is no live member
//! ([`LeaseIndex::set_present`]).

mod ages;

pub use ages::LeaseAges;

use super::{Lease, LeaseChange};
use crate::{Cell, Dot, Dots, KeyContent};
use chinwag_base::{Generation, Key, NodeId, ReplicaId, Uptime, WallTime};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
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
    /// Leases whose ttl has elapsed. They are deleted soon,
    /// so this set is smaller and quicker to search than `ends`.
    elapsed: BTreeSet<Dot>,
    /// Ephemeral leases, with their keys.
    ephemeral: BTreeMap<Dot, Key>,
    /// Keys whose values a lease may have hidden from readers or shown again, which no `Change` reports.
    /// Each has the cell's contents from before any entry that removed hidden values.
    hidden_or_shown: BTreeMap<Key, Vec<KeyContent>>,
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
            let was_over = self.is_lease_over(dot, lease);
            match (lease, is_added) {
                (Lease::Until { unix_ms: until, ttl_ms }, true) => {
                    self.insert(dot, key.clone(), LeaseExpiry { until, arrived: self.uptime, ttl_ms });
                }
                (Lease::Until { .. }, false) => self.remove(dot),
                (Lease::Ephemeral, true) => drop(self.ephemeral.insert(dot, key.clone())),
                (Lease::Ephemeral, false) => drop(self.ephemeral.remove(&dot)),
            }
            if was_over || self.is_lease_over(dot, lease) {
                self.mark_hidden_or_shown(key);
            }
        }
    }

    fn insert(&mut self, dot: Dot, key: Key, end: LeaseExpiry) {
        // A malicious member may use one dot for several keys.
        self.remove(dot);
        self.ends.insert(dot, end);
        self.until.insert((end.until, dot));
        self.due.insert((end.due(), dot), key);
        if end.due() <= self.uptime {
            self.elapsed.insert(dot);
        }
    }

    fn remove(&mut self, dot: Dot) {
        if let Some(end) = self.ends.remove(&dot) {
            self.until.remove(&(end.until, dot));
            self.due.remove(&(end.due(), dot));
            self.elapsed.remove(&dot);
        }
    }

    /// Adds the leases of another index. Only for start-up, before the time is first set.
    pub(crate) fn append(&mut self, other: LeaseIndex) {
        self.ends.extend(other.ends);
        self.until.extend(other.until);
        self.due.extend(other.due);
        self.elapsed.extend(other.elapsed);
        self.ephemeral.extend(other.ephemeral);
        self.hidden_or_shown.extend(other.hidden_or_shown);
    }

    /// Sets the wall-clock time to `now`, and records the keys whose leases thereby end or become valid
    /// again.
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
            if let Some(end) = self.ends.get(dot)
                && let Some(key) = self.due.get(&(end.due(), *dot))
            {
                self.hidden_or_shown.entry(key.clone()).or_default();
            }
        }
        self.now = now;
    }

    pub(crate) fn pass_uptime(&mut self, uptime: Uptime) {
        if uptime > self.uptime {
            let elapsed =
                self.due.range((self.uptime, LOWEST_DOT)..).take_while(|((due, _), _)| *due <= uptime);
            for ((_, dot), key) in elapsed {
                if self.elapsed.insert(*dot) {
                    self.hidden_or_shown.entry(key.clone()).or_default();
                }
            }
            self.uptime = uptime;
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
        // The values of the old generation are now hidden, and those of the new one are shown.
        for generation in [before, current].into_iter().flatten() {
            let writer = ReplicaId { node, generation };
            for (_, key) in self.ephemeral.range(Dot::new(writer, 0)..=Dot::new(writer, u64::MAX)) {
                self.hidden_or_shown.entry(key.clone()).or_default();
            }
        }
    }

    /// Records that a lease may have hidden values of `key` from readers, or shown them again.
    /// Returns the list to which the caller can add the cell's earlier content.
    pub(crate) fn mark_hidden_or_shown(&mut self, key: &Key) -> &mut Vec<KeyContent> {
        self.hidden_or_shown.entry(key.clone()).or_default()
    }

    pub(crate) fn take_keys_hidden_or_shown_by_leases(&mut self) -> BTreeMap<Key, Vec<KeyContent>> {
        std::mem::take(&mut self.hidden_or_shown)
    }

    /// Whether `writer` is the current generation of a live member.
    pub(crate) fn is_present(&self, writer: ReplicaId) -> bool {
        self.present.get(&writer.node) == Some(&writer.generation)
    }

    pub(crate) fn is_lease_over(&self, dot: Dot, lease: Lease) -> bool {
        match lease {
            Lease::Until { unix_ms, .. } => unix_ms <= self.now || self.elapsed.contains(&dot),
            Lease::Ephemeral => !self.is_present(dot.replica),
        }
    }

    /// The dots of a cell that readers don't see because their lease is over.
    pub(crate) fn lease_expired_dots(&self, cell: &Cell) -> Dots {
        cell.leases().filter(|(dot, lease)| self.is_lease_over(*dot, *lease)).map(|(dot, _)| dot).collect()
    }

    /// The dots of a cell that one write may delete together with `dot`, whose lease is permanently over.
    /// These are all dots with an elapsed ttl and, if `dot` is ephemeral and its writer is gone, that
    /// writer's other ephemeral dots.
    pub(crate) fn deletable_leased_dots(&self, cell: &Cell, dot: Dot) -> Dots {
        let is_writer_gone = self.ephemeral.contains_key(&dot) && !self.is_present(dot.replica);
        let is_deletable = |(other, lease): &(Dot, Lease)| match lease {
            Lease::Until { .. } => self.elapsed.contains(other),
            Lease::Ephemeral => is_writer_gone && other.replica == dot.replica,
        };
        cell.leases().filter(is_deletable).map(|(dot, _)| dot).collect()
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

    /// A cell as readers see it: without the dots whose lease is over.
    pub(crate) fn shown<'a>(&self, key: &Key, cell: &'a Cell) -> Cow<'a, Cell> {
        without_leased(key, cell, |dot, lease| self.is_lease_over(dot, lease))
    }

    /// A cell without its ephemeral values, and without the dots whose lease is over.
    pub(crate) fn shown_without_ephemeral<'a>(&self, key: &Key, cell: &'a Cell) -> Cow<'a, Cell> {
        without_leased(key, cell, |dot, lease| lease == Lease::Ephemeral || self.is_lease_over(dot, lease))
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

    pub(crate) fn ephemeral_leases(&self) -> impl Iterator<Item = (&Key, Dot)> {
        self.ephemeral.iter().map(|(dot, key)| (key, *dot))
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
        let LeaseIndex { ends, until, due, elapsed, ephemeral, .. } = &rebuilt;
        (ends, until, due, elapsed, ephemeral)
            == (&self.ends, &self.until, &self.due, &self.elapsed, &self.ephemeral)
    }
}

/// A cell without the leased dots for which `is_out` returns true.
fn without_leased<'a>(key: &Key, cell: &'a Cell, is_out: impl Fn(Dot, Lease) -> bool) -> Cow<'a, Cell> {
    let out: Dots = cell.leases().filter(|(dot, lease)| is_out(*dot, *lease)).map(|(dot, _)| dot).collect();
    if out.is_empty() { Cow::Borrowed(cell) } else { Cow::Owned(cell.without(&out, key)) }
}

/// Sorts before every valid dot.
const LOWEST_DOT: Dot = Dot::new(ReplicaId::ZERO, 0);
