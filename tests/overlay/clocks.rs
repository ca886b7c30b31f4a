//! Daemons whose wall clock is wrong, and is set right later.

use crate::store::copy;
use crate::support::settings::libfaketime;
use crate::support::{Daemon, Ground, agree, eventually, register, set, so};

/// Starts a daemon whose wall clock is off by `offset`, such as `+365d`. `None` without libfaketime.
async fn start_with_clock(ground: &Ground, name: &str, offset: &str) -> Option<Daemon> {
    let library = libfaketime()?;
    let (preload, offset) = (format!("LD_PRELOAD={}", library.display()), format!("FAKETIME={offset}"));
    let program = ["/usr/bin/env", &preload, &offset, "FAKETIME_DONT_FAKE_MONOTONIC=1"];
    Some(ground.start_under(&program, name, &["--listen", "127.0.0.1:0"], &[]).await)
}

async fn stop(daemon: &mut Daemon) {
    daemon.terminate();
    daemon.ended().await;
}

#[tokio::test]
async fn a_start_with_the_clock_ahead_deletes_nothing() {
    let ground = Ground::new();
    let [mut alpha] = ground.overlay(["alpha"]).await;
    ground.type_in("set booking room7 --ttl 1d").await.exits(0);
    ground.type_in("dht put ticket 42 --expires 1d").await.exits(0);
    stop(&mut alpha).await;
    let Some(mut ahead) = start_with_clock(&ground, "alpha", "+365d").await else { return };
    ground.type_in("get booking").await.exits(1);
    ground.type_in("dht get ticket").await.exits(1);
    // Its deletion shows that the daemon has looked for expired values.
    ground.type_in("set brief x --ttl 1s").await.exits(0);
    eventually("only the brief value is deleted", async || {
        let keys = ahead.status().await.keys;
        so(keys == 1, || format!("{keys} keys"))
    })
    .await;
    stop(&mut ahead).await;
    alpha.start_again().await;
    assert_eq!(alpha.get("booking").await, Ok(register("room7")));
    assert_eq!(ground.type_in("dht get ticket").await.exits(0).out, "42");
}

#[tokio::test]
async fn a_home_restored_after_a_start_with_the_clock_ahead_is_a_member_again() {
    let ground = Ground::new();
    let [alpha, mut beta] = ground.overlay(["alpha", "beta"]).await;
    stop(&mut beta).await;
    let backup = ground.path().join("backup");
    copy(&beta.data, &backup);
    let Some(mut ahead) = start_with_clock(&ground, "beta", "+365d").await else { return };
    agree(&[&alpha, &ahead]).await;
    stop(&mut ahead).await;
    std::fs::remove_dir_all(&beta.data).unwrap();
    copy(&backup, &beta.data);

    beta.start_again().await;
    alpha.comes_to_see("beta", chinwag_api::MemberState::Alive).await;
    agree(&[&alpha, &beta]).await;
    beta.write_everywhere(vec![set("back", "yes")]).await;
    assert_eq!(alpha.get("back").await, Ok(register("yes")));
    assert!(!beta.told("self.outdated").is_empty() && beta.told("self.conflict").is_empty());
}

#[tokio::test]
async fn a_ttl_elapses_over_processes_that_each_run_for_less() {
    let ground = Ground::new();
    let [mut alpha] = ground.overlay(["alpha"]).await;
    ground.type_in("set booking room7 --ttl 5s").await.exits(0);
    eventually("the value is deleted", async || {
        stop(&mut alpha).await;
        alpha.start_again().await;
        // Long enough for one round of deletions.
        tokio::time::sleep(std::time::Duration::from_millis(1_500)).await;
        let keys = alpha.status().await.keys;
        so(keys == 0, || format!("{keys} keys"))
    })
    .await;
}
