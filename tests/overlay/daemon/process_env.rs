//! A daemon is independent of the shell that started it: its open files, directory, environment,
//! session and program.

use chinwag_harness::settings::can_run;
use chinwag_harness::{TestEnv, ensure, eventually, process, program};
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Output;

const UP: &str = "up --listen 127.0.0.1:0 --mdns off";

/// Kills the daemon that runs on this data directory when the test ends.
struct DetachedDaemon(PathBuf);

impl DetachedDaemon {
    fn pid(&self) -> Option<i32> {
        let lock = self.0.join("lock");
        fs::File::open(&lock).ok()?.try_lock().err()?;
        fs::read_to_string(lock).ok()?.parse().ok()
    }

    fn proc(&self, file: &str) -> PathBuf {
        format!("/proc/{}/{file}", self.pid().unwrap()).into()
    }
}

impl Drop for DetachedDaemon {
    fn drop(&mut self) {
        if let Some(pid) = self.pid().and_then(Pid::from_raw) {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

/// Runs a shell script that must succeed, in the test's directory and environment.
#[track_caller]
fn sh(env: &TestEnv, script: &str) {
    let output = env.command("sh").args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
}

fn contains(file: impl AsRef<Path>, text: &str) -> bool {
    String::from_utf8_lossy(&fs::read(file).unwrap()).contains(text)
}

#[tokio::test]
async fn detached_daemon_inherits_no_lock_cwd_or_notify_socket() {
    let env = TestEnv::new();
    let daemon = DetachedDaemon(env.data_dir("ada"));
    sh(&env, "mkdir stick; touch ada.toml");
    let flags = "--name ada --data ../ada --config=../ada.toml --init home --invite-to ../invite";
    sh(&env, &format!("cd stick; NOTIFY_SOCKET=/unit flock ../job.lock chinwag {UP} {flags}"));
    sh(&env, "flock --nonblock job.lock true");
    assert_eq!(fs::read_link(daemon.proc("cwd")).unwrap(), daemon.0.canonicalize().unwrap());
    assert!(!contains(daemon.proc("environ"), "NOTIFY_SOCKET"));

    // The relative paths keep their meaning, also after a restart.
    let invite = env.path().join("invite");
    eventually("the invite is written", async || ensure(invite.exists(), String::new)).await;
    env.run("set k v").await.exits(0);
    env.run("restart").await.exits(0);
    assert_eq!(env.run("get k").await.exits(0).out, "v");
}

#[tokio::test]
async fn an_invite_does_not_stay_in_the_process_list() {
    let env = TestEnv::new();
    let [alpha] = env.overlay(["alpha"]).await;
    let token = alpha.invite().await;
    let detached = DetachedDaemon(env.data_dir("beta"));
    sh(&env, &format!("chinwag {UP} --name beta --data beta --join {token}"));
    assert!(!contains(detached.proc("cmdline"), &token));
    env.run("-n beta restart").await.exits(0);
    assert!(!contains(detached.proc("cmdline"), &token));

    let token = alpha.invite().await;
    let gamma = env.start_with("gamma", &["--listen", "127.0.0.1:0"], &[&format!("--join={token}")]).await;
    assert!(gamma.status().await.overlay.is_some());
    assert!(!contains(format!("/proc/{}/cmdline", gamma.pid()), &token), "nor in the foreground");
}

#[tokio::test]
async fn restart_runs_the_new_target_of_a_symlink() {
    let env = TestEnv::new();
    let daemon = DetachedDaemon(env.data_dir("ada"));
    sh(&env, "mkdir bin");
    let link = env.path().join("bin/chinwag");
    let upgrade = env.path().join("upgrade");
    symlink(program(), &link).unwrap();
    sh(&env, &format!("PATH=$PWD/bin chinwag {UP} --name ada --data ada"));

    let script = format!("#!/bin/sh\nexport UPGRADED=yes\nexec '{}' \"$@\"\n", program().display());
    fs::write(&upgrade, script).unwrap();
    fs::set_permissions(&upgrade, fs::Permissions::from_mode(0o755)).unwrap();
    sh(&env, "ln -sf ../upgrade bin/chinwag");
    env.run("restart").await.exits(0);
    assert!(contains(daemon.proc("environ"), "UPGRADED=yes"));
}

#[tokio::test]
async fn paths_that_are_not_utf8_are_refused_and_never_panic() {
    let env = TestEnv::new();
    let latin1 = env.path().join(OsStr::from_bytes(b"caf\xe9"));
    let with = |line: &'static str| line.split(' ').map(OsStr::new).chain([latin1.as_os_str()]);
    for line in ["daemon --data", "up --data", "init home --data", "lab --json --dir"] {
        env.cli(with(line)).await.exits(2).assert_stderr("UTF-8");
        assert!(!latin1.exists(), "{line}");
    }
    fs::create_dir(&latin1).unwrap();
    symlink(&latin1, env.data_dir("link")).unwrap();
    env.run("up --data link").await.exits(2).assert_stderr("UTF-8");
    for line in ["doctor --json --data", "doctor --store --json --data"] {
        env.cli(with(line)).await.exits(2).assert_stderr("UTF-8");
    }
    let mut up = env.chinwag();
    let output =
        up.env("CHINWAG_RUNTIME_DIR", latin1.join("run")).args(["up", "--data", "ada"]).output().unwrap();
    assert!(
        output.status.code() == Some(4) && String::from_utf8_lossy(&output.stderr).contains("UTF-8"),
        "{output:?}"
    );
}

/// A daemon that outlived a logout has its socket in `/tmp`,
/// while the user's next session has a new runtime directory.
#[test]
fn the_up_command_finds_the_daemon_of_an_earlier_login_session() {
    let abilities = "mount -t tmpfs none /run; ip link set lo up; setpriv --reuid 4711 true";
    if !can_run(&format!("unshare --mount --net --pid --fork --mount-proc sh -ec '{abilities}'")) {
        return;
    }

    let script = r#"
        mount -t tmpfs -o mode=755 none /run; mkdir /run/bin /run/user; install -m 755 "$0" /run/bin
        mount -t tmpfs none /tmp; cd /; install -d -o 4711 /run/home
        login() { install -d -o 4711 -m 700 /run/user/4711; }
        c() { setpriv --reuid 4711 --regid 4711 --clear-groups env -i HOME=/run/home /run/bin/chinwag "$@"; }
        ip link set lo up
        login; c up --init home; c set greeting hello
        rm -r /run/user/4711
        timeout 30 sh -c 'until ls /tmp/chinwag-4711/*.json; do sleep 0.1; done'
        login; c up; c get greeting
    "#;

    let mut command = process::command("unshare");
    command.args([
        "--mount",
        "--net",
        "--pid",
        "--fork",
        "--mount-proc",
        "--kill-child",
        "sh",
        "-ec",
        script,
    ]);

    let output: Output = command.arg(program()).output().unwrap();
    let out = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && out.contains("is already running") && out.ends_with("\nhello"),
        "{output:?}"
    );
}

#[tokio::test]
async fn usage_errors_follow_the_json_flag() {
    let env = TestEnv::new();
    for (line, word) in [("--json get", "<KEY>"), ("bogus --json", "bogus"), ("get a --bad --json", "--bad")]
    {
        let output = env.run(line).await.exits(2);
        let failure: chinwag_api::Failure = chinwag_api::from_json(output.err.as_bytes()).unwrap();
        assert!(failure.message.contains(word), "{output:?}");
    }
    assert!(env.run("get a -- --json").await.exits(2).err.starts_with("error: "));
    assert!(env.run("--json get --help").await.exits(0).out.contains("Usage: "));
}
