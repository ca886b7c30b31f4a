//! The traffic of writes, in overlays of several sizes.

use crate::chinwag::Chinwag;
use crate::{Figures, Setup};
use anyhow::{Context as _, Result};
use chinwag_bench::report::note;
use hyper::Method;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, sleep};

/// Time for the traffic that follows a start.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// Time for the last write to arrive, and for the members to agree.
const SPREAD_TIME: Duration = Duration::from_millis(200);
/// How often each member renews its presence.
const PRESENCE_INTERVAL: Duration = Duration::from_secs(10);

/// A pattern of writes.
struct Workload {
    name: &'static str,
    writes: usize,
    interval: Duration,
    /// The members that write, in turn.
    writers: usize,
}

fn workloads(size: usize) -> [Workload; 3] {
    let presence = PRESENCE_INTERVAL / size as u32;
    [
        Workload { name: "steady", writes: 500, interval: Duration::from_millis(20), writers: 1 },
        Workload { name: "lone", writes: 30, interval: Duration::from_millis(300), writers: 1 },
        Workload { name: "presence", writes: 2 * size, interval: presence, writers: size },
    ]
}

pub async fn run(setup: &Setup, sizes: &[u16]) -> Result<Figures> {
    let mut rows = Vec::new();
    for size in sizes.iter().copied().map(usize::from) {
        note(&format!("{size} members ..."));
        let overlay = Chinwag::start(setup, size).await?;
        sleep(SETTLE_TIME).await;
        for workload in workloads(size) {
            let bytes = measure(&overlay, size, &workload).await?;
            rows.push((workload.name, [size as f64, bytes as f64 / (workload.writes * (size - 1)) as f64]));
        }
    }
    let title = "steady: one member writes 50 times a second; lone: 3 times a second; presence: each member \
                 writes every 10 s\nbytes of all frames that the members receive meanwhile, with pings, for each \
                 write and receiver";
    Ok(Figures::table("fanout", title, ["members", "bytes_per_write"], &rows))
}

/// Makes the writes, and returns the bytes that all members have received meanwhile.
async fn measure(overlay: &Chinwag, size: usize, workload: &Workload) -> Result<u64> {
    let writers: Vec<_> = (0..workload.writers).map(|member| overlay.connections(member)).collect();
    let before = received_bytes(overlay, size).await?;

    let mut ticks = interval(workload.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for (n, writer) in writers.iter().cycle().take(workload.writes).enumerate() {
        ticks.tick().await;
        let path = format!("/v1/keys/{}{n}", workload.name);
        writer.ask(Method::PUT, &path, n.to_string().into_bytes()).await?;
    }

    sleep(SPREAD_TIME).await;
    Ok(received_bytes(overlay, size).await? - before)
}

/// The bytes that all members have received since their start.
async fn received_bytes(overlay: &Chinwag, size: usize) -> Result<u64> {
    let mut sum = 0;
    for member in 0..size {
        let metrics = overlay.connections(member).get("/metrics").await?;
        let metrics = String::from_utf8_lossy(&metrics);
        let bytes = metrics.lines().find_map(|line| line.strip_prefix("chinwag_received_bytes_total "));
        sum += bytes.context("the metrics have no received bytes")?.parse::<u64>()?;
    }
    Ok(sum)
}
