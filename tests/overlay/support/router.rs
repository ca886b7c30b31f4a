//! The router between the machines of a [`Net`](super::net::Net). It determines when each packet
//! arrives, and whether it does.
//!
//! Each machine's TUN device transfers whole IP packets. The destination address identifies the receiving
//! machine, and the link from the sender to it determines delay, loss and cuts.
//! Links are *directed*: A may hear B while B doesn't hear A, as in real networks.
//!
//! Packets on one link stay in order: while a delay decreases, later packets wait for earlier ones.
//! Each link has its own seeded generator for losses, so traffic on one link doesn't affect another.

use chinwag_harness::random::Rng;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

pub(crate) const MTU: usize = 1_400;
/// Maximum number of packets in flight per link; a full queue drops new ones.
const IN_FLIGHT_MAX: usize = 4_096;
/// Maximum time until the router's thread notices that it should stop.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The packets that may wait for a slow line: about a second at 128 kbit/s.
const SLOW_LINE_QUEUE_BYTES: u32 = 18_000;
const TCP: u8 = 6;
const UDP: u8 = 17;

/// The link from one machine to another.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Link {
    pub(crate) delay: Duration,
    /// Lost packets per thousand.
    pub(crate) loss_permille: u64,
    /// Whether the link drops every packet.
    pub(crate) cut: bool,
}

/// Counters of the router, so that a test can verify that its faults had an effect.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Stats {
    pub(crate) tcp: u64,
    pub(crate) udp: u64,
    pub(crate) lost: u64,
    /// Packets lost to a cut.
    pub(crate) cut: u64,
    /// Packets lost to a full queue.
    pub(crate) overflowed: u64,
}

/// A link's settings and the state of its packets in flight.
#[derive(Debug)]
struct LinkState {
    link: Link,
    rng: Rng,
    in_flight: usize,
    last_due: Option<Instant>,
}

impl LinkState {
    fn new(seed: u64) -> Self {
        LinkState { link: Link::default(), rng: Rng::new(seed), in_flight: 0, last_due: None }
    }

    /// Returns the arrival time of a packet sent now, or `None` if it is lost.
    fn schedule(&mut self, now: Instant, stats: &mut Stats) -> Option<Instant> {
        if self.link.cut {
            stats.cut += 1;
            return None;
        }
        if self.rng.number_below(1_000) < self.link.loss_permille {
            stats.lost += 1;
            return None;
        }
        if self.in_flight >= IN_FLIGHT_MAX {
            stats.overflowed += 1;
            return None;
        }
        self.in_flight += 1;
        let due = (now + self.link.delay).max(self.last_due.unwrap_or(now));
        self.last_due = Some(due);
        Some(due)
    }
}

/// A slow line that all packets to one machine share, or all packets from it.
#[derive(Debug)]
struct SlowLine {
    machine: usize,
    byte_time: Duration,
    busy_until: Instant,
    carried_bytes: usize,
}

impl SlowLine {
    fn new(machine: usize, kbit: u32) -> Self {
        let byte_time = Duration::from_millis(8) / kbit;
        SlowLine { machine, byte_time, busy_until: Instant::now(), carried_bytes: 0 }
    }

    /// Returns when a packet has crossed the line, or `None` if its queue is full.
    fn carry(&mut self, bytes: usize, now: Instant) -> Option<Instant> {
        if self.busy_until > now + self.byte_time * SLOW_LINE_QUEUE_BYTES {
            return None;
        }
        self.busy_until = self.busy_until.max(now) + self.byte_time * bytes as u32;
        self.carried_bytes += bytes;
        Some(self.busy_until)
    }
}

/// All links between the machines.
#[derive(Debug)]
struct Topology {
    machines: usize,
    link_states: Vec<LinkState>,
    downlink: Option<SlowLine>,
    uplink: Option<SlowLine>,
    stats: Stats,
}

impl Topology {
    fn new(machines: usize, seed: u64) -> Self {
        let link_states = (0..machines * machines).map(|n| LinkState::new(seed + n as u64)).collect();
        Topology { machines, link_states, downlink: None, uplink: None, stats: Stats::default() }
    }

    fn link_state(&mut self, from: usize, to: usize) -> &mut LinkState {
        &mut self.link_states[from * self.machines + to]
    }

