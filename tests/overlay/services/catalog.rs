//! `chinwag services` with real daemons: checks, kills, restarts, restored files, joins and leaves.

use chinwag_harness::disk::Tmpfs;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, set};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Instant;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

/// Starts an HTTP server, and returns its port and the status code with which it answers.
async fn serve_status() -> (u16, Arc<AtomicU16>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let code = Arc::new(AtomicU16::new(200));
    let current = code.clone();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.read(&mut [0; 1_024]).await;
            let response =
                format!("HTTP/1.1 {} X\r\ncontent-length: 0\r\n\r\n", current.load(Ordering::Relaxed));
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
    (port, code)
}

/// Waits until the daemon's catalog has these instances, each as `MEMBER/ID: STATUS`.
async fn wait_for_catalog(daemon: &Daemon, expected: &[&str]) {
    eventually(&format!("{} lists {expected:?}", daemon.name), async || {
        let instances = daemon.client.services().await.map_err(|failure| failure.to_string())?.instances;
        let listed: Vec<String> = instances
            .iter()
            .map(|one| format!("{}/{}: {}", one.member, one.service.id, one.status))
            .collect();
        ensure(listed == expected, || format!("{listed:?}"))
    })
    .await;
}

#[tokio::test]
async fn the_catalog_follows_checks_kills_and_restarts() {
    let env = TestEnv::new();
    let [mut alpha, beta] = env.overlay(["alpha", "beta"]).await;
    let (port, code) = serve_status().await;
    let check = format!("--check http://127.0.0.1:{port}/health?secret --every 1s");
    env.run(&format!("-n alpha services add web --port {port} {check}")).await.exits(0);
    wait_for_catalog(&beta, &["alpha/web: passing"]).await;
    let keys = env.run("-n beta keys -l _services/ --json").await.exits(0).out;
    assert!(keys.contains("service:web") && !keys.contains("secret"), "{keys}");

    code.store(429, Ordering::Relaxed);
    wait_for_catalog(&beta, &["alpha/web: warning"]).await;
    env.run("-n beta services web").await.exits(1);
    code.store(200, Ordering::Relaxed);
    wait_for_catalog(&beta, &["alpha/web: passing"]).await;

    alpha.kill_9();
    let killed = Instant::now();
    wait_for_catalog(&beta, &["alpha/web: critical"]).await;
    eprintln!("the killed member's instance was critical after {:?}", killed.elapsed());
    // The survivor has no majority, and needs none.
    env.run(&format!("-n beta services add web --port {port} --check tcp --every 1s")).await.exits(0);
    wait_for_catalog(&beta, &["alpha/web: critical", "beta/web: passing"]).await;
    env.run("-n beta services WEB").await.exits(0);

    code.store(429, Ordering::Relaxed);
    alpha.restart().await;
    for daemon in [&alpha, &beta] {
        wait_for_catalog(daemon, &["alpha/web: warning", "beta/web: passing"]).await;
    }
}

#[tokio::test]
async fn adding_a_service_that_listens_only_on_loopback_warns() {
    let env = TestEnv::new();
    let [_alpha] = env.overlay(["alpha"]).await;
    let (port, _) = serve_status().await;
    let add = format!("service add web --port {port} --check http://127.0.0.1:{port}/");
    assert_eq!(env.run(&add).await.exits(0).err, "");
    let elsewhere = env.run(&format!("{add} --address 127.0.0.2")).await.exits(0);
    elsewhere.assert_stderr(&format!("nothing listens at 127.0.0.2:{port}"));
    assert!(env.run("services list").await.exits(0).out.contains("127.0.0.2"));
    assert_eq!(env.run("version").await.exits(0).out, env.run("-V").await.out);
}

#[tokio::test]
async fn ip_prints_a_members_address_only_while_it_is_online() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    let session = "
        $ chinwag -n alpha ip beta
        127.0.0.1
        $ chinwag -n alpha ip alpha
        127.0.0.1
        $ chinwag -n alpha ip gamma
        ! error: no member has the name or id gamma
        ! try: chinwag -n alpha members
        ? 1";
    assert_transcript(&env, session).await;
    beta.shut_down().await;
    alpha.wait_for_state("beta", chinwag_api::MemberState::Stopped).await;
    let offline = env
        .run("ip beta")
        .await
        .exits(1)
        .assert_stderr("beta is stopped; its last known address is 127.0.0.1");
    assert_eq!(offline.out, "");
}

