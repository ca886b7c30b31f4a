//! What a user sees of a damaged or absent disk: refused reads, repairs, and the commands that end a wait.

mod copies;
mod room;

use chinwag_api::file::CHUNK_BYTES;
use chinwag_base::BlobHash;
use chinwag_harness::disk::Tmpfs;
use chinwag_harness::files::{flip, zero_header};
use chinwag_harness::http::HttpClient;
use chinwag_harness::random::random_bytes;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, register, set, wait_converged};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

/// Overwrites the used pages of a file, in place: a full disk has no room to fill its holes.
fn overwrite(file: &Path) {
    use std::os::unix::fs::FileExt as _;
    let open = fs::File::options().write(true).open(file).unwrap();
    for (n, page) in fs::read(file).unwrap().chunks(4_096).enumerate() {
        if page.iter().any(|byte| *byte != 0) {
            open.write_all_at(&vec![0xff; page.len()], n as u64 * 4_096).unwrap();
        }
    }
}

/// Writes the local file `film`, which has two chunks and a manifest.
fn film(env: &TestEnv) -> Vec<u8> {
    let bytes = random_bytes(CHUNK_BYTES + 1_000, 1);
    fs::write(env.path().join("film"), &bytes).unwrap();
    bytes
}

fn chunks(daemon: &Daemon) -> Vec<PathBuf> {
    let paths = fs::read_dir(daemon.data.join("blobs")).unwrap().map(|entry| entry.unwrap().path());
    let mut chunks: Vec<PathBuf> = paths.filter(|path| path.file_name().unwrap().len() == 64).collect();
    chunks.sort();
    chunks
}

#[tokio::test]
async fn a_member_that_has_lost_its_store_denies_nothing_and_runs_no_watch() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    film(&env);
    env.run_all(
        "ada",
        &["set cfg/host 10.0.0.1 --wait 2", "file put film --wait 2", "grant bob --role admin"],
    )
    .await;
    ada.shut_down().await;
    bob.shut_down().await;
    fs::remove_file(bob.data.join("store.redb")).unwrap();
    fs::remove_file(bob.data.join("store.journal")).unwrap();
    bob.restart().await;
    let mut watch = tokio::process::Command::from(env.chinwag());
    watch.args([
        "-n",
        "bob",
        "watch",
        "cfg/",
        "--",
        "sh",
        "-c",
        "chinwag keys cfg/ >> runs; echo ran >> runs",
    ]);
    let _watch = watch.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    fs::write(env.path().join("export"), "{\"key\":\"k\",\"kind\":\"register\",\"value\":\"v\"}\n").unwrap();

    // The second round shows that the state is stored.
    for _ in 0..2 {
        for line in [
            "get cfg/host",
            "keys",
            "keys cfg/",
            "data export",
            "set cfg/host x --if absent",
            "del cfg/host",
            "srem set x",
            "watch --current",
            "file ls",
            "file get film -o copy",
            "file rm film",
            "services",
            "data snapshots --take",
            "data compact --chunks",
            "data import export",
            "invite",
            "wait --online",
        ] {
            env.run(&format!("-n bob {line}")).await.exits(7).assert_stderr("data accept-loss");
        }
        env.run("-n bob data import export").await.assert_stderr("keys that the import would write");
        assert!(env.run("-n bob status").await.out.contains("data accept-loss"));
        assert!(env.run("-n bob doctor").await.exits(1).out.contains("data accept-loss"));
        env.run_all("bob", &["set new v", "get new", "keys new", "sadd set y", "del new", "set new v"]).await;
        for line in ["get set", "srem set y", "del set"] {
            env.run(&format!("-n bob {line}")).await.exits(7);
        }
        let asked = env.run("-n bob get set --all").await.exits(7);
        assert!(asked.out.contains("(not ready: this member may have lost set)"), "{asked:?}");
        for line in ["incr count", "sadd set z"] {
            let reply = env.run(&format!("-n bob {line}")).await.exits(0).out;
            assert!(reply.contains("is not known yet"), "{reply}");
        }
        bob.kill_9();
        bob.restart().await;
    }
    assert!(!env.path().join("runs").exists());

    ada.restart().await;
    wait_converged(&[&ada, &bob]).await;
    env.run_all("bob", &["wait", "get cfg/host", "file ls", "services"]).await;
    let runs = async || fs::read_to_string(env.path().join("runs")).map_err(|error| error.to_string());
    let first_run = eventually("the watch runs", async || {
        runs().await.and_then(|it| ensure(it.contains("ran"), String::new).map(|()| it))
    });
    assert!(first_run.await.starts_with("cfg/host"));
}

