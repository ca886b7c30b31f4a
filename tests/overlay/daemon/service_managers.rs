//! Daemons started by other programs: service managers, and containers that start together.
//! Also shell completion.

use chinwag_api::runtime::Runtime;
use chinwag_api::{Client, Status, WriteRequest};
use chinwag_harness::{TIMEOUT, TestEnv, ensure, eventually, process};
use rustix::process::{Pid, Signal, kill_process};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus, Stdio};
use std::time::Duration;
use tokio::net::UnixDatagram;
use tokio::time::timeout;

/// A daemon with its own environment and runtime directory, like a unit or a container.
struct Service {
    child: Child,
    runtime: PathBuf,
    log: PathBuf,
}

impl Service {
    fn start(env: &TestEnv, name: &str, flags: &[&str], vars: &[(&str, &str)]) -> Self {
        let runtime = env.path().join(format!("{name}-run"));
        Runtime::at(&runtime).create().unwrap();
        let log = env.path().join(format!("{name}.log"));
        let to = std::fs::File::options().create(true).append(true).open(&log).unwrap();
        let mut command = env.chinwag();
        command.args(["daemon", "--stop-on-stdin-close", "--name", name, "--data"]).arg(env.data_dir(name));
        command.args(flags).envs(vars.iter().copied()).env("CHINWAG_RUNTIME_DIR", &runtime);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(to).spawn().unwrap();
        Service { child, runtime, log }
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_raw(self.child.id() as i32).unwrap(), signal).unwrap();
    }

    fn client(&self) -> Option<Client> {
        let entry = Runtime::at(&self.runtime).entry_of(self.child.id()).unwrap()?;
        Some(Client::new(entry.socket))
    }

    async fn status(&self) -> Result<Status, String> {
        let client = self.client().ok_or("it has not announced itself")?;
        client.status().await.map_err(|e| e.to_string())
    }

    fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    async fn wait_for_log(&self, text: &str) {
        // The log pads event names with spaces, so collapse whitespace before comparing.
        let words = || self.log().split_whitespace().collect::<Vec<_>>().join(" ");
        eventually(&format!("the log says {text:?}"), async || ensure(words().contains(text), || self.log()))
            .await;
    }

    async fn wait_exit(&mut self) -> ExitStatus {
        let child = &mut self.child;
        let poll = async || child.try_wait().unwrap().ok_or_else(|| "it still runs".to_owned());
        eventually("it ends", poll).await
    }

    async fn stop(mut self) {
        self.signal(Signal::TERM);
        assert_eq!(self.wait_exit().await.code(), Some(0), "{}", self.log());
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("--- the log of {}:\n{}", self.child.id(), self.log());
        }
    }
}

struct NotifySocket(UnixDatagram);

impl NotifySocket {
    fn listen(path: &Path) -> Self {
        NotifySocket(UnixDatagram::bind(path).unwrap())
    }

    /// The lines of the next datagram.
    async fn recv(&self) -> Vec<String> {
        let mut bytes = [0; 4_096];
        let len = timeout(TIMEOUT, self.0.recv(&mut bytes)).await.expect("no notification arrives").unwrap();
        String::from_utf8(bytes[..len].to_vec()).unwrap().lines().map(str::to_owned).collect()
    }

    /// The next datagram that contains this line.
    async fn recv_until(&self, line: &str) -> Vec<String> {
        let mut received = Vec::new();
        for _ in 0..1_000 {
            let lines = self.recv().await;
            if lines.iter().any(|l| l == line) {
                return lines;
            }
            received.push(lines);
        }
        panic!("{line} is missing from {received:?}");
    }
}