#[tokio::test]
async fn a_restored_file_of_services_wins_and_a_damaged_one_stops_the_start() {
    let env = TestEnv::new();
    let mut alpha = env.start_founder("alpha").await;
    let file = alpha.data.join("services.json");
    env.run("services add old --port 1").await.exits(0);
    let backup = std::fs::read(&file).unwrap();
    env.run("services rm old").await.exits(0);
    env.run("services add new --port 2").await.exits(0);
    alpha.kill_9();

    std::fs::write(&file, &backup[..backup.len() / 2]).unwrap();
    assert!(alpha.try_restart().await.is_err());
    assert!(alpha.log().contains("services.json"), "{}", alpha.log());
    std::fs::write(&file, &backup).unwrap();
    alpha.restart().await;
    wait_for_catalog(&alpha, &["alpha/old: passing"]).await;
}

#[tokio::test]
async fn services_survive_a_join_of_the_same_overlay_and_end_with_a_leave() {
    let env = TestEnv::new();
    let [mut alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    alpha.kill_9();
    env.run("-n beta services add web --port 80").await.exits(0);
    beta.write(vec![set("own", "v")]).await.unwrap();
    beta.kill_9();
    std::fs::remove_file(beta.data.join("overlay.toml")).unwrap();
    alpha.restart().await;
    beta.restart().await;
    let joined = env.cli(["-n", "beta", "join", &alpha.invite().await]).await.exits(0);
    joined.assert_stderr("had 1 key with writes that the overlay doesn't have");
    wait_for_catalog(&alpha, &["beta/web: passing"]).await;

    env.run("-n beta leave").await.exits(0);
    wait_for_catalog(&alpha, &[]).await;
    assert_eq!(env.run("-n alpha keys _services/").await.exits(0).out, "");
}

#[tokio::test]
async fn commands_for_keys_leave_services_alone() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let line = r#"{"key":"_services/x/web","kind":"register","value":"{}"}"#;
    std::fs::write(env.path().join("line.jsonl"), line).unwrap();

    assert_transcript(
        &env,
        "
        $ chinwag services
        ! No services yet. Register one: [..]chinwag services add NAME --port PORT
        $ chinwag services add web --id blue --port 80 --address 10.0.0.7
        web (blue) registered at 10.0.0.7:80 · passing · no check
        $ chinwag services add my.web --port 80
        ! error: cannot register my.web
        ! a service's name is a DNS label: letters, digits, `-` and `_`
        ? 2
        $ chinwag services rm web
        ! error: no such service on this member: web
        ! this member has blue, and can change only its own
        ! try: [..]chinwag services
        ? 1
        $ chinwag data export
        ! 0 keys exported
        $ chinwag del '*' --dry-run
        ! 0 keys would be deleted
        $ chinwag data import line.jsonl
        0 keys imported[..]
        ! 1 line not verified: [..]
        ! skipped keys that only the daemon writes: _services/x/web
        ? 1
        ",
    )
    .await;

    assert_eq!(alpha.status().await.keys, 0);

    let deleted = env.run("del _services/* --json").await.exits(0).json();
    assert!(deleted["results"][0]["changed"] == true && deleted["undo"].is_null(), "{deleted}");
    alpha.wait_for_events("service.republished", 1).await;
    wait_for_catalog(&alpha, &["alpha/blue: passing"]).await;
}

#[tokio::test]
async fn a_failed_check_is_critical_although_a_full_disk_refuses_its_status() {
    let env = TestEnv::new();
    let Some(_disk) = Tmpfs::mount(&env.data_dir("beta"), "12m") else { return };
    let [alpha, beta] = env.overlay(["alpha", "beta"]).await;
    let (port, code) = serve_status().await;
    let check = format!("--check http://127.0.0.1:{port}/ --every 1s");
    env.run_all("beta", &[&format!("services add web --port {port} {check}"), "services add plain --port 1"])
        .await;
    let healthy = ["beta/plain: passing", "beta/web: passing"];
    wait_for_catalog(&alpha, &healthy).await;

    let filler = beta.data.join("filler");
    std::fs::write(&filler, vec![0; 12 << 20]).unwrap_err();
    // The store has files with room of their own.
    for size in [30_000, 100] {
        let mut number = 0;
        while beta.write(vec![set(format!("{size}/{number}"), &"v".repeat(size))]).await.is_ok() {
            number += 1;
        }
    }
    // A full disk alone takes no healthy instance out of service.
    eventually("beta announces its full disk", async || {
        let member = alpha.member("beta").await.ok_or("no such member")?;
        ensure(member.health.is_some(), || format!("{member:?}"))
    })
    .await;
    wait_for_catalog(&alpha, &healthy).await;

    code.store(500, Ordering::Relaxed);
    for daemon in [&alpha, &beta] {
        wait_for_catalog(daemon, &["beta/plain: passing", "beta/web: critical"]).await;
    }
    env.wait_for_output("-n alpha services --json", "beta can't write to its disk").await;

    std::fs::remove_file(&filler).unwrap();
    code.store(200, Ordering::Relaxed);
    wait_for_catalog(&alpha, &healthy).await;
}
