//! `chinwag lab`, and the commands that control a running lab.

use chinwag_harness::book::{BookPage, matches};
use chinwag_harness::{TIMEOUT, TestEnv, ensure, eventually, repository};
use regex_lite::Regex;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

#[tokio::test]
async fn lab_check_succeeds() {
    let env = TestEnv::new();
    let output = env.run("lab 3 --check").await;
    eprintln!("{}", output.out);
    output.exits(0);
}

/// Runs the README's first command. Each step of the tour has a timeout, so the test needs none.
#[tokio::test]
async fn the_tour_shows_each_algorithm_as_the_readme_says() {
    let readme = BookPage::read(&repository().join("README.md"));
    let excerpt = &readme.blocks[0].steps;
    assert_eq!(excerpt[0].input.as_deref(), Some("cargo lab --tour"));

    let env = TestEnv::new();
    let mut command = Command::from(env.chinwag());
    command.args(["lab", "--tour"]).env("TMPDIR", env.path()).env("PATH", env.stubs());
    command.env("RUST_LOG", "trace").env("CHINWAG_LOG", "error").env("CHINWAG_OVERLAY", "elsewhere");
    let output = command.kill_on_drop(true).output().await.unwrap();
    let tour = String::from_utf8(output.stdout).unwrap();
    eprintln!("{tour}{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && output.stderr.is_empty());
    assert!(!tour.contains("DEBUG") && !tour.contains("TRACE"));
    assert_eq!(tour.lines().find(|line| line.chars().count() > 80), None);

    let steps = Vec::from_iter(tour.split("\n── "));
    for (step, algorithm, evidence) in [
        (2, "SWIM", "hear from gamma again"),
        (2, "phi-accrual", "declare gamma down"),
        (4, "anti-entropy", "by anti-entropy"),
        (4, "CRDTs", "concurrent values of lunch: gamma's is shown, and alpha's is kept too"),
        (4, "CRDTs", "\nbeta    5 "),
        (4, "CRDTs", "All 3 members agree."),
        (6, "Kademlia", "2^"),
        (7, "matrix clock", "alpha's write to trip has reached all 3 members"),
        (8, "mail", "write to trip by mail"),
    ] {
        let (title, body) = steps[step].split_once('\n').unwrap();
        // A sentence may continue in the next row.
        let words = Vec::from_iter(body.split_whitespace()).join(" ");
        assert!(
            title.contains(algorithm) && (body.contains(evidence) || words.contains(evidence)),
            "{algorithm}"
        );
    }
    let suspect = Regex::new(r"· (\d)\.\d suspect").unwrap();
    let phis = BTreeSet::from_iter(suspect.captures_iter(steps[2]).map(|found| found[1].to_owned()));
    assert!(phis.len() >= 3, "phi does not climb: {phis:?}");

    // The rows of phi and the order of log lines differ between runs, and a busy machine adds lines.
    let varies = Regex::new(r"^(\d\d:| +\d+\.\d s |    |…)").unwrap();
    let mut expected = Vec::new();
    for (number, step) in excerpt.iter().enumerate() {
        let command = step.input.as_ref().filter(|_| number > 0).map(|input| format!("$ {input}"));
        expected.extend(command.into_iter().chain(step.output.clone()));
    }
    let mut lines = tour.lines();
    for line in expected.into_iter().filter(|line| !varies.is_match(line)) {
        let line = [line];
        assert!(lines.any(|printed| matches(&line, &[printed.to_owned()])), "the tour lacks {line:?}");
    }
}

#[tokio::test]
async fn an_interrupted_tour_does_not_report_success() {
    let env = TestEnv::new();
    assert_eq!(interrupt(start(&env, "lab --tour").await).await, Some(130));
    env.run("lab 5 --tour").await.exits(2).assert_stderr("exactly three daemons");
    env.run("--json lab --tour").await.exits(2).assert_stderr("only text");
}

/// Starts a lab, and waits for its first line.
async fn start(env: &TestEnv, line: &str) -> Child {
    let mut command = Command::from(env.chinwag());
    command.args(line.split(' ')).env("TMPDIR", env.path());
    let mut lab = command.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(lab.stdout.as_mut().unwrap()).lines();
    tokio::time::timeout(2 * TIMEOUT, lines.next_line()).await.unwrap().unwrap().expect("the lab starts");
    lab
}

/// Sends Ctrl-C, and returns the exit code.
async fn interrupt(mut lab: Child) -> Option<i32> {
    kill_process(Pid::from_raw(lab.id().unwrap().try_into().unwrap()).unwrap(), Signal::INT).unwrap();
    tokio::time::timeout(TIMEOUT, lab.wait()).await.unwrap().unwrap().code()
}

#[tokio::test]
async fn a_cut_outlasts_restarts_on_both_sides_until_it_is_healed() {
    let env = TestEnv::new();
    env.run("lab heal").await.exits(3).assert_stderr("no lab is running");
    let lab = start(&env, "lab 2 --json").await;
    env.run("lab cut bob").await.assert_stderr("the lab has no member bob\n  it has alpha and beta");
    env.run("lab cut alpha beta").await.exits(2).assert_stderr("members on both sides");

    assert_eq!(env.run("lab cut beta").await.exits(0).out, "✓ beta is cut off from alpha\n");
    env.run("-n beta restart").await.exits(0);
    env.run("-n alpha down").await.exits(0);
    env.run("-n alpha up").await.exits(0);
    assert_ne!(env.run("-n alpha incr visits --wait all --timeout 1s").await.code, 0);
    env.run("-n beta get visits").await.exits(1);

    assert_eq!(env.run("lab heal").await.exits(0).out, "✓ beta is no longer cut off from alpha\n");
    eventually("the write arrives", async || {
        let output = env.run("-n beta get visits").await;
        ensure(output.out == "1\n", || format!("{output:?}"))
    })
    .await;
    assert_eq!(env.run("lab heal").await.exits(0).out, "✓ the lab has no cut\n");
    interrupt(lab).await;
}

#[tokio::test]
async fn a_name_selects_one_of_two_labs() {
    let env = TestEnv::new();
    let labs = [start(&env, "lab 2 --json").await, start(&env, "lab 2 --json").await];
    env.run("lab cut beta").await.exits(0);
    assert_eq!(env.run("--json lab cut beta-2").await.exits(0).json()["cut"][0], "beta-2");
    env.run("lab heal").await.exits(2).assert_stderr("chinwag -n alpha-2 lab heal");
    assert!(env.run("-n alpha-2 lab heal").await.exits(0).out.starts_with("✓ beta-2 is no longer"));
    assert!(env.run("lab heal").await.exits(0).out.starts_with("✓ beta is no longer"));
    for lab in labs {
        interrupt(lab).await;
    }
}

#[tokio::test]
async fn the_lab_follows_a_daemon_that_is_renamed_during_a_cut() {
    let env = TestEnv::new();
    let lab = start(&env, "lab 2 --json").await;
    for command in ["lab cut beta", "-n beta config set name bob", "-n beta restart"] {
        env.run(command).await.exits(0);
    }
    assert_eq!(env.run("lab heal").await.exits(0).out, "✓ bob is no longer cut off from alpha\n");
    assert_eq!(env.run("lab cut bob").await.exits(0).out, "✓ bob is cut off from alpha\n");
    for command in ["-n bob down", "-n bob up", "lab heal", "-n bob incr visits --wait 2 --timeout 1m"] {
        env.run(command).await.exits(0);
    }
    interrupt(lab).await;
}

#[tokio::test]
async fn the_start_of_a_killed_daemon_is_logged_even_as_the_first_event() {
    let env = TestEnv::new();
    let mut command = Command::from(env.chinwag());
    // With a page, the lab outlasts its only daemon.
    command.args(["lab", "1", "--web", "--json"]).env("TMPDIR", env.path());
    let mut lab = command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    BufReader::new(lab.stdout.as_mut().unwrap()).lines().next_line().await.unwrap().expect("the lab starts");
    let mut log = BufReader::new(lab.stderr.take().unwrap()).lines();
    let mut next_line =
        async || tokio::time::timeout(TIMEOUT, log.next_line()).await.unwrap().unwrap().unwrap();

    let pid = env.run("-n alpha --json status").await.json()["pid"].as_i64().unwrap();
    kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap(), Signal::KILL).unwrap();
    while !next_line().await.contains("alpha has ended") {}
    env.run("-n alpha up").await.exits(0);
    while !next_line().await.contains("daemon.started") {}
    interrupt(lab).await;
}