#[tokio::test]
async fn service_manager_receives_ready_status_watchdog_and_stopping() {
    let env = TestEnv::new();
    let path = env.path().join("notify");
    let manager = NotifySocket::listen(&path);
    let vars = [("NOTIFY_SOCKET", path.to_str().unwrap()), ("WATCHDOG_USEC", "600000")];
    let flags = ["--init", "home", "--listen", "127.0.0.1:0"];
    let mut daemon = Service::start(&env, "alpha", &flags, &vars);

    let first = manager.recv().await;
    assert!(first[0].starts_with("STATUS="), "the first notification is a status: {first:?}");
    manager.recv_until("READY=1").await;
    let status = daemon.status().await.expect("the daemon answers after READY=1");
    assert!(!status.addresses.is_empty(), "and members can reach it");
    manager.recv_until("WATCHDOG=1").await;
    manager.recv_until("STATUS=overlay home: 1 alive, 0 suspect, 0 down, 0 stopped").await;
    manager.recv_until("WATCHDOG=1").await;

    daemon.signal(Signal::TERM);
    assert_eq!(manager.recv_until("STOPPING=1").await, ["STOPPING=1", "STATUS=stopping"]);
    assert_eq!(daemon.wait_exit().await.code(), Some(0));
}

/// Kubernetes does this to a volume with an `fsGroup` before each start.
#[tokio::test]
async fn a_start_takes_away_the_access_that_a_group_was_given() {
    let env = TestEnv::new();
    let [mut alpha] = env.overlay(["alpha"]).await;
    env.run("set note hello").await.exits(0);
    let token = env.run("config token").await.exits(0).out.clone();
    alpha.kill_9();
    assert!(process::command("chmod").args(["-R", "g+rwX"]).arg(&alpha.data).status().unwrap().success());

    alpha.restart().await;
    assert_eq!(env.run("get note").await.exits(0).out.trim(), "hello");
    assert_eq!(env.run("config token").await.exits(0).out, token);
    assert_eq!(env.run("logs").await.exits(0).out.matches("data.restricted").count(), 1);
    for file in [".", "identity.key", "http.key", "overlay.toml", "store.redb"] {
        assert_eq!(alpha.data.join(file).metadata().unwrap().mode() & 0o070, 0, "{file}");
    }
}

#[tokio::test]
async fn daemon_waiting_for_an_invite_does_not_notify_ready() {
    let env = TestEnv::new();
    let path = env.path().join("notify");
    let manager = NotifySocket::listen(&path);
    let vars = [("NOTIFY_SOCKET", path.to_str().unwrap())];
    let mut daemon = Service::start(&env, "alpha", &["--join", "@never"], &vars);
    assert_eq!(manager.recv().await, ["STATUS=waiting for an invite in never, or opening the store"]);
    let second = timeout(Duration::from_millis(300), manager.recv()).await;
    assert!(second.is_err(), "unexpected notification {second:?}");
    daemon.signal(Signal::TERM);
    assert_eq!(daemon.wait_exit().await.code(), Some(0));
}

#[tokio::test]
async fn sighup_reloads_the_log_filter_and_lists_settings_that_need_a_restart() {
    let env = TestEnv::new();
    let path = env.path().join("notify");
    let manager = NotifySocket::listen(&path);
    std::fs::create_dir(env.data_dir("alpha")).unwrap();
    let file = env.data_dir("alpha").join("config.toml");
    let daemon = Service::start(&env, "alpha", &[], &[("NOTIFY_SOCKET", path.to_str().unwrap())]);
    manager.recv_until("READY=1").await;
    daemon.status().await.unwrap();
    assert!(!daemon.log().contains("api.call"), "calls are not logged yet: {}", daemon.log());

    std::fs::write(&file, "log = \"warn,chinwag=debug\"\nprofile = \"fast\"\n").unwrap();
    daemon.signal(Signal::HUP);
    let reloading = manager.recv_until("RELOADING=1").await;
    assert!(reloading.iter().any(|line| line.starts_with("MONOTONIC_USEC=")), "{reloading:?}");
    manager.recv_until("READY=1").await;
    daemon.wait_for_log("config.reloaded log=\"warn,chinwag=debug\"").await;
    daemon.wait_for_log("config.needs_restart settings=profile").await;
    daemon.status().await.unwrap();
    daemon.wait_for_log("api.call").await;

    std::fs::write(&file, "lgo = \"warn\"\n").unwrap();
    daemon.signal(Signal::HUP);
    manager.recv_until("READY=1").await;
    daemon.wait_for_log("there is no setting `lgo`").await;
    std::fs::write(&file, "log = \"chinwag=loud\"\n").unwrap();
    daemon.signal(Signal::HUP);
    daemon.wait_for_log("config.toml:1:7: invalid value for `log`: not a log filter").await;
    daemon.status().await.expect("an invalid config file doesn't stop the daemon");
    daemon.stop().await;
}

