//! Leases: values, elements and flags that end by themselves.
//!
//! A *lease* belongs to a dot, travels with it and goes with it. It has no part in merging and none in what a write
//! replaces: it only says until when readers are shown what the dot brought. Once a lease is over, its dot is *hidden*,
//! at this replica and by this replica's clock; then one member deletes the dot by an ordinary write (`gossip` says which
//! member), and only that removes it everywhere. So replicas whose clocks differ may show different things for a moment,
//! and hold the same state all along: digests do not depend on the time.
//!
//! # Clocks of other machines
//!
//! A lease names its end by the clock of its writer, which may be wrong by months. So a replica never waits longer than the
//! *length* of the lease, counted by its own clock from the moment when the lease arrived here, whatever the end says. The
//! length is the end less the time at which the writer wrote: an entry has that time, and so has a register's value. The
//! elements and flags of whole cells do not have it; there the start of the writing process stands for it, so that such a
//! lease may last longer by the time for which that process had run. After a restart leases arrive anew, from the disk.
//!
//! Of a writer whose clock is behind, a lease ends early for everybody else: it cannot be told from one that arrived late.
//!
//! # Hidden dots and new writes
//!
//! A write to a key removes what is hidden there along with what it replaces, so that a hidden value cannot come back
//! beside the new one; and so it does with what is hidden above and beneath, where only a map has room for both. The other
//! elements of a set stay: their writer may still be present for other readers.

use crate::account::{Account, Item};
use crate::{Cell, Dot, Dots, Effect};
use chinwag_base::{Digest, Generation, Key, NodeId, ReplicaId, Value, WallTime};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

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
        let until = match self {
            Lease::Until { unix_ms } => Some(unix_ms),
            Lease::Life => None,
        };
        let item = Item::of_key("chinwag lease", key).dot(dot).number(u64::from(until.is_some()));
        item.number(until.unwrap_or(0)).digest()
    }
}

/// A cell's store of leases, by dot.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leases(BTreeMap<Dot, Lease>);

/// In the cell, and in both maps of [`Terms`].
const LEASE_BYTES: usize =
    3 * size_of::<Dot>() + size_of::<Lease>() + size_of::<u64>() + size_of::<Key>() + size_of::<End>();

/// A lease that came into a cell or went from it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaseChange {
    dot: Dot,
    lease: Lease,
    /// When it was written, by its writer's clock, in milliseconds since 1970; none if it went.
    written: Option<u64>,
}

impl Leases {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Dot, Lease)> + '_ {
        self.0.iter().map(|(dot, lease)| (*dot, *lease))
    }

    /// `written` is the time of the write by its writer's clock, in milliseconds since 1970.
    pub(crate) fn insert(&mut self, dot: Dot, lease: Lease, written: u64, account: &mut Account<'_>) {
        if self.0.contains_key(&dot) {
            return;
        }
        self.0.insert(dot, lease);
        account.add(|key| lease.term(key, dot), LEASE_BYTES);
        account.leases.push(LeaseChange { dot, lease, written: Some(written) });
    }

    pub(crate) fn remove(&mut self, dot: Dot, account: &mut Account<'_>) {
        if let Some(lease) = self.0.remove(&dot) {
            account.subtract(|key| lease.term(key, dot), LEASE_BYTES);
            account.leases.push(LeaseChange { dot, lease, written: None });
        }
    }
}

/// All leases of a replica, and what decides which of them are over.
#[derive(Debug, Clone, Default)]
pub(crate) struct Terms {
    /// This replica's clock, in milliseconds since 1970; zero until it is known.
    now: u64,
    /// The process life of each node that is a member.
    present: BTreeMap<NodeId, Generation>,
    /// When each lease with an end is over here.
    ends: BTreeMap<Dot, End>,
    /// The same leases in the order of their ends, with their keys.
    until: BTreeMap<(u64, Dot), Key>,
    /// Leases that are over although their writers' ends have not come. Hardly any, so that a large cell is quickly judged.
    cut_short: BTreeSet<Dot>,
    /// Leases that last as long as a process life, with their keys.
    lives: BTreeMap<Dot, Key>,
}

/// When a lease is over at this replica: at its writer's end, and at the latest its length after it arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct End {
    /// By the writer's clock.
    until: u64,
    /// By this replica's clock; zero as long as that is not known.
    arrived: u64,
    length: u64,
}

impl End {
    fn at(&self) -> u64 {
        match self.arrived {
            0 => self.until,
            arrived => self.until.min(arrived.saturating_add(self.length)),
        }
    }
}

/// A clock that went back by no more than this stands still instead: readings jitter.
const CLOCK_SET_BACK_MS: u64 = 1_000;

impl Terms {
    pub(crate) fn exchange(&mut self, key: &Key, changes: &[LeaseChange]) {
        for LeaseChange { dot, lease, written } in changes {
            match (lease, written) {
                (Lease::Until { unix_ms: until }, Some(written)) => {
                    // Of a writer whose clock was set back meanwhile the length is not known.
                    let length = until.checked_sub(*written).unwrap_or(u64::MAX);
                    let end = End { until: *until, arrived: self.now, length };
                    self.ends.insert(*dot, end);
                    self.until.insert((end.at(), *dot), key.clone());
                    if end.at() <= self.now && *until > self.now {
                        self.cut_short.insert(*dot);
                    }
                }
                (Lease::Until { .. }, None) => {
                    if let Some(end) = self.ends.remove(dot) {
                        self.until.remove(&(end.at(), *dot));
                        self.cut_short.remove(dot);
                    }
                }
                (Lease::Life, Some(_)) => drop(self.lives.insert(*dot, key.clone())),
                (Lease::Life, None) => drop(self.lives.remove(dot)),
            }
        }
    }

