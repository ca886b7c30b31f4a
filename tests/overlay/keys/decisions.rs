//! Just after a pause, a start or a dropout, a request that decides by the local state, or removes a part of it,
//! first gets the missed writes.

use chinwag_api::{MemberState, WriteOp};
use chinwag_harness::http::{HttpClient, token};
use chinwag_harness::lan::{Lan, home_network};
use chinwag_harness::{Daemon, TestEnv, register, set, wait_converged};

/// ada sets `key` while bob's process is paused, for so long that she gives up their connection.
async fn choose_while_paused(ada: &Daemon, bob: &Daemon, key: &str) {
    while_paused(ada, bob, async { _ = ada.write(vec![set(key, "chosen")]).await.unwrap() }).await;
}

async fn while_paused(ada: &Daemon, bob: &Daemon, writes: impl Future<Output = ()>) {
    wait_converged(&[ada, bob]).await;
    bob.pause();
    ada.wait_for_state("bob", MemberState::Down).await;
    writes.await;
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

#[tokio::test]
async fn each_removal_just_after_a_pause_takes_what_the_member_has_missed() {
    let env = TestEnv::new();
    let flags = ["--listen", "127.0.0.1:0", "--http", "0", "--profile", "fast"];
    let [ada, bob] = env.overlay_with(["ada", "bob"], &flags).await;
    let port = HttpClient::without_token(&bob).await.with_bearer(&token(&env, &bob, "--write").await);
    std::fs::write(env.path().join("batch"), r#"{"op":"del","key":"batched"}"#).unwrap();
    for name in ["one.txt", "two.log"] {
        std::fs::write(env.path().join(name), name).unwrap();
    }

    let writes = async {
        let keys = ["token", "cache/1", "batched", "http", "consul", "tree/1"];
        ada.write(keys.map(|key| set(key, "secret")).into()).await.unwrap();
        for command in ["sadd fruit pear", "set open on --flag", "file put one.txt two.log --wait 1"] {
            env.run(&format!("-n ada {command}")).await.exits(0);
        }
        // A shorter pause counts as a delay of the network.
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    };
    while_paused(&ada, &bob, writes).await;

    let commands = [
        "del token --wait all --timeout 60",
        "del cache/*",
        "data batch batch",
        "srem fruit pear",
        "set open off --flag",
        "file rm one.txt",
        "file rm *.log",
    ];
    let commands = commands.map(async |command| env.run(&format!("-n bob {command}")).await.exits(0));
    let requests = ["DELETE /v1/keys/http", "DELETE /v1/kv/consul", "DELETE /v1/kv/tree/?recurse"];
    let requests = requests.map(async |line| assert_eq!(port.send(line, "").await.status, 200, "{line}"));
    tokio::join!(futures::future::join_all(commands), futures::future::join_all(requests));

    wait_converged(&[&ada, &bob]).await;
    assert_eq!(env.run("-n ada keys").await.exits(0).out, "");
    assert_eq!(ada.client.files(&Default::default()).await.unwrap().files, []);
}

/// Starts ada and bob on the first two machines of `lan`.
async fn pair_on(env: &TestEnv, lan: &Lan) -> [Daemon; 2] {
    let ada = env.start_on(lan.command_prefix(0), "ada", None, &[]).await;
    let bob = env.start_on(lan.command_prefix(1), "bob", Some(&ada), &[]).await;
    wait_converged(&[&ada, &bob]).await;
    [ada, bob]
}

#[tokio::test]
async fn a_condition_just_after_a_dropout_sees_the_choice_of_an_online_member() {
    let Some(lan) = home_network() else { return };
    let env = TestEnv::new();
    let [ada, bob] = pair_on(&env, &lan).await;

    lan.set_forwarding(1, false);
    bob.wait_for_state("ada", MemberState::Down).await;
    ada.wait_for_state("bob", MemberState::Down).await;
    ada.write(vec![set("theme", "chosen")]).await.unwrap();
    lan.set_forwarding(1, true);

    env.run("-n bob set theme default --if absent").await.exits(6);
    assert_eq!(bob.get("theme").await, Ok(register("chosen")));
}

#[tokio::test]
async fn a_removal_on_a_member_that_is_still_behind_takes_what_it_sees_and_says_so() {
    let Some(lan) = home_network() else { return };
    let env = TestEnv::new();
    let [ada, mut bob] = pair_on(&env, &lan).await;
    ada.write_everywhere(["a", "b", "c/1"].map(|key| set(key, "old")).into()).await;
    std::fs::write(env.path().join("note"), "text").unwrap();
    env.run("-n ada file put note --wait all").await.exits(0);

    // These writes need more than a minute on the link.
    bob.shut_down().await;
    for number in 0..40 {
        let noise = chinwag_harness::random::random_bytes(60_000, number);
        ada.write(vec![WriteOp::Set { key: format!("big/{number}"), value: noise.into() }]).await.unwrap();
    }
    lan.limit_downlink(1, 250);
    bob.restart().await;
    bob.wait_for_state("ada", MemberState::Alive).await;

    let behind = "this member is behind ada";
    env.run("-n bob del a").await.exits(0).assert_stderr(behind);
    env.run("-n bob del b --wait 1").await.exits(7).assert_stderr(behind);
    env.run("-n bob del c/* --wait 1").await.exits(7).assert_stderr(behind);
    env.run("-n bob srem fruit pear").await.exits(0).assert_stderr(behind);
    env.run("-n bob file rm note").await.exits(0).assert_stderr(behind);
    env.run("-n bob file rm unseen").await.exits(7).assert_stderr(behind);
    env.run("-n bob file rm *.unseen").await.exits(7).assert_stderr(behind);
    for key in ["a", "b", "c/1"] {
        env.run(&format!("-n bob get {key}")).await.exits(1);
    }
}
