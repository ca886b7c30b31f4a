//! Files on real daemons: names, removal, full and absent members, damage,
//! and kills in the middle of a transfer.

use chinwag_api::file::CHUNK_BYTES;
use chinwag_api::{FilePutQuery, FilesQuery, MemberState};
use chinwag_harness::disk::Tmpfs;
use chinwag_harness::random::random_bytes;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, evict_request, set, wait_converged};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::process::{Child, Command};
use tokio::sync::watch;

/// Writes a local file of this many chunks, the last one short. It has one blob more, its manifest.
fn local_file(env: &TestEnv, name: &str, chunks: usize, seed: u64) -> Vec<u8> {
    let bytes = random_bytes((chunks - 1) * CHUNK_BYTES + 1_000, seed);
    fs::write(env.path().join(name), &bytes).unwrap();
    bytes
}

fn files_in(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}

fn blobs(daemon: &Daemon) -> Vec<PathBuf> {
    files_in(&daemon.data.join("blobs"))
}

/// The bytes of all files at and below `path`.
fn size_of(path: &Path) -> u64 {
    path.metadata().map_or(0, |about| about.len())
        + files_in(path).iter().map(|path| size_of(path)).sum::<u64>()
}

async fn wait_for_blobs(daemons: &[&Daemon], count: usize) {
    for daemon in daemons {
        eventually(&format!("{} stores {count} blobs", daemon.name), async || {
            let files = blobs(daemon).len();
            let records = daemon.status().await.dht.unwrap().records;
            ensure(files == count && records == count as u64, || format!("{files} files, {records} records"))
        })
        .await;
    }
}

async fn names(daemon: &Daemon) -> Vec<String> {
    let listed = daemon.client.files(&FilesQuery::default()).await.unwrap();
    listed.files.into_iter().map(|file| file.name).collect()
}

fn spawn_cli(env: &TestEnv, line: &str) -> Child {
    let mut command = Command::from(env.chinwag());
    command.args(line.split(' ')).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    command.kill_on_drop(true).spawn().unwrap()
}

/// Starts a put from a pipe, and sends it the first two chunks of `bytes`.
async fn begin_put(env: &TestEnv, member: &str, bytes: &[u8]) -> Child {
    let mut put = spawn_cli(env, &format!("-n {member} file put - --as film"));
    put.stdin.as_mut().unwrap().write_all(&bytes[..2 * CHUNK_BYTES]).await.unwrap();
    put
}

#[tokio::test]
async fn a_file_is_put_replaced_removed_and_restored_by_name() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    for (name, text) in [("one", "first\n"), ("two", "second\n"), ("empty", "")] {
        fs::write(env.path().join(name), text).unwrap();
    }
    let session = "
        $ chinwag file put one --as note
        note 6 B · on 1 of 1 member after [..]
        $ chinwag file get note
        ! note 6 B after [..]
        $ chinwag file get note
        ! error: note exists already
        ! try: chinwag file get note -o note replaces it
        ? 4
        $ chinwag file put two --as note
        note 7 B · on 1 of 1 member after [..]
        ! It replaces an older file. To undo: chinwag file restore note
        $ chinwag file get note -o -
        second
        $ chinwag file restore note
        note 6 B · on 1 of 1 member after [..]
        ! It replaces an older file. To undo: chinwag file restore note
        $ chinwag file rm note
        note removed
        ! To undo, until [..]: chinwag file restore note
        $ chinwag file get note -o -
        ! error: no such file: note
        ! it was removed
        ! try: chinwag file restore note
        ? 1
        $ chinwag file restore note
        note 6 B · on 1 of 1 member after [..]
        $ chinwag file get note -o -
        first
        $ chinwag file rm note --purge
        note purged
        $ chinwag file put empty
        empty 0 B · on 1 of 1 member after [..]
        $ chinwag file get empty -o -
        $ chinwag file ls
        NAME SIZE COPIES BY ADDED
        empty 0 B 1 ada [..]
        ! ! a single copy online: empty";
    assert_transcript(&env, session).await;
    env.wait_for_output("doctor --json", "one copy, on the only member").await;
    env.run("file restore note").await.exits(1).assert_stderr("no removed file to restore");
    env.run("file restore 42c9f36b").await.exits(1).assert_stderr("too short for a hash");
    env.run("file rm note").await.exits(1).assert_stderr("no such file: note");
    env.run("file put one --as ../up").await.exits(2).assert_stderr("not a path");
    env.run("file put -").await.exits(2).assert_stderr("--as NAME");
    env.run("file put run").await.exits(0).assert_stderr("not a file, a folder or a symbolic link");
    env.run("file put one --wait 2").await.exits(2).assert_stderr("cannot wait for 2 owners");

    let stored = env.run("file put one --json").await.exits(0).json();
    let hash = stored["hash"].as_str().unwrap();
    assert_eq!(env.run(&format!("file get {hash} -o -")).await.exits(0).out, "first\n");
    env.run(&format!("dht get {hash}")).await.exits(1).assert_stderr(&format!("chinwag file get {hash}"));
    env.run(&format!("file put two --as {hash}")).await.exits(2).assert_stderr("stand for the hash");
}

