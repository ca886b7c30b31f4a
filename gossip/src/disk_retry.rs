//! Finds out when a full disk has room again, without using the network.
//!
//! Suppose that cleo lacks 3 MB of writes, and her disk refuses the first chunk. She drops all received
//! bundles (see the [terms](crate#terms)) but the first, which follows none of the others. She offers that
//! bundle to the disk once a second, and fetches no other until the disk has taken it.

use crate::queue::ReceivedBundle;
use crate::spans::Spans;
use chinwag_base::Moment;
use chinwag_crdt::Dot;
use std::time::Duration;

/// Delay before received data that the disk has refused is written again.
pub(crate) const DISK_RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) enum DiskRetry {
    #[default]
    Idle,
    Waiting {
        received: ReceivedBundle,
        until: Moment,
    },
    /// The bundle that begins with this dot is on its way to the disk again.
    Writing(Dot),
}

impl DiskRetry {
    pub(crate) fn is_idle(&self) -> bool {
        matches!(self, DiskRetry::Idle)
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        match self {
            DiskRetry::Waiting { until, .. } => Some(*until),
            DiskRetry::Idle | DiskRetry::Writing(_) => None,
        }
    }

    /// Keeps the first of the dropped bundles, unless an earlier one is waiting.
    pub(crate) fn keep(&mut self, received: ReceivedBundle, now: Moment) {
        if !matches!(self, DiskRetry::Waiting { .. }) {
            *self = DiskRetry::Waiting { received, until: now + DISK_RETRY_DELAY };
        }
    }

    pub(crate) fn take_due(&mut self, now: Moment) -> Option<ReceivedBundle> {
        match std::mem::take(self) {
            DiskRetry::Waiting { received, until } if until <= now => {
                *self = DiskRetry::Writing(received.bundle.first());
                Some(received)
            }
            unchanged => {
                *self = unchanged;
                None
            }
        }
    }

    /// Ends the retry once its bundle has left the `queued` ones without another failure.
    pub(crate) fn finish_if_written(&mut self, queued: &Spans) {
        if matches!(self, DiskRetry::Writing(dot) if !queued.contains(*dot)) {
            *self = DiskRetry::Idle;
        }
    }
}
