//! Benchmarks of the replicated state, compared with systems that do the same work.
//!
//! chinwag's replicas are driven by their inputs and outputs only, in virtual time ([`world`]); chitchat through its
//! own server and transport ([`chitchat`]), iroh-gossip through its protocol core (`iroh`). All write the same keys
//! and values ([`workload`]). Computing times are processor time of one thread.
//!
//! Experiments that involve a disk ([`writes`], [`open`], [`churn`], [`large`]) use real processes and wall-clock time.
//!
//! Each experiment is a module with options and a function that fills a [`figures::ExperimentResults`].

pub mod chitchat;
pub mod churn;
pub mod delta;
pub mod figures;
pub mod idle;
#[cfg(feature = "iroh-gossip")]
pub mod iroh;
pub mod join;
pub mod large;
pub mod merge;
pub mod open;
pub mod reconcile;
pub mod rounds;
pub mod spread;
pub mod workload;
pub mod world;
pub mod writes;

use std::time::Duration;

/// Waiting time until replicas have exchanged their clocks.
const CLOCK_EXCHANGE_TIME: Duration = Duration::from_secs(4);

fn us(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}
