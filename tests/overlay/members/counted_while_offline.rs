//! Offline members still count: in writes that wait for other members, `status`, `top`, `get --all`, the
//! web page's data and the metrics.

use chinwag_api::MemberState;
use chinwag_harness::http::{get, post, send_request};
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, set, wait_converged};
use std::time::{Duration, Instant};

async fn stop_and_wait_until_seen(daemon: &mut Daemon, observer: &Daemon) {
    assert_eq!(daemon.shut_down().await.code(), Some(0));
    observer.wait_for_state(&daemon.name, MemberState::Stopped).await;
}

#[tokio::test]
async fn stopped_members_count_in_waits_status_and_metrics() {
    let env = TestEnv::new();
    let [mut ada, mut bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    ada.write_everywhere(vec![set("shared", "v")]).await;
    stop_and_wait_until_seen(&mut bob, &ada).await;
    stop_and_wait_until_seen(&mut cleo, &ada).await;

    let started = Instant::now();
    for wait in ["majority", "all"] {
        let output = env.run(&format!("-n ada set k v --wait {wait} --json")).await.exits(1);
        assert!(
            output.json()["after_ms"].as_f64() < Some(10_000.0),
            "it ran into the default timeout: {output:?}"
        );
        output.assert_stderr("saved here, but on 1 of 3 members (bob and cleo stopped)");
    }
    let written = Instant::now();
    eprintln!("both waits ended after {:?}", started.elapsed());
    check_counts(&env, &ada).await;

    // Ada stores the members and their acknowledgements on disk, so the counts survive a restart.
    ada.shut_down().await;
    ada.restart().await;
    let status = ada.status().await;
    assert_eq!((status.members.online(), status.in_sync.of, status.only_here), (1, 3, 2));
    let output = env.run("-n ada set k v --wait online").await.exits(0);
    assert!(output.out.contains("on 1 of 3 members"), "{output:?}");
    let output = env.run("-n ada set k v").await.exits(0);
    assert!(output.out.ends_with("; bob and cleo are offline and will get it later\n"), "{output:?}");
    for request in [
        post("/v1/write", r#"{"ops":[{"op":"incr","key":"n","by":1}],"wait":"all"}"#),
        post("/v1/dht/write", r#"{"op":"set","key":"n","value":"v","wait":"all"}"#),
    ] {
        let unmet = send_request(ada.client.socket(), &request);
        assert!(unmet.starts_with("HTTP/1.1 202 ") && unmet.contains(r#""met":false"#), "{unmet}");
    }

    let away = written.elapsed();
    bob.restart().await;
    cleo.restart().await;
    wait_converged(&[&ada, &bob, &cleo]).await;
    env.run("-n ada set k w --wait all --timeout 60").await.exits(0);
    assert_eq!(ada.status().await.only_here, 0);
    // The replication log wasn't truncated, so bob received the first write as a log entry,
    // and knows the write's delay.
    eventually("bob knows that all have the first write", async || {
        let writes = bob.client.writes(9).await.unwrap().writes;
        let after = writes.iter().rfind(|write| write.key == "k").and_then(|write| write.after_ms);
        ensure(after.is_some_and(|ms| Duration::from_millis(ms + 1) >= away), || {
            format!("{away:?}: {writes:?}")
        })
    })
    .await;
    assert!(bob.events("state.replaced").is_empty());
}

/// Checks ada's output while bob and cleo are stopped and lack two writes of `k`.
async fn check_counts(env: &TestEnv, ada: &Daemon) {
    let assert_shows = async |line: &str, code, texts: &[&str]| {
        let output = env.run(line).await.exits(code);
        assert!(texts.iter().all(|text| output.out.contains(text)), "{output:?}");
    };
    assert_shows("-n ada status", 0, &["1 of 3 online · 2 writes may be only on this machine"]).await;
    assert_shows(
        "-n ada top --once",
        0,
        &["bob and cleo are stopped.", "1 of 3 online", "2 writes may be only on this machine"],
    )
    .await;
    assert_shows("-n ada get k --all", 7, &["bob", "cleo", "(stopped, last seen ", "has not confirmed it"])
        .await;
    assert_shows("-n ada get shared --all", 7, &["had it when last seen"]).await;
    let doctor = env.run("-n ada doctor").await;
    assert!(doctor.out.contains("1 of 3 members online; 2 writes may be only on this machine"), "{doctor:?}");
    assert!(doctor.out.contains("all other members were shut down"), "{doctor:?}");

    // The web page displays these API replies.
    assert_eq!(ada.client.members().await.unwrap().members.len(), 3);
    let mut latest = ada.client.writes(1).await.unwrap().writes.remove(0);
    latest.lacked_by.sort();
    assert_eq!((latest.on, latest.of, latest.after_ms), (1, 3, None));
    assert_eq!(latest.lacked_by, ["bob", "cleo"]);

    let metrics = send_request(ada.client.socket(), &get("/metrics"));
    for line in [
        r#"chinwag_member_up{member="bob"} 0.0"#,
        r#"chinwag_member_up{member="cleo"} 0.0"#,
        r#"chinwag_members{state="alive"} 1.0"#,
        r#"chinwag_members{state="stopped"} 2.0"#,
        "chinwag_members_in_sync 1",
        "chinwag_unreplicated_writes 2",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} in {metrics}");
    }
}
