//! A daemon's data directory, and the files in it. Begin with [`data_dir::DataDir`], which locks it.
//!
//! | export | stores |
//! |---|---|
//! | [`data_dir`] | the node's key, its credentials and its HTTP tokens |
//! | [`members`] | the members' signed records, and the access list |
//! | [`state`] | the replicated state: a journal, and a redb database with its checkpoints |
//! | [`dht`] | the DHT's records in a second database, and a file for each blob |
//! | [`AgesFile`] | the uptime for which each expiring value has been stored |
//! | [`Past`] | the values that were replaced or deleted |
//! | [`unsent`] | keys as JSON lines, for a later import |
//!
//! # Writes
//!
//! The protocol crates decide what to store, and emit it in batches. [`state::StateStorage`] and
//! [`dht::RecordStorage`] each commit them on a thread of their own, and report the result as an event.
//! So a large file doesn't delay a small write, and no disk delays the membership.
//!
//! # Faults
//!
//! [`mod@format`] migrates the directory of an earlier release. [`missing`] finds lost files, and [`repair`]
//! replaces a damaged database without deleting it. [`salvaged`] keeps what could be read in it until that is
//! restored. [`disk`] gives each error its kind and its hint.

mod ages;
pub mod data_dir;
pub mod dht;
pub mod disk;
pub mod format;
pub mod members;
pub mod missing;
mod past;
pub mod repair;
pub mod salvaged;
pub mod state;
pub mod unsent;

pub use ages::AgesFile;
pub use past::{Arrivals, Past, PastValue, TimedWrite};

use std::path::{Path, PathBuf};

/// The paths in `dir` whose names have this prefix and suffix, sorted. Empty if `dir` can't be read.
pub fn matching_paths(dir: &Path, prefix: &str, suffix: &str) -> Vec<PathBuf> {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    let mut names: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.retain(|name| name.starts_with(prefix) && name.ends_with(suffix));
    names.sort();
    names.iter().map(|name| dir.join(name)).collect()
}
