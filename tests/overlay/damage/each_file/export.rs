//! What only a damaged store had is exported, and the hints for it harm no other member.

use super::files_in;
use chinwag_api::file::CHUNK_BYTES;
use chinwag_harness::files::{flip, zero_header};
use chinwag_harness::random::random_bytes;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, repository, set, wait_converged};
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
    env.run_all(&daemon.name, &[&format!("set {marker} {marker}-value"), "data compact"]).await;
    daemon.shut_down().await;
    flip(&daemon.data.join("store.redb"), format!("{marker}-value").as_bytes(), 0);
}

/// Writes more than the short log of [`pair`] holds.
async fn overflow_log(daemon: &Daemon) {
    write_keys(daemon, &format!("filler-{}", daemon.name), 1_000).await;
}

async fn pair(env: &TestEnv) -> [Daemon; 2] {
    env.overlay_with(["ada", "bob"], &["--listen", "127.0.0.1:0", "--catch-up-max", "64KiB"]).await
}

fn has_salvaged_store(daemon: &Daemon) -> bool {
    files_in(&daemon.data)
        .iter()
        .any(|file| file.starts_with("store-salvaged") || file.ends_with(".pending.jsonl"))
}

/// The path of the daemon's file whose name has this suffix.
fn saved(daemon: &Daemon, suffix: &str) -> String {
    let name = files_in(&daemon.data).into_iter().find(|file| file.ends_with(suffix)).expect(suffix);
    daemon.data.join(name).display().to_string()
}

/// The hash of a lost file, from the list beside the export.
fn listed_hash(daemon: &Daemon, name: &str) -> String {
    let list = fs::read_to_string(saved(daemon, ".files.txt")).unwrap();
    list.lines().find_map(|line| line.strip_suffix(&format!("  {name}"))).expect(&list).to_owned()
}

/// Accepts the loss, and checks that no hint writes. Returns the advice.
async fn accept_without_import(env: &TestEnv, member: &str) -> String {
    let advice = env.run(&format!("-n {member} data accept-loss")).await.exits(0).err;
    let writes = |line: &str| line.contains("data import") && !line.contains("--dry-run");
    assert!(!advice.lines().any(writes), "{advice}");
    advice
}

#[tokio::test]
async fn the_only_member_gets_its_keys_and_its_file_back_by_the_hints() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let film = random_bytes(CHUNK_BYTES + 1_000, 1);
    fs::write(env.path().join("film"), &film).unwrap();
    write_keys(&ada, "key", 2_000).await;
    env.run_all(
        "ada",
        &["incr stock 100", "sadd friends ann", "set gone v", "file put film", "data compact"],
    )
    .await;
    env.run_all("ada", &["del gone", "data compact", "restart", "incr stock 1", "sadd friends dan"]).await;
    ada.shut_down().await;
    flip_cell(&ada, "key/0815", "key-value-0815");
    ada.restart().await;

    env.accept_and_follow_hints().await;
    let hash = listed_hash(&ada, "film");
    env.run("data compact --chunks").await.exits(4).assert_stderr(&format!("film has the hash {hash}"));
    env.run_all("ada", &[&format!("file get {hash} -o rescued"), "file put rescued --as film"]).await;
    for _ in 0..2 {
        env.run_all("ada", &["data compact --chunks", "file get film -o copy"]).await;
        assert!(fs::read(env.path().join("copy")).unwrap() == film);
        assert_eq!(env.run("keys key/").await.exits(0).out.lines().count(), 1_999);
        for (key, expected) in [("stock", "101"), ("friends", "ann,dan"), ("gone", "absent")] {
            assert_eq!(value(&env, "ada", key).await, expected);
        }
        ada.kill_9();
        ada.restart().await;
        accept_without_import(&env, "ada").await;
    }
    assert!(!has_salvaged_store(&ada));

    // The pin of the lost name doesn't keep the chunks for good.
    env.run_all("ada", &["file rm film --purge"]).await;
    eventually("the chunks are deleted", async || {
        let left = files_in(&ada.data.join("blobs"));
        ensure(left.iter().all(|file| file.len() != 64), || format!("{left:?}"))
    })
    .await;
}

