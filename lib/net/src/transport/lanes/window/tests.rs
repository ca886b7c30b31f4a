//! A sender and a receiver at the ends of one link, in virtual time.

use super::*;
use chinwag_base::limits::BLOB_BYTES_MAX;
use std::collections::BTreeMap;

const CHUNK: u64 = BLOB_BYTES_MAX as u64;
const LAN_KBIT: u32 = 1_000_000;
/// A ping that waits for longer makes its peer suspect.
const QUEUE_MAX: Duration = ms(700);

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

enum Arrival {
    Bytes(u64),
    AtReceiver(Signal),
    AtSender(Signal),
}

/// A link whose queue never drops a packet. Signals take its delay, but no bandwidth.
struct Link {
    kbit: u32,
    round_trip: Duration,
    now: Instant,
    busy_until: Instant,
    /// The events to come, by their time and their number.
    arrivals: BTreeMap<(Instant, usize), Arrival>,
    events: usize,
    window: SendWindow,
    confirmations: Confirmations,
    read: u64,
}

#[derive(Debug, Default)]
struct Transfer {
    took: Duration,
    /// The longest time for which a ping would have waited in the link's queue.
    longest_queue: Duration,
    signals: usize,
}

impl Link {
    fn new(kbit: u32, round_trip: Duration) -> Self {
        let now = Instant::now();
        Link {
            kbit,
            round_trip,
            now,
            busy_until: now,
            arrivals: BTreeMap::new(),
            events: 0,
            window: SendWindow::new(now),
            confirmations: Confirmations::new(),
            read: 0,
        }
    }

    fn time_of(&self, bytes: u64) -> Duration {
        Duration::from_nanos(bytes * 8_000_000 / u64::from(self.kbit))
    }

    fn schedule(&mut self, sent_at: Instant, arrival: Arrival) {
        self.events += 1;
        self.arrivals.insert((sent_at + self.round_trip / 2, self.events), arrival);
    }

    /// Runs until the receiver has read this many further bytes.
    fn transfer(&mut self, bytes: u64) -> Transfer {
        let began = self.now;
        let end = self.read + bytes;
        let mut transfer = Transfer::default();
        while self.read < end {
            self.window.restart_if_idle(self.now);
            if let Some(signal) = self.window.next_signal() {
                transfer.signals += 1;
                self.schedule(self.now, Arrival::AtReceiver(signal));
            }
            self.write_up_to(end);
            transfer.longest_queue = transfer.longest_queue.max(self.busy_until.duration_since(self.now));

            self.deliver_next();
            if let Some(signal) = self.confirmations.next_signal(self.read) {
                transfer.signals += 1;
                self.schedule(self.now, Arrival::AtSender(signal));
            }
        }
        transfer.took = self.now - began;
        transfer
    }

    fn write_up_to(&mut self, end: u64) {
        while let bytes @ 1.. = self.window.allowed_bytes((end - self.window.written) as usize) {
            self.window.on_written(self.now, bytes);
            self.busy_until = self.busy_until.max(self.now) + self.time_of(bytes as u64);
            self.schedule(self.busy_until, Arrival::Bytes(bytes as u64));
        }
    }

    fn deliver_next(&mut self) {
        let ((at, _), arrival) = self.arrivals.pop_first().expect("the two ends wait for each other");
        self.now = at;
        match arrival {
            Arrival::Bytes(bytes) => self.read += bytes,
            Arrival::AtReceiver(Signal::ConfirmEach(bytes)) => {
                self.confirmations.set_block_bytes(bytes.get())
            }
            Arrival::AtSender(Signal::Read(bytes)) => self.window.on_read(at, bytes.get()),
            Arrival::AtReceiver(Signal::Read(_)) | Arrival::AtSender(Signal::ConfirmEach(_)) => {
                unreachable!()
            }
        }
    }

    fn idle_for(&mut self, time: Duration) {
        while !self.arrivals.is_empty() {
            self.deliver_next();
        }
        self.now += time;
    }
}

#[test]
fn a_slow_link_is_always_busy_and_its_queue_stays_short() {
    for kbit in [64, 128, 256] {
        for round_trip in [ms(1), ms(80)] {
            let mut link = Link::new(kbit, round_trip);
            let transfer = link.transfer(4 * CHUNK);
            let is_busy = transfer.took < link.time_of(4 * CHUNK).mul_f64(1.05);
            assert!(is_busy && transfer.longest_queue < QUEUE_MAX, "{kbit}, {round_trip:?}: {transfer:?}");
        }
    }
}