#[tokio::test]
async fn one_lost_chunk_among_many_leaves_a_file_without_a_copy() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let film = local_file(&env, "film", 40, 1);
    local_file(&env, "note", 1, 2);
    env.run_all("ada", &["file put film note"]).await;
    ada.shut_down().await;
    let second_chunk = &film[CHUNK_BYTES..2 * CHUNK_BYTES];
    let lost = blobs(&ada).into_iter().find(|blob| fs::read(blob).unwrap() == second_chunk);
    fs::remove_file(lost.unwrap()).unwrap();
    ada.restart().await;

    let listed = ada.client.files(&FilesQuery { copies: true, ..FilesQuery::default() }).await.unwrap();
    let copies = Vec::from_iter(listed.files.iter().map(|file| (file.name.as_str(), file.copies)));
    assert_eq!(copies, [("film", Some(0)), ("note", Some(1))]);
    env.run("wait").await.exits(1).assert_stderr("film");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_copies_of_ten_thousand_files_are_all_counted() {
    let env = TestEnv::new();
    let [ada, _bob] = env.overlay(["ada", "bob"]).await;
    let put = async |first: usize| {
        for n in first..first + 2_500 {
            let content = std::io::Cursor::new(n.to_string());
            ada.client.put_file(&format!("f{n}"), content, &FilePutQuery::default(), drop).await.unwrap();
        }
    };
    tokio::join!(put(0), put(2_500), put(5_000), put(7_500));
    env.run_all("bob", &["wait --timeout 120"]).await;
    let listed = ada.client.files(&FilesQuery { copies: true, ..FilesQuery::default() }).await.unwrap();
    assert_eq!(listed.files.iter().filter(|file| file.copies == Some(2)).count(), 10_000);
}

#[tokio::test]
async fn concurrent_puts_keep_both_files_and_an_offline_holder_is_named() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    let adas = local_file(&env, "adas", 1, 1);
    let bobs = local_file(&env, "bobs", 1, 2);
    bob.shut_down().await;
    ada.wait_for_state("bob", MemberState::Stopped).await;
    let first = env.run("-n ada file put adas --as plan --json").await.exits(0).json();
    assert_eq!((&first["copies"], &first["offline"][0]), (&1.into(), &"bob".into()));
    env.run("-n ada file put adas --as other --wait all").await.exits(4).assert_stderr("offline: bob");
    env.wait_for_output("-n ada doctor", "a single copy online: plan").await;
    ada.shut_down().await;

    bob.restart().await;
    eventually("bob puts his file without ada", async || {
        let put = env.run("-n bob file put bobs --as plan").await;
        ensure(put.code == 0, || format!("{put:?}"))
    })
    .await;
    ada.restart().await;
    wait_converged(&[&ada, &bob]).await;
    assert_eq!(names(&ada).await, ["plan", "plan"]);
    let hash = first["hash"].as_str().unwrap();
    env.run("-n ada file get plan").await.exits(0).assert_stderr(&format!("file get {hash}"));
    assert!(fs::read(env.path().join("plan")).unwrap() == bobs, "the newer file");
    // The other file is named when the get fails, too.
    env.run("-n ada file get plan").await.exits(4).assert_stderr("ada put another file named plan: ");
    env.assert_gets("bob", hash, &adas).await;

    // cy knows the names, and stores no chunks.
    let flags = ["--listen", "127.0.0.1:0", "--storage-max", "0"];
    let cy = env.start_with("cy", &flags, &["--join", &ada.invite().await]).await;
    wait_converged(&[&ada, &bob, &cy]).await;
    eventually("cy finds both copies of both files", async || {
        let listed = env.run("-n cy file ls --json").await.json();
        ensure([0, 1].map(|at| &listed["files"][at]["copies"]) == [2, 2], || listed.to_string())
    })
    .await;
    for holder in [&mut ada, &mut bob] {
        holder.shut_down().await;
        cy.wait_for_state(&holder.name, MemberState::Stopped).await;
    }
    let unavailable = env.run("-n cy file get plan -o lost").await.exits(7);
    unavailable.assert_stderr("plan is unavailable").assert_stderr("ada, bob could not be asked");
    assert!(!env.path().join("lost").exists());
    env.wait_for_output("-n cy file ls", "no complete copy online, but on ada and bob, who are off: plan\n")
        .await;
    env.wait_for_output("-n cy doctor", "start ada, bob").await;
    env.run("-n cy file put bobs").await.exits(4).assert_stderr("cy is set to store no files");
}

