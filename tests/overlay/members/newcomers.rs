//! A member that joins unattended over a slow link doesn't take "not here yet" for "doesn't exist".

use chinwag_harness::lan::{Lan, home_network};
use chinwag_harness::settings::can_run;
use chinwag_harness::{Daemon, TestEnv, register, set, wait_converged};

/// Starts ada with the user's choice behind other keys, and then bob, whose link needs a minute for them.
/// His daemon runs under the command `wrapper`.
async fn begin_slow_join(env: &TestEnv, lan: &Lan, wrapper: &[&str]) -> [Daemon; 2] {
    let ada = env.start_on(lan.command_prefix(0), "ada", None, &[]).await;
    for n in 0..20 {
        ada.write(vec![set(format!("cfg/{n}"), &"v".repeat(50_000))]).await.unwrap();
    }
    ada.write(vec![set("theme", "choice")]).await.unwrap();

    lan.limit_downlink(1, 128);
    let flags = ["--mdns=off", "--port-mapping=off"];
    let prefix = [&lan.command_prefix(1), wrapper].concat();
    let mut bob = env.spawn_under(&prefix, "bob", &flags, &["--join", &ada.invite().await]);
    bob.expect_ready().await;
    env.run_all("bob", &["set mine v --wait 2 --timeout 20", "get mine"]).await;
    [ada, bob]
}

async fn assert_bob_is_not_ready(env: &TestEnv) {
    assert!(env.run("-n bob status").await.exits(1).out.contains("not ready"));
    for line in
        ["get theme", "set theme default --if absent", "keys", "data export", "watch --current", "services"]
    {
        let refusal = env.run(&format!("-n bob {line}")).await.exits(7);
        refusal.assert_stderr("the keys of ada").assert_stderr("data accept-loss");
    }
}

#[tokio::test]
async fn a_newcomer_denies_no_key_until_it_has_caught_up() {
    let Some(lan) = home_network() else { return };
    let env = TestEnv::new();
    let [mut ada, mut bob] = begin_slow_join(&env, &lan, &[]).await;
    assert_bob_is_not_ready(&env).await;
    bob.kill_9();
    bob.restart().await;
    env.run_all("bob", &["set mine again --wait 2 --timeout 20"]).await;
    assert_bob_is_not_ready(&env).await;
    assert!(bob.status().await.healthy, "a problem of its health would change its tags");

    lan.limit_downlink(1, 100_000);
    env.run_all("bob", &["wait", "status"]).await;
    env.run("-n bob set theme default --if absent").await.exits(6);
    assert_eq!(ada.get("theme").await, Ok(register("choice")));

    // A return shuts nothing, even without a peer.
    ada.kill_9();
    bob.kill_9();
    bob.restart().await;
    env.run("-n bob get other").await.exits(1);
    assert!(bob.events("state.incomplete").is_empty() && bob.events("daemon.unhealthy").is_empty());
}

/// `chinwag wait` continues its request twice a second. On this slow disk, one request times out between the
/// arrival of the last key and the checkpoint that makes the member ready.
#[tokio::test]
async fn a_wait_succeeds_only_once_the_newcomer_is_ready() {
    let Some(lan) = home_network() else { return };
    if !can_run("strace -o /dev/null true") {
        return;
    }
    let env = TestEnv::new();
    let database = env.data_dir("bob").join("store.redb");
    let mut slow_disk =
        vec!["strace", "--daemonize", "--follow-forks", "--seccomp-bpf", "--output=/dev/null"];
    slow_disk.extend(["--trace=fdatasync", "--inject=fdatasync:delay_exit=800ms"]);
    slow_disk.extend(["--trace-path", database.to_str().unwrap()]);
    let _daemons = begin_slow_join(&env, &lan, &slow_disk).await;

    lan.limit_downlink(1, 100_000);
    env.run_all("bob", &["wait --keys", "status"]).await;
}

#[tokio::test]
async fn a_newcomer_whose_members_are_gone_stops_waiting_on_request_and_records_no_loss() {
    let Some(lan) = home_network() else { return };
    let env = TestEnv::new();
    let [mut ada, bob] = begin_slow_join(&env, &lan, &[]).await;
    ada.kill_9();
    assert_bob_is_not_ready(&env).await;

    let accepted = env.run("-n bob data accept-loss").await.exits(0);
    assert!(!accepted.err.contains("damaged"), "{accepted:?}");
    env.run("-n bob get theme").await.exits(1);
    std::fs::write(env.path().join("export"), "{\"key\":\"k\",\"kind\":\"register\",\"value\":\"v\"}\n")
        .unwrap();
    env.run_all("bob", &["status", "data import export"]).await;
    assert!(bob.status().await.problems.iter().all(|problem| problem.kind != "awaited"));

    lan.limit_downlink(1, 100_000);
    ada.restart().await;
    wait_converged(&[&ada, &bob]).await;
    assert_eq!(bob.get("theme").await, Ok(register("choice")));
}

#[tokio::test]
async fn a_member_without_the_whole_list_does_not_take_itself_for_the_first() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    ada.kill_9();
    bob.kill_9();
    std::fs::remove_file(bob.data.join("members")).unwrap();
    bob.restart().await;
    env.run("-n bob members --first --tag job=backup").await.exits(7);
}

#[tokio::test]
async fn a_value_that_was_deleted_before_a_join_does_not_reach_the_newcomers_disk() {
    const SECRET: &str = "the-deleted-secret";
    let env = TestEnv::new();
    // ada's log keeps each write for bob.
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    bob.shut_down().await;
    env.run_all("ada", &[&format!("set pin {SECRET}"), "del pin", "set last yes"]).await;

    let mut guest = env.start_with("guest", &[], &["--join", &ada.invite().await]).await;
    guest.wait_joined().await;
    assert_eq!(guest.get("last").await, Ok(register("yes")));
    guest.kill_9();

    let has_secret = |name| {
        let mut grep = env.command("grep");
        grep.args(["-rqa", SECRET]).arg(env.data_dir(name)).status().unwrap().success()
    };
    assert_eq!([has_secret("ada"), has_secret("guest")], [true, false]);
}
