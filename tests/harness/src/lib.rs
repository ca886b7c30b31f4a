//! Runs real daemons and commands, for the tests in `tests/commands` and `tests/overlay`.
//!
//! Each test has a [`TestEnv`], with its own directory, runtime directory and ports. So tests run in parallel
//! and beside a developer's own daemons. A daemon exits when its standard input closes, and is killed when
//! its test ends. Tests wait for conditions with [`eventually`], because the machine may be busy.
//!
//! A helper that the tests of two files need belongs here. `cargo test` builds this crate, so the helpers
//! with large dependencies are in `tests/overlay/support`.

// Tests send signals and run a shell. On Windows, `chinwag lab --check` is the end-to-end test.
#![cfg(unix)]
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "this is all test")]
#![allow(clippy::new_without_default, reason = "the constructors create directories")]

pub mod book;
mod commands;
pub mod daemon;
#[cfg(target_os = "linux")]
pub mod disk;
pub mod files;
pub mod http;
#[cfg(target_os = "linux")]
pub mod lan;
#[cfg(target_os = "linux")]
pub mod namespace;
pub mod process;
pub mod random;
mod relay;
pub mod settings;
pub mod transcript;

pub use crate::daemon::{Daemon, LogEvent};
use chinwag_api::runtime::Runtime;
use chinwag_api::{Bytes, Content, Doctor, EvictRequest, Finding, WriteOp};
use chinwag_base::key::is_unprintable;
use serde_json::Value;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Time limit for `eventually`. Much longer than a condition usually needs, because the machine may be busy.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between two polls of `eventually`.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The daemons' listen address, unless a test needs another one.
pub const LOOPBACK: &str = "127.0.0.1:0";

/// The `chinwag` that cargo has built for the running test.
pub fn program() -> &'static Path {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
        if let Some(path) = std::env::var_os("CARGO_BIN_EXE_chinwag") {
            return path.into();
        }
        // Cargo sets the variable only for the tests of the program's own package, so not for tests/overlay.
        // A test is `PROFILE/build/PACKAGE/HASH/out/TEST`, and the program is `PROFILE/chinwag`.
        let test = std::env::current_exe().unwrap();
        let build = test.ancestors().find(|dir| dir.ends_with("build")).expect("a test in cargo's `build`");
        build.with_file_name("chinwag")
    });
    &PROGRAM
}

/// The root of the repository.
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

/// Waits until `poll` returns `Ok`, and panics with its last error after the timeout.
pub async fn eventually<T>(what: &str, poll: impl AsyncFnMut() -> Result<T, String>) -> T {
    eventually_with_timeout(TIMEOUT, what, poll).await
}

/// Like `eventually`, with a custom timeout.
pub async fn eventually_with_timeout<T>(
    timeout: Duration,
    what: &str,
    mut poll: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let started = Instant::now();
    loop {
        match poll().await {
            Ok(value) => return value,
            Err(reason) if started.elapsed() > timeout => panic!("not within {timeout:?}: {what}: {reason}"),
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// `Ok` if the condition holds, otherwise the reason.
pub fn ensure(condition: bool, reason: impl FnOnce() -> String) -> Result<(), String> {
    if condition { Ok(()) } else { Err(reason()) }
}

/// The environment of one test: its directories and daemons.
#[derive(Debug)]
pub struct TestEnv {
    dir: TempDir,
    runtime: PathBuf,
}

/// The output and exit status of a command.
#[derive(Debug)]
pub struct CmdOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
    pub took: Duration,
}

impl CmdOutput {
    /// Checks the exit code, and that the output contains no terminal control sequences.
    #[track_caller]
    pub fn exits(self, code: i32) -> Self {
        assert_eq!(self.code, code, "the exit code of {self:#?}");
        let is_control = |c: char| c != '\n' && c != '\t' && is_unprintable(c);
        assert!(
            !self.out.contains(is_control) && !self.err.contains(is_control),
            "raw control characters: {self:?}"
        );
        assert!(!self.err.contains("panicked") && !self.err.contains("backtrace"), "{self:#?}");
        self
    }

    /// Checks that standard error contains this text.
    #[track_caller]
    pub fn assert_stderr(self, text: &str) -> Self {
        assert!(self.err.contains(text), "{text:?} is missing from {self:#?}");
        self
    }

    /// Standard output as one JSON object.
    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|e| panic!("{e} in {self:#?}"))
    }
}

