//! A daemon without an overlay.

use crate::support::{Ground, add, agree, eventually, incr, register, set, so};
use chinwag_api::{JoinRequest, Kind};

#[tokio::test]
async fn a_lone_daemon_keeps_its_keys_and_listens_to_nobody() {
    let ground = Ground::new();
    let mut solo = ground.start("solo").await;
    solo.write(vec![set("k", "v"), incr("n", 3), add("s", &["e"])]).await.unwrap();
    let digest = solo.status().await.digest;
    for _ in 0..2 {
        solo.kill_9();
        solo.start_again().await;
        let status = solo.status().await;
        assert_eq!((status.keys, status.digest), (3, digest));
        assert_eq!((status.overlay, status.addresses), (None, vec![]));
        assert_eq!(solo.get("k").await, Ok(register("v")));
    }
    // All there are is one.
    let told = ground.type_in("set k w --wait all").await.exits(0);
    assert!(told.out.starts_with("k = \"w\" · on 1 of 1 member after "), "{told:?}");
}

/// `chinwag join` compares a daemon's own keys with the overlay's. The other ways to join would replace them.
#[tokio::test]
async fn only_the_join_command_brings_keys_into_an_overlay() {
    let ground = Ground::new();
    let [alpha] = ground.overlay(["alpha"]).await;
    alpha.write(vec![set("k", "alpha's")]).await.unwrap();
    let mut solo = ground.start("solo").await;
    solo.write(vec![set("k", "solo's"), set("mine", "v")]).await.unwrap();
    let token = alpha.invite().await;

    let request = JoinRequest { token: token.clone(), merge: true, leave_keys: false, timeout_ms: None };
    let refused = solo.client.join(&request).await.unwrap_err();
    assert_eq!(refused.kind, Kind::HasKeys);
    assert!(refused.tries[0].starts_with("chinwag join TOKEN --merge --data /"), "{refused}");
    solo.kill_9();
    let told = ground.chinwagd_ends("solo", &["--join", &token]).await.exits(4);
    told.says("this daemon holds 2 keys of its own").says("try: chinwag join TOKEN --merge --data /");

    // The refusals have not used the invite up.
    solo.start_again().await;
    ground.cli(["-n", "solo", "join", "--merge", &token]).await.exits(0);
    agree(&[&alpha, &solo]).await;
    assert_eq!(alpha.get("k").await, Ok(register("alpha's")));
    assert_eq!(alpha.get("mine").await, Ok(register("v")));
}

/// As in a container, where the environment names the directory of the daemon that runs.
#[tokio::test]
async fn a_named_directory_means_the_daemon_that_runs_there() {
    let ground = Ground::new();
    let [alpha] = ground.overlay(["alpha"]).await;
    let solo = ground.start("solo").await;
    let data = solo.status().await.data.display().to_string();
    ground.cli(["init", "other", "--data", &data]).await.exits(0);
    let overlay = solo.status().await.overlay.expect("the running daemon has made it");
    assert_eq!(overlay.name.as_str(), "other");

    let late = ground.start("late").await;
    let data = late.status().await.data.display().to_string();
    ground.cli(["join", "--data", &data, &alpha.invite().await]).await.exits(0);
    agree(&[&alpha, &late]).await;
}

/// The runtime directory of a session disappears when its user logs out.
#[tokio::test]
async fn a_daemon_is_found_again_after_its_runtime_directory_was_deleted() {
    let ground = Ground::new();
    let _solo = ground.start("solo").await;
    std::fs::remove_dir_all(ground.runtime()).unwrap();
    ground.type_in("status").await.exits(3);
    eventually("the daemon is found", async || {
        let told = ground.type_in("status").await;
        so(told.code == 0, || format!("{told:?}"))
    })
    .await;
    ground.type_in("set k v").await.exits(0);
    ground.type_in("stop").await.exits(0);
}

#[tokio::test]
async fn a_deleted_data_directory_is_reported() {
    let ground = Ground::new();
    let mut solo = ground.start("solo").await;
    // A daemon that has just started still creates files.
    eventually("it is deleted", async || {
        std::fs::remove_dir_all(ground.data("solo")).map_err(|e| e.to_string())
    })
    .await;
    eventually("the daemon is not healthy", async || {
        let told = ground.type_in("status").await;
        so(told.code == 1 && told.out.contains("the data directory was deleted"), || format!("{told:?}"))
    })
    .await;
    solo.kill_9();
}

/// `init` and `join` make a daemon of their own beside those of a lab.
#[tokio::test]
async fn an_overlay_is_founded_beside_daemons_of_another() {
    let ground = Ground::new();
    let [alpha, _beta] = ground.overlay(["alpha", "beta"]).await;
    ground.type_in("status").await.exits(2).says("2 daemons are running");
    ground.type_in("-n ada init work").await.exits(0).says("-n ada up");
    ground.type_in("-n alpha init work").await.exits(4).says("already belongs to overlay");
    let there = Ground::new();
    there.overlay(["gamma", "delta"]).await;
    let told = there.type_in(&format!("-n eve join {}", alpha.invite().await)).await.exits(0);
    assert!(told.out.contains("joined"), "{told:?}");
    there.type_in("-n eve stop").await.exits(0);
}
