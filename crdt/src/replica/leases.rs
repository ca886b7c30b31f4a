//! Passes time and the members' liveness to the [leases](crate::lease), and reads their deadlines.
//!
//! For example, a value is set with a ttl of a minute, and [`Replica::expiries`] returns when that ends.
//! [`Replica::pass_time`] then hides the value. [`Replica::expired`] lists it once it may be deleted, and
//! [`Replica::stage_expiry`] deletes it.

use super::Replica;
use crate::{Dot, Effect, Entry, Expiry, KeyContent, Lease, LeaseAges};
use chinwag_base::{Digest, Generation, Key, NodeId, Uptime, WallTime};
use std::borrow::Cow;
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

    /// Takes the keys whose values a lease has hidden from readers or shown again since the last call. A
    /// value is hidden when its lease ends or its ephemeral writer stops being a live member, and shown again
    /// when the wall clock is set back or the writer returns.
    ///
    /// No `Change` reports this, nor the removal of a hidden value, so a watcher must re-read these keys;
    /// some may be unchanged. Each key comes with the contents that a watcher may have inferred from earlier
    /// changes: the cell before each entry that removed values of another kind,
    /// and the stored cell including hidden values.
    pub fn take_keys_hidden_or_shown_by_leases(&mut self) -> Vec<(Key, Vec<KeyContent>)> {
        let mut hidden_or_shown = self.cells.lease_index_mut().take_keys_hidden_or_shown_by_leases();
        for (key, contents) in &mut hidden_or_shown {
            contents.extend(self.cells.cell(key).read());
        }
        hidden_or_shown.into_iter().collect()
    }

    /// Saves the cell's content if `entry` may also remove leased values of another kind, which were hidden
    /// from its writer. The entry's [`Change`] names only one kind, so watchers would miss that removal.
    pub(super) fn record_removal_of_other_kinds(&mut self, entry: &Entry) {
        if entry.removed.is_empty() {
            return;
        }
        let cell = self.cells.cell(&entry.key);
        let kind = entry.effect.kind().or_else(|| cell.kinds().next());
        if cell.leases().next().is_some() && cell.kinds().any(|other| Some(other) != kind) {
            let before = cell.read();
            self.cells.lease_index_mut().mark_hidden_or_shown(&entry.key).extend(before);
        }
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

    /// The visible content of one cell, without the fields beneath it, and whether the cell also has values
    /// whose lease is over.
    pub fn visible_cell(&self, key: &Key) -> (Option<KeyContent>, bool) {
        let shown = self.cells.shown(key);
        // The cell is copied only if values had to be hidden.
        (shown.read(), matches!(shown, Cow::Owned(_)))
    }

    /// The digest of one cell, including values that are hidden because their lease is over.
    pub fn cell_digest(&self, key: &Key) -> Digest {
        self.cells.cell(key).sum
    }

    /// Whether `entry` deletes only values that have expired. An entry doesn't say why it deletes.
    pub(super) fn removes_only_expired(&self, entry: &Entry) -> bool {
        if !matches!(entry.effect, Effect::Delete) {
            return false;
        }
        let cell = self.cells.cell(&entry.key);
        let is_over = |(dot, lease): &(Dot, Lease)| {
            // The deleter's clock counts too, because this replica's may be behind.
            matches!(lease, Lease::Until { unix_ms, .. } if *unix_ms <= entry.hlc.millis())
                || self.cells.lease_index().is_lease_over(*dot, *lease)
        };
        let expired = cell.leases().filter(|(dot, _)| entry.removed.contains(*dot)).filter(is_over).count();
        expired > 0 && expired == entry.removed.iter().count()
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

    /// Writes with ephemeral leases, sorted by writer.
    pub fn ephemeral_leases(&self) -> impl Iterator<Item = (&Key, Dot)> {
        self.cells.lease_index().ephemeral_leases()
    }
}
