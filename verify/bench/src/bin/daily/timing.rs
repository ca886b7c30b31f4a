//! The time of one job, and how long the daemons stall meanwhile.
//!
//! A daemon's main thread serves all requests, so a long computation there delays each of them. During a job,
//! a probe reads one small key from each member again and again. The stall is the most processor time that a
//! member's main thread uses while one such read waits. Unlike the read's latency, it doesn't include the
//! time in which other programs have the processor.

use crate::Figures;
use crate::chinwag::Chinwag;
use anyhow::{Context as _, Result};
use chinwag_bench::cost;
use chinwag_bench::http::Connections;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The key that the probes read. It must exist before [`measure`] is called.
pub const PROBE_KEY: &str = "probe";
const PROBE_PAUSE: Duration = Duration::from_millis(30);

#[derive(Debug, Clone, Copy)]
pub struct Timing {
    elapsed: Duration,
    /// Zero for another system than chinwag.
    stall: Duration,
}

/// Times `job`, and probes the members of `overlay` meanwhile.
pub async fn measure<T>(
    overlay: Option<&Chinwag>,
    job: impl Future<Output = Result<T>>,
) -> Result<(Timing, T)> {
    let is_done = Arc::new(AtomicBool::new(false));
    let mut probes = JoinSet::new();
    if let Some(overlay) = overlay {
        for (member, pid) in overlay.cluster.pids().into_iter().enumerate() {
            probes.spawn(probe(overlay.connections(member), pid, is_done.clone()));
        }
    }

    let begun = Instant::now();
    let result = job.await?;
    let elapsed = begun.elapsed();

    is_done.store(true, Ordering::Relaxed);
    let mut stall = Duration::ZERO;
    for probed in probes.join_all().await {
        stall = stall.max(probed?);
    }
    Ok((Timing { elapsed, stall }, result))
}

/// Returns the longest stall of one member.
async fn probe(api: Connections, pid: u32, is_done: Arc<AtomicBool>) -> Result<Duration> {
    let path = format!("/v1/keys/{PROBE_KEY}");
    let mut stall = Duration::ZERO;
    loop {
        let is_last = is_done.load(Ordering::Relaxed);
        let before = cost::main_thread_cpu_of(pid)?;
        let reply = api.get(&path).await;
        stall = stall.max(cost::main_thread_cpu_of(pid)? - before);
        // A member that is starting refuses reads, so only the read after the job must succeed.
        if is_last {
            reply.context("the probe cannot read its key")?;
            return Ok(stall);
        }
        tokio::time::sleep(PROBE_PAUSE).await;
    }
}

/// A table of jobs, each with its name, chinwag's timing, and the timing that it is compared with.
pub fn compare(task: &str, title: &str, jobs: &[(&str, Timing, Option<Timing>)]) -> Figures {
    let ms = |duration: Duration| duration.as_secs_f64() * 1e3;
    let mut rows = Vec::new();
    for (job, ours, peer) in jobs {
        let our_ms = ms(ours.elapsed);
        let peer_ms = peer.map_or(f64::NAN, |peer| ms(peer.elapsed));
        rows.push((*job, [our_ms, peer_ms, our_ms / peer_ms, ms(ours.stall)]));
    }
    Figures::table_of("job", task, title, ["chinwag_ms", "peer_ms", "ratio", "stall_ms"], &rows)
}