#[tokio::test]
async fn a_damaged_cell_makes_the_keys_inconclusive_also_in_consuls_api() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    env.run_all("ada", &["set cfg/lost easy-to-find", "set cfg/kept v", "set other v", "data compact"]).await;
    env.run("config set http 0").await.exits(0);

    ada.shut_down().await;
    flip(&ada.data.join("store.redb"), b"easy-to-find", 0);
    ada.restart().await;
    assert_eq!(ada.wait_for_events("store.replaced", 1).await[0].field("unreadable"), "cfg/lost");

    env.run_all("ada", &["set new v", "set new w --if value=v"]).await;
    for line in ["get cfg/lost", "keys cfg/"] {
        env.run(&format!("-n ada {line}")).await.exits(7);
    }

    let consul = HttpClient::with_write_token(&env, &ada).await;
    for path in ["cfg/lost", "cfg/?recurse", "cfg/kept", "none"] {
        assert_eq!(consul.status(&format!("/v1/kv/{path}")).await, 503, "{path}");
    }

    env.accept_and_follow_hints().await;
    for (path, status) in [("cfg/kept", 200), ("none", 404)] {
        assert_eq!(consul.status(&format!("/v1/kv/{path}")).await, status, "{path}");
    }

    ada.kill_9();
    ada.restart().await;
    env.run("get cfg/lost").await.exits(1);
    env.run_all("ada", &["get cfg/kept"]).await;
    assert!(ada.status().await.healthy);
    assert_eq!(env.run("data accept-loss --json").await.exits(0).json()["accepted"], false);
}

#[tokio::test]
async fn up_reports_a_lost_store_and_an_absent_disk() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    film(&env);
    env.run_all("ada", &["file put film"]).await;
    ada.shut_down().await;
    fs::remove_file(ada.data.join("store.redb")).unwrap();
    fs::remove_dir_all(ada.data.join("blobs")).unwrap();
    let output = env.run("-n ada up --data ada --listen 127.0.0.1:0").await.exits(0);
    env.run_all("ada", &["down"]).await;
    output.assert_stderr("! this member has lost writes").assert_stderr("`blobs` is absent");
}

#[tokio::test]
async fn a_replaced_store_keeps_its_unsent_write() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    ada.write_everywhere((0..100).map(|n| set(format!("key/{n:04}"), "text")).collect()).await;
    env.run_all("bob", &["data compact"]).await;
    ada.shut_down().await;
    bob.write(vec![set("diary", "written on the train")]).await.unwrap();
    bob.kill_9();
    flip(&bob.data.join("store.redb"), b"key/0050\0\x01", 5);
    bob.restart().await;
    assert!(
        bob.wait_for_events("store.replaced", 1).await[0].field("kept").ends_with("store-damaged-1.redb")
    );

    // New damage before the repair has ended.
    bob.kill_9();
    let store = bob.data.join("store.redb");
    let intact = fs::read(&store).unwrap();
    zero_header(&store);
    env.run_daemon("bob", &[]).await.exits(4).assert_stderr("is damaged again");
    fs::write(&store, intact).unwrap();

    bob.restart().await;
    ada.restart().await;
    wait_converged(&[&ada, &bob]).await;
    assert_eq!(ada.get("diary").await, Ok(register("written on the train")));
    eventually("the overlay has all saved keys, and the repair has ended", async || {
        let names =
            fs::read_dir(&bob.data).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let left: Vec<String> =
            names.filter(|it| it.starts_with("unsent-") || it.ends_with(".repairing")).collect();
        ensure(left.is_empty(), || format!("{left:?}"))
    })
    .await;
    assert!(env.run("-n bob doctor").await.out.contains("store-damaged-1.redb"));
}

