//! Patterns in commands, `del` of several keys, and the commands that undo it.

use chinwag_api::{Operation, WriteRequest};
use chinwag_base::limits::{BATCH_OPS_MAX, REPLACED_BYTES_MAX, UNDO_FILES_MAX};
use chinwag_harness::disk::Tmpfs;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{TestEnv, add, del, incr, register, set, wait_converged};
use std::cell::Cell;

/// Splits a printed command whose arguments have no spaces.
fn words(command: &str) -> Vec<&str> {
    command.split(' ').map(|word| word.trim_matches('\'').trim_matches('"')).collect()
}

/// Runs `del` with these arguments, then the undo command that it prints,
/// and checks that all keys are as before.
async fn assert_undoes(env: &TestEnv, args: &[&str]) {
    // An undo is a new write, with a new time. The width of that column changes at midnight.
    let time_or_padding = regex_lite::Regex::new(r" +((today|yesterday) \d\d:\d\d +)?").unwrap();
    let keys = async || time_or_padding.replace_all(&env.run("keys -l").await.exits(0).out, " ").into_owned();
    let before = keys().await;
    let deleted = env.cli([&["del", "--json"], args].concat()).await.exits(0).json();
    assert_ne!(keys().await, before);
    let undo = words(deleted["undo"].as_str().unwrap());
    assert_eq!(undo[..3], ["chinwag", "data", "import"]);
    env.cli(&undo[1..]).await.exits(0);
    assert_eq!(keys().await, before);
}

#[tokio::test]
async fn the_command_that_del_prints_undoes_it() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    // The delete of these keys takes several batches.
    alpha.write((0..BATCH_OPS_MAX).map(|n| set(format!("many/{n}"), "v")).collect()).await.unwrap();
    let many = (0..50).map(|n| set(format!("many/further/{n}"), "v"));
    alpha.write(many.chain([set("k", "v"), incr("n", 3), add("s", &["a", "b"])]).collect()).await.unwrap();
    for field in ["name", "city"] {
        env.cli(["set", "user", "x", "--field", field]).await.exits(0);
    }
    assert_undoes(&env, &["k"]).await;
    assert_undoes(&env, &["n", "s", "user", "absent"]).await;
    assert_undoes(&env, &["user", "--field", "city"]).await;
    assert_undoes(&env, &["n", "--kind", "counter"]).await;
    assert_undoes(&env, &["many/*", "k"]).await;
}

#[tokio::test]
async fn an_undo_restores_all_values_and_types_of_a_conflict() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let ops = [set("c/note", "a"), set("c/note", "b"), set("c/mixed", "v"), incr("c/mixed", 3)];
    let ops = ops.map(|op| Operation { concurrent: true, ..op.into() }).into();
    alpha.client.write(&WriteRequest { ops, ..WriteRequest::default() }).await.unwrap();
    assert_undoes(&env, &["c/note"]).await;
    assert_undoes(&env, &["c/*"]).await;
    let deleted = env.run("del c/mixed --kind counter --json").await.exits(0).json();
    for outcome in ["1 key imported", "0 keys imported · 1 kept"] {
        let output = env.cli(&words(deleted["undo"].as_str().unwrap())[1..]).await.exits(0);
        assert!(output.out.starts_with(outcome), "{output:?}");
    }
    let note = env.run("get c/note --json").await.exits(0).json();
    let values = note["siblings"].as_array().unwrap().iter().map(|one| one["value"].as_str().unwrap());
    assert_eq!(values.collect::<Vec<_>>(), ["b", "a"]);
    let mixed = env.run("get c/mixed").await.exits(1).out;
    assert_eq!(mixed.split_whitespace().collect::<Vec<_>>(), ["register", "\"v\"", "counter", "3"]);
}

#[tokio::test]
async fn an_undo_has_every_write_that_the_delete_has_removed() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    alpha.write(vec![incr("n", 1)]).await.unwrap();

    let is_deleted = Cell::new(false);
    let increments = Cell::new(1);
    let write = async || {
        while !is_deleted.get() {
            alpha.write(vec![incr("n", 1)]).await.unwrap();
            increments.set(increments.get() + 1);
        }
    };
    let delete = async {
        let output = env.run("del n --json").await;
        is_deleted.set(true);
        output
    };
    let ((), (), (), deleted) = tokio::join!(write(), write(), write(), delete);

    let file = std::fs::read(words(deleted.exits(0).json()["undo"].as_str().unwrap())[3]).unwrap();
    let saved = serde_json::from_slice::<serde_json::Value>(&file).unwrap()["count"].as_i64().unwrap();
    let left = env.run("get n").await.out.trim().parse::<i64>().unwrap_or(0);
    assert_eq!(saved + left, increments.get());
}

