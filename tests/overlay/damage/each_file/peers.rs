//! A damaged store beside each kind of peer. A user follows each printed hint, also the impatient ones, and
//! the peer must not be harmed.

use super::Damage;
use chinwag_harness::files::{flip, zero_header};
use chinwag_harness::random::Rng;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually_with_timeout, set, settings, wait_converged};
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Peer {
    Current,
    Off,
    FarBehind,
    DamagedToo,
    None,
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    Cell,
    Header,
    Random(Damage, u64),
}

/// The commands in hints that change data, or lead to further hints.
const HINTS: &str = r"data (accept-loss|snapshots|import /[^\n]*|restore [^\n]*)";

/// Runs each command that a hint of `member` names, once. `restores` includes that of all deleted keys.
async fn follow_hints(env: &TestEnv, member: &str, restores: bool) {
    let hints = regex_lite::Regex::new(HINTS).unwrap();
    let mut lines = ["get db/host", "status", "doctor"].map(String::from).to_vec();
    let mut seen = BTreeSet::new();
    while let Some(line) = lines.pop() {
        let output = env.run(&format!("-n {member} {line}")).await;
        assert!(output.code == 0 || !seen.contains(&line), "the hint `{line}` fails: {output:?}");

        // The list of snapshots suggests a restore only once the loss is accepted and the export imported.
        if line == "data accept-loss" || line.starts_with("data import") {
            lines.insert(0, "data snapshots".to_owned());
        }

        // The user agrees with what the dry run shows.
        if let Some(import) = line.strip_suffix(" --dry-run") {
            env.run_all(member, &[&format!("{import} --wait all")]).await;
        }

        for hint in hints.find_iter(&(output.out + &output.err)) {
            let hint = hint.as_str().replace("NAME PATTERN", "latest *");
            // The doctor also tells how to undo the deletes of this test.
            let is_undo = hint.contains("replaced-by-del") || !restores && hint.starts_with("data restore");
            if !is_undo && seen.insert(hint.clone()) {
                lines.push(hint);
            }
        }
    }
}

async fn values(env: &TestEnv, member: &str, keys: &str) -> String {
    let mut values = Vec::new();
    for key in keys.split(' ') {
        values.push(env.run(&format!("-n {member} get {key}")).await.out.trim().replace('\n', ","));
    }
    values.join(" ")
}

/// The stopped victim and its stopped peer. Each has writes that the other lacks.
async fn overlay(env: &TestEnv, kind: Peer) -> (Daemon, Option<Daemon>) {
    let [mut victim] =
        env.overlay_with(["victim"], &["--listen", "127.0.0.1:0", "--catch-up-max", "64KiB"]).await;
    env.run_all(
        "victim",
        &[
            "incr stock 100",
            "set password old",
            "set token old",
            "sadd allowed eve joe",
            "set db/host the-real-host",
            "set spare a-spare-value",
            "data snapshots --take",
            "data compact",
        ],
    )
    .await;

    let mut peer = None;
    if kind != Peer::None {
        let invite = env.run("-n victim invite --json").await.exits(0).json();
        let peer = peer.insert(
            env.start_with(
                "peer",
                &["--listen", "127.0.0.1:0"],
                &["--join", invite["token"].as_str().unwrap()],
            )
            .await,
        );
        wait_converged(&[&victim, peer]).await;
        env.run_all("peer", &["data compact"]).await;
        peer.shut_down().await;
    }

    env.run_all("victim", &["set diary unsent"]).await;
    // These overwrite the journal's first rows, and the longer run also the log's.
    for batch in 0..if kind == Peer::FarBehind { 20 } else { 1 } {
        victim.write((0..100).map(|n| set(format!("k/{batch}/{n}"), "v")).collect()).await.unwrap();
    }
    env.run_all("victim", &["data compact"]).await;
    victim.shut_down().await;

    if let Some(peer) = &mut peer {
        peer.restart().await;
        env.run_all("peer", &["set password new", "del token", "srem allowed eve"]).await;
        peer.shut_down().await;
    }

    (victim, peer)
}

