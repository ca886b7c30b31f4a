//! The data directory and the files in it.

pub(crate) mod ages;
pub(crate) mod convert;
pub mod data_dir;
pub(crate) mod dht;
pub(crate) mod disk;
pub(crate) mod export;
pub(crate) mod format;
pub(crate) mod members;
pub(crate) mod missing;
pub(crate) mod past;
pub(crate) mod repair;
pub(crate) mod state;
pub mod undo;
pub(crate) mod unsent;

use std::path::{Path, PathBuf};

/// The paths in `dir` whose names have this prefix and suffix, sorted. Empty if `dir` can't be read.
pub(crate) fn matching_paths(dir: &Path, prefix: &str, suffix: &str) -> Vec<PathBuf> {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    let mut names: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.retain(|name| name.starts_with(prefix) && name.ends_with(suffix));
    names.sort();
    names.iter().map(|name| dir.join(name)).collect()
}