#[tokio::test]
async fn a_purge_shrinks_every_data_directory_and_spares_shared_chunks() {
    let env = TestEnv::new();
    let [ada, bob, mut cy] = env.overlay(["ada", "bob", "cy"]).await;
    let film = local_file(&env, "film", 8, 1);
    let trailer = &film[..CHUNK_BYTES];
    fs::write(env.path().join("trailer"), trailer).unwrap();
    for name in ["film", "trailer"] {
        env.run(&format!("-n ada file put {name} --wait 3")).await.exits(0);
    }
    wait_for_blobs(&[&ada, &bob, &cy], 10).await;
    cy.shut_down().await;
    let before = [&ada, &bob, &cy].map(|daemon| size_of(&daemon.data));

    wait_for_names(&bob, &["film", "trailer"]).await;
    env.run("-n bob file rm film --purge").await.exits(0);
    wait_for_blobs(&[&ada, &bob], 2).await;
    assert_eq!(blobs(&cy).len(), 10);
    cy.restart().await;
    wait_for_blobs(&[&cy, &ada, &bob], 2).await;
    for (daemon, before) in [&ada, &bob, &cy].into_iter().zip(before) {
        let after = size_of(&daemon.data);
        assert!(after < before, "{} had {before} bytes, and has {after}", daemon.name);
    }
    env.assert_gets("cy", "trailer", trailer).await;
}

async fn wait_for_names(daemon: &Daemon, expected: &[&str]) {
    eventually(&format!("{} lists {expected:?}", daemon.name), async || {
        let names = names(daemon).await;
        ensure(names == expected, || format!("{names:?}"))
    })
    .await;
}

#[tokio::test]
async fn an_expired_file_gives_its_space_back() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    local_file(&env, "film", 3, 1);
    let photo = local_file(&env, "photo", 1, 2);
    env.run("file put photo").await.exits(0);
    env.run("file put film --ttl 1s").await.exits(0);
    wait_for_blobs(&[&ada], 2).await;
    assert_eq!(names(&ada).await, ["photo"]);
    env.assert_gets("ada", "photo", &photo).await;
}

#[tokio::test]
async fn wait_returns_when_a_returning_member_has_the_files_and_names_unavailable_ones() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    for (round, waiter) in [(1, "bob"), (2, "ada")] {
        bob.shut_down().await;
        ada.wait_for_state("bob", MemberState::Stopped).await;
        local_file(&env, "film", 3, round as u64);
        env.run(&format!("-n ada file put film --as film{round}")).await.exits(0);
        bob.restart().await;
        let waited = env.run(&format!("-n {waiter} wait")).await.exits(0);
        assert_eq!((blobs(&bob).len(), waited.err.contains('!')), (4 * round, false), "{waited:?}");
    }

    ada.shut_down().await;
    let films = blobs(&bob);
    // Without any chunk the disk would count as absent.
    local_file(&env, "photo", 1, 3);
    env.run("-n bob file put photo").await.exits(0);
    films.into_iter().for_each(|path| fs::remove_file(path).unwrap());
    env.run("-n bob wait --online")
        .await
        .exits(1)
        .assert_stderr("no online member has all of: film1 and film2");
    assert_eq!(env.run("-n bob wait --online --json").await.exits(1).json()["met"], false);
    let keys = env.run("-n bob wait --online --keys --json").await.exits(0).json();
    assert_eq!(keys["unavailable"], serde_json::json!([]));
}

