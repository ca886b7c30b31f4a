//! `chinwag doctor` reports no problem on a healthy daemon, and names each problem on a broken one.

use chinwag_api::{CheckStatus, Doctor, Finding};
use chinwag_harness::disk::Tmpfs;
use chinwag_harness::settings::libfaketime;
use chinwag_harness::{CmdOutput, TestEnv, doctor_problems, ensure, eventually, process};
use std::os::unix::fs::PermissionsExt as _;

const LOOPBACK: &str = "127.0.0.1:0";

/// Parses the output of `doctor --json`, and checks that the exit code agrees with the report.
#[track_caller]
fn parse_report(output: CmdOutput) -> Doctor {
    let report: Doctor = serde_json::from_value(output.json()).unwrap();
    assert!(output.out.starts_with(r#"{"schema":"chinwag.doctor/1","#), "{}", output.out);
    output.exits(if report.healthy { 0 } else { 1 });
    for finding in &report.findings {
        assert!(!finding.status.needs_action() || !finding.tries.is_empty(), "nothing to try: {finding:?}");
    }
    report
}

#[track_caller]
fn finding_for<'a>(report: &'a Doctor, check: &str) -> &'a Finding {
    report.findings.iter().find(|f| f.check == check).unwrap_or_else(|| panic!("no {check} in {report:#?}"))
}

#[tokio::test]
async fn healthy_daemon_has_no_problems() {
    let env = TestEnv::new();
    let [_alpha, beta] = env.overlay(["alpha", "beta"]).await;
    let found = eventually("the two are connected", async || {
        let found = parse_report(env.run("-n alpha doctor --json").await);
        let is_good =
            |check| found.findings.iter().any(|f| f.check == check && f.status == CheckStatus::Good);
        ensure(["members", "udp", "clock"].into_iter().all(is_good), || format!("{found:#?}"))?;
        Ok(found)
    })
    .await;
    assert_eq!(doctor_problems(&found), Vec::<&Finding>::new());
    assert_eq!(
        (found.name.as_deref(), &found.data),
        (Some("alpha"), &env.data_dir("alpha").canonicalize().unwrap())
    );
    for check in ["runtime", "daemon", "version", "data", "store", "key", "grant", "root", "listen", "clock"]
    {
        assert_eq!(finding_for(&found, check).status, CheckStatus::Good, "{:?}", finding_for(&found, check));
    }
    assert!(
        finding_for(&found, "udp").message.contains("beta answered within"),
        "{:?}",
        finding_for(&found, "udp")
    );
    assert!(finding_for(&found, "clock").message.contains("of beta"), "{:?}", finding_for(&found, "clock"));
    assert_eq!(finding_for(&found, "multicast").status, CheckStatus::Unknown, "mDNS is off on loopback");

    // The text format: a symbol, the check and the result, in columns.
    let output = env.run("-n alpha doctor --all").await;
    let rows: Vec<&str> = output.out.lines().filter(|line| !line.trim_start().starts_with("try: ")).collect();
    assert!(rows.len() >= 15, "{output:#?}");
    for row in &rows {
        let mut chars = row.chars();
        assert!("✓–i!✗".contains(chars.next().unwrap()) && chars.next() == Some(' '), "{row}");
        let gap: String = row.chars().skip(11).take(2).collect();
        assert_eq!(gap, "  ", "{row}");
    }

    // A suspended daemon is reported, and its data directory is still checked.
    beta.pause();
    let found = parse_report(env.run("-n beta doctor --json").await);
    beta.resume();
    let suspended =
        found.findings.iter().find(|f| f.check == "daemon" && f.status == CheckStatus::Bad).unwrap();
    assert!(
        suspended.message.contains("beta") && suspended.message.contains("does not answer"),
        "{suspended:?}"
    );
    assert_eq!(finding_for(&found, "key").status, CheckStatus::Good);
}

