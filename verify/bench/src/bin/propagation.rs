//! The time from a write's acknowledgement at one daemon until it is visible at two others.
//!
//! ```console
//! $ cargo run --release --bin propagation
//! ```

use anyhow::{Context as _, Result, bail};
use chinwag_bench::disk::AppendFile;
use chinwag_bench::latency::{Latencies, Summary};
use chinwag_bench::machine::Machine;
use chinwag_bench::ours::Overlay;
use chinwag_bench::ping::ping;
use chinwag_bench::report::{self, note, number, us};
use chinwag_bench::scratch::{self, Store};
use chinwag_daemon::library::{Node, WatchItem};
use clap::Parser;
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::time::timeout;

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// One member writes, the others read.
const MEMBERS: usize = 3;
/// Unmeasured writes at the start.
const WARM_UP_WRITES: u64 = 20;
/// Number of TCP echoes and durable appends, from which the lower bound is computed.
const LOWER_BOUND_SAMPLES: u64 = 1_000;
const LOWER_BOUND_TIME_MAX: Duration = Duration::from_secs(3);
/// Time limit for one write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Capacity of the channel for observations; one write causes two.
const SIGHTINGS_QUEUED_MAX: usize = 64;

/// Measure how long a write takes to be visible at two other daemons
#[derive(Debug, Parser)]
#[command(name = "propagation")]
struct Args {
    /// Number of writes, one after the other
    #[arg(long, value_name = "N", default_value_t = 500, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    count: u64,
    /// Time limit: no further write starts after this
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Type of file system for the daemons' data
    #[arg(long, value_enum, default_value_t = Store::Disk)]
    store: Store,
    /// Directory for the data
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

/// The measured delays until a write is visible at the other daemons.
#[derive(Debug, Default)]
struct PropagationTimes {
    acknowledged: Latencies,
    /// From the acknowledgement until the first of the others shows the write, and until both do. Zero if they showed
    /// it before.
    first: Latencies,
    both: Latencies,
    /// From the request until both others show the write.
    whole: Latencies,
}

fn main() -> ExitCode {
    report::end(run())
}

#[tokio::main]
async fn run() -> Result<ExitCode> {
    let args = Args::parse();
    let machine = Machine::here();
    let ping = ping(LOOPBACK, LOWER_BOUND_SAMPLES, LOWER_BOUND_TIME_MAX).await?.summary();
    let sync = time_durable_appends(&args)?;
    let overlay = Overlay::start(LOOPBACK, MEMBERS, 0, args.store, args.dir.as_deref()).await?;
    note("three daemons agree; writing ...");
    let timed = time_propagation(overlay.daemons(), &args).await;
    overlay.end().await;
    let times = timed?;

    let rows: Vec<(&str, Summary)> = vec![
        ("TCP echo", ping),
        ("file + fdatasync", sync),
        ("write acknowledged", times.acknowledged.summary()),
        ("then seen by the first", times.first.summary()),
        ("then seen by both", times.both.summary()),
        ("call to seen by both", times.whole.summary()),
    ];
    let floor = ping.p50_us + sync.p50_us;
    let both = times.both.summary();
    let result = json!({
        "bench": "propagation", "store": args.store, "writes": times.both.count(),
        "ping": ping, "fdatasync": sync, "acknowledged": rows[2].1, "first": rows[3].1, "both": both,
        "call_to_both": rows[5].1,
        "ratio": {
            "both_p50_over_ping": both.p50_us / ping.p50_us,
            "both_p99_over_ping": both.p99_us / ping.p50_us,
            "both_p50_over_ping_and_fdatasync": both.p50_us / floor,
        },
        "machine": machine,
    });
    let table: Vec<Vec<String>> = rows
        .iter()
        .map(|(name, row)| {
            let cells = [row.p50_us, row.p90_us, row.p99_us, row.max_us].map(us).into_iter();
            let cells = cells.chain([number(row.p50_us / ping.p50_us), number(row.p50_us / floor)]);
            std::iter::once((*name).to_owned()).chain(cells).collect()
        })
        .collect();
    let head = ["", "p50", "p90", "p99", "max", "p50 x echo", "x (echo + fdatasync)"];
    let table = report::table(&head, &table);
    let text = format!("{} writes, one after the other\n\n{table}\n{}\n", times.both.count(), machine.line());
    report::print(args.json, &result, &text).context("standard output is closed")?;
    Ok(ExitCode::SUCCESS)
}

/// The duration of one durable append in the daemons' directory.
fn time_durable_appends(args: &Args) -> Result<Summary> {
    let dir = scratch::directory(args.store, args.dir.as_deref())?;
    let (file, begun, mut latencies) =
        (AppendFile::create(dir.path())?, Instant::now(), Latencies::default());
    while latencies.count() < LOWER_BOUND_SAMPLES && begun.elapsed() < LOWER_BOUND_TIME_MAX {
        let started = Instant::now();
        file.append(&[0; 128])?;
        latencies.record(started.elapsed());
    }
    Ok(latencies.summary())
}

async fn time_propagation(daemons: &[Arc<Node>], args: &Args) -> Result<PropagationTimes> {
    let (writer, others) = daemons.split_first().context("there are no daemons")?;
    let (tell, mut seen) = mpsc::channel(SIGHTINGS_QUEUED_MAX);
    for other in others {
        tokio::spawn(report_visible_keys(other.clone(), tell.clone()));
    }
    drop(tell);
    let (mut begun, mut times) = (Instant::now(), PropagationTimes::default());
    for number in 0..WARM_UP_WRITES + args.count {
        if number == WARM_UP_WRITES {
            (begun, times) = (Instant::now(), PropagationTimes::default());
        }
        if begun.elapsed() > Duration::from_secs(args.seconds) {
            break;
        }
        let key = format!("bench/{number}");
        let write = writer.set(&key, vec![b'v'; 128]);
        let called = Instant::now();
        write.await?;
        let acknowledged = Instant::now();
        times.acknowledged.record(acknowledged - called);
        let mut at = Vec::new();
        while at.len() < others.len() {
            let sighting = timeout(WRITE_TIMEOUT, seen.recv()).await;
            let sighting = sighting.with_context(|| format!("{key} is not seen"))?;
            match sighting.context("the watchers have ended")? {
                Ok((seen, when)) if seen == key => at.push(when),
                Ok((other, _)) => bail!("{other} was seen, and {key} was expected"),
                Err(why) => bail!("{why}"),
            }
        }
        at.sort();
        if let [first, .., both] = at[..] {
            times.first.record(first.saturating_duration_since(acknowledged));
            times.both.record(both.saturating_duration_since(acknowledged));
            times.whole.record(both - called);
        }
    }
    Ok(times)
}

/// A key and the time at which it became visible, or the reason why observation has ended.
type Sighting = Result<(String, Instant), String>;

async fn report_visible_keys(daemon: Arc<Node>, tell: mpsc::Sender<Sighting>) {
    let Ok(mut changes) = daemon.watch("*").await else { return };
    // The daemon ends when its last handle is dropped.
    drop(daemon);
    while let Ok(change) = changes.next().await {
        let sighting = match change {
            WatchItem::Change(change) => Ok((change.key, Instant::now())),
            _ => Err("changes were missed".to_owned()),
        };
        if tell.send(sighting).await.is_err() {
            return;
        }
    }
}