#[tokio::test]
async fn after_a_clean_stop_a_flipped_bit_costs_the_only_member_one_key() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    fs::write(env.path().join("film"), "content").unwrap();
    env.run_all("ada", &["incr stock 100", "file put film"]).await;
    write_keys(&ada, "key", 2_000).await;
    env.run_all("ada", &["incr stock 1"]).await;
    ada.shut_down().await;
    flip(&ada.data.join("store.redb"), b"key-value-0815", 0);
    ada.restart().await;

    let advice = env.accept_and_follow_hints().await;
    assert!(advice.contains("replaces what was written to these keys since the damage"), "{advice}");
    assert_eq!(env.run("keys key/").await.exits(0).out.lines().count(), 1_999);
    assert_eq!(value(&env, "ada", "stock").await, "101");
    // The file keeps its name if the log still had that write.
    let file = if advice.contains("The file film") { listed_hash(&ada, "film") } else { "film".to_owned() };
    assert_eq!(env.run(&format!("file get {file} -o -")).await.exits(0).out, "content");
    assert_eq!(ada.status().await.problems, []);
}

#[tokio::test]
async fn a_member_that_was_away_for_2000_writes_repairs_a_flipped_bit_without_a_command() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    write_keys(&bob, "shared", 100).await;
    wait_converged(&[&ada, &bob]).await;
    bob.shut_down().await;
    write_keys(&ada, "key", 2_000).await;
    env.run_all("ada", &["data compact"]).await;
    ada.shut_down().await;
    flip_cell(&ada, "key/0815", "key-value-0815");
    ada.restart().await;
    ada.wait_for_events("store.replaced", 1).await;
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    for member in ["ada", "bob"] {
        env.run_all(member, &["wait"]).await;
        assert_eq!(env.run(&format!("-n {member} keys")).await.exits(0).out.lines().count(), 2_100);
        assert_eq!(value(&env, member, "key/0815").await, "key-value-0815");
    }
    eventually("nothing is left to import", async || ensure(!has_salvaged_store(&ada), String::new)).await;
}

