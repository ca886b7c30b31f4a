//! The questions of the morning after: what has changed, which member is off, and what went wrong.

use chinwag_api::{KeyChangesQuery, MemberState};
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{TestEnv, del, ensure, eventually, incr, set, wait_converged};
use std::time::{Duration, Instant};

#[tokio::test]
async fn history_keys_and_get_name_the_writers_after_a_restart() {
    let env = TestEnv::new();
    let [mut ada, bob] = env.overlay(["ada", "bob"]).await;
    ada.write_everywhere(vec![set("cfg/font", "mono"), incr("visits", 1), set("a*", "star")]).await;
    bob.write_everywhere(vec![del("cfg/font")]).await;
    env.run("-n bob set cfg/user --field city Oslo --wait all").await.exits(0);

    ada.shut_down().await;
    ada.restart().await;

    assert_transcript(
        &env,
        r#"
        $ chinwag -n ada history cfg/ --since yesterday
        WHEN WRITER OP KEY VALUE
        [..] ada set cfg/font "mono"
        [..] bob del cfg/font was "mono"
        [..] bob set cfg/user[city] "Oslo"
        ! Not listed: purged files, and earlier values that expire.
        $ chinwag -n ada history --member bob --limit 1
        WHEN WRITER OP KEY VALUE
        [..] bob set cfg/user[city] "Oslo"
        ! Not listed: 1 older write (see --limit); deletions by an unknown writer; purged files, and earlier values that expire.
        $ chinwag -n ada history a*
        BACK WRITTEN ORIGIN OP VALUE
        [..] ada set "star"
        $ chinwag -n ada history cfg/ --clear
        ! error: --clear needs one key, not a pattern
        ? 2
        $ chinwag -n ada get cfg/font
        ! error: no such key: cfg/font
        !   bob deleted its value [..]
        !   try: chinwag -n ada history cfg/font
        ? 1
        $ chinwag -n ada keys -l cfg/
        map cfg/user bob [..] 1 field
        "#,
    )
    .await;

    let listed = env.run("-n ada keys -l --json").await.exits(0).json();
    assert_eq!(listed["cells"][0]["siblings"][0]["origin"], "ada");

    for command in ["get cfg/font", "get cfg/font --json", "set a* x --if absent", "set a* x --if value=y"] {
        let error = env.run(&format!("-n ada {command}")).await.err;
        assert!(error.contains("error") && !error.contains("mono") && !error.contains("star"), "{error}");
    }

    env.run("-n ada history --member zoe").await.exits(1);
    env.run("-n ada history --clear").await.exits(2);
}

#[tokio::test]
async fn history_shows_who_has_removed_an_element_switched_a_flag_and_counted() {
    let env = TestEnv::new();
    let [mut ada, _bob] = env.overlay(["ada", "bob"]).await;
    for (member, line) in [
        ("ada", "sadd todo milk salt"),
        ("bob", "srem todo milk"),
        ("ada", "set dark on --flag"),
        ("bob", "set dark off --flag"),
        ("ada", "incr visits"),
        ("bob", "incr visits 5"),
    ] {
        env.run(&format!("-n {member} {line} --wait all")).await.exits(0);
    }
    ada.shut_down().await;
    ada.restart().await;

    let session = r#"
        $ chinwag -n ada history --since yesterday
        WHEN WRITER OP KEY VALUE
        [..] ada sadd todo "milk"
        [..] ada sadd todo "salt"
        [..] bob srem todo "milk"
        [..] ada enable dark
        [..] bob disable dark
        [..] ada incr visits +1 to 1
        [..] bob incr visits +5 to 6
        ! Not listed: purged files, and earlier values that expire.
        $ chinwag -n ada history todo
        BACK WRITTEN ORIGIN OP VALUE
        – [..] bob srem "milk"
        – [..] ada sadd "salt"
        – [..] ada sadd "milk""#;
    assert_transcript(&env, session).await;
}

