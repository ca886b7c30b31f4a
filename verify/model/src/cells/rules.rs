//! The rules for state transfers: those of a real [`Replica`], unless a mutant replaces one.

use chinwag_crdt::{Clock, Extent, Replica, Slice, TransferContext};

/// The replaceable rules. The defaults are the daemon's.
pub trait Rules: Clone + Send + Sync + 'static {
    /// Whether entries that the transfer's clock covers are accepted during a session.
    fn accepts_covered_entries(&self) -> bool {
        false
    }

    /// Returns the transfer context that `replica` sends to start a session.
    fn transfer_context(&self, replica: &Replica) -> TransferContext {
        replica.transfer_context()
    }

    /// Whether `replica` may send slices for a session with this clock.
    fn may_send_slices(&self, replica: &Replica, clock: &Clock) -> bool {
        replica.clock().contains_all(clock)
    }

    /// Returns the slices that a replica merges when it receives `slice`.
    fn joined(&self, slice: &Slice) -> Vec<Slice> {
        vec![slice.clone()]
    }

    fn is_last(&self, slice: &Slice) -> bool {
        matches!(slice.extent, Extent::Range { until: None, .. })
    }

    fn logs_abandoned_sessions(&self) -> bool {
        true
    }

    /// Whether to drop the counter reset baselines of a replica's run, given whether all its writes are
    /// covered here, and whether its next increment starts a new run.
    fn drops_reset_baselines(&self, knows_all: bool, starts_new_run: bool) -> bool {
        knows_all && starts_new_run
    }
}

/// The daemon's rules.
#[derive(Debug, Clone, Copy)]
pub struct Correct;

impl Rules for Correct {}
