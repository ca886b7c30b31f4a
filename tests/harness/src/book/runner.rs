//! Runs a page of the book on simulated machines.
//!
//! Each machine has a home directory, a runtime directory and an optional host name. Its daemon uses the
//! default data directory and listens on loopback, so that a test opens no port to the network.
//! `chinwag invite` prints a note about that, which a reader wouldn't see, so the runner removes it.
//! For a page with fixed ports, each machine gets a network namespace.
//!
//! A command runs in a shell, with stdout and stderr in one pipe, as on a terminal. A read-only command is
//! retried until its output matches, because writes of other members arrive asynchronously.
//! Secrets on the page are replaced by those that an earlier command printed. An invite that the page
//! shows after the prompt of `chinwag join` is piped into that command.

use super::matching::{matches, matches_prefix};
use super::page::{Block, Mode, Step};
use crate::process;
use crate::settings::PROGRAM_DIRS;
use chinwag_api::runtime::Runtime;
use regex_lite::Regex;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{BufRead as _, BufReader};
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Time limit for a command. Generous, because the machine may be busy.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for retrying a read-only command.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay between two retries.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The time that a watcher (a background command such as `chinwag watch`) gets to start, unless it prints
/// when it is ready.
const WATCHER_STARTUP: Duration = Duration::from_secs(5);
/// The time that watchers get to print their output before any command is stopped.
const WATCHER_CATCH_UP: Duration = Duration::from_secs(5);
/// Ports for the machines. No system hands them out for port 0,
/// so no other test takes one while its daemon is stopped.
const PORTS: std::ops::Range<u16> = 30_000..31_000;
/// The default data directory, below a home directory.
const DATA_DIR: &str = ".local/share/chinwag";
/// The warning that `invite` prints because the daemons listen on loopback.
const LOOPBACK_WARNING: &str =
    "This daemon listens on loopback only, so only this machine can use the invite.";
/// The prompt of `chinwag join` on a terminal.
const INVITE_PROMPT: &str = "Invite: ";
/// Patterns of secrets in a command line: an invite, and a write token.
static SECRETS: LazyLock<[Regex; 2]> = LazyLock::new(|| {
    [r"\bcw[23][a-z0-9]+(-[0-9A-Z…]+){2,}", r"\b[0-9a-f]{40,200}\b"].map(|p| Regex::new(p).unwrap())
});

/// The machines of one page and their running commands.
pub struct Runner {
    dir: TempDir,
    machines: BTreeMap<String, Machine>,
    /// The last printed secret for each pattern in `SECRETS`.
    secrets: [Option<String>; 2],
    running: Vec<Process>,
}

struct Machine {
    home: PathBuf,
    runtime: PathBuf,
    name: String,
    /// The words before `sh`, which enter the machine's network namespace if it has one.
    command_prefix: Vec<String>,
    _port: UdpSocket,
}

/// A command that has been started.
struct Process {
    machine: String,
    child: Child,
    output: Arc<Mutex<Vec<String>>>,
    reader: Option<std::thread::JoinHandle<()>>,
    expected: Vec<String>,
    input: String,
}

/// A step whose actual output differs from the page.
#[derive(Debug)]
pub struct Mismatch {
    pub step: Step,
    pub output: Vec<String>,
}

impl Runner {
    pub fn new() -> Self {
        process::reset_inherited_state();
        // Keep the path short, because it will contain Unix sockets, whose paths have a length limit.
        let dir = tempfile::Builder::new().prefix("cwb-").tempdir_in("/tmp").unwrap();
        Runner { dir, machines: BTreeMap::new(), secrets: [None, None], running: Vec::new() }
    }

    /// Gives a machine its own network, in which its daemon has the default address, and the folder
    /// `examples` of a checkout. `command_prefix` runs a program in that network.
    pub fn place_in(&mut self, name: &str, command_prefix: &[&str]) {
        let mut machine = Machine::new(self.dir.path(), name);
        machine.command_prefix = command_prefix.iter().map(|word| (*word).to_owned()).collect();
        fs::write(machine.home.join(DATA_DIR).join("config.toml"), format!("name = \"{name}\"\n")).unwrap();
        std::os::unix::fs::symlink(crate::repository().join("examples"), machine.home.join("examples"))
            .unwrap();
        self.machines.insert(name.to_owned(), machine);
    }

