//! DHT puts and gets: chinwag compared with stock libp2p Kademlia,
//! over the same transport and in the same run.
//!
//! ```console
//! $ cargo run --release --bin dht -- put --nodes 64 --delay-ms 50
//! ```

use anyhow::{Context as _, Result, ensure};
use chinwag_bench::cost;
use chinwag_bench::hung::{self, Hung, Member};
use chinwag_bench::kad::{Contact, Node};
use chinwag_bench::latency::Summary;
use chinwag_bench::load::{self, Figures, Outcome, Plan};
use chinwag_bench::machine::Machine;
use chinwag_bench::ours::{self, Overlay};
use chinwag_bench::ping::ping;
use chinwag_bench::report::{self, note, number, us};
use chinwag_bench::scratch::Store;
use chinwag_bench::wire::{self, Wire};
use clap::{Parser, ValueEnum};
use futures::future::try_join_all;
use libp2p::kad::Quorum;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// chinwag's default number of owners per record; Kademlia is set to the same for an equal guarantee.
const OWNERS_PER_RECORD: usize = 5;
/// Unmeasured operations at the start, so that connections and caches are warm.
const WARM_UP_OPERATIONS: u64 = 64;
/// Number of records, which gets read repeatedly.
const RECORDS: u64 = 500;
/// Concurrency of the unmeasured operations.
const PREPARE_CONCURRENCY: usize = 32;
/// Time limit for the unmeasured operations.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(120);
/// Duration of the idle measurement.
const IDLE_MEASUREMENT_TIME: Duration = Duration::from_secs(2);
/// Number of TCP echoes for the round-trip time.
const PINGS: u64 = 1_000;
const PING_TIME_MAX: Duration = Duration::from_secs(3);

/// Measure DHT puts or gets of chinwag and of stock libp2p Kademlia
#[derive(Debug, Clone, Parser)]
#[command(name = "dht")]
struct Args {
    /// The operation to measure
    #[arg(value_enum)]
    op: Op,
    /// Number of members, including hung ones
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(3..=256))]
    nodes: u16,
    /// Round-trip time of the network; above 0 this needs root or user namespaces, and /dev/net/tun
    #[arg(long, value_name = "MS", default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=1_000))]
    delay_ms: u64,
    /// Members that hang from the first operation on: a number, or a share such as 10%
    #[arg(long, value_name = "N", default_value = "0")]
    hung: Hung,
    /// Operations per system
    #[arg(long, value_name = "N", default_value_t = 1_000)]
    count: u64,
    /// Concurrent operations
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1_024))]
    concurrent: u16,
    /// Time limit: no further operation starts after this
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Waiting time before the measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(0..=600))]
    settle: u64,
    /// Size of a value in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 128, value_parser = clap::value_parser!(u16).range(1..=32_768))]
    value_bytes: u16,
    /// Systems to measure
    #[arg(long, value_enum, default_value_t = SystemChoice::Both)]
    system: SystemChoice,
    /// Type of file system for chinwag's data; Kademlia stores nothing
    #[arg(long, value_enum, default_value_t = Store::Memory)]
    store: Store,
    /// Directory for the data
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum Op {
    Put,
    Get,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum SystemChoice {
    Chinwag,
    Kad,
    Both,
}

/// The printed results of one system.
#[derive(Debug, Serialize)]
struct SystemResult {
    settings: String,
    #[serde(flatten)]
    figures: Figures,
    rtt_multiple_p50: f64,
    rtt_multiple_p99: f64,
    rtt_multiple_p999: f64,
    /// Time from the first start until all members know each other.
    bring_up_ms: f64,
    /// Processor time that the same members use per second while idle.
    idle_cpu_us_per_s: f64,
    /// `cpu_us_per_op` minus the idle cost.
    cpu_us_per_op_net: f64,
}

fn main() -> ExitCode {
    report::end(run())
}

fn run() -> Result<ExitCode> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match words.first().map(String::as_str) {
        Some(wire::CARRY) => {
            let one_way = words.get(1).context("how long?")?.parse()?;
            return wire::carry(Duration::from_micros(one_way)).map(|()| ExitCode::SUCCESS);
        }
        Some(hung::MEMBER) => {
            return runtime()?.block_on(hung::member(&words[1..])).map(|()| ExitCode::SUCCESS);
        }
        _ => {}
    }

    let args = Args::parse();
    let nodes = usize::from(args.nodes);
    ensure!(args.hung.of(nodes) * 2 < nodes, "half of the members or more would hang; try: fewer");

    let wire = if args.delay_ms > 0 {
        if let Some(code) = wire::enter_namespace()? {
            return Ok(code);
        }
        Some(Wire::start(Duration::from_millis(args.delay_ms))?)
    } else {
        None
    };
    let ip = wire.as_ref().map_or(Ipv4Addr::LOCALHOST.into(), Wire::address);

    runtime()?.block_on(measure(&args, ip))?;
    Ok(ExitCode::SUCCESS)
}

fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Runtime::new().context("cannot start threads")
}

async fn measure(args: &Args, ip: IpAddr) -> Result<()> {
    let machine = Machine::here();
    let ping = ping(ip, PINGS, PING_TIME_MAX).await?.summary();

    let mut systems: Vec<(&str, SystemResult)> = Vec::new();
    if args.system != SystemChoice::Kad {
        note("chinwag ...");
        systems.push(("chinwag", measure_chinwag(args, ip, &ping).await?));
    }
    if args.system != SystemChoice::Chinwag {
        note("kad ...");
        systems.push(("kad", measure_kad(args, ip, &ping).await?));
    }

    let nodes = usize::from(args.nodes);
    let mut result = json!({
        "bench": "dht", "op": args.op, "nodes": nodes, "delay_ms": args.delay_ms,
        "hung": args.hung.of(nodes), "count": args.count, "concurrent": args.concurrent,
        "settle_s": args.settle, "value_bytes": args.value_bytes, "store": args.store, "ping": ping,
    });
    let fields = result.as_object_mut().context("an object was just made")?;
    let rows: Map<String, Value> = systems
        .iter()
        .map(|(name, row)| Ok(((*name).to_owned(), serde_json::to_value(row)?)))
        .collect::<Result<_>>()?;
    fields.insert("systems".to_owned(), rows.into());
    fields.insert("machine".to_owned(), serde_json::to_value(&machine)?);

    report::print(args.json, &result, &format_report(args, &ping, &systems, &machine))?;
    Ok(())
}

fn format_report(args: &Args, ping: &Summary, systems: &[(&str, SystemResult)], machine: &Machine) -> String {
    let op = if args.op == Op::Put { "put" } else { "get" };
    let hung = args.hung.of(usize::from(args.nodes));
    let mut text = format!(
        "{op}, {} members of which {hung} hang, {} ms RTT (measured {}), {} at a time, {} bytes, store: {}\n\n",
        args.nodes,
        args.delay_ms,
        us(ping.p50_us),
        args.concurrent,
        args.value_bytes,
        if args.store == Store::Memory { "memory" } else { "disk" },
    );

    let head = [
        "",
        "ops",
        "failed",
        "p50",
        "p90",
        "p99",
        "p99.9",
        "max",
        "p50/RTT",
        "ops/s",
        "CPU/op",
        "net",
        "elsewhere",
    ];
    let rows: Vec<Vec<String>> = systems
        .iter()
        .map(|(name, row)| {
            let figures = &row.figures;
            let latency = &row.figures.latency;
            vec![
                (*name).to_owned(),
                figures.operations.to_string(),
                figures.failed.to_string(),
                us(latency.p50_us),
                us(latency.p90_us),
                us(latency.p99_us),
                us(latency.p999_us),
                us(latency.max_us),
                number(row.rtt_multiple_p50),
                number(figures.per_second),
                us(figures.cpu_us_per_op),
                us(row.cpu_us_per_op_net),
                format!("{:.0} %", figures.elsewhere_percent),
            ]
        })
        .collect();
    text.push_str(&report::table(&head, &rows));
    text.push('\n');

    for (name, row) in systems {
        text.push_str(&format!("{name}: {}; up after {}\n", row.settings, us(row.bring_up_ms * 1e3)));
        for (reason, count) in &row.figures.reasons {
            text.push_str(&format!("{name}: failed {count} times: {reason}\n"));
        }
    }
    text.push_str(&format!("{}\n", machine.line()));
    text
}

