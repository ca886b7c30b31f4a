//! `chinwag logs` and `chinwag wait`.

use chinwag_api::{MemberState, NodeEvent};
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, ensure, eventually, eventually_with_timeout, set};
use regex_lite::Regex;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};

/// Flags that log only errors to standard error, so the events that these tests expect can't come from that
/// log.
const ERROR_LOG_FLAGS: [&str; 6] = ["--listen", "127.0.0.1:0", "--log-format", "text", "--log", "error"];

/// Flags for the default log, and for a history so short that a few large writes make a state transfer
/// necessary.
const DEFAULT_LOG_FLAGS: [&str; 8] = [
    "--listen",
    "127.0.0.1:0",
    "--log-format",
    "text",
    "--catch-up-max",
    "64KiB",
    "--checkpoint-every",
    "64",
];

/// Waits until the daemon's text log matches each of the regular expressions,
/// in which a space stands for several.
async fn wait_for_lines(daemon: &Daemon, patterns: &[&str]) {
    for pattern in patterns {
        let regex = Regex::new(&pattern.replace(' ', " +")).unwrap();
        eventually(pattern, async || ensure(regex.is_match(&daemon.log()), || daemon.log())).await;
    }
}

/// Freezes bob until ada has declared him down, and has written keys, records and files.
/// Checks what bob logs after waking up.
async fn check_log_after_a_sleep(needs_state_transfer: bool) {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay_with(["ada", "bob"], &DEFAULT_LOG_FLAGS).await;
    let photo: Vec<u8> = (0..1_500_000u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    std::fs::write(env.path().join("photo"), photo).unwrap();
    std::fs::write(env.path().join("old"), "old").unwrap();
    for command in ["dht put gone soon", "file put old"] {
        env.run(&format!("-n ada {command}")).await.exits(0);
    }
    wait_for_lines(&bob, &["record.received key=gone from=ada", "file.received name=old size=3B"]).await;

    bob.pause();
    eventually_with_timeout(6 * TIMEOUT, "bob is down", async || {
        ensure(ada.member("bob").await.unwrap().state == MemberState::Down, || ada.log())
    })
    .await;
    for command in ["dht put motto secret", "dht del gone", "file put photo", "file rm old"] {
        env.run(&format!("-n ada {command}")).await.exits(0);
    }
    // More keys than get a line of their own.
    ada.write((0..20).map(|n| set(format!("k{n:02}"), "secret")).collect()).await.unwrap();
    for _ in 0..if needs_state_transfer { 20 } else { 0 } {
        ada.write(vec![set("large", &"v".repeat(10_000))]).await.unwrap();
    }
    bob.resume();

    let by = if needs_state_transfer { "by=state-transfer" } else { "by=anti-entropy" };
    let lines = [
        by,
        "record.received key=motto from=ada",
        "record.removed key=gone from=ada",
        "file.put name=photo size=1.4MiB from=ada",
        "file.received name=photo size=1.4MiB",
        "file.removed name=old from=ada",
    ];
    wait_for_lines(&bob, &lines).await;
    // If a log lacks one missing write, the transfer brings the later ones too.
    let event = if needs_state_transfer { "write.transferred" } else { "write.received" };
    for n in 0..20 {
        wait_for_lines(&bob, &[&format!(r"({event} key=|writes .* keys=\S*)k{n:02}")]).await;
    }
    wait_for_lines(&ada, &["record.put key=motto", "file.put name=photo size=1.4MiB\n"]).await;
    assert_eq!(bob.log().matches("name=photo").count(), 2, "{}", bob.log());
    for log in [ada.log(), bob.log()] {
        assert!(
            ["_files/", "secret", "conflict", "handoff", "refuted", "snapshot"]
                .iter()
                .all(|text| !log.contains(text)),
            "{log}"
        );
    }
}

#[tokio::test]
async fn a_woken_member_logs_the_keys_records_and_files_that_it_pulls() {
    check_log_after_a_sleep(false).await;
}

#[tokio::test]
async fn a_woken_member_logs_the_keys_records_and_files_of_a_state_transfer() {
    check_log_after_a_sleep(true).await;
}

#[tokio::test]
async fn concurrent_records_and_files_are_logged_as_conflicts_and_a_replaced_file_is_not_removed() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay_with(["ada", "bob"], &DEFAULT_LOG_FLAGS).await;
    let put = async |name: &str, content: &str| {
        std::fs::write(env.path().join("plan"), content).unwrap();
        eventually("the put succeeds without the other member", async || {
            let output = env.run(&format!("-n {name} dht put motto {content} --wait 1")).await;
            ensure(output.code == 0, || output.err)
        })
        .await;
        env.run(&format!("-n {name} file put plan --wait 1")).await.exits(0);
    };
    bob.shut_down().await;
    put("ada", "first").await;
    ada.shut_down().await;
    bob.restart().await;
    put("bob", "second").await;
    ada.restart().await;
    let conflicts = [
        r#"WARN record.conflict key=motto shown=bob also=ada try="chinwag dht get motto --siblings""#,
        "WARN file.conflict name=plan shown=bob also=ada",
    ];
    wait_for_lines(&ada, &conflicts).await;
    wait_for_lines(&bob, &conflicts).await;

    assert!(!bob.log().contains(".resolved"), "{}", bob.log());
    ada.shut_down().await;
    ada.restart().await;
    env.run("-n ada wait").await.exits(0);
    put("ada", "end").await;
    for daemon in [&ada, &bob] {
        wait_for_lines(daemon, &["record.resolved key=motto", "file.resolved name=plan"]).await;
    }
    wait_for_lines(&bob, &["file.received name=plan size=3B"]).await;
    assert!(!bob.log().contains("removed") && bob.log().matches(".conflict").count() == 2, "{}", bob.log());
}

