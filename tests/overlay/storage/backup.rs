//! Recovery from a backup: `export` and `import`, snapshots and `restore`.

use chinwag_api::{
    Bytes, Cell, CellsQuery, Content, Existing, ImportQuery, Kind, Operation, WriteOp, WriteRequest,
};
use chinwag_base::limits::{IMPORT_LINE_BYTES_MAX, MAP_FIELDS_MAX, SET_ELEMENTS_MAX, VALUE_BYTES_MAX};
use chinwag_harness::random::Rng;
use chinwag_harness::settings::can_run;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{
    Daemon, TestEnv, add, del, ensure, eventually, incr, register, rm, set, wait_converged,
};
use std::time::{SystemTime, UNIX_EPOCH};

const HOUR_MS: u64 = 3_600_000;

async fn write(daemon: &Daemon, ops: Vec<Operation>) {
    daemon.client.write(&WriteRequest { ops, ..WriteRequest::default() }).await.unwrap();
}

fn map_field_op(name: &str, op: WriteOp) -> Operation {
    Operation { field: vec![name.into()], ..op.into() }
}

fn with_ttl(ms: u64, op: impl Into<Operation>) -> Operation {
    Operation { ttl_ms: Some(ms), ..op.into() }
}

/// Returns all cells (keys with their values) of a daemon, without versions and with expiries as whole hours
/// from now, so that they can be compared.
async fn comparable_cells(daemon: &Daemon) -> Vec<Cell> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    let in_hours = |at: &mut Option<u64>| *at = at.map(|at| (at + HOUR_MS / 2 - now) / HOUR_MS);
    let mut all = Vec::new();
    let mut query = CellsQuery::default();
    loop {
        let page = daemon.client.cells(&query).await.unwrap();
        for mut cell in page.cells {
            in_hours(&mut cell.expires_unix_ms);
            cell.expiries.iter_mut().for_each(|expiry| in_hours(&mut expiry.expires_unix_ms));
            all.push(Cell { version: None, ..cell });
        }
        query.cursor = page.next;
        if query.cursor.is_none() {
            return all;
        }
    }
}

/// Exports the keys of `from` and imports them into `to`.
async fn export_and_import(env: &TestEnv, from: &str, to: &str, flags: &str) -> chinwag_harness::CmdOutput {
    let exported = env.run(&format!("-n {from} data export")).await.exits(0);
    std::fs::write(env.path().join("keys"), exported.out).unwrap();
    env.run(&format!("-n {to} data import keys {flags}")).await
}

/// Writes random operations of every type to a few keys and fields,
/// so that the operations overwrite each other.
async fn write_at_random(daemon: &Daemon, rng: &mut Rng) {
    for _ in 0..60 {
        let key = format!("k{}", rng.number_below(8));
        let field =
            (0..rng.number_below(5).saturating_sub(2)).map(|_| format!("f{}", rng.number_below(3))).collect();
        let values: [&[u8]; 5] = [b"", b"a", b"\"\n\\", "\u{9b}\u{202e}".as_bytes(), &[0xff, 0]];
        let value = Bytes::from(values[rng.number_below(5) as usize].to_vec());
        let ttl_ms = Some(rng.number_below(4) * HOUR_MS).filter(|ms| *ms > HOUR_MS);
        let (op, ttl_ms) = match rng.number_below(9) {
            0 | 1 => (WriteOp::Set { key, value }, ttl_ms),
            2..=4 => (WriteOp::Add { key, elements: vec![value] }, ttl_ms),
            5 => (WriteOp::Enable { key }, ttl_ms),
            6 => (incr(key, [i64::MIN, -1, 0, 7, i64::MAX][rng.number_below(5) as usize]), None),
            7 => (WriteOp::Rm { key, elements: vec![value] }, None),
            _ => (del(key), None),
        };
        let ops = vec![Operation { field, ttl_ms, ..op.into() }];
        if let Err(failure) = daemon.client.write(&WriteRequest { ops, ..WriteRequest::default() }).await {
            let expected = [Kind::WrongKind, Kind::Overflow];
            assert!(expected.contains(&failure.kind), "{failure}");
        }
    }
}