#[tokio::test]
async fn a_file_that_does_not_fit_is_refused_with_the_full_members() {
    let env = TestEnv::new();
    let [ada, bob] =
        env.overlay_with(["ada", "bob"], &["--listen", "127.0.0.1:0", "--storage-max", "1200KiB"]).await;
    let film = local_file(&env, "film", 8, 1);
    // Once bob has announced his room, a known length is refused before the first chunk.
    env.wait_for_output("-n ada file put film", "too full for").await;
    let refused = env.run("-n ada file put film").await.exits(4);
    refused.assert_stderr("film does not fit").assert_stderr("ada (").assert_stderr("bob (");
    let stream = std::io::Cursor::new(film);
    let query = FilePutQuery::default();
    let refused = ada.client.put_file("film", stream, &query, |_| {}).await.unwrap_err();
    assert!(format!("{refused:?}").contains("ada, bob are full"), "{refused:?}");
    for daemon in [&ada, &bob] {
        daemon.write_everywhere(vec![set(&daemon.name, "still writes")]).await;
    }
    wait_for_blobs(&[&ada, &bob], 0).await;
    assert!(names(&ada).await.is_empty());
}

#[tokio::test]
async fn a_file_leaves_room_for_keys_on_a_small_disk() {
    let env = TestEnv::new();
    let Some(_disk) = Tmpfs::mount(&env.data_dir("small"), "6m") else { return };
    let [_ada, small] =
        env.overlay_with(["ada", "small"], &["--listen", "127.0.0.1:0", "--storage-max", "1GiB"]).await;
    let film = local_file(&env, "film", 13, 1);
    env.run("-n ada file put film").await.exits(0).assert_stderr("small is full");
    env.run("-n small wait").await.exits(1).assert_stderr("small is full, so some copies may be missing");
    assert!(chinwag_os::fs::free_bytes(&small.data).unwrap() >= 1 << 20);
    for n in 0..20 {
        small.write(vec![set(format!("note/{n}"), &"x".repeat(40_000))]).await.unwrap();
    }
    wait_for_names(&small, &["film"]).await;
    env.assert_gets("small", "film", &film).await;
    env.wait_for_output("-n small doctor", "has no room for more").await;
}

#[tokio::test]
async fn a_damaged_chunk_is_fetched_from_another_owner_and_repaired() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    let film = local_file(&env, "film", 2, 1);
    env.run("-n ada file put film --wait 2").await.exits(0);
    let chunk = &film[..CHUNK_BYTES];
    let copy_on = |daemon: &Daemon| {
        blobs(daemon).into_iter().find(|path| fs::read(path).is_ok_and(|bytes| bytes == chunk))
    };
    let damage = |daemon: &Daemon| fs::write(copy_on(daemon).unwrap(), vec![0; CHUNK_BYTES]).unwrap();

    damage(&bob);
    eventually("bob repairs his copy", async || {
        env.assert_gets("bob", "film", &film).await;
        ensure(copy_on(&bob).is_some(), || "it is damaged".into())
    })
    .await;
    bob.wait_for_events("record.repaired", 1).await;

    // Without an intact copy, the get fails instead of returning wrong bytes.
    damage(&ada);
    damage(&bob);
    env.run("-n ada file get film -o bad").await.exits(1).assert_stderr("film is incomplete");
    assert!(!env.path().join("bad").exists());
}