    /// Adds the leases of other cells, before the clock is known.
    pub(crate) fn append(&mut self, other: Terms) {
        self.ends.extend(other.ends);
        self.until.extend(other.until);
        self.lives.extend(other.lives);
    }

    /// The clock reads `now`. If it is known only since now, or was set back, the time since a lease arrived stays what it was.
    pub(crate) fn pass_time(&mut self, now: u64) {
        let before = self.now;
        if now < before && before - now <= CLOCK_SET_BACK_MS {
            return;
        }
        self.now = now;
        if before != 0 && before <= now {
            self.look_for_cut_short(before + 1);
        } else {
            self.cut_short.clear();
            for ((_, dot), key) in std::mem::take(&mut self.until) {
                let Some(end) = self.ends.get_mut(&dot) else { continue };
                end.arrived = if before == 0 { now } else { now.saturating_sub(before - end.arrived).max(1) };
                self.until.insert((end.at(), dot), key);
            }
            self.look_for_cut_short(0);
        }
    }

    /// Notes leases that are over since `from` by their length alone.
    fn look_for_cut_short(&mut self, from: u64) {
        if from <= self.now {
            let over = self
                .until
                .range((from, FIRST)..(self.now.saturating_add(1), FIRST))
                .map(|((_, dot), _)| *dot);
            let is_early = |dot: &Dot| self.ends.get(dot).is_some_and(|end| end.until > self.now);
            self.cut_short.extend(over.filter(is_early));
        }
    }

    pub(crate) fn set_present(&mut self, node: NodeId, life: Option<Generation>) {
        match life {
            Some(life) => drop(self.present.insert(node, life)),
            None => drop(self.present.remove(&node)),
        }
    }

    /// Whether a process life is that of a present member.
    pub(crate) fn is_present(&self, life: ReplicaId) -> bool {
        self.present.get(&life.node) == Some(&life.generation)
    }

    fn is_over(&self, dot: Dot, lease: Lease) -> bool {
        match lease {
            Lease::Until { unix_ms } => unix_ms <= self.now || self.cut_short.contains(&dot),
            Lease::Life => !self.is_present(dot.replica),
        }
    }

    /// The dots of a cell that are not shown.
    pub(crate) fn hidden(&self, cell: &Cell) -> Dots {
        cell.leases().filter(|(dot, lease)| self.is_over(*dot, *lease)).map(|(dot, _)| dot).collect()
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
        self.ends.get(&dot).map_or(lease, |end| Lease::Until { unix_ms: end.at() })
    }

    /// When the first of these cells' leases is over that aren't yet, and whether one lasts as long as a process life.
    pub(crate) fn standing<'a>(&self, cells: impl Iterator<Item = &'a Cell>) -> (Option<WallTime>, bool) {
        let (mut first, mut for_life) = (None, false);
        for (dot, lease) in cells.flat_map(Cell::leases).filter(|(dot, lease)| !self.is_over(*dot, *lease)) {
            match lease {
                Lease::Until { unix_ms } => {
                    let end = self.ends.get(&dot).map_or(unix_ms, End::at);
                    first = Some(first.map_or(end, |first: u64| first.min(end)));
                }
                Lease::Life => for_life = true,
            }
        }
        (first.map(WallTime::from_unix_ms), for_life)
    }

    pub(crate) fn next_expiry(&self) -> Option<WallTime> {
        let from = (self.now.saturating_add(1), FIRST);
        self.until.range(from..).next().map(|((unix_ms, _), _)| WallTime::from_unix_ms(*unix_ms))
    }

    pub(crate) fn expired(&self) -> impl Iterator<Item = (&Key, Dot, u64)> {
        let over = self.until.range(..(self.now.saturating_add(1), FIRST));
        over.map(|((until, dot), key)| (key, *dot, *until))
    }

    pub(crate) fn lent_for_life(&self) -> impl Iterator<Item = (&Key, Dot)> {
        self.lives.iter().map(|(dot, key)| (key, *dot))
    }

    /// Whether the indexes of all leases agree with the cells.
    #[cfg(test)]
    pub(crate) fn are_those_of<'a>(&self, cells: impl Iterator<Item = (&'a Key, &'a Cell)>) -> bool {
        let (mut until, mut lives) = (BTreeMap::new(), BTreeMap::new());
        for (key, (dot, lease)) in cells.flat_map(|(key, cell)| cell.leases().map(move |lease| (key, lease)))
        {
            match lease {
                Lease::Until { unix_ms } => {
                    let end = self.ends.get(&dot).filter(|end| end.until == unix_ms);
                    drop(until.insert((end.map_or(0, End::at), dot), key.clone()));
                }
                Lease::Life => drop(lives.insert(dot, key.clone())),
            }
        }
        let is_judged = |((at, dot), _): (&(u64, Dot), &Key)| {
            let lease = Lease::Until { unix_ms: self.ends.get(dot).map_or(0, |end| end.until) };
            self.is_over(*dot, lease) == (*at <= self.now)
        };
        until.iter().all(is_judged)
            && until.len() == self.ends.len()
            && until == self.until
            && lives == self.lives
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
