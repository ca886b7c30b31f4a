//! The child process of one daemon in a lab (the local test overlay of `chinwag lab`).

use super::POLL_INTERVAL;
use super::cut::CutDelivery;
use super::dir::LabDir;
use crate::render::text;
use chinwag_api::runtime::{Entry, RUNTIME_DIR_ENV, Runtime};
use chinwag_api::{Client, Failure, Kind};
use chinwag_base::NodeId;
use chinwag_os::process::{self, Signal};
use std::collections::VecDeque;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{ChildStderr, ChildStdin, Command};
use tokio::sync::mpsc;

/// The timeout for a daemon's exit, after which it is killed.
pub(super) const EXIT_TIMEOUT: Duration = Duration::from_secs(3);
/// The most log lines that are queued for printing. Further lines wait in the daemon's pipe.
const LOG_LINES_MAX: usize = 4_096;

/// The settings that all daemons of a lab share.
pub(crate) struct DaemonOptions {
    pub(crate) profile: Option<String>,
    /// The tour needs the default log, whatever the environment says.
    pub(crate) ignores_log_filter: bool,
}

/// A command that runs this program as a part of the lab with this runtime directory.
pub(super) fn program(runtime: &Runtime) -> std::io::Result<Command> {
    let mut command = Command::new(crate::daemon::program()?);
    // The `CHINWAG_*` variables configure the user's own daemon.
    // Only the log filter applies to a lab's daemons too.
    for (variable, _) in std::env::vars_os() {
        if variable.as_encoded_bytes().starts_with(b"CHINWAG_") && variable != "CHINWAG_LOG" {
            command.env_remove(variable);
        }
    }
    command.env(RUNTIME_DIR_ENV, runtime.path());
    // The process gets its own group, so that Ctrl-C reaches only the lab, which then stops it.
    process::new_group(command.as_std_mut());
    command.kill_on_drop(true);
    Ok(command)
}

pub(super) struct Child {
    name: String,
    process: tokio::process::Child,
    pid: u32,
    /// Kept open, because the daemon stops when its standard input closes.
    /// So the daemon also stops if the lab crashes.
    stdin: Option<ChildStdin>,
    spawned: Instant,
    entry: Option<Entry>,
    ended: Option<ExitStatus>,
    is_paused: bool,
    cut: CutDelivery,
}

impl Child {
    /// Starts a daemon's process, without waiting until the daemon is up.
    pub(super) fn spawn(
        lab_dir: &LabDir,
        name: &str,
        invite: Option<&str>,
        options: &DaemonOptions,
        cut_from: Vec<NodeId>,
        log: mpsc::Sender<Line>,
    ) -> Result<Self, Failure> {
        let failed = |error: std::io::Error| {
            Failure::new(Kind::Permission, format!("cannot start {name}")).because(error.to_string())
        };
        lab_dir.write_default_config(name)?;
        let cut = CutDelivery::new(&lab_dir.data(name), cut_from).map_err(failed)?;

        let mut command = program(&lab_dir.runtime).map_err(failed)?;
        if options.ignores_log_filter {
            command.env_remove("CHINWAG_LOG").env_remove("RUST_LOG");
        }
        command.args(["daemon", "--stop-on-stdin-close", "--lab", "--log-format", "json", "--data"]);
        command.arg(lab_dir.data(name));
        if let Some(profile) = &options.profile {
            command.args(["--profile", profile]);
        }
        // Command lines are visible to all users, and the environment is not.
        if let Some(invite) = invite.filter(|_| !lab_dir.has_credentials(name)) {
            command.env("CHINWAG_JOIN", invite);
        }
        // A daemon prints at most its failure to standard output. A pipe takes that without `/dev/null`.
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());

        let mut process = command.spawn().map_err(failed)?;
        if let Some(stderr) = process.stderr.take() {
            tokio::spawn(forward_log(stderr, name.to_owned(), log));
        }

