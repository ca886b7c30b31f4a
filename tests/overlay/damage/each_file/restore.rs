//! `data accept-loss` restores what only a damaged store had, and harms no other member.

use super::files_in;
use crate::damage::healing::{flip, run_all, shut_down, zero_header};
use crate::dht::records::random_bytes;
use crate::files::storing::wait_for_output;
use chinwag_api::file::CHUNK_BYTES;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, set, wait_converged};
use std::fs;

async fn write_keys(daemon: &Daemon, prefix: &str, count: usize) {
    for first in (0..count).step_by(100) {
        let keys =
            (first..first + 100).map(|n| set(format!("{prefix}/{n:04}"), &format!("{prefix}-value-{n:04}")));
        daemon.write(keys.collect()).await.unwrap();
    }
}

/// The value of a key, with commas between a set's elements, or `absent`.
async fn value(env: &TestEnv, member: &str, key: &str) -> String {
    let output = env.run(&format!("-n {member} get {key}")).await;
    if output.code == 1 { "absent".to_owned() } else { output.exits(0).out.trim().replace('\n', ",") }
}

/// Flips one bit in the cell of `key`, whose value is `text`, and leaves the writes in the log intact.
fn flip_cell(daemon: &Daemon, key: &str, text: &str) {
    let store = daemon.data.join("store.redb");
    let bytes = fs::read(&store).unwrap();
    let head = [&[key.len() as u8], key.as_bytes(), &[0, 1]].concat();
    let start = bytes.windows(head.len()).position(|it| it == head).expect("the cell's row");
    let offset = bytes[start..].windows(text.len()).position(|it| it == text.as_bytes()).unwrap();
    flip(&store, &bytes[start..start + offset + text.len()], offset);
}

/// Stops the daemon, and damages its store in a key that no test reads. The log keeps only the writes that a
/// member lacks.
async fn damage(env: &TestEnv, daemon: &mut Daemon) {
    let marker = format!("marker-of-{}", daemon.name);
    run_all(env, &daemon.name, &[&format!("set {marker} {marker}-value"), "data compact"]).await;
    shut_down(daemon).await;
    flip(&daemon.data.join("store.redb"), format!("{marker}-value").as_bytes(), 0);
}

/// Writes more than the short log of [`pair`] holds.
async fn overflow_log(daemon: &Daemon) {
    write_keys(daemon, &format!("filler-{}", daemon.name), 1_000).await;
}

async fn pair(env: &TestEnv) -> [Daemon; 2] {
    env.overlay_with(["ada", "bob"], &["--listen", "127.0.0.1:0", "--history-max", "64KiB"]).await
}

fn has_salvaged_store(daemon: &Daemon) -> bool {
    files_in(&daemon.data).iter().any(|file| file.starts_with("store-salvaged") || file.contains(".pending."))
}

#[tokio::test]
async fn a_key_that_is_left_as_a_fragment_is_named() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    run_all(
        &env,
        "ada",
        &["set other v", "sadd friends easy-to-find", "data compact", "restart", "sadd friends dan"],
    )
    .await;
    // A stop would move the last write from the log to the cell.
    ada.kill_9();
    flip(&ada.data.join("store.redb"), b"easy-to-find", 0);
    ada.restart().await;
    let output = env.run("data accept-loss").await.exits(0);
    let text = output.out + &output.err;
    assert!(text.contains("possibly outdated or partial, because of a damaged row: friends"), "{text}");
    assert_eq!(value(&env, "ada", "friends").await, "dan");
}

#[tokio::test]
async fn the_only_member_gets_its_keys_and_its_file_back_by_one_command() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let film = random_bytes(CHUNK_BYTES + 1_000, 1);
    fs::write(env.path().join("film"), &film).unwrap();
    write_keys(&ada, "key", 2_000).await;
    run_all(
        &env,
        "ada",
        &["incr stock 100", "sadd friends ann", "set gone v", "file put film", "data compact"],
    )
    .await;
    run_all(&env, "ada", &["del gone", "data compact", "restart", "incr stock 1", "sadd friends dan"]).await;
    shut_down(&mut ada).await;
    flip_cell(&ada, "key/0815", "key-value-0815");
    ada.restart().await;

    let output = env.run("data accept-loss").await.exits(0);
    let text = output.out + &output.err;
    assert!(text.contains("2,001 keys and 1 file (film) restored"), "{text}");
    assert!(text.contains("lost, because of a damaged row: key/0815"), "{text}");
    for _ in 0..2 {
        run_all(&env, "ada", &["data compact --chunks", "file get film -o copy"]).await;
        assert!(fs::read(env.path().join("copy")).unwrap() == film);
        assert_eq!(env.run("keys key/").await.exits(0).out.lines().count(), 1_999);
        for (key, expected) in [("stock", "101"), ("friends", "ann,dan"), ("gone", "absent")] {
            assert_eq!(value(&env, "ada", key).await, expected);
        }
        ada.kill_9();
        ada.restart().await;
        assert!(env.run("data accept-loss --json").await.exits(0).json()["restored"].is_null());
    }
    assert!(!has_salvaged_store(&ada));

    // The pin of the lost name doesn't keep the chunks for good.
    run_all(&env, "ada", &["file rm film --purge"]).await;
    eventually("the chunks are deleted", async || {
        let left = files_in(&ada.data.join("blobs"));
        ensure(left.iter().all(|file| file.len() != 64), || format!("{left:?}"))
    })
    .await;
}