#[tokio::test]
async fn a_delete_that_fails_after_its_first_write_says_so_and_names_its_undo() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    alpha.write((0..BATCH_OPS_MAX).map(|n| set(format!("many/{n}"), "v")).collect()).await.unwrap();
    let ops = [set("mixed", "v"), incr("mixed", 3)].map(|op| Operation { concurrent: true, ..op.into() });
    alpha.client.write(&WriteRequest { ops: ops.into(), ..WriteRequest::default() }).await.unwrap();

    let failed =
        env.cli(["del", "many/*", "mixed"]).await.assert_stderr("deleted before that; 1 may be left");
    assert_eq!((failed.code != 0, env.run("keys").await.out.as_str()), (true, "mixed\n"));
    let (_, undo) = failed.err.split_once("data import ").expect(&failed.err);
    env.cli([&["data", "import"], &words(undo)[..3]].concat()).await.exits(0);
    assert_eq!(env.run("keys").await.out.lines().count(), BATCH_OPS_MAX + 1);
}

#[tokio::test]
async fn a_prefix_is_deleted_and_restored_whole_although_a_large_map_splits_its_batches() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let field = |n| Operation { field: vec![format!("f{n}")], ..set("p/0map", "v").into() };
    let fields = WriteRequest { ops: (0..900).map(field).collect(), ..WriteRequest::default() };
    alpha.client.write(&fields).await.unwrap();
    for batch in 0..2 {
        alpha.write((0..1_000).map(|n| set(format!("p/{batch}key{n}"), "v")).collect()).await.unwrap();
    }
    assert_undoes(&env, &["p/*"]).await;
}

#[tokio::test]
async fn an_undo_keeps_and_names_newer_values() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let many = (0..11).map(|n| set(format!("many/{n}"), "old"));
    alpha.write(many.chain([set("few/0", "old"), set("few/1", "old")]).collect()).await.unwrap();
    for prefix in ["many", "few"] {
        let pattern = format!("{prefix}/*");
        let newer = format!("{prefix}/0");
        let other = format!("{prefix}/1");
        let deleted = env.cli(["del", "--json", pattern.as_str()]).await.exits(0).json();
        alpha.write(vec![set(newer.clone(), "new")]).await.unwrap();
        let undo = words(deleted["undo"].as_str().unwrap());
        let out = env.cli(&undo[1..]).await.exits(0).out;
        assert!(out.contains(&format!("1 kept ({newer})")), "{out}");
        assert_eq!(env.run(&format!("get {newer}")).await.exits(0).out.trim_end(), "new");
        assert_eq!(env.run(&format!("get {other}")).await.exits(0).out.trim_end(), "old");
    }
    let listed = env.run("data snapshots").await.exits(0).assert_stderr("replaced-by-del-");
    listed.assert_stderr("2 keys: few/0, few/1\n").assert_stderr("11 keys: many/0, many/1, ");
    env.run("get few/*").await.exits(1).assert_stderr("try: chinwag keys -l few/");
    alpha.write(vec![set("two words", "v")]).await.unwrap();
    let hint = format!("try: chinwag get {}", chinwag_os::hints::quote("two words"));
    env.cli(["get", "two wordz"]).await.exits(1).assert_stderr(&hint);
}

#[tokio::test]
async fn routine_deletes_leave_the_undo_of_values_that_have_no_history() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    alpha.write(vec![add("guests", &["ann"]), incr("total", 500), set("erased", "v")]).await.unwrap();
    let mut undos = Vec::new();
    for line in ["del guests total --json", "del erased --json"] {
        undos.push(env.run(line).await.exits(0).json()["undo"].as_str().unwrap().to_owned());
    }
    env.run("history erased --clear").await.exits(0);

    for n in 0..UNDO_FILES_MAX + 10 {
        let key = format!("job/{n}");
        // Each second job is a map, whose fields have a history too.
        let field = if n % 2 == 0 { Vec::new() } else { vec!["state".to_owned()] };
        let ops = vec![Operation { field, ..set(&key, "running").into() }];
        alpha.client.write(&WriteRequest { ops, ..WriteRequest::default() }).await.unwrap();
        let ops = vec![del(key).into()];
        alpha.client.write(&WriteRequest { ops, undo: true, ..WriteRequest::default() }).await.unwrap();
    }

    let listed = env.run("data snapshots --json").await.exits(0).json();
    let older = listed["older_deletes"].as_u64().unwrap() as usize;
    assert_eq!(listed["deletes"].as_array().unwrap().len() + older, UNDO_FILES_MAX);
    for undo in undos {
        env.cli(&words(&undo)[1..]).await.exits(0);
    }
    assert_eq!(env.run("keys").await.exits(0).out, "erased\nguests\ntotal\n");
    assert_eq!(env.run("get total").await.exits(0).out.trim(), "500");
}

