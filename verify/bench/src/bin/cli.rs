//! The duration of a command, from the start of its process to its end.
//!
//! ```console
//! $ cargo run --release --bin cli
//! ```

use anyhow::{Context as _, Result, ensure};
use chinwag_bench::latency::{Latencies, Summary};
use chinwag_bench::machine::Machine;
use chinwag_bench::processes::{Binaries, ProcessOverlay};
use chinwag_bench::report::{self, note, number, us};
use clap::Parser;
use serde::Serialize;
use serde_json::json;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

/// Target for the median.
const MEDIAN_TARGET: Duration = Duration::from_millis(50);
/// Unmeasured runs at the start, which fill the page cache.
const WARM_UP_RUNS: usize = 5;
/// A process that does nothing.
const NO_OP_PROGRAM: &str = "true";

/// Measure commands of the CLI as processes, compared with a process that does nothing
#[derive(Debug, Parser)]
#[command(name = "cli")]
struct Args {
    /// Runs of each command
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    count: u64,
    /// Time limit: no further run of a command starts after this
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Directory of chinwag
    #[arg(long, value_name = "DIR")]
    bin_dir: Option<PathBuf>,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Serialize)]
struct CommandResult {
    command: String,
    runs: u64,
    #[serde(flatten)]
    latency: Summary,
    /// Ratio to the median of a process that does nothing.
    over_nothing: f64,
}

fn main() -> ExitCode {
    report::end(run())
}

#[tokio::main]
async fn run() -> Result<ExitCode> {
    let args = Args::parse();
    let machine = Machine::here();
    let lab = ProcessOverlay::start(Binaries::find(args.bin_dir.as_deref())?, 3).await?;
    let lines = [
        NO_OP_PROGRAM.to_owned(),
        "chinwag -n alpha set greeting hello".to_owned(),
        "chinwag -n beta get greeting".to_owned(),
        "chinwag -n gamma status".to_owned(),
        "chinwag -n gamma members".to_owned(),
    ];
    // The data must exist on all members before it is read.
    let mut first = lab.chinwag();
    first.args(["-n", "alpha", "set", "greeting", "hello", "--wait", "all"]);
    first.stdout(Stdio::null()).stderr(Stdio::null());
    time_one_run(&mut first)?;
    let mut rows: Vec<CommandResult> = Vec::new();
    for line in lines {
        note(&format!("{line} ..."));
        let mut words = line.split(' ');
        let program = words.next().unwrap_or_default();
        let mut command = if program == NO_OP_PROGRAM { Command::new(NO_OP_PROGRAM) } else { lab.chinwag() };
        command.args(words);
        let latencies = time_command_runs(&mut command, &args)?;
        let latency = latencies.summary();
        let nothing = rows.first().map_or(latency.p50_us, |row| row.latency.p50_us);
        rows.push(CommandResult {
            command: line,
            runs: latencies.count(),
            latency,
            over_nothing: latency.p50_us / nothing,
        });
    }
    let result = json!({
        "bench": "cli", "commands": rows, "target_us": MEDIAN_TARGET.as_micros() as u64, "machine": machine,
    });
    let table: Vec<Vec<String>> = rows
        .iter()
        .map(|row| {
            let figures = [row.latency.p50_us, row.latency.p90_us, row.latency.p99_us, row.latency.max_us];
            let cells = figures.map(us).into_iter().chain([number(row.over_nothing)]);
            [row.command.clone(), row.runs.to_string()].into_iter().chain(cells).collect()
        })
        .collect();
    let table = report::table(&["", "runs", "p50", "p90", "p99", "max", "x nothing"], &table);
    let target = us(MEDIAN_TARGET.as_micros() as f64);
    let text = format!("commands, from start to end; target {target}\n\n{table}\n{}\n", machine.line());
    report::print(args.json, &result, &text).context("standard output is closed")?;
    Ok(ExitCode::SUCCESS)
}

fn time_command_runs(command: &mut Command, args: &Args) -> Result<Latencies> {
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    for _ in 0..WARM_UP_RUNS {
        time_one_run(command)?;
    }
    let (begun, mut latencies) = (Instant::now(), Latencies::default());
    while latencies.count() < args.count && begun.elapsed() < Duration::from_secs(args.seconds) {
        latencies.record(time_one_run(command)?);
    }
    Ok(latencies)
}

fn time_one_run(command: &mut Command) -> Result<Duration> {
    let started = Instant::now();
    let status = command.status().with_context(|| format!("cannot run {command:?}"))?;
    let took = started.elapsed();
    ensure!(status.success(), "{command:?}: {status}");
    Ok(took)
}