#[tokio::test]
async fn a_put_that_is_killed_on_either_side_stores_no_file() {
    let env = TestEnv::new();
    let [mut ada, bob] = env.overlay(["ada", "bob"]).await;
    let film = local_file(&env, "film", 3, 1);
    let mut put = begin_put(&env, "ada", &film).await;
    wait_for_blobs(&[&ada, &bob], 2).await;
    put.kill().await.unwrap();
    // The chunks stay for the repetition, which sends only the last one and the manifest.
    env.wait_for_output("-n ada keys _files//", "film").await;
    assert!(names(&bob).await.is_empty());
    let stored = env.run("-n ada file put film --json").await.exits(0).json();
    assert!(stored["sent_bytes"].as_u64().unwrap() < 2_000, "{stored}");
    env.run("-n ada file rm film --purge").await.exits(0);
    wait_for_blobs(&[&ada, &bob], 0).await;

    let mut put = begin_put(&env, "ada", &film).await;
    wait_for_blobs(&[&ada, &bob], 2).await;
    ada.kill_9();
    assert_eq!(put.wait().await.unwrap().code(), Some(3));
    ada.restart().await;
    wait_for_blobs(&[&ada, &bob], 0).await;
    assert!(names(&bob).await.is_empty());
}

#[tokio::test]
async fn an_acknowledged_file_survives_kills_during_and_after_its_put() {
    let env = TestEnv::new();
    let [mut ada, mut bob, mut cy] = env.overlay(["ada", "bob", "cy"]).await;
    let film = local_file(&env, "film", 4, 1);
    let mut put = begin_put(&env, "ada", &film).await;
    wait_for_blobs(&[&ada, &bob, &cy], 2).await;
    cy.kill_9();
    put.stdin.take().unwrap().write_all(&film[2 * CHUNK_BYTES..]).await.unwrap();
    assert!(put.wait().await.unwrap().success());
    ada.kill_9();
    bob.kill_9();
    ada.restart().await;
    env.assert_gets("ada", "film", &film).await;
}

/// Forwards connections to a daemon's socket, but only `limit` bytes of each reply until the returned sender
/// is dropped.
fn stalling_proxy(path: &Path, daemon: &Daemon, limit: u64) -> watch::Sender<()> {
    let listener = UnixListener::bind(path).unwrap();
    let socket = daemon.client.socket().to_owned();
    let (stall, released) = watch::channel(());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let Ok(server) = UnixStream::connect(&socket).await else { continue };
            let (mut requests, mut to_client) = client.into_split();
            let (mut replies, mut to_server) = server.into_split();
            let mut released = released.clone();
            tokio::spawn(async move { tokio::io::copy(&mut requests, &mut to_server).await });
            tokio::spawn(async move {
                tokio::io::copy(&mut (&mut replies).take(limit), &mut to_client).await?;
                let _ = released.changed().await;
                tokio::io::copy(&mut replies, &mut to_client).await
            });
        }
    });
    stall
}

#[tokio::test]
async fn a_get_that_is_killed_on_either_side_leaves_the_target_alone_and_continues() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let film = local_file(&env, "film", 9, 1);
    env.run("file put film").await.exits(0);
    let dir = env.path().join("out");
    let target = env.path().join("out/film");
    fs::create_dir(&dir).unwrap();
    fs::write(&target, "as it was").unwrap();
    let stall = stalling_proxy(&env.path().join("proxy"), &ada, 5 * CHUNK_BYTES as u64 / 2);
    let part_with = async |chunks: usize| {
        let is_long = |path: &PathBuf| size_of(path) >= (chunks * CHUNK_BYTES) as u64;
        eventually("a part arrives", async || {
            files_in(&dir).into_iter().find(is_long).ok_or("none".to_owned())
        })
        .await
    };

    let mut get = spawn_cli(&env, "--socket proxy file get film -o out/film");
    part_with(2).await;
    get.kill().await.unwrap();
    assert_eq!(fs::read(&target).unwrap(), b"as it was");

    let mut get = spawn_cli(&env, "--socket proxy file get film -o out/film");
    let part = part_with(4).await;
    ada.kill_9();
    drop(stall);
    assert_eq!(get.wait().await.unwrap().code(), Some(3));
    assert_eq!(fs::read(&target).unwrap(), b"as it was");

    // A power failure may leave wrong bytes in the part file.
    let mut bytes = fs::read(&part).unwrap();
    bytes[3 * CHUNK_BYTES + 7] ^= 1;
    fs::write(&part, bytes).unwrap();
    ada.restart().await;
    let fetched = env.run("file get film -o out/film --json").await.exits(0).json();
    assert_eq!(fetched["resumed_bytes"], 3 * CHUNK_BYTES);
    assert!(fs::read(&target).unwrap() == film);
    assert_eq!(files_in(&dir), [target]);
}

