//! Leases: register values, set elements and flags that expire.
//!
//! For example, ada sets a key with a ttl of a minute, and all members stop showing it a minute later. An
//! *ephemeral* value has no ttl, and is shown for as long as the process that wrote it is a live member.
//! Below, a value is named by its *dot*, the id of its write.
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
//! # Readers and watchers
//!
//! Readers stop seeing a dot at the moment its lease is over (`shown`). Watchers need a change for each such
//! dot, and a million leases may end at once. So the index queues them, and the caller takes their changes in
//! steps. Each cell marks the leases whose end watchers have received (`marks`).
//!
//! # Hidden dots and new writes
//!
//! A write also removes the hidden dots of its key, so that a hidden value can't reappear beside the new one.
//! It removes hidden dots in parent keys and fields too, whose kind would conflict with it.
//! The other elements of a set stay: their writer may still be present for other readers.

mod index;
pub(crate) mod marks;
mod shown;
mod store;

pub use index::LeaseAges;
pub(crate) use index::LeaseIndex;
pub(crate) use shown::Shown;
pub(crate) use store::Leases;

use crate::{Dot, Dots, Effect};
use chinwag_base::Value;
use serde::{Deserialize, Serialize};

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

impl Lease {
    /// Whether this lease ends no earlier than the one that it replaces.
    pub(crate) fn outlasts(self, old: Lease) -> bool {
        match (self, old) {
            (Lease::Until { unix_ms: new, .. }, Lease::Until { unix_ms: old, .. }) => new >= old,
            _ => self == old,
        }
    }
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

/// A lease that was added to a cell or removed from it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaseChange {
    pub(crate) dot: Dot,
    pub(crate) lease: Lease,
    pub(crate) is_added: bool,
}

/// Maximum number of dots with an expired lease that one write removes, so that its entry stays within the
/// size that peers accept.
const LEASE_EXPIRED_DOTS_PER_WRITE_MAX: usize = 4_096;

/// Truncates a set of dots with expired leases to the number that one write may remove.
pub(crate) fn cap_lease_expired_dots(dots: impl Iterator<Item = Dot>) -> Dots {
    dots.take(LEASE_EXPIRED_DOTS_PER_WRITE_MAX).collect()
}
