//! `chinwag autostart` with a script in place of `systemctl`,
//! and the entries as the systems' own parsers read them.

use chinwag_harness::settings::skip;
use chinwag_harness::{KillOnDrop, TestEnv, ensure, eventually, program, repository};
use chinwag_os::autostart::{Job, launchd, systemd};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

/// A directory's name with all that is special in a unit or in XML.
const ODD_NAME: &str = r#"Zoë's "50%h" $HOME \ <&>"#;

/// The script in a test's `PATH`. Kills its daemons when it is dropped.
struct Manager<'a> {
    env: &'a TestEnv,
    _guard: KillOnDrop<'a>,
}

impl<'a> Manager<'a> {
    fn install(env: &'a TestEnv) -> Self {
        fs::create_dir(env.stubs()).unwrap();
        let script = repository().join("tests/harness/systemctl");
        symlink(script, env.stubs().join("systemctl")).unwrap();
        // The machine's own `loginctl` might report that the user lingers.
        symlink("/bin/false", env.stubs().join("loginctl")).unwrap();
        Manager { env, _guard: KillOnDrop(env) }
    }

    /// The verbs that changed something since the last call.
    fn take_calls(&self) -> String {
        let file = self.env.stubs().join("calls");
        let calls = fs::read_to_string(&file).unwrap_or_default();
        fs::write(file, "").unwrap();
        calls.lines().collect::<Vec<_>>().join(" ")
    }

    fn fail(&self, verb: &str) {
        fs::write(self.env.stubs().join(format!("fail-{verb}")), "").unwrap();
    }

    fn units(&self) -> Vec<PathBuf> {
        let files = fs::read_dir(self.env.path().join(".config/systemd/user")).into_iter().flatten();
        files.map(|file| file.unwrap().path()).collect()
    }
}

/// Prepares the member ada in `data`, with settings in its file.
async fn init_ada(env: &TestEnv, data: &str) {
    let flags = "-n ada init home --no-start --listen 127.0.0.1:0 --mdns off --tags role=db --data";
    env.cli(flags.split(' ').chain([data])).await.exits(0);
}

async fn status(env: &TestEnv) -> Value {
    env.run("autostart status --json").await.json()
}

#[tokio::test]
async fn the_units_command_brings_the_member_back_with_its_settings() {
    let env = TestEnv::new();
    let manager = Manager::install(&env);
    init_ada(&env, ODD_NAME).await;
    env.cli(["up", "--data", ODD_NAME]).await.exits(0);
    env.run("set k v").await.exits(0);
    let before = env.run("status --json").await.json();

    let on = env.run("autostart on").await.exits(0).assert_stderr("loginctl enable-linger");
    assert!(on.out.starts_with("✓ ada starts at each login, and is running under systemd"), "{on:?}");
    let unit = fs::read_to_string(&manager.units()[0]).unwrap();
    assert!(unit.lines().all(|line| on.out.contains(line)), "it prints the unit: {on:?}");
    assert_eq!(manager.take_calls(), "enable start");
    assert_eq!(status(&env).await["managed"], true);

    let after = env.run("status --json").await.json();
    assert!(after["id"] == before["id"] && after["pid"] != before["pid"], "{before} {after}");
    assert_eq!(env.run("get k").await.exits(0).out, "v");
    assert_eq!(env.run("members --json").await.json()["members"][0]["tags"], json!({"role": "db"}));

    env.run("autostart on").await.exits(0);
    assert_eq!(manager.take_calls(), "enable", "a repetition doesn't restart the daemon");
}

#[tokio::test]
async fn a_foreground_daemon_keeps_its_flags_under_the_manager() {
    let env = TestEnv::new();
    let _manager = Manager::install(&env);
    let flags = ["--listen", "127.0.0.1:0", "--tags", "role=db"];
    let mut ada = env.start_with("ada", &flags, &["--init", "home"]).await;
    env.run("autostart on").await.exits(0).assert_stderr("Saved ");
    assert!(ada.wait_exit().await.success());
    let member = &env.run("members --json").await.json()["members"][0];
    assert_eq!((&member["name"], &member["tags"]), (&json!("ada"), &json!({"role": "db"})));
}

#[tokio::test]
async fn up_down_and_restart_go_through_the_manager_until_autostart_is_off() {
    let env = TestEnv::new();
    let manager = Manager::install(&env);
    init_ada(&env, "ada").await;
    env.run("autostart on --data ada").await.exits(0);
    manager.take_calls();
    for (line, call) in [("restart", "restart"), ("down", "stop"), ("up --data ada", "start")] {
        env.run(line).await.exits(0);
        assert_eq!(manager.take_calls(), call);
    }
    env.run("autostart status").await.exits(0);

    env.run("autostart off").await.exits(0);
    assert_eq!((manager.take_calls().as_str(), manager.units()), ("stop disable", vec![]));
    env.run("autostart status").await.exits(1);
    env.run("autostart off").await.exits(0);
    env.run("down").await.exits(0);
    assert_eq!(manager.take_calls(), "", "the daemon has continued without the manager");
}

