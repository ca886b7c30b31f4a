//! `chinwag history` and `get --back`.

use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, set, wait_converged};

fn has_on_disk(daemon: &Daemon, text: &str) -> bool {
    String::from_utf8_lossy(&std::fs::read(daemon.data.join("past")).unwrap_or_default()).contains(text)
}

#[tokio::test]
async fn each_member_prints_an_overwritten_value_also_after_a_restart() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    ada.write_everywhere(vec![set("notes", "buy milk\n")]).await;
    bob.write_everywhere(vec![set("notes", "")]).await;
    ada.shut_down().await;
    eventually("bob has saved it", async || ensure(has_on_disk(&bob, "milk"), String::new)).await;
    bob.kill_9();
    for daemon in [&mut ada, &mut bob] {
        daemon.restart().await;
        assert_eq!(
            env.run(&format!("-n {} get notes --back 1", daemon.name)).await.exits(0).out,
            "buy milk\n"
        );
    }
    wait_converged(&[&ada, &bob]).await;
    env.run("-n ada del notes --wait all").await.exits(0);
    let session = r#"
        $ chinwag -n bob history notes
        BACK WRITTEN ORIGIN OP VALUE
        – [..] ada del
        1 [..] bob set ""
        2 [..] ada set "buy milk\n"
        $ chinwag -n bob get notes --back 2 -o old
        ! wrote old 9 B from ada
        $ chinwag -n bob get notes --back 0
        ! error: notes has no value 0 back on this member
        ! try: chinwag -n bob history notes
        ? 1
        $ chinwag -n bob history notes --clear
        ✓ erased 2 earlier values of notes
        ! Other members keep theirs, and so do snapshots and undo files.
        $ chinwag -n bob history notes
        ! error: no such key: notes
        ! this member has no earlier value of it either; another member may have one
        ? 1"#;
    assert_transcript(&env, session).await;
    assert!(!has_on_disk(&bob, "milk") && has_on_disk(&ada, "milk"));

    env.run("-n ada leave").await.exits(0);
    ada.wait_exit().await;
    assert!(!has_on_disk(&ada, "milk"));
}

#[tokio::test]
async fn fields_and_counters_have_a_past_and_leases_have_none() {
    let env = TestEnv::new();
    let _ada = env.overlay(["ada"]).await;
    for line in [
        "set user --field city Oslo",
        "set user --field city Rome",
        "del user",
        "incr visits",
        "set lock one --ttl 1h",
        "set lock two --ephemeral",
        "set lock three",
    ] {
        env.run(line).await.exits(0);
    }

    let session = r#"
        $ chinwag history user
        ! error: no such key: user
        ! its fields have earlier values
        ! try: chinwag history user --field city
        ? 1
        $ chinwag get user --field city --back 2
        Oslo
        $ chinwag history visits
        BACK WRITTEN ORIGIN OP VALUE
        – [..] ada incr +1 to 1
        $ chinwag history lock
        BACK WRITTEN ORIGIN OP VALUE
        0 [..] ada set "three"
        $ chinwag history user --clear --json
        {"schema":"chinwag.past_cleared/1","values":2}"#;
    assert_transcript(&env, session).await;
}