#[tokio::test]
async fn history_lists_the_older_writes_and_files_that_have_arrived_since_a_time() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    bob.write_everywhere(vec![set("font", "mono"), set("old", "v")]).await;
    ada.shut_down().await;
    bob.wait_for_state("ada", MemberState::Stopped).await;
    bob.write(vec![set("theme", "dark"), del("font")]).await.unwrap();
    for content in ["1", "22"] {
        std::fs::write(env.path().join("notes"), content).unwrap();
        env.run("-n bob file put notes").await.exits(0);
    }
    env.run("-n bob file rm notes").await.exits(0);
    // A write counts as late after two seconds.
    tokio::time::sleep(Duration::from_millis(2_100)).await;
    let date = env.command("date").args(["-u", "+%FT%TZ"]).output().unwrap().stdout;
    let since = str::from_utf8(&date).unwrap().trim();
    ada.restart().await;
    wait_converged(&[&ada, &bob]).await;
    ada.shut_down().await;
    ada.restart().await;
    let transcript = format!(
        r#"
        $ chinwag -n ada history --since {since}
        WHEN ARRIVED WRITER OP KEY VALUE
        [..] bob set theme "dark"
        [..] bob del font was "mono"
        [..] bob file put notes 1 B
        [..] bob file put notes 2 B
        [..] bob file rm notes was 2 B
        ! Not listed: [..]
        $ chinwag -n bob history --since {since}
        ! This member knows of no such write.
        ! Not listed: [..]
        $ chinwag -n ada history notes
        WHEN WRITER OP KEY VALUE
        [..] bob file put notes 1 B
        [..] bob file put notes 2 B
        [..] bob file rm notes was 2 B
        ! Not listed: [..]
        "#
    );
    assert_transcript(&env, &transcript).await;

    // A write that arrives last counts as the newest, although it was made first.
    ada.shut_down().await;
    bob.write(vec![set("late", "v")]).await.unwrap();
    bob.shut_down().await;
    tokio::time::sleep(Duration::from_millis(2_100)).await;
    let date = env.command("date").args(["-u", "+%FT%TZ"]).output().unwrap().stdout;
    let since = str::from_utf8(&date).unwrap().trim();
    ada.restart().await;
    ada.write(vec![set("own", "v")]).await.unwrap();
    bob.restart().await;
    wait_converged(&[&ada, &bob]).await;
    let newest = env.run(&format!("-n ada history --since {since} --limit 1 --json")).await.exits(0).json();
    assert_eq!(newest["changes"][0]["key"], "late");

    let long = "x".repeat(500);
    ada.write(vec![set("long", &long)]).await.unwrap();
    for piped in ["-n ada keys -l", "-n ada history", "-n ada history long"] {
        assert!(env.run(piped).await.exits(0).out.contains(&long), "{piped}");
    }
}

#[tokio::test]
async fn a_scan_of_several_steps_counts_each_write_once_and_admits_a_cut_past() {
    let env = TestEnv::new();
    let ada = env.start_founder("ada").await;
    for (batch, value) in (0..25).flat_map(|batch| [(batch, "old"), (batch, "new")]) {
        ada.write((0..100).map(|n| set(format!("{batch}/{n}"), value)).collect()).await.unwrap();
    }
    let query = KeyChangesQuery { limit: Some(50), ..KeyChangesQuery::default() };
    let found = ada.client.key_changes(&query).await.unwrap();
    assert_eq!((found.changes.len(), found.more, found.cut), (50, 4_950, false));
    assert!(found.changes.iter().all(|it| it.key.starts_with("24/") && it.write.current));
    for n in 0..12 {
        ada.write(vec![set("busy", &n.to_string())]).await.unwrap();
    }
    assert!(ada.client.key_changes(&query).await.unwrap().cut);
}

