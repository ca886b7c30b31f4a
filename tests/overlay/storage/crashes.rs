//! The crash test, after "How SQLite Is Tested": each command that changes something is cut at each of its
//! fsyncs in turn, and just after its answer. Then the daemon must start by itself, the change must be there
//! wholly or not at all, it must be there if it was acknowledged, and repeating the command must complete it.
//!
//! `crashes/scenes.toml` has the commands and their checks, as shell scripts. `CHINWAG_SCENE=NAME,NAME`
//! selects scenes of the slow tests, of which each kind of [`Loss`] has one.

mod disk;

use chinwag_harness::settings::has_programs;
use chinwag_harness::{TIMEOUT, TestEnv, repository};
use disk::{Disk, Loss};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::net::{Ipv4Addr, UdpSocket};
use std::process::{Child, Stdio};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

/// How long the last fsync hangs before the crash. A command that doesn't wait for it answers in this time.
const STALL: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// A scene waits about as long as it computes.
const SCENES_PER_CORE: usize = 3;
/// The members listen on the next ports.
const RESERVATION_PORT: u16 = 27_170;
const SOCKET: &str = "disk.sock";
/// The file that exists once the power has been cut.
const CUT_FILE: &str = "cut";

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Scenes {
    /// The commands that store nothing.
    exempt: BTreeSet<String>,
    /// The beginning of each script.
    prelude: String,
    /// Starts the daemon after a crash.
    recover: String,
    /// Fails if that daemon finds damage.
    check: String,
    /// Starts the peer again.
    resume: String,
    scenes: BTreeMap<String, Scene>,
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Scene {
    prepare: String,
    /// The command that is cut. Exit code 0 is its acknowledgement.
    command: String,
    /// Succeeds if the change is there wholly.
    done: String,
    /// Succeeds if the change is not there at all.
    undone: String,
    /// Runs last, when the command is complete and the other members run again.
    #[serde(default)]
    finally: String,
    /// Whether `prepare` damages the disk, so that the daemon is right to report that.
    #[serde(default)]
    is_damaged: bool,
}

fn read_repository_file(path: &str) -> String {
    fs::read_to_string(repository().join(path)).unwrap()
}

impl Scenes {
    fn read() -> Self {
        toml::from_str(&read_repository_file("tests/overlay/storage/crashes/scenes.toml")).unwrap()
    }

    /// The commands of a reference that neither are exempt nor are cut in a scene.
    fn uncovered<'a>(&self, reference: &'a str) -> Vec<&'a str> {
        let is_cut = |command: &str| {
            self.scenes
                .values()
                .any(|scene| format!(" {} ", scene.command).contains(&format!(" a {command} ")))
        };
        let commands = reference.lines().filter_map(|line| line.strip_prefix("## chinwag "));
        commands.filter(|command| !self.exempt.contains(*command) && !is_cut(command)).collect()
    }

    /// Cuts a scene at each fsync, and after its answer. Returns the number of cuts, or the first violation.
    fn play(&self, name: &str, loss: Loss, ignores_fsync: bool) -> Result<usize, String> {
        for fsyncs in 0.. {
            let has_stalled = Machines::new(self)
                .play(&self.scenes[name], fsyncs, loss, ignores_fsync)
                .map_err(|why| format!("{name}, cut after {fsyncs} fsyncs, losing {loss:?}: {why}"))?;
            if !has_stalled {
                return Ok(fsyncs + 1);
            }
        }
        unreachable!("a command has fewer fsyncs than a usize can count")
    }
}

/// The member `a`, whose home directory is on the disk that crashes, and its peers.
struct Machines<'a> {
    scenes: &'a Scenes,
    /// A loopback address of their own, so that the members keep their ports across restarts. This socket
    /// reserves it, also against other test processes.
    address: UdpSocket,
    disk: Disk,
    env: TestEnv,
}

impl<'a> Machines<'a> {
    fn new(scenes: &'a Scenes) -> Self {
        let reserve = |host| UdpSocket::bind((Ipv4Addr::new(127, 71, 0, host), RESERVATION_PORT)).ok();
        let address = (1..=254).find_map(reserve).expect("a free loopback address");
        let env = TestEnv::new();
        Machines { scenes, address, disk: Disk::create(&env.path().join("a"), &env.path().join(SOCKET)), env }
    }