#[tokio::test]
async fn values_in_conflict_and_those_that_a_state_transfer_replaces_are_listed() {
    let env = TestEnv::new();
    let flags = ["--listen", "127.0.0.1:0", "--catch-up-max", "64KiB", "--checkpoint-every", "64"];
    let [mut ada, mut bob] = env.overlay_with(["ada", "bob"], &flags).await;
    ada.write_everywhere(vec![set("note", "base"), set("plan", "old")]).await;
    env.run_all("ada", &["set gone first", "del gone --wait all"]).await;

    bob.shut_down().await;
    env.run_all("ada", &["set plan skipped", "set gone skipped", "del gone"]).await;
    ada.write(vec![set("note", "by ada"), set("plan", "new")]).await.unwrap();
    for n in 0..30 {
        ada.write(vec![set("large", &n.to_string().repeat(10_000))]).await.unwrap();
    }
    env.run("-n ada data compact").await.exits(0);
    ada.shut_down().await;

    bob.restart().await;
    bob.write(vec![set("note", "by bob")]).await.unwrap();
    ada.restart().await;
    bob.wait_for_events("transfer.done", 1).await;
    wait_converged(&[&ada, &bob]).await;

    let session = r#"
        $ chinwag -n bob history note
        BACK WRITTEN ORIGIN OP VALUE
        0 [..] bob set "by bob" (in conflict)
        1 [..] ada set "by ada" (in conflict)
        – – – gap (values may be missing here)
        – [..] ada set "base"
        $ chinwag -n bob history plan
        BACK WRITTEN ORIGIN OP VALUE
        0 [..] ada set "new"
        – – – gap (values may be missing here)
        – [..] ada set "old" (until a state transfer)
        ! A state transfer skips the writes that this member has missed, so they aren't listed.
        $ chinwag -n bob set note both
        [..]
        ! ! this ends a conflict of note, and replaces 2 concurrent values:
        ! "by bob" from bob, [..]
        ! "by ada" from ada, [..]
        ! To see them: chinwag -n bob history note and then: chinwag -n bob get note --back N
        $ chinwag -n bob history note
        BACK WRITTEN ORIGIN OP VALUE
        0 [..] bob set "both"
        1 [..] bob set "by bob" (was in conflict)
        2 [..] ada set "by ada" (was in conflict)
        – – – gap (values may be missing here)
        – [..] ada set "base""#;
    assert_transcript(&env, session).await;
    for key in ["plan", "gone"] {
        env.run(&format!("-n bob get {key} --back 1")).await.exits(1).assert_stderr("has a gap");
        assert_eq!(env.run(&format!("-n ada get {key} --back 1")).await.exits(0).out, "skipped");
    }
}

#[tokio::test]
async fn the_setting_and_another_overlay_end_the_past() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let overwrite = async |ada: &Daemon| {
        for value in ["secret", "new"] {
            ada.write(vec![set("pin", value)]).await.unwrap();
        }
    };
    overwrite(&ada).await;
    ada.shut_down().await;
    std::fs::remove_file(ada.data.join("overlay.toml")).unwrap();
    env.init("ada", "work").await;
    ada.restart().await;
    env.run("history pin").await.exits(1);

    overwrite(&ada).await;
    env.run("config set past off").await.exits(0);
    ada.shut_down().await;
    assert!(has_on_disk(&ada, "secret"));
    ada.restart().await;
    overwrite(&ada).await;
    assert!(!env.run("history pin").await.exits(0).assert_stderr("`past` is off").out.contains("secret"));
    ada.shut_down().await;
    assert!(!ada.data.join("past").exists());
}

