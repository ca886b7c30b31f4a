//! The simulated network that all systems share: latency, packet loss and partitions.

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::ops::Range;
use std::time::Duration;

/// One-way latency, uniform, in microseconds.
const LATENCY_US: Range<u64> = 1_000..50_000;
/// Variation of the latency on one link.
const JITTER_US: u64 = 1_000;
/// The first retransmission delay of a stream; it doubles each time. Twice the round-trip time, and at least
/// TCP's minimum (RFC 6298 with Linux's minimum time-out).
const FIRST_RETRANSMISSION_DELAY: Duration = Duration::from_millis(200);
/// Maximum number of retransmissions, so that a loss of 100 % ends.
const RETRIES_MAX: u32 = 12;

/// Draws latencies and losses.
#[derive(Debug)]
pub struct Network {
    rng: ChaCha8Rng,
    latency_us: Range<u64>,
    /// Whether each link has an almost constant latency.
    has_links: bool,
    loss: f64,
    /// The members before this one are cut off from the others.
    boundary: Option<usize>,
}

impl Network {
    /// A network with this share of lost packets.
    pub fn new(seed: u64, loss: f64) -> Self {
        Network::between(LATENCY_US, seed, loss)
    }

    /// A network with the given one-way latencies, in microseconds.
    fn between(latency_us: Range<u64>, seed: u64, loss: f64) -> Self {
        Network { rng: ChaCha8Rng::seed_from_u64(seed), latency_us, has_links: false, loss, boundary: None }
    }

    /// A network in which each link has its own latency, drawn once,
    /// and its packets differ by up to [`JITTER_US`].
    pub fn of_links(latency_us: Range<u64>, seed: u64, loss: f64) -> Self {
        Network { has_links: true, ..Network::between(latency_us, seed, loss) }
    }

    /// The random generator, for other random decisions of a run.
    pub fn rng(&mut self) -> &mut ChaCha8Rng {
        &mut self.rng
    }

    /// Cuts all links across `boundary`, or repairs them.
    pub fn set_partition(&mut self, boundary: Option<usize>) {
        self.boundary = boundary;
    }

    /// Whether the path between two members is cut.
    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        self.boundary.is_some_and(|boundary| (from < boundary) != (to < boundary))
    }

    /// The latency of a packet.
    pub fn latency(&mut self) -> Duration {
        Duration::from_micros(self.rng.random_range(self.latency_us.clone()))
    }

    /// The latency of a packet between two members.
    fn latency_between(&mut self, from: usize, to: usize) -> Duration {
        if !self.has_links {
            return self.latency();
        }
        let a = from.min(to) as u64;
        let b = from.max(to) as u64;
        let link = ChaCha8Rng::seed_from_u64(a << 32 | b).random_range(self.latency_us.clone());
        Duration::from_micros(link + self.rng.random_range(0..=JITTER_US))
    }

    /// Whether this packet is lost.
    pub fn draw_packet_loss(&mut self) -> bool {
        self.loss > 0.0 && self.rng.random_bool(self.loss)
    }

    /// The latency of a datagram, or `None` if it is lost.
    pub fn datagram(&mut self, from: usize, to: usize) -> Option<Duration> {
        (!self.is_cut(from, to) && !self.draw_packet_loss()).then(|| self.latency_between(from, to))
    }

    /// The delay of a packet in a stream, including retransmissions.
    pub fn stream(&mut self) -> Duration {
        self.retransmission_delay() + self.latency()
    }

    /// Like [`Network::stream`], on the link between two members.
    pub fn stream_between(&mut self, from: usize, to: usize) -> Duration {
        self.retransmission_delay() + self.latency_between(from, to)
    }

    /// The delay until a retransmission succeeds.
    fn retransmission_delay(&mut self) -> Duration {
        let mut waited = Duration::ZERO;
        let mut wait = FIRST_RETRANSMISSION_DELAY;
        for _ in 0..RETRIES_MAX {
            if !self.draw_packet_loss() {
                break;
            }
            waited += wait;
            wait *= 2;
        }
        waited
    }
}

/// The time from the start of a partition that lasts `cut_for` until a stream's first retransmission after
/// it.
pub fn first_retry_after(cut_for: Duration) -> Duration {
    let mut waited = FIRST_RETRANSMISSION_DELAY;
    let mut wait = FIRST_RETRANSMISSION_DELAY;
    while waited < cut_for {
        wait *= 2;
        waited += wait;
    }
    waited
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packet_loss_drops_datagrams_and_delays_stream_packets() {
        let mut network = Network::new(1, 0.2);
        let lost = (0..10_000).filter(|_| network.datagram(0, 1).is_none()).count();
        assert!((1_800..2_200).contains(&lost), "{lost}");
        let late = (0..10_000).filter(|_| network.stream() >= FIRST_RETRANSMISSION_DELAY).count();
        assert!((1_800..2_200).contains(&late), "{late}");
        let mut network = Network::new(1, 0.0);
        assert!(
            (0..1_000)
                .all(|_| network.stream() < FIRST_RETRANSMISSION_DELAY && network.datagram(0, 1).is_some())
        );
    }

    #[test]
    fn a_link_has_the_same_latency_in_both_directions() {
        let mut network = Network::of_links(10_000..50_000, 1, 0.0);
        let us = |network: &mut Network, a, b| network.datagram(a, b).unwrap().as_micros() as i128;
        let first = us(&mut network, 3, 7);
        for _ in 0..100 {
            assert!((us(&mut network, 7, 3) - first).abs() <= i128::from(JITTER_US));
            assert!(
                (network.stream_between(3, 7).as_micros() as i128 - first).abs() <= i128::from(JITTER_US)
            );
        }
        let all: Vec<i128> = (0..100).map(|a| us(&mut network, a, 200)).collect();
        assert!(all.iter().min() < Some(&15_000) && all.iter().max() > Some(&45_000), "{all:?}");
    }

    #[test]
    fn a_partition_cuts_only_links_across_it() {
        let mut network = Network::new(1, 0.0);
        network.set_partition(Some(2));
        assert!(network.is_cut(1, 2) && network.is_cut(2, 1) && network.datagram(0, 3).is_none());
        assert!(!network.is_cut(0, 1) && !network.is_cut(2, 3));
        network.set_partition(None);
        assert!(!network.is_cut(1, 2));
    }

    #[test]
    fn the_retransmission_delay_doubles_during_a_partition() {
        let after = |ms| first_retry_after(Duration::from_millis(ms)).as_millis();
        assert_eq!([after(100), after(300), after(5_000)], [200, 600, 6_200]);
    }
}