/// Each round starts from the state that the previous round left,
/// so every CRDT type is restored over every other type.
#[tokio::test]
#[ignore = "slow"]
async fn every_state_survives_export_and_import_and_snapshot_and_restore() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let beta = env.start_founder("beta").await;
    let mut rng = Rng::from_env();
    for round in 0..25 {
        write_at_random(&alpha, &mut rng).await;
        let saved = comparable_cells(&alpha).await;
        // Keys that aren't in the backup file are kept, so compare only the saved keys.
        let only_saved_keys = |mut cells: Vec<Cell>| {
            cells.retain(|cell| saved.iter().any(|saved| saved.key == cell.key));
            cells
        };
        export_and_import(&env, "alpha", "beta", "--existing overwrite").await.exits(0);
        assert_eq!(only_saved_keys(comparable_cells(&beta).await), saved, "imported in round {round}");

        alpha.client.snapshot().await.unwrap();
        write_at_random(&alpha, &mut rng).await;
        env.run("-n alpha data restore latest *").await.exits(0);
        assert_eq!(only_saved_keys(comparable_cells(&alpha).await), saved, "restored in round {round}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn largest_set_and_map_survive_import_and_restore() {
    // A write to these keys takes seconds unoptimised, and times out beside the daemons of the crash test.
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let beta = env.start_founder("beta").await;
    for first in (0..SET_ELEMENTS_MAX).step_by(1_000) {
        let elements = (first..first + 1_000).map(|n| n.to_string().as_str().into()).collect();
        alpha.write(vec![WriteOp::Add { key: "hosts".into(), elements }]).await.unwrap();
    }
    let large = "\0".repeat(VALUE_BYTES_MAX);
    for n in 0..24 {
        write(&alpha, vec![map_field_op(&format!("large{n}"), set("user", &large))]).await;
    }
    let fields = (25..MAP_FIELDS_MAX).map(|n| map_field_op(&n.to_string(), incr("user", 1)));
    write(
        &alpha,
        fields.chain([with_ttl(24 * HOUR_MS, map_field_op("session", set("user", "1234")))]).collect(),
    )
    .await;
    let saved = comparable_cells(&alpha).await;

    export_and_import(&env, "alpha", "beta", "").await.exits(0);
    assert!(comparable_cells(&beta).await == saved);

    alpha.client.snapshot().await.unwrap();
    alpha.write(vec![del("user")]).await.unwrap();
    alpha.write(vec![del("hosts")]).await.unwrap();
    env.run("-n alpha data restore latest *").await.exits(0);
    assert!(comparable_cells(&alpha).await == saved);

    // A full set accepts an element only after another is removed.
    alpha.write(vec![rm("hosts", &["7"]), add("hosts", &["new"])]).await.unwrap();
    env.run("-n alpha data restore latest hosts hsots").await.exits(1).assert_stderr("matches hsots\n");
    env.run("-n alpha data restore latest hosts").await.exits(0);
    assert!(comparable_cells(&alpha).await == saved);
}

#[tokio::test]
async fn import_does_not_make_expiring_elements_permanent() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let beta = env.start_founder("beta").await;
    let ephemeral = Operation { ephemeral: true, ..add("web", &["with-its-daemon"]).into() };
    write(&alpha, vec![add("web", &["lasting"]).into(), with_ttl(3_000, add("web", &["for-3s"])), ephemeral])
        .await;
    export_and_import(&env, "alpha", "beta", "")
        .await
        .exits(1)
        .assert_stderr("skipped values written with --ephemeral: web");
    eventually("only the lasting element is left", async || {
        let web = beta.get("web").await;
        ensure(web == Ok(Content::Set { elements: vec!["lasting".into()] }), || format!("{web:?}"))
    })
    .await;
}

#[tokio::test]
async fn damaged_or_truncated_snapshot_is_refused_and_reported_by_check() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    alpha.write(vec![set("a", "1"), set("gateway", "10.0.0.1")]).await.unwrap();
    let name = alpha.client.snapshot().await.unwrap().name;
    alpha.write(vec![del("a")]).await.unwrap();
    env.run("doctor --store").await.exits(0);
    let path = alpha.data.join(format!("snapshots/{name}.jsonl"));
    let whole = std::fs::read_to_string(&path).unwrap();
    let first_line = whole.split_inclusive('\n').next().unwrap().to_owned();
    for (text, why) in [(whole.replace("10.0.0.1", "10.0.0.3"), "damaged"), (first_line, "incomplete")] {
        std::fs::write(&path, text).unwrap();
        env.run("data restore latest *").await.exits(1).assert_stderr(&format!("the file is {why}"));
        assert_eq!(alpha.get("gateway").await, Ok(register("10.0.0.1")));
        assert!(alpha.get("a").await.is_err(), "lines before the damage aren't written either");
        assert!(env.run("doctor --store").await.exits(1).out.contains(&name));
    }
}

