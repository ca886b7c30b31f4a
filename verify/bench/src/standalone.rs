//! A single real daemon as a process, without other members, in a given data directory. It can be killed and restarted.

use crate::http::{Connections, Endpoint};
use crate::processes::Binaries;
use anyhow::{Context as _, Result, bail, ensure};
use chinwag_api::runtime::{RUNTIME_DIR_ENV, Runtime};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Start-up time limit.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Interval at which the daemon's socket is looked for.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A daemon process without peers, which is killed when this is dropped.
#[derive(Debug)]
pub struct Standalone {
    binaries: Binaries,
    data: PathBuf,
    flags: Vec<String>,
    child: Child,
    runtime: Runtime,
    /// Must be dropped last.
    sockets: TempDir,
}

impl Standalone {
    /// Starts a daemon with its data in `data` and these additional flags, without waiting for it.
    ///
    /// # Errors
    /// If the daemon's process can't be started.
    pub fn start(binaries: &Binaries, data: &Path, flags: &[String]) -> Result<Self> {
        // A short path, because it contains a socket.
        let sockets = tempfile::Builder::new().prefix("cw-bench-").tempdir_in("/tmp");
        let sockets = sockets.context("cannot make a directory in /tmp")?;
        let runtime = Runtime::at(sockets.path().join("run"));
        runtime.create()?;
        let child = spawn(binaries, data, flags, &sockets)?;
        let (binaries, data, flags) = (binaries.clone(), data.to_owned(), flags.to_vec());
        Ok(Standalone { binaries, data, flags, child, runtime, sockets })
    }

    /// The daemon's process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The daemon's data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Waits until the daemon's API socket exists, and returns a pool of connections to it.
    ///
    /// # Errors
    /// If the daemon exits, or exceeds the start-up time limit.
    pub async fn connections(&mut self) -> Result<Connections> {
        let begun = Instant::now();
        loop {
            if let Some(entry) = self.runtime.entry_of(self.pid())? {
                return Ok(Connections::to(Endpoint::Unix(entry.socket)));
            }
            if let Some(status) = self.child.try_wait()? {
                bail!("the daemon ended at once: {status}");
            }
            ensure!(begun.elapsed() < TIMEOUT, "the daemon does not answer");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Kills the daemon with `SIGKILL`, and waits for the process to end.
    pub fn kill_9(&mut self) {
        // `kill` and `wait` fail only if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Restarts the daemon, without waiting until it is ready.
    ///
    /// # Errors
    /// If the daemon's process can't be started.
    pub fn restart(&mut self) -> Result<()> {
        self.kill_9();
        self.child = spawn(&self.binaries, &self.data, &self.flags, &self.sockets)?;
        Ok(())
    }
}

impl Drop for Standalone {
    fn drop(&mut self) {
        self.kill_9();
    }
}

fn spawn(binaries: &Binaries, data: &Path, flags: &[String], sockets: &TempDir) -> Result<Child> {
    let mut command = binaries.daemon();
    command.env_clear().env("HOME", sockets.path()).env(RUNTIME_DIR_ENV, sockets.path().join("run"));
    command.args(["--name", "standalone", "--init", "bench", "--listen", "127.0.0.1:0", "--mdns=off"]);
    command.args(["--log", "error", "--stop-on-stdin-close", "--data"]).arg(data).args(flags);
    command.stdin(Stdio::piped()).stdout(Stdio::null());
    command.spawn().context("cannot start chinwag")
}
