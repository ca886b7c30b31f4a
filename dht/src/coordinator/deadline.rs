//! When an operation gives up.
//!
//! Most operations have a fixed deadline. That doesn't suit the chunk of a file, which takes 75 s at
//! 64 kbit/s: its put or get would fail while the bytes arrive, and a repetition would begin again with the
//! first byte. So the timeout of a chunk restarts with each *progress*, which is traffic on the link to a
//! member whose answer is missing. For example, a get with a timeout of 60 s, whose bytes stop after 50 s,
//! fails after 110 s.

use chinwag_base::Moment;
use chinwag_base::limits::CHUNK_OPERATION_MS_MAX;
use std::time::Duration;

#[derive(Debug)]
pub(super) struct Deadline {
    is_for_chunk: bool,
    started_at: Moment,
    timeout: Duration,
    last_progress: Moment,
    /// The deadline for which a timer is set. It follows the progress only when it is reached, so that a
    /// long transfer sets few timers.
    at: Moment,
}

impl Deadline {
    pub(super) fn fixed(now: Moment, at: Moment) -> Self {
        Deadline { is_for_chunk: false, started_at: now, timeout: at.since(now), last_progress: now, at }
    }

    pub(super) fn for_chunk(now: Moment, at: Moment) -> Self {
        Deadline { is_for_chunk: true, ..Deadline::fixed(now, at) }
    }

    pub(super) fn at(&self) -> Moment {
        self.at
    }

    pub(super) fn is_for_chunk(&self) -> bool {
        self.is_for_chunk
    }

    /// Records progress. It counts only up to a limit, because a peer may send a byte now and then for ever.
    pub(super) fn on_progress(&mut self, at: Moment) {
        if self.is_for_chunk {
            let limit = self.started_at + Duration::from_millis(CHUNK_OPERATION_MS_MAX);
            self.last_progress = self.last_progress.max(at.min(limit));
        }
    }

    /// Moves a deadline that has been reached, if there was progress. Returns the new one.
    pub(super) fn extend(&mut self, now: Moment) -> Option<Moment> {
        let extended = self.last_progress + self.timeout;
        if now < self.at || extended <= self.at {
            return None;
        }
        self.at = extended;
        Some(extended)
    }

    /// Whether traffic at this time would have restarted the timeout, but for a limit.
    pub(super) fn has_ignored(&self, activity: Moment) -> bool {
        self.is_for_chunk && activity > self.last_progress
    }
}
