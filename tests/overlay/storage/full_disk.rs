//! A disk that is full for a while.

use chinwag_api::{Kind, MemberState};
use chinwag_harness::disk::{Btrfs, Tmpfs};
use chinwag_harness::{KillOnDrop, TestEnv, ensure, eventually, register, set, wait_converged};

#[tokio::test]
#[ignore = "slow"]
async fn full_disk_refuses_writes_and_recovers_without_loss() {
    let env = TestEnv::new();
    let Some(_disk) = Tmpfs::mount(&env.data_dir("beta"), "12m") else { return };
    let filler = env.data_dir("beta").join("filler");
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    std::fs::write(&filler, vec![0; 6 * 1024 * 1024]).unwrap();

    // Fills the disk.
    let value = "v".repeat(30_000);
    let mut acknowledged = Vec::new();
    let refusal = loop {
        let key = format!("k{}", acknowledged.len());
        match beta.write(vec![set(&key, &value)]).await {
            Ok(_) => acknowledged.push(key),
            Err(failure) => break failure,
        }
        assert!(acknowledged.len() < 1_000, "the disk is never full");
    };
    eprintln!("{} writes fitted; then: {refusal}", acknowledged.len());
    assert_eq!(refusal.kind, Kind::Storage);
    assert!(!acknowledged.is_empty() && !refusal.tries.is_empty() && refusal.message.len() > 10, "{refusal}");

    // The write is refused with an error, the daemon answers, and all members see the daemon alive.
    let output = env.cli(["-n", "beta", "set", "more", &value]).await.exits(4);
    output.assert_stderr("try: free space on the disk");
    let status = beta.status().await;
    assert!(!status.healthy && status.problems[0].kind == "storage", "{status:?}");
    let output = env.run("-n beta status").await.exits(1);
    assert!(output.out.contains("not healthy") && output.out.contains("writes are refused"), "{output:?}");
    for n in 0..5 {
        alpha.write(vec![set(format!("a{n}"), &value)]).await.unwrap();
        let refused = beta.write(vec![set("more", &value)]).await.unwrap_err();
        assert_eq!(refused.kind, Kind::Storage, "{refused}");
        assert_eq!(beta.get(&acknowledged[0]).await, Ok(register(&value)), "it reads");
        assert_eq!(alpha.member("beta").await.map(|m| m.state), Some(MemberState::Alive));
    }
    alpha.assert_suspected_at_most(&[]);
    beta.assert_suspected_at_most(&[]);

    // Once the disk has space, beta accepts writes again and receives the writes that it missed from alpha.
    std::fs::remove_file(&filler).unwrap();
    eventually("beta takes writes again", async || {
        let written = beta.write(vec![set("more", &value)]).await;
        written.map(|_| ()).map_err(|failure| failure.to_string())
    })
    .await;
    acknowledged.push("more".to_owned());
    wait_converged(&[&alpha, &beta]).await;
    eventually("beta is healthy", async || {
        let status = beta.status().await;
        ensure(status.healthy, || format!("{:?}", status.problems))
    })
    .await;

    beta.kill_9();
    beta.restart().await;
    for key in &acknowledged {
        assert_eq!(beta.get(key).await, Ok(register(&value)), "{key}");
    }
    wait_converged(&[&alpha, &beta]).await;
    for key in &acknowledged {
        assert_eq!(alpha.get(key).await, Ok(register(&value)), "{key}");
    }
    drop(beta);
}

