//! The cost of finding a difference: computing time and bytes sent.
//!
//! Two replicas hold all keys and have exchanged their clocks. Then other members write to some keys, and only the
//! second replica receives these writes. The computing time covers comparing and sending clocks, finding the missing
//! entries and collecting them, but not applying them.

use super::chitchat::{ON_REQUEST_INTERVAL, Pair};
use super::figures::{Bound, ExperimentResults, Statistic, SystemFigures};
use super::workload::{self, Workload};
use super::world::{NetworkAndDiskModel, World, phantoms};
use super::{CLOCK_EXCHANGE_TIME, us};
use anyhow::{Context as _, Result, ensure};
use chinwag_base::Lane;
use chinwag_gossip::{Config, Input, Message, Recovered};
use chinwag_world::World as _;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// Inputs of a replica during an exchange, before it applies entries.
const DIFF_INPUTS: [&str; 9] =
    ["compare", "same", "report", "want-clock", "want", "open", "cells", "next-slice", "tick"];
/// Entries per push.
const ENTRIES_PER_PUSH: usize = 200;
/// A longer exchange isn't counted.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(120);

/// Parameters.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of writing nodes.
    pub writers: usize,
    /// Number of keys per node.
    pub keys: usize,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// Numbers of differing keys, measured one after the other.
    pub differ: Vec<usize>,
    /// Runs for each number; fewer for large ones.
    pub runs: usize,
    /// Whether chitchat is measured too.
    pub chitchat: bool,
}

/// Runs the experiment.
///
/// # Errors
/// If the replicas don't converge.
pub fn run(options: &Options) -> Result<ExperimentResults> {
    let mut sheet = ExperimentResults {
        details: vec![
            ("writers", json!(options.writers)),
            ("keys", json!(options.writers * options.keys)),
            ("value_bytes", json!(options.value_bytes)),
            ("runs", json!(options.runs)),
        ],
        ..ExperimentResults::default()
    };
    sheet.columns.push(("chinwag", measure_chinwag(options)?));
    if options.chitchat {
        sheet.columns.push(("chitchat", measure_chitchat(options)?));
    }
    for differ in &options.differ {
        if *differ == 160 {
            sheet.target("differ_160_compute_us", Statistic::Median, Bound::AtMost, 20.0);
        }
    }
    Ok(sheet)
}

fn run_count(options: &Options, differ: usize) -> usize {
    /// Limit for the total number of written keys, so that no difference takes minutes.
    const WRITES_MAX: usize = 200_000;
    options.runs.min(WRITES_MAX / differ.max(1)).max(1)
}

/// Two replicas that have all keys and have exchanged their clocks. Only the second receives the writes of phantoms
/// (members that aren't simulated).
pub(super) fn synchronised_pair(workload: &mut Workload, config: Config, in_log: bool) -> Result<World> {
    let base = workload.write(0..workload.keys())?;
    workload.next_generation();
    let rules = NetworkAndDiskModel { timed: true, ..NetworkAndDiskModel::default() };
    let mut world = World::new(config, rules, 1);
    let recovered = if in_log {
        let rows = workload::log(&base);
        Recovered { rows, ..Recovered::default() }
    } else {
        let whole = workload::replica_of(workload::replica(9_999, 1), &base);
        Recovered { checkpoint: workload::checkpoint(&whole), ..Recovered::default() }
    };
    world.add(workload::replica(10_000, 1), recovered.clone());
    world.add(workload::replica(10_001, 1), recovered);
    let writers = phantoms(workload.writers());
    world.set_members(&writers);
    world.connect(0, 1);
    for peer in writers {
        world.handle(1, Input::PeerUp { peer, role: chinwag_base::Role::Member });
    }
    world.run(CLOCK_EXCHANGE_TIME);
    ensure!(world.are_equal(0, 1), "the two replicas begin with the same");
    Ok(world)
}

/// Pushes the writes of phantoms (members that aren't simulated) to the second replica only.
pub(super) fn push_to_second_replica(world: &mut World, entries: &[Arc<chinwag_crdt::Entry>]) -> Result<()> {
    world.rules.gossip_lane = false;
    let mut by_writer: std::collections::BTreeMap<_, Vec<_>> = std::collections::BTreeMap::new();
    for entry in entries {
        by_writer.entry(entry.dot.replica.node).or_default().push(entry.clone());
    }
    let before = world.gossip(1).replica().clock().clone();
    for (from, entries) in by_writer {
        for entries in entries.chunks(ENTRIES_PER_PUSH) {
            let message = Message::Push { bundles: workload::signer().sign(entries) };
            debug_assert_eq!(message.lane(), Lane::Gossip);
            world.handle(1, Input::Message { from, message });
            // The disk takes no time, but its answer is a separate event.
            world.run(Duration::ZERO);
        }
    }
    let came = world.gossip(1).replica().clock().count_minus(&before);
    ensure!(came == entries.len() as u64, "{came} of {} writes arrived", entries.len());
    Ok(())
}

