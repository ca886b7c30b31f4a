//! How a daemon handles a damaged, lost or restored store.

use chinwag_api::{Content, Kind};
use chinwag_harness::files::copy_dir;
use chinwag_harness::settings::can_run;
use chinwag_harness::{
    CmdOutput, TestEnv, add, ensure, eventually, incr, register, repository, rm, set, wait_converged,
};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Creates a store with some keys, kills its daemon, and returns the store's path.
async fn create_store(env: &TestEnv) -> PathBuf {
    let mut alpha = env.start_founder("alpha").await;
    for n in 0..50 {
        alpha.write(vec![set(format!("k{n}"), &format!("value number {n}"))]).await.unwrap();
    }
    // Stopping moves the rows from the journal into the database, which these tests damage.
    alpha.shut_down().await;
    alpha.restart().await;
    alpha.kill_9();
    alpha.data.join("store.redb")
}

/// Checks that a daemon refuses to start on an unusable store, and returns the daemon's output.
async fn assert_start_refused(env: &TestEnv, store: &Path) -> CmdOutput {
    let output = env.run_daemon("alpha", &[]).await.exits(4);
    output.assert_stderr(&format!("{}", store.file_name().unwrap().display())).assert_stderr("try: ")
}

#[tokio::test]
async fn unreadable_store_is_reported() {
    use std::os::unix::fs::PermissionsExt as _;
    let env = TestEnv::new();
    let store = create_store(&env).await;
    fs::set_permissions(&store, fs::Permissions::from_mode(0o000)).unwrap();
    // Root ignores a file's mode, unless it runs without its capabilities.
    let prefix: &[&str] = match fs::File::open(&store) {
        Ok(_) => &["setpriv", "--bounding-set=-all", "--inh-caps=-all"],
        Err(_) => &["env"],
    };
    if !can_run(&format!("{} test ! -r {}", prefix.join(" "), store.display())) {
        return;
    }
    let refused = env.run_daemon_under(prefix, "alpha").await;
    refused.exits(4).assert_stderr("store.redb").assert_stderr("Permission denied");
    fs::remove_file(&store).unwrap();
    fs::create_dir(&store).unwrap();
    assert_start_refused(&env, &store).await.assert_stderr("the store").assert_stderr("cannot be used");
    assert!(store.is_dir());
}

#[tokio::test]
async fn corrupt_store_is_set_aside_unchanged() {
    let env = TestEnv::new();
    let store = create_store(&env).await;
    let whole = fs::read(&store).unwrap();
    let noise: Vec<u8> = (0u32..65_536).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    let cut = &whole[..whole.len() / 2];
    let headless = [&noise[..512], &whole[512..]].concat();

    for (number, bytes) in (1..).zip([&noise[..], &noise[..100], b"SQLite format 3\0", cut, &headless]) {
        fs::write(&store, bytes).unwrap();
        let mut alpha = env.start("alpha").await;
        assert_eq!(alpha.get("k49").await.unwrap_err().kind, Kind::Inconclusive);
        assert_eq!(fs::read(store.with_file_name(format!("store-damaged-{number}.redb"))).unwrap(), bytes);

        if bytes == headless {
            env.accept_and_follow_hints().await;
        } else {
            env.run("-n alpha data accept-loss").await.exits(0);
        }
        let marker = store.with_extension("repairing");
        eventually("the repair has ended", async || ensure(!marker.exists(), || alpha.log())).await;
        alpha.kill_9();
    }

    // Rows are found without the header of their file.
    let alpha = env.start("alpha").await;
    assert_eq!(alpha.get("k49").await, Ok(register("value number 49")));
}

/// Flips a bit in each occurrence of `text` in the file. Returns the number of occurrences.
fn flip_bits(file: &Path, text: &str) -> usize {
    let mut bytes = fs::read(file).unwrap();
    let found: Vec<usize> =
        (0..bytes.len() - text.len()).filter(|at| bytes[*at..].starts_with(text.as_bytes())).collect();
    for at in &found {
        bytes[*at] ^= 1;
    }
    fs::write(file, bytes).unwrap();
    found.len()
}

