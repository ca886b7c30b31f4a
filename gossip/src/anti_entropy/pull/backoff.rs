//! Back-off for requesting entries that the replica has refused.
//!
//! If the replica refuses ada's write 7, the local clock doesn't cover its dot (see the
//! [terms](crate#terms)). Each comparison with a peer would then find that write missing, and fetch it only
//! to refuse it again. So `pull` keeps the dot in a [`Backoff`], and leaves it out of its requests for a
//! while.

use crate::spans::Spans;
use chinwag_base::Moment;
use chinwag_base::limits::REFUSED_DOT_RANGES_MAX;
use chinwag_crdt::Dot;
use std::time::Duration;

/// Refused dots that aren't requested again for a while, with one shared deadline.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    dots: Spans,
    until: Option<Moment>,
}

impl Backoff {
    /// Adds a refused dot; the first dot sets the shared deadline. A full set is cleared, so its dots are
    /// requested again early.
    pub(crate) fn insert(&mut self, dot: Dot, now: Moment, delay: Duration) {
        if self.dots.runs() >= REFUSED_DOT_RANGES_MAX {
            self.dots = Spans::default();
        }
        self.expire(now);
        self.until.get_or_insert(now + delay);
        self.dots.insert(dot);
    }

    /// Clears the dots if the deadline has passed.
    pub(crate) fn expire(&mut self, now: Moment) {
        if self.until.is_some_and(|until| until <= now) {
            *self = Backoff::default();
        }
    }

    pub(crate) fn dots(&self) -> &Spans {
        &self.dots
    }
}
