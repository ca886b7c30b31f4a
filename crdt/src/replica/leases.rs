//! Passes time and the members' liveness to the [leases](crate::lease), and reads their deadlines.
//!
//! For example, a value is set with a ttl of a minute, and [`Replica::expiries`] returns when that ends.
//! [`Replica::pass_time`] then hides the value. [`Replica::expired`] lists it once it may be deleted, and
//! [`Replica::stage_expiry`] deletes it.

use super::Replica;
use crate::{Change, Dot, Effect, Entry, Expiry, Lease, LeaseAges};
use chinwag_base::{Generation, Key, NodeId, ReplicaId, Uptime, WallTime};
use std::time::Duration;

/// Time and member liveness, which decide when leased values expire.
impl Replica {
    /// Sets the wall clock, and hides the values whose lease has ended.
    /// Call this only once the wall-clock time is known.
    pub fn pass_time(&mut self, wall: WallTime) {
        self.cells.lease_index_mut().pass_time(wall.unix_ms());
    }

    /// Sets the node's uptime. Hides the values whose ttl has elapsed, and allows their deletion.
    /// Also closes the idle views.
    pub fn pass_uptime(&mut self, uptime: Uptime) {
        self.cells.views().pass_uptime(uptime);
        self.cells.lease_index_mut().pass_uptime(uptime);
    }

    /// Restores the uptime and the ages of the recovered leases, at the end of start-up.
    pub fn recover_lease_ages(&mut self, ages: &LeaseAges) {
        self.cells.lease_index_mut().recover_ages(ages);
    }

    /// Sets the live generation of a node, or `None` if it has none; readers see only that generation's
    /// ephemeral values. This replica's own generation is always live.
    pub fn set_present(&mut self, node: NodeId, generation: Option<Generation>) {
        if node != self.me.node {
            self.cells.lease_index_mut().set_present(node, generation);
        }
    }

    /// Number of leases that have ended or become valid again, and wait for [`Replica::take_lease_changes`].
    /// Readers don't wait for that.
    pub fn unreported_leases(&self) -> usize {
        self.cells.lease_index().toggles()
    }

    /// Takes up to `max` of the oldest unreported leases. Returns the keys whose
    /// values they have hidden or shown again, each with what watchers see of that, which may be nothing.
    ///
    /// A value is hidden when its lease ends or its ephemeral writer stops being a live member, and shown
    /// again when the wall clock is set back or the writer returns.
    pub fn take_lease_changes(&mut self, max: usize) -> Vec<(Key, Vec<Change>)> {
        self.cells.mark_leases(max)
    }
}

/// Reading the leases.
impl Replica {
    /// The visible values with a lease under a key, including those of its fields.
    ///
    /// Of a register, only the value that readers see counts. A value, element or flag that was written
    /// concurrently lasts as long as the longest of its writes; a lease with an end counts as longer than one
    /// that is bound to a process.
    pub fn expiries(&self, key: &Key) -> Vec<Expiry> {
        self.cells.expiries(key)
    }

    /// The ages of the leases, to be stored for the next process.
    pub fn lease_ages(&self) -> LeaseAges {
        self.cells.lease_index().ages()
    }

    /// Whether `entry` deletes only values that have expired. An entry doesn't say why it deletes.
    pub(super) fn removes_only_expired(&self, entry: &Entry) -> bool {
        if !matches!(entry.effect, Effect::Delete) {
            return false;
        }
        let cell = self.cells.cell(&entry.key);
        let is_over = |dot: Dot| {
            let Some(lease) = cell.lease(dot) else { return false };
            // The deleter's clock counts too, because this replica's may be behind.
            matches!(lease, Lease::Until { unix_ms, .. } if unix_ms <= entry.hlc.millis())
                || self.cells.lease_index().is_lease_over(dot, lease)
        };
        !entry.removed.is_empty() && entry.removed.iter().all(is_over)
    }

    /// When the next lease ends by the wall clock.
    pub fn next_expiry(&self) -> Option<WallTime> {
        self.cells.lease_index().next_expiry()
    }

    /// When the ttl of the next lease elapses.
    pub fn next_due(&self) -> Option<Uptime> {
        self.cells.lease_index().next_due()
    }

    /// Writes whose ttl has elapsed, each with its key and the time since then; the oldest first.
    pub fn expired(&self) -> impl Iterator<Item = (&Key, Dot, Duration)> {
        self.cells.lease_index().expired()
    }

    /// The writers that have ephemeral leases, ascending.
    pub fn ephemeral_writers(&self) -> impl Iterator<Item = ReplicaId> {
        self.cells.lease_index().ephemeral_writers()
    }

    /// The writes of `writer` that have ephemeral leases.
    pub fn ephemeral_leases(&self, writer: ReplicaId) -> impl Iterator<Item = (&Key, Dot)> {
        self.cells.lease_index().ephemeral_leases(writer)
    }
}