#[tokio::test]
async fn the_name_of_a_key_that_exists_means_only_that_key() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let keys = ["a*", r"a\*", "ab", "why?", "whys"];
    alpha.write(keys.map(|key| set(key, "v")).into()).await.unwrap();

    assert_transcript(
        &env,
        r"
        $ chinwag del 'why?' --dry-run
        why?
        ! why? is the name of a key, so it is not a pattern
        ! 1 key would be deleted
        $ chinwag del 'why?' --if value=v --no-undo
        why? deleted · on 1 of 1 member after [..]
        ! why? is the name of a key, so it is not a pattern
        ",
    )
    .await;
    env.cli(["del", "why?"]).await.exits(4).assert_stderr("why? was the name of a key");
    env.cli(["del", r"a\*"]).await.exits(0);
    assert_eq!(env.run("keys").await.out, "a*\nab\nwhys\n");
    env.cli(["del", "a*", "w*"]).await.exits(0);
    assert_eq!(env.run("keys").await.out, "ab\n");
}

#[tokio::test]
async fn a_member_with_large_undo_files_still_receives_a_state_transfer() {
    let env = TestEnv::new();
    let flags = ["--listen", "127.0.0.1:0", "--catch-up-max", "64KiB", "--checkpoint-every", "64"];
    let [alpha, mut beta] = env.overlay_with(["alpha", "beta"], &flags).await;
    beta.write_everywhere(vec![set("old", "1"), set("gone", "1")]).await;
    let ops = vec![del("old").into()];
    let deleted =
        beta.client.write(&WriteRequest { ops, undo: true, ..WriteRequest::default() }).await.unwrap();
    let file = std::fs::File::options().write(true).open(deleted.undo_file.unwrap()).unwrap();
    file.set_len(REPLACED_BYTES_MAX).unwrap();
    wait_converged(&[&alpha, &beta]).await;
    beta.kill_9();
    alpha.write(vec![del("gone")]).await.unwrap();
    for _ in 0..20 {
        alpha.write(vec![set("large", &"v".repeat(10_000))]).await.unwrap();
    }
    beta.restart().await;
    wait_converged(&[&alpha, &beta]).await;
    beta.wait_for_events("state.replaced", 1).await;
}

