//! Compares how one write spreads in chinwag and in iroh-gossip, in virtual time.
//!
//! ```console
//! $ cargo run --release --bin spread -- --nodes 1000 --loss 2%
//! ```

use anyhow::Result;
use chinwag_bench::membership::options::Share;
use chinwag_bench::spread::{self, Options};
use chinwag_bench::{report, summary};
use clap::Parser;
use serde_json::{Map, Value, json};
use std::process::ExitCode;

/// Measure the time until all members have a write, and the copies and bytes that it costs
#[derive(Debug, Parser)]
#[command(name = "spread")]
struct Args {
    /// Number of members; more than 72 don't form a full mesh
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u16).range(2..=5_000))]
    nodes: u16,
    /// Number of writes, each by a random member
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    writes: u16,
    /// Packet loss
    #[arg(long, value_name = "SHARE", default_value = "0%")]
    loss: Share,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

fn main() -> ExitCode {
    report::end(run())
}

fn run() -> Result<ExitCode> {
    let Args { nodes, writes, loss: Share(loss), json } = Args::parse();
    let options = Options { nodes: nodes.into(), writes: writes.into(), loss };
    let columns = [
        ("chinwag".to_owned(), spread::chinwag::measure(&options)?),
        #[cfg(feature = "iroh-gossip")]
        ("iroh_gossip".to_owned(), spread::iroh::measure(&options)?),
    ];
    let targets = spread::targets(&options, &columns[0].1);
    let systems: Map<String, Value> =
        columns.iter().map(|(name, figures)| (name.clone(), figures.json().into())).collect();
    let result = json!({
        "bench": "spread", "nodes": nodes, "writes": writes, "loss": loss, "systems": systems, "targets": targets,
    });
    let table = summary::table(&columns, &targets);
    report::print(
        json,
        &result,
        &format!("{writes} writes to {nodes} members, {} % lost\n\n{table}", loss * 100.0),
    )?;
    Ok(ExitCode::SUCCESS)
}