#[tokio::test]
async fn a_grant_fails_until_the_disk_has_it() {
    let env = TestEnv::new();
    let Some(_disk) = Tmpfs::mount(&env.data_dir("alpha"), "12m") else { return };
    let filler = env.data_dir("alpha").join("filler");
    let [mut alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    beta.kill_9();
    std::fs::write(&filler, vec![0; 12 * 1024 * 1024]).unwrap_err();
    // The first grant applies although it is not stored here, so only the second one is refused.
    for code in [1, 4] {
        env.run("-n alpha grant beta --role admin")
            .await
            .exits(code)
            .assert_stderr("try: free space on the disk");
    }

    std::fs::remove_file(&filler).unwrap();
    eventually("the grant succeeds", async || {
        let output = env.run("-n alpha grant beta --role admin").await;
        ensure(output.code == 0, || output.err)
    })
    .await;
    alpha.kill_9();
    alpha.restart().await;
    let members = env.run("-n alpha members").await.exits(0).out;
    assert!(members.lines().any(|line| line.starts_with("beta") && line.contains("admin")), "{members}");
}

#[tokio::test]
async fn a_start_that_cannot_log_its_error_names_the_full_disk() {
    let env = TestEnv::new();
    let data = env.data_dir("ada");
    let Some(_disk) = Tmpfs::mount(&data, "4m") else { return };
    let _daemons = KillOnDrop(&env);
    env.init("ada", "home").await;
    std::fs::write(data.join("members"), "damaged").unwrap();
    std::fs::write(data.join("filler"), vec![0; 4 * 1024 * 1024]).unwrap_err();
    env.run("up --data ada").await.exits(4).assert_stderr("is full").assert_stderr("free some space");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_daemon_outlasts_a_full_disk_that_needs_room_to_overwrite() {
    let env = TestEnv::new();
    let Some(disk) = Btrfs::mount(env.data_dir("ada")) else { return };
    let [mut ada, mut bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    env.run_all("ada", &["grant bob --role admin", "dht put record v"]).await;
    bob.shut_down().await;
    cleo.shut_down().await;
    env.run_all("ada", &["set unsent v"]).await;

    let value = "v".repeat(60_000);
    for _ in 0..3 {
        for command in ["set", "dht put"] {
            disk.fill();
            env.run(&format!("-n ada {command} refused {value}"))
                .await
                .exits(4)
                .assert_stderr("No space left");
        }
    }
    env.run_all("ada", &["get unsent", "dht get record"]).await;

    // A peer still gets ada's write, and she obeys an eviction that she can't store.
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    env.run("-n bob evict cleo --yes").await;
    ada.wait_for_events("member.evicted", 1).await;
    bob.shut_down().await;
    cleo.restart().await;
    eventually("cleo is refused", async || {
        let problems = cleo.status().await.problems;
        ensure(problems.iter().any(|problem| problem.kind == "evicted"), || format!("{problems:?}"))
    })
    .await;

    ada.wait_for_problem(Some("storage")).await;
    disk.make_room();
    ada.wait_for_problem(None).await;
    env.run_all("ada", &["set later v", "doctor --store"]).await;
    ada.kill_9();
    ada.restart().await;
    env.run_all("ada", &["get later", "get unsent"]).await;
    env.run("-n ada get refused").await.exits(1);
}

/// The disk is full for less than the five seconds between two measurements of its free space.
#[tokio::test]
async fn a_disk_that_was_full_for_a_moment_needs_no_write_to_be_healthy_again() {
    let env = TestEnv::new();
    let Some(_disk) = Tmpfs::mount(&env.data_dir("ada"), "32m") else { return };
    let [ada] = env.overlay(["ada"]).await;
    let filler = ada.data.join("filler");
    std::fs::write(&filler, vec![0; 32 << 20]).unwrap_err();

    let value = "v".repeat(60_000);
    let mut written = 0;
    while ada.write(vec![set(format!("k{written}"), &value)]).await.is_ok() {
        written += 1;
        assert!(written < 500, "the disk is never full");
    }
    assert!(!ada.status().await.healthy);
    std::fs::remove_file(filler).unwrap();

    ada.wait_for_problem(None).await;
    assert!(!ada.data.join(".probe-room").exists());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_stop_needs_no_room_for_its_checkpoint_and_a_start_names_the_full_disk() {
    let env = TestEnv::new();
    let Some(disk) = Btrfs::mount(env.data_dir("ada")) else { return };
    let [mut ada] = env.overlay(["ada"]).await;
    env.run_all("ada", &["set last v"]).await;
    disk.fill();
    assert!(ada.shut_down().await.success(), "{}", ada.log());

    disk.fill();
    env.run_daemon("ada", &[]).await.exits(4).assert_stderr("ada is full");
    disk.make_room();
    ada.restart().await;
    env.run_all("ada", &["get last", "doctor --store"]).await;
}
