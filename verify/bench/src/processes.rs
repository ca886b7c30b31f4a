//! Real daemons as processes, with the release binaries.

use anyhow::{Context as _, Result, bail, ensure};
use chinwag_api::Client;
use chinwag_api::runtime::{RUNTIME_DIR_ENV, Runtime};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};
use tempfile::TempDir;

/// The output directory of `cargo build --release`, relative to this crate.
const RELEASE_DIR: &str = "../../target/release";
/// Time limit for the start, and for convergence.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for leaving, after which the process is killed.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which starting and stopping daemons are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Names of the daemons.
const DAEMON_NAMES: [&str; 5] = ["alpha", "beta", "gamma", "delta", "epsilon"];

/// The path of `chinwag`.
#[derive(Debug, Clone)]
pub struct Binaries {
    chinwag: PathBuf,
}

impl Binaries {
    /// Finds the program in `dir`, or in the repository's release build.
    ///
    /// # Errors
    /// If the program doesn't exist.
    pub fn find(dir: Option<&Path>) -> Result<Self> {
        let built = Path::new(env!("CARGO_MANIFEST_DIR")).join(RELEASE_DIR);
        let dir = dir.unwrap_or(&built);
        let find = |name: &str| {
            let path = dir.join(name);
            let help = "try: cargo build --release (in the repository), or --bin-dir DIR";
            path.canonicalize().with_context(|| format!("there is no {}; {help}", path.display()))
        };
        Ok(Binaries { chinwag: find("chinwag")? })
    }

    /// The command-line program.
    pub fn chinwag(&self) -> Command {
        Command::new(&self.chinwag)
    }

    /// The command `chinwag daemon`.
    pub fn daemon(&self) -> Command {
        let mut command = self.chinwag();
        command.arg("daemon");
        command
    }

    /// Age of the binaries, to reveal measurements of an outdated build.
    pub fn age(&self) -> Option<Duration> {
        let modified = self.chinwag.metadata().and_then(|of| of.modified()).ok()?;
        SystemTime::now().duration_since(modified).ok()
    }
}

/// An overlay of real daemons on loopback, which are stopped when this is dropped.
#[derive(Debug)]
pub struct ProcessOverlay {
    binaries: Binaries,
    daemons: Vec<DaemonProcess>,
    /// Must be dropped last.
    dir: TempDir,
}

/// A running daemon process.
#[derive(Debug)]
pub struct DaemonProcess {
    /// The daemon's member name.
    pub name: &'static str,
    /// A client of the daemon's API.
    pub client: Client,
    child: Child,
}

impl DaemonProcess {
    /// The daemon's process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl ProcessOverlay {
    /// Starts `count` daemons with default settings and little logging, and waits until all see each other.
    ///
    /// # Errors
    /// If a daemon doesn't start, or they don't converge.
    pub async fn start(binaries: Binaries, count: usize) -> Result<Self> {
        ensure!((1..=DAEMON_NAMES.len()).contains(&count), "1 to {} daemons", DAEMON_NAMES.len());
        // A short path, because it contains sockets.
        let dir = tempfile::Builder::new().prefix("cw-bench-").tempdir_in("/tmp");
        let dir = dir.context("cannot make a directory in /tmp")?;
        let runtime = Runtime::at(dir.path().join("run"));
        runtime.create()?;
        let mut lab = ProcessOverlay { binaries, daemons: Vec::new(), dir };
        lab.init_overlay()?;
        for name in &DAEMON_NAMES[..count] {
            let invite = match lab.daemons.first() {
                Some(first) => Some(first.client.invite(&Default::default()).await?.token),
                None => None,
            };
            let child = lab.spawn(name, invite.as_deref())?;
            let client = Client::new("/");
            lab.daemons.push(DaemonProcess { name, client, child });
            lab.await_newest_daemon(&runtime).await?;
        }
        lab.wait_converged().await?;
        Ok(lab)
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().env("HOME", self.dir.path()).env(RUNTIME_DIR_ENV, self.dir.path().join("run"));
        command.current_dir(self.dir.path());
        command
    }

    fn init_overlay(&self) -> Result<()> {
        let mut command = self.chinwag();
        command.args(["init", "bench", "--no-start", "--data"]).arg(self.dir.path().join(DAEMON_NAMES[0]));
        let output = command.output().context("cannot run chinwag init")?;
        ensure!(output.status.success(), "chinwag init: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    }

    fn spawn(&self, name: &str, invite: Option<&str>) -> Result<Child> {
        let mut command = self.chinwag();
        command.arg("daemon");
        command.args(["--name", name, "--listen", "127.0.0.1:0", "--log", "error", "--stop-on-stdin-close"]);
        command.arg("--data").arg(self.dir.path().join(name));
        if let Some(invite) = invite {
            command.args(["--join", invite]);
        }
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        command.spawn().with_context(|| format!("cannot start {name}"))
    }

    async fn await_newest_daemon(&mut self, runtime: &Runtime) -> Result<()> {
        let Some(daemon) = self.daemons.last_mut() else { return Ok(()) };
        let begun = Instant::now();
        loop {
            if let Some(entry) = runtime.entry_of(daemon.pid())? {
                daemon.client = Client::new(entry.socket);
                return Ok(());
            }
            if let Some(status) = daemon.child.try_wait()? {
                bail!("{} ended at once: {status}", daemon.name);
            }
            ensure!(begun.elapsed() < TIMEOUT, "{} does not answer", daemon.name);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn wait_converged(&self) -> Result<()> {
        let (begun, all) = (Instant::now(), self.daemons.len() as u64);
        for daemon in &self.daemons {
            while daemon.client.status().await?.members.alive != all {
                ensure!(begun.elapsed() < TIMEOUT, "{} does not see all", daemon.name);
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// The daemons.
    pub fn daemons(&self) -> &[DaemonProcess] {
        &self.daemons
    }

    /// A command for the CLI, configured to find these daemons.
    pub fn chinwag(&self) -> Command {
        self.command(&self.binaries.chinwag)
    }
}

impl Drop for ProcessOverlay {
    fn drop(&mut self) {
        // Each daemon leaves when its standard input closes.
        for daemon in &mut self.daemons {
            drop(daemon.child.stdin.take());
        }
        let begun = Instant::now();
        for daemon in &mut self.daemons {
            while matches!(daemon.child.try_wait(), Ok(None)) && begun.elapsed() < LEAVE_TIMEOUT {
                std::thread::sleep(POLL_INTERVAL);
            }
            // `kill` and `wait` fail only if the process has already ended.
            let _ = daemon.child.kill();
            let _ = daemon.child.wait();
        }
    }
}
