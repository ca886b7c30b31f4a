//! Leases: values, elements and flags that end by themselves.
//!
//! A *lease* belongs to a dot, travels with it and goes with it. It has no part in merging and none in what a write
//! replaces: it only says until when readers are shown what the dot brought. Once a lease is over, its dot is *hidden*,
//! at this replica and by this replica's clock; then one member deletes the dot by an ordinary write (`gossip` says which
//! member), and only that removes it everywhere. So replicas whose clocks differ may show different things for a moment,
//! and hold the same state all along: digests do not depend on the time.
//!
//! # Wall clocks only hide
//!
//! A lease has an end, by its writer's wall clock, and a ttl. Any wall clock may be wrong by months, so the end only hides the
//! dot, which is shown again if the clock is set back. Each replica also measures the ttl from the lease's arrival, in its
//! [`Uptime`]. Once that has passed the lease is *elapsed*: its dot is hidden whatever the end says, and may be deleted.
//! [`LeaseAges`] carries the measurement over a restart.
//!
//! Of a writer whose clock is behind, a lease is hidden early on other replicas: it looks like one that arrived late.
//!
//! # Hidden dots and new writes
//!
//! A write to a key removes what is hidden there along with what it replaces, so that a hidden value cannot come back
//! beside the new one; and so it does with what is hidden above and beneath, where only a map has room for both. The other
//! elements of a set stay: their writer may still be present for other readers.

mod ages;

pub use ages::LeaseAges;

use crate::account::{Account, Item};
use crate::{Cell, Dot, Dots, Effect, Read};
use chinwag_base::{Digest, Generation, Key, NodeId, ReplicaId, Uptime, Value, WallTime};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a write is to stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Term {
    /// So many milliseconds from now.
    Ms(u64),
    /// As long as the process that writes it is a member.
    Life,
}

/// Until when readers are shown what a write brought.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lease {
    /// Until a point in time.
    Until {
        /// Milliseconds since 1970, by the writer's clock.
        unix_ms: u64,
        /// Milliseconds from the write to the end.
        ttl_ms: u64,
    },
    /// As long as the process life that wrote it is a member, as the reader sees it.
    Life,
}

/// What can have a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lent {
    /// A register's value.
    Value(Value),
    /// A set's element.
    Element(Value),
    /// A flag's being on.
    Flag,
}

impl Lent {
    /// The part of an effect that can have a lease, if it has one.
    pub(crate) fn of(effect: &Effect) -> Option<Self> {
        match effect {
            Effect::Set { value } => Some(Lent::Value(value.clone())),
            Effect::Add { element } => Some(Lent::Element(element.clone())),
            Effect::Enable => Some(Lent::Flag),
            _ => None,
        }
    }

    /// The same effect without a lease.
    pub fn effect(&self) -> Effect {
        match self {
            Lent::Value(value) => Effect::Set { value: value.clone() },
            Lent::Element(element) => Effect::Add { element: element.clone() },
            Lent::Flag => Effect::Enable,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        match self {
            Lent::Value(value) | Lent::Element(value) => value.as_bytes().len(),
            Lent::Flag => 0,
        }
    }
}

impl Lease {
    pub(crate) fn term(self, key: &Key, dot: Dot) -> Digest {
        let item = Item::of_key("chinwag lease", key).dot(dot);
        match self {
            Lease::Until { unix_ms, ttl_ms } => item.number(1).number(unix_ms).number(ttl_ms).digest(),
            Lease::Life => item.number(0).number(0).digest(),
        }
    }
}

/// A cell's store of leases, by dot.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leases(BTreeMap<Dot, Lease>);

/// In the cell, and in the indexes of [`Terms`].
const LEASE_BYTES: usize =
    4 * size_of::<Dot>() + size_of::<Lease>() + 2 * size_of::<u64>() + size_of::<Key>() + size_of::<End>();

/// A lease that came into a cell or went from it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaseChange {
    dot: Dot,
    lease: Lease,
    is_added: bool,
}

