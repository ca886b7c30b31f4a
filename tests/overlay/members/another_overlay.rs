//! A machine in two overlays, at once or one after the other. Nothing passes from one to the other.

use chinwag_api::Kind;
use chinwag_harness::settings::has_programs;
use chinwag_harness::{Daemon, KillOnDrop, LOOPBACK, TIMEOUT, TestEnv, ensure, eventually, set};
use std::fs::{self, File};
use std::process::Stdio;
use tokio::process::{Child, Command};

/// The flags that keep a daemon in the background on this machine.
const LOCAL: &str = "--listen 127.0.0.1:0 --mdns off --port-mapping off";

#[tokio::test]
async fn after_a_leave_a_command_does_not_go_on_to_the_other_overlay() {
    let env = TestEnv::new();
    let _daemons = KillOnDrop(&env);
    env.run(&format!("-n ada init home {LOCAL}")).await.exits(0);
    let work = env.start_founder("atwork").await;
    env.run("leave").await.exits(0);

    for line in ["set wifi/password secret", "leave", "leave --force", "down"] {
        env.run(line).await.exits(3).assert_stderr("has left its overlay").assert_stderr("-n atwork");
    }
    assert_eq!(work.get("wifi/password").await.unwrap_err().kind, Kind::NoSuchKey);

    env.run("init new").await.exits(0);
    assert_eq!(env.run("status --json").await.exits(0).json()["overlay"]["name"], "new");
}

/// Runs a member of `overlay` in the foreground, with `--data`.
async fn start_in_foreground(env: &TestEnv, name: &str, overlay: &str) -> Daemon {
    let mut command = env.chinwag();
    command.args(["daemon", "--stop-on-stdin-close", "--name", name, "--data", overlay]);
    command.args(["--init", overlay]).args(LOCAL.split(' '));
    let mut daemon = Daemon::spawn(env, name, command, &[]);
    daemon.expect_ready().await;
    daemon
}

#[tokio::test]
async fn the_only_running_daemon_is_not_meant_while_another_member_is_stopped() {
    let env = TestEnv::new();
    let mut home = start_in_foreground(&env, "ada", "home").await;
    env.run("set k v").await.exits(0);
    home.shut_down().await;

    // Both have the name of their machine.
    let _work = start_in_foreground(&env, "ada", "work").await;
    for flags in ["", "-n ada"] {
        let refused = env.run(&format!("{flags} set k secret")).await.exits(2);
        refused.assert_stderr("a member of home, is stopped").assert_stderr("--overlay work");
    }
    env.run("--overlay work get k").await.exits(1);

    fs::remove_dir_all(env.path().join("home")).unwrap();
    env.run("set k v").await.exits(0);
}

/// A command that follows the daemon `bob`, with all its output in a file.
struct Follower {
    child: Child,
    output: std::path::PathBuf,
}

impl Follower {
    /// Returns once the script has printed `ready`.
    async fn start(env: &TestEnv, script: &str, ready: &str) -> Self {
        let output = tempfile::NamedTempFile::new_in(env.path()).unwrap().keep().unwrap().1;
        let file = File::create(&output).unwrap();
        let mut command = Command::from(env.command("sh"));
        command.args(["-c", &format!("exec {script}")]).env("CHINWAG_NAME", "bob").stdin(Stdio::piped());
        let child =
            command.stdout(file.try_clone().unwrap()).stderr(file).kill_on_drop(true).spawn().unwrap();
        let follower = Follower { child, output };
        follower.wait_for(ready).await;
        follower
    }

    fn text(&self) -> String {
        String::from_utf8_lossy_owned(fs::read(&self.output).unwrap())
    }

    async fn wait_for(&self, text: &str) {
        eventually(text, async || ensure(self.text().contains(text), || self.text())).await;
    }

