//! A newcomer receives the whole state.

use super::chitchat::Pair;
use super::figures::{Bound, ExperimentResults, Statistic, SystemFigures};
use super::workload::{self, Workload};
use super::world::{NetworkAndDiskModel, World};
use anyhow::{Context as _, Result, ensure};
use chinwag_gossip::{Config, Recovered};
use chinwag_world::World as _;
use serde_json::json;
use std::time::Duration;

/// A longer join isn't counted.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Parameters.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of writing nodes.
    pub writers: usize,
    /// Number of keys per node.
    pub keys: usize,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// Number of runs.
    pub runs: usize,
    /// Commit time in microseconds, uniformly distributed.
    pub fsync_us: std::ops::Range<u64>,
    /// Whether chitchat is measured too.
    pub chitchat: bool,
}

/// Runs the experiment.
///
/// # Errors
/// If the newcomer doesn't receive everything.
pub fn run(options: &Options) -> Result<ExperimentResults> {
    let mut sheet = ExperimentResults {
        details: vec![
            ("writers", json!(options.writers)),
            ("keys", json!(options.writers * options.keys)),
            ("value_bytes", json!(options.value_bytes)),
            ("latency_ms", json!([1, 50])),
            ("fsync_us", json!([options.fsync_us.start, options.fsync_us.end])),
            ("runs", json!(options.runs)),
        ],
        ..ExperimentResults::default()
    };
    let mut column = SystemFigures::default();
    for (prefix, in_log) in [("", false), ("by_log_", true)] {
        measure_chinwag(options, in_log, prefix, &mut column)?;
    }
    sheet.columns.push(("chinwag", column));
    if options.chitchat {
        sheet.columns.push(("chitchat", measure_chitchat(options)?));
    }
    sheet.target("work_of_both_s", Statistic::Median, Bound::AtMost, 1.0);
    Ok(sheet)
}

/// The sender has the state as cells without a log, or the complete log.
fn measure_chinwag(options: &Options, in_log: bool, prefix: &str, column: &mut SystemFigures) -> Result<()> {
    let mut workload = Workload::new(options.writers, options.writers * options.keys, options.value_bytes);
    let base = workload.write(0..workload.keys())?;
    let ideal: usize = base.iter().map(|entry| workload::ideal_bytes(entry)).sum();
    let recovered = if in_log {
        let rows = workload::log(&base);
        Recovered { rows, ..Recovered::default() }
    } else {
        let whole = workload::replica_of(workload::replica(9_999, 1), &base);
        Recovered { checkpoint: workload::checkpoint(&whole), ..Recovered::default() }
    };
    // A log large enough for all entries, or none.
    let config = Config { log_bytes_max: if in_log { usize::MAX } else { 0 }, ..Config::default() };
    let (mut took, mut work, mut ours, mut codec, mut bytes, mut messages) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for run in 0..options.runs {
        let rules = NetworkAndDiskModel {
            timed: true,
            fsync_us: options.fsync_us.clone(),
            ..NetworkAndDiskModel::default()
        };
        let mut world = World::new(config.clone(), rules, run as u64 + 1);
        world.add(workload::replica(10_000, 1), recovered.clone());
        world.add(workload::replica(10_001, 1), Recovered::default());
        world.set_members(&[]);
        world.take_cost_counters();
        world.connect(1, 0);
        let time = world
            .try_run_until(JOIN_TIMEOUT, |world| world.are_equal(0, 1))
            .context("the newcomer did not get all")?;
        ensure!(world.gossip(1).replica().len() == workload.keys(), "the newcomer has all keys");
        let tally = world.take_cost_counters();
        took.push(time.as_secs_f64());
        work.push(tally.work().as_secs_f64());
        let newcomers = tally.handling.iter().filter(|((node, _), _)| *node == 1).map(|(_, time)| *time);
        ours.push(newcomers.sum::<Duration>().as_secs_f64());
        codec.push(tally.codec.as_secs_f64());
        bytes.push(tally.bytes() as f64);
        messages.push(tally.messages() as f64);
    }
    column.spread(format!("{prefix}took_virtual_s"), took);
    column.spread(format!("{prefix}work_of_both_s"), work);
    column.spread(format!("{prefix}work_of_newcomer_without_codec_s"), ours);
    column.spread(format!("{prefix}work_of_codec_s"), codec);
    column.spread(format!("{prefix}times_ideal_bytes"), bytes.iter().map(|b| b / ideal as f64).collect());
    column.spread(format!("{prefix}sent_bytes"), bytes);
    column.spread(format!("{prefix}messages"), messages);
    Ok(())
}

fn measure_chitchat(options: &Options) -> Result<SystemFigures> {
    /// chitchat's default gossip interval.
    const GOSSIP_INTERVAL: Duration = Duration::from_secs(1);
    let workload = Workload::new(options.writers, options.writers * options.keys, options.value_bytes);
    let (mut took, mut work, mut bytes, mut messages) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for run in 0..options.runs {
        let mut pair = Pair::new(GOSSIP_INTERVAL, 1_000..50_000, run as u64 + 1)?;
        pair.fill(0, &workload, options.value_bytes, &[]);
        pair.take_cost_counters();
        let begun = pair.now();
        while pair.known(1, options.writers) < workload.keys() {
            pair.run(Duration::from_millis(20));
            ensure!(
                pair.now() - begun < JOIN_TIMEOUT,
                "chitchat's newcomer did not get all within {JOIN_TIMEOUT:?}"
            );
        }
        let tally = pair.take_cost_counters();
        took.push((pair.now() - begun).as_secs_f64());
        work.push(tally.work().as_secs_f64());
        bytes.push(tally.bytes() as f64);
        messages.push(tally.sent.values().map(|(messages, _)| *messages as f64).sum());
    }
    let mut column = SystemFigures::default();
    column.spread("took_virtual_s", took);
    column.spread("work_of_both_s", work);
    column.spread("sent_bytes", bytes);
    column.spread("messages", messages);
    Ok(column)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_is_measured_by_state_transfer_by_log_replay_and_for_chitchat() {
        let options = Options {
            writers: 4,
            keys: 500,
            value_bytes: 32,
            runs: 1,
            fsync_us: 1_000..4_000,
            chitchat: true,
        };
        let systems = run(&options).unwrap().systems();
        for (system, figure) in [
            ("chinwag", "work_of_both_s"),
            ("chinwag", "by_log_work_of_both_s"),
            ("chitchat", "work_of_both_s"),
            ("chitchat", "took_virtual_s"),
        ] {
            assert!(systems[system][figure]["median"].as_f64().unwrap() > 0.0, "{systems:#}");
        }
    }
}