#[tokio::test]
async fn an_offline_member_has_a_date_and_unconfirmed_writes_after_a_restart() {
    let env = TestEnv::new();
    let [mut ada, mut bob, mut cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    ada.write_everywhere(vec![set("confirmed", "v")]).await;
    bob.shut_down().await;
    cleo.shut_down().await;
    ada.wait_for_state("cleo", MemberState::Stopped).await;
    let stopped_unix_ms = ada.member("cleo").await.unwrap().last_seen_unix_ms.unwrap();
    ada.write(vec![set("lunch", "v"), set("note", "v")]).await.unwrap();
    ada.shut_down().await;
    ada.restart().await;
    bob.restart().await;
    for daemon in [&ada, &bob] {
        daemon.wait_for_state("cleo", MemberState::Stopped).await;
    }

    let member = ada.member("cleo").await.unwrap();
    assert!(
        member.last_seen_unix_ms.unwrap().abs_diff(stopped_unix_ms) < 1_000 && member.behind == Some(2),
        "{member:?}"
    );
    for (command, text) in [
        ("-n ada status", "cleo is stopped · last seen "),
        ("-n ada status", " ago · not known to have 2 writes"),
        ("-n ada explain cleo", "has not confirmed 2 writes\nKEY    WRITES\nlunch"),
        ("-n bob explain cleo --verbose", "learned that it was stopped"),
        ("-n bob logs", "bob finds that cleo shut down earlier"),
    ] {
        let output = env.run(command).await.exits(0).out;
        assert!(output.contains(text), "{command}: {output}");
    }
    bob.shut_down().await;
    ada.wait_for_state("bob", MemberState::Stopped).await;
    let doctor = env.run("-n ada doctor").await;
    assert!(!doctor.err.contains("No problems") && doctor.out.matches('✓').count() == 1, "{doctor:?}");
}

#[tokio::test]
async fn the_name_of_a_member_on_another_machine_leads_to_commands_that_work() {
    let here = TestEnv::new();
    let there = TestEnv::new();
    let [ada] = here.overlay(["ada"]).await;
    let bob = there.start_with("bob", &["--listen", "127.0.0.1:0"], &["--join", &ada.invite().await]).await;
    wait_converged(&[&ada, &bob]).await;
    let output = here
        .run("-n bob get note --json")
        .await
        .exits(3)
        .assert_stderr("get KEY --all")
        .assert_stderr("on another machine");
    for hint in serde_json::from_str::<chinwag_api::Failure>(&output.err).unwrap().tries {
        here.run(hint.strip_prefix("chinwag ").unwrap()).await.exits(0);
    }

    there.run("services add web --port 8080").await.exits(0);
    let changed = ada.wait_for_events("service.changed", 1).await;
    assert_eq!(["name", "status", "from"].map(|field| changed[0].field(field)), ["web", "passing", "bob"]);
    assert!(!here.run("logs --all").await.exits(0).out.contains("_services"));
}

#[tokio::test]
async fn the_program_alone_fits_a_terminal() {
    let overview = TestEnv::new().cli([""; 0]).await.exits(2).err;
    assert!(overview.lines().count() < 24 && overview.lines().all(|line| line.len() <= 80), "{overview}");
}

/// Checks the number of lines in the merged log since `begun`, and that they take two or three rows. At 80
/// columns, a row has 49 for the sentence.
async fn assert_lines_at_most(env: &TestEnv, begun: Instant, lines_max: usize) {
    let since_ms = begun.elapsed().as_millis() + 500;
    let log = env.run(&format!("-n alpha logs --all --since {since_ms}ms")).await.exits(0).out;
    let sentence = |line: &str| Vec::from_iter(line.split_whitespace().skip(3)).join(" ");
    let rows: usize = log.lines().map(|line| sentence(line).chars().count().div_ceil(49)).sum();
    eprintln!("{log}");
    assert!((1..=lines_max).contains(&log.lines().count()) && rows <= lines_max * 5 / 2, "{rows} rows");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_lessons_cut_takes_two_dozen_lines() {
    let env = TestEnv::new();
    let names = ["alpha", "beta", "gamma", "delta", "epsilon", "zeta", "eta"];
    let daemons = env.overlay_with(names, &["--listen", "127.0.0.1:0", "--lab"]).await;
    let pause = || tokio::time::sleep(Duration::from_secs(3));
    pause().await;
    let begun = Instant::now();
    let (left, right) = daemons.split_at(4);
    for (side, others) in [(left, right), (right, left)] {
        let mut ids = Vec::new();
        for other in others {
            ids.push(other.status().await.id);
        }
        for daemon in side {
            daemon.client.lab_cut(ids.clone()).await.unwrap();
        }
    }
    left[0].wait_for_events("member.down", right.len()).await;
    for writer in [&left[0], &left[0], &right[0]] {
        pause().await;
        writer.write(vec![incr("visits", 1), set("greeting", &writer.name)]).await.unwrap();
    }
    pause().await;
    for daemon in &daemons {
        daemon.client.lab_cut(Vec::new()).await.unwrap();
    }
    wait_converged(&daemons.each_ref()).await;
    pause().await;
    assert_lines_at_most(&env, begun, 24).await;

    // This write also resolves the conflict.
    let begun = Instant::now();
    left[1].write_everywhere(vec![set("greeting", "beta")]).await;
    right[0].wait_for_events("conflict.resolved", 1).await;
    pause().await;
    assert_lines_at_most(&env, begun, 3).await;
}

#[tokio::test]
async fn each_command_that_follows_a_daemon_says_when_it_is_back() {
    let env = TestEnv::new();
    let mut ada = env.start_founder("ada").await;
    ada.write(vec![set("vimrc", "one")]).await.unwrap();

    let mut followers = Vec::new();
    for line in ["watch vimrc --to copy", "watch --current --reconnect", "logs -f", "logs -f --all"] {
        let path = env.path().join(line);
        let file = std::fs::File::create(&path).unwrap();
        let mut command = tokio::process::Command::from(env.chinwag());
        command.args(line.split(' ')).stdout(file.try_clone().unwrap()).stderr(file).kill_on_drop(true);
        followers.push((path, command.spawn().unwrap()));
    }

    let all_print = async |text: &str| {
        for (path, _) in &followers {
            eventually(text, async || {
                let output = std::fs::read_to_string(path).unwrap();
                ensure(output.contains(text), || format!("{}: {output}", path.display()))
            })
            .await;
        }
    };
    all_print("\n").await;

    ada.shut_down().await;
    all_print("; waiting").await;

    ada.restart().await;
    all_print("the daemon is back").await;
}
