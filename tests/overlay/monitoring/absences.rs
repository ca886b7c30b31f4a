//! What `top` says about a time in which members were apart: whose absence it was, and how long it lasted.

use chinwag_api::MemberState;
use chinwag_harness::lan::Lan;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, wait_converged};
use std::time::{Duration, Instant};

/// The margin of a figure in `top`, which has whole seconds.
const ROUNDING_S: u64 = 2;
/// The width of the list "what happened" on a pipe. The latest writes are beside it.
const LIST_COLUMNS: usize = 58;

/// A row of the list "what happened".
#[derive(Debug)]
struct Incident {
    /// The whole frame, for other checks.
    frame: String,
    /// The figure at the right edge, which may be empty.
    length: String,
}

impl Incident {
    /// Waits until `top` on a daemon lists an incident with this text, and returns the latest one.
    async fn wait_for(env: &TestEnv, daemon: &Daemon, text: &str) -> Self {
        eventually(text, async || {
            let frame = env.run(&format!("-n {} top --once", daemon.name)).await.out;
            let lines = frame.lines().skip_while(|line| !line.starts_with("WHAT HAPPENED"));
            let mut rows = lines.map(|line| String::from_iter(line.chars().take(LIST_COLUMNS)));
            let row = rows.find(|row| row.contains(text)).ok_or(&frame)?;
            let length = row.rsplit("  ").next().unwrap_or_default().to_owned();
            Ok(Incident { frame, length })
        })
        .await
    }

    /// Checks that the figure is true of an incident that has lasted from `least` to `most`.
    #[track_caller]
    fn assert_length(&self, least: Duration, most: Duration) {
        let figure = self.length.trim_start_matches("at least ").trim_start_matches("up to ");
        let number = |text: &str| text.parse::<u64>().unwrap_or_else(|_| panic!("{}", self.frame));
        let seconds = match (figure.split_once(' '), figure.split_once('m')) {
            (Some((seconds, "s")), _) => number(seconds),
            (Some((minutes, "min")), _) => 60 * number(minutes),
            (None, Some((minutes, seconds))) => 60 * number(minutes) + number(seconds.trim_end_matches('s')),
            _ => panic!("no length: {}", self.frame),
        };
        let is_too_short = seconds + ROUNDING_S < least.as_secs() && !self.length.starts_with("at least");
        let is_too_long = seconds > most.as_secs() + ROUNDING_S && !self.length.starts_with("up to");
        assert!(!is_too_short && !is_too_long, "it lasted {least:?} to {most:?}: {}", self.frame);
    }
}

#[tokio::test]
async fn a_machine_that_loses_its_network_accuses_no_other_member() {
    let Some(lan) = Lan::new(3) else { return };
    (0..3).for_each(|n| lan.address(n, &format!("192.168.77.{}/24", n + 1)));
    let env = TestEnv::new();
    let ada = env.start_on(lan.command_prefix(0), "ada", None, &[]).await;
    let bob = env.start_on(lan.command_prefix(1), "bob", Some(&ada), &[]).await;
    let cleo = env.start_on(lan.command_prefix(2), "cleo", Some(&ada), &[]).await;
    wait_converged(&[&ada, &bob, &cleo]).await;
    // A daemon takes the changes of its first moments for a part of its start.
    tokio::time::sleep(Duration::from_secs(2)).await;

    let laptop = &lan.machines[1];
    let begun = Instant::now();
    laptop.ip(&["addr", "flush", "dev", "eth0"]).unwrap();
    bob.wait_for_problem(Some("offline")).await;
    for other in ["ada", "cleo"] {
        bob.wait_for_state(other, MemberState::Down).await;
    }
    let lost = Instant::now();
    // Only ada has a second member to confirm her verdict.
    Incident::wait_for(&env, &ada, "bob is down").await;
    let meanwhile = Incident::wait_for(&env, &bob, "bob can't reach ada").await;
    assert!(!meanwhile.frame.contains("down"), "{}", meanwhile.frame);

    // A shorter outage would hide a wrong length in the rounding.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let least = lost.elapsed();
    lan.address(1, "192.168.77.2/24");
    wait_converged(&[&ada, &bob, &cleo]).await;
    let afterwards = Incident::wait_for(&env, &bob, "bob couldn't reach ada").await;
    assert!(!afterwards.frame.contains("down"), "{}", afterwards.frame);
    afterwards.assert_length(least, begun.elapsed());

    // Another member reads the same story in bob's log.
    let log = eventually("bob has a route again", async || {
        let log = env.run("-n ada logs --all --json").await.exits(0).out;
        let events = log.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        let of_bob = Vec::from_iter(events.filter(|event| event["member"] == "bob"));
        let last_change = of_bob.iter().rfind(|event| event["event"] == "network.changed");
        ensure(last_change.is_some_and(|event| event["fields"]["no_route"].is_null()), || log.clone())?;
        Ok(of_bob)
    })
    .await;
    let flags = |name: &str, field: &str| {
        let events = log.iter().filter(|event| event["event"] == name);
        Vec::from_iter(events.map(|event| event["fields"][field] == true))
    };
    assert!(flags("network.changed", "no_route").contains(&true), "{log:#?}");
    assert_eq!(flags("member.down", "unverified"), [true, true], "{log:#?}");
}

/// ada is off for a while, and starts a few seconds before bob, who was killed before she stopped.
/// Then her `top` lists his absence as `text`.
async fn assert_true_length_after_a_restart(env: &TestEnv, daemons: &mut [Daemon], text: &str) {
    let [ada, bob, ..] = daemons else { unreachable!() };
    let begun = Instant::now();
    bob.kill_9();
    ada.wait_for_state("bob", MemberState::Down).await;
    let noticed = Instant::now();
    ada.shut_down().await;
    tokio::time::sleep(Duration::from_secs(8)).await;

    ada.restart().await;
    ada.wait_for_state("bob", MemberState::Down).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let least = noticed.elapsed();
    bob.restart().await;
    ada.wait_for_state("bob", MemberState::Alive).await;
    Incident::wait_for(env, ada, text).await.assert_length(least, begun.elapsed());
}

#[tokio::test]
async fn a_restart_does_not_shorten_the_time_for_which_a_member_was_down() {
    let env = TestEnv::new();
    let mut daemons = env.overlay(["ada", "bob", "cleo"]).await;
    assert_true_length_after_a_restart(&env, &mut daemons, "bob was down").await;
}

#[tokio::test]
async fn a_restart_does_not_shorten_the_time_for_which_a_member_was_unreachable() {
    let env = TestEnv::new();
    let mut daemons = env.overlay(["ada", "bob"]).await;
    assert_true_length_after_a_restart(&env, &mut daemons, "ada couldn't reach bob").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn top_lists_the_sleep_of_its_own_machine() {
    // A process that doesn't run for more than 30 s has slept.
    const SLEEP: Duration = Duration::from_secs(33);
    let env = TestEnv::new();
    let [ada, _bob] = env.overlay(["ada", "bob"]).await;
    let begun = Instant::now();
    ada.pause();
    tokio::time::sleep(SLEEP).await;
    ada.resume();
    ada.wait_for_events("self.slept", 1).await;
    // The history ends with the last complete second.
    tokio::time::sleep(Duration::from_secs(2)).await;
    Incident::wait_for(&env, &ada, "ada slept").await.assert_length(SLEEP, begun.elapsed());
}
