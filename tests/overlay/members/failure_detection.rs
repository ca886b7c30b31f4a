//! Members that die, and members that only pause.

use crate::support::history::{Answer, History};
use chinwag_api::client::{EventItem, Events};
use chinwag_api::{Content, MemberState, WriteRequest};
use chinwag_harness::settings::is_machine_idle;
use chinwag_harness::{TestEnv, add, ensure, eventually, incr, register, set, wait_converged};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Collects the suspect and down events, with the members' names, until `name` is declared down.
async fn accusations_until_down(events: &mut Events, name: &str) -> Vec<(String, String)> {
    let mut accusations = Vec::new();
    let collect = async {
        loop {
            let EventItem::Event(event) = events.next().await.unwrap() else { continue };
            if !matches!(event.event.as_str(), "member.suspect" | "member.down") {
                continue;
            }
            let member = event.fields["name"].as_str().unwrap().to_owned();
            let is_last = event.event == "member.down" && member == name;
            accusations.push((event.event, member));
            if is_last {
                return;
            }
        }
    };
    let collect = tokio::time::timeout(chinwag_harness::TIMEOUT, collect).await;
    assert!(collect.is_ok(), "no member.down event for {name}: {accusations:?}");
    accusations
}

#[tokio::test]
async fn killed_member_is_declared_down_and_restarts_with_acknowledged_writes() {
    let env = TestEnv::new();
    let [alpha, beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    let generation = gamma.status().await.generation;
    let mut events = [alpha.client.events().await.unwrap(), beta.client.events().await.unwrap()];

    // These writes are acknowledged just before the kill, and may not have been replicated.
    for n in 0..20 {
        gamma.write(vec![set(format!("last/{n}"), "v"), incr("n", 1)]).await.unwrap();
    }
    gamma.kill_9();
    let killed = Instant::now();
    for events in &mut events {
        let mut accusations = accusations_until_down(events, "gamma").await;
        let suspect = ("member.suspect".to_owned(), "gamma".to_owned());
        let down = ("member.down".to_owned(), "gamma".to_owned());
        assert!(!is_machine_idle() || accusations.len() == 2, "{accusations:?}");
        accusations.retain(|(_, name)| name == "gamma");
        assert!(accusations.ends_with(&[suspect, down]), "{accusations:?}");
    }
    eprintln!("gamma was down for everyone {:?} after kill -9", killed.elapsed());
    for daemon in [&alpha, &beta] {
        eventually("gamma is verified to be down", async || {
            let seen = daemon.member("gamma").await.unwrap();
            ensure(seen.state == MemberState::Down && !seen.unverified, || format!("{seen:?}"))
        })
        .await;
    }
    for name in ["alpha", "beta"] {
        let output = eventually("the cause is known", async || {
            let output = env.run(&format!("-n {name} explain gamma")).await.exits(0);
            ensure(output.out.contains(": its address refuses connections"), || format!("{output:?}"))?;
            Ok(output)
        })
        .await;
        assert!(output.out.starts_with("gamma is down, last seen "), "{output:?}");
        let doctor = env.run(&format!("-n {name} doctor")).await.exits(0);
        assert!(
            doctor.out.contains("gamma is down\n")
                && doctor.out.contains(&format!("try: chinwag -n {name} explain gamma")),
            "{doctor:?}"
        );
        // A frame that was still queued when the connection broke ends that incident.
        let output = env.run(&format!("-n {name} explain gamma --all")).await.exits(0);
        for words in ["the connection broke", "suspected by", "declared down by"] {
            assert!(output.out.contains(words), "{words} is missing from {output:?}");
        }
    }
    let output = env.run("-n alpha explain nobody").await.exits(1);
    assert!(output.err.contains("no member has the name or id nobody"), "{output:?}");
    // The other members still accept writes.
    alpha.write(vec![set("meanwhile", "yes")]).await.unwrap();

    gamma.restart().await;
    let started = Instant::now();
    wait_converged(&[&alpha, &beta, &gamma]).await;
    eprintln!("all agreed {:?} after the restart", started.elapsed());
    let seen = alpha.member("gamma").await.unwrap();
    assert!(seen.generation > generation, "{} is not after {generation}", seen.generation);
    for daemon in [&alpha, &beta, &gamma] {
        assert_eq!(daemon.get("n").await, Ok(Content::counter(20)), "{}", daemon.name);
        assert_eq!(daemon.get("last/19").await, Ok(register("v")));
        assert_eq!(daemon.get("meanwhile").await, Ok(register("yes")));
        assert_eq!(daemon.status().await.keys, 22);
    }
    gamma.assert_suspected_at_most(&[]);
    for daemon in [&alpha, &beta] {
        assert!(daemon.suspected().contains(&gamma.name), "by {}", daemon.name);
        daemon.assert_suspected_at_most(&["gamma"]);
    }
}

#[tokio::test]
async fn paused_member_is_suspected_catches_up_and_suspects_no_peer() {
    let env = TestEnv::new();
    let [alpha, beta, gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    let incarnation = alpha.member("gamma").await.unwrap().incarnation;

    gamma.pause();
    let paused = Instant::now();
    for daemon in [&alpha, &beta] {
        eventually("gamma is suspected", async || {
            ensure(daemon.suspected().contains(&"gamma".to_owned()), || format!("{} does not", daemon.name))
        })
        .await;
    }
    eprintln!("gamma was suspected by both {:?} after SIGSTOP", paused.elapsed());
    for n in 0..50 {
        alpha.write(vec![set(format!("a/{n}"), "v")]).await.unwrap();
        beta.write(vec![add("s", &[&n.to_string()])]).await.unwrap();
    }
    gamma.resume();
    let resumed = Instant::now();
    wait_converged(&[&alpha, &beta, &gamma]).await;
    eprintln!("all agreed {:?} after SIGCONT", resumed.elapsed());

    let Ok(Content::Set { elements }) = gamma.get("s").await else { panic!("a set") };
    assert_eq!((elements.len(), gamma.status().await.keys), (50, 51));
    gamma.assert_suspected_at_most(&[]);
    for daemon in [&alpha, &beta] {
        assert!(daemon.suspected().contains(&gamma.name), "by {}", daemon.name);
        daemon.assert_suspected_at_most(&["gamma"]);
    }
    let seen = alpha.member("gamma").await.unwrap();
    assert!(seen.incarnation > incarnation, "it has refuted: {seen:?}");
    gamma.wait_for_events("self.stalled", 1).await;
}

/// Kills a single member repeatedly at arbitrary moments, including during startup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_9_at_any_moment_loses_no_acknowledged_write() {
    const KILLS: u64 = 12;
    let env = TestEnv::new();
    let mut solo = env.start_founder("solo").await;
    let mut history = History::default();
    for round in 0..KILLS {
        let client = solo.client.clone();
        let (answered, mut first_answer) = tokio::sync::watch::channel(());
        let writer = tokio::spawn(async move {
            let mut history = History::default();
            for n in 0u64.. {
                let ops =
                    [incr("n", 1 << (n % 3)), set("k", &format!("{round}-{n}"))].map(Into::into).to_vec();
                let answer = match client.write(&WriteRequest { ops, ..WriteRequest::default() }).await {
                    Ok(_) => Answer::Acknowledged,
                    Err(_) => Answer::None,
                };
                history.record_increment("n", 1 << (n % 3), answer);
                history.record_write("k", Some(&format!("{round}-{n}")), answer);
                answered.send_replace(());
                if answer == Answer::None {
                    break;
                }
            }
            history
        });
        first_answer.changed().await.unwrap();
        // Varies the time until the kill.
        tokio::time::sleep(Duration::from_millis(5 + round * round * 7 % 61)).await;
        solo.kill_9();
        history.append(writer.await.unwrap());

        // A kill during startup must do no harm.
        let mut starting = env.spawn("solo", &[], &[]);
        tokio::time::sleep(Duration::from_millis(round * 3)).await;
        starting.kill_9();
        solo.restart().await;
        let mut state = BTreeMap::new();
        for key in ["n", "k"] {
            if let Ok(content) = solo.get(key).await {
                state.insert(key.to_owned(), content);
            }
        }
        let violations = history.violations(&state);
        assert!(violations.is_empty(), "after kill {round}: {violations:?}");
    }
    let [acknowledged, unanswered] = [Answer::Acknowledged, Answer::None].map(|answer| history.count(answer));
    eprintln!("{acknowledged} acknowledged and {unanswered} unanswered in {KILLS} runs");
    assert!(acknowledged > 0);
}

/// All members are killed at once, so each must recover from its own disk.
#[tokio::test]
async fn overlay_recovers_all_writes_after_all_members_are_killed() {
    let env = TestEnv::new();
    let [mut alpha, mut beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    for (n, daemon) in [&alpha, &beta, &gamma].into_iter().enumerate() {
        daemon.write(vec![set(format!("k{n}"), "v"), add("s", &[&n.to_string()])]).await.unwrap();
    }
    for daemon in [&mut alpha, &mut beta, &mut gamma] {
        daemon.kill_9();
    }
    for daemon in [&mut gamma, &mut beta, &mut alpha] {
        daemon.restart().await;
    }
    wait_converged(&[&alpha, &beta, &gamma]).await;
    for daemon in [&alpha, &beta, &gamma] {
        assert_eq!(daemon.status().await.keys, 4, "{}", daemon.name);
        let Ok(Content::Set { elements }) = daemon.get("s").await else { panic!("a set") };
        assert_eq!(elements.len(), 3);
    }
}

#[tokio::test]
async fn the_hook_learns_of_a_member_that_does_not_return_from_a_power_cut() {
    let env = TestEnv::new();
    let file = env.path().join("hooked");
    let hook = format!("echo $CHINWAG_NAME $CHINWAG_EVENT $CHINWAG_MEMBER >> {}", file.display());
    let mut daemons =
        env.overlay_with(["ada", "bob", "cleo"], &["--listen", "127.0.0.1:0", "--on-member", &hook]).await;
    for daemon in &daemons {
        daemon.pause();
    }
    for daemon in &mut daemons {
        daemon.kill_9();
    }
    for daemon in &mut daemons[..2] {
        daemon.restart().await;
    }

    chinwag_harness::eventually_with_timeout(3 * chinwag_harness::TIMEOUT, "the hook runs", async || {
        let lines = std::fs::read_to_string(&file).unwrap_or_default();
        ensure(lines.contains("ada member.down cleo"), || lines)
    })
    .await;
}