    /// Returns the destination and the arrival time of a packet sent now by `from`.
    fn route(&mut self, from: usize, packet: &[u8], now: Instant) -> Option<(usize, Instant)> {
        let to = destination(packet).filter(|to| *to < self.machines && *to != from)?;
        let is_ipv6 = packet[0] >> 4 == 6;
        match packet[if is_ipv6 { 6 } else { 9 }] {
            TCP => self.stats.tcp += 1,
            UDP => self.stats.udp += 1,
            _ => {}
        }
        let Topology { machines, link_states, downlink, uplink, stats } = self;
        let sent = match (downlink, uplink) {
            (Some(downlink), _) if downlink.machine == to => downlink.carry(packet.len(), now)?,
            (_, Some(uplink)) if uplink.machine == from => uplink.carry(packet.len(), now)?,
            _ => now,
        };
        let due = link_states[from * *machines + to].schedule(sent, stats)?;
        Some((to, due))
    }
}

/// The machine that a packet is addressed to. Machine `n` has host number `n + 1` in 10.77.0.0/24,
/// 203.0.113.0/24 and 198.51.100.0/24, and the prefix 2001:db8:`n + 1`::/48.
fn destination(packet: &[u8]) -> Option<usize> {
    let address = match packet.first()? >> 4 {
        4 => packet.get(16..20)?,
        6 => packet.get(24..40)?,
        _ => return None,
    };
    match *address {
        [10, 77, 0, number]
        | [203, 0, 113, number]
        | [198, 51, 100, number]
        | [0x20, 0x01, 0x0d, 0xb8, 0, number, ..] => usize::from(number).checked_sub(1),
        _ => None,
    }
}

/// A packet in flight. The next packet to arrive compares as the greatest, as required by the heap.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct InFlight {
    due: Reverse<(Instant, u64)>,
    from: usize,
    to: usize,
    packet: Vec<u8>,
}

/// A thread that owns all devices and forwards packets between them until the `Router` is dropped.
#[derive(Debug)]
pub(crate) struct Router {
    topology: Arc<Mutex<Topology>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Router {
    /// Forwards packets between these non-blocking devices.
    pub(crate) fn new(devices: Vec<tun_rs::SyncDevice>, seed: u64) -> Self {
        let topology = Arc::new(Mutex::new(Topology::new(devices.len(), seed)));
        let stop = Arc::new(AtomicBool::new(false));
        let thread = std::thread::spawn({
            let topology = topology.clone();
            let stop = stop.clone();
            move || run(&devices, &topology, &stop)
        });
        Router { topology, stop, thread: Some(thread) }
    }

    fn topology(&self) -> MutexGuard<'_, Topology> {
        self.topology.lock().unwrap()
    }

    /// Changes the link from one machine to another.
    pub(crate) fn change(&self, from: usize, to: usize, change: impl FnOnce(&mut Link)) {
        change(&mut self.topology().link_state(from, to).link);
    }

    /// Makes all packets to `machine` share one line of this speed.
    pub(crate) fn limit_downlink(&self, machine: usize, kbit: u32) {
        self.topology().downlink = Some(SlowLine::new(machine, kbit));
    }

    /// Makes all packets from `machine` share one line of this speed.
    pub(crate) fn limit_uplink(&self, machine: usize, kbit: u32) {
        self.topology().uplink = Some(SlowLine::new(machine, kbit));
    }

    pub(crate) fn uplink_bytes(&self) -> usize {
        self.topology().uplink.as_ref().expect("a limited uplink").carried_bytes
    }

    pub(crate) fn downlink_bytes(&self) -> usize {
        self.topology().downlink.as_ref().expect("a limited downlink").carried_bytes
    }