fn key(phase: &str, number: u64) -> String {
    format!("bench/{phase}/{number}")
}

fn value(args: &Args) -> Vec<u8> {
    vec![b'v'; usize::from(args.value_bytes)]
}

fn load_plan(args: &Args) -> Plan {
    Plan {
        count: args.count,
        concurrent: usize::from(args.concurrent),
        at_most: Duration::from_secs(args.seconds),
    }
}

/// The operations before the measurement: warm-up, or writing the records to be read.
fn preparation_plan(args: &Args) -> (&'static str, Plan) {
    let (phase, count) = match args.op {
        Op::Put => ("warm-up", WARM_UP_OPERATIONS),
        Op::Get => ("put", args.count.min(RECORDS)),
    };
    (phase, Plan { count, concurrent: PREPARE_CONCURRENCY, at_most: PREPARE_TIMEOUT })
}

fn check_preparation(outcome: &Outcome, plan: &Plan) -> Result<()> {
    let made = outcome.latencies.count();
    let failed = outcome.failed;
    let reasons = &outcome.reasons;
    ensure!(failed == 0, "{failed} of {made} operations failed before anything was measured: {reasons:?}");
    ensure!(made == plan.count, "only {made} records were written in time; try: a smaller --count");
    Ok(())
}

/// Processor time per second while idle, after the members have finished their start-up work.
async fn measure_idle_cpu(args: &Args) -> f64 {
    tokio::time::sleep(Duration::from_secs(args.settle)).await;
    let begun = Instant::now();
    let cpu = cost::cpu();
    tokio::time::sleep(IDLE_MEASUREMENT_TIME).await;
    (cost::cpu() - cpu).as_secs_f64() * 1e6 / begun.elapsed().as_secs_f64()
}

fn system_result(
    settings: String,
    outcome: &Outcome,
    ping: &Summary,
    bring_up: Duration,
    idle_us_per_s: f64,
) -> SystemResult {
    let figures = outcome.figures();
    let each = figures.operations.max(1) as f64;
    let idle_us_per_op = idle_us_per_s * outcome.elapsed.as_secs_f64() / each;
    SystemResult {
        settings,
        rtt_multiple_p50: figures.latency.p50_us / ping.p50_us,
        rtt_multiple_p99: figures.latency.p99_us / ping.p50_us,
        rtt_multiple_p999: figures.latency.p999_us / ping.p50_us,
        bring_up_ms: bring_up.as_secs_f64() * 1e3,
        idle_cpu_us_per_s: idle_us_per_s,
        cpu_us_per_op_net: (figures.cpu_us_per_op - idle_us_per_op).max(0.0),
        figures,
    }
}

