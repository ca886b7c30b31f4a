//! Daemons that are asked to end, and daemons in the background.

use crate::support::{Daemon, Ground, agree, eventually, set, so};
use chinwag_api::{MemberState, StopRequest};
use std::time::Instant;

async fn is_seen_to_stop(gone: &str, others: &[&Daemon]) {
    for daemon in others {
        daemon.comes_to_see(gone, MemberState::Stopped).await;
        assert_eq!(daemon.accused(), [""; 0], "a goodbye is no failure, but {} says so", daemon.name);
        assert_eq!(daemon.told("member.stopped")[0].field("name"), gone);
    }
}

#[tokio::test]
async fn a_terminated_member_is_known_to_be_stopped_and_may_return() {
    let ground = Ground::new();
    let [alpha, beta, mut gamma] = ground.overlay(["alpha", "beta", "gamma"]).await;
    gamma.write(vec![set("parting", "words")]).await.unwrap();

    let begun = Instant::now();
    gamma.terminate();
    let status = gamma.ended().await;
    eprintln!("gamma ended {:?} after SIGTERM", begun.elapsed());
    assert_eq!(status.code(), Some(0));
    is_seen_to_stop("gamma", &[&alpha, &beta]).await;
    let counts = alpha.status().await.members;
    assert_eq!((counts.alive, counts.stopped), (2, 1));
    let files: Vec<_> =
        std::fs::read_dir(ground.runtime()).unwrap().map(|f| f.unwrap().file_name()).collect();
    assert!(!files.iter().any(|f| f == "gamma.json" || f == "gamma.sock"), "it cleans up: {files:?}");

    gamma.start_again().await;
    agree(&[&alpha, &beta, &gamma]).await;
    assert_eq!((alpha.accused(), beta.accused(), gamma.accused()), (vec![], vec![], vec![]));
}

#[tokio::test]
async fn a_daemon_ends_with_the_program_that_started_it() {
    let ground = Ground::new();
    let [alpha, mut beta] = ground.overlay(["alpha", "beta"]).await;
    beta.close_stdin();
    assert_eq!(beta.ended().await.code(), Some(0));
    is_seen_to_stop("beta", &[&alpha]).await;
}

/// The others expect it back: they keep what it misses, and it is still a member.
#[tokio::test]
async fn a_stopped_daemon_stays_a_member() {
    let ground = Ground::new();
    let [alpha, mut beta] = ground.overlay(["alpha", "beta"]).await;
    let told = ground.type_in("-n beta stop").await.exits(0);
    assert!(told.out.starts_with("✓ beta has stopped after "), "{told:?}");
    assert!(told.out.ends_with("; it stays a member of home\n"), "{told:?}");
    let data = ground.data("beta").canonicalize().unwrap();
    // Without its flags it would listen everywhere.
    let flags = "--listen 127.0.0.1:0";
    told.says(&format!("To start it again: chinwag -n beta up -d --data {} {flags}", data.display()));
    assert_eq!(beta.ended().await.code(), Some(0));
    is_seen_to_stop("beta", &[&alpha]).await;
    alpha.write(vec![set("k", "missed")]).await.unwrap();
    beta.start_again().await;
    agree(&[&alpha, &beta]).await;
}

/// It is the same process with another program, so that a service manager, a lab or a terminal notices nothing.
#[tokio::test]
async fn a_restart_keeps_flags_log_and_process() {
    let ground = Ground::new();
    let beta = ground
        .start_with("beta", &["--tags", "role=db", "--listen", "127.0.0.1:0"], &["--init", "home"])
        .await;
    let before = beta.status().await;
    let told = ground.type_in("restart").await.exits(0);
    assert!(told.out.starts_with("✓ beta has restarted after "), "{told:?}");
    let after = beta.status().await;
    assert_eq!((after.pid, &after.data, &after.overlay), (before.pid, &before.data, &before.overlay));
    assert!(after.generation > before.generation && after.uptime_ms < told.took.as_millis() as u64 + 1_000);
    let members = beta.client.members().await.unwrap().members;
    assert_eq!(members[0].tags["role"], "db");
    assert_eq!(beta.told("daemon.started").len(), 2, "one log");
}