impl Leases {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Dot, Lease)> + '_ {
        self.0.iter().map(|(dot, lease)| (*dot, *lease))
    }

    pub(crate) fn insert(&mut self, dot: Dot, lease: Lease, account: &mut Account<'_>) {
        if self.0.contains_key(&dot) {
            return;
        }
        self.0.insert(dot, lease);
        account.add(|key| lease.term(key, dot), LEASE_BYTES);
        account.leases.push(LeaseChange { dot, lease, is_added: true });
    }

    pub(crate) fn remove(&mut self, dot: Dot, account: &mut Account<'_>) {
        if let Some(lease) = self.0.remove(&dot) {
            account.subtract(|key| lease.term(key, dot), LEASE_BYTES);
            account.leases.push(LeaseChange { dot, lease, is_added: false });
        }
    }
}

/// All leases of a replica, and what decides which of them are over.
#[derive(Debug, Clone, Default)]
pub(crate) struct Terms {
    /// This replica's clock, in milliseconds since 1970; zero until it is known.
    now: u64,
    uptime: Uptime,
    /// The process life of each node that is a member.
    present: BTreeMap<NodeId, Generation>,
    /// The leases with an end.
    ends: BTreeMap<Dot, End>,
    /// The same leases in the order of their ends by the wall clock.
    until: BTreeSet<(u64, Dot)>,
    /// The same leases in the order in which their ttl elapses, with their keys.
    due: BTreeMap<(Uptime, Dot), Key>,
    /// Leases whose ttl has elapsed. They are deleted soon, so this is smaller and quicker to search than `ends`.
    elapsed: BTreeSet<Dot>,
    /// Leases that last as long as a process life, with their keys.
    lives: BTreeMap<Dot, Key>,
    /// Keys whose visible content may differ from what the changes of entries and whole cells have described, each with
    /// its content before entries that may have removed more than their change says.
    toggled: BTreeMap<Key, Vec<Read>>,
}

/// When a lease is over at this replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct End {
    /// By the writer's wall clock.
    until: u64,
    arrived: Uptime,
    ttl_ms: u64,
}

impl End {
    fn due(&self) -> Uptime {
        self.arrived.plus_ms(self.ttl_ms)
    }
}

/// Wall-clock readings jitter by this much. A clock that went back by no more stands still instead.
const CLOCK_JITTER_MS: u64 = 1_000;

impl Terms {
    pub(crate) fn exchange(&mut self, key: &Key, changes: &[LeaseChange]) {
        for &LeaseChange { dot, lease, is_added } in changes {
            let was_over = self.is_over(dot, lease);
            match (lease, is_added) {
                (Lease::Until { unix_ms: until, ttl_ms }, true) => {
                    self.insert(dot, key.clone(), End { until, arrived: self.uptime, ttl_ms });
                }
                (Lease::Until { .. }, false) => self.remove(dot),
                (Lease::Life, true) => drop(self.lives.insert(dot, key.clone())),
                (Lease::Life, false) => drop(self.lives.remove(&dot)),
            }
            if was_over || self.is_over(dot, lease) {
                self.toggle(key);
            }
        }
    }