#[tokio::test]
async fn store_with_damaged_rows_is_replaced_and_repaired_from_peers() {
    let env = TestEnv::new();
    let [alpha, beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    alpha.write_everywhere(vec![set("k", "a value that is easy to find")]).await;
    gamma.write_everywhere(vec![set("own", "another that is easy to find")]).await;
    alpha.write_everywhere(vec![set("other", "v")]).await;
    gamma.shut_down().await;
    let store = gamma.data.join("store.redb");
    assert!(flip_bits(&store, "a value that is easy") > 0 && flip_bits(&store, "another that is easy") > 0);

    gamma.restart().await;
    gamma.wait_for_events("store.replaced", 1).await;
    wait_converged(&[&alpha, &beta, &gamma]).await;
    assert_eq!(gamma.get("k").await, Ok(register("a value that is easy to find")));
    assert_eq!(gamma.get("own").await, Ok(register("another that is easy to find")));
    // The repair is permanent: the next start finds no damage.
    gamma.kill_9();
    gamma.restart().await;
    wait_converged(&[&alpha, &beta, &gamma]).await;
    assert_eq!(gamma.events("store.replaced").len(), 1);
    env.wait_for_output("-n gamma doctor", "a write that no other member had may be lost").await;
}

#[tokio::test]
async fn writes_lost_with_the_journal_are_counted_in_the_log() {
    let env = TestEnv::new();
    let mut alpha = env.start_founder("alpha").await;
    for n in 0..5 {
        alpha.write(vec![set(format!("k{n}"), "v")]).await.unwrap();
    }
    alpha.kill_9();
    fs::remove_file(alpha.data.join("store.journal")).unwrap();
    alpha.restart().await;
    let lost = eventually("the loss is logged", async || {
        alpha.events("store.rows_lost").pop().ok_or_else(|| alpha.log())
    })
    .await;
    assert_eq!(lost.fields["rows"], 5);
    assert!(alpha.wait_for_events("store.missing", 1).await[0].field("path").ends_with("store.journal"));
}

#[tokio::test]
async fn a_start_that_fails_later_still_logs_the_files_that_it_has_created_anew() {
    let env = TestEnv::new();
    let mut alpha = env.start_founder("alpha").await;
    alpha.kill_9();
    let lost = ["store.journal", "records.redb"];
    for file in lost {
        fs::remove_file(alpha.data.join(file)).unwrap();
    }
    fs::write(alpha.data.join("members"), "damaged").unwrap();
    assert!(alpha.try_restart().await.is_err());
    let log = alpha.log();
    for file in lost {
        assert!(log.lines().any(|line| line.contains("store.missing") && line.contains(file)), "{log}");
    }
}

/// A machine restored from a backup: its newer writes return from other members,
/// and its new writes have new dots.
#[tokio::test]
async fn data_directory_restored_from_a_backup_loses_no_write() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    beta.write_everywhere(vec![set("k", "1"), incr("n", 1), add("s", &["old", "kept"])]).await;
    beta.kill_9();
    let backup = env.path().join("backup");
    copy_dir(&beta.data, &backup);

    beta.restart().await;
    wait_converged(&[&alpha, &beta]).await;
    let ops = vec![set("k", "2"), set("new", "v"), incr("n", 10), add("s", &["later"]), rm("s", &["old"])];
    beta.write_everywhere(ops).await;
    beta.kill_9();
    fs::remove_dir_all(&beta.data).unwrap();
    copy_dir(&backup, &beta.data);

    beta.restart().await;
    beta.write(vec![set("first", "v"), incr("n", 100)]).await.unwrap();
    wait_converged(&[&alpha, &beta]).await;
    for daemon in [&alpha, &beta] {
        assert_eq!(daemon.get("k").await, Ok(register("2")), "{}", daemon.name);
        assert_eq!(daemon.get("new").await, Ok(register("v")));
        assert_eq!(daemon.get("first").await, Ok(register("v")));
        assert_eq!(daemon.get("n").await, Ok(Content::counter(111)));
        assert_eq!(daemon.get("s").await, Ok(Content::Set { elements: vec!["kept".into(), "later".into()] }));
    }
}

