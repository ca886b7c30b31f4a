//! The program `chinwag` that `daily` measures.

use anyhow::{Context as _, Result};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

/// The output directory of `cargo build --release`.
const RELEASE_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/release");

#[derive(Debug, Clone)]
pub struct Program(PathBuf);

impl Program {
    /// Finds the program in `dir`, or in the repository's release build.
    pub fn find(dir: Option<&Path>) -> Result<Self> {
        let path = dir.unwrap_or(Path::new(RELEASE_DIR)).join("chinwag");
        let help = "try: cargo build --release (in the repository), or --bin-dir DIR";
        path.canonicalize().map(Program).with_context(|| format!("there is no {}; {help}", path.display()))
    }

    pub fn chinwag(&self) -> Command {
        Command::new(&self.0)
    }

    pub fn daemon(&self) -> Command {
        let mut command = self.chinwag();
        command.arg("daemon");
        command
    }

    /// The time since the program was built, to reveal measurements of an outdated build.
    pub fn age(&self) -> Option<Duration> {
        let modified = self.0.metadata().and_then(|of| of.modified()).ok()?;
        SystemTime::now().duration_since(modified).ok()
    }
}
