//! Leases: register values, set elements and flags that expire.
//!
//! A *lease* belongs to a dot, and is replicated and removed with it. It doesn't affect merging: it only
//! limits how long readers see the dot's value. Once a lease is over by a replica's own clock, the dot is
//! *hidden* on that replica. One member then deletes the dot with an ordinary write (`gossip` chooses the
//! member), which removes it everywhere. So replicas with different clocks may briefly show different values
//! while they hold the same state: digests don't depend on time.
//!
//! # Wall clocks only hide
//!
//! A lease has an end, by its writer's wall clock, and a ttl. Any wall clock may be wrong by months, so the
//! end only hides the dot, which is shown again if the clock is set back. Each replica also measures the ttl
//! from the lease's arrival, in its [`Uptime`](chinwag_base::Uptime). Once that has passed the lease is
//! *elapsed*: its dot is hidden whatever the end says, and may be deleted.
//! [`LeaseAges`] carries the measurement over a restart.
//!
//! If the writer's clock is behind, other replicas hide its lease early: it looks like one that arrived late.
//!
//! # Hidden dots and new writes
//!
//! A write also removes the hidden dots of its key, so that a hidden value can't reappear beside the new one.
//! It removes hidden dots in parent keys and fields too, whose kind would conflict with it.
//! The other elements of a set stay: their writer may still be present for other readers.

mod index;

pub use index::LeaseAges;
pub(crate) use index::{LeaseChange, LeaseIndex};

use crate::delta::{CellDelta, TermBuilder};
use crate::{Dot, Dots, Effect};
use chinwag_base::{Digest, Key, Value};
use index::LeaseExpiry;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseDuration {
    /// A ttl in milliseconds.
    Ms(u64),
    /// The lease lasts as long as the writing process is a live member.
    Ephemeral,
}

/// The limit on how long readers see a written value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lease {
    /// The lease ends at a point in time.
    Until {
        /// Milliseconds since 1970, by the writer's clock.
        unix_ms: u64,
        /// Milliseconds from the write to the end.
        ttl_ms: u64,
    },
    /// The lease lasts as long as the generation that wrote it is a live member in the reader's view.
    Ephemeral,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeasedContent {
    Value(Value),
    Element(Value),
    Flag,
}

impl LeasedContent {
    /// The content of an effect that can be leased; `None` for counter updates and removals.
    pub(crate) fn of(effect: &Effect) -> Option<Self> {
        match effect {
            Effect::Set { value } => Some(LeasedContent::Value(value.clone())),
            Effect::Add { element } => Some(LeasedContent::Element(element.clone())),
            Effect::Enable => Some(LeasedContent::Flag),
            _ => None,
        }
    }

    /// The effect that writes this content without a lease.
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

/// Memory of one lease, in its cell and in the [`LeaseIndex`].
const LEASE_BYTES: usize = 4 * size_of::<Dot>()
    + size_of::<Lease>()
    + 2 * size_of::<u64>()
    + size_of::<Key>()
    + size_of::<LeaseExpiry>();

impl Leases {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, dot: Dot) -> bool {
        self.0.contains_key(&dot)
    }

    pub(crate) fn get(&self, dot: Dot) -> Option<Lease> {
        self.0.get(&dot).copied()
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

/// Maximum number of dots with an expired lease that one write removes, so that its entry stays within the
/// size that peers accept.
const LEASE_EXPIRED_DOTS_PER_WRITE_MAX: usize = 4_096;

/// Truncates a set of dots with expired leases to the number that one write may remove.
pub(crate) fn cap_lease_expired_dots(dots: Dots) -> Dots {
    if dots.len() <= LEASE_EXPIRED_DOTS_PER_WRITE_MAX {
        dots
    } else {
        dots.iter().take(LEASE_EXPIRED_DOTS_PER_WRITE_MAX).collect()
    }
}

/// Like [`cap_lease_expired_dots`], but always includes `dot`.
pub(crate) fn cap_lease_expired_dots_including(dots: Dots, dot: Dot) -> Dots {
    let mut dots = cap_lease_expired_dots(dots);
    dots.insert(dot);
    dots
}
