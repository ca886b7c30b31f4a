//! Membership agents as processes: chinwag's daemon and serf's agent. The beliefs of each agent are read from
//! its log as it is written, so no agent is polled.

use anyhow::{Context as _, Result, bail, ensure};
use chinwag_api::runtime::Runtime;
use chinwag_api::{Client, InviteRequest, WriteRequest};
use chinwag_bench::program::Program;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, PipeReader};
use std::net::{TcpListener, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Start-up time-out of the first agent.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval at which the agents' readiness and beliefs are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// A key for serf's gossip, so that both systems encrypt. It isn't secret.
const SERF_KEY: &str = "Y2hpbndhZy1iZW5jaC1pcy1uby1zZWNyZXQtYXQtYWw=";

/// A system whose agents are measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum System {
    /// `chinwag daemon`.
    Chinwag,
    /// `serf agent`.
    Serf,
}

impl System {
    /// The system's name in the results.
    pub fn name(self) -> &'static str {
        match self {
            System::Chinwag => "chinwag",
            System::Serf => "serf",
        }
    }

    /// The member and belief that a log line reports.
    fn read(self, line: &str) -> Option<(String, Belief)> {
        match self {
            System::Chinwag => {
                let row: Value = serde_json::from_str(line).ok()?;
                let belief = match row.get("event")?.as_str()? {
                    "member.joined" | "member.alive" => Belief::Alive,
                    "member.down" => Belief::Down,
                    _ => return None,
                };
                Some((row.get("fields")?.get("name")?.as_str()?.to_owned(), belief))
            }
            System::Serf => {
                let output = line.split_once("serf: EventMember")?.1;
                let (what, of) = output.split_once(": ")?;
                let belief = match what {
                    "Join" => Belief::Alive,
                    "Failed" => Belief::Down,
                    _ => return None,
                };
                Some((of.split_whitespace().next()?.to_owned(), belief))
            }
        }
    }
}

/// Whether an agent considers another member alive or down, according to its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Belief {
    /// The member is alive.
    Alive,
    /// The member has failed.
    Down,
}

/// The state that one agent currently assigns to each other member, with the time of the change, and all
/// death verdicts that the agent has logged.
#[derive(Debug, Default)]
struct Beliefs {
    now: BTreeMap<String, (Belief, Instant)>,
    deaths: Vec<(String, Instant)>,
}

/// An agent process.
#[derive(Debug)]
pub struct Agent {
    /// The agent's member name.
    pub name: String,
    child: Child,
    beliefs: Arc<Mutex<Beliefs>>,
    reader: Option<JoinHandle<()>>,
}

impl Agent {
    fn start(system: System, name: String, mut command: Command) -> Result<Self> {
        let (log, writer) = std::io::pipe().context("cannot make a pipe")?;
        command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        let child = command.spawn().with_context(|| format!("cannot start {name}"))?;
        // The command owns the other end of the pipe, which has to close when the process ends.
        drop(command);
        let beliefs = Arc::new(Mutex::new(Beliefs::default()));
        let own = name.clone();
        let noted = beliefs.clone();
        let reader = std::thread::spawn(move || record_beliefs_from_log(system, &own, log, &noted));
        Ok(Agent { name, child, beliefs, reader: Some(reader) })
    }

    /// The agent's process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// When this agent adopted this belief about the last of these members;
    /// `None` unless it has adopted it for all.
    fn believed_since(&self, of: &BTreeSet<String>, belief: Belief) -> Option<Instant> {
        let beliefs = self.beliefs.lock().expect("unpoisoned, because the reader does not panic");
        let since = of.iter().filter(|name| **name != self.name).map(|name| match beliefs.now.get(name) {
            Some((held, at)) if *held == belief => Some(*at),
            _ => None,
        });
        since.collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    /// Number of false deaths that this agent has logged: verdicts about running members.
    fn false_deaths(&self, killed: &BTreeMap<String, Instant>) -> usize {
        let beliefs = self.beliefs.lock().expect("unpoisoned, because the reader does not panic");
        let is_false = |(name, at): &&(String, Instant)| killed.get(name).is_none_or(|killed| at < killed);
        beliefs.deaths.iter().filter(is_false).count()
    }

    fn kill(&mut self) {
        // `kill` and `wait` fail only if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if let Some(reader) = self.reader.take() {
            let _ = reader.join();
        }
    }
}

fn record_beliefs_from_log(system: System, own: &str, log: PipeReader, beliefs: &Mutex<Beliefs>) {
    for line in BufReader::new(log).lines().map_while(Result::ok) {
        if let Some((name, belief)) = system.read(&line).filter(|(name, _)| name != own) {
            let mut beliefs = beliefs.lock().expect("unpoisoned, because no holder panics");
            let before = beliefs.now.get(&name).map(|(held, _)| *held);
            // A repeated line doesn't change the time.
            if before != Some(belief) {
                let at = Instant::now();
                if belief == Belief::Down {
                    beliefs.deaths.push((name.clone(), at));
                }
                beliefs.now.insert(name, (belief, at));
            }
        }
    }
}