#[tokio::test]
async fn a_newcomer_shows_nothing_from_before_its_join() {
    let env = TestEnv::new();
    let [mut ada, mut bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    // The log keeps these writes for Bob. Cleo's arrive only after the guest's first sync.
    bob.shut_down().await;
    env.run_all("ada", &["set bank/pin the-secret", "del bank/pin"]).await;
    ada.shut_down().await;
    env.run_all("cleo", &["set bank/pin the-secret", "del bank/pin"]).await;
    cleo.shut_down().await;
    ada.restart().await;
    let _guest =
        env.start_with("guest", &["--listen", "127.0.0.1:0"], &["--join", &ada.invite().await]).await;
    env.run_all("guest", &["wait --online"]).await;
    cleo.restart().await;
    env.run_all("ada", &["set later one --wait 3 --timeout 30s", "set later two --wait 3"]).await;
    env.run_all("guest", &["wait --online", "get later --back 1"]).await;
    env.run("-n guest history bank/pin").await.exits(1);
    for member in ["guest", "cleo"] {
        let log = env.run(&format!("-n guest logs --member {member}")).await.exits(0).out;
        assert!(!log.is_empty() && !log.contains("bank/pin"), "{log}");
    }
}

#[tokio::test]
async fn a_join_time_that_is_too_late_hides_no_write_of_a_known_member() {
    let env = TestEnv::new();
    let [_ada, mut bob] = env.overlay(["ada", "bob"]).await;
    env.run_all("ada", &["set note one --wait all"]).await;
    env.run_all("bob", &["wait"]).await;
    bob.shut_down().await;
    env.run_all("ada", &["set note two", "set note three"]).await;
    let now = std::time::UNIX_EPOCH.elapsed().unwrap();
    std::fs::write(bob.data.join("joined"), now.as_millis().to_string()).unwrap();
    bob.restart().await;
    env.run_all("bob", &["wait"]).await;
    assert_eq!(env.run("-n bob get note --back 1").await.exits(0).out.trim(), "two");
}

#[tokio::test]
async fn a_value_with_a_ttl_leaves_a_gap_that_back_does_not_cross() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    env.run_all("ada", &["set k monday", "set k tuesday --ttl 1h"]).await;
    assert_eq!(env.run("get k --back 1").await.exits(0).out, "monday");
    env.run_all("ada", &["set k wednesday", "set k thursday", "set brief one", "set brief two --ttl 1s"])
        .await;
    eventually("it has expired", async || ensure(ada.get("brief").await.is_err(), String::new)).await;

    let session = r#"
        $ chinwag history k
        BACK WRITTEN ORIGIN OP VALUE
        0 [..] ada set "thursday"
        1 [..] ada set "wednesday"
        – – – gap (values may be missing here)
        – [..] ada set "monday"
        $ chinwag get k --back 2
        ! error: k has no value 2 back on this member
        ! its history has a gap: the older values that it lists may be further back
        ! try: chinwag history k
        ? 1"#;
    for _ in ["before a restart", "after it"] {
        assert_transcript(&env, session).await;
        env.run("get k --back 3").await.exits(1);
        env.run("get brief --back 1").await.exits(1).assert_stderr("has a gap");
        ada.shut_down().await;
        ada.restart().await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn after_a_bulk_write_back_prints_the_last_value_or_fails() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    // Together these values exceed the room, so the bulk write drops some of its own.
    let keys = Vec::from_iter((0..160).map(|n| format!("host/{n}")));
    let tuesday = format!("tuesday{}", " ".repeat(60_000));
    for value in ["monday", &tuesday, "mistake"] {
        for batch in keys.chunks(8) {
            ada.write(batch.iter().map(|key| set(key, value)).collect()).await.unwrap();
        }
    }
    let mut kept = 0;
    for key in &keys {
        if let Some(write) = ada.client.past(key, &[]).await.unwrap().back(1) {
            assert!(write.what.value().unwrap().as_bytes() == tuesday.as_bytes(), "{key}");
            kept += 1;
        }
    }
    assert!((1..keys.len()).contains(&kept), "{kept}");
}

#[tokio::test]
async fn a_restart_leaves_no_gap_unless_the_file_has_lost_its_end() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    env.run_all("ada", &["set k a", "set k b", "set gone a", "del gone", "incr visits"]).await;
    for _ in 0..2 {
        ada.shut_down().await;
        ada.restart().await;
        env.run_all("ada", &["get k --back 1", "get gone --back 1"]).await;
    }

    let saved = std::fs::read(ada.data.join("past")).unwrap();
    env.run_all("ada", &["set k c", "set gone b", "del gone"]).await;
    ada.kill_9();
    std::fs::write(ada.data.join("past"), saved).unwrap();
    ada.restart().await;
    for key in ["k", "gone"] {
        env.run(&format!("get {key} --back 1")).await.exits(1).assert_stderr("has a gap");
    }
}
