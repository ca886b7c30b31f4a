//! The traffic of steady writes, in overlays of several sizes.

use crate::chinwag::Chinwag;
use crate::{Figures, Setup};
use anyhow::{Context as _, Result};
use chinwag_bench::report::note;
use hyper::Method;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, sleep};

const WRITES: usize = 500;
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// Time for the traffic that follows a start.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// Time for the last write to arrive.
const SPREAD_TIME: Duration = Duration::from_millis(200);

pub async fn run(setup: &Setup, sizes: &[u16]) -> Result<Figures> {
    let mut rows = Vec::new();
    for size in sizes.iter().copied().map(usize::from) {
        note(&format!("{size} members ..."));
        let overlay = Chinwag::start(setup, size).await?;
        sleep(SETTLE_TIME).await;
        let before = bytes_at_receivers(&overlay, size).await?;
        let writer = overlay.connections(0);
        let mut ticks = interval(WRITE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for n in 0..WRITES {
            ticks.tick().await;
            writer.ask(Method::PUT, &format!("/v1/keys/k{n}"), n.to_string().into_bytes()).await?;
        }
        sleep(SPREAD_TIME).await;
        let bytes = bytes_at_receivers(&overlay, size).await? - before;
        rows.push(("chinwag", [size as f64, bytes as f64 / (WRITES * (size - 1)) as f64]));
    }
    let title = "one member writes 50 times a second; bytes of all frames that each other member receives";
    Ok(Figures::table("fanout", title, ["members", "bytes_per_write"], &rows))
}

/// The bytes that all members but the first have received since their start.
async fn bytes_at_receivers(overlay: &Chinwag, size: usize) -> Result<u64> {
    let mut sum = 0;
    for member in 1..size {
        let metrics = overlay.connections(member).get("/metrics").await?;
        let metrics = String::from_utf8_lossy(&metrics);
        let bytes = metrics.lines().find_map(|line| line.strip_prefix("chinwag_received_bytes_total "));
        sum += bytes.context("the metrics have no received bytes")?.parse::<u64>()?;
    }
    Ok(sum)
}
