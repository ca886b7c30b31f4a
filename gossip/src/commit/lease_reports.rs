//! Reports the values that leases have hidden or shown again, in bounded steps.
//!
//! For example, a member with 100,000 ephemeral keys goes down. Readers stop seeing them at once, but each key
//! also needs an [`Event::VisibilityChanged`] for the watchers. Emitting them all would block the node. So each
//! tick emits a part, and the node serves its peers and clients in between.

use crate::Event;
use crate::context::Context;
use chinwag_base::Moment;
use chinwag_crdt::Replica;
use std::time::Duration;

/// Leases in one step: two or three milliseconds, with the work of the watchers.
pub(crate) const STEP_LEASES_MAX: usize = 512;
const STEP_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
pub(crate) struct LeaseReports {
    /// Set while leases are unreported.
    next_step: Option<Moment>,
    has_stepped: bool,
}

impl LeaseReports {
    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.next_step
    }

    /// Reports a step of leases. Only a tick continues a long backlog, because the caller may handle hundreds
    /// of other inputs in a row.
    pub(crate) fn step(&mut self, cx: &mut Context, replica: &mut Replica, is_tick: bool) {
        let unreported = replica.unreported_leases();
        if unreported > 0 && (is_tick || unreported <= STEP_LEASES_MAX) {
            self.has_stepped = true;
            self.next_step = None;
            for (key, changes) in replica.take_lease_changes(STEP_LEASES_MAX) {
                cx.event(Event::VisibilityChanged { key, changes });
            }
        }
        if replica.unreported_leases() > 0 {
            self.next_step.get_or_insert(cx.now() + STEP_INTERVAL);
        }
    }

    /// Whether a lease has ended or become valid again since the last call.
    pub(crate) fn take_has_stepped(&mut self) -> bool {
        std::mem::take(&mut self.has_stepped)
    }
}
