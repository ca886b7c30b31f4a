//! Tests that need root: a container's first process, and `sudo`.

use chinwag_api::runtime::Runtime;
use chinwag_harness::settings::can_run;
use chinwag_harness::{TestEnv, ensure, eventually, process, set};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, chown, lchown, symlink};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Stdio};

/// A user id that is unused on any machine.
const USER: u32 = 1_000_000_007;

/// A script that gives a private directory to [`USER`], and writes into it.
fn use_foreign_dir() -> String {
    format!("mkdir -m 700 dir; chown {USER} dir; touch dir/file")
}

/// Kills a process when the test ends.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// `unshare` makes the daemon process 1 of a new namespace, as a container does.
fn spawn_as_pid_1(env: &TestEnv, flags: &[&str]) -> KillOnDrop {
    let mut command = process::command("unshare");
    command.args(["--pid", "--fork", "--kill-child", "--mount-proc"]).arg(chinwag_harness::program());
    command
        .args(["daemon", "--listen", "127.0.0.1:0", "--name", "first", "--data"])
        .arg(env.data_dir("first"))
        .args(flags);
    command.env("CHINWAG_RUNTIME_DIR", env.runtime()).stdin(Stdio::null()).stderr(Stdio::null());
    KillOnDrop(command.spawn().unwrap())
}

/// Returns the pid (in this namespace) and the state of each child of a process.
fn children(pid: u32) -> Vec<(u32, char)> {
    let all = std::fs::read_dir("/proc")
        .unwrap()
        .filter_map(|found| found.ok()?.file_name().to_str()?.parse().ok());
    let child = |child: u32| {
        let stat = std::fs::read_to_string(format!("/proc/{child}/stat")).ok()?;
        let mut fields = stat.rsplit_once(") ")?.1.split(' ');
        let state = fields.next()?.chars().next()?;
        (fields.next()?.parse() == Ok(pid)).then_some((child, state))
    };
    all.filter_map(child).collect()
}

#[tokio::test]
async fn daemon_as_pid_1_reaps_orphans_and_forwards_signals() {
    if !can_run("unshare --pid --fork --mount-proc true") {
        return;
    }
    let env = TestEnv::new();
    // Two existing members trigger the new member's hook twice.
    let [alpha, _beta] = env.overlay(["alpha", "beta"]).await;
    let invite = env.path().join("invite");
    let hook_log = env.path().join("told");
    std::fs::File::create(&invite).unwrap().write_all((alpha.invite().await + "\n").as_bytes()).unwrap();
    // Each hook command leaves an orphan process, which exits after the command.
    let command = format!("(sleep 0.1; echo >> {}) & exit 0", hook_log.display());
    let flags = ["--join", &format!("@{}", invite.display()), "--on-member", &command, "--tags", "role=db"];
    let mut first = spawn_as_pid_1(&env, &flags);
    eventually("the orphans of two commands have ended", async || {
        let orphans = std::fs::read_to_string(&hook_log).unwrap_or_default().len();
        ensure(orphans >= 2, || format!("{orphans} so far"))
    })
    .await;
    let [(one, _)] = children(first.0.id())[..] else { panic!("unshare has one child") };
    eventually("no zombie is left", async || {
        let children = children(one);
        ensure(children.len() == 1 && children[0].1 != 'Z', || format!("{children:?}"))
    })
    .await;

    // The kernel drops signals that process 1 has no handler for, so this tests that the daemon installs one.
    rustix::process::kill_process(
        rustix::process::Pid::from_raw(one as i32).unwrap(),
        rustix::process::Signal::TERM,
    )
    .unwrap();
    let ended = eventually("it ends", async || first.0.try_wait().unwrap().ok_or("it runs".to_owned())).await;
    assert_eq!(ended.code(), Some(0));
    let stopped = alpha.wait_for_events("member.stopped", 1).await;
    assert_eq!(stopped.iter().map(|event| event.field("name")).collect::<Vec<_>>(), ["first"]);
}

