//! Operators' tasks on the replicated state: checking the store, finding missing writes, tracing a write, and
//! evicting a lost machine.

use chinwag_api::{MemberState, TracePath};
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{TestEnv, ensure, eventually, set, wait_converged};

#[tokio::test]
async fn the_check_compact_trace_and_diff_commands_match_their_transcript() {
    let env = TestEnv::new();
    let _alpha = env.start_founder("alpha").await;

    assert_transcript(
        &env,
        r#"
        $ chinwag set greeting hello
        greeting = "hello" · on 1 of 1 member after [..]
        $ chinwag doctor --store
        ✓ rows [..] readable, with the right checksums
        ✓ log no rows are missing: 1 up to position 1
        ✓ keys 1 key and 0 pending removals match the clock, the log and the digests
        ✓ live the daemon has the same state
        ✓ records 0 records of the DHT, including 0 blobs
        ! No problems found.
        $ chinwag --json doctor --store
        {"schema":"chinwag.check/1","name":"alpha","data":"[..]/alpha","healthy":true,"store":{"log_rows":1,"cell_rows":0,"checkpoint_rows":0,"invite_rows":0,"damaged_rows":0,"cells":1,"keys":1,"notes":0,"position":1,"digest":"[..]","clock_digest":"[..]"},"records":{"rows":0,"blobs":0,"blobs_read":false,"damaged":0},"findings":[{"check":"rows","status":"good","message":"[..]","try":[]},[..]]}
        $ chinwag data compact
        the store [..]; [..]
        $ chinwag --json data compact
        {"schema":"chinwag.compacted/1","before_bytes":[..],"after_bytes":[..],"log_entries":[..],"log_for":[]}
        $ chinwag get greeting --all
        MEMBER VALUE LAST WRITE, BY alpha
        alpha "[..]" [..] written
        This is the only member.
        $ chinwag get nothing --all
        MEMBER VALUE
        alpha (no such key)
        This is the only member.
        $ chinwag set ada --field city london
        ada[city] = "london" · on 1 of 1 member after [..]
        $ chinwag get ada --field city --all
        MEMBER VALUE LAST WRITE, BY alpha
        alpha "london" [..] written
        This is the only member.
        $ chinwag --json get ada --all
        {"schema":"chinwag.answers/1","key":"ada","result":"agree","members":[[..]],"trace":{"key":"ada[city]",[..]}}
        $ chinwag explain nobody
        ! error: no member has the name or id nobody
        !   try: chinwag members
        ? 1
        "#,
    )
    .await;
}

