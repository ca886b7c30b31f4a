//! A daemon without an overlay.

use crate::support::{KillOnDrop, TestEnv, add, ensure, eventually, incr, register, set, wait_converged};
use chinwag_api::{JoinRequest, Kind};

#[tokio::test]
async fn standalone_daemon_persists_keys_and_opens_no_port() {
    let env = TestEnv::new();
    let mut solo = env.start("solo").await;
    solo.write(vec![set("k", "v"), incr("n", 3), add("s", &["e"])]).await.unwrap();
    let digest = solo.status().await.digest;
    for _ in 0..2 {
        solo.kill_9();
        solo.restart().await;
        let status = solo.status().await;
        assert_eq!((status.keys, status.digest), (3, digest));
        assert_eq!((status.overlay, status.addresses), (None, vec![]));
        assert_eq!(solo.get("k").await, Ok(register("v")));
    }
    // `--wait all` needs only this daemon.
    let output = env.run("set k w --wait all").await.exits(0);
    assert!(output.out.starts_with("k = \"w\" · on 1 of 1 member after "), "{output:?}");
}

/// `chinwag join` compares a daemon's own keys with the overlay's. The other ways to join would overwrite the daemon's keys.
#[tokio::test]
async fn only_the_join_command_merges_local_keys() {
    let env = TestEnv::new();
    let [alpha] = env.overlay(["alpha"]).await;
    alpha.write(vec![set("k", "alpha's")]).await.unwrap();
    let mut solo = env.start("solo").await;
    solo.write(vec![set("k", "solo's"), set("mine", "v")]).await.unwrap();
    let token = alpha.invite().await;

    let request = JoinRequest { token: token.clone(), merge: true, leave_keys: false, timeout_ms: None };
    let refused = solo.client.join(&request).await.unwrap_err();
    assert_eq!(refused.kind, Kind::HasKeys);
    assert!(refused.tries[0].starts_with("chinwag join TOKEN --merge --data /"), "{refused}");
    solo.kill_9();
    let output = env.run_daemon("solo", &["--join", &token]).await.exits(4);
    output
        .assert_stderr("this daemon holds 2 keys of its own")
        .assert_stderr("try: chinwag join TOKEN --merge --data /");

    // The refusals have not used the invite up.
    solo.restart().await;
    env.cli(["-n", "solo", "join", "--merge", &token]).await.exits(0);
    wait_converged(&[&alpha, &solo]).await;
    assert_eq!(alpha.get("k").await, Ok(register("alpha's")));
    assert_eq!(alpha.get("mine").await, Ok(register("v")));
}

/// A container selects its running daemon by data directory.
#[tokio::test]
async fn data_flag_selects_the_daemon_running_in_that_directory() {
    let env = TestEnv::new();
    let [alpha] = env.overlay(["alpha"]).await;
    let solo = env.start("solo").await;
    let data = solo.status().await.data.display().to_string();
    env.cli(["init", "other", "--data", &data]).await.exits(0);
    let overlay = solo.status().await.overlay.expect("the running daemon has made it");
    assert_eq!(overlay.name.as_str(), "other");

    let late = env.start("late").await;
    let data = late.status().await.data.display().to_string();
    env.cli(["join", "--data", &data, &alpha.invite().await]).await.exits(0);
    wait_converged(&[&alpha, &late]).await;
}

/// The runtime directory of a session disappears when its user logs out.
#[tokio::test]
async fn a_daemon_is_found_again_after_its_runtime_directory_was_deleted() {
    let env = TestEnv::new();
    let solo = env.start("solo").await;
    // A running daemon could create the directory again before the command looks.
    solo.pause();
    std::fs::remove_dir_all(env.runtime()).unwrap();
    env.run("status").await.exits(3);
    solo.resume();
    eventually("the daemon is found", async || {
        let output = env.run("status").await;
        ensure(output.code == 0, || format!("{output:?}"))
    })
    .await;
    env.run("set k v").await.exits(0);
    env.run("down").await.exits(0);
}

#[tokio::test]
async fn a_deleted_data_directory_is_reported() {
    let env = TestEnv::new();
    let mut solo = env.start("solo").await;
    // A daemon that has just started still creates files.
    eventually("it is deleted", async || {
        std::fs::remove_dir_all(env.data_dir("solo")).map_err(|e| e.to_string())
    })
    .await;
    eventually("the daemon is not healthy", async || {
        let output = env.run("status").await;
        ensure(output.code == 1 && output.out.contains("the data directory was deleted"), || {
            format!("{output:?}")
        })
    })
    .await;
    solo.kill_9();
}

/// `init` and `join` create a new daemon beside the daemons of `chinwag lab`.
#[tokio::test]
async fn init_and_join_work_beside_daemons_of_another_overlay() {
    let env = TestEnv::new();
    let [alpha, _beta] = env.overlay(["alpha", "beta"]).await;
    env.run("status").await.exits(2).assert_stderr("2 daemons are running");
    let _guard = KillOnDrop(&env);
    env.run("-n ada init work").await.exits(0).assert_stderr("-n ada invite");
    env.run("-n alpha init work").await.exits(4).assert_stderr("already belongs to overlay");
    let there = TestEnv::new();
    there.overlay(["gamma", "delta"]).await;
    let output = there.run(&format!("-n eve join {}", alpha.invite().await)).await.exits(0);
    assert!(output.out.contains("joined"), "{output:?}");
    there.run("-n eve down").await.exits(0);
}
