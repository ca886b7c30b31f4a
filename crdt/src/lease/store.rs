//! The leases of one cell, by the dots of the values that they belong to.
//!
//! For example, a set whose two elements were added with a ttl has two leases here. This store only keeps
//! them, and reports each change in a [`CellDelta`]. The [`LeaseIndex`](crate::lease::LeaseIndex) takes these
//! reports, and decides which leases are over. [`crate::lease`] explains the rules.

use super::index::LeaseExpiry;
use super::{Lease, LeaseChange};
use crate::Dot;
use crate::delta::{CellDelta, TermBuilder};
use chinwag_base::{Digest, Key};
use std::collections::BTreeMap;

/// A cell's store of leases, by dot.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leases(BTreeMap<Dot, Lease>);

/// Memory of one lease, in its cell and in the index of all leases.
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

impl Lease {
    pub(crate) fn term(self, key: &Key, dot: Dot) -> Digest {
        let item = TermBuilder::of_key("chinwag lease", key).dot(dot);
        match self {
            Lease::Until { unix_ms, ttl_ms } => item.number(1).number(unix_ms).number(ttl_ms).digest(),
            Lease::Ephemeral => item.number(0).number(0).digest(),
        }
    }
}