async fn measure_chinwag(args: &Args, ip: IpAddr, ping: &Summary) -> Result<SystemResult> {
    let nodes = usize::from(args.nodes);
    let begun = Instant::now();
    let hung = args.hung.of(nodes);
    let overlay = Overlay::start(ip, nodes, hung, args.store, args.dir.as_deref()).await?;
    let bring_up = begun.elapsed();

    let daemons: Arc<[_]> = overlay.daemons().into();
    // Reads use another daemon than the write did.
    let of = |daemons: &Arc<[_]>, number: u64| Arc::clone(&daemons[number as usize % daemons.len()]);
    let (phase, preparing) = preparation_plan(args);
    let all = daemons.clone();
    let bytes = value(args);
    let put = move |phase: &'static str| {
        let all = all.clone();
        let bytes = bytes.clone();
        move |number: u64| {
            let daemon = of(&all, number);
            let bytes = bytes.clone();
            async move { ours::put(&daemon, &key(phase, number), &bytes).await }
        }
    };
    check_preparation(&load::drive(preparing, put(phase)).await, &preparing)?;
    let idle = measure_idle_cpu(args).await;
    overlay.hang()?;
    let outcome = match args.op {
        Op::Put => load::drive(load_plan(args), put("put")).await,
        Op::Get => {
            let get = move |number: u64| {
                let record = number % preparing.count;
                let daemon = of(&daemons, record + 1);
                async move { ours::get(&daemon, &key("put", record)).await }
            };
            load::drive(load_plan(args), get).await
        }
    };
    overlay.end().await;
    let settings = "5 owners, majority; TCP, Noise, Yamux, one lane kept open".to_owned();
    Ok(system_result(settings, &outcome, ping, bring_up, idle))
}

async fn measure_kad(args: &Args, ip: IpAddr, ping: &Summary) -> Result<SystemResult> {
    let nodes = usize::from(args.nodes);
    let begun = Instant::now();
    let hung = args.hung.of(nodes);
    // A node doesn't count itself among the nodes that store a record.
    let replication = NonZeroUsize::new(OWNERS_PER_RECORD.min(nodes - 1)).context("no other node")?;
    let mut running = Vec::new();
    for _ in 0..nodes - hung {
        running.push(Arc::new(Node::start(ip, replication).await?));
    }
    let mut contacts: Vec<Contact> = running.iter().map(|node| node.contact.clone()).collect();
    let mut stopped = Vec::new();
    for _ in 0..hung {
        let (member, contact) = Member::kad(ip, replication).await?;
        stopped.push(member);
        contacts.push(contact);
    }
    // All start at once, as after a power cut.
    let ours = running.iter().map(|node| async {
        let others = contacts.iter().filter(|(peer, _)| *peer != node.contact.0).cloned().collect();
        node.bootstrap(others).await.map_err(anyhow::Error::msg).context("a node does not bootstrap")
    });
    let theirs = stopped.iter_mut().map(|member| member.bootstrap(&contacts));
    futures::try_join!(try_join_all(ours), try_join_all(theirs))?;
    let bring_up = begun.elapsed();

    let running: Arc<[_]> = running.into();
    let of = |nodes: &Arc<[Arc<Node>]>, number: u64| Arc::clone(&nodes[number as usize % nodes.len()]);
    let (phase, preparing) = preparation_plan(args);
    let all = running.clone();
    let bytes = value(args);
    let put = move |phase: &'static str| {
        let all = all.clone();
        let bytes = bytes.clone();
        move |number: u64| {
            let node = of(&all, number);
            let bytes = bytes.clone();
            async move { node.put(&key(phase, number), bytes, Quorum::Majority).await }
        }
    };
    check_preparation(&load::drive(preparing, put(phase)).await, &preparing)?;
    let idle = measure_idle_cpu(args).await;
    stopped.iter().try_for_each(Member::hang)?;
    let copies = replication.get() / 2 + 1;
    let outcome = match args.op {
        Op::Put => load::drive(load_plan(args), put("put")).await,
        Op::Get => {
            let get = move |number: u64| {
                let record = number % preparing.count;
                let node = of(&running, record + 1);
                async move { node.get(&key("put", record), copies).await }
            };
            load::drive(load_plan(args), get).await
        }
    };
    let settings = format!("libp2p-kad 0.49, replication {replication}, majority, in memory");
    Ok(system_result(settings, &outcome, ping, bring_up, idle))
}