#[tokio::test]
async fn a_leave_replaces_the_damaged_chunks_of_the_member_that_stays() {
    let env = TestEnv::new();
    let [ada, _bob] = env.overlay(["ada", "bob"]).await;
    let bytes = local_file(&env, "photo", 3, 1);
    env.run("-n bob file put photo --wait all").await.exits(0);
    blobs(&ada).iter().for_each(|blob| fs::write(blob, "rot").unwrap());
    env.run("-n bob leave").await.exits(0);
    env.assert_gets("ada", "photo", &bytes).await;
}

#[tokio::test]
async fn a_leave_names_the_member_that_has_no_room() {
    for (limit, reason) in [("0", "ada is set to store no files"), ("1KiB", "ada is full")] {
        let env = TestEnv::new();
        let bob = env.start_founder("bob").await;
        let flags = ["--listen", "127.0.0.1:0", "--storage-max", limit];
        let ada = env.start_with("ada", &flags, &["--join", &bob.invite().await]).await;
        wait_converged(&[&ada, &bob]).await;
        let bytes = local_file(&env, "photo", 2, 1);
        env.run("-n bob file put photo").await.exits(0);
        env.run("-n bob leave").await.exits(4).assert_stderr("failed at ada").assert_stderr(reason);
        env.assert_gets("bob", "photo", &bytes).await;
    }
}

async fn wait_until_readable(env: &TestEnv, member: &str, name: &str, expected: &[u8]) {
    env.wait_for_output(&format!("-n {member} file get {name} -o copy"), " after ").await;
    env.assert_gets(member, name, expected).await;
}

#[tokio::test]
async fn a_machine_that_joins_again_brings_its_chunks_and_names_what_it_leaves_behind() {
    let env = TestEnv::new();
    let mut ada =
        env.start_with("ada", &["--listen", "127.0.0.1:0", "--storage-max", "0"], &["--init", "home"]).await;
    let mut bob = env.start_with("bob", &["--listen", "127.0.0.1:0"], &["--join", &ada.invite().await]).await;
    let thesis = local_file(&env, "thesis", 3, 1);
    let draft = local_file(&env, "draft", 2, 2);
    env.run("-n bob file put thesis").await.exits(0);
    env.run("-n bob dht put shared 1 --wait all").await.exits(0);
    wait_for_names(&ada, &["thesis"]).await;
    ada.shut_down().await;
    bob.wait_for_state("ada", MemberState::Stopped).await;
    let put = env.run("-n bob file put draft --json").await.exits(0).json();
    env.run("-n bob dht put private 2").await.exits(0);
    bob.shut_down().await;
    ada.restart().await;
    ada.client.evict(&evict_request("bob")).await.unwrap();
    bob.restart().await;

    let hash = put["hash"].as_str().unwrap();
    let joined = env.run(&format!("-n bob join {}", ada.invite().await)).await.exits(0);
    assert!(!joined.err.contains("thesis"), "{joined:?}");
    joined
        .assert_stderr("doesn't have the file draft")
        .assert_stderr(hash)
        .assert_stderr("left behind: private\n");
    wait_until_readable(&env, "ada", "thesis", &thesis).await;
    env.assert_gets("bob", hash, &draft).await;

    env.wait_for_output("-n bob doctor", "data compact --chunks").await;
    env.run("-n bob data compact").await.exits(0);
    assert_eq!(blobs(&bob).len(), 7);
    env.run("-n bob data compact --chunks").await.exits(4).assert_stderr(hash);
    let compacted = env.run("-n bob data compact --chunks --force").await.exits(0);
    assert!(compacted.out.contains("513.1 KiB of chunks deleted"), "{compacted:?}");
    assert_eq!(blobs(&bob).len(), 4);
    assert!(!env.run("-n bob doctor").await.out.contains("--chunks"));
    env.assert_gets("ada", "thesis", &thesis).await;
}

