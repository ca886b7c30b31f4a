//! The cost of three members that have nothing to do.

use crate::agents::{Agent, Agents, System};
use crate::chinwag::Chinwag;
use crate::cluster::Usage;
use crate::syncthing::Syncthing;
use crate::{Figures, MIB, Setup};
use anyhow::Result;
use chinwag_bench::cost;
use chinwag_bench::report::note;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const MEMBERS: usize = 3;
/// Time for the work that follows a start.
const SETTLE_TIME: Duration = Duration::from_secs(20);
const SERF_START_TIMEOUT: Duration = Duration::from_secs(60);

/// Measures all systems at the same time.
pub async fn run(setup: &Setup, seconds: u64) -> Result<Figures> {
    let chinwag = Chinwag::start(setup, MEMBERS).await?;
    let serf = Agents::start(System::Serf, &setup.program, MEMBERS, SERF_START_TIMEOUT).await?;
    let syncthing = Syncthing::start(setup, MEMBERS).await?;
    let systems = [
        ("chinwag", chinwag.cluster.pids()),
        ("serf", serf.running().iter().map(Agent::pid).collect()),
        ("syncthing", syncthing.cluster.pids()),
    ];

    note(&format!("all have met; measuring for {seconds} s ..."));
    sleep(SETTLE_TIME).await;

    let begun = Instant::now();
    let before: Vec<Usage> =
        systems.iter().map(|(_, pids)| Usage::since(pids, Usage::default())).collect::<Result<_>>()?;
    sleep(Duration::from_secs(seconds)).await;
    let member_seconds = begun.elapsed().as_secs_f64() * MEMBERS as f64;

    let mut rows = Vec::new();
    for ((system, pids), before) in systems.iter().zip(before) {
        let used = Usage::since(pids, before)?;
        let totals =
            [used.cpu.as_secs_f64() * 100.0, used.wakeups as f64, used.written_bytes as f64 * 86_400.0 / MIB];
        let [cpu, wakeups, written] = totals.map(|total| total / member_seconds);
        let mut resident = 0;
        for pid in pids {
            resident = cost::memory_of(*pid)?.resident_bytes.max(resident);
        }
        rows.push((*system, [cpu, wakeups, written, resident as f64 / MIB]));
    }

    let title = format!("each of {MEMBERS} idle members, over {seconds} s");
    Ok(Figures::table(
        "idle",
        &title,
        ["cpu_percent", "wakeups_per_s", "written_mib_per_day", "resident_mib"],
        &rows,
    ))
}
