//! The cost of signatures, and the effect of a flooding member on the others.
//!
//! ```console
//! $ cargo run --release --bin trust -- flood
//! ```

use anyhow::{Context as _, Result, ensure};
use chinwag_base::{Invite, Keypair, NodeId};
use chinwag_bench::latency::Latencies;
use chinwag_bench::machine::Machine;
use chinwag_bench::report::{self, number};
use chinwag_bench::scratch::{self, Store};
use chinwag_bench::state::workload::Workload;
use chinwag_bench::{cost, load, ours};
use chinwag_crdt::Signer;
use chinwag_daemon::Config;
use chinwag_daemon::bench;
use chinwag_daemon::config::InviteSource;
use chinwag_daemon::library::{Node, WatchItem};
use chinwag_daemon::transport::{Network, SendError};
use chinwag_gossip::Message;
use chinwag_node::wire::{self, Frame};
use clap::{Parser, ValueEnum};
use serde_json::{Map, json};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Builder;
use tokio::time::{sleep, sleep_until, timeout};

/// Time limit for each step.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Duration of one turn: the compared cases are measured alternately.
const TURN_DURATION: Duration = Duration::from_secs(1);
const MS: Duration = Duration::from_millis(1);

/// Measure the cost of signatures and of a flooding member
#[derive(Debug, Parser)]
#[command(name = "trust")]
struct Args {
    what: Benchmark,
    /// Measuring time for each of the compared cases, which take turns of a second
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=600))]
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

#[derive(Debug, Clone, Copy, ValueEnum, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
enum Benchmark {
    /// Processor time of 10,000 writes a second from 64 clients, signed and unsigned
    Signing,
    /// A member returns after 100,000 writes with one signature each
    CatchUp,
    /// Time from a write at one member until it is visible at another, while a third floods the first
    Flood,
}

type Figures = Vec<(String, f64)>;

fn main() -> ExitCode {
    report::end(run())
}

#[tokio::main(flavor = "current_thread")]
async fn run() -> Result<ExitCode> {
    let (args, machine) = (Args::parse(), Machine::here());
    let dir = scratch::directory(args.store, args.dir.as_deref())?;
    chinwag_daemon::init_overlay(&dir.path().join("first"), "bench".parse()?, true)?;
    let first = start_daemon(dir.path(), "first", None).await?;
    let figures = match args.what {
        Benchmark::Signing => measure_signing_cost(first, dir.path(), args.seconds).await?,
        Benchmark::CatchUp => measure_catch_up(first, dir.path()).await?,
        Benchmark::Flood => measure_flood(first, dir.path(), args.seconds).await?,
    };
    let rows: Vec<_> = figures.iter().map(|(name, value)| vec![name.clone(), number(*value)]).collect();
    let text = format!("{}\n{}\n", report::table(&["figure", "value"], &rows), machine.line());
    let figures: Map<_, _> = figures.into_iter().map(|(name, value)| (name, json!(value))).collect();
    let result = json!({
        "bench": "trust", "experiment": args.what, "store": args.store, "figures": figures, "machine": machine,
    });
    report::print(args.json, &result, &text).context("standard output is closed")?;
    Ok(ExitCode::SUCCESS)
}

/// Starts a daemon on two threads of its own, like `chinwag daemon`. They run until the program ends.
async fn start_daemon(dir: &Path, name: &str, invite: Option<Invite>) -> Result<Node> {
    let config = ours::config(Ipv4Addr::LOCALHOST.into(), &dir.join(name), name)?;
    // With a truncated log, a returning member would receive a state transfer, which has no signatures.
    let config = Config { join: invite.map(InviteSource::Invite), history_max: 256 << 20, ..config };
    let runtime = Box::leak(Box::new(Builder::new_multi_thread().worker_threads(2).enable_all().build()?));
    Ok(runtime.spawn(bench::start(config)).await??)
}

async fn start_joining_daemon(first: &Node, dir: &Path, name: &str) -> Result<Node> {
    start_daemon(dir, name, Some(first.invite().await?.parse()?)).await
}

/// Writes these keys in one request.
async fn write_keys(daemon: &Node, keys: Range<u64>) -> Result<()> {
    daemon.batch(keys.map(|n| daemon.set(format!("bench/{n}"), format!("{n:064}")))).await?;
    Ok(())
}