#[tokio::test]
async fn the_only_member_gets_its_keys_and_files_back_from_databases_without_headers() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let film = film(&env);
    let hash = env.run("file put film --json").await.exits(0).json()["hash"].as_str().unwrap().to_owned();
    env.run_all("ada", &["set k v", "sadd s a b", "data compact"]).await;
    // These rows overwrite the journal, which still had the first ones.
    for n in 0..10 {
        ada.write(vec![set("later", &n.to_string().repeat(200))]).await.unwrap();
    }
    ada.kill_9();
    zero_header(&ada.data.join("store.redb"));
    zero_header(&ada.data.join("records.redb"));
    ada.restart().await;
    env.run("get k").await.exits(7);

    let advice = env.accept_and_follow_hints().await;
    assert!(advice.contains("The file film") && advice.contains("records.redb was damaged"), "{advice}");
    assert_eq!(ada.get("later").await, Ok(register(&"9".repeat(200))));
    assert_eq!(env.run("get k").await.out + &env.run("get s").await.out, "va\nb\n");
    env.assert_gets("ada", &hash, &film).await;
}

#[tokio::test]
async fn chunks_outlive_their_name_until_they_are_deleted_by_command() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let film = film(&env);
    let hash = env.run("file put film --json").await.exits(0).json()["hash"].as_str().unwrap().to_owned();
    env.run_all("ada", &["data compact"]).await;

    ada.shut_down().await;
    // The hash is in the value that names the file.
    flip(&ada.data.join("store.redb"), &chinwag_base::hex::decode(&hash).unwrap(), 0);
    ada.restart().await;
    env.assert_gets("ada", &hash, &film).await;

    env.run("data accept-loss").await.exits(0);
    for _ in 0..2 {
        eventually("the doctor reports the chunks", async || {
            let doctor = env.run("doctor").await.out;
            ensure(doctor.contains("belong to no known file"), || doctor)
        })
        .await;
        env.assert_gets("ada", &hash, &film).await;
        ada.shut_down().await;
        ada.restart().await;
    }

    // The states of the pins follow a start by a second.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(chunks(&ada).len(), 3);

    env.run_all("ada", &["data compact --chunks"]).await;
    eventually("the chunks are deleted", async || ensure(chunks(&ada).is_empty(), String::new)).await;
}

#[tokio::test]
async fn a_running_daemon_writes_a_damaged_or_deleted_database_anew() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let store = ada.data.join("store.redb");
    let records = ada.data.join("records.redb");
    env.run_all(
        "ada",
        &["set precious the-only-copy", "dht put record the-only-copy", "data compact", "doctor --store"],
    )
    .await;

    for file in [&store, &records] {
        flip(file, b"the-only-copy", 4);
        assert!(env.run("doctor --store").await.exits(1).out.contains("written it anew"));
        env.run_all("ada", &["doctor --store"]).await;
    }

    for file in [&store, &records] {
        flip(file, b"the-only-copy", 4);
    }
    env.run_all("ada", &["restart"]).await;

    for file in [&store, &records] {
        fs::remove_file(file).unwrap();
    }
    ada.wait_for_events("store.rewritten", 6).await;

    env.run_all("ada", &["set later v"]).await;
    ada.kill_9();
    ada.restart().await;
    assert_eq!(
        env.run("get precious").await.out + &env.run("dht get record").await.out,
        "the-only-copy".repeat(2)
    );
    assert!(ada.events("state.incomplete").is_empty());
    env.run_all("ada", &["get later", "doctor --store"]).await;
}