    async fn assert_ends(mut self) {
        let _open = self.child.stdin.take();
        let ended = tokio::time::timeout(TIMEOUT, self.child.wait()).await;
        let text = self.text();
        assert_eq!(
            ended.unwrap_or_else(|_| panic!("it still runs: {text}")).unwrap().code(),
            Some(4),
            "{text}"
        );
        assert!(!text.contains("of-work"), "{text}");
    }
}

/// Returns the members ada and bob of `home`, and the founder of another overlay of that name.
async fn two_overlays(env: &TestEnv) -> [Daemon; 3] {
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    ada.write_everywhere(vec![set("k", "of-home")]).await;
    let office = env.start_founder("office").await;
    office.write(vec![set("k", "of-work")]).await.unwrap();
    [ada, bob, office]
}

#[tokio::test]
async fn commands_that_reconnect_end_when_their_daemon_returns_in_another_overlay() {
    let env = TestEnv::new();
    let [_ada, mut bob, office] = two_overlays(&env).await;
    // A link has no entry beside it, like a socket that ssh forwards.
    std::os::unix::fs::symlink(bob.client.socket(), env.path().join("forwarded")).unwrap();
    let mut followers = Vec::new();
    for (script, ready) in [
        ("chinwag watch k --reconnect --current", "of-home"),
        ("chinwag watch k --to file", "file"),
        ("chinwag --socket forwarded watch k --reconnect --current", "of-home"),
        ("chinwag logs -f", "INFO"),
        ("chinwag logs --all -f", "INFO"),
        ("chinwag web", "http://"),
    ] {
        followers.push(Follower::start(&env, script, ready).await);
    }
    if has_programs(&["script"]) {
        let top = "script -qec 'stty cols 100 rows 30; chinwag top' /dev/null";
        followers.push(Follower::start(&env, top, "ada").await);
    }

    // During a leave, some commands would end already because the member has left.
    bob.shut_down().await;
    fs::remove_dir_all(&bob.data).unwrap();
    let _bob = env.start_with("bob", &["--listen", LOOPBACK], &["--join", &office.invite().await]).await;
    for follower in followers {
        follower.wait_for("now belongs to another overlay").await;
        follower.assert_ends().await;
    }
    assert_eq!(fs::read_to_string(env.path().join("file")).unwrap(), "of-home");
}

#[tokio::test]
async fn an_evicted_machine_keeps_its_watches_services_and_snapshots_only_in_the_same_overlay() {
    let env = TestEnv::new();
    let [ada, mut bob, office] = two_overlays(&env).await;
    env.run_all("bob", &["services add web --port 80", "set old v", "data snapshots --take", "del old"])
        .await;
    let to_file = Follower::start(&env, "chinwag watch k --to file", "file").await;
    let evict_and_join = async |inviter: &Daemon| {
        env.run("-n ada evict bob --yes").await.exits(0);
        bob.wait_for_problem(Some("evicted")).await;
        env.run(&format!("-n bob join {}", inviter.invite().await)).await.exits(0)
    };

    evict_and_join(&ada).await;
    env.wait_for_output("-n ada services", "web").await;
    assert!(env.run("-n bob data snapshots --json").await.exits(0).out.contains(".jsonl"));
    ada.write(vec![set("k", "again")]).await.unwrap();
    let file = || fs::read_to_string(env.path().join("file")).unwrap();
    eventually("the watch continues", async || ensure(file() == "again", || to_file.text())).await;

    let plain = Follower::start(&env, "chinwag watch k --current", "again").await;
    evict_and_join(&office).await.assert_stderr("overlay-before-join");
    to_file.assert_ends().await;
    plain.assert_ends().await;
    assert_eq!(file(), "again");

    for _ in ["before a restart", "after it"] {
        env.run_all("bob", &["services add own --port 81", "wait"]).await;
        let services = env.run("-n office services").await.exits(0).out;
        assert!(services.contains("own") && !services.contains("web"), "{services}");
        env.run("-n bob data restore latest old").await.exits(2).assert_stderr("no snapshots");
        assert!(!env.run("-n bob data snapshots").await.err.contains("replaced-by"));
        bob.shut_down().await;
        bob.restart().await;
    }
}
