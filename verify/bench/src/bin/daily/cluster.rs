//! The processes of one system, and what they cost.

use anyhow::{Context as _, Result, bail, ensure};
use chinwag_bench::cost;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Time limit of [`until`].
const TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// One process for each member. They are killed, and their data is deleted, when this is dropped.
pub struct Cluster {
    members: Vec<Child>,
    commands: Vec<Command>,
    killed: BTreeSet<usize>,
    /// The delay that is added to each flush of a member.
    flush_ms: Option<u64>,
    /// Must be dropped last.
    dir: TempDir,
}

/// What all members have used together.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    pub cpu: Duration,
    pub written_bytes: u64,
    pub wakeups: u64,
}

impl Usage {
    /// What the processes `pids` have used since `earlier`.
    pub fn since(pids: &[u32], earlier: Usage) -> Result<Usage> {
        let mut usage = Usage::default();
        for pid in pids {
            usage.cpu += cost::cpu_of(*pid)?;
            usage.written_bytes += cost::written_by(*pid)?;
            usage.wakeups += cost::wakeups_of(*pid)?;
        }
        Ok(Usage {
            cpu: usage.cpu - earlier.cpu,
            written_bytes: usage.written_bytes - earlier.written_bytes,
            // The count of a thread ends with it.
            wakeups: usage.wakeups.saturating_sub(earlier.wakeups),
        })
    }
}

impl Cluster {
    pub fn new(dir: TempDir, flush_ms: Option<u64>) -> Self {
        Cluster { members: Vec::new(), commands: Vec::new(), killed: BTreeSet::new(), flush_ms, dir }
    }

    /// A directory that is deleted with the cluster.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The directory of a member.
    pub fn home(&self, member: usize) -> PathBuf {
        self.dir().join(member.to_string())
    }

    /// Starts the next member.
    pub fn spawn(&mut self, command: Command) -> Result<()> {
        self.commands.push(match self.flush_ms {
            Some(ms) => with_slow_flushes(&command, ms),
            None => command,
        });
        let child = self.start(self.members.len())?;
        self.members.push(child);
        Ok(())
    }

    /// Kills members at once, with `SIGKILL`.
    pub fn kill(&mut self, members: Range<usize>) -> Result<()> {
        self.members[members.clone()].iter_mut().try_for_each(Child::kill)?;
        self.members[members.clone()].iter_mut().try_for_each(|member| member.wait().map(drop))?;
        self.killed.extend(members);
        Ok(())
    }

    /// Stops a member with `SIGTERM`, and waits until it has ended.
    pub fn stop(&mut self, member: usize) -> Result<()> {
        self.signal(member, Signal::TERM)?;
        self.members[member].wait()?;
        self.killed.insert(member);
        Ok(())
    }

    pub fn signal(&self, member: usize, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.members[member]), signal)?)
    }

    /// The members that have not been killed or stopped.
    pub fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.members.len()).filter(|member| !self.killed.contains(member))
    }

    /// Starts a killed or stopped member again, without waiting until it is ready.
    pub fn restart(&mut self, member: usize) -> Result<()> {
        self.members[member] = self.start(member)?;
        self.killed.remove(&member);
        Ok(())
    }

    fn start(&mut self, member: usize) -> Result<Child> {
        let log = File::create(self.log(member))?;
        let command = self.commands[member].stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        command.spawn().with_context(|| format!("cannot run {command:?}"))
    }

    pub fn pids(&self) -> Vec<u32> {
        self.members.iter().map(Child::id).collect()
    }

    fn log(&self, member: usize) -> PathBuf {
        self.dir().join(format!("{member}.log"))
    }

    /// A member's output since its last start.
    pub fn read_log(&self, member: usize) -> Result<String> {
        Ok(String::from_utf8_lossy_owned(fs::read(self.log(member))?))
    }

    /// Fails with a member's log if its process has ended without being killed.
    pub fn check_running(&mut self) -> Result<()> {
        for member in (0..self.members.len()).filter(|member| !self.killed.contains(member)) {
            if let Some(status) = self.members[member].try_wait()? {
                bail!("member {member} ended: {status}\n{}", self.read_log(member)?);
            }
        }
        Ok(())
    }

    /// What the members have used since `earlier`.
    pub fn usage_since(&self, earlier: Usage) -> Result<Usage> {
        Usage::since(&self.pids(), earlier)
    }

    /// The most resident memory that any member has had.
    pub fn peak_resident_bytes(&self) -> Result<u64> {
        self.members.iter().try_fold(0, |most, member| Ok(cost::peak_resident_of(member.id())?.max(most)))
    }

    /// The disk space of each member's directory.
    pub fn kept_bytes(&self) -> Vec<u64> {
        (0..self.members.len()).map(|member| disk_usage(&self.home(member))).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Kill all members first, so that no member investigates the others.
        // Both calls fail only for an ended process.
        self.members.iter_mut().for_each(|member| _ = member.kill());
        self.members.iter_mut().for_each(|member| _ = member.wait());
    }
}

/// Runs `command` under strace, which delays the end of each flush. The delays of concurrent flushes overlap,
/// whereas a real drive may queue them.
fn with_slow_flushes(command: &Command, delay_ms: u64) -> Command {
    const FLUSHES: &str = "fsync,fdatasync,syncfs";
    let mut strace = Command::new("strace");
    // With `-D` the member stays our child, so its process id and its usage are still its own.
    strace.args(["-D", "-f", "-qq", "--seccomp-bpf", "-o", "/dev/null", "-e", "signal=none"]);
    strace.args(["-e", &format!("trace={FLUSHES}")]);
    strace.args(["-e", &format!("inject={FLUSHES}:delay_exit={delay_ms}ms")]);
    strace.arg(command.get_program()).args(command.get_args());
    // A `Command` doesn't show whether its environment was cleared, so the member gets only its own
    // variables.
    strace.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    strace.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    strace
}

/// Like `du`. A file that vanishes meanwhile counts as empty.
fn disk_usage(path: &Path) -> u64 {
    let own = path.symlink_metadata().map_or(0, |about| about.blocks() * 512);
    own + fs::read_dir(path)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| disk_usage(&entry.path()))
        .sum::<u64>()
}

/// Runs `command` to its end.
pub async fn run(command: Command) -> Result<()> {
    output(command).await.map(drop)
}

/// Runs `command` to its end, and returns its standard output.
pub async fn output(command: Command) -> Result<String> {
    let text = format!("{command:?}");
    let output = tokio::process::Command::from(command).output().await;
    let output = output.with_context(|| format!("cannot run {text}"))?;
    ensure!(output.status.success(), "{text}: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy_owned(output.stdout))
}

/// Polls until `condition` holds.
pub async fn until(what: &str, condition: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    poll(POLL_INTERVAL, what, condition).await
}

/// Like [`until`], with this `interval`.
pub async fn poll(
    interval: Duration,
    what: &str,
    mut condition: impl AsyncFnMut() -> Result<bool>,
) -> Result<()> {
    let begun = Instant::now();
    while !condition().await? {
        if begun.elapsed() > TIMEOUT {
            bail!("waited {TIMEOUT:?} until {what}");
        }
        tokio::time::sleep(interval).await;
    }
    Ok(())
}