#[tokio::test]
async fn a_member_that_was_away_for_2000_writes_repairs_a_flipped_bit_without_a_command() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    write_keys(&bob, "shared", 100).await;
    wait_converged(&[&ada, &bob]).await;
    shut_down(&mut bob).await;
    write_keys(&ada, "key", 2_000).await;
    run_all(&env, "ada", &["data compact"]).await;
    shut_down(&mut ada).await;
    flip_cell(&ada, "key/0815", "key-value-0815");
    ada.restart().await;
    ada.wait_for_events("store.replaced", 1).await;
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    for member in ["ada", "bob"] {
        run_all(&env, member, &["wait"]).await;
        assert_eq!(env.run(&format!("-n {member} keys")).await.exits(0).out.lines().count(), 2_100);
        assert_eq!(value(&env, member, "key/0815").await, "key-value-0815");
    }
    eventually("nothing waits for a restore", async || ensure(!has_salvaged_store(&ada), String::new)).await;
}

#[tokio::test]
async fn a_restore_waits_for_each_member_and_leaves_its_writes_alone() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = pair(&env).await;
    for (name, text) in [("mine", "of ada"), ("theirs", "of bob")] {
        fs::write(env.path().join(name), text).unwrap();
    }
    run_all(&env, "ada", &["incr stock 100", "set host old", "set token old", "sadd users eve --wait all"])
        .await;
    shut_down(&mut bob).await;
    let unsent = ["incr stock 5", "set host new", "set both of-ada", "sadd users joe", "file put mine"];
    run_all(&env, "ada", &unsent).await;
    run_all(&env, "ada", &["file put mine --as report"]).await;
    overflow_log(&ada).await;
    damage(&env, &mut ada).await;
    bob.restart().await;
    run_all(&env, "bob", &["del token", "srem users eve", "set both of-bob", "file put theirs --as report"])
        .await;
    shut_down(&mut bob).await;

    ada.restart().await;
    env.run("-n ada data accept-loss")
        .await
        .exits(1)
        .assert_stderr("not restored yet")
        .assert_stderr("start bob");
    assert_eq!(value(&env, "ada", "stock").await, "absent");
    env.run("-n ada data compact --chunks").await.exits(4).assert_stderr("data accept-loss");
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    wait_for_output(&env, "-n ada doctor", "mine lost its name").await;

    let restored = env.run("-n ada data accept-loss --json").await.exits(0).json()["restored"].take();
    assert_eq!(restored["superseded"]["keys"], serde_json::json!(["both"]));
    assert_eq!(restored["superseded_files"][0]["name"], "report");
    assert!(fs::read_to_string(restored["unsent"][0].as_str().unwrap()).unwrap().contains("of-ada"));
    wait_converged(&[&ada, &bob]).await;
    let expected =
        [("stock", "105"), ("host", "new"), ("token", "absent"), ("users", "joe"), ("both", "of-bob")];
    for (key, expected) in expected {
        assert_eq!(value(&env, "bob", key).await, expected, "{key}");
    }
    for (name, text) in [("mine", "of ada"), ("report", "of bob")] {
        assert_eq!(env.run(&format!("-n bob file get {name} -o -")).await.exits(0).out, text);
    }

    // It restores once, also a key that it has left alone.
    run_all(&env, "ada", &["del both", "del stock", "data accept-loss"]).await;
    assert_eq!(value(&env, "ada", "both").await + &value(&env, "ada", "stock").await, "absentabsent");
    let undo = restored["undo_file"].as_str().unwrap();
    run_all(&env, "ada", &[&format!("data import {undo} --existing overwrite")]).await;
    assert_eq!(value(&env, "ada", "host").await, "old");
}

/// Both members have saved the same keys, which are in no log.
async fn damaged_pair(env: &TestEnv) -> [Daemon; 2] {
    let [mut ada, mut bob] = pair(env).await;
    fs::write(env.path().join("film"), "content").unwrap();
    run_all(env, "ada", &["incr stock 100", "set later-deleted v", "file put film --wait all"]).await;
    overflow_log(&ada).await;
    wait_converged(&[&ada, &bob]).await;
    damage(env, &mut ada).await;
    damage(env, &mut bob).await;
    ada.restart().await;
    bob.restart().await;
    [ada, bob]
}

