//! `chinwag lab`, and the commands that control a running lab.

use chinwag_harness::{TIMEOUT, TestEnv, ensure, eventually};
use rustix::process::{Pid, Signal, kill_process};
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