#[tokio::test]
async fn the_logs_command_shows_past_events_across_a_restart_and_without_a_daemon() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay_with(["ada"], &ERROR_LOG_FLAGS).await;
    ada.write(vec![set("pin", "secret")]).await.unwrap();
    ada.shut_down().await;
    let data = ada.data.display().to_string();
    let stopped = env.cli(["logs", "--data", &data]).await.exits(0).assert_stderr("no daemon runs");
    assert!(
        stopped.out.contains(" ada sets pin\n") && stopped.out.ends_with("daemon.stopped\n"),
        "{stopped:?}"
    );
    env.cli(["logs", "-f", "--data", &data]).await.exits(3);

    ada.restart().await;
    let running = env.run("logs").await.exits(0).out;
    assert!(running.starts_with(&stopped.out) && !running.contains("secret"), "{running}");
    assert!(!env.run("logs --since 0s").await.exits(0).out.contains("sets pin"));
    assert!(!env.run("logs --level warn").await.exits(0).out.contains("INFO"));
    let json = env.run("logs --since 1h --json").await.exits(0).out;
    let events: Vec<NodeEvent> = json.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(events.iter().any(|event| event.event == "write.local" && event.fields["key"] == "pin"));
    assert_eq!(ada.log(), "");
}

#[tokio::test]
async fn logs_follow_shows_debug_events_without_a_restart() {
    let env = TestEnv::new();
    let [ada] = env.overlay_with(["ada"], &ERROR_LOG_FLAGS).await;
    let mut command = tokio::process::Command::from(env.chinwag());
    command.args(["logs", "-f", "--level", "debug"]).stdout(Stdio::piped()).kill_on_drop(true);
    let mut follower = command.spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    let mut until = async |text: &str| {
        let found = async { while !lines.next_line().await.unwrap().unwrap().contains(text) {} };
        tokio::time::timeout(TIMEOUT, found).await.unwrap_or_else(|_| panic!("no line has {text:?}"));
    };
    until("daemon.started").await;
    ada.write(vec![set("k", "v")]).await.unwrap();
    until("DEBUG write.applied").await;
    until("INFO  write.local").await;
}

#[tokio::test]
async fn health_change_appears_in_the_event_stream() {
    let env = TestEnv::new();
    let [ada] = env.overlay_with(["ada"], &ERROR_LOG_FLAGS).await;
    let mut events = ada.client.events().await.unwrap();
    eventually("the data directory is deleted", async || {
        ensure(std::fs::remove_dir_all(&ada.data).is_ok(), || "the daemon has just written a file".into())
    })
    .await;
    let unhealthy = async {
        use chinwag_api::client::EventItem;
        while !matches!(events.next().await.unwrap(), EventItem::Event(event) if event.event == "daemon.unhealthy")
        {
        }
    };
    tokio::time::timeout(TIMEOUT, unhealthy).await.expect("daemon.unhealthy is an event");
}

