//! A daemon as a process, with functions to query, pause and kill it, and to read its log.

use crate::settings::is_machine_idle;
use crate::{TIMEOUT, TestEnv, ensure, eventually, process};
use chinwag_api::runtime::Runtime;
use chinwag_api::{
    Cell, CellQuery, Client, Content, Failure, Member, MemberState, Status, Wait, WriteOp, WriteReply,
    WriteRequest,
};
use chinwag_base::address::Transport;
use chinwag_base::limits::MEMBERS_FILE_BYTES_MAX;
use chinwag_base::{NodeId, OverlayId, codec};
use chinwag_membership::StoredMembers;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Map, Value};
use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// Number of log lines that a failed test prints.
const LOG_LINES_SHOWN: usize = 40;

/// One JSON line of a daemon's log.
#[derive(Debug, Clone, serde::Deserialize)]
pub struct LogEvent {
    pub at_unix_ms: u64,
    pub event: String,
    pub fields: Map<String, Value>,
}

impl LogEvent {
    pub fn field(&self, name: &str) -> &str {
        self.fields.get(name).and_then(Value::as_str).unwrap_or_default()
    }
}

/// A running daemon, or one that has ended.
#[derive(Debug)]
pub struct Daemon {
    pub name: String,
    pub data: PathBuf,
    pub client: Client,
    runtime: PathBuf,
    command: Command,
    log: PathBuf,
    child: Child,
}

impl Daemon {
    /// Spawns a daemon from `command` without waiting until it is ready.
    /// `first_start_flags` aren't repeated on restarts.
    pub fn spawn(env: &TestEnv, name: &str, command: Command, first_start_flags: &[&str]) -> Self {
        let log = env.path().join(format!("{name}.log"));
        let child = spawn(&command, &log, first_start_flags);
        Daemon {
            name: name.to_owned(),
            data: env.data_dir(name),
            client: Client::new(env.runtime().join("nobody.sock")),
            runtime: env.runtime().to_owned(),
            command,
            log,
            child,
        }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub async fn expect_ready(&mut self) {
        if let Err(status) = self.wait_ready().await {
            panic!("{} did not start: {status}", self.name);
        }
    }

    /// Waits until the daemon is listed in the runtime directory and answers requests.
    /// Returns its exit status if it exits first.
    pub async fn wait_ready(&mut self) -> Result<(), ExitStatus> {
        let runtime = Runtime::at(&self.runtime);
        let started = Instant::now();
        loop {
            let entry = runtime.entry_of(self.pid()).unwrap();
            if let Some(entry) = entry {
                self.client = Client::new(entry.socket);
                if self.client.status().await.is_ok() {
                    return Ok(());
                }
            }
            if let Some(status) = self.child.try_wait().unwrap() {
                return Err(status);
            }
            assert!(started.elapsed() < TIMEOUT, "{} does not answer", self.name);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Waits until a new member has the overlay's keys.
    pub async fn wait_joined(&self) {
        let has_keys = async || {
            let status = self.status().await;
            ensure(!status.is_joining(), || format!("{:?}", status.problems))
        };
        eventually("a new member has the overlay's keys", has_keys).await;
    }

    /// Restarts the daemon with the same data directory, after it has exited.
    pub async fn restart(&mut self) {
        self.respawn();
        self.expect_ready().await;
    }

    /// Like `restart`, but returns the exit status if the start fails.
    pub async fn try_restart(&mut self) -> Result<(), ExitStatus> {
        self.respawn();
        self.wait_ready().await
    }

    /// Restarts the daemon after it has exited, without waiting until it is ready.
    pub fn respawn(&mut self) {
        self.child.wait().unwrap();
        self.child = spawn(&self.command, &self.log, &[]);
    }

    fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.pid().try_into().unwrap()).unwrap();
        kill_process(pid, signal).unwrap();
    }

    pub fn kill_9(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// The other members in the file `members`. `None` if the test can't see or decode the file.
    pub fn stored_members(&self) -> Option<Vec<NodeId>> {
        const CHECKSUM_BYTES: usize = 4;
        let file = std::fs::read(self.data.join("members")).ok()?;
        let header_bytes = file.iter().position(|byte| *byte == b'\n')? + 1;
        let body = file.get(header_bytes + CHECKSUM_BYTES..)?;
        let (_, stored): (OverlayId, StoredMembers) =
            codec::decode::<MEMBERS_FILE_BYTES_MAX, _>(body).ok()?;
        Some(stored.members.iter().map(|member| member.record.id()).collect())
    }

    pub fn pause(&self) {
        self.signal(Signal::STOP);
    }

    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Closes the daemon's standard input, as the exit of its parent process would.
    pub fn close_stdin(&mut self) {
        drop(self.child.stdin.take());
    }

    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    pub async fn wait_exit(&mut self) -> ExitStatus {
        let name = self.name.clone();
        let child = &mut self.child;
        let ended = async || child.try_wait().unwrap().ok_or_else(|| "it still runs".to_owned());
        eventually(&format!("{name} ends"), ended).await
    }

    /// Sends SIGTERM, and waits until the daemon has ended.
    pub async fn shut_down(&mut self) -> ExitStatus {
        self.terminate();
        self.wait_exit().await
    }

    /// Creates an invite and returns its token.
    pub async fn invite(&self) -> String {
        self.client.invite(&Default::default()).await.unwrap().token
    }

    pub async fn status(&self) -> Status {
        self.client.status().await.unwrap_or_else(|e| panic!("{} has no status: {e}", self.name))
    }

    /// The daemon's listen address for a transport.
    pub async fn listen_address(&self, transport: Transport) -> SocketAddr {
        let addresses = self.status().await.addresses;
        addresses.iter().find(|address| address.transport == transport).unwrap().socket
    }

    /// The daemon's resident memory. `None` if `/proc` doesn't show it.
    pub fn resident_kib(&self) -> Option<u64> {
        self.memory_kib("VmRSS:")
    }

    /// The most resident memory that the daemon's process has had.
    pub fn peak_resident_kib(&self) -> Option<u64> {
        self.memory_kib("VmHWM:")
    }

    fn memory_kib(&self, label: &str) -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix(label))?;
        line.trim().strip_suffix(" kB")?.trim().parse().ok()
    }