    /// Runs a block and returns its mismatches.
    pub fn play(&mut self, block: &Block) -> Vec<Mismatch> {
        let mut mismatches = Vec::new();
        // Only Ctrl-C may follow the last command.
        let last = block.steps.iter().rposition(|step| step.input.is_some());
        for (number, step) in block.steps.iter().enumerate() {
            let is_background =
                Some(number) == last && matches!(block.mode, Mode::Background | Mode::Watcher);
            let output = match &step.input {
                None => self.interrupt(step),
                Some(input) if is_background => self.start_background(step, input, &block.mode),
                Some(input) => self.run(step, input),
            };
            mismatches.extend(output.map(|output| Mismatch { step: step.clone(), output }));
        }
        mismatches
    }

    /// Stops the background commands, and reports those marked `watches` whose output doesn't match the page.
    pub fn finish(&mut self) -> Vec<String> {
        let mut running = std::mem::take(&mut self.running);
        // The first command may be the daemon, which a watcher that polls still needs.
        let started = Instant::now();
        while running.iter_mut().any(Process::is_awaited) && started.elapsed() < WATCHER_CATCH_UP {
            std::thread::sleep(RETRY_INTERVAL);
        }
        let mut failures = Vec::new();
        for mut command in running {
            // A filter after a watcher may buffer its output until its input closes, shortly after the daemon
            // exits. An immediate interrupt would lose that output.
            let started = Instant::now();
            while command.is_awaited() && started.elapsed() < RETRY_TIMEOUT / 3 {
                std::thread::sleep(RETRY_INTERVAL);
            }
            command.interrupt();
            let output = command.wait();
            if !matches_prefix(&command.expected, &output) {
                failures.push(format!("$ {}\n{}", command.input, output.join("\n")));
            }
        }
        failures
    }

