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

mod index;

pub use index::LeaseAges;
pub(crate) use index::{LeaseChange, LeaseIndex};

use crate::delta::{CellDelta, TermBuilder};
use crate::{Dot, Dots, Effect};
use chinwag_base::{Digest, Key, Value};
use index::End;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How long a write is to stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Term {
    /// So many milliseconds from now.
    Ms(u64),
    /// As long as the process that writes it is a member.
    Ephemeral,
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
    Ephemeral,
}

/// What can have a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeasedContent {
    /// A register's value.
    Value(Value),
    /// A set's element.
    Element(Value),
    /// A flag's being on.
    Flag,
}

impl LeasedContent {
    /// The part of an effect that can have a lease, if it has one.
    pub(crate) fn of(effect: &Effect) -> Option<Self> {
        match effect {
            Effect::Set { value } => Some(LeasedContent::Value(value.clone())),
            Effect::Add { element } => Some(LeasedContent::Element(element.clone())),
            Effect::Enable => Some(LeasedContent::Flag),
            _ => None,
        }
    }

    /// The same effect without a lease.
    pub fn effect(&self) -> Effect {
        match self {
            LeasedContent::Value(value) => Effect::Set { value: value.clone() },
            LeasedContent::Element(element) => Effect::Add { element: element.clone() },
            LeasedContent::Flag => Effect::Enable,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        match self {
            LeasedContent::Value(value) | LeasedContent::Element(value) => value.as_bytes().len(),
            LeasedContent::Flag => 0,
        }
    }
}

impl Lease {
    pub(crate) fn term(self, key: &Key, dot: Dot) -> Digest {
        let item = TermBuilder::of_key("chinwag lease", key).dot(dot);
        match self {
            Lease::Until { unix_ms, ttl_ms } => item.number(1).number(unix_ms).number(ttl_ms).digest(),
            Lease::Ephemeral => item.number(0).number(0).digest(),
        }
    }
}

/// A cell's store of leases, by dot.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leases(BTreeMap<Dot, Lease>);

/// In the cell, and in the indexes of [`LeaseIndex`].
const LEASE_BYTES: usize =
    4 * size_of::<Dot>() + size_of::<Lease>() + 2 * size_of::<u64>() + size_of::<Key>() + size_of::<End>();

impl Leases {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Dot, Lease)> + '_ {
        self.0.iter().map(|(dot, lease)| (*dot, *lease))
    }

    pub(crate) fn insert(&mut self, dot: Dot, lease: Lease, delta: &mut CellDelta<'_>) {
        if self.0.contains_key(&dot) {
            return;
        }
        self.0.insert(dot, lease);
        delta.add(|key| lease.term(key, dot), LEASE_BYTES);
        delta.leases.push(LeaseChange { dot, lease, is_added: true });
    }

    pub(crate) fn remove(&mut self, dot: Dot, delta: &mut CellDelta<'_>) {
        if let Some(lease) = self.0.remove(&dot) {
            delta.subtract(|key| lease.term(key, dot), LEASE_BYTES);
            delta.leases.push(LeaseChange { dot, lease, is_added: false });
        }
    }
}

/// Hidden dots that one write removes at most, so that its entry stays within what others accept.
const HIDDEN_REMOVED_MAX: usize = 4_096;

/// As many of these dots as one write may remove besides others.
pub(crate) fn capped(dots: Dots) -> Dots {
    if dots.len() <= HIDDEN_REMOVED_MAX { dots } else { dots.iter().take(HIDDEN_REMOVED_MAX).collect() }
}

/// The same, with `dot` among them.
pub(crate) fn capped_with(dots: Dots, dot: Dot) -> Dots {
    let mut dots = capped(dots);
    dots.insert(dot);
    dots
}
