//! Forwards packets between TUN devices with a delay, a bottleneck and loss, as `tc netem` would where the
//! kernel has it.

use anyhow::{Context as _, Result};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};
use tun_rs::{DeviceBuilder, SyncDevice};

/// The largest packet, as on Ethernet.
const MTU: u16 = 1_500;
/// Packets queued between the kernel and this process: enough for 64 members that all send at once.
const QUEUE_PACKETS: u32 = 10_000;
/// Packets in flight. Beyond this the device isn't read, and the kernel drops packets.
const IN_FLIGHT_MAX: usize = 100_000;

/// One direction of a link.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    /// The time from the bottleneck to the receiver.
    pub delay: Duration,
    /// The rate of the bottleneck.
    pub bits_per_second: f64,
    /// A packet that would wait longer than this at the bottleneck is dropped.
    pub queue: Duration,
    /// The probability that a packet is lost, from 0 to 1.
    pub loss: f64,
}

impl Shape {
    /// A link without bottleneck and loss.
    pub fn delay(delay: Duration) -> Self {
        Shape { delay, bits_per_second: f64::INFINITY, queue: Duration::ZERO, loss: 0.0 }
    }
}

/// Creates a device in this process's namespace, without an address.
pub(crate) fn create_device(name: &str) -> Result<Arc<SyncDevice>> {
    let device = DeviceBuilder::new().name(name).mtu(MTU).with(|options| {
        options.tx_queue_len(QUEUE_PACKETS);
    });
    let help = "try: as root, or in a container with --device /dev/net/tun";
    device.build_sync().map(Arc::new).with_context(|| format!("cannot create a TUN device; {help}"))
}

/// Forwards packets until the process ends. Returns the counter of delivered bytes, with all headers.
pub(crate) fn forward(from: Arc<SyncDevice>, to: Arc<SyncDevice>, shape: Shape) -> Arc<AtomicU64> {
    // Packets arrive in the order in which they were sent.
    let (sender, in_flight) = mpsc::sync_channel(IN_FLIGHT_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; usize::from(MTU)];
        let mut free_at = Instant::now();
        while let Ok(length) = from.recv(&mut buffer) {
            let now = Instant::now();
            if free_at > now + shape.queue || rand::random_bool(shape.loss) {
                continue;
            }
            free_at = free_at.max(now) + Duration::from_secs_f64(length as f64 * 8.0 / shape.bits_per_second);
            if sender.send((free_at + shape.delay, buffer[..length].to_vec())).is_err() {
                return;
            }
        }
    });

    let delivered = Arc::new(AtomicU64::new(0));
    let counter = delivered.clone();
    thread::spawn(move || {
        for (arrival, packet) in in_flight {
            thread::sleep(arrival.saturating_duration_since(Instant::now()));
            // A packet that the kernel refuses is lost, as on any network.
            counter.fetch_add(to.send(&packet).unwrap_or(0) as u64, Ordering::Relaxed);
        }
    });
    delivered
}