        let pid = process.id().unwrap_or(0);
        let stdin = process.stdin.take();
        let name = name.to_owned();
        let spawned = Instant::now();
        Ok(Child { name, process, pid, stdin, spawned, entry: None, ended: None, is_paused: false, cut })
    }

    /// Copies the runtime entry of the `ended` process, so that a restarted daemon keeps its name,
    /// id and socket.
    #[must_use]
    pub(super) fn with_entry_of(mut self, ended: &Child) -> Self {
        self.entry.clone_from(&ended.entry);
        self
    }

    /// The daemon's name for `-n`. It has a suffix if another daemon has taken the name.
    pub(super) fn name(&self) -> &str {
        self.entry.as_ref().map_or(&self.name, |entry| entry.name.as_str())
    }

    /// The name of the daemon's data directory. It stays the same when the daemon is renamed.
    pub(super) fn label(&self) -> &str {
        &self.name
    }

    pub(super) fn pid(&self) -> u32 {
        self.pid
    }

    /// The daemon's id, once it is up.
    pub(super) fn id(&self) -> Option<NodeId> {
        self.entry.as_ref().map(|entry| entry.id)
    }

    /// Returns a client of the daemon. Fails if the daemon has not been up yet.
    pub(super) fn client(&self) -> Result<Client, Failure> {
        match &self.entry {
            Some(entry) => Ok(Client::new(&entry.socket)),
            None => Err(Failure::new(Kind::Internal, format!("{} was asked before it was up", self.name))),
        }
    }

    /// The daemon's line in the lab's table.
    pub(super) fn line(&self, note: &str) -> String {
        let (address, id) = match &self.entry {
            Some(entry) => (text::address(&entry.addresses), entry.id.short()),
            None => (text::UNKNOWN.into(), text::UNKNOWN.into()),
        };
        format!("  {:<7} {address:<16} {id}  pid {}  {note}", self.name(), self.pid).trim_end().to_owned()
    }

    /// Waits until the daemon has published its entry in the runtime directory,
    /// which it does once its API socket listens.
    pub(super) async fn wait_until_up(
        &mut self,
        runtime: &Runtime,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let deadline = Instant::now() + timeout;
        loop {
            if self.is_up(runtime)? {
                return Ok(());
            }
            self.check_running()?;
            if Instant::now() > deadline {
                return Err(Failure::new(Kind::Timeout, format!("{} does not answer", self.name)));
            }
            tokio::time::sleep(POLL_INTERVAL / 2).await;
        }
    }

    /// Looks up the daemon's runtime entry unless it is known, and returns whether the entry exists.
    fn is_up(&mut self, runtime: &Runtime) -> Result<bool, Failure> {
        if !self.has_runtime_entry()
            && let Some(entry) = runtime.entry_of(self.pid)?
        {
            self.entry = Some(entry);
        }
        Ok(self.has_runtime_entry())
    }

    /// Whether this process's own runtime entry has been found. Until then, a restarted daemon has its
    /// previous process's entry.
    pub(super) fn has_runtime_entry(&self) -> bool {
        self.entry.as_ref().is_some_and(|entry| entry.pid == self.pid)
    }

    /// Takes this process's entry from `entries`. Without one, the daemon keeps its last name and socket.
    pub(super) fn update_entry(&mut self, entries: &[Entry]) {
        if self.is_running()
            && let Some(entry) = entries.iter().find(|entry| entry.pid == self.pid)
        {
            self.entry = Some(entry.clone());
        }
    }

    /// Makes the daemon ignore exactly these members, also after a restart.
    pub(super) fn cut_from(&mut self, ids: Vec<NodeId>) -> std::io::Result<()> {
        self.cut.set(ids)
    }

    /// Returns whether the daemon has the current partition, or will start with it.
    pub(super) fn poll_cut(&mut self) -> bool {
        !self.is_running() || self.client().is_ok_and(|client| self.cut.poll(client))
    }

    /// Waits until the daemon belongs to the overlay and knows another member.
    /// Returns the time since the daemon's start.
    pub(super) async fn wait_until_joined(&mut self, timeout: Duration) -> Result<Duration, Failure> {
        let deadline = Instant::now() + timeout;
        let client = self.client()?;
        loop {
            let status = client.status().await?;
            if status.overlay.is_some() && status.members.alive > 1 {
                // The daemon's runtime entry has addresses only once the daemon listens for peers.
                if let Some(entry) = &mut self.entry {
                    entry.addresses = status.addresses;
                }
                return Ok(self.spawned.elapsed());
            }
            self.check_running()?;
            if Instant::now() > deadline {
                return Err(Failure::new(Kind::Timeout, format!("{} has not joined", self.name)));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) fn check_running(&mut self) -> Result<(), Failure> {
        match self.poll_exit() {
            Some(how) => Err(Failure::new(Kind::Gone, format!("{} has ended: {how}", self.name))),
            None => Ok(()),
        }
    }

    /// Polls the process. Returns its exit status the first time that it is found to have exited, and
    /// otherwise `None`.
    pub(super) fn poll_exit(&mut self) -> Option<ExitStatus> {
        if self.ended.is_some() {
            return None;
        }
        self.ended = self.process.try_wait().ok().flatten();
        self.ended
    }

    pub(super) fn is_running(&self) -> bool {
        self.ended.is_none()
    }

    /// The exit status, once the process has been reaped.
    pub(super) fn exit_status(&self) -> Option<ExitStatus> {
        self.ended
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused && self.is_running()
    }

    /// Suspends the process, which simulates a sleeping laptop.
    pub(super) fn pause(&mut self) {
        self.is_paused = true;
        self.signal(Signal::Pause);
    }

    pub(super) fn resume(&mut self) {
        self.is_paused = false;
        self.signal(Signal::Resume);
    }

    /// Sends a signal, unless the process has exited: its process id may have been reused.
    pub(super) fn signal(&self, signal: Signal) {
        if self.is_running() {
            process::send(self.pid, signal);
        }
    }

    /// Asks the daemon to stop by closing its standard input, which works on every system.
    /// Resumes it in case the lab or another program has paused it.
    pub(super) fn terminate(&mut self) {
        self.stdin = None;
        self.signal(Signal::Resume);
    }

    /// Waits until the process exits, and kills it at `deadline`. Returns whether it exited by itself.
    pub(super) async fn wait_until_ended(&mut self, deadline: Instant) -> bool {
        if !self.is_running() {
            return true;
        }
        match tokio::time::timeout_at(deadline.into(), self.process.wait()).await {
            Ok(status) => {
                self.ended = status.ok();
                true
            }
            Err(_) => {
                self.kill().await;
                false
            }
        }
    }

    /// Kills the process, and waits until it has exited.
    pub(super) async fn kill(&mut self) {
        if self.is_running() {
            self.signal(Signal::Kill);
            self.ended = self.process.wait().await.ok();
        }
    }
}

/// Passes each line that a daemon logs to the lab, until one of them ends.
async fn forward_log(stderr: ChildStderr, source: String, log: mpsc::Sender<Line>) {
    let mut lines = BufReader::new(stderr).lines();
    while let Ok(Some(text)) = lines.next_line().await {
        if log.send(Line { source: source.clone(), text }).await.is_err() {
            break;
        }
    }
}

/// A line that a daemon logged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) source: String,
    pub(super) text: String,
}