#[tokio::test]
async fn chunks_outlive_their_index_and_get_the_pins_of_all_their_files() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let film = local_file(&env, "film", 3, 1);
    fs::write(env.path().join("trailer"), &film[..CHUNK_BYTES]).unwrap();
    let photo = local_file(&env, "photo", 1, 2);
    let damaged = local_file(&env, "damaged", 1, 3);
    for line in ["put film", "put trailer", "put photo", "rm photo", "put damaged"] {
        env.run(&format!("file {line}")).await.exits(0);
    }
    ada.shut_down().await;
    fs::remove_file(ada.data.join("records.redb")).unwrap();
    fs::write(blobs(&ada).iter().find(|path| fs::read(path).unwrap() == damaged).unwrap(), "rot").unwrap();
    ada.restart().await;

    // The command may come before the first adoption.
    assert_eq!(env.run("data compact --chunks --json").await.exits(0).json()["chunk_bytes"], 3);
    wait_for_blobs(&[&ada], 8).await;
    env.assert_gets("ada", "film", &film).await;
    env.run("file rm film --purge").await.exits(0);
    wait_for_blobs(&[&ada], 5).await;
    env.assert_gets("ada", "trailer", &film[..CHUNK_BYTES]).await;
    env.run("file restore photo").await.exits(0);
    env.assert_gets("ada", "photo", &photo).await;
}

#[tokio::test]
async fn chunks_are_kept_until_their_manifest_is_online() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    let film = local_file(&env, "film", 3, 1);
    env.run("-n ada file put film --wait 2").await.exits(0);
    wait_for_names(&bob, &["film"]).await;
    // ada has only the manifest, and bob has only the chunks and no index.
    for (daemon, keeps_manifest) in [(&mut ada, true), (&mut bob, false)] {
        daemon.shut_down().await;
        let is_lost = |path: &PathBuf| (size_of(path) < 1_000) != keeps_manifest;
        blobs(daemon).into_iter().filter(is_lost).for_each(|path| fs::remove_file(path).unwrap());
    }
    fs::remove_file(bob.data.join("records.redb")).unwrap();
    bob.restart().await;
    env.run("-n bob data compact --chunks").await.exits(7).assert_stderr("film is unavailable");
    assert_eq!(blobs(&bob).len(), 3);

    ada.restart().await;
    wait_converged(&[&ada, &bob]).await;
    bob.wait_for_events("file.adopted", 1).await;
    env.assert_gets("ada", "film", &film).await;
}

#[tokio::test]
async fn a_member_leaves_although_its_blobs_are_a_link_or_a_mount() {
    for is_mount in [false, true] {
        let env = TestEnv::new();
        let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
        let dir = bob.data.join("blobs");
        let other = env.path().join("other disk");
        let disk = is_mount.then(|| Tmpfs::mount(&dir, "8m"));
        match disk {
            Some(None) => return,
            Some(Some(_)) => {}
            None => fs::create_dir(&other).and_then(|()| std::os::unix::fs::symlink(&other, &dir)).unwrap(),
        }
        let scan = local_file(&env, "scan", 2, 1);
        env.run("-n bob file put scan --wait 2").await.exits(0);
        env.run("-n bob leave").await.exits(0).assert_stderr("its copy of the data are erased");
        assert!(bob.wait_exit().await.success() && !bob.data.join("identity.key").exists());
        assert_eq!(blobs(&bob).len(), 0);
        env.assert_gets(&ada.name, "scan", &scan).await;
    }
}

#[tokio::test]
async fn the_files_of_an_earlier_membership_are_named_before_their_chunks_are_deleted() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    std::fs::write(env.path().join("notes"), "the only copy").unwrap();
    let hash = env.run("file put notes --json").await.exits(0).json()["hash"].as_str().unwrap().to_owned();
    ada.kill_9();
    std::fs::remove_file(ada.data.join("overlay.toml")).unwrap();
    std::fs::remove_file(ada.data.join("members")).unwrap();
    env.init("ada", "another").await;
    ada.restart().await;

    env.run("data compact --chunks").await.exits(4).assert_stderr(&format!("notes has the hash {hash}"));
    assert_eq!(env.run(&format!("file get {hash} -o -")).await.exits(0).out, "the only copy");
    env.run("data compact --chunks --force").await.exits(0);
    env.run("data compact --chunks").await.exits(0);
}
