//! Back-off for requesting entries that the replica has refused.
//!
//! If the replica refuses ada's write 7, the local clock doesn't cover its dot (see the
//! [terms](crate#terms)). Each comparison with a peer would then find that write missing, and fetch it only
//! to refuse it again. So `pull` keeps the dot in [`RefusedDots`], and leaves it out of its requests for a
//! while.

use crate::spans::Spans;
use chinwag_base::Moment;
use chinwag_base::limits::REFUSED_DOT_RANGES_MAX;
use chinwag_crdt::{Dot, Refusal};
use std::time::Duration;

/// Back-off before a refused dot is requested again.
const REFUSED_BACKOFF: Duration = Duration::from_secs(60);
/// The shorter back-off for an entry that arrived too early: it depends on missing entries, or on counters
/// that this node must skip first.
const EARLY_ENTRY_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct RefusedDots {
    /// Dots that will probably be refused again.
    lasting: Backoff,
    /// Dots that are refused only until other writes have arrived.
    early: Backoff,
}

impl RefusedDots {
    pub(super) fn insert(&mut self, dot: Dot, why: &Refusal, now: Moment) {
        match why {
            Refusal::Busy => {}
            Refusal::TooManyPendingRemovals { .. } | Refusal::FromOurFuture { .. } => {
                self.early.insert(dot, now, EARLY_ENTRY_BACKOFF);
            }
            _ => self.lasting.insert(dot, now, REFUSED_BACKOFF),
        }
    }

    pub(super) fn expire(&mut self, now: Moment) {
        self.lasting.expire(now);
        self.early.expire(now);
    }

    pub(super) fn contains(&self, dot: Dot) -> bool {
        self.lasting.dots.contains(dot) || self.early.dots.contains(dot)
    }

    pub(super) fn sets(&self) -> [&Spans; 2] {
        [&self.lasting.dots, &self.early.dots]
    }
}

/// Refused dots that aren't requested again for a while, with one shared deadline.
#[derive(Debug, Default)]
struct Backoff {
    dots: Spans,
    until: Option<Moment>,
}

impl Backoff {
    /// Adds a refused dot; the first dot sets the shared deadline. A full set is cleared, so its dots are
    /// requested again early.
    fn insert(&mut self, dot: Dot, now: Moment, delay: Duration) {
        if self.dots.runs() >= REFUSED_DOT_RANGES_MAX {
            self.dots = Spans::default();
        }
        self.expire(now);
        self.until.get_or_insert(now + delay);
        self.dots.insert(dot);
    }

    /// Clears the dots if the deadline has passed.
    fn expire(&mut self, now: Moment) {
        if self.until.is_some_and(|until| until <= now) {
            *self = Backoff::default();
        }
    }
}