/// The error for agents that don't all know each other within the limit.
#[derive(Debug)]
pub struct NotMet;

impl std::fmt::Display for NotMet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the agents have not met within the limit")
    }
}

impl std::error::Error for NotMet {}

/// Agents of one system on loopback with default settings. They are killed when this is dropped.
#[derive(Debug)]
pub struct Agents {
    system: System,
    agents: Vec<Agent>,
    killed: BTreeMap<String, Instant>,
    /// Time from the start of all but the first until every agent knew every other.
    pub joined: Duration,
    /// The start of all but the first.
    begun: Instant,
    /// A client of the first agent; `None` for serf.
    first: Option<Client>,
    /// Must be dropped last.
    _dir: TempDir,
}

impl Agents {
    /// Starts one agent, waits until it is ready, then starts the others at once and waits until all know
    /// each other.
    pub async fn start(system: System, program: &Program, count: usize, limit: Duration) -> Result<Self> {
        // A short path, because sockets are in it.
        let dir = tempfile::Builder::new().prefix("cw-bench-").tempdir_in("/tmp");
        let dir = dir.context("cannot make a directory in /tmp")?;
        let mut agents = Agents {
            system,
            agents: Vec::new(),
            killed: BTreeMap::new(),
            joined: Duration::ZERO,
            begun: Instant::now(),
            first: None,
            _dir: dir,
        };
        let begun = match system {
            System::Chinwag => agents.start_chinwag(program, count).await?,
            System::Serf => agents.start_serf(count).await?,
        };
        agents.begun = begun;
        let all: BTreeSet<String> = agents.agents.iter().map(|agent| agent.name.clone()).collect();
        let met = agents.when_all_agents_believe(&all, Belief::Alive, begun, limit).await?;
        agents.joined = met.ok_or(NotMet)?.duration_since(begun);
        Ok(agents)
    }

    async fn start_chinwag(&mut self, program: &Program, count: usize) -> Result<Instant> {
        let runtime = Runtime::at(self._dir.path().join("run"));
        runtime.create()?;

        let command = |n: usize, how: &[&str]| {
            let mut command = program.daemon();
            command.env_clear().env("HOME", self._dir.path()).env("CHINWAG_RUNTIME_DIR", runtime.path());
            command.args([
                "--name",
                &agent_name(n),
                "--listen",
                "127.0.0.1:0",
                "--log",
                "info",
                "--log-format",
                "json",
            ]);
            command.arg("--data").arg(self._dir.path().join(agent_name(n))).args(how);
            command
        };

        let first = Agent::start(self.system, agent_name(0), command(0, &["--init", "bench"]))?;
        let pid = first.pid();
        let begun = Instant::now();
        self.agents.push(first);

        let entry = loop {
            if let Some(entry) = runtime.entry_of(pid)? {
                break entry;
            }
            ensure!(begun.elapsed() < STARTUP_TIMEOUT, "the first daemon does not answer");
            tokio::time::sleep(POLL_INTERVAL).await;
        };

        let uses = Some(u32::try_from(count)?);
        let request = InviteRequest { uses, ..InviteRequest::default() };
        let token = self.first.insert(Client::new(entry.socket)).invite(&request).await?.token;

        let commands: Vec<Command> = (1..count).map(|n| command(n, &["--join", &token])).collect();
        self.start_others(commands)
    }