#[tokio::test]
async fn tags_reach_other_members_and_reload_on_sighup() {
    let env = TestEnv::new();
    let invite = env.path().join("invite");
    let file = env.data_dir("alpha").join("config.toml");
    std::fs::create_dir(env.data_dir("alpha")).unwrap();
    std::fs::write(&file, "[tags]\nrole = \"web\"\n").unwrap();

    let any = ["--listen", "127.0.0.1:0"];
    let init_flags = ["--init", "home", "--invite-to", invite.to_str().unwrap(), "--tags", "zone=a"];
    let alpha = Service::start(&env, "alpha", &[&any[..], &init_flags].concat(), &[]);
    let from = format!("@{}", invite.display());
    let beta = Service::start(&env, "beta", &[&any[..], &["--join", &from]].concat(), &[]);

    let wait_for_tags = async |expected: &[(&str, &str)]| {
        let expected = expected.iter().map(|(n, v)| ((*n).to_owned(), (*v).to_owned())).collect();
        eventually("beta sees alpha's tags", async || {
            let members = beta.client().ok_or("not there yet")?.members().await.map_err(|e| e.to_string())?;
            let alpha = members.members.iter().find(|m| m.name == "alpha").ok_or("no alpha")?;
            ensure(alpha.tags == expected, || format!("{:?}", alpha.tags))
        })
        .await;
    };
    wait_for_tags(&[("role", "web"), ("zone", "a")]).await;

    std::fs::write(&file, "[tags]\nrole = \"db\"\n").unwrap();
    alpha.signal(Signal::HUP);
    wait_for_tags(&[("role", "db"), ("zone", "a")]).await;
    beta.wait_for_log("member.tagged name=alpha tags=\"role=db zone=a\"").await;
    assert!(!alpha.log().contains("needs_restart"), "{}", alpha.log());

    alpha.stop().await;
    beta.stop().await;
}

#[tokio::test]
async fn on_member_hook_runs_for_each_member_event() {
    let env = TestEnv::new();
    let invite = env.path().join("invite");
    let hook_log = env.path().join("told");
    let any = ["--listen", "127.0.0.1:0"];
    let line = format!(
        "echo $CHINWAG_NAME $CHINWAG_MEMBER $CHINWAG_EVENT >> {}; test $CHINWAG_EVENT != member.stopped",
        hook_log.display()
    );
    let init_flags = ["--init", "home", "--invite-to", invite.to_str().unwrap(), "--on-member", &line];
    let alpha = Service::start(&env, "alpha", &[&any[..], &init_flags].concat(), &[]);

    let from = format!("@{}", invite.display());
    let join_flags = [&any[..], &["--join", &from]].concat();
    let mut beta = Service::start(&env, "beta", &join_flags, &[]);

    let wait_for_hook_log = async |lines: &str| {
        eventually(&format!("the hook has logged {lines:?}"), async || {
            let hook_log = std::fs::read_to_string(&hook_log).map_err(|e| e.to_string())?;
            // A slow restart is also reported as suspect and down.
            let is_accusation = |line: &&str| line.contains("member.suspect") || line.contains("member.down");
            let others: String = hook_log.split_inclusive('\n').filter(|line| !is_accusation(line)).collect();
            ensure(others.starts_with(lines), || hook_log.clone())
        })
        .await;
    };
    wait_for_hook_log("alpha beta member.joined\n").await;

    beta.signal(Signal::KILL);
    beta.wait_exit().await;
    let beta = Service::start(&env, "beta", &join_flags, &[]);
    wait_for_hook_log("alpha beta member.joined\nalpha beta member.alive\n").await;

    beta.stop().await;
    alpha.wait_for_log("hook.failed of=member.stopped why=\"exit status: 1\"").await;
    let all = std::fs::read_to_string(&hook_log).unwrap();
    assert!(all.ends_with("alpha beta member.stopped\n"), "{all}");
    alpha.stop().await;
}