#[tokio::test]
async fn a_failed_restart_under_the_manager_says_that_the_daemon_has_stopped() {
    let env = TestEnv::new();
    let _manager = Manager::install(&env);
    init_ada(&env, "ada").await;
    env.run("autostart on --data ada").await.exits(0);
    fs::write(env.stubs().join("await-exit"), "").unwrap();
    // The check before a restart can't take the lock, so only the start finds this.
    let lock = env.data_dir("ada").join("lock");
    fs::rename(&lock, lock.with_extension("moved")).unwrap();
    fs::create_dir(lock).unwrap();
    let output = env.run("restart").await.exits(4).assert_stderr("ada has stopped, and did not start again");
    output.assert_stderr("cannot write to").assert_stderr("chinwag up --data ");
}

#[tokio::test]
async fn join_with_autostart_is_one_command_and_leave_removes_only_its_entry() {
    let env = TestEnv::new();
    let manager = Manager::install(&env);
    env.run("-n ada init home --data ada --listen 127.0.0.1:0 --autostart").await.exits(0);
    let token = env.run("invite --json").await.exits(0).json()["token"].as_str().unwrap().to_owned();
    env.run(&format!("-n bob join {token} --data bob --listen 127.0.0.1:0 --autostart on")).await.exits(0);
    assert_eq!(manager.units().len(), 2);
    eventually("bob is connected", async || {
        let output = env.run("-n bob set k v --wait all").await;
        ensure(output.code == 0, || format!("{output:?}"))
    })
    .await;

    env.run("-n bob leave").await.exits(0).assert_stderr("Autostart is off");
    assert_eq!(manager.units().len(), 1);
    env.run("-n ada autostart status").await.exits(0);
}

#[tokio::test]
async fn init_asks_on_a_terminal_and_prints_a_hint_elsewhere() {
    let env = TestEnv::new();
    let manager = Manager::install(&env);
    env.run("-n ada init home --data ada").await.exits(0).assert_stderr("autostart --data ada on");
    if env.command("script").arg("--version").output().is_err() {
        return skip("script is not installed (Debian's package bsdutils)");
    }
    for (name, answer, units) in [("bob", "n", 0), ("eve", "", 1)] {
        let line =
            format!("echo {answer} | script -qec 'chinwag -n {name} init home --data {name}' /dev/null");
        let output = env.command("sh").args(["-c", &line]).output().unwrap();
        let has_asked = String::from_utf8_lossy(&output.stdout).contains("at each login? [Y/n]");
        assert!(output.status.success() && has_asked, "{output:?}");
        assert_eq!(manager.units().len(), units, "{output:?}");
    }
}

#[tokio::test]
async fn without_a_manager_nothing_is_changed_and_cron_is_suggested() {
    let env = TestEnv::new();
    let manager = Manager::install(&env);
    manager.fail("show");
    for line in ["autostart on --data ada", "init home --data ada --autostart"] {
        let cron = format!("@reboot {} up --data {}", program().display(), env.data_dir("ada").display());
        env.run(line).await.exits(4).assert_stderr("autostart needs systemd").assert_stderr(&cron);
        assert!(manager.units().is_empty() && !env.data_dir("ada").exists(), "{line}");
    }
    let init = env.run("init home --data ada --listen 127.0.0.1:0").await.exits(0).assert_stderr("@reboot ");
    assert!(!init.err.contains("at each login"), "{init:?}");
}

#[tokio::test]
async fn a_failed_hand_over_removes_the_entry_and_leaves_the_daemon_running() {
    let env = TestEnv::new();
    let manager = Manager::install(&env);
    init_ada(&env, "ada").await;
    env.run("up --data ada").await.exits(0);
    for verb in ["start", "enable"] {
        manager.fail(verb);
        let output = env.run("autostart on").await.exits(4);
        output.assert_stderr(&format!("Failed to {verb}")).assert_stderr("autostart stays off");
        assert!(manager.units().is_empty(), "{verb}");
        env.run("set k v").await.exits(0);
    }
}

#[tokio::test]
async fn up_shows_the_error_of_a_managed_daemon_and_ends_its_restarts() {
    let env = TestEnv::new();
    let manager = Manager::install(&env);
    init_ada(&env, "ada").await;
    env.run("autostart on --data ada").await.exits(0);
    env.run("down").await.exits(0);
    manager.take_calls();
    fs::write(env.data_dir("ada").join("identity.key"), "damaged").unwrap();
    env.run("up --data ada").await.exits(4).assert_stderr("identity.key");
    assert_eq!(manager.take_calls(), "start stop");
}