    async fn start_serf(&mut self, count: usize) -> Result<Instant> {
        let ports = free_ports(2 * count)?;
        let bind = |n: usize| format!("127.0.0.1:{}", ports[2 * n]);
        let command = |n: usize| {
            let mut command = Command::new("serf");
            command.args(["agent", "-log-level=info", "-encrypt", SERF_KEY]);
            command.arg(format!("-node={}", agent_name(n))).arg(format!("-bind={}", bind(n)));
            command.arg(format!("-rpc-addr=127.0.0.1:{}", ports[2 * n + 1]));
            if n > 0 {
                command.arg(format!("-join={}", bind(0)));
            }
            command
        };
        let first = Agent::start(self.system, agent_name(0), command(0));
        self.agents.push(first.context("try: apt-get install serf, or --only chinwag")?);
        let begun = Instant::now();
        // The first agent accepts connections once others can join it.
        while std::net::TcpStream::connect(bind(0)).is_err() {
            ensure!(begun.elapsed() < STARTUP_TIMEOUT, "the first serf agent does not listen");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.start_others((1..count).map(command).collect())
    }

    fn start_others(&mut self, commands: Vec<Command>) -> Result<Instant> {
        let begun = Instant::now();
        for (n, command) in commands.into_iter().enumerate() {
            self.agents.push(Agent::start(self.system, agent_name(n + 1), command)?);
        }
        Ok(begun)
    }

    /// When the last agent adopted this belief about all of these members;
    /// `None` if that took longer than `limit`.
    async fn when_all_agents_believe(
        &mut self,
        of: &BTreeSet<String>,
        belief: Belief,
        begun: Instant,
        limit: Duration,
    ) -> Result<Option<Instant>> {
        loop {
            for agent in &mut self.agents {
                if let Some(status) = agent.child.try_wait()? {
                    bail!("{} {} ended by itself: {status}", self.system.name(), agent.name);
                }
            }
            let since =
                self.agents.iter().map(|agent| agent.believed_since(of, belief)).collect::<Option<Vec<_>>>();
            if let Some(since) = since {
                return Ok(since.into_iter().max());
            }
            if begun.elapsed() > limit {
                return Ok(None);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Writes at the first daemon with `wait: all`, and returns the time since the start of the others.
    /// `None` for serf, which stores nothing.
    pub async fn write_to_all(&self, limit: Duration) -> Result<Option<Duration>> {
        let Some(client) = &self.first else { return Ok(None) };
        let ops = json!([{"op": "set", "key": "first", "value": "1"}]);
        let request: WriteRequest = serde_json::from_value(
            json!({"ops": ops, "wait": "all", "timeout_ms": limit.as_millis() as u64}),
        )?;
        let reply = client.write(&request).await?;
        ensure!(
            reply.met && reply.holders == self.agents.len() as u64,
            "a write has reached only {} members",
            reply.holders
        );
        Ok(Some(self.begun.elapsed()))
    }

    /// The running processes.
    pub fn running(&self) -> &[Agent] {
        &self.agents
    }

    /// Kills the last `gone` agents with `SIGKILL`, at once. Returns the time until all others had declared
    /// them down, or `None` if that took longer than `limit`.
    pub async fn kill(&mut self, gone: usize, limit: Duration) -> Result<Option<Duration>> {
        let begun = Instant::now();
        let mut killed = self.agents.split_off(self.agents.len().saturating_sub(gone));
        for agent in &mut killed {
            self.killed.insert(agent.name.clone(), begun);
            let _ = agent.child.kill();
        }
        for agent in &mut killed {
            agent.kill();
        }
        let names = killed.into_iter().map(|agent| agent.name.clone()).collect();
        let down = self.when_all_agents_believe(&names, Belief::Down, begun, limit).await?;
        Ok(down.map(|at| at.saturating_duration_since(begun)))
    }

    /// Total number of false deaths, over all agents.
    pub fn false_deaths(&self) -> usize {
        self.agents.iter().map(|agent| agent.false_deaths(&self.killed)).sum()
    }
}

impl Drop for Agents {
    fn drop(&mut self) {
        for agent in &mut self.agents {
            // Kill all agents before waiting for any, so that none spends time on the death of the others.
            let _ = agent.child.kill();
        }
        for agent in &mut self.agents {
            agent.kill();
        }
    }
}

fn agent_name(n: usize) -> String {
    format!("agent-{n}")
}

/// Ports on loopback that are free for TCP and for UDP, all different.
fn free_ports(count: usize) -> Result<Vec<u16>> {
    let mut held = Vec::new();
    while held.len() < count {
        let tcp = TcpListener::bind("127.0.0.1:0").context("no port is free")?;
        let port = tcp.local_addr()?.port();
        if let Ok(udp) = UdpSocket::bind(("127.0.0.1", port)) {
            held.push((port, tcp, udp));
        }
    }
    Ok(held.into_iter().map(|(port, ..)| port).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beliefs_are_parsed_from_chinwag_and_serf_log_lines() {
        let of = |name: &str, belief| Some((name.to_owned(), belief));
        let chinwag = |line: &str| System::Chinwag.read(line);
        let row = r#"{"at_unix_ms":1,"level":"info","event":"member.alive","fields":{"name":"agent-2","incarnation":2}}"#;
        assert_eq!(chinwag(row), of("agent-2", Belief::Alive));
        assert_eq!(chinwag(&row.replace("alive", "down")), of("agent-2", Belief::Down));
        assert_eq!(chinwag(&row.replace("alive", "suspect")), None);
        assert_eq!(chinwag("no JSON"), None);
        let serf = |line: &str| System::Serf.read(line);
        let row = "    2026/11/28 21:00:00 [INFO] serf: EventMemberJoin: agent-2 127.0.0.1";
        assert_eq!(serf(row), of("agent-2", Belief::Alive));
        assert_eq!(serf(&row.replace("Join", "Failed")), of("agent-2", Belief::Down));
        assert_eq!(serf(&row.replace("Join", "Update")), None);
    }
}
