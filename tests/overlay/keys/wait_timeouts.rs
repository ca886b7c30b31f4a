//! `--wait` with `--timeout` means the same for keys, records and files.

use chinwag_api::MemberState;
use chinwag_harness::lan::{Lan, limit_rate};
use chinwag_harness::random::random_bytes;
use chinwag_harness::{CmdOutput, Daemon, TestEnv, ensure, eventually};
use std::time::Duration;
use tokio::time::sleep;

/// Stores what [`run_writes`] needs.
async fn prepare(env: &TestEnv) {
    std::fs::write(env.path().join("film"), random_bytes(2 << 20, 1)).unwrap();
    std::fs::write(env.path().join("removed"), "text").unwrap();
    for command in ["dht put old value --wait all", "file put removed --wait all", "file rm removed"] {
        env.run(&format!("-n laptop {command}")).await.exits(0);
    }
}

/// Runs each kind of write at once.
async fn run_writes(env: &TestEnv, flags: &str) -> [CmdOutput; 5] {
    let run = async |command: &str| env.run(&format!("-n laptop {command} {flags}")).await;
    let outputs = tokio::join!(
        run("set motto hi"),
        run("dht put motto hi"),
        run("dht del old"),
        run("file put film"),
        run("file restore removed")
    );
    outputs.into()
}

async fn stop_pi(laptop: &Daemon, pi: &mut Daemon) {
    pi.shut_down().await;
    laptop.wait_for_state("pi", MemberState::Stopped).await;
}

#[tokio::test]
async fn each_write_outlasts_a_dropout() {
    let Some(lan) = Lan::new(2) else { return };
    lan.address(0, "192.168.77.1/24");
    lan.address(1, "192.168.77.2/24");
    let env = TestEnv::new();
    let pi = env.start_on(lan.command_prefix(0), "pi", None, &[]).await;
    let laptop = env.start_on(lan.command_prefix(1), "laptop", Some(&pi), &[]).await;
    prepare(&env).await;
    limit_rate(&lan.machines[1], "8mbit");

    lan.set_forwarding(1, false);
    let dropout = async {
        // A member is silent after three seconds, and the default quorum no longer waits for it.
        eventually("pi has fallen silent", async || {
            let member = laptop.member("pi").await.ok_or("no such member")?;
            ensure(member.heard_ms > Some(4_500), || format!("{member:?}"))
        })
        .await;
        lan.set_forwarding(1, true);
    };
    let (outputs, ()) = tokio::join!(run_writes(&env, "--wait all --timeout 100"), dropout);

    for output in outputs {
        let output = output.exits(0);
        assert!(output.out.contains("on 2 of 2"), "{output:?}");
    }
}

#[tokio::test]
async fn each_command_awaits_a_stopped_member_until_its_timeout() {
    let env = TestEnv::new();
    let [laptop, mut pi] = env.overlay(["laptop", "pi"]).await;
    prepare(&env).await;
    env.run("-n laptop dht put note hi --wait all").await.exits(0);
    stop_pi(&laptop, &mut pi).await;
    let restart = async {
        eventually("the write is stored", async || laptop.get("motto").await.map_err(|it| format!("{it:?}")))
            .await;
        sleep(Duration::from_secs(2)).await;
        pi.restart().await;
    };
    let (outputs, read, ()) = tokio::join!(
        run_writes(&env, "--wait 2 --timeout 100"),
        env.run("-n laptop dht get note --quorum 2 --timeout 100"),
        restart
    );
    for output in outputs {
        let output = output.exits(0);
        assert!(output.out.contains("on 2 of 2") && !output.err.contains("offline"), "{output:?}");
    }
    assert_eq!(read.exits(0).out, "hi");
}

#[tokio::test]
async fn each_write_stands_although_its_wait_has_timed_out() {
    let env = TestEnv::new();
    let [laptop, mut pi] = env.overlay(["laptop", "pi"]).await;
    prepare(&env).await;
    stop_pi(&laptop, &mut pi).await;
    let started = std::time::Instant::now();
    for output in run_writes(&env, "--wait majority --timeout 5").await {
        output.exits(1).assert_stderr("on 1 of 2");
    }
    assert!(started.elapsed() >= Duration::from_secs(5));
    env.run("-n laptop file get film -o copy").await.exits(0);
    assert_eq!(env.run("-n laptop dht get motto").await.exits(0).out, "hi");
}

#[tokio::test]
async fn an_increment_whose_daemon_stops_during_the_wait_is_not_called_refused() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    bob.kill_9();
    let stop = async {
        chinwag_harness::eventually("it is stored", async || {
            ada.get("n").await.map_err(|why| why.to_string())
        })
        .await;
        ada.terminate();
    };
    let (output, ()) = tokio::join!(env.run("-n ada incr n --wait all --timeout 60"), stop);
    output.exits(3).assert_stderr("the write may be stored");

    ada.wait_exit().await;
    ada.restart().await;
    assert_eq!(env.run("-n ada get n").await.exits(0).out, "1\n");
}

#[tokio::test]
async fn the_exit_code_is_that_of_the_write_if_only_the_printing_fails() {
    let env = TestEnv::new();
    let _ada = env.start_founder("ada").await;
    std::fs::write(env.path().join("a"), r#"{"op":"incr","key":"n","by":1}"#).unwrap();
    std::fs::write(env.path().join("b"), "b").unwrap();

    let run = async |line: &str| {
        let mut command = env.command("/bin/sh");
        command.args(["-c", &format!("\"$0\" {line} > /dev/full")]).arg(chinwag_harness::program());
        chinwag_harness::run_to_exit(command).await
    };

    for line in [
        "set k v",
        "incr n",
        "sadd s a",
        "srem s a",
        "del k",
        "data batch a",
        "dht put k v",
        "dht del k",
        "file put a b",
        "file rm a b",
        "file restore b",
        "services add web --port 80",
        "services rm web",
    ] {
        run(line).await.exits(0).assert_stderr("The write is stored, but the output cannot be written");
    }

    run("get n").await.exits(2).assert_stderr("the output cannot be written");
    env.run("file put a nothing b").await.exits(2).assert_stderr("2 of 3 files stored.");
}
