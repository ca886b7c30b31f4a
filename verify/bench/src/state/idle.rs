//! The traffic between two replicas with equal state, depending on the number of writers.

use super::CLOCK_EXCHANGE_TIME;
use super::chitchat::{ON_REQUEST_INTERVAL, Pair};
use super::figures::{Bound, ExperimentResults, Statistic, SystemFigures};
use super::workload::{self, Workload};
use super::world::{NetworkAndDiskModel, World};
use anyhow::{Result, ensure};
use chinwag_crdt::Row;
use chinwag_gossip::{Config, Recovered};
use chinwag_world::World as _;
use serde_json::json;
use std::time::Duration;

/// Duration of the measurement.
const DURATION: Duration = Duration::from_secs(120);
/// Bytes of a value: it is never sent.
const VALUE_BYTES: usize = 16;

/// Parameters.
#[derive(Debug, Clone)]
pub struct Options {
    /// Numbers of nodes that have written one key each, measured one after the other.
    pub writers: Vec<usize>,
    /// Whether chitchat is measured too.
    pub chitchat: bool,
}

/// Runs the experiment.
///
/// # Errors
/// If the replicas differ.
pub fn run(options: &Options) -> Result<ExperimentResults> {
    let mut sheet = ExperimentResults {
        details: vec![("writers", json!(options.writers))],
        ..ExperimentResults::default()
    };
    let mut column = SystemFigures::default();
    for writers in &options.writers {
        measure_chinwag(*writers, &mut column)?;
    }
    sheet.columns.push(("chinwag", column));
    if options.chitchat {
        let mut column = SystemFigures::default();
        for writers in &options.writers {
            measure_chitchat(*writers, &mut column)?;
        }
        sheet.columns.push(("chitchat", column));
    }
    for writers in &options.writers {
        sheet.target(format!("writers_{writers}_exchange_bytes"), Statistic::Median, Bound::AtMost, 40.0);
    }
    Ok(sheet)
}

fn measure_chinwag(writers: usize, column: &mut SystemFigures) -> Result<()> {
    let entries = Workload::new(writers, writers, VALUE_BYTES).write(0..writers)?;
    let rows: Vec<_> =
        (1..).zip(entries.into_iter().map(|entry| Row::Bundle(std::sync::Arc::new(entry.into())))).collect();
    let mut world = World::new(Config::default(), NetworkAndDiskModel::default(), 1);
    for number in 0..2 {
        let recovered = Recovered { rows: rows.clone(), ..Recovered::default() };
        world.add(workload::replica(1_000_000 + number, 1), recovered);
    }
    world.set_members(&[]);
    world.connect(0, 1);
    world.run(CLOCK_EXCHANGE_TIME);
    world.take_cost_counters();
    world.run(DURATION);
    ensure!(world.are_equal(0, 1), "the two replicas hold the same");
    let tally = world.take_cost_counters();
    ensure!(tally.exchanges.0 == tally.exchanges.1 && tally.exchanges.0 > 0, "{:?}", tally.exchanges);
    let compared = |name: &str| tally.frames.get(name).copied().unwrap_or_default();
    let (question, answer) = (compared("compare"), compared("same"));
    let each = |(frames, bytes): (u64, u64)| bytes as f64 / frames.max(1) as f64;
    column.one(format!("writers_{writers}_exchange_bytes"), each(question) + each(answer));
    let seconds = DURATION.as_secs_f64() * 2.0;
    column.one(format!("writers_{writers}_bytes_per_node_second"), tally.bytes() as f64 / seconds);
    Ok(())
}

fn measure_chitchat(writers: usize, column: &mut SystemFigures) -> Result<()> {
    let workload = Workload::new(writers, writers, VALUE_BYTES);
    let mut pair = Pair::new(ON_REQUEST_INTERVAL, 1_000..50_000, 1)?;
    pair.fill(0, &workload, VALUE_BYTES, &[]);
    pair.fill(1, &workload, VALUE_BYTES, &[]);
    // The servers learn of each other.
    pair.exchange(true)?;
    pair.take_cost_counters();
    pair.exchange(true)?;
    let tally = pair.take_cost_counters();
    let digest = tally.sent.get("syn").map_or(0, |(_, bytes)| *bytes);
    column.one(format!("writers_{writers}_exchange_bytes"), tally.bytes() as f64);
    column.one(format!("writers_{writers}_digest_bytes"), digest as f64);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_exchange_bytes_grow_with_writers_for_chitchat_but_not_for_chinwag() {
        let sheet = run(&Options { writers: vec![1, 64], chitchat: true }).unwrap();
        let systems = sheet.systems();
        let bytes = |system: &str, writers: usize| {
            systems[system][format!("writers_{writers}_exchange_bytes")].as_f64().unwrap()
        };
        assert!((bytes("chinwag", 1) - bytes("chinwag", 64)).abs() <= 2.0, "{systems:#}");
        assert!(bytes("chitchat", 64) > 2.0 * bytes("chitchat", 1), "{systems:#}");
    }
}