#[tokio::test]
async fn a_restart_is_refused_while_a_damaged_store_has_no_room_for_its_replacement() {
    // After the second damage the check can't open the store again.
    let damages: [fn(&Path); 2] = [|store| flip(store, b"the-only-copy", 4), overwrite];
    for damage in damages {
        let env = TestEnv::new();
        let Some(_disk) = Tmpfs::mount(&env.data_dir("ada"), "8m") else { return };
        let [ada] = env.overlay(["ada"]).await;
        env.run_all("ada", &["set precious the-only-copy", "data compact"]).await;
        let filler = ada.data.join("filler");
        fs::write(&filler, vec![1; 8 << 20]).unwrap_err();
        damage(&ada.data.join("store.redb"));
        env.run("restart").await.exits(4).assert_stderr("data export");
        env.run_all("ada", &["get precious"]).await;
        fs::remove_file(filler).unwrap();
        env.run_all("ada", &["restart", "get precious"]).await;
    }
}

#[tokio::test]
async fn the_doctor_repairs_a_damaged_chunk() {
    let env = TestEnv::new();
    let [_ada, bob] = env.overlay(["ada", "bob"]).await;
    film(&env);
    env.run_all("ada", &["file put film --wait all"]).await;
    let chunk = chunks(&bob).pop().unwrap();
    let intact = fs::read(&chunk).unwrap();
    fs::write(&chunk, "rot").unwrap();
    assert!(env.run("-n bob doctor --store --blobs").await.exits(1).out.contains("fetched again"));
    assert!(fs::read(&chunk).unwrap() == intact);
    env.run_all("bob", &["doctor --store --blobs"]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_scrub_continues_after_a_restart() {
    let env = TestEnv::new();
    let [_ada, mut bob] = env.overlay(["ada", "bob"]).await;
    fs::write(env.path().join("film"), random_bytes(12 * CHUNK_BYTES, 1)).unwrap();
    env.run_all("ada", &["file put film --wait all"]).await;
    // The scrub reads its first chunk within 20 s, and is far from the last one then.
    tokio::time::sleep(Duration::from_secs(22)).await;
    bob.shut_down().await;
    let first = &chunks(&bob)[0];
    let intact = fs::read(first).unwrap();
    chunks(&bob).iter().for_each(|chunk| fs::write(chunk, "rot").unwrap());
    bob.restart().await;
    let found = bob.wait_for_events("record.damaged", 1).await;
    let first_key = format!("blob {}", BlobHash::of(&intact));
    assert_ne!(found[0].field("key"), first_key, "a scrub that began again would find this chunk first");
    eventually("the first chunk is repaired too", async || {
        ensure(fs::read(first).is_ok_and(|it| it == intact), String::new)
    })
    .await;
    env.wait_for_output("-n bob doctor", "damage was found in a chunk").await;
}

#[tokio::test]
async fn an_absent_disk_loses_no_chunk_and_prevents_a_leave() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    let disk = env.path().join("disk");
    let away = env.path().join("away");
    fs::create_dir(&disk).unwrap();
    std::os::unix::fs::symlink(&disk, ada.data.join("blobs")).unwrap();
    bob.shut_down().await;
    let film = film(&env);
    env.run_all("ada", &["file put film"]).await;

    // The disk goes while the daemon runs, and is still absent at the next start.
    fs::rename(&disk, &away).unwrap();
    bob.restart().await;
    for _ in 0..2 {
        ada.wait_for_problem(Some("blobs")).await;
        env.run("-n ada leave").await.exits(4).assert_stderr("accept-loss --disk");
        env.run_all("ada", &["set k v --wait 2"]).await;
        ada.shut_down().await;
        ada.restart().await;
    }
    bob.shut_down().await;
    env.wait_for_output("-n ada file get film -o copy", "or: start another member that has the file").await;
    bob.restart().await;
    fs::rename(&away, &disk).unwrap();
    ada.wait_for_problem(None).await;
    wait_converged(&[&ada, &bob]).await;
    assert!(ada.events("record.damaged").is_empty());
    env.run_all("ada", &["leave"]).await;
    env.assert_gets("bob", "film", &film).await;
}

#[tokio::test]
async fn an_empty_mount_point_takes_no_chunk_until_its_disk_is_given_up() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    let film = film(&env);
    env.run_all("ada", &["file put film --wait 2"]).await;
    bob.shut_down().await;
    ada.shut_down().await;
    fs::rename(ada.data.join("blobs"), env.path().join("unmounted")).unwrap();
    fs::create_dir(ada.data.join("blobs")).unwrap();
    ada.restart().await;
    fs::write(env.path().join("new"), "new").unwrap();
    env.run("-n ada file put new").await.exits(4).assert_stderr("absent");
    assert_eq!(fs::read_dir(ada.data.join("blobs")).unwrap().count(), 0);

    env.run_all("ada", &["data accept-loss --disk", "file put new"]).await;
    assert!(ada.status().await.healthy);
    bob.restart().await;
    env.run_all("ada", &["wait"]).await;
    bob.shut_down().await;
    env.assert_gets("ada", "film", &film).await;
}

