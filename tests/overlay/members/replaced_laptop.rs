//! A laptop is reinstalled or replaced, and its owner follows the hints.

use chinwag_api::MemberState;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, run_to_exit, set, wait_converged};
use std::time::Duration;

const LOOPBACK: [&str; 2] = ["--listen", "127.0.0.1:0"];

async fn label(daemon: &Daemon) -> String {
    let id = daemon.status().await.id.to_string();
    format!("{}~{}", daemon.name, &id[id.len() - 4..])
}

#[tokio::test]
async fn the_old_identity_of_a_reinstalled_laptop_is_named_until_it_is_evicted() {
    let env = TestEnv::new();
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    bob.write_everywhere(vec![set("by", "old")]).await;
    let old = label(&bob).await;
    bob.kill_9();
    ada.wait_for_state("bob", MemberState::Down).await;

    let laptop = TestEnv::new();
    let bob = laptop.start("bob").await;
    let joined = laptop.cli(["join", &ada.invite().await]).await.exits(0);
    joined.assert_stderr(&format!("if it was reinstalled: `chinwag evict {old}`    on ada"));
    for command in ["set k v --wait all", "dht put k v --wait all", "wait --timeout 0.1", "doctor", "status"]
    {
        let output = env.run(command).await;
        let text = output.out + &output.err;
        assert!(text.contains(&format!("if it was reinstalled: chinwag evict {old}")), "{command}: {text}");
    }
    let three_copies = env.run("set k v --wait 3").await.exits(1);
    assert!(!three_copies.err.contains("evict"), "an eviction adds no copy: {three_copies:?}");

    env.run(&format!("evict {old} --yes")).await.exits(0);
    assert_eq!(ada.wait_for_events("member.evicted", 1).await[0].field("name"), old);
    bob.write_everywhere(vec![set("by", "new")]).await;
    assert_eq!(ada.status().await.problems, []);
    let members = ada.client.all_members().await.unwrap();
    assert_eq!([&members.members[1].name, &members.former[0].name], ["bob", old.as_str()]);
    for (writer, value) in [("bob", "new"), (old.as_str(), "old")] {
        let found = env.run(&format!("history by --member {writer} --json")).await.exits(0).json();
        assert_eq!([&found["changes"][0]["origin"], &found["changes"][0]["value"]], [writer, value]);
    }
}

#[tokio::test]
async fn a_namesake_that_has_run_beside_the_other_is_not_taken_for_its_old_identity() {
    let env = TestEnv::new();
    let [ada, mut first] = env.overlay(["ada", "pi"]).await;
    let other = TestEnv::new();
    let second = other.start_with("pi", &LOOPBACK, &["--join", &ada.invite().await]).await;
    wait_converged(&[&ada, &first, &second]).await;
    // The members are sampled once a second.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    first.write_everywhere(vec![set("k", "v")]).await;
    first.shut_down().await;
    for daemon in [&ada, &second] {
        eventually("the stop", async || ensure(!daemon.status().await.offline.is_empty(), String::new)).await;
        assert_eq!(daemon.status().await.problems, []);
    }
}

#[tokio::test]
async fn each_refusal_leads_to_the_root_code_when_the_only_admin_is_lost() {
    let env = TestEnv::new();
    let mut ada = env.start("ada").await;
    let created = env.run("init home").await.exits(0).assert_stderr("lost or stolen").out;
    let code = created.split_whitespace().find(|word| word.starts_with("cwroot")).unwrap();
    let bob = env.start_with("bob", &LOOPBACK, &["--join", &ada.invite().await]).await;
    wait_converged(&[&ada, &bob]).await;
    ada.kill_9();
    bob.wait_for_state("ada", MemberState::Down).await;

    let hint = "chinwag -n bob evict ada --root";
    for command in ["invite", "grant bob --role admin", "evict ada"] {
        let refused = env.run(&format!("-n bob {command}")).await.exits(4);
        refused.assert_stderr("the only admin is ada (down)").assert_stderr(hint);
    }
    let mut shell = env.command("sh");
    shell.args(["-c", &format!("echo {code} | {hint} --yes")]);
    run_to_exit(shell)
        .await
        .exits(0)
        .assert_stderr("chinwag -n bob invite")
        .assert_stderr("chinwag -n bob history");
    env.run("-n bob history").await.exits(0);
    env.run("-n bob invite").await.exits(0);
}