#[tokio::test]
async fn an_export_with_a_newer_kind_is_called_newer_and_not_incomplete() {
    let env = TestEnv::new();
    let _alpha = env.start_founder("alpha").await;
    let covered = r#"{"schema":"chinwag.cell/1","key":"a","kind":"list","lines":1"#;
    let checksum = chinwag_base::Digest::of("chinwag export", covered.as_bytes());
    std::fs::write(env.path().join("newer"), format!("{covered},\"checksum\":\"{checksum:#}\"}}\n")).unwrap();
    env.run("data import newer").await.exits(2).assert_stderr("written by a newer chinwag");
}

/// Two members with a snapshot each, after the deletion of the counter `visits` and of the map `user`.
async fn pair_after_a_mistake(env: &TestEnv) -> [Daemon; 2] {
    let daemons = env.overlay(["ada", "bob"]).await;
    env.run_all("ada", &["incr visits 100", "incr user 5 --field logins", "set motto hi --wait all"]).await;
    for daemon in &daemons {
        daemon.client.snapshot().await.unwrap();
    }
    env.run_all("ada", &["del visits user motto --wait all"]).await;
    daemons
}

async fn assert_counters_are_restored(env: &TestEnv) {
    assert_eq!(env.run("-n ada get visits").await.exits(0).out.trim(), "100");
    assert_eq!(env.run("-n ada get user --field logins").await.exits(0).out.trim(), "5");
}

#[tokio::test]
async fn members_that_restore_while_they_are_apart_double_no_counter() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = pair_after_a_mistake(&env).await;
    bob.shut_down().await;
    env.run_all("ada", &["data restore latest *"]).await;
    ada.shut_down().await;
    bob.restart().await;
    env.run_all("bob", &["data restore latest *"]).await;

    ada.restart().await;
    wait_converged(&[&ada, &bob]).await;
    assert_counters_are_restored(&env).await;
    assert_eq!(env.run("-n ada keys --conflicts").await.out, "");
}

#[tokio::test]
async fn an_export_with_increments_that_this_member_lacks_skips_only_those_counters() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = pair_after_a_mistake(&env).await;
    env.run_all("ada", &["data restore latest * --wait all"]).await;
    ada.shut_down().await;
    env.run_all("bob", &["incr visits 5", "data export -o all"]).await;
    bob.shut_down().await;
    ada.restart().await;
    env.run_all("ada", &["del user"]).await;
    assert_transcript(
        &env,
        "
        $ chinwag -n ada data import all --existing overwrite
        1 key imported · 1 unchanged · 1 key incomplete[..]
        ! skipped keys with a counter: visits
        !   they may include increments that this member lacks, which would count twice
        !   try: chinwag -n ada wait && chinwag -n ada data import all --existing overwrite
        !    or: chinwag -n ada data import all --existing overwrite --counters    if no other member has such increments
        ? 1
        ",
    )
    .await;

    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    assert_eq!(env.run("-n ada get visits").await.out.trim(), "105");
    assert_eq!(env.run("-n bob get user --field logins").await.out.trim(), "5");
}

