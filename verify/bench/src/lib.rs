//! Benchmarks: cost and speed of chinwag, compared with other systems that do the same work in the same run.
//!
//! A figure from one machine on one day says little; a ratio between two systems that shared the machine, the minute
//! and the network says more. So each program measures chinwag *and* a reference: stock libp2p Kademlia, a bare redb
//! commit, a bare `fsync`, a TCP echo, a process that does nothing. `README.md` explains what each program measures,
//! and the limits of its figures.
//!
//! - [`latency`], [`load`], [`cost`]: basic measurements.
//! - [`wire`]: a network with a delay, using the kernel's own TCP.
//! - [`kad`], [`ours`], [`hung`]: the two systems of `dht`, and hanging members of either.
//! - [`processes`]: real daemons as processes, for `cli`; [`agents`]: daemons and serf's agents, for `daily`.
//! - [`membership`]: overlays of three systems in virtual time, on one network.
//! - [`standalone`], [`etcd`], [`sqlite`], [`disk`]: targets of durable writes; [`http`]: client for servers; [`metrics`],
//!   [`fsyncs`]: counters of a daemon.
//! - [`state`]: replicated state, compared with other systems.
//! - [`machine`], [`report`]: output.

pub mod agents;
pub mod cost;
#[cfg(feature = "in-process")]
pub mod disk;
pub mod etcd;
pub mod fsyncs;
pub mod http;
#[cfg(feature = "in-process")]
pub mod hung;
#[cfg(feature = "in-process")]
pub mod kad;
pub mod latency;
pub mod load;
pub mod machine;
#[cfg(feature = "in-process")]
pub mod membership;
pub mod metrics;
#[cfg(feature = "in-process")]
pub mod ours;
pub mod ping;
pub mod processes;
pub mod report;
pub mod scratch;
#[cfg(feature = "in-process")]
pub mod sqlite;
pub mod standalone;
#[cfg(feature = "in-process")]
pub mod state;
#[cfg(feature = "in-process")]
pub mod wire;
