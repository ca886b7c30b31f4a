//! A member shows a write only after all writes that its writer had seen, and reports no operation that no
//! client has made. Each test ends with the simulator's checker of that order.

use crate::support::recorder::assert_causal_order;
use chinwag_api::{AppliedOp, Change, Kind, WatchItem};
use chinwag_harness::lan::Lan;
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, del, register, set, wait_converged};
use std::assert_matches;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const LAPTOP: usize = 1;

/// Restarts `returning` while the `others` are paused, so that a watch begins before the catch-up.
/// Returns the first `count` changes of the keys that match `pattern`.
async fn watch_return(
    returning: &mut Daemon,
    others: &[&Daemon],
    pattern: &str,
    count: usize,
) -> Vec<Change> {
    others.iter().for_each(|other| other.pause());
    returning.restart().await;
    let mut watch = returning.client.watch(Some(pattern)).await.unwrap();
    assert_matches!(watch.next().await, Ok(WatchItem::Ready(_)));
    others.iter().for_each(|other| other.resume());
    let mut changes = Vec::new();
    while changes.len() < count {
        match timeout(TIMEOUT, watch.next()).await {
            Ok(Ok(WatchItem::Change(change))) => changes.push(change),
            other => panic!("{other:?} after {changes:#?}"),
        }
    }
    changes
}

fn describe(what: &AppliedOp, writer: &str) -> String {
    match what.value() {
        Some(value) => format!("{what} {} by {writer}", value.as_text().unwrap()),
        None => format!("{what} by {writer}"),
    }
}

/// Checks that the log and the history of `daemon` have exactly these writes to `key`, and no conflict.
async fn assert_shows(daemon: &Daemon, key: &str, expected: &[&str]) {
    let past = daemon.client.past(key, &[]).await.unwrap();
    let oldest_first = past.writes.iter().rev();
    let listed = oldest_first.map(|write| describe(&write.what, write.origin.as_deref().unwrap_or("?")));
    assert_eq!(Vec::from_iter(listed), expected);
    assert!(past.writes.iter().all(|write| !write.concurrent), "{past:?}");

    let mut logged = Vec::new();
    for entry in daemon.wait_for_events("write.applied", expected.len()).await {
        assert!(!entry.fields.contains_key("concurrent"), "{entry:?}");
        let words = [entry.field("op"), entry.field("value"), "by", entry.field("origin")];
        logged.push(words.join(" ").replace("  ", " "));
    }
    assert_eq!(logged, expected);
    assert!(daemon.events("conflict").is_empty(), "{}", daemon.log());
}