    fn insert(&mut self, dot: Dot, key: Key, end: End) {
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

    /// Adds the leases of other cells, before any time has passed.
    pub(crate) fn append(&mut self, other: Terms) {
        self.ends.extend(other.ends);
        self.until.extend(other.until);
        self.due.extend(other.due);
        self.elapsed.extend(other.elapsed);
        self.lives.extend(other.lives);
        self.toggled.extend(other.toggled);
    }

    /// The wall clock reads `now`.
    pub(crate) fn pass_time(&mut self, now: u64) {
        if now > self.now || self.now - now > CLOCK_JITTER_MS {
            let [from, to] = [self.now.min(now), self.now.max(now)].map(|at| (at.saturating_add(1), FIRST));
            for (_, dot) in self.until.range(from..to) {
                if let Some(key) = self.ends.get(dot).and_then(|end| self.due.get(&(end.due(), *dot))) {
                    self.toggled.entry(key.clone()).or_default();
                }
            }
            self.now = now;
        }
    }

    pub(crate) fn pass_uptime(&mut self, uptime: Uptime) {
        if uptime > self.uptime {
            let elapsed = self.due.range((self.uptime, FIRST)..).take_while(|((due, _), _)| *due <= uptime);
            for ((_, dot), key) in elapsed {
                if self.elapsed.insert(*dot) {
                    self.toggled.entry(key.clone()).or_default();
                }
            }
            self.uptime = uptime;
        }
    }

    pub(crate) fn set_present(&mut self, node: NodeId, life: Option<Generation>) {
        let before = match life {
            Some(life) => self.present.insert(node, life),
            None => self.present.remove(&node),
        };
        for generation in before.into_iter().chain(life).filter(|_| before != life) {
            let writer = ReplicaId { node, generation };
            for (_, key) in self.lives.range(Dot::new(writer, 0)..=Dot::new(writer, u64::MAX)) {
                self.toggled.entry(key.clone()).or_default();
            }
        }
    }

    /// Notes a key as toggled, and returns the list of its earlier contents.
    pub(crate) fn toggle(&mut self, key: &Key) -> &mut Vec<Read> {
        self.toggled.entry(key.clone()).or_default()
    }

    pub(crate) fn take_toggled(&mut self) -> BTreeMap<Key, Vec<Read>> {
        std::mem::take(&mut self.toggled)
    }

    /// Whether a process life is that of a present member.
    pub(crate) fn is_present(&self, life: ReplicaId) -> bool {
        self.present.get(&life.node) == Some(&life.generation)
    }

    fn is_over(&self, dot: Dot, lease: Lease) -> bool {
        match lease {
            Lease::Until { unix_ms, .. } => unix_ms <= self.now || self.elapsed.contains(&dot),
            Lease::Life => !self.is_present(dot.replica),
        }
    }

    /// The dots of a cell that are not shown.
    pub(crate) fn hidden(&self, cell: &Cell) -> Dots {
        cell.leases().filter(|(dot, lease)| self.is_over(*dot, *lease)).map(|(dot, _)| dot).collect()
    }

    /// The dots of a cell that one write may delete along with `dot`, whose lease is over for good: those with an elapsed ttl,
    /// and, if `dot` has ended with its process life, those that are bound to the same life.
    pub(crate) fn deletable(&self, cell: &Cell, dot: Dot) -> Dots {
        let life =
            self.lives.contains_key(&dot).then_some(dot.replica).filter(|life| !self.is_present(*life));
        let is_deletable = |(other, lease): &(Dot, Lease)| match lease {
            Lease::Until { .. } => self.elapsed.contains(other),
            Lease::Life => life == Some(other.replica),
        };
        cell.leases().filter(is_deletable).map(|(dot, _)| dot).collect()
    }

    /// When a lease that ends at `until` will be hidden, by this replica's wall clock: earlier if its ttl elapses before.
    fn hidden_at(&self, dot: Dot, until: u64) -> u64 {
        let left = self.ends.get(&dot).filter(|_| self.now > 0).map(|end| end.due().since(self.uptime));
        let due = left.map(|left| self.now.saturating_add(left.as_millis() as u64));
        due.filter(|due| due.saturating_add(CLOCK_JITTER_MS) < until).unwrap_or(until)
    }

    /// What of a cell is shown.
    pub(crate) fn shown<'a>(&self, key: &Key, cell: &'a Cell) -> Cow<'a, Cell> {
        without_lent(key, cell, |dot, lease| self.is_over(dot, lease))
    }

    /// The same, without what lasts only as long as a process life.
    pub(crate) fn lasting<'a>(&self, key: &Key, cell: &'a Cell) -> Cow<'a, Cell> {
        without_lent(key, cell, |dot, lease| lease == Lease::Life || self.is_over(dot, lease))
    }

    /// A dot's lease with the end that it has by this replica's clock.
    pub(crate) fn by_local_clock(&self, dot: Dot, lease: Lease) -> Lease {
        match lease {
            Lease::Until { unix_ms, ttl_ms } => {
                Lease::Until { unix_ms: self.hidden_at(dot, unix_ms), ttl_ms }
            }
            Lease::Life => Lease::Life,
        }
    }

    /// When the first of these cells' leases is over that aren't yet, and whether one lasts as long as a process life.
    pub(crate) fn standing<'a>(&self, cells: impl Iterator<Item = &'a Cell>) -> (Option<WallTime>, bool) {
        let (mut first, mut for_life) = (None, false);
        for (dot, lease) in cells.flat_map(Cell::leases).filter(|(dot, lease)| !self.is_over(*dot, *lease)) {
            match lease {
                Lease::Until { unix_ms, .. } => {
                    let end = self.hidden_at(dot, unix_ms);
                    first = Some(first.map_or(end, |first: u64| first.min(end)));
                }
                Lease::Life => for_life = true,
            }
        }
        (first.map(WallTime::from_unix_ms), for_life)
    }

    pub(crate) fn next_expiry(&self) -> Option<WallTime> {
        let from = (self.now.saturating_add(1), FIRST);
        self.until.range(from..).next().map(|(unix_ms, _)| WallTime::from_unix_ms(*unix_ms))
    }

    pub(crate) fn next_due(&self) -> Option<Uptime> {
        let from = (self.uptime + Duration::from_nanos(1), FIRST);
        self.due.range(from..).next().map(|((due, _), _)| *due)
    }

    pub(crate) fn expired(&self) -> impl Iterator<Item = (&Key, Dot, Duration)> {
        let elapsed = self.due.iter().take_while(|((due, _), _)| *due <= self.uptime);
        elapsed.map(|((due, dot), key)| (key, *dot, self.uptime.since(*due)))
    }

    pub(crate) fn lent_for_life(&self) -> impl Iterator<Item = (&Key, Dot)> {
        self.lives.iter().map(|(dot, key)| (key, *dot))
    }

    /// Whether the indexes of all leases agree with the cells.
    #[cfg(test)]
    pub(crate) fn are_those_of<'a>(&self, cells: impl Iterator<Item = (&'a Key, &'a Cell)>) -> bool {
        let mut rebuilt = Terms { uptime: self.uptime, ..Terms::default() };
        for (key, (dot, lease)) in cells.flat_map(|(key, cell)| cell.leases().map(move |lease| (key, lease)))
        {
            match lease {
                Lease::Until { unix_ms: until, ttl_ms } => {
                    let arrived = self.ends.get(&dot).map_or(Uptime::ZERO, |end| end.arrived);
                    rebuilt.insert(dot, key.clone(), End { until, arrived, ttl_ms });
                }
                Lease::Life => drop(rebuilt.lives.insert(dot, key.clone())),
            }
        }
        let Terms { ends, until, due, elapsed, lives, .. } = &rebuilt;
        (ends, until, due, elapsed, lives) == (&self.ends, &self.until, &self.due, &self.elapsed, &self.lives)
    }
}

/// A cell without the dots whose leases match.
fn without_lent<'a>(key: &Key, cell: &'a Cell, is_out: impl Fn(Dot, Lease) -> bool) -> Cow<'a, Cell> {
    let out: Dots = cell.leases().filter(|(dot, lease)| is_out(*dot, *lease)).map(|(dot, _)| dot).collect();
    if out.is_empty() { Cow::Borrowed(cell) } else { Cow::Owned(cell.without(&out, key)) }
}

/// Hidden dots that one write removes at most, so that its entry stays within what others accept.
const TAKEN_AWAY_MAX: usize = 4_096;

/// As many of these dots as one write may remove besides others.
pub(crate) fn some(dots: Dots) -> Dots {
    if dots.len() <= TAKEN_AWAY_MAX { dots } else { dots.iter().take(TAKEN_AWAY_MAX).collect() }
}

/// The same, with `dot` among them.
pub(crate) fn some_of(dots: Dots, dot: Dot) -> Dots {
    let mut some = some(dots);
    some.insert(dot);
    some
}

/// Before every dot that a write has.
const FIRST: Dot = Dot::new(ReplicaId::ZERO, 0);