/// Two processes with one key would create two histories. At least one of the processes must notice and stop.
#[tokio::test]
async fn one_of_two_daemons_with_the_same_key_exits() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    beta.write_everywhere(vec![set("k", "v")]).await;
    beta.kill_9();
    copy_dir(&env.data_dir("beta"), &env.data_dir("twin"));
    beta.restart().await;
    wait_converged(&[&alpha, &beta]).await;
    let mut twin = env.spawn("twin", &["--listen", "127.0.0.1:0"], &[]);
    let ended = eventually("one of the two stops", async || match (beta.exit_status(), twin.exit_status()) {
        (None, None) => Err("both run".to_owned()),
        ended => Ok(ended),
    })
    .await;
    let (loser, winner) = if ended.0.is_some() { (&mut beta, &mut twin) } else { (&mut twin, &mut beta) };
    let unit = include_str!("../../../packaging/chinwag.service");
    let code = ended.0.or(ended.1).and_then(|status| status.code()).unwrap();
    assert!(unit.contains(&format!("\nRestartPreventExitStatus={code}\n")), "{ended:?}");
    assert!(loser.log().contains("a newer process has taken over this member's identity"), "{}", loser.log());
    assert!(!loser.events("self.conflict").is_empty());

    // If a supervisor restarts the daemon that exited, it exits again and the other daemon keeps running.
    assert_eq!(loser.try_restart().await.unwrap_err().code(), Some(code));
    let data = loser.data.to_str().unwrap();
    env.cli(["up", "--data", data]).await.exits(code).assert_stderr("has taken over");
    assert!(env.cli(["doctor", "--data", data]).await.exits(1).out.contains("has taken over"));
    alpha.write(vec![set("later", "v")]).await.unwrap();
    winner.expect_ready().await;
    wait_converged(&[&alpha, winner]).await;
    let status = alpha.status().await;
    assert!(status.healthy, "{status:?}");
}

#[tokio::test]
async fn lost_store_is_refilled_from_peers() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    for n in 0..200 {
        let daemon = if n % 2 == 0 { &alpha } else { &beta };
        daemon.write(vec![set(format!("k{n}"), "v")]).await.unwrap();
    }
    wait_converged(&[&alpha, &beta]).await;
    beta.kill_9();
    fs::remove_file(beta.data.join("store.redb")).unwrap();
    beta.restart().await;
    wait_converged(&[&alpha, &beta]).await;
    assert_eq!(beta.status().await.keys, 200);
}

