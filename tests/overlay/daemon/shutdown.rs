//! Stopping and restarting daemons, and detached daemons.

use chinwag_api::{MemberState, StopRequest};
use chinwag_harness::{
    Daemon, KillOnDrop, TIMEOUT, TestEnv, ensure, eventually, eventually_with_timeout, set, wait_converged,
};
use std::time::{Duration, Instant};

async fn assert_seen_stopped(name: &str, others: &[&Daemon]) {
    for daemon in others {
        daemon.wait_for_state(name, MemberState::Stopped).await;
        daemon.assert_suspected_at_most(&[]);
        assert_eq!(daemon.wait_for_events("member.stopped", 1).await[0].field("name"), name);
    }
}

#[tokio::test]
async fn sigterm_marks_a_member_stopped_and_it_can_restart() {
    let env = TestEnv::new();
    let [alpha, beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    gamma.write(vec![set("parting", "words")]).await.unwrap();

    let started = Instant::now();
    gamma.terminate();
    let status = gamma.wait_exit().await;
    eprintln!("gamma ended {:?} after SIGTERM", started.elapsed());
    assert_eq!(status.code(), Some(0));
    assert_seen_stopped("gamma", &[&alpha, &beta]).await;
    let counts = alpha.status().await.members;
    assert_eq!((counts.alive, counts.stopped), (2, 1));
    let files: Vec<_> = std::fs::read_dir(env.runtime()).unwrap().map(|f| f.unwrap().file_name()).collect();
    assert!(!files.iter().any(|f| f == "gamma.json" || f == "gamma.sock"), "it cleans up: {files:?}");

    gamma.restart().await;
    wait_converged(&[&alpha, &beta, &gamma]).await;
    alpha.assert_suspected_at_most(&[]);
    beta.assert_suspected_at_most(&[]);
    gamma.assert_suspected_at_most(&[]);
}

#[tokio::test]
async fn daemon_exits_when_its_stdin_closes() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    beta.close_stdin();
    assert_eq!(beta.wait_exit().await.code(), Some(0));
    assert_seen_stopped("beta", &[&alpha]).await;
}

/// The other members keep the writes that the stopped member misses.
#[tokio::test]
async fn a_stopped_daemon_stays_a_member() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    let output = env.run("-n beta down").await.exits(0);
    assert!(output.out.starts_with("✓ beta has stopped after "), "{output:?}");
    assert!(output.out.ends_with("; it stays a member of home\n"), "{output:?}");
    let data = env.data_dir("beta").canonicalize().unwrap();
    output.assert_stderr(&format!("To start it again: chinwag -n beta up --data {}\n", data.display()));
    assert_eq!(beta.wait_exit().await.code(), Some(0));
    assert_seen_stopped("beta", &[&alpha]).await;
    alpha.write(vec![set("k", "missed")]).await.unwrap();
    beta.restart().await;
    wait_converged(&[&alpha, &beta]).await;
}

/// The daemon re-executes in the same process, so a service manager, a lab or a terminal sees no exit.
#[tokio::test]
async fn a_restart_keeps_flags_log_and_process() {
    let env = TestEnv::new();
    let beta =
        env.start_with("beta", &["--tags", "role=db", "--listen", "127.0.0.1:0"], &["--init", "home"]).await;
    let before = beta.status().await;
    let restarted = Instant::now();
    let output = env.run("restart").await.exits(0);
    assert!(output.out.starts_with("✓ beta has restarted after "), "{output:?}");
    let after = beta.status().await;
    assert_eq!((after.pid, &after.data, &after.overlay), (before.pid, &before.data, &before.overlay));
    assert!(
        after.generation > before.generation && after.uptime_ms <= restarted.elapsed().as_millis() as u64 + 1
    );
    let members = beta.client.members().await.unwrap().members;
    assert_eq!(members[0].tags["role"], "db");
    assert_eq!(beta.wait_for_events("daemon.started", 2).await.len(), 2, "one log");
}