#[test]
fn a_fast_link_loses_only_the_round_trips_of_a_slow_start() {
    for (kbit, round_trip) in [(LAN_KBIT, ms(1)), (100_000, ms(80)), (20_000, ms(600))] {
        let mut link = Link::new(kbit, round_trip);
        let transfer = link.transfer(1_000 * CHUNK);
        let lost = transfer.took - link.time_of(1_000 * CHUNK);
        assert!(lost < 12 * round_trip, "{kbit}, {round_trip:?}: {lost:?}");
    }
}

#[test]
fn a_fast_link_needs_few_signals() {
    let transfer = Link::new(LAN_KBIT, ms(1)).transfer(1_000 * CHUNK);
    assert!(transfer.signals < 500, "{transfer:?}");
}

#[test]
fn a_link_that_was_throttled_while_it_was_idle_is_not_flooded() {
    let mut link = Link::new(LAN_KBIT, ms(1));
    link.transfer(100 * CHUNK);
    link.idle_for(ms(2_000));
    link.kbit = 64;
    let transfer = link.transfer(CHUNK);
    assert!(transfer.longest_queue < QUEUE_MAX, "{transfer:?}");
}

#[test]
fn the_window_follows_a_link_that_becomes_slow_during_a_transfer() {
    let mut link = Link::new(2_000, ms(80));
    link.transfer(4 * CHUNK);
    link.kbit = 64;
    link.transfer(CHUNK);
    let transfer = link.transfer(CHUNK);
    assert!(transfer.longest_queue < QUEUE_MAX, "{transfer:?}");
}

#[test]
fn many_small_frames_do_not_let_the_next_chunk_flood_a_slow_link() {
    let mut link = Link::new(64, ms(80));
    for _ in 0..100 {
        link.transfer(1_200);
        link.idle_for(ms(3_000));
    }
    let transfer = link.transfer(CHUNK);
    assert!(transfer.longest_queue < QUEUE_MAX, "{transfer:?}");
}

#[test]
fn a_far_peer_keeps_its_window_between_two_requests() {
    let mut link = Link::new(100_000, ms(80));
    link.transfer(10 * CHUNK);
    link.idle_for(ms(60_000));
    assert!(link.transfer(CHUNK).took <= link.time_of(CHUNK) + ms(41));
}

#[test]
fn a_round_trip_that_has_grown_while_the_lane_was_idle_is_measured_again() {
    let mut link = Link::new(20_000, ms(1));
    link.transfer(CHUNK);
    link.idle_for(ms(2_000));
    link.round_trip = ms(600);
    let transfer = link.transfer(100 * CHUNK);
    assert!(transfer.took < link.time_of(100 * CHUNK) + 12 * link.round_trip, "{transfer:?}");
}

/// Other traffic fills the link's queue, which looks like a longer round trip.
#[test]
fn a_running_transfer_yields_to_other_traffic_but_keeps_a_share() {
    let mut link = Link::new(20_000, ms(1));
    link.transfer(CHUNK);
    link.round_trip = ms(600);
    let transfer = link.transfer(100 * CHUNK);
    assert!(transfer.took < 4 * link.time_of(100 * CHUNK), "{transfer:?}");
}

#[test]
fn a_peer_that_confirms_unwritten_bytes_gains_nothing() {
    let now = Instant::now();
    let mut window = SendWindow::new(now);
    window.on_read(now, u64::MAX);
    assert_eq!(window.bytes, WINDOW_BYTES_INITIAL);
    window.on_written(now, 3_000);
    window.on_read(now, u64::MAX);
    assert_eq!(window.bytes, WINDOW_BYTES_INITIAL + 3_000);
}

#[test]
fn many_small_writes_take_little_memory() {
    let now = Instant::now();
    let mut window = SendWindow::new(now);
    window.bytes = 1 << 20;
    while window.allowed_bytes(5) > 0 {
        window.on_written(now, 5);
    }
    assert!(window.writes.len() as u64 <= 2 * BLOCKS_PER_WINDOW * TIMED_WRITES_PER_BLOCK);
}

/// These bytes are part of the protocol.
#[test]
fn a_signal_is_told_from_every_other_frame() {
    let bytes = NonZeroU64::new(200).unwrap();
    for (signal, frame) in [(Signal::ConfirmEach(bytes), [0, 0, 200]), (Signal::Read(bytes), [0, 1, 200])] {
        assert_eq!(signal.encode(), frame);
        assert_eq!(Signal::decode(&frame), Some(signal));
    }
    for frame in [&[0, 1, 200, 0][..], &[0, 1, 0], &[0, 2, 200], &[1, 1, 200], &[0]] {
        assert_eq!(Signal::decode(frame), None);
    }
}
