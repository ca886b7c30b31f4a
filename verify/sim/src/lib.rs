//! A deterministic simulator: complete overlays in virtual time, on one core, from one seed.
//!
//! A [`plan`] defines a run completely: hosts, network, disks, and each client operation and fault with its
//! time. [`swarm`] draws a plan from a seed. A [`world`] executes it, with the daemon's own `node::Node` on
//! every host, and emits a stream of [`observation`]s. [`checkers`] read that stream and report violations;
//! [`metrics`] are measured from it. [`run`] combines these, [`shrink`] reduces a failing plan, [`script`]
//! plays scenario files, and [`interceptor`] lets tests break a rule to see whether a checker detects it.
//!
//! The method is FoundationDB's (Zhou and others, "FoundationDB: A Distributed Unbundled Transactional Key
//! Value Store", SIGMOD 2021, section 4): real code, a simulated world, one thread, one seed.
//!
//! Everything except the program in `src/tool` is as deterministic as the protocol crates: no clock, no
//! entropy, no I/O.

pub mod checkers;
pub mod interceptor;
pub mod metrics;
pub mod observation;
pub mod plan;
pub mod run;
pub mod script;
pub mod shrink;
pub mod swarm;
pub mod trace;
pub mod world;

#[cfg(test)]
mod tests;