fn measure_chinwag(options: &Options) -> Result<SystemFigures> {
    let mut workload = Workload::new(options.writers, options.writers * options.keys, options.value_bytes);
    let mut world = synchronised_pair(&mut workload, Config::default(), true)?;
    let mut column = SystemFigures::default();
    for &differ in &options.differ {
        let (mut compute, mut bytes, mut over, mut apply, mut codec) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for run in 0..run_count(options, differ) {
            let all = workload.keys();
            let step = (all / differ.max(1)).max(1);
            let entries = workload.write((0..differ).map(|n| (n * step + run) % all))?;
            let ideal: usize = entries.iter().map(|entry| workload::ideal_bytes(entry)).sum();
            push_to_second_replica(&mut world, &entries)?;
            world.take_cost_counters();
            let came = world.try_run_until(EXCHANGE_TIMEOUT, |world| world.are_equal(0, 1));
            came.with_context(|| format!("{differ} keys were not reconciled within {EXCHANGE_TIMEOUT:?}"))?;
            let tally = world.take_cost_counters();
            let computing = tally.handled(&DIFF_INPUTS);
            compute.push(us(computing));
            apply.push(us(tally.work().saturating_sub(computing + tally.codec)));
            codec.push(us(tally.codec));
            bytes.push(tally.bytes() as f64);
            over.push(tally.bytes() as f64 / ideal as f64);
            world.rules.gossip_lane = true;
            world.run(CLOCK_EXCHANGE_TIME);
        }
        column.spread(format!("differ_{differ}_compute_us"), compute);
        column.spread(format!("differ_{differ}_apply_us"), apply);
        column.spread(format!("differ_{differ}_codec_us"), codec);
        column.spread(format!("differ_{differ}_sent_bytes"), bytes);
        column.spread(format!("differ_{differ}_times_ideal_bytes"), over);
    }
    Ok(column)
}

fn measure_chitchat(options: &Options) -> Result<SystemFigures> {
    let workload = Workload::new(options.writers, options.writers * options.keys, options.value_bytes);
    let mut column = SystemFigures::default();
    for &differ in &options.differ {
        let mut pair = Pair::new(ON_REQUEST_INTERVAL, 1_000..50_000, 1)?;
        let step = (workload.keys() / differ.max(1)).max(1);
        let newer: Vec<usize> = (0..differ).map(|n| n * step % workload.keys()).collect();
        pair.fill(0, &workload, options.value_bytes, &[]);
        pair.fill(1, &workload, options.value_bytes, &newer);
        let mut compute = Vec::new();
        for _ in 0..run_count(options, differ) {
            pair.exchange(false)?;
        }
        let tally = pair.take_cost_counters();
        compute.extend(tally.answering.get("syn_ack").into_iter().flatten().map(|time| us(*time)));
        // chitchat sends one datagram per exchange; the rest takes further exchanges.
        let mut exchanges = 0;
        while !pair.are_equal(options.writers) {
            pair.exchange(true)?;
            exchanges += 1;
            ensure!(exchanges < 1_000, "chitchat did not reconcile {differ} keys in {exchanges} exchanges");
        }
        let tally = pair.take_cost_counters();
        column.spread(format!("differ_{differ}_compute_us"), compute);
        column.one(format!("differ_{differ}_sent_bytes"), tally.bytes() as f64);
        column.one(format!("differ_{differ}_exchanges"), f64::from(exchanges));
        column.one(format!("differ_{differ}_all_exchanges_work_us"), us(tally.work()));
    }
    Ok(column)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chinwag_and_chitchat_report_the_cost_of_finding_differing_keys() {
        let options =
            Options { writers: 4, keys: 100, value_bytes: 32, differ: vec![8, 400], runs: 2, chitchat: true };
        let sheet = run(&options).unwrap();
        let systems = sheet.systems();
        for system in ["chinwag", "chitchat"] {
            for differ in [8, 400] {
                let time = &systems[system][format!("differ_{differ}_compute_us")]["median"];
                assert!(time.as_f64().unwrap() > 0.0, "{systems:#}");
            }
        }
        // Names and common prefixes of keys are sent once; values, half of the size, aren't compressed.
        let times = systems["chinwag"]["differ_400_times_ideal_bytes"]["median"].as_f64().unwrap();
        assert!((0.3..1.1).contains(&times), "{times}");
    }
}
