//! Rate limits for external clients, per peer and in total.
//!
//! The limiter uses a fixed window instead of token buckets: one map, cleared every minute, bounds the memory
//! that clients with ever new keys can use. Across the boundary of two windows a client can reach twice its
//! rate.

use chinwag_base::limits::{
    GATEWAY_FETCHES_PER_MINUTE_MAX, GATEWAY_GETS_PER_MINUTE_MAX, GATEWAY_PEER_FETCHES_PER_MINUTE_MAX,
    GATEWAY_PEER_GETS_PER_MINUTE_MAX, GATEWAY_PEER_SENT_BYTES_PER_MINUTE_MAX, GATEWAY_RATE_LIMITED_PEERS_MAX,
    GATEWAY_SENT_BYTES_PER_MINUTE_MAX,
};
use libp2p::PeerId;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_secs(60);

#[derive(Default, Clone, Copy)]
struct ClientUsage {
    fetches: u32,
    gets: u32,
    sent_bytes: u64,
}

/// Counts the requests and response bytes of the gateway's clients in the current one-minute window, and
/// enforces their limits.
pub(super) struct RateLimiter {
    since: Instant,
    all: ClientUsage,
    peers: BTreeMap<PeerId, ClientUsage>,
}

impl RateLimiter {
    pub(super) fn new(now: Instant) -> Self {
        RateLimiter { since: now, all: ClientUsage::default(), peers: BTreeMap::new() }
    }

    /// Counts a fetch from the overlay for `peer`. Returns false if the peer's or the total limit is reached.
    pub(super) fn allow_fetch(&mut self, peer: PeerId, now: Instant) -> bool {
        let peer_max = GATEWAY_PEER_FETCHES_PER_MINUTE_MAX;
        let all_max = GATEWAY_FETCHES_PER_MINUTE_MAX;
        self.allow(peer, now, |used| &mut used.fetches, peer_max, all_max)
    }

    /// Counts a get by `peer`. Returns false if a limit is reached; the last allowed response may exceed the
    /// limit on bytes, because its size isn't known yet.
    pub(super) fn allow_get(&mut self, peer: PeerId, now: Instant) -> bool {
        let peer_max = GATEWAY_PEER_GETS_PER_MINUTE_MAX;
        let all_max = GATEWAY_GETS_PER_MINUTE_MAX;
        let sent_bytes = self.peers.get(&peer).map_or(0, |used| used.sent_bytes);
        let is_full = sent_bytes >= GATEWAY_PEER_SENT_BYTES_PER_MINUTE_MAX
            || self.all.sent_bytes >= GATEWAY_SENT_BYTES_PER_MINUTE_MAX;
        let has_window_ended = now.duration_since(self.since) >= WINDOW;
        (has_window_ended || !is_full) && self.allow(peer, now, |used| &mut used.gets, peer_max, all_max)
    }

    /// Counts the bytes of a response to `peer`.
    pub(super) fn count_sent(&mut self, peer: PeerId, bytes: usize) {
        self.all.sent_bytes += bytes as u64;
        if let Some(used) = self.peers.get_mut(&peer) {
            used.sent_bytes += bytes as u64;
        }
    }

    fn allow(
        &mut self,
        peer: PeerId,
        now: Instant,
        counter: impl Fn(&mut ClientUsage) -> &mut u32,
        peer_max: u32,
        all_max: u32,
    ) -> bool {
        if now.duration_since(self.since) >= WINDOW {
            *self = RateLimiter::new(now);
        }
        if self.peers.len() >= GATEWAY_RATE_LIMITED_PEERS_MAX && !self.peers.contains_key(&peer) {
            return false;
        }
        let used = counter(self.peers.entry(peer).or_default());
        let all = counter(&mut self.all);
        if *used >= peer_max || *all >= all_max {
            return false;
        }
        *used += 1;
        *all += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fetches_are_limited_per_client_and_in_total() {
        let start = Instant::now();
        let mut limiter = RateLimiter::new(start);
        let fetches_of = |limiter: &mut RateLimiter, now| {
            let peer = PeerId::random();
            std::iter::repeat_with(|| limiter.allow_fetch(peer, now)).take_while(|allowed| *allowed).count()
                as u32
        };
        let taken: Vec<u32> = (0..6).map(|_| fetches_of(&mut limiter, start)).collect();
        assert_eq!(taken[..5], [GATEWAY_PEER_FETCHES_PER_MINUTE_MAX; 5]);
        assert_eq!(taken.iter().sum::<u32>(), GATEWAY_FETCHES_PER_MINUTE_MAX);
        assert!(limiter.allow_get(PeerId::random(), start), "gets have their own limit");
        assert_eq!(fetches_of(&mut limiter, start + WINDOW), GATEWAY_PEER_FETCHES_PER_MINUTE_MAX);
    }

    #[test]
    fn gets_and_sent_bytes_are_limited() {
        let start = Instant::now();
        let mut limiter = RateLimiter::new(start);
        let ada = PeerId::random();
        let bob = PeerId::random();
        let gets_of = |limiter: &mut RateLimiter, peer, now| {
            std::iter::repeat_with(|| limiter.allow_get(peer, now)).take_while(|allowed| *allowed).count()
                as u32
        };
        assert_eq!(gets_of(&mut limiter, ada, start), GATEWAY_PEER_GETS_PER_MINUTE_MAX);
        assert!(limiter.allow_fetch(ada, start), "fetches have their own limit");
        assert!(limiter.allow_get(bob, start));
        limiter.count_sent(bob, GATEWAY_PEER_SENT_BYTES_PER_MINUTE_MAX as usize);
        assert!(!limiter.allow_get(bob, start), "bob is at his limit");
        let cyd = PeerId::random();
        assert!(limiter.allow_get(cyd, start), "other clients are not");
        limiter.count_sent(cyd, GATEWAY_SENT_BYTES_PER_MINUTE_MAX as usize);
        assert!(!limiter.allow_get(PeerId::random(), start), "the total is at its limit");
        assert!(limiter.allow_get(bob, start + WINDOW), "the next window resets the limits");
    }

    #[test]
    fn the_number_of_tracked_clients_is_bounded() {
        let now = Instant::now();
        let mut limiter = RateLimiter::new(now);
        (0..2 * GATEWAY_RATE_LIMITED_PEERS_MAX).for_each(|_| {
            limiter.allow_get(PeerId::random(), now);
        });
        assert_eq!(limiter.peers.len(), GATEWAY_RATE_LIMITED_PEERS_MAX);
    }
}