#[tokio::test]
async fn down_and_restart_are_refused_for_a_systemd_service() {
    let env = TestEnv::new();
    // Like systemd, set `SYSTEMD_EXEC_PID` to the pid of the started process.
    let shell = ["sh", "-c", "SYSTEMD_EXEC_PID=$$ exec \"$0\" \"$@\""];
    let alpha = env.start_under(&shell, "alpha", &[], &[]).await;
    for (command, verb) in [("down", "stop"), ("restart", "restart")] {
        let output = env.run(command).await.exits(4);
        let output = output
            .assert_stderr(&format!("error: alpha is a systemd service, which only systemd can {verb}"));
        assert!(
            output.err.contains("try: sudo systemctl") || output.err.contains("try: systemctl --user"),
            "{output:?}"
        );
    }
    assert!(alpha.client.stop(StopRequest::default()).await.is_err());
    assert_eq!(alpha.status().await.name, "alpha", "it keeps running");
}

/// `--name` is given once, as by `join`, and the suggested `chinwag up` repeats only the data directory.
#[tokio::test]
async fn a_daemon_keeps_its_name_for_the_next_start() {
    let env = TestEnv::new();
    env.run("up --data solo --name cy").await.exits(0);
    let guard = KillOnDrop(&env);
    env.run("down").await.exits(0).assert_stderr("chinwag up --data ");
    let output = env.run("up --data solo").await.exits(0);
    assert!(output.out.starts_with("✓ cy is running "), "{output:?}");
    env.run("down").await.exits(0);
    // The name is given to `init`, before any daemon ran.
    env.run("-n dan init home --no-start --data other").await.exits(0);
    let output = env.run("up --data other").await.exits(0);
    assert!(output.out.starts_with("✓ dan is running "), "{output:?}");
    env.run("down").await.exits(0);
    drop(guard);
}

/// The pause stands for the time that the system needs to end a killed process.
#[tokio::test]
async fn up_starts_a_daemon_in_place_of_one_that_is_being_killed() {
    let env = TestEnv::new();
    let mut ada = env.start_founder("ada").await;
    let guard = KillOnDrop(&env);
    let up = format!("up --data {}", ada.data.display());
    ada.pause();
    let (output, ()) = tokio::join!(env.run(&up), async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        ada.kill_9();
    });
    let output = output.exits(0);
    assert!(output.out.contains(" is running ("), "{output:?}");
    env.run("down").await.exits(0);
    drop(guard);
}

#[tokio::test]
async fn up_succeeds_if_the_daemon_already_runs() {
    let env = TestEnv::new();
    env.run("up --data solo --name solo").await.exits(0);
    let guard = KillOnDrop(&env);
    let runs = "✓ solo is already running (pid ";
    for line in ["up --data solo", "up --data=solo --name solo"] {
        let output = env.run(line).await.exits(0);
        assert!(output.out.starts_with(runs) && output.err.is_empty(), "{output:?}");
    }
    // Two concurrent starts both succeed.
    env.run("down").await.exits(0);
    let (one, two) =
        tokio::join!(env.run("up --data solo --name solo"), env.run("up --data solo --name solo"));
    assert!(one.exits(0).out.starts_with("✓ solo is ") && two.exits(0).out.starts_with("✓ "));

    let output = env.run("up --data solo --init home").await.exits(4);
    output
        .assert_stderr("it does not belong to home yet")
        .assert_stderr("try: chinwag init --data solo home");
    env.run("init home").await.exits(0);
    env.run("up --data solo --init home").await.exits(0);
    env.run("up --data solo --init work").await.exits(4).assert_stderr("already belongs to overlay home");
    let output = env.run("up --data solo --name other").await.exits(4);
    output.assert_stderr("a daemon named other needs a data directory of its own");
    env.run("down").await.exits(0);
    drop(guard);
}