    /// The bytes that an interface of the daemon's machine has received, and those that it has sent.
    pub fn received_and_sent(&self, interface: &str) -> (u64, u64) {
        let devices = std::fs::read_to_string(format!("/proc/{}/net/dev", self.pid())).unwrap();
        let line =
            devices.lines().find_map(|line| line.trim().strip_prefix(&format!("{interface}:"))).unwrap();
        let counters: Vec<u64> = line.split_whitespace().map(|counter| counter.parse().unwrap()).collect();
        (counters[0], counters[8])
    }

    /// The daemon's view of the member `name`.
    pub async fn member(&self, name: &str) -> Option<Member> {
        let members = self.client.members().await.unwrap().members;
        members.into_iter().find(|member| member.name == name)
    }

    /// Waits until the daemon sees the member `name` in this state.
    pub async fn wait_for_state(&self, name: &str, state: MemberState) {
        eventually(&format!("{} sees {name} as {state}", self.name), async || {
            let seen = self.member(name).await.map(|member| member.state);
            ensure(seen == Some(state), || format!("it sees {seen:?}"))
        })
        .await;
    }

    /// Waits until the daemon has a problem of this kind, or with `None` until it is healthy.
    pub async fn wait_for_problem(&self, kind: Option<&str>) {
        eventually(&format!("{} has the problem {kind:?}", self.name), async || {
            let status = self.status().await;
            let is_met = kind.map_or(status.healthy, |kind| status.problems.iter().any(|it| it.kind == kind));
            ensure(is_met, || format!("{:?}", status.problems))
        })
        .await;
    }

    pub async fn write(&self, ops: Vec<WriteOp>) -> Result<WriteReply, Failure> {
        let ops = ops.into_iter().map(Into::into).collect();
        self.client.write(&WriteRequest { ops, ..WriteRequest::default() }).await
    }