#[tokio::test]
async fn a_full_disk_refuses_an_undo_and_an_import_and_changes_no_key() {
    let env = TestEnv::new();
    let Some(_disk) = Tmpfs::mount(&env.data_dir("alpha"), "12m") else { return };
    let [alpha] = env.overlay(["alpha"]).await;
    alpha.write(vec![set("k", "v")]).await.unwrap();
    std::fs::write(env.path().join("line"), r#"{"key":"k","kind":"flag","on":true}"#).unwrap();
    std::fs::write(alpha.data.join("filler"), vec![0; 12 << 20]).unwrap_err();
    env.run("del k").await.exits(4).assert_stderr("nothing was deleted").assert_stderr("--no-undo");
    env.run("data import line --existing overwrite").await.exits(4).assert_stderr("nothing was written");
    assert_eq!(alpha.get("k").await, Ok(register("v")));
    env.run("data snapshots").await.exits(0).assert_stderr("no deletes are saved");
}

#[tokio::test]
async fn commands_share_one_pattern_rule_and_del_takes_no_key_for_a_prefix() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let keys = ["cfg", "cfg/a", "cfg/b", "cfg2", "why?", "whys"];
    alpha.write(keys.map(|key| set(key, "v")).into()).await.unwrap();

    assert_transcript(
        &env,
        r#"
        $ chinwag keys -l cfg/
        register cfg/a alpha [..] "v"
        register cfg/b alpha [..] "v"
        $ chinwag data export cfg/
        [..]"key":"cfg/a"[..]
        [..]"key":"cfg/b"[..]
        ! 2 keys exported
        $ chinwag data export cfg
        [..]"key":"cfg"[..]
        ! 1 key exported
        $ chinwag del cfg2 cfg/
        ! error: cfg/ is not a key, but the beginning of keys
        !   nothing was deleted: del deletes several keys only for a wildcard, as in [..]cfg/*[..]
        !   try: chinwag keys [..]cfg/*[..]
        ? 2
        $ chinwag del 'cfg/*' --if absent
        ! error: --field, --kind and --if apply to one key, not to several or to a pattern
        ? 2
        $ chinwag del 'cfg/*' cfg nothing --dry-run
        cfg
        cfg/a
        cfg/b
        ! 3 keys would be deleted
        $ chinwag del cfg 'why\?' --no-undo
        2 keys deleted · on 1 of 1 member after [..]
        $ chinwag del cfg2 ''
        ! error: a key needs at least one character
        ? 2
        $ chinwag del 'x*'
        no key matches x*
        0 keys deleted · nothing changed
        $ chinwag keys
        cfg/a
        cfg/b
        cfg2
        whys
        "#,
    )
    .await;
}

#[tokio::test]
async fn the_command_that_a_batch_prints_restores_what_it_has_deleted() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    env.run_all("ada", &["incr n 5", "sadd s a b", "set user --field city rome", "set user --field age 7"])
        .await;
    let contents = async || {
        let mut contents = Vec::new();
        for key in ["n", "s", "user"] {
            contents.push(env.run(&format!("get {key}")).await.out);
        }
        contents
    };
    let before = contents().await;

    let del_n = r#"{"op":"del","key":"n"}"#;
    let del_s = r#"{"op":"del","key":"s"}"#;
    let del_user = r#"{"op":"del","key":"user"}"#;
    let batches: [&[&str]; 4] = [
        &[r#"{"op":"set","key":"other","value":"v"}"#, del_n, del_s],
        &[r#"{"op":"incr","key":"n","by":1}"#, del_n],
        &[del_s, r#"{"op":"sadd","key":"s","elements":["c"]}"#],
        &[r#"{"op":"del","key":"user","field":["age"]}"#, del_user],
    ];
    for lines in batches {
        std::fs::write(env.path().join("batch"), lines.join("\n")).unwrap();
        let notes = env.run("data batch batch").await.exits(0).err;
        assert_ne!(contents().await, before);
        let (advice, undo) = notes.trim_end().split_once(": ").expect(&notes);
        assert_eq!(advice.contains("in place of all later ones"), undo.ends_with("overwrite"), "{notes}");
        env.cli(&words(undo)[1..]).await.exits(0);
        assert_eq!(contents().await, before, "{lines:?}");
    }
    assert_eq!(env.run("data batch batch --no-undo").await.exits(0).err, "");
}

#[tokio::test]
async fn the_command_that_dht_del_prints_restores_the_record_with_its_expiry() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let read = async || env.run("dht get motto --json").await.exits(0).json();
    env.run("dht put motto old --ttl 1h").await.exits(0);
    let end = read().await["expires_unix_ms"].as_u64().unwrap();
    let notes = env.run("dht del motto").await.exits(0).err;
    let undo = words(notes.trim_end().strip_prefix("undo: ").expect(&notes));

    env.run("dht put motto new").await.exits(0);
    env.cli(&undo[1..]).await.exits(4).assert_stderr("motto exists");
    assert_eq!(env.run("dht del motto --no-undo").await.exits(0).err, "");

    let damaged = std::fs::read_to_string(undo[3]).unwrap().replace("old", "odd");
    std::fs::write(env.path().join("damaged"), damaged).unwrap();
    env.run("dht restore damaged").await.exits(2).assert_stderr("not an intact undo file");
    env.cli(["data", "import", undo[3]]).await.exits(2).assert_stderr("chinwag dht restore ");
    env.run("set key v").await.exits(0);
    let of_key = env.run("del key --json").await.exits(0).json();
    let restored = env.cli(["dht", "restore", words(of_key["undo"].as_str().unwrap())[3]]).await;
    restored.exits(2).assert_stderr("chinwag data import ");

    env.cli(&undo[1..]).await.exits(0);
    let restored = read().await;
    assert_eq!(restored["value"], "old");
    assert!(restored["expires_unix_ms"].as_u64().unwrap().abs_diff(end) < 60_000, "{restored}");
}