#[tokio::test]
async fn two_members_that_restore_at_the_same_time_double_no_counter() {
    let env = TestEnv::new();
    let [ada, bob] = damaged_pair(&env).await;
    wait_converged(&[&ada, &bob]).await;
    let outputs = tokio::join!(env.run("-n ada data accept-loss"), env.run("-n bob data accept-loss"));
    for (member, output) in [("ada", outputs.0), ("bob", outputs.1)] {
        // On a busy machine the other member's restore outlasts the wait.
        if output.code != 0 {
            output.exits(1).assert_stderr("is restoring");
            run_all(&env, member, &["data accept-loss"]).await;
        }
    }
    wait_converged(&[&ada, &bob]).await;
    assert_eq!(value(&env, "bob", "stock").await, "100");
    assert_eq!(env.run("-n bob keys --conflicts").await.out, "");
    assert_eq!(env.run("-n bob file ls --json").await.exits(0).json()["files"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn an_outdated_list_of_members_doubles_no_counter() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    run_all(&env, "ada", &["incr stock 5", "restart"]).await;
    let outdated = fs::read(ada.data.join("members")).unwrap();
    let mut bob = env.start_with("bob", &["--listen", "127.0.0.1:0"], &["--join", &ada.invite().await]).await;
    run_all(&env, "bob", &["incr stock 2", "wait"]).await;
    shut_down(&mut bob).await;
    damage(&env, &mut ada).await;
    fs::write(ada.data.join("members"), outdated).unwrap();
    ada.restart().await;
    for _ in 0..2 {
        env.run("-n ada data accept-loss")
            .await
            .exits(1)
            .assert_stderr("unknown member")
            .assert_stderr("--force");
    }
    let problems = ada.status().await.problems;
    assert!(problems.iter().any(|it| it.message.contains("not restored yet")), "{problems:?}");
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    run_all(&env, "ada", &["data accept-loss"]).await;
    assert_eq!(value(&env, "ada", "stock").await, "7");
}

#[tokio::test]
async fn a_second_restore_brings_back_nothing_that_was_deleted_after_the_first() {
    let env = TestEnv::new();
    let [ada, bob] = damaged_pair(&env).await;
    wait_converged(&[&ada, &bob]).await;
    run_all(&env, "ada", &["data accept-loss", "del later-deleted", "del stock", "file rm film --purge"])
        .await;
    env.run("-n bob data accept-loss").await.exits(0).assert_stderr("later-deleted and stock");
    wait_converged(&[&ada, &bob]).await;
    assert_eq!(
        value(&env, "ada", "later-deleted").await + &value(&env, "ada", "stock").await,
        "absentabsent"
    );
    env.run("-n ada file get film -o -").await.exits(1);
}

#[tokio::test]
async fn a_list_of_members_that_the_command_itself_has_accepted_permits_no_restore() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = pair(&env).await;
    run_all(&env, "ada", &["incr stock 100 --wait all"]).await;
    overflow_log(&ada).await;
    shut_down(&mut bob).await;
    damage(&env, &mut ada).await;
    fs::remove_file(ada.data.join("members")).unwrap();
    ada.restart().await;
    env.run("-n ada data accept-loss").await.exits(1).assert_stderr("the list of members was lost too");
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    run_all(&env, "ada", &["data accept-loss"]).await;
    assert_eq!(value(&env, "ada", "stock").await, "100");
}

#[tokio::test]
async fn a_line_that_is_deleted_from_the_saved_keys_is_not_restored() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    run_all(&env, "ada", &["set wanted v", "set unwanted v", "data compact"]).await;
    // These rows overwrite the first ones in the journal.
    write_keys(&ada, "key", 100).await;
    damage(&env, &mut ada).await;
    ada.restart().await;
    let pending = files_in(&ada.data).into_iter().find(|file| file.ends_with(".pending.jsonl")).unwrap();
    let text = fs::read_to_string(ada.data.join(&pending)).unwrap();
    let kept: String = text.split_inclusive('\n').filter(|line| !line.contains("unwanted")).collect();
    fs::write(ada.data.join(&pending), kept).unwrap();
    run_all(&env, "ada", &["data accept-loss"]).await;
    assert_eq!(value(&env, "ada", "wanted").await + &value(&env, "ada", "unwanted").await, "vabsent");
}

#[tokio::test]
async fn keys_that_were_saved_before_a_join_are_not_restored_into_the_new_overlay() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let bob = env.start_founder("bob").await;
    run_all(&env, "ada", &["set secret v", "data compact"]).await;
    write_keys(&ada, "key", 100).await;
    run_all(&env, "ada", &["data compact"]).await;
    shut_down(&mut ada).await;
    zero_header(&ada.data.join("store.redb"));
    fs::remove_file(ada.data.join("overlay.toml")).unwrap();
    ada.restart().await;
    let joined = env.run(&format!("-n ada join {}", bob.invite().await)).await.exits(0);
    joined.assert_stderr("data import");
    run_all(&env, "ada", &["data accept-loss", "wait"]).await;
    assert_eq!(value(&env, "bob", "secret").await, "absent");
}