#[tokio::test]
async fn daemons_started_together_form_an_overlay_and_reconnect() {
    let env = TestEnv::new();
    let invite = env.path().join("invite");
    let to = invite.to_str().unwrap();
    let from = format!("@{}", invite.display());
    let wait_converged = async |services: [&Service; 3]| {
        eventually("all three agree", async || {
            let mut digests = Vec::new();
            for service in services {
                let status = service.status().await?;
                ensure(status.members.alive == 3, || format!("{:?}", status.members))?;
                digests.push(status.digest.to_string());
            }
            ensure(digests.iter().all(|d| *d == digests[0]), || format!("{digests:?}"))
        })
        .await;
    };
    // In the second round all addresses have changed: ports are random, and no runtime directory is shared.
    for round in ["first", "second"] {
        let any = ["--listen", "127.0.0.1:0"];
        let join_flags = [&any[..], &["--join", &from]].concat();
        let beta = Service::start(&env, "beta", &join_flags, &[]);
        let gamma = Service::start(&env, "gamma", &join_flags, &[]);
        let init_flags = [&any[..], &["--init", "home"]].concat();
        let alpha = Service::start(&env, "alpha", &init_flags, &[("CHINWAG_INVITE_TO", to)]);
        wait_converged([&alpha, &beta, &gamma]).await;
        assert_eq!(std::fs::metadata(&invite).unwrap().permissions().mode() & 0o777, 0o600);
        let client = beta.client().unwrap();
        let key = round.to_owned();
        let op = chinwag_api::WriteOp::Set { key, value: "here".into() };
        client.write(&WriteRequest { ops: vec![op.into()], ..WriteRequest::default() }).await.unwrap();
        wait_converged([&alpha, &beta, &gamma]).await;
        let keys = alpha.client().unwrap().keys(&Default::default()).await.unwrap();
        assert!(keys.keys.iter().any(|row| row.key == "first"), "{keys:?}");
        // Kill all daemons at once, as a power failure would.
        for mut service in [alpha, beta, gamma] {
            service.child.kill().unwrap();
            service.child.wait().unwrap();
        }
    }

    // `--init` with another overlay's name is an error, and doesn't replace the existing overlay.
    let output = env.run_daemon("alpha", &["--init", "other"]).await.exits(4);
    output.assert_stderr("already belongs to overlay home");
    let output = env.run_daemon("alpha", &["--init", "home", "--join", &from]).await.exits(2);
    output.assert_stderr("cannot be used with");
    let output = env.run_daemon("alpha", &["--invite-to", "missing/invite"]).await.exits(4);
    output.assert_stderr("there is no directory missing").assert_stderr("try: mkdir");
}

