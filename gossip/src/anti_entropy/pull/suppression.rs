//! Keeps fetches from repeating the pushes that are still on their way (see the [terms](crate#terms)).
//!
//! Suppose that ada's pushes fill most of cleo's link. Each report of a peer then covers writes that still
//! wait in that link. If cleo fetched them, the second copies would delay the next pushes, and she would
//! fetch even more. So for a while after a fetch, she starts none for an author whose pushes keep arriving in
//! order. She still notices a lost push, because the next one is held back, or the pushes stop.
//!
//! Both times are multiples of the last fetch's duration, so a fast link hardly waits.
//!
//! When cleo has fetched the end of a log and ends a pause (`push_pauses`), she still lacks the writes that
//! ada made during the last answer. While she *closes that gap*, she keeps the pushes behind it, and fetches
//! small chunks, because the last chunk reaches into those pushes.

use chinwag_base::{Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Such fetches are this many times their duration apart, so they take a twentieth of the link.
const SPACING_FACTOR: u32 = 20;
/// An exchange may wait for the fetch, and must not time out.
const SPACING_MAX: Duration = Duration::from_secs(4);
/// An author's pushes have stopped after twice the duration of a fetch, or after this time.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// The gap has the writes of up to two seconds, and the pushes may leave only a fifth of the link for it.
const GAP_TIME: Duration = Duration::from_secs(8);

#[derive(Debug, Default)]
pub(super) struct FetchSuppression {
    /// When each member's last push has arrived that didn't have to be held back.
    pushed_at: BTreeMap<NodeId, Moment>,
    spaced_until: Moment,
    silence: Duration,
    fetch_ended_at: Option<Moment>,
    closes_gap_until: Moment,
    /// When the first of the postponed fetches may be due.
    due: Option<Moment>,
}

impl FetchSuppression {
    pub(super) fn on_push_in_order(&mut self, author: NodeId, now: Moment) {
        self.pushed_at.insert(author, now);
    }

    pub(super) fn on_fetch_ended(&mut self, took: Duration, now: Moment) {
        self.fetch_ended_at = Some(now);
        // The time is never extended, or one peer's answers could postpone the other fetches for ever.
        if self.spaced_until <= now {
            self.spaced_until = now + SPACING_MAX.min(took * SPACING_FACTOR);
            self.silence = SILENCE_MAX.min(took * 2);
        }
    }

    pub(super) fn on_pause_ended(&mut self, now: Moment) {
        // After a pause for a full disk, or a failed request, this node may still be far behind.
        if self.fetch_ended_at == Some(now) {
            self.closes_gap_until = now + GAP_TIME;
            self.spaced_until = self.closes_gap_until;
        }
    }

    pub(super) fn is_closing_gap(&self, now: Moment) -> bool {
        now < self.closes_gap_until
    }

    /// Returns whether a fetch for a write of `author` should wait, and if so sets the timer.
    pub(super) fn postpones(&mut self, author: NodeId, now: Moment) -> bool {
        let Some(pushed_at) = self.pushed_at.get(&author) else { return false };
        let until = self.spaced_until.min(*pushed_at + self.silence);
        if until <= now {
            return false;
        }
        self.due = Moment::earliest(&[self.due, Some(until)]);
        true
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.due
    }

    pub(super) fn on_tick(&mut self, now: Moment) {
        self.due.take_if(|at| *at <= now);
        self.pushed_at.retain(|_, at| now < *at + SILENCE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A hostile peer can cause a short fetch at any time.
    #[test]
    fn further_fetches_do_not_postpone_a_fetch_for_ever() {
        let author = NodeId::from_bytes([1; 32]);
        let mut suppression = FetchSuppression::default();
        suppression.on_fetch_ended(Duration::from_millis(500), Moment::ZERO);

        let is_postponed_at = |second: u64| {
            let now = Moment::from_millis(second * 1_000);
            suppression.on_push_in_order(author, now);
            let is_postponed = suppression.postpones(author, now);
            suppression.on_fetch_ended(Duration::from_millis(500), now);
            is_postponed
        };
        assert_eq!([1, 2, 3, 4].map(is_postponed_at), [true, true, true, false]);
    }
}
