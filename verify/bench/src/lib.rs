//! What the benchmarks share, and the systems that they compare.
//! `README.md` explains what each program measures.
//!
//! - [`latency`], [`load`], [`cost`], [`ping`]: measurements; [`figures`], [`summary`], [`machine`],
//!   [`report`]: output.
//! - [`program`], [`http`], [`scratch`]: real processes and their directories.
//! - [`membership`], [`spread`]: overlays in virtual time, on one simulated [`network`].
//! - [`ours`], [`kad`]: the two systems of `dht`; [`hung`]: their hanging members.
//! - [`wire`]: a network with a delay; [`link`]: two hosts with a slow link; [`packets`]: the delay of both.

pub mod cost;
#[cfg(feature = "in-process")]
mod embedded;
pub mod figures;
pub mod http;
#[cfg(feature = "in-process")]
pub mod hung;
#[cfg(feature = "in-process")]
pub mod kad;
pub mod lan;
pub mod latency;
pub mod link;
pub mod load;
pub mod machine;
#[cfg(feature = "in-process")]
pub mod membership;
pub mod network;
#[cfg(feature = "in-process")]
pub mod ours;
pub mod packets;
pub mod ping;
pub mod program;
pub mod report;
pub mod scratch;
#[cfg(feature = "in-process")]
pub mod spread;
pub mod summary;
pub mod wire;