#[tokio::test]
async fn a_returning_member_shows_the_turns_of_two_writers_at_one_key() {
    let env = TestEnv::new();
    let [ada, bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    cleo.shut_down().await;
    for (writer, value) in [(&ada, "one"), (&bob, "two"), (&ada, "three"), (&bob, "four")] {
        writer.write_everywhere(vec![set("note", value)]).await;
    }
    cleo.restart().await;
    wait_converged(&[&ada, &bob, &cleo]).await;
    let expected = ["set one by ada", "set two by bob", "set three by ada", "set four by bob"];
    assert_shows(&cleo, "note", &expected).await;
    assert_causal_order(&[&ada, &bob, &cleo]);
}

#[tokio::test]
async fn a_returning_member_shows_a_delete_before_the_set_of_the_next_process() {
    let env = TestEnv::new();
    let [mut ada, bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    ada.write_everywhere(vec![set("note", "one")]).await;
    cleo.shut_down().await;
    ada.write_everywhere(vec![del("note")]).await;
    ada.shut_down().await;
    ada.restart().await;
    ada.write(vec![set("note", "two")]).await.unwrap();
    cleo.restart().await;
    wait_converged(&[&ada, &bob, &cleo]).await;
    assert_shows(&cleo, "note", &["set one by ada", "del by ada", "set two by ada"]).await;
    assert_causal_order(&[&ada, &bob, &cleo]);
}

#[tokio::test]
async fn a_returning_member_shows_a_delete_between_two_sets_of_another_writer() {
    let env = TestEnv::new();
    let [ada, bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    ada.write_everywhere(vec![set("note", "one")]).await;
    cleo.shut_down().await;
    bob.write_everywhere(vec![del("note")]).await;
    ada.write_everywhere(vec![set("note", "two")]).await;
    cleo.restart().await;
    wait_converged(&[&ada, &bob, &cleo]).await;
    assert_shows(&cleo, "note", &["set one by ada", "del by bob", "set two by ada"]).await;
    assert_causal_order(&[&ada, &bob, &cleo]);
}

#[tokio::test]
async fn a_watch_and_the_lists_of_a_returning_member_have_dependent_writes_in_order() {
    let env = TestEnv::new();
    let [ada, bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    cleo.shut_down().await;
    // The keys descend, so that an order by key would show.
    let keys = ["h", "g", "f", "e", "d", "c", "b", "a"];
    for (key, writer) in keys.into_iter().zip([&ada, &bob].into_iter().cycle()) {
        writer.write_everywhere(vec![set(key, "done")]).await;
    }
    // The writes of a batch have the same millisecond.
    ada.write_everywhere(vec![set("z", "done"), set("y", "done")]).await;
    let expected = [&keys[..], &["z", "y"]].concat();

    let watched = watch_return(&mut cleo, &[&ada, &bob], "*", expected.len()).await;
    assert_eq!(Vec::from_iter(watched.iter().map(|change| change.key.as_str())), expected);
    let history = cleo.client.key_changes(&Default::default()).await.unwrap().changes;
    assert_eq!(Vec::from_iter(history.iter().map(|change| change.key.as_str())), expected);
    let latest = cleo.client.writes(20).await.unwrap().writes;
    assert_eq!(Vec::from_iter(latest.iter().rev().map(|write| write.key.as_str())), expected);
    assert_causal_order(&[&ada, &bob, &cleo]);
}

#[tokio::test]
async fn the_changes_of_a_state_transfer_are_marked_and_name_no_false_writer() {
    let env = TestEnv::new();
    let flags = ["--listen", "127.0.0.1:0", "--catch-up-max", "64KiB", "--checkpoint-every", "64"];
    let [ada, mut bob] = env.overlay_with(["ada", "bob"], &flags).await;
    ada.write_everywhere(vec![set("app/gone", "old"), set("app/plan", "old")]).await;
    bob.shut_down().await;
    ada.write(vec![del("app/gone"), set("app/plan", "skipped")]).await.unwrap();
    ada.write(vec![set("app/plan", "new")]).await.unwrap();
    for n in 10..40 {
        ada.write(vec![set("large", &n.to_string().repeat(10_000))]).await.unwrap();
    }
    ada.write(vec![del("large")]).await.unwrap();
    env.run("-n ada data compact").await.exits(0);

    let mut watched = watch_return(&mut bob, &[&ada], "app/*", 2).await;
    watched.sort_by_key(|change| change.key.clone());
    let described = watched.iter().map(|change| describe(&change.what, &change.origin));
    assert_eq!(Vec::from_iter(described), ["del by ", "set new by ada"]);
    assert!(watched.iter().all(|change| change.transferred_from.as_deref() == Some("ada")), "{watched:?}");
    let latest = bob.client.writes(256).await.unwrap().writes;
    assert!(latest.iter().any(|write| write.key == "app/plan" && write.transferred), "{latest:?}");

    for entry in bob.wait_for_events("write.transferred", 2).await {
        let writer = if entry.field("key") == "app/plan" { "ada" } else { "" };
        assert_eq!([entry.field("from"), entry.field("peer")], [writer, "ada"]);
    }
    let history = env.run("-n bob history app/gone").await.exits(0).assert_stderr("A state transfer skips");
    assert!(history.out.contains("(found by a state transfer)"), "{}", history.out);
    let history = env.run("-n bob history app/").await.exits(0).assert_stderr("a state transfer has skipped");
    assert_eq!(history.out.matches("(until a state transfer)").count(), 2, "{}", history.out);
    assert_causal_order(&[&ada, &bob]);
}

/// Starts two members on a LAN. The laptop has written `note`, and its connection is old enough for both ends
/// to prefer a new one.
async fn start_pi_and_laptop(env: &TestEnv, lan: &Lan) -> [Daemon; 2] {
    for machine in 0..2 {
        lan.machines[machine].run("ip -6 addr flush dev eth0").unwrap();
        lan.address(machine, &format!("192.168.77.{}/24", machine + 1));
    }
    let pi = env.start_on(lan.command_prefix(0), "pi", None, &[]).await;
    let laptop = env.start_on(lan.command_prefix(LAPTOP), "laptop", Some(&pi), &[]).await;
    sleep(Duration::from_secs(12)).await;
    laptop.write_everywhere(vec![set("note", "one")]).await;
    [pi, laptop]
}

/// Sets `note` in a dropout. Returns when a new connection works, and TCP hasn't yet repeated the write in
/// the old one.
async fn set_in_dropout(lan: &Lan, laptop: &Daemon) {
    lan.set_forwarding(LAPTOP, false);
    laptop.write(vec![set("note", "two")]).await.unwrap();
    sleep(Duration::from_millis(3_700)).await;
    lan.set_forwarding(LAPTOP, true);
    sleep(Duration::from_millis(800)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_confirmed_delete_after_a_dropout_leaves_no_older_value() {
    let Some(lan) = Lan::new(2) else { return };
    let env = TestEnv::new();
    let [pi, laptop] = start_pi_and_laptop(&env, &lan).await;
    set_in_dropout(&lan, &laptop).await;
    env.run("-n laptop del note --wait all").await.exits(0);
    // The lid closes.
    lan.set_forwarding(LAPTOP, false);
    assert_eq!(pi.get("note").await.map_err(|failure| failure.kind), Err(Kind::NoSuchKey));
    assert_shows(&pi, "note", &["set one by laptop", "set two by laptop", "del by laptop"]).await;
    assert_causal_order(&[&pi, &laptop]);
}

#[tokio::test]
#[ignore = "slow"]
async fn the_only_writer_of_a_key_has_no_conflict_with_itself_after_a_dropout() {
    let Some(lan) = Lan::new(2) else { return };
    let env = TestEnv::new();
    let [pi, laptop] = start_pi_and_laptop(&env, &lan).await;
    set_in_dropout(&lan, &laptop).await;
    env.run("-n laptop set note three --wait all").await.exits(0);
    wait_converged(&[&pi, &laptop]).await;
    assert_eq!(pi.get("note").await.unwrap(), register("three"));
    assert_shows(&pi, "note", &["set one by laptop", "set two by laptop", "set three by laptop"]).await;
    assert_causal_order(&[&pi, &laptop]);
}
