//! One write: the time until all members have it, and the number of copies sent.
//!
//! Up to [`MESH_MAX`] members form a full mesh, as in a daemon's overlay; in larger overlays each is connected to some
//! random others, about as many as membership keeps. Each link has a constant latency. Disks take no time, so that only
//! the network is measured. The first writes form the tree and aren't counted.

use super::figures::{Bound, ExperimentResults, Statistic, SystemFigures};
use super::workload;
use super::world::{NetworkAndDiskModel, World};
use anyhow::{Context as _, Result};
use chinwag_crdt::Op;
use chinwag_gossip::{Config, Recovered};
use chinwag_world::World as _;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

/// Members beyond which connections are bounded.
const MESH_MAX: usize = 64;
/// Connections that each member of a larger overlay opens.
const DIALS_PER_MEMBER: usize = 12;
/// A write that takes longer counts as not delivered.
pub(super) const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two writes, in which announcements and summaries are exchanged.
pub(super) const WRITE_GAP: Duration = Duration::from_secs(3);
/// Unmeasured broadcasts at the start; each prunes redundant links.
pub(super) const WARM_UP_BROADCASTS: usize = 20;
/// Size of the value in bytes.
pub(super) const VALUE_BYTES: usize = 64;

/// Parameters.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of members.
    pub nodes: usize,
    /// Number of writes, one after the other, each by another member.
    pub writes: usize,
    /// Share of lost packets. They are sent again, and delay the frames behind them.
    pub loss: f64,
    /// Whether iroh-gossip is measured too, if the feature `iroh-gossip` is on.
    pub iroh_gossip: bool,
}

/// Runs the experiment.
///
/// # Errors
/// If the members don't converge before the first loss.
pub fn run(options: &Options) -> Result<ExperimentResults> {
    let mut sheet = ExperimentResults {
        details: vec![
            ("nodes", json!(options.nodes)),
            ("writes", json!(options.writes)),
            ("loss", json!(options.loss)),
            ("latency_ms", json!([10, 50])),
        ],
        ..ExperimentResults::default()
    };
    sheet.columns.push(("chinwag", measure_chinwag(options)?));
    #[cfg(feature = "iroh-gossip")]
    if options.iroh_gossip {
        sheet.columns.push(("iroh_gossip", super::iroh::column(options)?));
    }
    sheet.target("delivered_ratio", Statistic::Median, Bound::AtLeast, 1.0);
    if options.loss == 0.0 {
        sheet.target("all_have_it_ms", Statistic::Median, Bound::AtMost, 250.0);
        sheet.target("duplicates_per_message", Statistic::Median, Bound::AtMost, 0.05);
    }
    Ok(sheet)
}

/// Measurements of several writes.
#[derive(Debug, Default)]
pub(super) struct Spread {
    half: Vec<f64>,
    all: Vec<f64>,
    duplicates: Vec<f64>,
    bytes: Vec<f64>,
}

impl Spread {
    /// Records a delivered write: its arrival times, the number of received copies, and the bytes sent until the
    /// overlay was idle again.
    pub(super) fn count(&mut self, mut times_ms: Vec<f64>, received: u64, bytes: u64) {
        times_ms.sort_by(f64::total_cmp);
        let nodes = times_ms.len();
        self.half.push(times_ms[nodes / 2]);
        self.all.push(times_ms[nodes - 1]);
        let needed = (nodes - 1) as f64;
        self.duplicates.push((received as f64 - needed) / needed);
        self.bytes.push(bytes as f64 / nodes as f64);
    }

    /// The figures of `writes` writes, some of which may not have been delivered.
    pub(super) fn column(self, writes: usize) -> SystemFigures {
        let mut column = SystemFigures::default();
        column.one("delivered_ratio", self.all.len() as f64 / writes as f64);
        column.spread("half_have_it_ms", self.half);
        column.spread("all_have_it_ms", self.all);
        column.spread("duplicates_per_message", self.duplicates);
        column.spread("bytes_per_node_until_calm", self.bytes);
        column
    }
}

/// Connects each member to several random others.
pub(super) fn connect(world: &mut World, nodes: usize, seed: u64) {
    if nodes <= MESH_MAX {
        return world.connect_all();
    }
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut links = BTreeSet::new();
    for a in 0..nodes {
        let mut others: Vec<usize> = (0..nodes).filter(|b| *b != a).collect();
        let (chosen, _) = others.partial_shuffle(&mut rng, DIALS_PER_MEMBER);
        // A ring guarantees that the graph is connected.
        links.extend(chosen.iter().copied().chain([(a + 1) % nodes]).map(|b| (a.min(b), a.max(b))));
    }
    for (a, b) in links {
        world.connect(a, b);
    }
}

fn measure_chinwag(options: &Options) -> Result<SystemFigures> {
    let rules = NetworkAndDiskModel {
        latency_us: 10_000..50_000,
        links: true,
        loss: options.loss,
        ..NetworkAndDiskModel::default()
    };
    let mut world = World::new(Config::default(), rules, 1);
    for number in 0..options.nodes {
        world.add(workload::replica(number, 1), Recovered::default());
    }
    world.set_members(&[]);
    connect(&mut world, options.nodes, 1);
    world.watches = true;
    world.run(WRITE_GAP);
    let mut rng = ChaCha8Rng::seed_from_u64(2);
    let mut spread = Spread::default();
    for number in 0..WARM_UP_BROADCASTS + options.writes {
        let writer = rng.random_range(0..options.nodes);
        let value = workload::as_value(&workload::value(number, 1, VALUE_BYTES))?;
        world.take_cost_counters();
        let begun = world.now();
        world.applied.clear();
        world.write(writer, vec![Op::Set { key: workload::key(1, number)?, value }]);
        let has_all = |world: &World| world.applied.values().any(|at| at.len() == options.nodes);
        let has_come = world.try_run_until(DELIVERY_TIMEOUT, has_all).is_some();
        if number < WARM_UP_BROADCASTS {
            world.run(WRITE_GAP);
        }
        if !has_come || number < WARM_UP_BROADCASTS {
            continue;
        }
        let arrivals =
            world.applied.values().find(|at| at.len() == options.nodes).context("it has arrived")?;
        let times = arrivals.iter().map(|(_, at)| at.since(begun).as_secs_f64() * 1e3).collect();
        world.run(WRITE_GAP);
        let tally = world.take_cost_counters();
        spread.count(times, tally.entries, tally.bytes());
    }
    Ok(spread.column(options.writes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_reaches_all_members_in_full_partial_and_lossy_meshes() {
        for (nodes, loss) in [(8, 0.0), (200, 0.0), (8, 0.1)] {
            let sheet = run(&Options { nodes, writes: 2, loss, iroh_gossip: false }).unwrap();
            let systems = sheet.systems();
            assert_eq!(systems["chinwag"]["delivered_ratio"], 1, "{systems:#}");
            assert!(systems["chinwag"]["all_have_it_ms"]["median"].as_f64().unwrap() >= 10.0, "{systems:#}");
        }
    }
}