/// The logs of all daemons, in the order of arrival.
pub(super) struct Log {
    to: mpsc::Sender<Line>,
    from: mpsc::Receiver<Line>,
    kept: VecDeque<Line>,
}

impl Log {
    pub(super) fn new() -> Self {
        let (to, from) = mpsc::channel(LOG_LINES_MAX);
        Log { to, from, kept: VecDeque::new() }
    }

    pub(super) fn writer(&self) -> mpsc::Sender<Line> {
        self.to.clone()
    }

    /// Waits for the next log line. This method is cancel-safe.
    pub(super) async fn next(&mut self) -> Line {
        match self.from.recv().await {
            Some(line) => line,
            // Unreachable, because `self` owns a sender of the channel.
            None => std::future::pending().await,
        }
    }

    /// Moves the queued lines to `kept`, so that no daemon blocks on a full log pipe.
    pub(super) fn collect(&mut self) {
        while let Ok(line) = self.from.try_recv() {
            self.kept.push_back(line);
            if self.kept.len() > LOG_LINES_MAX {
                self.kept.pop_front();
            }
        }
    }

    /// Returns the last `n` lines that `collect` has stored.
    pub(super) fn last(&self, n: usize) -> impl Iterator<Item = &Line> {
        self.kept.iter().skip(self.kept.len().saturating_sub(n))
    }
}
