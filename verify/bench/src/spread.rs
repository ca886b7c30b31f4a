//! One write: the time until all members have it, the number of copies sent, and the bytes.
//!
//! Both systems are driven by their inputs and outputs, in virtual time. Each link has a constant latency.
//! The first writes form iroh-gossip's tree and aren't counted; each further write is one run.

pub mod chinwag;
#[cfg(feature = "iroh-gossip")]
pub mod iroh;

use crate::figures::{Figures, Run};
use crate::summary::{Statistic, Target};
use std::ops::Range;
use std::time::Duration;

/// The one-way latency of a link.
const LATENCY_US: Range<u64> = 10_000..50_000;
/// A write that takes longer counts as not delivered.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two writes, in which announcements and summaries are exchanged.
const WRITE_GAP: Duration = Duration::from_secs(3);
/// Unmeasured broadcasts at the start; in iroh-gossip, each prunes redundant links.
const WARM_UP_BROADCASTS: usize = 20;
const VALUE_BYTES: usize = 64;

#[derive(Debug, Clone)]
pub struct Options {
    pub nodes: usize,
    pub writes: usize,
    /// Share of lost packets. They are sent again, and delay the frames behind them.
    pub loss: f64,
}

/// The targets for chinwag, with their results.
pub fn targets(options: &Options, figures: &Figures) -> Vec<Target> {
    let mut targets = vec![Target::all_complete(figures)];
    if options.loss == 0.0 {
        targets.push(Target::at_most(figures, "all_have_it_ms", Statistic::Median, 250.0));
        // Each of three rings brings a copy, and the writer's own peers get a fourth.
        targets.push(Target::at_most(figures, "duplicates_per_message", Statistic::Median, 2.4));
    }
    targets
}

/// The figures of one write, from its arrival times, the number of received copies, and the bytes sent until
/// the overlay was idle again.
fn run_of_write(nodes: usize, mut arrivals: Vec<Duration>, copies: u64, bytes: u64) -> Run {
    if arrivals.len() < nodes {
        return Run { spreads: Vec::new(), sums: vec![("complete_runs", 0.0)] };
    }
    arrivals.sort();
    let needed = (nodes - 1) as f64;
    Run {
        spreads: vec![
            ("half_have_it_ms", Some(arrivals[nodes / 2].as_secs_f64() * 1e3)),
            ("all_have_it_ms", Some(arrivals[nodes - 1].as_secs_f64() * 1e3)),
            ("duplicates_per_message", Some((copies as f64 - needed) / needed)),
            ("bytes_per_node_until_calm", Some(bytes as f64 / nodes as f64)),
        ],
        sums: vec![("complete_runs", 1.0)],
    }
}