impl TestEnv {
    pub fn new() -> Self {
        process::reset_inherited_state();
        // Keep the path short, because it will contain Unix sockets, whose paths have a length limit.
        let dir = tempfile::Builder::new().prefix("cw-").tempdir_in("/tmp").unwrap();
        let runtime = dir.path().join("run");
        Runtime::at(&runtime).create().unwrap();
        TestEnv { dir, runtime }
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    pub fn runtime(&self) -> &Path {
        &self.runtime
    }

    /// The first directory in `PATH`, for scripts that stand in for the machine's programs.
    /// A test creates it.
    pub fn stubs(&self) -> PathBuf {
        self.path().join("stubs")
    }

    /// The data directory of the daemon of this name.
    pub fn data_dir(&self, name: &str) -> PathBuf {
        self.path().join(name)
    }

    /// Builds a command that runs a program in this test's directory and with its environment variables.
    pub fn command(&self, name: impl AsRef<OsStr>) -> Command {
        let mut command = process::command(name);
        // Put chinwag in PATH, or the commands that it suggests would contain its full path.
        let programs = program().parent().unwrap().display();
        command.env("PATH", format!("{}:{programs}:/usr/local/bin:/usr/bin:/bin", self.stubs().display()));
        command.env("HOME", self.path()).env("CHINWAG_RUNTIME_DIR", &self.runtime);
        command.current_dir(self.path());
        command
    }

    pub fn chinwag(&self) -> Command {
        self.command(program())
    }

    fn daemon_command(&self, name: &str) -> Command {
        let mut command = self.chinwag();
        command.env("CHINWAG_DATA", self.data_dir(name)).args([
            "daemon",
            "--name",
            name,
            "--stop-on-stdin-close",
        ]);
        command
    }

    fn daemon_command_under(&self, program: &[&str], name: &str) -> Command {
        let daemon = self.daemon_command(name);
        let mut command = self.command(program[0]);
        command.args(&program[1..]).arg(daemon.get_program()).args(daemon.get_args());
        command.envs(daemon.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command
    }

    /// Runs `chinwag` with these arguments.
    pub async fn cli<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> CmdOutput {
        let mut command = self.chinwag();
        command.args(args);
        run_to_exit(command).await
    }

    /// Runs `chinwag` with the words of `line`.
    pub async fn run(&self, line: &str) -> CmdOutput {
        self.cli(line.split_whitespace()).await
    }

    /// Runs a daemon that is expected to end.
    pub async fn run_daemon(&self, name: &str, flags: &[&str]) -> CmdOutput {
        let mut command = self.daemon_command(name);
        command.args(flags);
        run_to_exit(command).await
    }

    /// Runs a daemon that is expected to end, through another program.
    pub async fn run_daemon_under(&self, program: &[&str], name: &str) -> CmdOutput {
        run_to_exit(self.daemon_command_under(program, name)).await
    }

    /// Like `run_daemon`, but without `--name`.
    pub async fn run_daemon_unnamed(&self, dir: &str) -> CmdOutput {
        let mut command = self.chinwag();
        command.args(["daemon", "--data"]).arg(self.data_dir(dir)).arg("--stop-on-stdin-close");
        run_to_exit(command).await
    }

    /// Creates an overlay in the data directory of `name`, without starting its daemon.
    pub async fn init(&self, name: &str, overlay: &str) {
        let data = self.data_dir(name);
        self.cli(["init", overlay, "--no-start", "--data", data.to_str().unwrap()]).await.exits(0);
    }

    /// Starts a daemon that listens on loopback, and waits until it answers.
    pub async fn start(&self, name: &str) -> Daemon {
        self.start_with(name, &["--listen", LOOPBACK], &[]).await
    }

    /// Starts a daemon as the only member of a new overlay.
    pub async fn start_founder(&self, name: &str) -> Daemon {
        self.init(name, "home").await;
        self.start(name).await
    }

    /// Starts a daemon, with `flags` on every start, and `first_start_flags` only on this one.
    pub async fn start_with(&self, name: &str, flags: &[&str], first_start_flags: &[&str]) -> Daemon {
        let mut daemon = self.spawn(name, flags, first_start_flags);
        daemon.expect_ready().await;
        daemon.wait_joined().await;
        daemon
    }

    /// Starts a daemon through another program, such as `ip netns exec NAME`, which becomes the daemon.
    pub async fn start_under(
        &self,
        program: &[&str],
        name: &str,
        flags: &[&str],
        first_start_flags: &[&str],
    ) -> Daemon {
        let mut daemon = self.spawn_under(program, name, flags, first_start_flags);
        daemon.expect_ready().await;
        daemon.wait_joined().await;
        daemon
    }

    /// Starts a daemon without waiting for it.
    pub fn spawn(&self, name: &str, flags: &[&str], first_start_flags: &[&str]) -> Daemon {
        self.spawn_command(self.daemon_command(name), name, flags, first_start_flags)
    }

    /// Like [`TestEnv::start_under`], without waiting for the daemon.
    pub fn spawn_under(
        &self,
        program: &[&str],
        name: &str,
        flags: &[&str],
        first_start_flags: &[&str],
    ) -> Daemon {
        self.spawn_command(self.daemon_command_under(program, name), name, flags, first_start_flags)
    }

    fn spawn_command(
        &self,
        mut command: Command,
        name: &str,
        flags: &[&str],
        first_start_flags: &[&str],
    ) -> Daemon {
        // Log JSON at debug level, unless the test chooses a log format;
        // that test gets the default log that users see.
        if !flags.contains(&"--log-format") {
            command.args(["--log-format", "json", "--log", "warn,chinwag=debug", "--log-private"]);
        }
        command.args(flags);
        Daemon::spawn(self, name, command, first_start_flags)
    }

    /// Starts an overlay of daemons with these names, and waits until it has converged.
    /// The first daemon creates the overlay.
    pub async fn overlay<const N: usize>(&self, names: [&str; N]) -> [Daemon; N] {
        self.overlay_with(names, &["--listen", LOOPBACK]).await
    }

    /// Like `overlay`, with these flags for every daemon.
    pub async fn overlay_with<const N: usize>(&self, names: [&str; N], flags: &[&str]) -> [Daemon; N] {
        self.init(names[0], "home").await;
        let mut daemons = vec![self.start_with(names[0], flags, &[]).await];
        for name in &names[1..] {
            let token = daemons[0].invite().await;
            daemons.push(self.start_with(name, flags, &["--join", &token]).await);
        }
        wait_converged(&daemons.iter().collect::<Vec<_>>()).await;
        daemons.try_into().unwrap()
    }
}

/// On drop, kills every detached daemon in the test's runtime directory,
/// so that a failed test leaves no process behind.
pub struct KillOnDrop<'a>(pub &'a TestEnv);

impl Drop for KillOnDrop<'_> {
    fn drop(&mut self) {
        let listing = Runtime::at(self.0.runtime()).list();
        for entry in listing.into_iter().flat_map(|listing| listing.live) {
            if let Some(pid) = rustix::process::Pid::from_raw(entry.pid as i32) {
                let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
            }
        }
    }
}