    /// The router's packet counters so far.
    pub(crate) fn stats(&self) -> Stats {
        self.topology().stats
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn run(devices: &[tun_rs::SyncDevice], topology: &Mutex<Topology>, stop: &AtomicBool) {
    let mut waiting: BinaryHeap<InFlight> = BinaryHeap::new();
    let mut number = 0;
    let mut packet = [0; 2 * MTU];
    while !stop.load(Ordering::Relaxed) {
        let first = waiting.peek().map(|next| next.due.0.0.saturating_duration_since(Instant::now()));
        let wait = first.unwrap_or(POLL_INTERVAL).min(POLL_INTERVAL);
        let timeout = Timespec { tv_sec: 0, tv_nsec: wait.subsec_nanos().into() };
        let mut ready: Vec<PollFd<'_>> = devices.iter().map(|d| PollFd::new(d, PollFlags::IN)).collect();
        // An interruption is harmless: devices without a packet return an error below.
        let _ = poll(&mut ready, Some(&timeout));
        let readable: Vec<bool> = ready.iter().map(|device| !device.revents().is_empty()).collect();

        for (from, device) in devices.iter().enumerate().filter(|(from, _)| readable[*from]) {
            while let Ok(len) = device.recv(&mut packet) {
                let routed = topology.lock().unwrap().route(from, &packet[..len], Instant::now());
                if let Some((to, due)) = routed {
                    number += 1;
                    let due = Reverse((due, number));
                    waiting.push(InFlight { due, from, to, packet: packet[..len].to_vec() });
                }
            }
        }
        while waiting.peek().is_some_and(|next| next.due.0.0 <= Instant::now()) {
            let Some(arrived) = waiting.pop() else { break };
            topology.lock().unwrap().link_state(arrived.from, arrived.to).in_flight -= 1;
            deliver(&devices[arrived.to], &arrived.packet);
        }
    }
}

/// Passes a packet to a machine. If its device is full, the packet is lost, as with a network card.
fn deliver(device: &tun_rs::SyncDevice, packet: &[u8]) {
    while let Err(error) = device.send(packet) {
        if error.kind() != io::ErrorKind::Interrupted {
            return;
        }
    }
}

/// Tests of the routing decisions, without devices.
#[cfg(test)]
mod tests {
    use super::*;

    fn packet(to: u8, protocol: u8) -> Vec<u8> {
        let mut packet = vec![0; 40];
        packet[0] = 0x45;
        packet[9] = protocol;
        packet[16..20].copy_from_slice(&[10, 77, 0, to]);
        packet
    }

    #[test]
    fn a_link_cut_drops_packets_in_one_direction_only() {
        let mut topology = Topology::new(3, 1);
        topology.link_state(0, 1).link.cut = true;
        let now = Instant::now();
        assert_eq!(topology.route(0, &packet(2, TCP), now), None);
        assert_eq!(topology.route(1, &packet(1, UDP), now), Some((0, now)));
        assert_eq!(topology.route(0, &packet(3, UDP), now), Some((2, now)));
        assert_eq!(topology.stats, Stats { tcp: 1, udp: 2, cut: 1, ..Stats::default() });
    }

    #[test]
    fn packets_without_a_valid_destination_are_dropped() {
        let mut topology = Topology::new(3, 1);
        let now = Instant::now();
        let ipv6 = [&[0x60][..], &[0; 39]].concat();
        for stray in [&packet(0, TCP)[..], &packet(4, TCP), &packet(1, TCP), &ipv6, &[0x45], &[]] {
            assert_eq!(topology.route(0, stray, now), None, "{stray:?}");
        }
        assert_eq!(topology.stats, Stats::default());
    }

    #[test]
    fn loss_matches_the_configured_rate_and_is_deterministic() {
        let lost = |seed| {
            let mut topology = Topology::new(2, seed);
            topology.link_state(0, 1).link.loss_permille = 50;
            let now = Instant::now();
            let lost = |_: &i32| {
                let lost = topology.route(0, &packet(2, UDP), now).is_none();
                topology.link_state(0, 1).in_flight = 0;
                lost
            };
            (0..10_000).filter(lost).collect::<Vec<_>>()
        };
        assert_eq!(lost(1), lost(1));
        assert_ne!(lost(1), lost(2));
        for seed in 0..10 {
            let lost = lost(seed).len();
            assert!((400..600).contains(&lost), "{lost} of 10,000 at 5 %");
        }
    }

    #[test]
    fn link_preserves_order_and_bounds_its_queue() {
        let mut topology = Topology::new(2, 1);
        let now = Instant::now();
        topology.link_state(0, 1).link.delay = Duration::from_millis(500);
        let slow = now + Duration::from_millis(500);
        assert_eq!(topology.route(0, &packet(2, TCP), now), Some((1, slow)));
        topology.link_state(0, 1).link.delay = Duration::from_millis(20);
        assert_eq!(topology.route(0, &packet(2, TCP), now), Some((1, slow)), "behind the slow one");
        for _ in 0..2 * IN_FLIGHT_MAX {
            topology.route(0, &packet(2, TCP), now);
        }
        assert_eq!(topology.link_state(0, 1).in_flight, IN_FLIGHT_MAX);
        assert_eq!(topology.stats.overflowed as usize, IN_FLIGHT_MAX + 2);
    }
}