#[tokio::test]
async fn an_import_waits_for_each_member_and_omits_what_they_return() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = pair(&env).await;
    for (name, text) in [("mine", "of ada"), ("theirs", "of bob")] {
        fs::write(env.path().join(name), text).unwrap();
    }
    env.run_all("ada", &["incr stock 100", "set host old", "set token old", "sadd users eve --wait all"])
        .await;
    bob.shut_down().await;
    let unsent = ["incr stock 5", "set host new", "set both of-ada", "sadd users joe", "file put mine"];
    env.run_all("ada", &unsent).await;
    env.run_all("ada", &["file put mine --as report"]).await;
    overflow_log(&ada).await;
    damage(&env, &mut ada).await;
    bob.restart().await;
    env.run_all("bob", &["del token", "srem users eve", "set both of-bob", "file put theirs --as report"])
        .await;
    bob.shut_down().await;

    ada.restart().await;
    assert!(accept_without_import(&env, "ada").await.contains("start bob"));
    let export = saved(&ada, ".pending.jsonl");
    let import = format!("-n ada data import {export} --existing overwrite");
    env.run(&import).await.exits(4).assert_stderr("start bob");
    assert_eq!(value(&env, "ada", "stock").await, "absent");
    env.run("-n ada data compact --chunks --force").await.exits(4).assert_stderr("start bob");

    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    eventually("the export loses the key that bob has deleted", async || {
        ensure(!fs::read_to_string(&export).unwrap().contains("token"), String::new)
    })
    .await;
    assert_eq!(ada.status().await.problems, []);
    env.wait_for_output("-n ada doctor", "mine lost its name").await;
    assert!(accept_without_import(&env, "ada").await.contains("--dry-run"));
    let changes = env.run(&format!("{import} --dry-run")).await.exits(0).out;
    assert!(changes.contains(r#"both: "of-bob" → "of-ada""#), "{changes}");

    env.run(&format!("{import} --wait all")).await.exits(0);
    for (key, expected) in [("stock", "105"), ("host", "new"), ("token", "absent")] {
        assert_eq!(value(&env, "bob", key).await, expected, "{key}");
    }
    for (file, text) in [(&*listed_hash(&ada, "mine"), "of ada"), ("report", "of bob")] {
        assert_eq!(env.run(&format!("-n ada file get {file} -o -")).await.exits(0).out, text);
    }
}

/// The archive has the directory of a lone member with `motto`, `stock` and the file `film`. Its store was
/// replaced by a build that restored such keys by itself, and that wrote no list of files.
#[tokio::test]
async fn keys_that_an_earlier_build_has_saved_are_imported_and_its_file_is_rescued() {
    let env = TestEnv::new();
    let archive = repository().join("tests/releases/damaged/pending-restore.tar.gz");
    assert!(env.command("tar").arg("-xzf").arg(archive).status().unwrap().success());
    fs::rename(env.path().join("data"), env.data_dir("ada")).unwrap();
    let ada = env.start("ada").await;

    env.accept_and_follow_hints().await;
    assert_eq!(value(&env, "ada", "motto").await, "hello");
    assert_eq!(value(&env, "ada", "stock").await, "101");
    assert_eq!(ada.status().await.problems, []);
    let get = format!("file get {} -o -", listed_hash(&ada, "film"));
    env.run("data compact --chunks").await.exits(4).assert_stderr("film").assert_stderr("--force");
    assert_eq!(env.run(&get).await.exits(0).out, "content\n");

    env.run_all("ada", &["data compact --chunks --force"]).await;
    assert!(!has_salvaged_store(&ada));
    eventually("the chunks are deleted", async || ensure(env.run(&get).await.code == 1, String::new)).await;
}

/// Both members have saved the same keys, which are in no log.
async fn damaged_pair(env: &TestEnv) -> [Daemon; 2] {
    let [mut ada, mut bob] = pair(env).await;
    fs::write(env.path().join("film"), "content").unwrap();
    env.run_all("ada", &["incr stock 100", "file put film --wait all"]).await;
    overflow_log(&ada).await;
    wait_converged(&[&ada, &bob]).await;
    damage(env, &mut ada).await;
    damage(env, &mut bob).await;
    ada.restart().await;
    bob.restart().await;
    [ada, bob]
}

#[tokio::test]
async fn two_members_that_import_one_after_the_other_double_no_counter() {
    let env = TestEnv::new();
    let [ada, bob] = damaged_pair(&env).await;
    wait_converged(&[&ada, &bob]).await;
    for member in [&ada, &bob] {
        env.run_all(&member.name, &["wait"]).await;
        accept_without_import(&env, &member.name).await;
        let import =
            format!("data import {} --existing overwrite --wait all", saved(member, ".pending.jsonl"));
        env.run_all(&member.name, &[&import]).await;
    }
    wait_converged(&[&ada, &bob]).await;
    assert_eq!(value(&env, "bob", "stock").await, "100");
    assert_eq!(env.run("-n bob keys --conflicts").await.out, "");
}

#[tokio::test]
async fn an_outdated_list_of_members_doubles_no_counter() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    fs::write(env.path().join("notes"), "text").unwrap();
    env.run_all("ada", &["incr stock 5", "file put notes", "restart"]).await;
    let outdated = fs::read(ada.data.join("members")).unwrap();
    let mut bob = env.start_with("bob", &["--listen", "127.0.0.1:0"], &["--join", &ada.invite().await]).await;
    env.run_all("bob", &["incr stock 2", "wait"]).await;
    bob.shut_down().await;
    damage(&env, &mut ada).await;
    fs::write(ada.data.join("members"), outdated).unwrap();
    ada.restart().await;
    for _ in 0..2 {
        let advice = accept_without_import(&env, "ada").await;
        assert!(advice.contains("unknown member") && advice.contains("--force"), "{advice}");
    }
    let import = format!("-n ada data import {}", saved(&ada, ".pending.jsonl"));
    env.run(&import).await.exits(4).assert_stderr("unknown member").assert_stderr("--force");
    env.run("-n ada data compact --chunks --force").await.exits(4).assert_stderr("unknown member");
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    env.run_all("ada", &["data accept-loss"]).await;
    assert_eq!(value(&env, "ada", "stock").await, "7");
}

#[tokio::test]
async fn a_list_of_members_that_the_command_itself_has_accepted_leads_to_no_import() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = pair(&env).await;
    env.run_all("ada", &["incr stock 100 --wait all"]).await;
    overflow_log(&ada).await;
    bob.shut_down().await;
    damage(&env, &mut ada).await;
    fs::remove_file(ada.data.join("members")).unwrap();
    ada.restart().await;
    assert!(accept_without_import(&env, "ada").await.contains("the list of members was lost too"));
    accept_without_import(&env, "ada").await;
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    env.run_all("ada", &["data accept-loss"]).await;
    assert_eq!(value(&env, "ada", "stock").await, "100");
}

#[tokio::test]
async fn keys_that_were_saved_before_a_join_are_not_written_into_the_new_overlay() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let bob = env.start_founder("bob").await;
    env.run_all("ada", &["set secret v", "data compact"]).await;
    write_keys(&ada, "key", 100).await;
    env.run_all("ada", &["data compact"]).await;
    ada.shut_down().await;
    zero_header(&ada.data.join("store.redb"));
    fs::remove_file(ada.data.join("overlay.toml")).unwrap();
    ada.restart().await;
    let joined = env.run(&format!("-n ada join {}", bob.invite().await)).await.exits(0);
    joined.assert_stderr("data import");
    accept_without_import(&env, "ada").await;
    env.run_all("ada", &["wait"]).await;
    assert_eq!(value(&env, "bob", "secret").await, "absent");
}
