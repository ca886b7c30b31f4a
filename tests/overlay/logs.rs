//! `chinwag logs` and `chinwag wait`.

use crate::support::{TIMEOUT, TestEnv, ensure, eventually, set};
use chinwag_api::NodeEvent;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};

/// Flags that log only errors to standard error, so the events that these tests expect can't come from that log.
const ERROR_LOG_FLAGS: [&str; 6] = ["--listen", "127.0.0.1:0", "--log-format", "text", "--log", "error"];

#[tokio::test]
async fn the_logs_command_shows_past_events_across_a_restart_and_without_a_daemon() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay_with(["ada"], &ERROR_LOG_FLAGS).await;
    ada.write(vec![set("pin", "secret")]).await.unwrap();
    ada.terminate();
    ada.wait_exit().await;
    let data = ada.data.display().to_string();
    let stopped = env.cli(["logs", "--data", &data]).await.exits(0).assert_stderr("no daemon runs");
    assert!(
        stopped.out.contains("key=pin op=set") && stopped.out.ends_with("daemon.stopped\n"),
        "{stopped:?}"
    );
    env.cli(["logs", "-f", "--data", &data]).await.exits(3);

    ada.restart().await;
    let running = env.run("logs").await.exits(0).out;
    assert!(running.starts_with(&stopped.out) && !running.contains("secret"), "{running}");
    assert!(!env.run("logs --since 0s").await.exits(0).out.contains("key=pin"));
    assert!(!env.run("logs --level warn").await.exits(0).out.contains("INFO"));
    let json = env.run("logs --since 1h --json").await.exits(0).out;
    let events: Vec<NodeEvent> = json.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(events.iter().any(|event| event.event == "write.local" && event.fields["key"] == "pin"));
    assert_eq!(ada.log(), "");
}

#[tokio::test]
async fn logs_follow_shows_debug_events_without_a_restart() {
    let env = TestEnv::new();
    let [ada] = env.overlay_with(["ada"], &ERROR_LOG_FLAGS).await;
    let mut command = tokio::process::Command::from(env.chinwag());
    command.args(["logs", "-f", "--level", "debug"]).stdout(Stdio::piped()).kill_on_drop(true);
    let mut follower = command.spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    let mut until = async |text: &str| {
        let found = async { while !lines.next_line().await.unwrap().unwrap().contains(text) {} };
        tokio::time::timeout(TIMEOUT, found).await.unwrap_or_else(|_| panic!("no line has {text:?}"));
    };
    until("daemon.started").await;
    ada.write(vec![set("k", "v")]).await.unwrap();
    until("DEBUG write.applied").await;
    until("INFO  write.local").await;
}

#[tokio::test]
async fn health_change_appears_in_the_event_stream() {
    let env = TestEnv::new();
    let [ada] = env.overlay_with(["ada"], &ERROR_LOG_FLAGS).await;
    let mut events = ada.client.events().await.unwrap();
    eventually("the data directory is deleted", async || {
        ensure(std::fs::remove_dir_all(&ada.data).is_ok(), || "the daemon has just written a file".into())
    })
    .await;
    let unhealthy = async {
        use chinwag_api::client::EventItem;
        while !matches!(events.next().await.unwrap(), EventItem::Event(event) if event.event == "daemon.unhealthy")
        {
        }
    };
    tokio::time::timeout(TIMEOUT, unhealthy).await.expect("daemon.unhealthy is an event");
}

#[tokio::test]
async fn wait_returns_when_the_members_have_confirmed_the_same_state() {
    let env = TestEnv::new();
    let [ada, bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    ada.write(vec![set("k", "v")]).await.unwrap();
    let all = env.run("-n bob wait").await.exits(0).out;
    assert!(all.contains("converged on 3 of 3 members") && all.contains("1 key"), "{all}");

    // Cleo's last reported digest still equals bob's, but `wait` needs a fresh confirmation.
    cleo.pause();
    env.run("-n bob wait --timeout 1s").await.exits(1).assert_stderr("cleo");
    cleo.resume();
    cleo.terminate();
    cleo.wait_exit().await;
    bob.wait_for_state("cleo", chinwag_api::MemberState::Stopped).await;
    env.run("-n bob wait --timeout 1s").await.exits(1).assert_stderr("cleo offline");
    let online = env.run("-n bob wait --online --json").await.exits(0).json();
    assert!(online["members"] == 2 && online["of"] == 3 && online["missing"][0] == "cleo", "{online}");

    let (waited, ()) = tokio::join!(env.run("-n bob wait"), cleo.restart());
    waited.exits(0);
}

#[tokio::test]
async fn tail_limits_the_log_and_is_suggested_for_a_number_after_n() {
    let env = TestEnv::new();
    let _alpha = env.overlay(["alpha"]).await;
    for _ in 0..2 {
        env.run("config set tags.role db").await.exits(0);
    }
    assert_eq!(env.run("logs --tail 1").await.exits(0).out.lines().count(), 1);
    env.run("logs -n 5").await.exits(3).assert_stderr("try: --tail 5");
}
