//! Decides when to give up an interrupted state transfer that no peer continues.
//!
//! Suppose that cleo has received half of bob's cells, and bob loses his disk. Only a peer that has all the
//! writes that he had can send the other half. If none has, cleo must abort the session and begin another.
//!
//! But if cleo closes her lid for a night, or has no network, she has learnt nothing about her peers, and an
//! abort would lose her cursor. So the wait is counted in rounds of anti-entropy, which a sleeping process
//! doesn't have, and only in those with a live peer.

use crate::state::State;
use crate::state::peer::Peer;
use chinwag_crdt::Clock;

/// Rounds after which a session is aborted, although a peer may be able to continue it. That peer may fail
/// each request, or never report its clock.
const ROUNDS_MAX: u32 = 30;
/// Consecutive rounds after which a session is aborted if no peer's clock covers its context. By then the
/// entries in flight have arrived, so no peer will ever cover it.
const ROUNDS_WITHOUT_SOURCE_MAX: u32 = 3;

/// The rounds since the session last advanced.
#[derive(Debug, Default)]
pub(super) struct Stall {
    rounds: u32,
    rounds_without_source: u32,
}

impl Stall {
    /// Counts a round of the session whose clock is `context`.
    pub(super) fn on_round(&mut self, state: &State, context: &Clock) {
        if state.live_peers().next().is_none() {
            return;
        }
        self.rounds = self.rounds.saturating_add(1);

        let cannot_continue =
            |peer: &Peer| peer.has_reported_all() && !peer.known_clock().contains_all(context);
        if state.peers().values().all(cannot_continue) {
            self.rounds_without_source = self.rounds_without_source.saturating_add(1);
        } else {
            self.rounds_without_source = 0;
        }
    }

    /// The first round may have come at once, so a wait lasts one round more than its limit.
    pub(super) fn has_timed_out(&self) -> bool {
        self.rounds > ROUNDS_MAX || self.rounds_without_source > ROUNDS_WITHOUT_SOURCE_MAX
    }
}
