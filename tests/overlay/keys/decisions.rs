//! Just after a pause or a start, a request that decides by the local state first gets the missed writes.

use chinwag_api::MemberState;
use chinwag_harness::http::HttpClient;
use chinwag_harness::{Daemon, TestEnv, register, set, wait_converged};

/// ada sets `key` while bob's process is paused, for so long that she gives up their connection.
async fn choose_while_paused(ada: &Daemon, bob: &Daemon, key: &str) {
    wait_converged(&[ada, bob]).await;
    bob.pause();
    ada.wait_for_state("bob", MemberState::Down).await;
    ada.write(vec![set(key, "chosen")]).await.unwrap();
    bob.resume();
}

#[tokio::test]
async fn a_condition_and_a_consistent_read_see_the_choice_that_a_paused_member_has_missed() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay_with(["ada", "bob"], &["--listen", "127.0.0.1:0", "--http", "0"]).await;
    let consul = HttpClient::with_write_token(&env, &bob).await;

    choose_while_paused(&ada, &bob, "theme").await;
    env.run("-n bob set theme default --if absent").await.exits(6);
    assert_eq!(bob.get("theme").await, Ok(register("chosen")));

    choose_while_paused(&ada, &bob, "font").await;
    assert_eq!(consul.get("/v1/kv/font?raw&consistent").await.body, "chosen");
}

#[tokio::test]
async fn an_import_just_after_a_start_keeps_the_choice_of_an_online_member() {
    let env = TestEnv::new();
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    std::fs::write(
        env.path().join("defaults"),
        "{\"key\":\"theme\",\"kind\":\"register\",\"value\":\"default\"}\n",
    )
    .unwrap();
    bob.kill_9();
    ada.write(vec![set("theme", "chosen")]).await.unwrap();

    // ada answers bob's dial only after the import has begun.
    ada.pause();
    bob.restart().await;
    let resume = async {
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        ada.resume();
    };
    let (import, ()) = tokio::join!(env.run("-n bob data import defaults --existing skip"), resume);
    import.exits(0);
    wait_converged(&[&ada, &bob]).await;
    assert_eq!(ada.get("theme").await, Ok(register("chosen")));
}

#[tokio::test]
async fn only_a_decision_waits_for_a_connecting_member_and_a_member_that_reaches_none_decides_alone() {
    let env = TestEnv::new();
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    bob.kill_9();
    ada.pause();
    bob.restart().await;

    let refusal = env.run("-n bob set theme default --if absent --wait 1 --timeout 10ms").await;
    refusal.exits(7).assert_stderr("has not caught up with ada");
    env.run("-n bob get theme").await.exits(1);
    env.run("-n bob set plain value").await.exits(0);

    env.run("-n bob set theme default --if absent").await.exits(0);
}
