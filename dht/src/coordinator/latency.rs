//! How long a request waits for a peer before it asks another member too.
//!
//! The time is computed like TCP's retransmission timeout (*RTO*, RFC 6298): the smoothed round-trip time,
//! plus an allowance for its variance. An owner that hasn't answered by then is *late*. The next member by
//! distance from the key, a *stand-in*, is asked as well, and the late one may still answer.
//!
//! For example, if bob usually answers a get in 2 ms and now hangs, the get turns to a stand-in after 10 ms,
//! long before the client's timeout. If bob was only slow, this wrong guess has cost one message.

use super::work::RoundKind;
use chinwag_base::limits::BLOB_BYTES_MAX;
use chinwag_base::{NodeId, RttEstimator};
use std::collections::BTreeMap;
use std::time::Duration;

/// The RTO before the first measurement.
const RTO_INITIAL: Duration = Duration::from_millis(250);
/// The shortest RTO of a get: enough for a scheduler's time slice.
const RTO_MIN: Duration = Duration::from_millis(10);
/// The shortest RTO of a put: enough for an fsync on a busy disk, which the first sample, a ping, doesn't
/// include. A wrong guess leaves a stray copy on the stand-in, which must hand it off and delete it.
const PUT_RTO_MIN: Duration = Duration::from_millis(150);
const RTO_MAX: Duration = Duration::from_secs(2);
/// RFC 6298's G: minimum allowance for variance, so that the jitter of a steady peer doesn't count as late.
const GRANULARITY: Duration = Duration::from_millis(5);

/// The bytes of a put's blob that add a millisecond to its timeout: two seconds for the largest.
/// A wrong guess would send the blob to one more member, over the same slow link.
const BLOB_BYTES_PER_MS: usize = 256;
/// Added to the timeout of a blob's get, for the owner's disk. The samples may be of small records,
/// and a wrong guess would fetch a whole blob twice.
const BLOB_READ_TIME: Duration = Duration::from_millis(140);

/// Round-trip estimates of one peer. Puts are measured separately from gets, because they include a write to
/// the peer's disk.
#[derive(Debug, Default)]
struct PeerLatency {
    puts: RttEstimator,
    gets: RttEstimator,
}

/// Round-trip times of the connected peers.
#[derive(Debug, Default)]
pub(super) struct Latencies {
    peers: BTreeMap<NodeId, PeerLatency>,
}

impl Latencies {
    pub(super) fn add(&mut self, peer: NodeId, hint: Option<Duration>) {
        self.peers.entry(peer).or_default();
        if let Some(rtt) = hint {
            self.hint(peer, rtt);
        }
    }

    pub(super) fn remove(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }

    /// Uses a round-trip time measured by membership as the peer's first sample.
    pub(super) fn hint(&mut self, peer: NodeId, rtt: Duration) {
        if let Some(PeerLatency { puts, gets }) = self.peers.get_mut(&peer) {
            for estimator in [puts, gets] {
                if estimator.smoothed().is_none() {
                    estimator.sample(rtt);
                }
            }
        }
    }

    pub(super) fn sample(&mut self, peer: NodeId, is_put: bool, rtt: Duration) {
        if let Some(PeerLatency { puts, gets }) = self.peers.get_mut(&peer) {
            if is_put { puts.sample(rtt) } else { gets.sample(rtt) }
        }
    }

    /// The time without an answer after which the peer is late; `None` if it isn't connected.
    /// If `expects_slow_link`, a get of a blob has as long as a put.
    pub(super) fn request_timeout(
        &self,
        peer: &NodeId,
        request: &RoundKind,
        expects_slow_link: bool,
    ) -> Option<Duration> {
        let transfer_time = |bytes: usize| Duration::from_millis((bytes / BLOB_BYTES_PER_MS) as u64);
        let allowance = if !request.is_blob_get() {
            transfer_time(request.put_blob_len().unwrap_or(0))
        } else if expects_slow_link {
            transfer_time(BLOB_BYTES_MAX)
        } else {
            BLOB_READ_TIME
        };
        Some(self.timeout(peer, request.is_put())? + allowance)
    }

    fn timeout(&self, peer: &NodeId, is_put: bool) -> Option<Duration> {
        let latency = self.peers.get(peer)?;
        let estimator = if is_put { latency.puts } else { latency.gets };
        let rto_min = if is_put { PUT_RTO_MIN } else { RTO_MIN };
        Some(estimator.rto(GRANULARITY).unwrap_or(RTO_INITIAL).clamp(rto_min, RTO_MAX))
    }

    /// A sort key for reads: connected peers first, the fastest of them first.
    pub(super) fn read_order(&self, peer: &NodeId) -> (bool, Duration) {
        match self.peers.get(peer) {
            Some(latency) => (false, latency.gets.smoothed().unwrap_or(Duration::MAX)),
            None => (true, Duration::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn the_timeout_follows_the_round_trip_time_within_its_bounds() {
        let far = node(1);
        let near = node(2);
        let mut latencies = Latencies::default();
        let timeout = |latencies: &Latencies, peer| latencies.timeout(&peer, false).unwrap();
        latencies.add(far, None);
        assert_eq!(timeout(&latencies, far), RTO_INITIAL);
        latencies.sample(far, false, ms(50));
        assert_eq!(timeout(&latencies, far), ms(150), "RFC 6298: SRTT + 4 * SRTT / 2");
        (0..30).for_each(|_| latencies.sample(far, false, ms(50)));
        assert_eq!(latencies.read_order(&far), (false, ms(50)));
        assert!(timeout(&latencies, far) < ms(60), "a steady peer is soon late: {latencies:?}");
        latencies.sample(far, false, ms(100));
        assert!(timeout(&latencies, far) > ms(100), "{latencies:?}");
        latencies.add(near, Some(Duration::ZERO));
        assert_eq!(timeout(&latencies, near), RTO_MIN);
        latencies.sample(near, false, Duration::from_secs(60));
        assert_eq!(timeout(&latencies, near), RTO_MAX);
    }
}