    /// Writes, and waits until all online members have stored the write.
    pub async fn write_everywhere(&self, ops: Vec<WriteOp>) -> WriteReply {
        let timeout_ms = Some(TIMEOUT.as_millis() as u64);
        let ops = ops.into_iter().map(Into::into).collect();
        let reply = self
            .client
            .write(&WriteRequest { ops, wait: Some(Wait::Online), timeout_ms, ..Default::default() })
            .await;
        let reply = reply.unwrap_or_else(|e| panic!("{} refuses to write: {e}", self.name));
        assert!(reply.met, "{reply:?}");
        reply
    }

    /// Reads the daemon's value for `key`.
    pub async fn get(&self, key: &str) -> Result<Content, Failure> {
        self.client.cell(key, &CellQuery::default()).await.map(|Cell { content, .. }| content)
    }

    /// Everything that the daemon has written to standard output and standard error, across restarts.
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    /// Empties the log of a daemon that has ended.
    pub fn clear_log(&self) {
        File::create(&self.log).unwrap();
    }

    /// All events in the daemon's log, across restarts.
    pub fn all_events(&self) -> Vec<LogEvent> {
        self.log().lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    }

    /// The logged events with this name, across restarts.
    pub fn events(&self, event: &str) -> Vec<LogEvent> {
        self.all_events().into_iter().filter(|entry| entry.event == event).collect()
    }

    /// Waits until the log has `count` events with this name or more, and returns them.
    /// A separate thread writes the log, so a line can appear after the API has shown its effect.
    pub async fn wait_for_events(&self, event: &str, count: usize) -> Vec<LogEvent> {
        eventually(&format!("{} logs {count} × {event}", self.name), async || {
            let events = self.events(event);
            ensure(events.len() >= count, || format!("{events:?}")).map(|()| events)
        })
        .await
    }

    /// Waits until the daemon is connected to every other member and has measured the round trip.
    /// Members can see each other alive before that, through a third member.
    pub async fn wait_connected(&self) {
        eventually(&format!("{} is connected to all members", self.name), async || {
            let members = self.client.members().await.unwrap().members;
            let mut others = members.iter().filter(|member| member.name != self.name);
            let is_measured = |member: &Member| member.rtt_ms.is_some() && member.phi.is_some();
            ensure(others.all(|member| member.via.is_some() && is_measured(member)), || {
                format!("{members:?}")
            })
        })
        .await;
    }

    /// The names of all members that the daemon ever declared down, or suspected with another member's
    /// confirmation. A busy machine causes unverified suspicions.
    pub fn suspected(&self) -> Vec<String> {
        let mut accused: Vec<String> = ["member.suspect", "member.down"]
            .iter()
            .flat_map(|event| self.events(event))
            .filter(|entry| entry.event == "member.down" || !entry.fields.contains_key("unverified"))
            .map(|entry| entry.field("name").to_owned())
            .collect();
        accused.sort();
        accused.dedup();
        accused
    }

    /// Checks that the daemon has suspected no other members than these, if the machine is idle. On a busy
    /// one, a member can be late enough for a rightful suspicion.
    #[track_caller]
    pub fn assert_suspected_at_most(&self, names: &[&str]) {
        let mut others = self.suspected();
        others.retain(|name| !names.contains(&name.as_str()));
        assert!(!is_machine_idle() || others.is_empty(), "{} has suspected {others:?}", self.name);
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(&self.log).unwrap_or_default();
            let lines: Vec<&str> = log.lines().filter(|line| !line.contains(r#""api.call""#)).collect();
            let shown = &lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..];
            eprintln!("--- the end of the log of {} ({}):\n{}", self.name, self.pid(), shown.join("\n"));
        }
    }
}

fn spawn(command: &Command, log: &Path, first_start_flags: &[&str]) -> Child {
    let log = File::options().create(true).append(true).open(log).unwrap();
    // Arguments can't be removed from a `Command`, so copy the command before adding the one-time flags.
    let mut this = process::command(command.get_program());
    this.args(command.get_args()).args(first_start_flags);
    this.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    this.current_dir(command.get_current_dir().unwrap());
    this.stdin(Stdio::piped()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap()
}
