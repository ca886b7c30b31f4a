//! The cost of converging again: for cells whose entries are in no log any more, and for the two halves of an overlay
//! that both wrote.

use super::CLOCK_EXCHANGE_TIME;
use super::delta::{push_to_second_replica, synchronised_pair};
use super::figures::{Bound, ExperimentResults, Statistic, SystemFigures};
use super::workload::{self, Workload};
use super::world::{NetworkAndDiskModel, World};
use anyhow::{Context as _, Result};
use chinwag_crdt::Op;
use chinwag_gossip::{Config, Recovered};
use chinwag_world::World as _;
use serde_json::json;
use std::time::Duration;

/// A longer reconciliation isn't counted.
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(300);
/// Operations per write.
const OPS_PER_WRITE: usize = 100;

/// Parameters.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of cells in two replicas.
    pub cells: usize,
    /// Numbers of differing cells, measured one after the other.
    pub differ: Vec<usize>,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// Number of members in the overlay that is split in half.
    pub nodes: usize,
    /// Number of writes on each side.
    pub writes: usize,
}

/// Runs the experiment.
///
/// # Errors
/// If the replicas don't converge.
pub fn run(options: &Options) -> Result<ExperimentResults> {
    let mut sheet = ExperimentResults {
        details: vec![
            ("cells", json!(options.cells)),
            ("value_bytes", json!(options.value_bytes)),
            ("split_nodes", json!(options.nodes)),
            ("split_writes_each_side", json!(options.writes)),
        ],
        ..ExperimentResults::default()
    };
    let mut column = SystemFigures::default();
    for (name, in_log) in [("by_log", true), ("by_cells", false)] {
        measure_two_replicas(options, in_log, name, &mut column)?;
    }
    measure_partition_repair(options, &mut column)?;
    sheet.columns.push(("chinwag", column));
    for differ in &options.differ {
        sheet.target(
            format!("by_log_differ_{differ}_times_ideal_and_64_bytes"),
            Statistic::Median,
            Bound::AtMost,
            1.10,
        );
        sheet.target(
            format!("by_cells_differ_{differ}_times_ideal_bytes"),
            Statistic::Median,
            Bound::AtMost,
            1.6,
        );
    }
    sheet.target("heal_exchanges_per_node", Statistic::Median, Bound::AtMost, 3.0);
    sheet.target("heal_times_ideal_bytes", Statistic::Median, Bound::AtMost, 1.2);
    Ok(sheet)
}

/// Two replicas in contact, one of which has more writes. They reconcile with log entries, or by state transfer if there
/// is no log.
fn measure_two_replicas(
    options: &Options,
    in_log: bool,
    name: &str,
    column: &mut SystemFigures,
) -> Result<()> {
    let writers = 16;
    let mut workload = Workload::new(writers, options.cells, options.value_bytes);
    let log_bytes_max = if in_log { usize::MAX } else { 0 };
    let config = Config { log_bytes_max, ..Config::default() };
    let mut world = synchronised_pair(&mut workload, config, in_log)?;
    for &differ in &options.differ {
        let all = workload.keys();
        let step = (all / differ.max(1)).max(1);
        let entries = workload.write((0..differ).map(|n| n * step % all))?;
        let ideal: usize = entries.iter().map(|entry| workload::ideal_bytes(entry)).sum();
        push_to_second_replica(&mut world, &entries)?;
        world.take_cost_counters();
        let took = world.try_run_until(RECONCILE_TIMEOUT, |world| world.are_equal(0, 1));
        let took = took.with_context(|| format!("{name}: {differ} cells were not reconciled"))?;
        let tally = world.take_cost_counters();
        let sent = tally.bytes() as f64;
        column.one(format!("{name}_differ_{differ}_sent_bytes"), sent);
        column.one(format!("{name}_differ_{differ}_times_ideal_bytes"), sent / ideal as f64);
        column.one(format!("{name}_differ_{differ}_times_ideal_and_64_bytes"), (sent - 64.0) / ideal as f64);
        column.one(format!("{name}_differ_{differ}_took_virtual_ms"), took.as_secs_f64() * 1e3);
        column.one(format!("{name}_differ_{differ}_work_of_both_us"), super::us(tally.work()));
        world.rules.gossip_lane = true;
        world.run(CLOCK_EXCHANGE_TIME);
    }
    Ok(())
}

/// An overlay is split in half, both sides write, and the partition is repaired.
fn measure_partition_repair(options: &Options, column: &mut SystemFigures) -> Result<()> {
    let mut world = World::new(Config::default(), NetworkAndDiskModel::default(), 1);
    for number in 0..options.nodes {
        world.add(workload::replica(number, 1), Recovered::default());
    }
    world.set_members(&[]);
    world.connect_all();
    world.run(CLOCK_EXCHANGE_TIME);
    let boundary = options.nodes / 2;
    world.set_partition(Some(boundary));
    let mut ideal = 0;
    for batch in 0..options.writes / OPS_PER_WRITE {
        for (side, from, of) in [(0, 0, boundary), (1, boundary, options.nodes - boundary)] {
            let set = |n: usize| -> Result<Op> {
                let n = (batch * OPS_PER_WRITE + n) * 2 + side;
                let value = workload::as_value(&workload::value(n, 1, options.value_bytes))?;
                Ok(Op::Set { key: workload::key(1, n)?, value })
            };
            let ops: Vec<Op> = (0..OPS_PER_WRITE).map(set).collect::<Result<_>>()?;
            ideal +=
                ops.iter().map(|op| op.key().as_str().len() + options.value_bytes + DOT_BYTES).sum::<usize>();
            world.write(from + batch % of, ops);
        }
        world.run(Duration::from_millis(20));
    }
    world.run(CLOCK_EXCHANGE_TIME);
    world.take_cost_counters();
    world.set_partition(None);
    let took = world
        .try_run_until(RECONCILE_TIMEOUT, World::all_equal)
        .context("the halves did not become equal")?;
    let tally = world.take_cost_counters();
    // Every member lacks the writes of the other half.
    let ideal = (ideal / 2 * options.nodes) as f64;
    column.one("heal_took_virtual_s", took.as_secs_f64());
    column.one("heal_exchanges_per_node", tally.exchanges.0 as f64 / options.nodes as f64);
    column.one("heal_sent_bytes", tally.bytes() as f64);
    column.one("heal_times_ideal_bytes", tally.bytes() as f64 / ideal);
    column.one("heal_entries_per_node", tally.entries as f64 / options.nodes as f64);
    Ok(())
}

/// The size of a node id, and parts of its generation and counter.
const DOT_BYTES: usize = 44;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reconciling_200_cells_sends_less_than_three_times_their_size() {
        let options = Options { cells: 2_000, differ: vec![10, 200], value_bytes: 64, nodes: 6, writes: 400 };
        let sheet = run(&options).unwrap();
        let systems = sheet.systems();
        let figure = |name: &str| systems["chinwag"][name].as_f64().unwrap();
        for name in ["by_log", "by_cells"] {
            assert!(figure(&format!("{name}_differ_200_times_ideal_bytes")) < 3.0, "{systems:#}");
        }
        assert!(figure("heal_entries_per_node") >= 400.0, "{systems:#}");
    }
}