async fn trial(kind: Peer, fault: Fault) {
    eprintln!("{kind:?}, {fault:?}");
    let env = TestEnv::new();
    let (mut victim, mut peer) = overlay(&env, kind).await;

    let store = victim.data.join("store.redb");
    match fault {
        Fault::Cell => flip(&store, b"the-real-host", 0),
        Fault::Header => zero_header(&store),
        Fault::Random(damage, seed) => damage.apply(&store, &mut Rng::new(seed)),
    }
    if victim.try_restart().await.is_err() {
        return assert!(victim.log().contains("its format is"), "{}", victim.log());
    }

    if matches!(kind, Peer::Off | Peer::DamagedToo | Peer::None) {
        follow_hints(&env, "victim", true).await;
    }

    if let (Peer::Off, Fault::Header) = (kind, fault) {
        let saved =
            super::files_in(&victim.data).into_iter().find(|file| file.starts_with("unsent-")).unwrap();
        for line in [format!("import {}", victim.data.join(saved).display()), "restore latest *".to_owned()] {
            env.run(&format!("-n victim data {line}"))
                .await
                .exits(4)
                .assert_stderr("--force")
                .assert_stderr("start peer");
        }
        victim.kill_9();
        victim.restart().await;
        follow_hints(&env, "victim", true).await;
    }

    if let Some(peer) = &mut peer {
        if kind == Peer::DamagedToo {
            // Each follows its hints while the other is off.
            victim.shut_down().await;
            flip(&peer.data.join("store.redb"), b"a-spare-value", 0);
            peer.restart().await;
            follow_hints(&env, "peer", true).await;
            victim.restart().await;
        } else {
            peer.restart().await;
        }
    }

    let damaged = [&victim].into_iter().chain(peer.as_ref().filter(|_| kind == Peer::DamagedToo));
    for member in damaged {
        let is_repaired = async || {
            let problems = member.status().await.problems;
            let is_pending =
                super::files_in(&member.data).iter().any(|file| file.ends_with(".pending.jsonl"));
            follow_hints(&env, &member.name, false).await;
            tokio::time::sleep(Duration::from_millis(500)).await;
            ensure(problems.is_empty() && !is_pending, || format!("{problems:?}"))
        };
        eventually_with_timeout(
            Duration::from_secs(120),
            "the hints lead to the end of the repair",
            is_repaired,
        )
        .await;
    }

    let expected = match kind {
        Peer::None => "100 old old eve,joe the-real-host",
        _ => "100 new  joe the-real-host",
    };
    for member in [&victim].into_iter().chain(&peer) {
        env.run_all(&member.name, &["wait"]).await;
        assert_eq!(
            values(&env, &member.name, "stock password token allowed db/host").await,
            expected,
            "{}",
            member.name
        );
        // Random damage may destroy the only copy.
        if !matches!(fault, Fault::Random(..)) {
            assert_eq!(values(&env, &member.name, "diary k/0/0").await, "unsent v", "{}", member.name);
        }
    }
}

/// The gate's sample is a damaged cell and a lost header.
async fn trials(kind: Peer) {
    let random =
        Damage::ALL.into_iter().zip(settings::seed()..).map(|(damage, seed)| Fault::Random(damage, seed));
    for fault in [Fault::Cell, Fault::Header].into_iter().chain(random.filter(|_| settings::is_long_run())) {
        trial(kind, fault).await;
    }
}

#[tokio::test]
async fn hints_are_safe_beside_a_current_peer() {
    trials(Peer::Current).await;
}

#[tokio::test]
async fn hints_are_safe_while_the_peer_is_off() {
    trials(Peer::Off).await;
}

#[tokio::test]
async fn hints_are_safe_beside_a_peer_that_is_far_behind() {
    trials(Peer::FarBehind).await;
}

#[tokio::test]
async fn hints_are_safe_beside_a_damaged_peer() {
    trials(Peer::DamagedToo).await;
}

#[tokio::test]
async fn hints_are_safe_without_a_peer() {
    trials(Peer::None).await;
    // After this cut, only the snapshot has the keys.
    trial(Peer::None, Fault::Random(Damage::Cut, 71_200_002)).await;
}

#[tokio::test]
async fn undos_are_safe_while_the_peer_is_off() {
    let env = TestEnv::new();
    let (mut victim, Some(mut peer)) = overlay(&env, Peer::Off).await else { unreachable!() };
    victim.restart().await;
    env.run_all("victim", &["incr stock 5"]).await;
    for line in ["del stock", "del db/host", "data restore latest stock --counters"] {
        let output = env.run(&format!("-n victim {line}")).await.exits(0);
        let text = output.out + &output.err;
        let undo = text.lines().find_map(|line| line.split_once(" data import ")).expect(&text).1;
        env.run_all("victim", &[&format!("data import {undo}")]).await;
    }
    peer.restart().await;
    wait_converged(&[&victim, &peer]).await;
    assert_eq!(values(&env, "peer", "stock password db/host").await, "105 new the-real-host");
}
