//! Daemons whose wall clock is wrong, and is set right later.

use chinwag_harness::files::copy_dir;
use chinwag_harness::settings::libfaketime;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, register, set, wait_converged};

/// Starts a daemon whose wall clock is off by `offset`, such as `+365d`. `None` without libfaketime.
async fn start_with_clock(env: &TestEnv, name: &str, offset: &str) -> Option<Daemon> {
    let library = libfaketime()?;
    let preload = format!("LD_PRELOAD={}", library.display());
    let offset = format!("FAKETIME={offset}");
    let program = ["/usr/bin/env", &preload, &offset, "FAKETIME_DONT_FAKE_MONOTONIC=1"];
    Some(env.start_under(&program, name, &["--listen", "127.0.0.1:0"], &[]).await)
}

#[tokio::test]
async fn starting_with_the_wall_clock_ahead_does_not_expire_values_early() {
    let env = TestEnv::new();
    let [mut alpha] = env.overlay(["alpha"]).await;
    env.run("set booking room7 --ttl 1d").await.exits(0);
    env.run("dht put ticket 42 --ttl 1d").await.exits(0);
    alpha.shut_down().await;
    let Some(mut ahead) = start_with_clock(&env, "alpha", "+365d").await else { return };
    env.run("get booking").await.exits(1);
    env.run("dht get ticket").await.exits(1);
    // The deletion of this short-lived value shows that an expiry pass has run.
    env.run("set brief x --ttl 1s").await.exits(0);
    eventually("only the brief value is deleted", async || {
        let keys = ahead.status().await.keys;
        ensure(keys == 1, || format!("{keys} keys"))
    })
    .await;
    ahead.shut_down().await;
    alpha.restart().await;
    assert_eq!(alpha.get("booking").await, Ok(register("room7")));
    assert_eq!(env.run("dht get ticket").await.exits(0).out, "42");
}

#[tokio::test]
async fn data_dir_restored_after_a_clock_jump_rejoins() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    beta.shut_down().await;
    let backup = env.path().join("backup");
    copy_dir(&beta.data, &backup);
    let Some(mut ahead) = start_with_clock(&env, "beta", "+365d").await else { return };
    wait_converged(&[&alpha, &ahead]).await;
    ahead.shut_down().await;
    std::fs::remove_dir_all(&beta.data).unwrap();
    copy_dir(&backup, &beta.data);

    beta.restart().await;
    alpha.wait_for_state("beta", chinwag_api::MemberState::Alive).await;
    wait_converged(&[&alpha, &beta]).await;
    beta.write_everywhere(vec![set("back", "yes")]).await;
    assert_eq!(alpha.get("back").await, Ok(register("yes")));
    beta.wait_for_events("self.outdated", 1).await;
    assert!(beta.events("self.conflict").is_empty());
}

#[tokio::test]
async fn ttl_expires_across_short_daemon_runs() {
    let env = TestEnv::new();
    let [mut alpha] = env.overlay(["alpha"]).await;
    env.run("set booking room7 --ttl 5s").await.exits(0);
    eventually("the value is deleted", async || {
        alpha.shut_down().await;
        alpha.restart().await;
        // Let the daemon run long enough for one expiry pass.
        tokio::time::sleep(std::time::Duration::from_millis(1_500)).await;
        let keys = alpha.status().await.keys;
        ensure(keys == 0, || format!("{keys} keys"))
    })
    .await;
}