#[tokio::test]
async fn restore_reverts_keys_to_a_snapshot() {
    let env = TestEnv::new();
    let _alpha = env.start_founder("alpha").await;

    assert_transcript(
        &env,
        r#"
        $ chinwag data snapshots
        ! no deletes are saved on this machine
        ! the undo of a delete is on the machine that made it
        ! no snapshots yet: a daemon takes its first one ten minutes after it has started
        ! to take one now: chinwag data snapshots --take
        $ chinwag data restore latest cfg/mail
        ! error: there are no snapshots yet
        !   a daemon takes its first one ten minutes after it has started
        !   try: chinwag data snapshots --take
        ? 2
        $ chinwag set cfg/mail smtp.example.org
        cfg/mail = "smtp.example.org" · on 1 of 1 member after [..]
        $ chinwag set cfg/theme light
        cfg/theme = "light" · on 1 of 1 member after [..]
        $ chinwag sadd cfg/hosts ada bob
        cfg/hosts + "ada" "bob" · 2 added, 2 elements · on 1 of 1 member after [..]
        $ chinwag set other 1
        other = "1" · on 1 of 1 member after [..]
        $ chinwag data snapshots --take
        ✓ snapshot [..] taken: 4 keys
        $ chinwag data snapshots --take
        ✓ snapshot [..] is up to date: 4 keys
        $ chinwag del cfg/mail
        cfg/mail deleted · on 1 of 1 member after [..]
        ! undo: chinwag data import [..]
        $ chinwag set cfg/theme dark
        cfg/theme = "dark" · on 1 of 1 member after [..]
        $ chinwag set cfg/new 1
        cfg/new = "1" · on 1 of 1 member after [..]
        $ chinwag del other
        other deleted · on 1 of 1 member after [..]
        ! undo: chinwag data import [..]
        $ chinwag data restore latest 'cfg/*' --dry-run
        cfg/mail: absent → "smtp.example.org"
        cfg/theme: "dark" → "light"
        2 keys would be restored from [..] · 1 unchanged
        $ chinwag data restore latest 'cfg/*'
        2 keys restored from [..] · 1 unchanged
        undo for the overwritten values: chinwag data import [..]/alpha/replaced-by-restore-[..].jsonl --existing overwrite
        $ chinwag keys
        cfg/hosts
        cfg/mail
        cfg/new
        cfg/theme
        $ chinwag get cfg/theme
        light
        $ chinwag data restore latest 'cfg/*'
        0 keys restored from [..] · 3 unchanged
        $ chinwag srem cfg/hosts bob
        cfg/hosts - "bob" · 1 removed, 1 element · on 1 of 1 member after [..]
        $ chinwag data restore latest cfg/hosts
        1 key restored from [..]
        undo for the overwritten values: [..]
        $ chinwag get cfg/hosts
        ada
        bob
        $ chinwag data restore latest 'cgf/*'
        ! error: no key in the snapshot [..] matches cgf/*
        !   try: chinwag data snapshots
        ? 1
        $ chinwag data restore 1999 '*'
        ! error: there is no snapshot 1999
        !   try: chinwag data snapshots
        ? 2
        "#,
    )
    .await;
}

/// `doctor --store` goes through the daemon if one runs, and reads the store directly otherwise.
#[tokio::test]
async fn the_check_command_finds_store_damage_with_and_without_a_daemon() {
    let env = TestEnv::new();
    let mut alpha = env.start_founder("alpha").await;
    for n in 0..50 {
        alpha.write(vec![set(format!("k{n}"), &format!("value number {n}"))]).await.unwrap();
    }
    assert!(alpha.client.check(&Default::default()).await.unwrap().healthy);
    let data = alpha.data.display().to_string();
    let by_data = env.cli(["doctor", "--store", "--data", &data, "--json"]).await.exits(0).json();
    assert_eq!(by_data["name"], "alpha", "--data selects the running daemon");
    alpha.kill_9();

    let sound = env.cli(["doctor", "--store", "--data", &data, "--json"]).await.exits(0).json();
    assert_eq!((&sound["name"], &sound["store"]["keys"]), (&serde_json::Value::Null, &50.into()));
    assert_eq!(sound["store"]["log_rows"], 50);
    let again = env.cli(["doctor", "--store", "--data", &data, "--json"]).await.exits(0).json();
    assert_eq!(again, sound, "check changes nothing");

    // Flips one bit of a value that is only in the journal.
    let store = alpha.data.join("store.journal");
    let mut bytes = std::fs::read(&store).unwrap();
    let places: Vec<usize> =
        (0..bytes.len() - 16).filter(|at| bytes[*at..].starts_with(b"value number 17")).collect();
    assert!(!places.is_empty());
    places.iter().for_each(|at| bytes[at + 14] ^= 1);
    std::fs::write(&store, bytes).unwrap();
    let output = env.cli(["doctor", "--store", "--data", &data]).await.exits(1);
    assert!(
        output.out.contains("✗ rows") && output.out.contains("position 18 of the log: the checksum is wrong")
    );
    assert!(output.out.contains(&format!("try: chinwag up --data {data}")), "{output:?}");

    alpha.restart().await;
    let after = alpha.client.check(&Default::default()).await.unwrap();
    assert!(after.healthy, "the start gives up the damaged row: {after:?}");
    let counts = after.store.unwrap();
    assert_eq!((counts.keys, counts.damaged_rows), (49, 0));

    let none = env.cli(["doctor", "--store", "--data", "/nowhere/at/all"]).await.exits(2);
    assert!(none.err.contains("there is no data directory /nowhere/at/all"), "{none:?}");
}

/// The next start would lose keys of this store, so the daemon has the last intact copy.
#[tokio::test]
#[ignore = "slow"]
async fn the_check_command_writes_the_large_store_of_a_running_daemon_anew() {
    use std::os::unix::fs::FileExt;
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    // Three times the size of the store's cache, which would hide the damage.
    for n in 0..400 {
        alpha.write(vec![set(format!("damaged/{n}"), &"v".repeat(60_000))]).await.unwrap();
    }
    env.run("-n alpha data compact").await.exits(0);
    let path = alpha.data.join("store.redb");
    let bytes = std::fs::read(&path).unwrap();
    let file = std::fs::File::options().write(true).open(&path);
    for at in (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"damaged/")) {
        file.as_ref().unwrap().write_all_at(b"\0", at as u64).unwrap();
    }
    let output = env.run("-n alpha doctor --store").await;
    assert!(output.out.contains("written it anew from memory"), "{output:?}");
    env.run("-n alpha doctor --store").await.exits(0);
    let output = env.run("-n alpha data export").await.exits(0);
    assert_eq!(output.out.lines().count(), 400);
}

/// `doctor --store` must compare disk and memory at the same commit, or they would differ under load.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn the_check_command_sees_one_consistent_commit_during_writes() {
    let env = TestEnv::new();
    let alpha = env
        .start_with("alpha", &["--listen", "127.0.0.1:0", "--checkpoint-every", "64"], &["--init", "home"])
        .await;

    let client = alpha.client.clone();
    let checker = alpha.client.clone();
    let writing = tokio::spawn(async move {
        for n in 0..600 {
            let ops = vec![set(format!("k{}", n % 40), &n.to_string()).into()];
            client.write(&chinwag_api::WriteRequest { ops, ..Default::default() }).await.unwrap();
        }
    });

    let mut checks = 0;
    let mut positions = std::collections::BTreeSet::new();
    while !writing.is_finished() {
        let check = checker.check(&Default::default()).await.unwrap();
        assert!(check.healthy, "{check:#?}");
        positions.insert(check.store.unwrap().position);
        checks += 1;
        if checks % 4 == 0 {
            checker.compact(&Default::default()).await.unwrap();
        }
    }
    writing.await.unwrap();

    assert!(checks > 3 && positions.len() > 2, "{checks} checks at {positions:?}");
    assert!(checker.check(&Default::default()).await.unwrap().healthy);
}

#[tokio::test]
#[ignore = "slow"]
async fn compact_frees_the_space_of_deleted_keys() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    let value = "v".repeat(32 * 1024);
    for n in 0..100 {
        alpha.write(vec![set(format!("k{n}"), &value)]).await.unwrap();
    }
    wait_converged(&[&alpha, &beta]).await;
    alpha.client.compact(&Default::default()).await.unwrap();
    for n in 0..100 {
        alpha.write(vec![chinwag_harness::del(format!("k{n}"))]).await.unwrap();
    }
    // The log can be truncated once beta has acknowledged all writes.
    let compacted = eventually("compaction frees the space", async || {
        let compacted = alpha.client.compact(&Default::default()).await.unwrap();
        ensure(compacted.log_entries == 0 && compacted.after_bytes < 1 << 20, || format!("{compacted:?}"))?;
        Ok(compacted)
    })
    .await;
    assert!(compacted.log_for.is_empty());
    assert!(alpha.client.check(&Default::default()).await.unwrap().healthy);

    beta.kill_9();
    alpha.write(vec![set("more", "v")]).await.unwrap();
    let output = env.cli(["-n", "alpha", "data", "compact"]).await.exits(0);
    assert!(output.out.contains("its log keeps 1 write for beta"), "{output:?}");
}

#[tokio::test]
async fn trace_follows_a_write_and_diff_lists_missing_keys() {
    let env = TestEnv::new();
    let [alpha, beta, gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    for daemon in [&alpha, &beta, &gamma] {
        daemon.wait_connected().await;
    }
    alpha.write_everywhere(vec![set("greeting", "hello")]).await;
    for daemon in [&alpha, &beta, &gamma] {
        let trace = daemon.client.trace("greeting", &[]).await.unwrap();
        let (first, rest) = trace.members.split_first().unwrap();
        assert_eq!(
            (first.name.as_str(), first.path, trace.writer.as_str()),
            ("alpha", TracePath::Local, "alpha")
        );
        assert_eq!(rest.len(), 2, "{trace:?}");
        for member in rest {
            assert!(matches!(member.path, TracePath::Pushed | TracePath::Synced), "{trace:?}");
            assert!(member.durable_unix_ms >= member.arrived_unix_ms && member.from.is_some());
        }
    }
    let output = env.cli(["-n", "beta", "get", "greeting", "--all"]).await.exits(0);
    assert!(
        output.out.contains("alpha") && output.out.contains("written") && output.out.contains("by alpha")
    );
    assert!(output.out.ends_with("All 3 members agree.\n"), "{output:?}");

    eventually("alpha knows that gamma holds the same", async || {
        let diff = alpha.client.diff("gamma").await.unwrap();
        ensure(diff.in_sync && diff.they_lack == 0, || format!("{diff:?}"))
    })
    .await;
    let output = env.cli(["-n", "alpha", "explain", "gamma"]).await.exits(0);
    assert!(output.out.contains("gamma is in sync with this daemon"), "{output:?}");
    // A paused member stays connected for some seconds.
    gamma.pause();
    alpha.write(vec![set("a", "1"), set("b", "1")]).await.unwrap();
    alpha.write(vec![set("a", "2")]).await.unwrap();
    let diff = alpha.client.diff("gamma").await.unwrap();
    let keys: Vec<(&str, u64)> = diff.keys.iter().map(|key| (key.key.as_str(), key.writes)).collect();
    assert_eq!((diff.they_lack, keys, diff.beyond_log), (3, vec![("a", 2), ("b", 1)], 0));
    let output = env.cli(["-n", "alpha", "explain", "gamma"]).await.exits(0);
    assert!(output.out.contains("gamma may be missing 3 writes"), "{output:?}");
    eventually("beta has the writes", async || {
        ensure(beta.get("a").await == Ok(chinwag_harness::register("2")), String::new)
    })
    .await;
    let output = env.run("-n alpha get a --all").await.exits(7);
    assert!(output.out.contains("gamma") && output.out.contains("does not answer"), "{output:?}");
    gamma.resume();
    wait_converged(&[&alpha, &beta, &gamma]).await;
}

#[tokio::test]
async fn down_member_is_evicted_by_name() {
    let env = TestEnv::new();
    let [alpha, beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    gamma.write_everywhere(vec![set("by", "gamma")]).await;

    gamma.kill_9();
    alpha.wait_for_state("gamma", MemberState::Down).await;
    beta.wait_for_state("gamma", MemberState::Down).await;
    alpha.write(vec![set("while", "it is away")]).await.unwrap();
    assert_eq!(env.run("-n alpha explain gamma --json").await.exits(0).json()["sync"]["they_lack"], 1);

    env.run("-n alpha evict gamma --yes").await.exits(0);
    for daemon in [&alpha, &beta] {
        eventually("gamma is no longer listed", async || {
            ensure(daemon.member("gamma").await.is_none(), || format!("{} sees it", daemon.name))
        })
        .await;
        assert_eq!(daemon.wait_for_events("member.evicted", 1).await[0].field("by"), "alpha");
        // The log is truncated once the two remaining members agree.
        eventually("the log is truncated", async || {
            let compacted = daemon.client.compact(&Default::default()).await.unwrap();
            ensure(compacted.log_entries == 0 && compacted.log_for.is_empty(), || format!("{compacted:?}"))
        })
        .await;
    }

    assert_eq!(beta.get("by").await, Ok(chinwag_harness::register("gamma")), "its writes stay");
}

/// Scripts can use `top` to print one frame of the live view; its exit code says whether all members agree.
#[tokio::test]
async fn top_exit_code_shows_convergence() {
    let env = TestEnv::new();
    env.run("top --once").await.exits(3);
    let [_alpha, _beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    let top = async |code: i32| {
        let output = env.run("-n alpha top --once").await;
        ensure(output.code == code, || format!("{output:#?}")).map(|()| output.exits(code).out)
    };
    let frame = eventually("all members converge", async || top(0).await).await;
    assert!(frame.contains("\nAll 3 members agree.\n"), "{frame}");
    gamma.kill_9();
    let summary = "\ngamma is down. Every known write has reached all 3 members.\n\
                   The other 2 agree. gamma may have written since.\n";
    let down = eventually("gamma is missed", async || {
        let frame = top(1).await?;
        ensure(frame.contains(summary), || frame.clone()).map(|()| frame)
    });
    let frame = down.await;
    assert!(frame.lines().any(|line| line.starts_with("gamma ") && line.contains(" down ")), "{frame}");
    env.run("-n alpha top").await.exits(2).assert_stderr("try: chinwag -n alpha top --once");
}
