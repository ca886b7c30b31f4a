//! Anti-entropy alone: all pushes, acknowledgements and summaries are lost. Counts the rounds until a write has reached
//! all members.
//!
//! In a round each member starts one exchange. Members start their rounds at different times, and the interval varies
//! by a fifth, so rounds are measured as time in units of [`Config::round`].

use super::figures::{Bound, ExperimentResults, Statistic, SystemFigures};
use super::spread::connect;
use super::workload;
use super::world::{NetworkAndDiskModel, World};
use crate::report::note;
use anyhow::{Result, ensure};
use chinwag_crdt::Op;
use chinwag_gossip::{Config, Recovered};
use chinwag_world::World as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use std::time::Duration;

/// A write that takes longer counts as not delivered.
const LIMIT_ROUNDS: u32 = 60;
/// Rounds until new members have exchanged their clocks, and until exchanges without result are forgotten.
const SETTLE_ROUNDS: u32 = 20;
/// Size of the value in bytes.
const VALUE_BYTES: usize = 64;

/// Parameters.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of members.
    pub nodes: usize,
    /// Number of overlays, each with its own seed.
    pub seeds: usize,
    /// Number of writes in each, one after the other, each by another member.
    pub writes: usize,
}

/// Runs the experiment.
///
/// # Errors
/// If no write is delivered.
pub fn run(options: &Options) -> Result<ExperimentResults> {
    let config = Config::default();
    let mut column = SystemFigures::default();
    let mut runs = Runs::default();
    for seed in 1..=options.seeds {
        note(&format!("overlay {seed} of {} ...", options.seeds));
        measure_one_overlay(options, &config, seed as u64, &mut runs)?;
    }
    let all = (options.seeds * options.writes) as f64;
    ensure!(!runs.rounds.is_empty(), "no write has reached everybody within {LIMIT_ROUNDS} rounds");
    column.one("delivered_ratio", runs.rounds.len() as f64 / all);
    column.spread("all_have_it_rounds", runs.rounds);
    column.spread("half_have_it_rounds", runs.half);
    column.spread("exchanges_per_node_and_round", runs.exchanges);
    let mut sheet = ExperimentResults {
        details: vec![
            ("nodes", json!(options.nodes)),
            ("seeds", json!(options.seeds)),
            ("writes_each", json!(options.writes)),
            ("runs", json!(all)),
            ("round_ms", json!(config.round.as_millis() as u64)),
            ("latency_ms", json!([10, 50])),
        ],
        columns: vec![("chinwag", column)],
        ..ExperimentResults::default()
    };
    sheet.target("all_have_it_rounds", Statistic::P99, Bound::AtMost, 13.0);
    sheet.target("delivered_ratio", Statistic::Median, Bound::AtLeast, 1.0);
    Ok(sheet)
}

#[derive(Debug, Default)]
struct Runs {
    rounds: Vec<f64>,
    half: Vec<f64>,
    exchanges: Vec<f64>,
}

fn measure_one_overlay(options: &Options, config: &Config, seed: u64, runs: &mut Runs) -> Result<()> {
    let rules = NetworkAndDiskModel {
        latency_us: 10_000..50_000,
        gossip_lane: false,
        ..NetworkAndDiskModel::default()
    };
    let mut world = World::new(config.clone(), rules, seed);
    for number in 0..options.nodes {
        world.add(workload::replica(number, 1), Recovered::default());
    }
    world.set_members(&[]);
    connect(&mut world, options.nodes, seed);
    world.watches = true;
    world.run(config.round * SETTLE_ROUNDS);
    let mut rng = ChaCha8Rng::seed_from_u64(seed ^ 0x5eed);
    for number in 0..options.writes {
        // A random point within a round of the writer.
        world.run(config.round.mul_f64(rng.random_range(1.0..2.0)));
        let writer = rng.random_range(0..options.nodes);
        let value = workload::as_value(&workload::value(number, 1, VALUE_BYTES))?;
        world.applied.clear();
        world.take_cost_counters();
        let begun = world.now();
        world.write(writer, vec![Op::Set { key: workload::key(1, number)?, value }]);
        let has_all = |world: &World| world.applied.values().any(|at| at.len() == options.nodes);
        let Some(took) = world.try_run_until(config.round * LIMIT_ROUNDS, has_all) else { continue };
        let in_rounds = |time: Duration| time.as_secs_f64() / config.round.as_secs_f64();
        let mut times: Vec<f64> = world
            .applied
            .values()
            .filter(|at| at.len() == options.nodes)
            .flatten()
            .map(|(_, at)| in_rounds(at.since(begun)))
            .collect();
        times.sort_by(f64::total_cmp);
        runs.rounds.push(in_rounds(took));
        runs.half.push(times[options.nodes / 2]);
        let exchanges = world.take_cost_counters().exchanges.0 as f64;
        runs.exchanges.push(exchanges / options.nodes as f64 / in_rounds(took));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anti_entropy_alone_reaches_64_members_in_2_to_20_rounds() {
        let sheet = run(&Options { nodes: 64, seeds: 2, writes: 3 }).unwrap();
        let systems = sheet.systems();
        let chinwag = &systems["chinwag"];
        assert_eq!(chinwag["delivered_ratio"], 1, "{systems:#}");
        let rounds = chinwag["all_have_it_rounds"]["median"].as_f64().unwrap();
        assert!((2.0..20.0).contains(&rounds), "{systems:#}");
        assert!(chinwag["half_have_it_rounds"]["median"].as_f64().unwrap() < rounds, "{systems:#}");
    }
}
