//! Limits the driver's time for each peer's requests for log entries and cells (values of keys), and for
//! duplicate entries that the peer sends.
//!
//! Such frames are cheap for the peer to send, but take up to a millisecond to handle. So each lane of a peer
//! has a token bucket of time, with a capacity of [`ANSWER_BURST_MS_MAX`] and a refill rate of
//! [`ANSWER_TIME_PERCENT_MAX`] of real time. While a bucket is empty, the lane's frames wait in the inbox.
//! A new connection doesn't refill the bucket.

use chinwag_base::limits::{ANSWER_BURST_MS_MAX, ANSWER_TIME_PERCENT_MAX};
use chinwag_base::{Lane, Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum handling time that is charged for one frame.
/// A longer handling time means that this process was paused.
const CHARGE_MAX: Duration = Duration::from_millis(20);

/// A peer and one of its lanes (probe, gossip or bulk stream).
type PeerLane = (NodeId, Lane);

#[derive(Debug, Default)]
pub(crate) struct Budgets {
    /// The time at which each bucket is full again.
    full_at: BTreeMap<PeerLane, Moment>,
    /// The time at which each empty bucket has tokens again.
    empty_until: BTreeMap<PeerLane, Moment>,
}

impl Budgets {
    /// Charges a lane for a frame. Returns whether its bucket is empty now.
    pub(crate) fn charge(&mut self, source: PeerLane, now: Moment, took: Duration) -> bool {
        let refill = |time: Duration| time * 100 / ANSWER_TIME_PERCENT_MAX;
        self.full_at.retain(|_, at| *at > now);
        let full_at = self.full_at.entry(source).or_insert(now);
        *full_at += refill(took.min(CHARGE_MAX));
        let debt = full_at.since(now).checked_sub(refill(Duration::from_millis(ANSWER_BURST_MS_MAX)));
        self.empty_until.extend(debt.map(|debt| (source, now + debt)));
        debt.is_some()
    }

    /// The time at which [`Self::pop_refilled`] returns the next lane.
    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.empty_until.values().min().copied()
    }

    /// Removes and returns a paused lane whose bucket has tokens again.
    pub(crate) fn pop_refilled(&mut self, now: Moment) -> Option<PeerLane> {
        let source = *self.empty_until.iter().find(|(_, until)| **until <= now)?.0;
        self.empty_until.remove(&source);
        Some(source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: PeerLane = (NodeId::from_bytes([1; 32]), Lane::Bulk);
    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_flooding_lane_is_limited_to_the_token_bucket_burst_and_then_to_the_refill_rate() {
        let mut budgets = Budgets::default();
        let mut now = Moment::ZERO;
        let mut answers = 0u64;
        while now < Moment::from_millis(100_000) {
            now += MS;
            answers += 1;
            if budgets.charge(PEER, now, MS) {
                assert!(answers >= ANSWER_BURST_MS_MAX);
                now = budgets.next_deadline().unwrap();
                assert_eq!([now - MS, now, now].map(|at| budgets.pop_refilled(at)), [None, Some(PEER), None]);
            }
        }
        let allowed = ANSWER_BURST_MS_MAX + 1_000 * u64::from(ANSWER_TIME_PERCENT_MAX);
        assert!(answers.abs_diff(allowed) <= 1, "{answers}");
        assert!(
            !budgets.charge((NodeId::from_bytes([2; 32]), Lane::Bulk), now, MS),
            "each peer has its own bucket"
        );
        assert!(!budgets.charge((PEER.0, Lane::Gossip), now, MS), "and each lane");
    }

    #[test]
    fn a_local_stall_does_not_use_up_a_peers_time_budget() {
        assert!(!Budgets::default().charge(PEER, Moment::ZERO, Duration::from_hours(1)));
    }
}