/// Requests completions like bash: the words so far, and the index of the word at the cursor.
async fn request_completions(env: &TestEnv, words: &[&str]) -> Vec<String> {
    let mut command = tokio::process::Command::from(env.chinwag());
    command.env("CHINWAG_COMPLETE", "bash").env("_CLAP_IFS", "\n");
    command.env("_CLAP_COMPLETE_INDEX", (words.len() - 1).to_string()).arg("--").args(words);
    let output = command.output().await.unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[tokio::test]
async fn completion_offers_keys_daemons_and_commands() {
    let env = TestEnv::new();
    assert_eq!(
        request_completions(&env, &["chinwag", "get", "gr"]).await,
        [""; 0],
        "silent where no daemon runs"
    );
    let alpha = env.start_founder("alpha").await;
    let keys = ["greeting", "group", "visits", "x;reboot"];
    alpha.write(keys.map(|key| chinwag_harness::set(key, "v")).to_vec()).await.unwrap();

    // Completion has a time limit, which a busy machine may exceed; then the shell would ask again.
    let assert_completes = async |words: &[&str], expected: &[&str]| {
        eventually(&format!("{words:?} offers {expected:?}"), async || {
            let offered = request_completions(&env, words).await;
            ensure(offered == expected, || format!("{offered:?}"))
        })
        .await;
    };
    assert_completes(&["chinwag", "get", "gr"], &["greeting", "group"]).await;
    assert_completes(&["chinwag", "watch", "vis"], &["visits"]).await;
    assert_completes(&["chinwag", "get", "x"], &[]).await;
    assert_completes(&["chinwag", "-n", ""], &["alpha"]).await;
    assert_completes(&["chinwag", "stat"], &["status"]).await;

    // With two daemons, the one named in the command line is used.
    let beta = env.start_founder("beta").await;
    beta.write(vec![chinwag_harness::set("green", "v")]).await.unwrap();
    assert_completes(&["chinwag", "-n", ""], &["alpha", "beta"]).await;
    assert_completes(&["chinwag", "-n", "beta", "get", "gre"], &["green"]).await;
    assert_completes(&["chinwag", "get", "gre"], &[]).await;
}

/// Runs the completion script in bash, the one shell that every machine has.
#[tokio::test]
async fn the_generated_completion_script_works_in_bash() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    alpha.write(vec![chinwag_harness::set("greeting", "v")]).await.unwrap();
    let script = r#"source <("$0" completions bash)
        COMP_WORDS=(chinwag get gr) COMP_CWORD=2 COMP_TYPE=9
        _clap_complete_chinwag chinwag gr get 2>/dev/null
        echo "${COMPREPLY[@]}""#;
    let chinwag = env.chinwag();
    eventually("bash offers the key", async || {
        let mut bash = process::command("bash");
        bash.args(["-c", script]).arg(chinwag.get_program());
        bash.envs(chinwag.get_envs().filter_map(|(name, value)| Some((name, value?))));
        let output = tokio::process::Command::from(bash).output().await.unwrap();
        let out = String::from_utf8_lossy(&output.stdout);
        ensure(out.trim() == "greeting", || format!("{output:?}"))
    })
    .await;
}

/// `CHINWAG_NAME` selects a daemon, and is set for the commands of `--on-member`.
#[tokio::test]
async fn only_the_name_flag_renames_a_daemon_and_not_the_variable() {
    let env = TestEnv::new();
    let data = env.data_dir("data");
    std::fs::create_dir(&data).unwrap();
    std::fs::write(data.join("config.toml"), "name = 'saved'").unwrap();
    for (line, name) in [("daemon", "saved"), ("daemon -n after", "after"), ("-n before daemon", "before")] {
        let mut command = env.chinwag();
        command.args(line.split(' ')).arg("--stop-on-stdin-close").env("CHINWAG_DATA", &data);
        command.env("CHINWAG_NAME", "variable").env("CHINWAG_OVERLAY", "other");
        let mut daemon = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let entry = eventually("it runs", async || {
            let entry = Runtime::at(env.runtime()).entry_of(daemon.id()).unwrap();
            entry.ok_or_else(|| "no runtime entry".to_owned())
        })
        .await;
        assert_eq!(entry.name.as_str(), name);
        // `wait` closes standard input.
        assert!(daemon.wait().unwrap().success());
    }
}

#[tokio::test]
async fn manual_pages_are_written() {
    let env = TestEnv::new();
    env.run("man --output pages").await.exits(0);
    for page in ["chinwag.1", "chinwag-get.1", "chinwag-daemon.1"] {
        let meta = std::fs::metadata(env.path().join("pages").join(page)).unwrap();
        assert!(meta.size() > 200, "{page}");
    }
}