#[tokio::test]
async fn imports_at_one_moment_give_their_counter() {
    let env = TestEnv::new();
    let [ada, bob] = pair_after_a_mistake(&env).await;
    for round in 0..10 {
        let line = format!(r#"{{"key":"stock{round}","kind":"counter","count":100}}"#);
        std::fs::write(env.path().join("seed"), line).unwrap();
        let import = async |name: &str| env.run_all(name, &["data import seed --existing skip"]).await;
        tokio::join!(import("ada"), import("bob"));
        wait_converged(&[&ada, &bob]).await;
        assert_eq!(env.run(&format!("-n ada get stock{round}")).await.out.trim(), "100");
    }
}

#[tokio::test]
async fn different_imports_of_a_counter_are_a_conflict_that_a_default_loses() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = pair_after_a_mistake(&env).await;
    for count in [7, 100] {
        let line = format!(r#"{{"key":"stock","kind":"counter","count":{count}}}"#);
        std::fs::write(env.path().join(count.to_string()), line).unwrap();
    }
    bob.shut_down().await;
    env.run_all("ada", &["data import 7 --counters"]).await;
    ada.shut_down().await;
    bob.restart().await;
    env.run_all("bob", &["data import 100 --counters --existing skip", "incr stock"]).await;
    ada.restart().await;
    wait_converged(&[&ada, &bob]).await;

    for daemon in [&ada, &bob] {
        daemon.wait_for_events("conflict", 1).await;
    }
    assert_transcript(
        &env,
        "
        $ chinwag -n bob get stock
        8
        ! 2 values are in conflict: chinwag -n bob get stock --siblings
        ! To replace them with one value: printf %s [..] | chinwag -n bob data batch
        $ chinwag -n bob get stock --siblings
        VALUE[..]ORIGIN[..]WRITTEN
        \"8\"[..]ada[..]
        \"101\"[..]bob[..]
        ! To replace them with one value: printf %s [..] | chinwag -n bob data batch
        ",
    )
    .await;

    let hint = env.run("-n bob get stock").await.err;
    let (_, command) = hint.split_once("one value: ").unwrap();
    let command = command.replace("| chinwag", &format!("| {}", chinwag_harness::program().display()));
    assert!(env.command("sh").args(["-c", &command]).status().unwrap().success(), "{command}");
    let resolved = env.run("-n bob get stock").await.exits(0);
    assert_eq!([resolved.out.trim(), resolved.err.trim()], ["8", ""]);
}

#[tokio::test]
async fn members_that_are_in_sync_restore_a_counter_once() {
    let env = TestEnv::new();
    let [ada, bob] = pair_after_a_mistake(&env).await;
    for name in ["ada", "bob"] {
        env.run_all(name, &["data restore latest *"]).await;
    }
    wait_converged(&[&ada, &bob]).await;
    assert_counters_are_restored(&env).await;
}

#[tokio::test]
async fn members_that_import_one_undo_file_while_they_are_apart_double_no_counter() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = pair_after_a_mistake(&env).await;
    let listed = env.run("-n ada data snapshots --json").await.exits(0).json();
    let (_, undo) = listed["deletes"][0]["undo"].as_str().unwrap().split_once(" data ").unwrap();
    let undo = format!("data {}", undo.replace(['\'', '"'], ""));
    bob.shut_down().await;
    env.run_all("ada", &[&undo]).await;
    ada.shut_down().await;
    bob.restart().await;
    env.run_all("bob", &[&undo]).await;

    ada.restart().await;
    wait_converged(&[&ada, &bob]).await;
    assert_counters_are_restored(&env).await;
}

