//! Directories for the files of a measurement.

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use serde::Serialize;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The in-memory file system of Linux.
const MEMORY_DIR: &str = "/dev/shm";

/// Ignored by git, so the keys and databases of an interrupted run can't be committed.
const DISK_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/scratch");

/// The type of file system, which determines the cost of `fsync`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Store {
    /// A real disk.
    Disk,
    /// A file system in memory: `fsync` costs nothing, and nothing is durable.
    Memory,
}

/// Creates a temporary directory that is deleted when this is dropped. It is created in `dir`, if given;
/// otherwise in memory, or for [`Store::Disk`] under `target/`, because `/tmp` is in memory on many machines.
/// Its path may be too long for sockets.
pub fn directory(store: Store, dir: Option<&Path>) -> Result<TempDir> {
    let parent = match (dir, store) {
        (Some(dir), _) => dir.to_owned(),
        (None, Store::Memory) => PathBuf::from(MEMORY_DIR),
        (None, Store::Disk) => {
            std::fs::create_dir_all(DISK_DIR).with_context(|| format!("cannot create {DISK_DIR}"))?;
            PathBuf::from(DISK_DIR)
        }
    };
    let made = tempfile::Builder::new().prefix("cw-bench-").tempdir_in(&parent);
    made.with_context(|| format!("cannot make a directory in {}; try: --dir DIR", parent.display()))
}