    /// Plays a scene with one crash. Returns whether the command needed more than `fsyncs`.
    fn play(&self, scene: &Scene, fsyncs: usize, loss: Loss, ignores_fsync: bool) -> Result<bool, String> {
        self.run(&scene.prepare).map_err(|why| format!("the preparation fails:\n{why}"))?;
        if ignores_fsync {
            self.disk.ignore_fsync();
        }
        self.disk.stall_after(fsyncs);
        let (is_acknowledged, has_stalled) = self.cut(&scene.command)?;
        self.disk.turn_on(loss);

        self.run(&self.scenes.recover).map_err(|why| format!("the recovery fails:\n{why}"))?;
        if !scene.is_damaged {
            self.run(&self.scenes.check).map_err(|why| format!("the daemon finds damage:\n{why}"))?;
        }
        let done = self.run(&scene.done);
        if let Err(why) = &done {
            if is_acknowledged {
                return Err(format!("the acknowledged change is lost:\n{why}"));
            }
            self.run(&scene.undone).map_err(|more| format!("a part of the change is there:\n{why}{more}"))?;
        }
        self.run(&self.scenes.resume).map_err(|why| format!("the peer does not start:\n{why}"))?;
        if !is_acknowledged {
            // A command may refuse to do again what is done.
            let repeated = self.run(&scene.command).or_else(|why| done.map_err(|_| why));
            repeated.map_err(|why| format!("the repeated command fails:\n{why}"))?;
            self.run(&scene.done).map_err(|why| format!("the repeated command is incomplete:\n{why}"))?;
        }
        self.run(&scene.finally).map_err(|why| format!("the last check fails:\n{why}"))?;
        Ok(has_stalled)
    }

    /// Runs `command` until it ends or the disk has stalled. Then kills all members, so that `a` recovers
    /// without help. Returns whether the command has succeeded, and whether the disk has stalled.
    fn cut(&self, command: &str) -> Result<(bool, bool), String> {
        let mut child = self.spawn(command);
        let mut stalled = None;
        let status = loop {
            stalled = stalled.or_else(|| self.disk.is_stalled().then(Instant::now));
            let status = child.try_wait().unwrap();
            if status.is_some() || stalled.is_some_and(|since| since.elapsed() > STALL) {
                break status;
            }
            thread::sleep(POLL_INTERVAL);
        };
        File::create(self.env.path().join(CUT_FILE)).unwrap();
        self.disk.turn_off();
        self.kill_all();
        child.wait().unwrap();
        match status {
            Some(status) if !status.success() => Err(format!("the command fails:\n{}", self.output())),
            _ => Ok((status.is_some(), stalled.is_some())),
        }
    }

    /// Runs a script. The error has its trace and output.
    fn run(&self, script: &str) -> Result<(), String> {
        if self.spawn(script).wait().unwrap().success() { Ok(()) } else { Err(self.output()) }
    }

    fn spawn(&self, script: &str) -> Child {
        let output = File::create(self.env.path().join("output")).unwrap();
        let mut shell = self.env.command("timeout");
        shell
            .arg((2 * TIMEOUT).as_secs().to_string())
            .args(["bash", "-ec"])
            .arg(format!("{}\n{script}", self.scenes.prelude));
        shell.env("CRASH_DISK", self.env.path().join(SOCKET));
        shell.env("IP", self.address.local_addr().unwrap().ip().to_string());
        // `kill_all` misses a process that is in the middle of an exec. The library ends it, if its script
        // began before the cut.
        let cut_file = self.env.path().join(CUT_FILE);
        if !cut_file.exists() {
            shell.env("CRASH_CUT_FILE", cut_file);
        }
        shell.env("LIBRARY", disk::library()).env("REPOSITORY", repository());
        shell.stdin(Stdio::null()).stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap()
    }

    fn output(&self) -> String {
        fs::read_to_string(self.env.path().join("output")).unwrap()
    }