#[tokio::test]
async fn an_import_refuses_an_edit_that_it_would_not_carry_out() {
    let env = TestEnv::new();
    let _ada = env.start_founder("ada").await;
    env.run_all("ada", &["set maintenance on --flag", "sadd allowed bob cleo", "set theme dark"]).await;
    let theme = r#"{"key":"theme","kind":"register","value":"light"}"#;
    for (name, line) in [
        ("off", r#"{"key":"maintenance","kind":"flag","on":false}"#),
        ("emptied", r#"{"key":"allowed","kind":"set","elements":[]}"#),
        ("ttl", r#"{"key":"door/code","kind":"register","value":"1234","ttl_ms":1000}"#),
        ("edited", r#"{"key":"allowed","kind":"set","elements":["cleo"]}"#),
    ] {
        std::fs::write(env.path().join(name), format!("{theme}\n{line}\n")).unwrap();
    }
    assert_transcript(
        &env,
        "
        $ chinwag data import off --existing overwrite
        ! error: line 2: maintenance has no content
        !   an empty set or map, or a flag that is off, is a deleted key, and an import deletes no key
        !   nothing was written
        !   try: remove the line; chinwag del deletes a key
        ? 2
        $ chinwag data import emptied --existing overwrite
        ! error: line 2: allowed has no content
        !   [..]
        !   nothing was written
        !   try: [..]
        ? 2
        $ chinwag data import ttl --existing overwrite
        ! error: line 2: this is not a line of an export
        !   there is no field `ttl_ms`; there is [..]`expires_unix_ms`[..]
        ? 2
        $ chinwag get theme
        dark
        $ chinwag data import edited --existing overwrite
        2 keys imported (2 overwritten) · on 1 of 1 member after [..]
        replaced theme, which [..] wrote [..]
        replaced allowed
        undo for the overwritten values: [..]
        ! 2 lines not verified: the checksum is missing, or the line was reformatted
        $ chinwag get allowed
        cleo
        ",
    )
    .await;
}

#[tokio::test]
async fn a_daemon_with_little_memory_survives_the_import_of_a_wrong_file() {
    if !can_run("prlimit --data=400000000 true") {
        return;
    }
    let env = TestEnv::new();
    let limit = ["prlimit", "--data=400000000", "--core=0"];
    let ada = env.start_under(&limit, "ada", &["--listen", "127.0.0.1:0"], &["--init", "home"]).await;
    let path = env.path().join("wrong");
    for (start, code, expected) in [
        ("disk image", 2, "the input is not an export"),
        (r#"{"data":"#, 4, "repeat the command with --force"),
        (r#"["data","#, 4, "an export of Consul has at most"),
    ] {
        std::fs::write(&path, start).unwrap();
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        file.set_len(IMPORT_LINE_BYTES_MAX as u64 + 1).unwrap();
        env.run("data import wrong").await.exits(code).assert_stderr(expected);
    }
    assert!(ada.peak_resident_kib().is_none_or(|kib| kib < IMPORT_LINE_BYTES_MAX as u64 / 1024));
    ada.write(vec![set("k", "v")]).await.unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn a_line_above_the_limit_needs_force_except_in_the_daemons_own_files() {
    let env = TestEnv::new();
    let ada = env.start_founder("ada").await;
    // In JSON, each of these bytes takes six.
    let value = "\0".repeat(VALUE_BYTES_MAX);
    for n in 0..=IMPORT_LINE_BYTES_MAX / (6 * VALUE_BYTES_MAX) {
        write(&ada, vec![map_field_op(&n.to_string(), set("large", &value))]).await;
    }
    let name = ada.client.snapshot().await.unwrap().name;
    std::fs::copy(ada.data.join(format!("snapshots/{name}.jsonl")), env.path().join("keys")).unwrap();
    let import = |file: std::path::PathBuf, force| {
        let query = ImportQuery { existing: Existing::Skip, force, ..ImportQuery::default() };
        let client = &ada.client;
        async move { client.import(std::fs::File::open(file).unwrap(), &query).await }
    };
    assert_eq!(import(env.path().join("keys"), false).await.unwrap_err().kind, Kind::TooLarge);
    assert_eq!(import(env.path().join("keys"), true).await.unwrap().unchanged, 1);

    let own = ada.data.join("replaced-by-del-2027-01-15-093000-000001.jsonl");
    std::fs::rename(env.path().join("keys"), &own).unwrap();
    assert_eq!(import(own, false).await.unwrap().unchanged, 1);
    let restore = ImportQuery { snapshot: Some(name), existing: Existing::Skip, ..ImportQuery::default() };
    assert_eq!(ada.client.import(std::io::empty(), &restore).await.unwrap().unchanged, 1);
}

#[tokio::test]
async fn an_export_to_a_file_is_private_and_a_failed_one_keeps_the_last_backup() {
    use std::os::unix::fs::PermissionsExt as _;
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("password", "hunter2")]).await.unwrap();
    env.run("-n ada data export -o backup").await.exits(0);
    let path = env.path().join("backup");
    let backup = std::fs::read_to_string(&path).unwrap();
    assert_eq!(backup, env.run("-n ada data export").await.out);
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);

    env.run("-n ada data export nothing/* -o backup").await.exits(1);
    ada.write(vec![del("password")]).await.unwrap();
    env.run("-n ada data export -o backup").await.exits(1).assert_stderr("backup was not written");
    ada.shut_down().await;
    env.run("-n ada data export -o backup").await.exits(3);
    assert_eq!(std::fs::read_to_string(&path).unwrap(), backup);
}