#[tokio::test]
async fn systemd_is_asked_to_stop_its_own_daemon() {
    let ground = Ground::new();
    // As systemd does: the variable has the id of the process that it starts.
    let shell = ["sh", "-c", "SYSTEMD_EXEC_PID=$$ exec \"$0\" \"$@\""];
    let alpha = ground.start_under(&shell, "alpha", &[], &[]).await;
    for command in ["stop", "restart"] {
        let told = ground.type_in(command).await.exits(4);
        let told = told.says(&format!("error: alpha is a systemd service, which only systemd can {command}"));
        assert!(
            told.err.contains("try: sudo systemctl") || told.err.contains("try: systemctl --user"),
            "{told:?}"
        );
    }
    assert!(alpha.client.stop(StopRequest::default()).await.is_err());
    assert_eq!(alpha.status().await.name, "alpha", "it goes on");
}

/// `--name` is given once, as by `join`, and the suggested `chinwag up -d` repeats only the data directory.
#[tokio::test]
async fn a_daemon_keeps_its_name_for_the_next_start() {
    let ground = Ground::new();
    ground.type_in("up -d --data solo --name cy").await.exits(0);
    let guard = Background(&ground);
    ground.type_in("stop").await.exits(0).says("chinwag up -d --data ");
    let told = ground.type_in("up -d --data solo").await.exits(0);
    assert!(told.out.starts_with("✓ cy is running "), "{told:?}");
    ground.type_in("stop").await.exits(0);
    // Founded under a name, before any daemon ran.
    ground.type_in("-n dan init home --data other").await.exits(0);
    let told = ground.type_in("up -d --data other").await.exits(0);
    assert!(told.out.starts_with("✓ dan is running "), "{told:?}");
    ground.type_in("stop").await.exits(0);
    drop(guard);
}

#[tokio::test]
async fn up_in_the_background_is_content_with_a_daemon_that_runs() {
    let ground = Ground::new();
    ground.type_in("up -d --data solo --name solo").await.exits(0);
    let guard = Background(&ground);
    let runs = "✓ solo is already running (pid ";
    for line in ["up -d --data solo", "up --detach --data=solo --name solo"] {
        let told = ground.type_in(line).await.exits(0);
        assert!(told.out.starts_with(runs) && told.err.is_empty(), "{told:?}");
    }
    // Two at once, of which one comes first.
    ground.type_in("stop").await.exits(0);
    let (one, two) = tokio::join!(
        ground.type_in("up -d --data solo --name solo"),
        ground.type_in("up -d --data solo --name solo")
    );
    assert!(one.exits(0).out.starts_with("✓ solo is ") && two.exits(0).out.starts_with("✓ "));

    // Nothing that was asked for is passed over in silence.
    let told = ground.type_in("up -d --data solo --tags role=db --log debug").await.exits(0);
    assert!(told.out.contains(" is already running"), "{told:?}");
    told.says(
        "It keeps its settings. To change --tags and --log: chinwag stop, and then this command again.",
    );
    let told = ground.type_in("up -d --data solo --init home").await.exits(4);
    told.says("it does not belong to home yet").says("try: chinwag init home");
    ground.type_in("init home").await.exits(0);
    ground.type_in("up -d --data solo --init home").await.exits(0);
    ground.type_in("up -d --data solo --init work").await.exits(4).says("already belongs to overlay home");
    let told = ground.type_in("up -d --data solo --name other").await.exits(4);
    told.says("a daemon named other needs a data directory of its own");
    ground.type_in("stop").await.exits(0);
    drop(guard);
}

/// The daemon outlives the command that starts it, and one request ends it.
#[tokio::test]
async fn a_daemon_in_the_background_answers_until_it_stops() {
    let ground = Ground::new();
    let told = ground.type_in("up -d --data solo --name solo").await.exits(0);
    assert!(told.out.starts_with("✓ solo is running (pid "), "{told:?}");
    let guard = Background(&ground);
    let log = std::fs::read_to_string(ground.data("solo").join("chinwagd.log")).unwrap();
    assert!(
        log.lines().all(|line| line.starts_with("20") && line[..25].contains("Z ")),
        "each line has a date: {log}"
    );
    ground.type_in("set k v").await.exits(0);
    let told = ground.type_in("stop").await.exits(0);
    assert!(told.out.starts_with("✓ solo has stopped after "), "{told:?}");
    eventually("its entry is gone", async || {
        so(!ground.runtime().join("solo.json").exists(), || "it is there".into())
    })
    .await;
    drop(guard);
    ground.type_in("get k").await.exits(3);
}

/// Kills daemons in the background if the test fails.
struct Background<'a>(&'a Ground);

impl Drop for Background<'_> {
    fn drop(&mut self) {
        let listing = chinwag_api::runtime::Runtime::at(self.0.runtime()).list();
        for entry in listing.into_iter().flat_map(|listing| listing.live) {
            if let Some(pid) = rustix::process::Pid::from_raw(entry.pid as i32) {
                let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
            }
        }
    }
}