    /// Kills the scripts and all that they have started, which has inherited their variable `CRASH_DISK`.
    fn kill_all(&self) {
        let marker = format!("CRASH_DISK={}", self.env.path().join(SOCKET).display());
        let is_marked = |process: &fs::DirEntry| {
            let variables = fs::read(process.path().join("environ")).unwrap_or_default();
            variables.split(|byte| *byte == 0).any(|variable| variable == marker.as_bytes())
        };
        loop {
            let processes = fs::read_dir("/proc").unwrap().flatten().filter(is_marked);
            let pids =
                processes.filter_map(|process| Pid::from_raw(process.file_name().to_str()?.parse().ok()?));
            if pids.filter(|pid| kill_process(*pid, Signal::KILL).is_ok()).count() == 0 {
                return;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Machines<'_> {
    fn drop(&mut self) {
        self.kill_all();
    }
}

#[test]
fn every_command_has_a_scene_or_stores_nothing() {
    let scenes = Scenes::read();
    let reference = read_repository_file("docs/src/reference/cli.md");
    assert_eq!(
        scenes.uncovered(&reference),
        [""; 0],
        "add a scene to tests/overlay/storage/crashes/scenes.toml"
    );
    assert_eq!(scenes.uncovered("## chinwag set\n## chinwag get\n## chinwag file move"), ["file move"]);
    for command in &scenes.exempt {
        assert!(reference.contains(&format!("## chinwag {command}\n")), "{command} is no command");
    }
}

#[test]
fn a_write_survives_a_cut_at_each_fsync_unless_fsync_does_nothing() {
    if !has_programs(&["cc", "bash"]) {
        return;
    }
    let scenes = Scenes::read();
    assert!(scenes.play("set", Loss::Everything, false).unwrap_or_else(|why| panic!("{why}")) > 1);
    let violation = scenes.play("set", Loss::Everything, true).unwrap_err();
    assert!(violation.contains("the acknowledged change is lost"), "{violation}");
}

/// The price of sending a write while its fsync runs.
#[test]
fn a_write_that_is_cut_between_its_send_and_its_fsync_returns_as_a_conflict() {
    if !has_programs(&["cc", "bash"]) {
        return;
    }
    let scenes = Scenes::read();
    let machines = Machines::new(&scenes);
    let run = |script: &str| machines.run(script).unwrap_or_else(|why| panic!("{why}"));
    // The stop saves the members' clocks, which would otherwise take the first fsync after the stall.
    run("a_invites_b; a set k old --wait all; a wait; a restart; a wait");
    machines.disk.stall_after(0);
    let command = "a set k unanswered >answer & soon is unanswered b get k; is old a get k; [ ! -s answer ]";
    run(command);
    machines.disk.turn_off();
    machines.kill_all();
    machines.disk.turn_on(Loss::Everything);
    run(&scenes.recover);
    run(&scenes.check);
    run("is old a get k; a set k retry; b up; a wait");
    run("for member in a b; do has unanswered $member get k --json; has retry $member get k --json; done");
}

/// The gate's sample, with a scene for each of the other stores.
#[test]
fn a_replicated_write_a_record_and_an_eviction_survive_a_cut_at_each_fsync() {
    if !has_programs(&["cc", "bash"]) {
        return;
    }
    let scenes = Scenes::read();
    for name in ["set-at-a-peer", "dht-put", "evict"] {
        assert!(scenes.play(name, Loss::Everything, false).unwrap_or_else(|why| panic!("{why}")) > 1);
    }
}

#[test]
#[ignore = "slow"]
fn every_command_survives_a_cut_at_each_fsync_losing_everything() {
    play_all_scenes(Loss::Everything);
}

#[test]
#[ignore = "slow"]
fn every_command_survives_a_cut_at_each_fsync_losing_nothing() {
    play_all_scenes(Loss::Nothing);
}

#[test]
#[ignore = "slow"]
fn every_command_survives_a_cut_at_each_fsync_losing_bytes() {
    play_all_scenes(Loss::Bytes);
}

fn play_all_scenes(loss: Loss) {
    if !has_programs(&["cc", "bash"]) {
        return;
    }

    let scenes = Scenes::read();
    let only = std::env::var("CHINWAG_SCENE").ok();
    let names = scenes
        .scenes
        .keys()
        .filter(|name| only.as_ref().is_none_or(|only| only.split(',').any(|only| only == *name)));
    let plays: Vec<_> = names.collect();
    assert!(!plays.is_empty(), "no scene is named {only:?}");

    let plays = Mutex::new(plays.into_iter());
    let violations = Mutex::new(Vec::new());
    let next = || plays.lock().unwrap().next();
    thread::scope(|scope| {
        for _ in 0..SCENES_PER_CORE * thread::available_parallelism().unwrap().get() {
            scope.spawn(|| {
                while let Some(name) = next() {
                    let started = Instant::now();
                    match scenes.play(name, loss, false) {
                        Ok(cuts) => {
                            eprintln!("{name}, losing {loss:?}: {cuts} cuts in {:.1?}", started.elapsed())
                        }
                        Err(why) => {
                            eprintln!("{why}");
                            violations.lock().unwrap().push(name);
                        }
                    }
                }
            });
        }
    });

    let violations = violations.into_inner().unwrap();
    assert!(violations.is_empty(), "these scenes fail: {violations:?}");
}