#[tokio::test]
async fn sudo_reaches_the_calling_users_daemon() {
    if !can_run(&format!("{}; setpriv --reuid {USER} --regid {USER} --clear-groups true", use_foreign_dir()))
    {
        return;
    }
    let env = TestEnv::new();
    let runtime = format!("/tmp/chinwag-{USER}");
    let home = env.data_dir("user");
    std::fs::create_dir(&home).unwrap();
    chown(&home, Some(USER), Some(USER)).unwrap();
    std::fs::set_permissions(env.path(), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    // Another user may be unable to read the build directory.
    let program = env.path().join("chinwag");
    // Another process copies it: a child that a parallel test forks would inherit the open file,
    // which then can't be run.
    let mut install = process::command("install");
    assert!(
        install.args(["-m", "755"]).arg(chinwag_harness::program()).arg(&program).status().unwrap().success()
    );
    let mut command = process::command(program);
    command.env("HOME", &home).args(["daemon", "--name", "theirs"]).uid(USER).gid(USER);
    let daemon =
        KillOnDrop(command.current_dir(&home).stdin(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    eventually("it runs", async || {
        ensure(Runtime::at(&runtime).path().join("theirs.json").exists(), || runtime.clone())
    })
    .await;
    assert_eq!(std::fs::metadata(&runtime).unwrap().uid(), USER);

    let sudo = |line: &str| {
        let mut command = env.chinwag();
        command.env_remove("CHINWAG_RUNTIME_DIR").env("XDG_RUNTIME_DIR", env.runtime());
        command.env("SUDO_UID", USER.to_string()).args(line.split(' ')).output().unwrap()
    };
    let status = sudo("-n theirs status");
    assert!(status.status.success() && status.stdout.starts_with(b"theirs "), "{status:?}");
    // Root may query through this runtime directory, but may not start its own daemons in it.
    let mut command = env.chinwag();
    command.env("CHINWAG_RUNTIME_DIR", &runtime);
    let status = command.args(["-n", "theirs", "status"]).output().unwrap();
    assert!(status.status.success(), "as in a container, where root asks by the variable: {status:?}");
    let output =
        env.chinwag().env("CHINWAG_RUNTIME_DIR", &runtime).args(["up", "--data", "mine"]).output().unwrap();
    assert_eq!(output.status.code(), Some(4), "{output:?}");

    let stopped = sudo("-n theirs down");
    assert!(stopped.status.success(), "{stopped:?}");
    drop(daemon);
    std::fs::remove_dir_all(&runtime).unwrap();
}

#[tokio::test]
async fn no_command_writes_through_a_link_of_another_user() {
    if !can_run(&use_foreign_dir()) {
        return;
    }
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    alpha.write(vec![set("app", "value")]).await.unwrap();
    let at = |name: &str| env.path().join(name);
    std::fs::write(at("shared"), "bytes").unwrap();
    env.run("file put shared").await.exits(0);
    for dir in ["etc", "service"] {
        std::fs::create_dir(at(dir)).unwrap();
    }
    std::fs::write(at("etc/passwd"), "root's").unwrap();
    let links = [
        ("service/conf", "etc/passwd"),
        ("service/chinwag.1", "etc/passwd"),
        ("service/config.toml", "etc/passwd"),
        ("service/new", "etc/new"),
        ("service/dir", "etc"),
    ];
    for (link, target) in links {
        symlink(at(target), at(link)).unwrap();
        lchown(at(link), Some(USER), None).unwrap();
    }

    const REFUSAL: &str = "root follows no link of another user";
    for line in [
        "get app -o service/conf",
        "get app -o service/new",
        "get app -o service/dir/passwd",
        "file get shared -o service/conf",
        "file get shared -o service/dir",
        "man -o service",
        "man -o service/dir",
    ] {
        env.run(line).await.exits(4).assert_stderr(REFUSAL);
    }
    for line in [
        "file put service/dir",
        "file put service/conf",
        "data import service/conf",
        "config --data service set metered on",
    ] {
        env.run(line).await.exits(2).assert_stderr(REFUSAL);
    }
    let mut watch = env.chinwag();
    watch.args(["watch", "app", "--to", "service/conf"]).stdout(std::fs::File::create(at("log")).unwrap());
    let _watch = KillOnDrop(watch.spawn().unwrap());
    eventually("the watch refuses the link", async || {
        let log = std::fs::read_to_string(at("log")).unwrap();
        ensure(log.contains(REFUSAL), || log.clone())
    })
    .await;
    assert_eq!(std::fs::read_to_string(at("etc/passwd")).unwrap(), "root's");
    assert_eq!(at("etc").read_dir().unwrap().count(), 1);
}
