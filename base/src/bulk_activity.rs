//! Timeouts of requests on a slow link.
//!
//! A bulk frame may take many seconds, and so may the frames before it in the lane. A request that is
//! repeated meanwhile only adds to the queue. So its timer restarts while the lane makes progress, as TCP's
//! retransmission timer does with each acknowledgement (RFC 6298, section 5.3).

use crate::limits::SLOW_REQUEST_MS_MAX;
use crate::{Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// For each connected peer, when a part of a bulk frame last crossed its connection, in either direction.
#[derive(Debug)]
pub struct BulkActivity {
    last: BTreeMap<NodeId, Moment>,
    /// The age up to which activity excuses a request.
    request_age_max: Duration,
}

impl Default for BulkActivity {
    fn default() -> Self {
        BulkActivity::new(Duration::from_millis(SLOW_REQUEST_MS_MAX))
    }
}

impl BulkActivity {
    pub fn new(request_age_max: Duration) -> Self {
        BulkActivity { last: BTreeMap::new(), request_age_max }
    }

    pub fn record(&mut self, peer: NodeId, now: Moment) {
        self.last.insert(peer, now);
    }

    pub fn remove(&mut self, peer: &NodeId) {
        self.last.remove(peer);
    }

    pub fn last(&self, peer: &NodeId) -> Option<Moment> {
        self.last.get(peer).copied()
    }

    /// The last activity of any peer.
    pub fn latest(&self) -> Option<Moment> {
        self.last.values().copied().max()
    }

    /// The time until which the lane's activity explains why a request from `sent_at` has no answer: `pause`
    /// after the last one, and at most `request_age_max` after the request.
    pub fn busy_until(&self, peer: &NodeId, sent_at: Moment, pause: Duration) -> Moment {
        let limit = sent_at + self.request_age_max;
        self.last(peer).map_or(Moment::ZERO, |last| (last + pause).min(limit))
    }

    /// The end of a `timeout` that starts at `sent_at`, and restarts with each activity.
    pub fn deadline(&self, peer: &NodeId, sent_at: Moment, timeout: Duration) -> Moment {
        (sent_at + timeout).max(self.busy_until(peer, sent_at, timeout))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_restarts_with_the_activity_of_its_peer_up_to_the_limit() {
        let [peer, other] = [1, 2].map(|n| NodeId::from_bytes([n; 32]));
        let at = Moment::from_millis;
        let mut activity = BulkActivity::default();
        for (last_ms, deadline_ms) in [(500, 3_000), (2_500, 4_500), (90_000, 1_000 + SLOW_REQUEST_MS_MAX)] {
            activity.record(peer, at(last_ms));
            assert_eq!(activity.deadline(&peer, at(1_000), Duration::from_secs(2)), at(deadline_ms));
            assert_eq!(activity.deadline(&other, at(1_000), Duration::from_secs(2)), at(3_000));
        }
    }
}
