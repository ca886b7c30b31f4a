//! The output of `chinwag lab` in a terminal.

use chinwag_harness::{TIMEOUT, TestEnv, ensure, eventually, run_to_exit};
use rustix::process::{Pid, Signal, kill_process};
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

const COLUMNS: usize = 80;
const ROWS: usize = 24;

#[tokio::test]
async fn first_screen_fits_a_terminal_and_stays_until_a_write() {
    check_first_screen(5).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn first_screen_of_a_large_lab_lists_eight_daemons() {
    let screen = check_first_screen(12).await;
    assert!(screen.contains("\n  … and 4 more\n"), "{screen}");
}

/// Runs a lab with its longest instructions: for a page, and for a program that isn't in `PATH`.
async fn check_first_screen(daemons: usize) -> String {
    let env = TestEnv::new();
    let mut command = Command::from(env.command("/bin/sh"));
    let script = format!(r#"exec "$0" lab {daemons} --web --profile wan 2>&1"#);
    command.args(["-c", &script, env!("CARGO_BIN_EXE_chinwag")]);
    command.env("PATH", env.stubs()).env("TMPDIR", env.path());
    let mut lab = command.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(lab.stdout.take().unwrap()).lines();
    let mut next_line = async || {
        let line = tokio::time::timeout(2 * TIMEOUT, lines.next_line()).await.expect("it prints a line");
        line.unwrap().expect("the lab runs")
    };

    let mut screen = String::new();
    while !screen.contains(" --lookup") {
        screen += &next_line().await;
        screen.push('\n');
        assert!(!screen.contains("error:"), "{screen}");
    }
    for text in ["✓", "http://127.0.0.1:", "export PATH=", "kill -9"] {
        assert!(screen.contains(text), "{text:?} is missing from:\n{screen}");
    }
    // The length of the line with `PATH` depends on the checkout. It has two rows, and the cursor has one.
    let others: Vec<&str> = screen.lines().filter(|line| !line.contains("export PATH=")).collect();
    assert!(others.len() + 3 <= ROWS, "{screen}");
    assert!(others.iter().all(|line| line.chars().count() <= COLUMNS), "{screen}");

    let all = format!("members={daemons}/{daemons}");
    eventually("the start is over", async || {
        let log = env.run("-n epsilon logs").await.exits(0).out;
        ensure(log.contains(&all), || log.clone())
    })
    .await;
    env.run("-n alpha set greeting hello").await.exits(0);
    let first = next_line().await;
    // On a busy machine, a suspicion may precede the write.
    assert!(first.contains(" greeting op=set ") || first.contains(" WARN "), "the log begins with: {first}");
    // A write causes the same event as a start, and now it is printed.
    while !next_line().await.contains(&all) {}

    // The tour continues: kill, write, explain, start, read, and the DHT.
    let tour = Vec::from_iter(screen.lines().skip_while(|line| !line.contains("kill -9")));
    for line in &tour {
        let run = async || {
            let mut shell = env.command("/bin/sh");
            shell.args(["-c", line]);
            let output = run_to_exit(shell).await;
            ensure(output.code == 0 && (!line.contains(" get ") || output.out == "again"), || {
                format!("{output:?}")
            })
        };
        eventually(line, run).await;
    }
    // Only the restarted daemon logs this.
    while !next_line().await.contains("record.lookup motto cause=requested") {}
    // The container's image sets this variable.
    let mut up = env.chinwag();
    up.args(tour[3].split_whitespace().skip(1)).env("CHINWAG_DATA", env.data_dir("own"));
    let again = run_to_exit(up).await.exits(0);
    assert!(again.out.contains("already"), "{again:?}");
    assert!(!env.path().join(".local/share/chinwag/config.toml").exists());

    kill_process(Pid::from_raw(lab.id().unwrap().try_into().unwrap()).unwrap(), Signal::TERM).unwrap();
    tokio::time::timeout(TIMEOUT, lab.wait()).await.expect("it ends").unwrap();
    screen
}