#[tokio::test]
async fn the_last_member_that_runs_is_healthy() {
    let env = TestEnv::new();
    let [alpha, mut beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    std::fs::write(env.path().join("plan"), "text").unwrap();
    env.run("-n alpha file put plan").await.exits(0);
    beta.kill_9();
    eventually("gamma has confirmed that beta is down", async || {
        let beta = alpha.member("beta").await.ok_or("no member")?;
        ensure(beta.state == chinwag_api::MemberState::Down && !beta.unverified, || format!("{beta:?}"))
    })
    .await;
    gamma.shut_down().await;
    alpha.wait_for_state("gamma", chinwag_api::MemberState::Stopped).await;
    env.run("-n alpha set k v").await.exits(0);

    assert!(env.run("-n alpha status").await.exits(0).out.contains("1 of 3 online"));
    assert!(env.run("-n alpha top --once").await.exits(0).out.contains("beta is down"));
    let found = parse_report(env.run("-n alpha doctor --json").await);
    assert_eq!(doctor_problems(&found), Vec::<&Finding>::new());
    for check in ["online", "down", "copies"] {
        assert_eq!(finding_for(&found, check).status, CheckStatus::Info, "{found:#?}");
    }
}

#[tokio::test]
async fn doctor_checks_the_data_directory_without_a_daemon() {
    let env = TestEnv::new();
    let found = parse_report(env.run("doctor --json").await);
    assert!(found.healthy && found.name.is_none(), "{found:#?}");
    assert_eq!(finding_for(&found, "daemon").status, CheckStatus::Unknown);

    env.init("alpha", "home").await;
    let data = env.data_dir("alpha");
    let doctor = ["doctor", "--json", "--data", data.to_str().unwrap()];
    let found = parse_report(env.cli(doctor).await);
    assert_eq!(
        doctor_problems(&found),
        [finding_for(&found, "daemon")],
        "a machine of an overlay needs a daemon"
    );
    assert!(finding_for(&found, "daemon").message.contains("offline in overlay home"), "{found:#?}");
    assert_eq!(finding_for(&found, "daemon").tries, [format!("chinwag up --data {}", data.display())]);
    assert!(finding_for(&found, "grant").message.contains("admin of home"), "{found:#?}");

    // A key file that other users can read is reported, both without and with a running daemon.
    let key = data.join("identity.key");
    let chmod = |mode| std::fs::set_permissions(&key, std::fs::Permissions::from_mode(mode)).unwrap();
    chmod(0o644);
    let output = env.cli(["doctor", "--data", data.to_str().unwrap()]).await.exits(1);
    assert!(output.out.contains("✗ key ") && output.out.contains("(mode 644)"), "{output:#?}");
    assert!(output.out.contains(&format!("try: chmod 600 {}", key.display())), "{output:#?}");
    chmod(0o600);
    let _alpha = env.start("alpha").await;
    chmod(0o644);
    let found = parse_report(env.run("doctor --json").await);
    assert_eq!(finding_for(&found, "key").status, CheckStatus::Bad);
    assert_eq!(found.name.as_deref(), Some("alpha"));
}

#[tokio::test]
async fn world_writable_runtime_directory_is_reported_and_checks_continue() {
    let env = TestEnv::new();
    env.init("alpha", "home").await;
    std::fs::set_permissions(env.runtime(), std::fs::Permissions::from_mode(0o777)).unwrap();
    let data = env.data_dir("alpha");
    let found = parse_report(env.cli(["doctor", "--json", "--data", data.to_str().unwrap()]).await);
    assert_eq!(finding_for(&found, "runtime").status, CheckStatus::Bad);
    assert_eq!(finding_for(&found, "runtime").tries, [format!("chmod 700 {}", env.runtime().display())]);
    assert_eq!(finding_for(&found, "key").status, CheckStatus::Good, "it keeps running");
}

#[tokio::test]
async fn full_and_read_only_disks_are_reported() {
    let env = TestEnv::new();
    let data = env.data_dir("alpha");
    let Some(_disk) = Tmpfs::mount(&data, "8m") else { return };
    env.init("alpha", "home").await;
    let doctor = ["doctor", "--json", "--data", data.to_str().unwrap()];
    std::fs::write(data.join("filler"), vec![0; 8 * 1024 * 1024]).unwrap_err();
    let found = parse_report(env.cli(doctor).await);
    assert_eq!(finding_for(&found, "space").status, CheckStatus::Bad, "{found:#?}");
    assert_eq!(finding_for(&found, "disk").status, CheckStatus::Bad, "{found:#?}");
    std::fs::remove_file(data.join("filler")).unwrap();
    assert_eq!(finding_for(&parse_report(env.cli(doctor).await), "disk").status, CheckStatus::Good);

    let remount = |how| process::command("mount").args(["-o", how]).arg(&data).status().unwrap();
    assert!(remount("remount,ro").success());
    let found = parse_report(env.cli(doctor).await);
    assert!(remount("remount,rw").success());
    assert!(finding_for(&found, "disk").message.contains("cannot be written: Read-only"), "{found:#?}");
    assert!(finding_for(&found, "disk").tries[0].contains("mount the disk for writing"), "{found:#?}");
}

#[tokio::test]
async fn clock_skew_is_reported_on_both_members() {
    let Some(library) = libfaketime() else { return };
    let env = TestEnv::new();
    env.init("alpha", "home").await;
    let alpha = env.start("alpha").await;
    let token = alpha.invite().await;
    // Only beta's wall clock is wrong; the protocols use monotonic time.
    let preload = format!("LD_PRELOAD={}", library.display());
    let program = ["/usr/bin/env", &preload, "FAKETIME=+2h", "FAKETIME_DONT_FAKE_MONOTONIC=1"];
    let beta = env.start_under(&program, "beta", &["--listen", LOOPBACK], &["--join", &token]).await;
    for (name, expected) in
        [("alpha", "beta's clock is 2h00m ahead of"), ("beta", "alpha's clock is 2h00m behind")]
    {
        eventually(&format!("{name} finds the other's clock"), async || {
            let found = parse_report(env.cli(["-n", name, "doctor", "--json"]).await);
            let clock = finding_for(&found, "clock");
            ensure(clock.status == CheckStatus::Bad && clock.message.contains(expected), || {
                format!("{clock:?}")
            })
        })
        .await;
    }
    drop(beta);
}
