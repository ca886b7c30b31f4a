//! Compares chinwag's replicated state with systems that do the same work.
//!
//! ```console
//! $ cargo run --release --bin state -- delta
//! ```

use anyhow::{Context as _, Result};
use chinwag_bench::machine::Machine;
use chinwag_bench::report;
use chinwag_bench::scratch::Store;
use chinwag_bench::state::figures::ExperimentResults;
use chinwag_bench::state::{churn, delta, idle, join, large, merge, open, reconcile, rounds, spread, writes};
use clap::{Args, Parser, Subcommand};
use serde_json::{Map, Value, json};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

/// Measure how fast and at what cost replicas converge
#[derive(Debug, Parser)]
#[command(name = "state")]
struct Command {
    #[command(subcommand)]
    what: Benchmark,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Two replicas differ in some keys: time to find the difference, and bytes sent
    Delta {
        #[command(flatten)]
        keys: WorkloadArgs,
        /// Numbers of differing keys, measured one after the other
        #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [160, 1_600, 160_000])]
        differ: Vec<usize>,
        /// Runs for each number; fewer for large ones
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = bounded_number_parser(1, 10_000))]
        runs: usize,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Rate at which received writes are merged, on one core
    Merge {
        /// Number of registers, and of elements in sets
        #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = bounded_number_parser(100, 10_000_000))]
        elements: usize,
        /// Number of sets
        #[arg(long, value_name = "N", default_value_t = 100, value_parser = bounded_number_parser(1, 100_000))]
        sets: usize,
        /// Size of a value or element in bytes
        #[arg(long, value_name = "BYTES", default_value_t = 32, value_parser = bounded_number_parser(16, 4_096))]
        value_bytes: usize,
        /// Number of elements in which the two merged sets differ
        #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = bounded_number_parser(2, 100_000))]
        differ: usize,
        /// Number of runs
        #[arg(long, value_name = "N", default_value_t = 5, value_parser = bounded_number_parser(1, 1_000))]
        runs: usize,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// A newcomer receives the whole state: processor time, and duration on a link of 1 to 50 ms
    Join {
        #[command(flatten)]
        keys: WorkloadArgs,
        /// Number of runs
        #[arg(long, value_name = "N", default_value_t = 3, value_parser = bounded_number_parser(1, 1_000))]
        runs: usize,
        /// Longest commit time of the newcomer, in microseconds; the shortest is a quarter of it
        #[arg(long, value_name = "US", default_value_t = 4_000, value_parser = bounded_number_parser(0, 1_000_000))]
        fsync_us: usize,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// One write: time until all members have it, and number of copies sent
    Spread {
        /// Number of members; more than 64 don't form a full mesh
        #[arg(long, value_name = "N", default_value_t = 100, value_parser = bounded_number_parser(2, 5_000))]
        nodes: usize,
        /// Number of writes, each by another member
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = bounded_number_parser(1, 10_000))]
        writes: usize,
        /// Share of lost frames
        #[arg(long, value_name = "SHARE", default_value_t = 0.0)]
        loss: f64,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// One write that only anti-entropy spreads: number of rounds until all members have it
    Rounds {
        /// Number of members; more than 64 don't form a full mesh
        #[arg(long, value_name = "N", default_value_t = 1_024, value_parser = bounded_number_parser(2, 5_000))]
        nodes: usize,
        /// Number of overlays, each with its own seed
        #[arg(long, value_name = "N", default_value_t = 10, value_parser = bounded_number_parser(1, 10_000))]
        seeds: usize,
        /// Number of writes in each, one after the other
        #[arg(long, value_name = "N", default_value_t = 10, value_parser = bounded_number_parser(1, 10_000))]
        writes: usize,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
    /// Cost of converging again: two replicas of which one has more writes, and two halves that both wrote
    Reconcile {
        /// Number of cells in two replicas
        #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = bounded_number_parser(1_000, 10_000_000))]
        cells: usize,
        /// Numbers of differing cells, measured one after the other
        #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [1, 100, 1_000])]
        differ: Vec<usize>,
        /// Size of a value in bytes
        #[arg(long, value_name = "BYTES", default_value_t = 64, value_parser = bounded_number_parser(1, 65_536))]
        value_bytes: usize,
        /// Number of members in the overlay that is split in half
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = bounded_number_parser(2, 1_000))]
        nodes: usize,
        /// Number of writes on each side
        #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = bounded_number_parser(100, 1_000_000))]
        writes: usize,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
    /// Two replicas with equal state: their traffic
    Idle {
        /// Numbers of nodes that have written, measured one after the other
        #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [1, 16, 1_000, 10_000])]
        writers: Vec<usize>,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Durable writes of one daemon, of SQLite and of etcd: writes per second, latency, and the limit of the disk
    Writes {
        /// Numbers of concurrent clients, measured one after the other
        #[arg(long, value_name = "N", value_delimiter = ',', default_values_t = [1, 16, 64])]
        clients: Vec<usize>,
        /// Total duration per system and number of clients
        #[arg(long, value_name = "SECONDS", default_value_t = 6, value_parser = clap::value_parser!(u64).range(1..=600))]
        seconds: u64,
        /// Size of a value in bytes
        #[arg(long, value_name = "BYTES", default_value_t = 128, value_parser = bounded_number_parser(1, 32_768))]
        value_bytes: usize,
        #[command(flatten)]
        place: DirectoryArgs,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Time to open a store with many keys after kill -9, for a daemon, SQLite and etcd
    Open {
        /// Number of keys
        #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = bounded_number_parser(1, 3_000_000))]
        keys: usize,
        /// Size of a value in bytes
        #[arg(long, value_name = "BYTES", default_value_t = 64, value_parser = bounded_number_parser(16, 4_096))]
        value_bytes: usize,
        /// Number of runs
        #[arg(long, value_name = "N", default_value_t = 3, value_parser = bounded_number_parser(1, 100))]
        runs: usize,
        #[command(flatten)]
        place: DirectoryArgs,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Delay of another client while the largest maps and sets are read, written and deleted
    Large {
        /// Number of runs
        #[arg(long, value_name = "N", default_value_t = 21, value_parser = bounded_number_parser(1, 1_000))]
        runs: usize,
        #[command(flatten)]
        place: DirectoryArgs,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
    /// Keys are created and deleted constantly on a single daemon: memory and disk use over time
    Churn {
        /// Number of keys created
        #[arg(long, value_name = "N", default_value_t = 2_000_000, value_parser = bounded_number_parser(1_000, 1_000_000_000))]
        keys: usize,
        /// Number of keys that exist at any time
        #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = bounded_number_parser(1, 1_000_000))]
        live: usize,
        /// Size of a value in bytes
        #[arg(long, value_name = "BYTES", default_value_t = 64, value_parser = bounded_number_parser(1, 4_096))]
        value_bytes: usize,
        #[command(flatten)]
        place: DirectoryArgs,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
}

/// The data directories of real daemons.
#[derive(Debug, Clone, Args)]
struct DirectoryArgs {
    /// Type of file system
    #[arg(long, value_enum, default_value_t = Store::Disk)]
    store: Store,
    /// Directory; its file system is measured
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Directory of chinwag
    #[arg(long, value_name = "DIR")]
    bin_dir: Option<PathBuf>,
}

/// The data.
#[derive(Debug, Clone, Args)]
struct WorkloadArgs {
    /// Number of nodes that have written
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = bounded_number_parser(1, 10_000))]
    writers: usize,
    /// Number of keys per node
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = bounded_number_parser(1, 10_000_000))]
    keys: usize,
    /// Size of a value in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 64, value_parser = bounded_number_parser(1, 65_536))]
    value_bytes: usize,
}

#[derive(Debug, Clone, Args)]
struct CommonArgs {
    /// Measure chinwag only
    #[arg(long)]
    alone: bool,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

/// A parser for a numeric argument from `least` to `most`.
fn bounded_number_parser(
    least: u64,
    most: u64,
) -> impl Fn(&str) -> Result<usize, String> + Clone + Send + Sync + 'static {
    move |text| {
        let number: u64 = text.replace('_', "").parse().map_err(|_| format!("{text} is no number"))?;
        if (least..=most).contains(&number) {
            Ok(number as usize)
        } else {
            Err(format!("{number} is not between {least} and {most}"))
        }
    }
}

fn main() -> ExitCode {
    report::end(run())
}

fn run() -> Result<ExitCode> {
    let command = Command::parse();
    let machine = Machine::here();
    let begun = Instant::now();
    let (name, sheet, json) = measure(command.what)?;
    let took = (begun.elapsed().as_secs_f64() * 10.0).round() / 10.0;
    let mut result = Map::new();
    result.insert("bench".to_owned(), json!("state"));
    result.insert("experiment".to_owned(), json!(name));
    result.extend(sheet.details.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
    result.insert("systems".to_owned(), sheet.systems());
    result.insert("targets".to_owned(), json!(sheet.targets));
    result.insert("took_s".to_owned(), json!(took));
    result.insert("machine".to_owned(), json!(machine));
    report::print(json, &Value::Object(result), &format_report(name, &sheet, &machine))
        .context("standard output is closed")?;
    Ok(ExitCode::SUCCESS)
}

fn measure(what: Benchmark) -> Result<(&'static str, ExperimentResults, bool)> {
    Ok(match what {
        Benchmark::Delta { keys, differ, runs, common } => {
            let WorkloadArgs { writers, keys, value_bytes } = keys;
            let all = writers * keys;
            let differ = differ.into_iter().map(|differ| differ.min(all)).collect();
            let options =
                delta::Options { writers, keys, value_bytes, differ, runs, chitchat: !common.alone };
            ("delta", delta::run(&options)?, common.json)
        }
        Benchmark::Merge { elements, sets, value_bytes, differ, runs, common } => {
            let options = merge::Options { elements, sets, value_bytes, differ, runs, crdts: !common.alone };
            ("merge", merge::run(&options)?, common.json)
        }
        Benchmark::Join { keys, runs, fsync_us, common } => {
            let WorkloadArgs { writers, keys, value_bytes } = keys;
            let fsync_us = fsync_us as u64 / 4..fsync_us as u64;
            let options =
                join::Options { writers, keys, value_bytes, runs, fsync_us, chitchat: !common.alone };
            ("join", join::run(&options)?, common.json)
        }
        Benchmark::Spread { nodes, writes, loss, common } => {
            let options = spread::Options { nodes, writes, loss, iroh_gossip: !common.alone };
            ("spread", spread::run(&options)?, common.json)
        }
        Benchmark::Rounds { nodes, seeds, writes, json } => {
            ("rounds", rounds::run(&rounds::Options { nodes, seeds, writes })?, json)
        }
        Benchmark::Reconcile { cells, differ, value_bytes, nodes, writes, json } => {
            let options = reconcile::Options { cells, differ, value_bytes, nodes, writes };
            ("reconcile", reconcile::run(&options)?, json)
        }
        Benchmark::Idle { writers, common } => {
            let options = idle::Options { writers, chitchat: !common.alone };
            ("idle", idle::run(&options)?, common.json)
        }
        Benchmark::Writes { clients, seconds, value_bytes, place, common } => {
            let (DirectoryArgs { store, dir, bin_dir }, others) = (place, !common.alone);
            let options = writes::Options { clients, seconds, value_bytes, store, dir, bin_dir, others };
            ("writes", writes::run(&options)?, common.json)
        }
        Benchmark::Open { keys, value_bytes, runs, place, common } => {
            let (DirectoryArgs { store, dir, bin_dir }, others) = (place, !common.alone);
            let options = open::Options { keys, value_bytes, runs, store, dir, bin_dir, others };
            ("open", open::run(&options)?, common.json)
        }
        Benchmark::Large { runs, place: DirectoryArgs { store, dir, bin_dir }, json } => {
            ("large", large::run(&large::Options { runs, store, dir, bin_dir })?, json)
        }
        Benchmark::Churn { keys, live, value_bytes, place, json } => {
            let DirectoryArgs { store, dir, bin_dir } = place;
            let options = churn::Options { keys, live, value_bytes, store, dir, bin_dir };
            ("churn", churn::run(&options)?, json)
        }
    })
}

fn format_report(name: &str, sheet: &ExperimentResults, machine: &Machine) -> String {
    let details: Vec<String> = sheet.details.iter().map(|(name, value)| format!("{name} {value}")).collect();
    format!("{name}: {}\n\n{}\n{}\n", details.join(", "), sheet.table(), machine.line())
}
