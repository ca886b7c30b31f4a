//! The leases of one cell, by the dots of the values that they belong to.
//!
//! For example, a set whose two elements were added with a ttl has two leases here. This store only keeps
//! them with their [marks](super::marks), and reports each change in a [`CellDelta`]. The
//! [`LeaseIndex`](crate::lease::LeaseIndex) takes these reports, and decides which leases are over.
//! [`crate::lease`] explains the rules.

use super::index::LeaseExpiry;
use super::{Lease, LeaseChange};
use crate::Dot;
use crate::compact_dot::CompactDot;
use crate::delta::{CellDelta, TermBuilder};
use crate::sorted_list::SortedList;
use crate::store::KEY_HANDLE_BYTES;
use chinwag_base::{Digest, Key};

/// A cell's store of leases, by dot.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leases {
    list: SortedList<StoredLease>,
    /// Number of marked leases.
    hidden: usize,
}

#[derive(Debug, Clone)]
struct StoredLease {
    compact: CompactDot,
    lease: Lease,
    /// The mark: whether watchers know that the lease is over.
    is_hidden: bool,
}

/// Memory of one lease, in its cell and in the index of all leases.
const LEASE_BYTES: usize = 4 * size_of::<Dot>()
    + size_of::<Lease>()
    + 2 * size_of::<u64>()
    + KEY_HANDLE_BYTES
    + size_of::<LeaseExpiry>();

impl Leases {
    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub(crate) fn count(&self) -> usize {
        self.list.count()
    }

    /// Number of marked leases.
    pub(crate) fn hidden(&self) -> usize {
        self.hidden
    }

    pub(crate) fn get(&self, dot: Dot) -> Option<Lease> {
        self.list.get(|it| it.compact.cmp_dot(&dot)).map(|it| it.lease)
    }

    pub(crate) fn is_hidden(&self, dot: Dot) -> bool {
        self.hidden > 0 && self.list.get(|it| it.compact.cmp_dot(&dot)).is_some_and(|it| it.is_hidden)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Dot, Lease)> + '_ {
        self.list.iter().map(|it| (it.compact.dot(), it.lease))
    }

    /// Adds a lease without a mark.
    pub(crate) fn insert(&mut self, dot: Dot, lease: Lease, delta: &mut CellDelta<'_>) {
        let stored = StoredLease { compact: delta.compact(dot), lease, is_hidden: false };
        if self.list.insert(|it| it.compact.cmp_dot(&dot), stored) {
            delta.add(|key| lease.term(key, dot), LEASE_BYTES);
            delta.leases.push(LeaseChange { dot, lease, is_added: true });
        }
    }

    pub(crate) fn remove(&mut self, dot: Dot, delta: &mut CellDelta<'_>) {
        if let Some(StoredLease { lease, is_hidden, .. }) = self.list.remove(|it| it.compact.cmp_dot(&dot)) {
            self.hidden -= usize::from(is_hidden);
            delta.subtract(|key| lease.term(key, dot), LEASE_BYTES);
            delta.leases.push(LeaseChange { dot, lease, is_added: false });
        }
    }

    pub(crate) fn mark(&mut self, dot: Dot, is_hidden: bool) {
        if let Some(stored) = self.list.get_mut(|it| it.compact.cmp_dot(&dot)) {
            self.hidden = self.hidden + usize::from(is_hidden) - usize::from(stored.is_hidden);
            stored.is_hidden = is_hidden;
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