#[tokio::test]
async fn wait_returns_when_the_members_have_confirmed_the_same_state() {
    let env = TestEnv::new();
    let [ada, bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    ada.write(vec![set("k", "v")]).await.unwrap();
    let all = env.run("-n bob wait").await.exits(0).out;
    assert!(all.contains("converged on 3 of 3 members") && all.contains("1 key"), "{all}");

    // Cleo's last reported digest still equals bob's, but `wait` needs a fresh confirmation.
    cleo.pause();
    env.run("-n bob wait --timeout 1s").await.exits(1).assert_stderr("cleo");
    cleo.resume();
    cleo.shut_down().await;
    bob.wait_for_state("cleo", chinwag_api::MemberState::Stopped).await;
    env.run("-n bob wait --timeout 1s").await.exits(1).assert_stderr("cleo offline");
    let online = env.run("-n bob wait --online --json").await.exits(0).json();
    assert!(online["members"] == 2 && online["of"] == 3 && online["missing"][0] == "cleo", "{online}");

    let (waited, ()) = tokio::join!(env.run("-n bob wait"), cleo.restart());
    waited.exits(0);
}

#[tokio::test]
async fn tail_limits_the_log_and_is_suggested_for_a_number_after_n() {
    let env = TestEnv::new();
    let _alpha = env.overlay(["alpha"]).await;
    for _ in 0..2 {
        env.run("config set tags.role db").await.exits(0);
    }
    assert_eq!(env.run("logs --tail 1").await.exits(0).out.lines().count(), 1);
    env.run("logs -n 5").await.exits(3).assert_stderr("try: --tail 5");
}

#[tokio::test]
async fn a_joiner_logs_its_join_and_no_member_logs_a_leave_as_an_eviction() {
    let env = TestEnv::new();
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    let cleo = env.start("cleo").await;
    env.run(&format!("-n cleo join {}", ada.invite().await)).await.exits(0);
    for joiner in [&bob, &cleo] {
        let joined = joiner.wait_for_events("self.joined", 1).await;
        assert_eq!((joined[0].field("overlay"), joined[0].field("role")), ("home", "member"));
    }

    // A copy of the data directory dials the others after the leave, as the leaving process sometimes does.
    bob.shut_down().await;
    assert!(env.command("cp").arg("-a").arg(&bob.data).arg(env.data_dir("copy")).status().unwrap().success());
    bob.restart().await;
    env.run("-n bob leave").await.exits(0);
    bob.wait_exit().await;
    ada.wait_for_events("member.left", 1).await;
    cleo.wait_for_events("member.left", 1).await;
    let copy = env.spawn("copy", &["--listen", "127.0.0.1:0"], &[]);
    copy.wait_for_events("member.left", 1).await;
    for log in [ada.log(), bob.log(), cleo.log(), copy.log()] {
        assert!(!log.contains("evicted"), "{log}");
    }
}

#[tokio::test]
async fn logs_follow_shows_each_line_once_through_restarts() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay_with(["ada"], &ERROR_LOG_FLAGS).await;

    let mut command = tokio::process::Command::from(env.chinwag());
    command.args(["logs", "-f"]).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
    let mut follower = command.spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();

    let mut followed = String::new();
    for key in ["first", "stopped", "killed"] {
        match key {
            "stopped" => {
                ada.shut_down().await;
            }
            "killed" => ada.kill_9(),
            _ => {}
        }
        if key != "first" {
            ada.restart().await;
        }

        ada.write(vec![set(key, "v")]).await.unwrap();
        while !followed.contains(&format!("ada sets {key}")) {
            followed += &tokio::time::timeout(TIMEOUT, lines.next_line()).await.unwrap().unwrap().unwrap();
        }
    }

    let counts = ["daemon.started", "daemon.stopped", "sets first", "sets stopped"];
    assert_eq!(counts.map(|text| followed.matches(text).count()), [3, 1, 1, 1], "{followed}");
}

#[tokio::test]
async fn the_verdict_on_a_killed_member_names_the_refused_connection() {
    let env = TestEnv::new();
    let [ada, mut bob] = env.overlay_with(["ada", "bob"], &DEFAULT_LOG_FLAGS).await;
    bob.kill_9();
    wait_for_lines(&ada, &["member.down name=bob .*connection=refused"]).await;
}

#[tokio::test]
async fn rust_log_extends_only_the_default_filter() {
    let env = TestEnv::new();
    let log = async |variable: &str, flags: &[&str]| {
        let mut command = env.chinwag();
        command
            .args(["daemon", "--name", "ada", "--data"])
            .arg(env.data_dir("ada"))
            .args(flags)
            .env("RUST_LOG", variable);
        let mut ada = Daemon::spawn(&env, "ada", command, &[]);
        ada.expect_ready().await;
        wait_for_lines(&ada, &["daemon.started"]).await;
        ada.shut_down().await;
        let log = ada.log();
        ada.clear_log();
        log
    };
    assert!(log("debug", &[]).await.contains("DEBUG api.call"));
    assert!(!log("debug", &["--log", "error,chinwag=info"]).await.contains("DEBUG"));
    assert!(log("chinwag=loud", &[]).await.contains("variable=RUST_LOG why=\"not a log filter"));
}

#[tokio::test]
async fn the_trace_has_pings_acks_and_indirect_probes() {
    let env = TestEnv::new();
    let flags = ["--listen", "127.0.0.1:0", "--log-format", "text", "--log", "trace"];
    let [ada, _bob, cleo] = env.overlay_with(["ada", "bob", "cleo"], &flags).await;
    cleo.pause();
    let lines = [
        "swim.ping from=ada to=bob",
        "swim.ack from=bob to=ada",
        "swim.ping_req .* subject=cleo",
        "swim.probed .* subject=cleo result=silent",
    ];
    wait_for_lines(&ada, &lines).await;
    assert!(!ada.log().contains("TRACE libp2p"));
}