/// The daemon outlives the command that starts it, and one request ends it.
#[tokio::test]
async fn detached_daemon_serves_requests_until_stopped() {
    let env = TestEnv::new();
    let output = env.run("up --data solo --name solo --init home --listen 127.0.0.1:0").await.exits(0);
    assert!(output.out.starts_with("✓ solo is running (pid "), "{output:?}");
    let guard = KillOnDrop(&env);
    let log = std::fs::read_to_string(env.data_dir("solo").join("chinwag.log")).unwrap();
    assert!(
        log.lines().all(|line| line.starts_with("20") && line[..25].contains("Z ")),
        "each line has a date: {log}"
    );
    env.run("set k v").await.exits(0);
    let output = env.run("down").await.exits(0);
    assert!(output.out.starts_with("✓ solo has stopped after "), "{output:?}");
    eventually("its entry is gone", async || {
        ensure(!env.runtime().join("solo.json").exists(), || "it is there".into())
    })
    .await;
    drop(guard);
    env.run("get k").await.exits(3);
}

#[tokio::test]
async fn a_background_daemon_follows_its_log_file_through_removal_and_rotation() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    env.run("up --data solo --name solo --init home --listen 127.0.0.1:0").await.exits(0);
    let log = env.data_dir("solo").join("chinwag.log");
    let assert_logs = async |key: &str| {
        env.run(&format!("set {key} v")).await.exits(0);
        eventually("the write is in the log", async || {
            let text = std::fs::read_to_string(&log).map_err(|e| e.to_string())?;
            ensure(text.contains(key), || text.clone())
        })
        .await;
    };
    std::fs::remove_file(&log).unwrap();
    assert_logs("after-removal").await;
    // logrotate renames the file, and creates an empty one.
    std::fs::rename(&log, log.with_extension("old")).unwrap();
    std::fs::write(&log, "").unwrap();
    assert_logs("after-rotation").await;

    // `restart` finds the error of a failed start in the log, so standard error has followed too.
    std::fs::write(env.data_dir("solo").join("identity.key"), "damaged").unwrap();
    env.run("restart").await.exits(4).assert_stderr("is not a key");
}

#[tokio::test]
async fn up_returns_with_the_writes_that_the_member_has_missed() {
    let env = TestEnv::new();
    let [alpha, _beta] = env.overlay(["alpha", "beta"]).await;
    let _guard = KillOnDrop(&env);
    let mut round = 0;
    // On a busy machine the first sync may take longer than `up` waits.
    eventually_with_timeout(6 * TIMEOUT, "up reports the first sync", async || {
        round += 1;
        env.run("-n beta down").await.exits(0);
        alpha.write(vec![set("round", &round.to_string())]).await.unwrap();
        let up = env.run("up --data beta --name beta --listen 127.0.0.1:0 --json").await.exits(0).json();
        ensure(up["synced"] == true, || up.to_string())
    })
    .await;
    assert_eq!(env.run("-n beta get round").await.exits(0).out, round.to_string());
}

#[tokio::test]
async fn init_prints_the_root_code_even_if_the_daemon_cannot_start() {
    let env = TestEnv::new();
    let _guard = KillOnDrop(&env);
    // A directory in place of the log file.
    let log = env.data_dir("solo").join("chinwag.log");
    std::fs::create_dir_all(&log).unwrap();
    let output = env.run("init home --data solo").await.exits(4);
    assert!(output.out.contains("cwroot-"), "{output:?}");
    output.assert_stderr("the overlay was created, but").assert_stderr("chinwag up --data solo");
}

#[tokio::test]
async fn sigterm_while_the_keys_load_marks_a_member_stopped() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    // After a crash beta must apply these writes again, which takes much longer than a dial.
    for batch in 0..4 {
        alpha.write_everywhere(Vec::from_iter((0..1_000).map(|n| set(format!("{batch}/{n}"), "v")))).await;
    }
    beta.kill_9();
    alpha.wait_for_state("beta", MemberState::Down).await;

    beta.respawn();
    let is_alive = async { while alpha.member("beta").await.unwrap().state != MemberState::Alive {} };
    tokio::time::timeout(TIMEOUT, is_alive).await.unwrap();
    beta.terminate();
    assert_eq!(beta.wait_exit().await.code(), Some(0));
    alpha.wait_for_state("beta", MemberState::Stopped).await;
}