async fn await_key(daemon: &Node, n: u64) -> Result<()> {
    let (key, begun) = (format!("bench/{n}"), Instant::now());
    while daemon.get(&key).await?.is_none() {
        ensure!(begun.elapsed() < TIMEOUT, "{key} does not arrive at {}", daemon.name());
        sleep(10 * MS).await;
    }
    Ok(())
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

async fn measure_signing_cost(signed: Node, dir: &Path, turns: u64) -> Result<Figures> {
    const WRITES: u32 = 10_000;
    // A daemon without an overlay signs nothing.
    let daemons = [signed, start_daemon(dir, "unsigned", None).await?].map(Arc::new);
    let (mut percents, mut rates) = ([Vec::new(), Vec::new()], Vec::new());
    for _ in 0..turns {
        for (daemon, percents) in daemons.iter().cloned().zip(&mut percents) {
            let begun = tokio::time::Instant::now();
            let plan = load::Plan { count: WRITES.into(), concurrent: 64, at_most: TIMEOUT };
            let paced = move |n: u64| {
                let daemon = daemon.clone();
                async move {
                    sleep_until(begun + TURN_DURATION / WRITES * n as u32).await;
                    write_keys(&daemon, n..n + 1).await.map_err(|error| error.to_string())
                }
            };
            let outcome = load::drive(plan, paced).await;
            ensure!(outcome.failed == 0, "writes failed: {:?}", outcome.reasons);
            percents.push(100.0 * outcome.cpu.div_duration_f64(TURN_DURATION));
            rates.push(outcome.figures().per_second);
        }
    }
    let [signed, unsigned] = percents;
    let more = signed.iter().zip(&unsigned).map(|(signed, unsigned)| signed - unsigned).collect();
    Ok(vec![
        ("writes_per_s".into(), median(rates)),
        ("signed_percent_of_core".into(), median(signed)),
        ("unsigned_percent_of_core".into(), median(unsigned)),
        ("difference_percent_of_core".into(), median(more)),
    ])
}

async fn measure_catch_up(first: Node, dir: &Path) -> Result<Figures> {
    const WRITES: u64 = 100_000;
    let absent = start_joining_daemon(&first, dir, "absent").await?;
    write_keys(&first, 0..1).await?;
    await_key(&absent, 0).await?;
    absent.stop().await;
    report::note("writing ...");
    for n in 1..=WRITES {
        write_keys(&first, n..n + 1).await?;
    }
    let (begun, cpu) = (Instant::now(), cost::cpu());
    let returned = start_daemon(dir, "absent", None).await?;
    // Entries may arrive in any order. Each chunk of them has several of these keys.
    for n in (1..=WRITES).rev().step_by(100) {
        await_key(&returned, n).await?;
    }
    let (took, cpu) = (begun.elapsed(), cost::cpu() - cpu);
    Ok(vec![("took_s".into(), took.as_secs_f64()), ("work_of_both_s".into(), cpu.as_secs_f64())])
}

async fn measure_flood(first: Node, dir: &Path, turns: u64) -> Result<Figures> {
    let (second, hostile) = (
        start_joining_daemon(&first, dir, "second").await?,
        start_joining_daemon(&first, dir, "hostile").await?,
    );
    for n in 0..100 {
        write_keys(&first, n * 100..(n + 1) * 100).await?;
    }
    await_key(&second, 9_999).await?;
    await_key(&hostile, 9_999).await?;
    let network = bench::network(&hostile).await.context("the hostile member has no network")?;
    let floods = [
        ("calm", None),
        ("requests", Some(Message::NextSlice { number: 0, after: None })),
        ("acks", Some(Message::Ack { clock: Default::default() })),
        ("copies", Some(signed_bundle_message(&first).await?)),
    ];
    let mut latencies = vec![Latencies::default(); floods.len()];
    let victim = first.id().await?;
    for _ in 0..turns {
        for ((_, message), latencies) in floods.iter().zip(&mut latencies) {
            let sender = message
                .clone()
                .map(|message| tokio::spawn(flood_with_message(network.clone(), victim, message)));
            sleep(TURN_DURATION / 2).await;
            timeout(TIMEOUT, time_writes(&first, &second, latencies)).await??;
            if let Some(sender) = sender {
                ensure!(!sender.is_finished(), "the hostile member was disconnected");
                sender.abort();
                // Discards the frames that are still on their way. The members reconnect.
                bench::network(&first)
                    .await
                    .context("the first member has no network")?
                    .close(hostile.id().await?);
                sleep(2 * TURN_DURATION).await;
            }
        }
    }
    let calm = latencies[0].summary();
    let figures = floods.iter().zip(latencies).flat_map(|((name, _), latencies)| {
        let summary = latencies.summary();
        [
            (format!("{name}_writes"), latencies.count() as f64),
            (format!("{name}_p50_us"), summary.p50_us),
            (format!("{name}_p99_us"), summary.p99_us),
            (format!("{name}_p99_over_calm"), summary.p99_us / calm.p99_us),
        ]
    });
    Ok(figures.collect())
}

/// A message with a full bundle (a signed run of log entries) whose signature is valid.
async fn signed_bundle_message(member: &Node) -> Result<Message> {
    let overlay = bench::overlay(member).await.context("the daemon has no overlay")?;
    let author = Keypair::from_secret([7; 32]);
    let mut entries = Workload::new(1, 64, 64).write(0..64)?;
    entries.iter_mut().for_each(|entry| Arc::make_mut(entry).dot.replica.node = author.id());
    Ok(Message::Relay { bundles: Signer::new(author, overlay).sign(&entries) })
}

/// Offers a message 64 times a millisecond, until the connection ends.
async fn flood_with_message(network: Network, to: NodeId, message: Message) {
    let lane = message.lane();
    let frame = Frame::Gossip(message);
    let bytes = wire::encode(&frame);
    let mut ticks = tokio::time::interval(MS);
    let lost = Err(SendError::NotConnected);
    while (0..64).all(|_| network.send(to, lane, frame.slot(), bytes.clone()) != lost) {
        ticks.tick().await;
    }
}

/// Records, for one turn, the time from each request at `writer` until `reader` shows the write.
async fn time_writes(writer: &Node, reader: &Node, latencies: &mut Latencies) -> Result<()> {
    let (mut changes, begun) = (reader.watch("*").await?, Instant::now());
    while begun.elapsed() < TURN_DURATION {
        let asked = Instant::now();
        write_keys(writer, 0..1).await?;
        let change = changes.next().await?;
        ensure!(
            matches!(change, WatchItem::Change(change) if change.key == "bench/0"),
            "the write was not shown"
        );
        latencies.record(asked.elapsed());
        sleep(MS).await;
    }
    Ok(())
}