#[tokio::test]
async fn a_member_that_is_restored_from_the_books_backup_denies_no_key() {
    let book = fs::read_to_string(repository().join("docs/src/running.md")).unwrap();
    let (_, command) = book.split_once("for file in ").unwrap();
    let (backup, _) = command.split_once(';').unwrap();

    let env = TestEnv::new();
    let [mut alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    alpha.write_everywhere(vec![set("k", "v")]).await;
    alpha.shut_down().await;
    beta.shut_down().await;
    let old = env.path().join("old");
    fs::rename(&beta.data, &old).unwrap();
    fs::create_dir(&beta.data).unwrap();
    for file in backup.split(' ') {
        fs::copy(old.join(file), beta.data.join(file)).unwrap();
    }

    beta.restart().await;
    env.run("-n beta get k").await.exits(7).assert_stderr("may have lost k");
    alpha.restart().await;
    wait_converged(&[&alpha, &beta]).await;
    assert_eq!(env.run("-n beta get k").await.exits(0).out.trim(), "v");
}

#[tokio::test]
async fn store_of_a_newer_format_is_reported_and_unchanged() {
    let env = TestEnv::new();
    let store = create_store(&env).await;
    let meta = redb::TableDefinition::<&str, u64>::new("meta");
    let db = redb::Database::open(&store).unwrap();
    let txn = db.begin_write().unwrap();
    txn.open_table(meta).unwrap().insert("format", 1_000).unwrap();
    txn.commit().unwrap();
    drop(db);
    let output = assert_start_refused(&env, &store).await;
    let output = output.assert_stderr("was written by a newer chinwag").assert_stderr("its format is 1000");
    output.assert_stderr("try: run the newer chinwag again");
}

/// The bytes of each file in and below `dir`, except the lock.
fn files_in(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.extend(files_in(&path));
        } else if !path.ends_with("lock") {
            files.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    files
}

/// Gives a store the format 1, and leaves it as after a crash.
fn set_older_format(store: &Path) {
    let db = redb::Database::open(store).unwrap();
    let txn = db.begin_write().unwrap();
    txn.open_table(redb::TableDefinition::<&str, u64>::new("meta")).unwrap().insert("format", 1).unwrap();
    txn.commit().unwrap();
    let while_open = fs::read(store).unwrap();
    drop(db);
    fs::write(store, while_open).unwrap();
}

#[tokio::test]
async fn no_command_changes_the_data_directory_of_an_earlier_build() {
    let env = TestEnv::new();
    let [beta, mut alpha] = env.overlay(["beta", "alpha"]).await;
    alpha.write(vec![set("k", "v")]).await.unwrap();
    alpha.kill_9();

    let data = &alpha.data;
    let invite = beta.invite().await;
    let assert_refused = async |file: &str| {
        let before = files_in(data);
        let why = format!("{file} was written by an older");
        for flags in [&[][..], &["--init", "home"], &["--join", &invite]] {
            env.run_daemon("alpha", flags).await.exits(4).assert_stderr(&why);
        }
        let join = format!("join {invite} --tags a=b");
        for command in ["up --tags a=b", "init home --tags a=b", &join, "doctor --store"] {
            let output = env.run(&format!("{command} --data alpha")).await.exits(4).assert_stderr(&why);
            assert!(!output.err.contains("damaged"), "{output:?}");
        }
        let doctor = env.run("doctor --data alpha").await.exits(1);
        assert!(doctor.out.contains(&why) && !doctor.out.contains("damaged"), "{doctor:?}");
        assert!(files_in(data) == before, "a file has changed beside an older {file}");
    };

    fs::write(data.join("overlay.toml"), "format = 2\n").unwrap();
    assert_refused("overlay.toml").await;

    fs::remove_file(data.join("overlay.toml")).unwrap();
    fs::write(data.join("members"), "chinwag members 1\n").unwrap();
    assert_refused("members").await;

    fs::remove_file(data.join("members")).unwrap();
    set_older_format(&data.join("store.redb"));
    assert_refused("store.redb").await;
}

/// The bit selects the last commit or the one before it, and has no checksum.
#[tokio::test]
async fn a_flipped_bit_in_the_header_loses_nothing_after_a_stop() {
    const FLAGS_OFFSET: usize = 9;
    let env = TestEnv::new();
    let [mut alpha] = env.overlay(["alpha"]).await;
    env.run("set key v").await.exits(0);
    env.run("dht put record v").await.exits(0);
    alpha.shut_down().await;
    for path in ["store.redb", "records.redb"].map(|name| alpha.data.join(name)) {
        let mut bytes = fs::read(&path).unwrap();
        bytes[FLAGS_OFFSET] ^= 1;
        fs::write(path, bytes).unwrap();
    }
    alpha.restart().await;
    assert_eq!(env.run("get key").await.exits(0).out, "v");
    assert_eq!(env.run("dht get record").await.exits(0).out, "v");
}