#[tokio::test]
async fn a_moved_program_is_reported_and_on_repairs_the_entry() {
    let env = TestEnv::new();
    let manager = Manager::install(&env);
    init_ada(&env, "ada").await;
    let old = env.path().join("old place");
    symlink(program(), &old).unwrap();
    let on = env.command(old.to_str().unwrap()).args(["autostart", "on", "--data", "ada"]).output().unwrap();
    assert!(on.status.success(), "{on:?}");
    fs::remove_file(&old).unwrap();

    let output = env.run("autostart status").await.exits(1).assert_stderr("chinwag autostart on");
    assert!(output.out.contains("the program was moved"), "{output:?}");
    manager.take_calls();
    env.run("restart").await.exits(4).assert_stderr("old place, which no longer exists");
    assert_eq!(manager.take_calls(), "", "the daemon could not start again");
    env.run("down").await.exits(0);
    env.run("up --data ada").await.exits(0).assert_stderr("no longer exists");

    env.run("autostart on").await.exits(0);
    let status = status(&env).await;
    assert_eq!((&status["problems"], &status["managed"]), (&json!([]), &json!(true)), "{status}");
}

#[tokio::test]
async fn after_a_reboot_a_command_names_the_command_that_starts_the_member() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    env.run("-n ada init home --data work").await.exits(0);
    env.run("down").await.exits(0);
    let up = format!("try: chinwag up --data {}", env.data_dir("work").display());
    env.run("get k").await.exits(3).assert_stderr("ada, a member of home, is stopped").assert_stderr(&up);
    let has_manager = env.run("autostart status").await.err.contains("autostart on");
    assert_eq!(env.run("get k").await.err.contains("autostart on"), has_manager);
    let other = env.run("-n bob get k").await.exits(3);
    assert!(!other.err.contains("bob up"), "{other:?}");
}

/// launchd restarts a job after every exit code but 0.
#[tokio::test]
async fn under_launchd_a_failure_that_would_repeat_exits_with_0() {
    let env = TestEnv::new();
    fs::create_dir(env.data_dir("ada")).unwrap();
    fs::write(env.data_dir("ada").join("config.toml"), "lisen = []").unwrap();
    let label = format!("XPC_SERVICE_NAME={}", launchd::label("1a2b"));
    env.run_daemon_under(&["env", &label], "ada").await.exits(0).assert_stderr("lisen");
    env.run_daemon("ada", &[]).await.exits(2);
}

/// A job with the program and the data in a directory of this name.
fn job_in(env: &TestEnv, name: &str) -> Job {
    let dir = env.path().join(name);
    fs::create_dir(&dir).unwrap();
    symlink(program(), dir.join("chinwag")).unwrap();
    Job { program: dir.join("chinwag"), log: dir.join("log"), runtime_dir: Some(dir.join("run")), data: dir }
}

/// The book's unit for a watch.
fn watch_unit(env: &TestEnv) -> String {
    fs::create_dir_all(env.path().join(".cargo/bin")).unwrap();
    symlink(program(), env.path().join(".cargo/bin/chinwag")).unwrap();
    let (_, rest) = include_str!("../../../docs/src/programs.md").split_once("```ini\n").unwrap();
    rest.split_once("```").unwrap().0.to_owned()
}

#[test]
fn systemd_accepts_the_units_without_a_warning() {
    let env = TestEnv::new();
    let units = ["plain", "Zoë 100%h ", ODD_NAME].map(|name| systemd::render(&job_in(&env, name)).unwrap());
    for text in units.into_iter().chain([watch_unit(&env)]) {
        let unit = env.path().join("chinwag-test.service");
        fs::write(&unit, &text).unwrap();
        let mut verify = env.command("systemd-analyze");
        verify.env("HOME", env.path());
        verify.env("XDG_RUNTIME_DIR", env.runtime()).args(["--user", "--man=no", "verify"]).arg(&unit);
        let Ok(output) = verify.output() else {
            return skip("systemd-analyze is not installed (Debian's package systemd)");
        };
        // Other lines are about the machine's own units.
        let has_warning = String::from_utf8_lossy(&output.stderr).contains("chinwag-test");
        assert!(output.status.success() && !has_warning, "{text}: {output:?}");
    }
}

#[test]
fn plistlib_reads_the_launch_agents_paths_unchanged() {
    let env = TestEnv::new();
    let job = job_in(&env, ODD_NAME);
    fs::write(env.path().join("plist"), launchd::render("1a2b", &job).unwrap()).unwrap();
    let script = "import json, plistlib; print(json.dumps(plistlib.load(open('plist', 'rb'))))";
    let Ok(output) = env.command("python3").args(["-c", script]).output() else {
        return skip("python3 is not installed");
    };
    let plist: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let args = json!([job.program, "daemon", "--data", job.data, "--runtime-dir", job.runtime_dir]);
    assert_eq!((&plist["ProgramArguments"], &plist["StandardErrorPath"]), (&args, &json!(job.log)));
    assert_eq!((&plist["RunAtLoad"], &plist["KeepAlive"]), (&json!(true), &json!({"SuccessfulExit": false})));
}