#[tokio::test]
async fn a_peer_that_never_had_a_confirmed_write_does_not_end_its_loss() {
    let env = TestEnv::new();
    let [mut ada, mut bob, mut old] = env.overlay(["ada", "bob", "old"]).await;
    old.shut_down().await;
    env.run_all("ada", &["set port 80 --wait majority"]).await;
    bob.shut_down().await;
    ada.shut_down().await;
    for file in ["store.redb", "store.journal"] {
        fs::remove_file(ada.data.join(file)).unwrap();
    }
    ada.restart().await;
    old.restart().await;
    env.run_all("ada", &["set again yes --wait 2 --timeout 30s"]).await;
    env.run_all("old", &["wait --online"]).await;
    env.wait_for_output("-n ada get port", "start bob;").await;
    env.run("-n ada wait --online --timeout 3s").await.exits(7);
    bob.restart().await;
    ada.wait_for_problem(None).await;
    assert_eq!(ada.get("port").await, Ok(register("80")));
}

/// The cell's row of the key `db/host` with this value: a checksum, the key, and the rest.
fn row_of(store: &[u8], value: &str) -> Vec<u8> {
    let starts = (4..store.len()).filter(|at| store[*at..].starts_with(b"\x07db/host\0"));
    let mut rows = starts.flat_map(|at| (at..at + 200).map(move |end| &store[at - 4..end]));
    let is_row = |row: &&[u8]| {
        crc32fast::hash(&row[4..]).to_le_bytes() == row[..4] && String::from_utf8_lossy(row).contains(value)
    };
    rows.find(is_row).unwrap().to_vec()
}

#[tokio::test]
async fn an_outdated_row_beside_a_damaged_one_deletes_no_key() {
    let env = TestEnv::new();
    let [mut ada, bob] = env.overlay(["ada", "bob"]).await;
    let store = ada.data.join("store.redb");
    env.run_all("ada", &["set other easy-to-find", "set db/host host-one --wait 2", "data compact"]).await;
    let old = row_of(&fs::read(&store).unwrap(), "host-one");
    env.run_all("ada", &["set db/host host-two --wait 2", "data compact"]).await;
    ada.shut_down().await;
    let mut bytes = fs::read(&store).unwrap();
    let new = row_of(&bytes, "host-two");
    while let Some(at) = bytes.windows(new.len()).position(|row| row == new) {
        bytes[at..at + new.len()].copy_from_slice(&old);
    }
    fs::write(&store, bytes).unwrap();
    flip(&store, b"easy-to-find", 0);
    ada.restart().await;
    assert!(ada.wait_for_events("store.replaced", 1).await[0].field("why").contains("checksum"));
    ada.wait_for_problem(None).await;
    for member in [&ada, &bob] {
        assert_eq!(member.get("db/host").await, Ok(register("host-two")));
    }
}