    /// Runs a command until it exits. Returns the actual output if it differs from the expected output.
    fn run(&mut self, step: &Step, input: &str) -> Option<Vec<String>> {
        let started = Instant::now();
        loop {
            let mut command = self.start(&step.machine, input, &step.output);
            let output = self.normalize_output(&step.machine, command.wait());
            if matches(&step.output, &output) {
                return None;
            }
            let retry_timeout = if super::is_blessing() { RETRY_TIMEOUT / 10 } else { RETRY_TIMEOUT };
            if !is_read_only(input) || started.elapsed() > retry_timeout {
                return Some(output);
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Starts a command in the background. Returns the actual output if it differs from the expected output.
    fn start_background(&mut self, step: &Step, input: &str, mode: &Mode) -> Option<Vec<String>> {
        let mut command = self.start(&step.machine, input, &step.output);
        let started = Instant::now();
        let mismatch = loop {
            if *mode == Mode::Watcher {
                let prints_ready = step.output.first().is_some_and(|line| line.contains("ready"));
                let limit = if prints_ready { RETRY_TIMEOUT } else { WATCHER_STARTUP };
                while command.output.lock().unwrap().is_empty() && started.elapsed() < limit {
                    std::thread::sleep(RETRY_INTERVAL);
                }
                break None;
            }

            let ended = command.child.try_wait().unwrap().is_some();
            let output = self.normalize_output(&step.machine, command.output.lock().unwrap().clone());
            if matches_prefix(&step.output, &output) {
                break None;
            }
            if ended || started.elapsed() > RETRY_TIMEOUT {
                break Some(output);
            }
            std::thread::sleep(RETRY_INTERVAL);
        };

        if *mode == Mode::Background {
            command.expected.clear();
        }
        self.running.push(command);
        mismatch
    }

    /// Sends Ctrl-C to the latest background command of this machine.
    fn interrupt(&mut self, step: &Step) -> Option<Vec<String>> {
        let at = self.running.iter().rposition(|command| command.machine == step.machine);
        let mut command = self.running.remove(at.expect("^C needs a background command"));
        command.interrupt();
        let output = command.wait();
        let output = self.normalize_output(&step.machine, output);
        let matches = matches_prefix(&command.expected, &output)
            && (step.output.is_empty() || matches_suffix(&step.output, &output));
        (!matches).then_some(output)
    }

    fn start(&mut self, machine: &str, input: &str, expected: &[String]) -> Process {
        // The README uses `cargo run`, but the program is already built.
        let mut input = self.with_secrets(input).replace("cargo run --release -- ", "chinwag ");
        let mut typed = Vec::new();
        if let Some(invite) = expected.first().and_then(|line| line.strip_prefix(INVITE_PROMPT)) {
            let invite = self.with_secrets(invite);
            input = format!("echo {invite} | {input}");
            typed.push(format!("{INVITE_PROMPT}{invite}"));
        }

        let (reader, writer) = std::io::pipe().unwrap();
        let prefix = self.machine(machine).command_prefix.clone();
        let words: Vec<&str> =
            prefix.iter().map(String::as_str).chain(["sh", "-c", input.as_str()]).collect();
        let mut command = process::command(words[0]);
        command.args(&words[1..]).process_group(0);
        self.machine(machine).set_env(&mut command);
        command.stdin(Stdio::null()).stdout(writer.try_clone().unwrap()).stderr(writer);
        let child = command.spawn().unwrap();
        // Closes the runner's copies of the pipe's write end, so that the reading thread gets EOF.
        drop(command);

        let output = Arc::new(Mutex::new(typed));
        let sink = output.clone();
        let reader = std::thread::spawn(move || {
            for line in BufReader::new(reader).lines().map_while(Result::ok) {
                sink.lock().unwrap().push(line);
            }
        });

        let machine = machine.to_owned();
        let expected = expected.to_vec();
        Process { machine, child, output, reader: Some(reader), expected, input }
    }

    fn machine(&mut self, name: &str) -> &Machine {
        let dir = self.dir.path();
        self.machines.entry(name.to_owned()).or_insert_with(|| Machine::new(dir, name))
    }

    /// Rewrites paths as the reader would see them, and remembers the secrets in the output.
    fn normalize_output(&mut self, machine: &str, output: Vec<String>) -> Vec<String> {
        let machine = &self.machines[machine];
        let home = machine.home.display().to_string();
        let runtime = machine.runtime.display().to_string();
        let shown_home = format!("/home/{}", machine.user());
        let output: Vec<String> = output
            .into_iter()
            .filter(|line| line.as_str() != LOOPBACK_WARNING)
            .map(|line| line.replace(&runtime, "/run/user/1000").replace(&home, &shown_home))
            .collect();
        for (secret, pattern) in self.secrets.iter_mut().zip(SECRETS.iter()) {
            if let Some(found) = output.iter().filter_map(|line| pattern.find(line)).next_back() {
                *secret = Some(found.as_str().to_owned());
            }
        }
        output
    }

    fn with_secrets(&self, input: &str) -> String {
        let mut input = input.to_owned();
        for (secret, pattern) in self.secrets.iter().zip(SECRETS.iter()) {
            if let Some(secret) = secret {
                input = pattern.replace_all(&input, secret.as_str()).into_owned();
            }
        }
        input
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        for command in &mut self.running {
            command.kill();
        }
        // Kills detached daemons by the pids that they have listed in the runtime directory.
        for machine in self.machines.values() {
            let listing = Runtime::at(machine.runtime.join("chinwag")).list();
            for entry in listing.into_iter().flat_map(|listing| listing.live) {
                if let Some(pid) = i32::try_from(entry.pid).ok().and_then(Pid::from_raw) {
                    let _ = kill_process(pid, Signal::KILL);
                }
            }
        }
    }
}

/// The directory, below a machine's home, of the programs that stand in for the system's.
const STUBS: &str = ".local/bin";

impl Machine {
    fn new(dir: &Path, name: &str) -> Self {
        let home = dir.join(if name.is_empty() { "you" } else { name });
        let runtime = home.join("run");
        let data = home.join(DATA_DIR);
        let stubs = home.join(STUBS);
        for dir in [&runtime, &data, &stubs] {
            DirBuilder::new().recursive(true).mode(0o700).create(dir).unwrap();
        }
        // The book shows a machine that has a service manager.
        std::os::unix::fs::symlink("/bin/true", stubs.join("systemctl")).unwrap();
        let host = if name.is_empty() { "alpha" } else { name };
        // A fixed port across restarts, like 7171 on a real machine.
        let (port, reservation) = reserve_port();
        let config = format!("name = \"{host}\"\nlisten = [\"127.0.0.1:{port}\"]\n");
        fs::write(data.join("config.toml"), config).unwrap();
        Machine { home, runtime, name: name.to_owned(), command_prefix: Vec::new(), _port: reservation }
    }

    fn user(&self) -> &str {
        if self.name.is_empty() { "you" } else { &self.name }
    }

    fn set_env(&self, command: &mut Command) {
        let bin = crate::program().parent().unwrap();
        command.env(
            "PATH",
            format!("{}:{}:{}", bin.display(), self.home.join(STUBS).display(), PROGRAM_DIRS.join(":")),
        );
        command.env("HOME", &self.home).env("XDG_RUNTIME_DIR", &self.runtime);
        // macOS has no session directories.
        if cfg!(target_os = "macos") {
            command.env("CHINWAG_RUNTIME_DIR", self.runtime.join("chinwag"));
        }
        if !self.name.is_empty() {
            // `CHINWAG_NAME` stands in for the machine's host name.
            command.env("CHINWAG_NAME", &self.name);
        }
        command.current_dir(&self.home);
    }
}

impl Process {
    /// Whether the command lacks its expected output, and may still print it.
    fn is_awaited(&mut self) -> bool {
        !matches_prefix(&self.expected, &self.output.lock().unwrap())
            && self.child.try_wait().unwrap().is_none()
    }

    /// Waits until the command exits, and returns its output.
    fn wait(&mut self) -> Vec<String> {
        let deadline = Instant::now() + COMMAND_TIMEOUT;
        while self.child.try_wait().unwrap().is_none() {
            if Instant::now() > deadline {
                self.kill();
                panic!(
                    "the command does not exit: {}\n{}",
                    self.input,
                    self.output.lock().unwrap().join("\n")
                );
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        // A background process of the shell may keep the pipe open.
        let deadline = Instant::now() + RETRY_TIMEOUT / 3;
        while self.reader.as_ref().is_some_and(|reader| !reader.is_finished()) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(2));
        }
        self.output.lock().unwrap().clone()
    }

    fn process_group(&self) -> Option<Pid> {
        i32::try_from(self.child.id()).ok().and_then(Pid::from_raw)
    }

    fn interrupt(&self) {
        if let Some(group) = self.process_group() {
            let _ = kill_process_group(group, Signal::INT);
        }
    }

    fn kill(&mut self) {
        // The group's id is valid only until its leader has been reaped.
        if let (Ok(None), Some(group)) = (self.child.try_wait(), self.process_group()) {
            let _ = kill_process_group(group, Signal::KILL);
        }
        let _ = self.child.wait();
    }
}

/// A port that is free for TCP and for UDP, and its reservation: a socket on a corresponding port above
/// [`PORTS`]. That keeps other test processes away while the daemon is stopped.
fn reserve_port() -> (u16, UdpSocket) {
    let reserve = |port: u16| {
        let reservation = UdpSocket::bind(("127.0.0.1", port - PORTS.start + PORTS.end)).ok()?;
        TcpListener::bind(("127.0.0.1", port)).ok()?;
        UdpSocket::bind(("127.0.0.1", port)).ok()?;
        Some((port, reservation))
    };
    PORTS.into_iter().find_map(reserve).expect("a free port")
}

/// Whether a command changes nothing, so that it can be repeated.
fn is_read_only(input: &str) -> bool {
    const READS: [&str; 6] = ["get", "members", "doctor", "status", "keys", "explain"];
    const DHT_READS: [&str; 3] = ["find", "get", "ls"];
    let input = input.trim_suffix(r#"; echo "exit code $?""#);
    let words: Vec<&str> = input.split_whitespace().collect();
    match words.as_slice() {
        ["chinwag", "services"] => true,
        ["chinwag", "-n", _, "dht", verb, ..] | ["chinwag", "dht", verb, ..] => {
            DHT_READS.contains(verb) && !input.contains(['&', ';'])
        }
        ["chinwag", "-n", _, "--json", verb, ..]
        | ["chinwag", "-n", _, verb, ..]
        | ["chinwag", "--json", verb, ..]
        | ["chinwag", verb, ..] => READS.contains(verb) && !input.contains(['&', ';']),
        ["curl", ..] => !["-d", "-X", "--data", "--data-binary"].iter().any(|flag| words.contains(flag)),
        ["ls" | "grep" | "dig", ..] => !input.contains(['&', ';', '>']),
        _ => false,
    }
}

/// Whether the output ends with the expected lines.
fn matches_suffix(expected: &[String], output: &[String]) -> bool {
    (0..=output.len()).any(|n| matches(expected, &output[n..]))
}

#[cfg(test)]
mod tests {
    use super::super::page::blocks;
    use super::*;

    /// Returns the numbers of mismatched steps and of mismatched watchers.
    fn count_mismatches(page: &str) -> (usize, usize) {
        let mut runner = Runner::new();
        let steps = blocks(page).unwrap().iter().map(|block| runner.play(block).len()).sum();
        (steps, runner.finish().len())
    }

    #[test]
    fn a_page_whose_output_matches_has_no_mismatches() {
        assert_eq!(count_mismatches("```console\n$ echo a; echo b >&2\na\nb\n$ true\n```"), (0, 0));
        assert_eq!(count_mismatches("```console\nada$ echo ~ $CHINWAG_NAME\n/home/ada ada\n```"), (0, 0));
        assert_eq!(
            count_mismatches("<!-- runs on -->\n```console\n$ echo a; exec sleep 20\na\n^C\n```"),
            (0, 0)
        );
        let watched = "<!-- watches -->\n```console\n$ echo a; exec sleep 20\na\n```";
        assert_eq!(count_mismatches(watched), (0, 0));
        // The printed secret replaces the one on the page.
        let secret = "```console\n$ echo cw2home-AAAA-BBBB\ncw2home-CCCC-DDDD\n$ echo cw2home-CCCC-DDDD | cut -c9-\nAAAA-BBBB\n```";
        assert_eq!(count_mismatches(secret), (0, 0));
    }

    #[test]
    fn mismatched_output_is_reported() {
        for wrong in ["$ echo a\nb", "$ echo a", "$ echo a\na\nb", "$ no-such-command"] {
            assert_eq!(count_mismatches(&format!("```console\n{wrong}\n```")), (1, 0), "{wrong}");
        }
        assert_eq!(count_mismatches("<!-- runs on -->\n```console\n$ echo a\nb\n```"), (1, 0));
        assert_eq!(
            count_mismatches("<!-- watches -->\n```console\n$ echo a; exec sleep 0.5\nb\n```"),
            (0, 1)
        );
    }

    #[test]
    fn only_read_only_commands_are_retried() {
        for read in [
            "chinwag -n a get k",
            "chinwag members",
            "chinwag -n a dht find k",
            "curl -s http://x",
            r#"chinwag get k; echo "exit code $?""#,
        ] {
            assert!(is_read_only(read), "{read}");
        }
        for write in [
            "chinwag set k get",
            "chinwag -n a incr k",
            "chinwag -n a dht put get k",
            "curl -d x http://x",
            "kill 1",
            "chinwag leave && chinwag status",
        ] {
            assert!(!is_read_only(write), "{write}");
        }
    }
}