pub async fn run_to_exit(command: Command) -> CmdOutput {
    run_to_exit_within(2 * TIMEOUT, command).await
}

pub async fn run_to_exit_within(timeout: Duration, mut command: Command) -> CmdOutput {
    let started = Instant::now();
    command.stdin(Stdio::piped());
    let mut command = tokio::process::Command::from(command);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().unwrap();
    // Keep standard input open, because a daemon exits when its standard input closes.
    let stdin = child.stdin.take();
    let output = tokio::time::timeout(timeout, child.wait_with_output());
    let output = output.await.unwrap_or_else(|_| panic!("the command does not exit: {command:?}")).unwrap();
    drop(stdin);
    CmdOutput {
        code: output.status.code().unwrap_or(-1),
        out: String::from_utf8_lossy_owned(output.stdout),
        err: String::from_utf8_lossy_owned(output.stderr),
        took: started.elapsed(),
    }
}

/// Waits until all daemons see each other alive, have stored each other and have the same state. Returns the
/// digest of that state.
pub async fn wait_converged(daemons: &[&Daemon]) -> String {
    eventually("all members converge", async || {
        let mut digests = Vec::new();
        let mut ids = Vec::new();
        for daemon in daemons {
            let status = daemon.client.status().await.map_err(|e| format!("{}: {e}", daemon.name))?;
            let alive = status.members.alive;
            ensure(alive as usize == daemons.len() && status.members.suspect == 0, || {
                format!("{} sees {:?}", daemon.name, status.members)
            })?;
            digests.push(status.digest.to_string());
            ids.push(status.id);
        }

        // A member stores a new peer a moment after it has met it. A test that killed it earlier would find
        // it alone at its next start.
        for (daemon, own) in daemons.iter().zip(&ids) {
            let Some(stored) = daemon.stored_members() else { continue };
            let has_all = ids.iter().all(|id| id == own || stored.contains(id));
            ensure(has_all, || format!("{} has stored only {stored:?}", daemon.name))?;
        }

        ensure(digests.iter().all(|digest| *digest == digests[0]), || format!("{digests:?}"))?;
        Ok(digests.swap_remove(0))
    })
    .await
}

pub fn set(key: impl Into<String>, value: &str) -> WriteOp {
    WriteOp::Set { key: key.into(), value: value.into() }
}

pub fn del(key: impl Into<String>) -> WriteOp {
    WriteOp::Del { key: key.into(), kind: None }
}

pub fn incr(key: impl Into<String>, by: i64) -> WriteOp {
    WriteOp::Incr { key: key.into(), by }
}

pub fn add(key: impl Into<String>, elements: &[&str]) -> WriteOp {
    WriteOp::Add { key: key.into(), elements: elements.iter().map(|e| Bytes::from(*e)).collect() }
}

pub fn rm(key: impl Into<String>, elements: &[&str]) -> WriteOp {
    WriteOp::Rm { key: key.into(), elements: elements.iter().map(|e| Bytes::from(*e)).collect() }
}

/// The content of a register that has this value and no siblings.
pub fn register(value: &str) -> Content {
    Content::Register { value: value.into(), siblings: Vec::new() }
}

pub fn evict_request(member: &str) -> EvictRequest {
    EvictRequest { member: member.into(), root: None, renew: None, readmit: Vec::new(), dry_run: false }
}

/// The findings of `doctor` that need attention, except those that depend on the machine's load and disk.
pub fn doctor_problems(report: &Doctor) -> Vec<&Finding> {
    let ours = |finding: &&Finding| !["disk", "space", "files"].contains(&finding.check.as_str());
    report.findings.iter().filter(|finding| finding.status.needs_action()).filter(ours).collect()
}
