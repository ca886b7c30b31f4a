//! The output of `chinwag lab` in a terminal.

use chinwag_harness::{TIMEOUT, TestEnv, ensure, eventually, program, run_to_exit};
use rustix::process::{Pid, Signal, kill_process};
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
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

#[tokio::test]
#[ignore = "slow"]
async fn on_a_terminal_the_daemons_outlast_the_tour() {
    if !chinwag_harness::settings::has_programs(&["script"]) {
        return;
    }
    let env = TestEnv::new();
    let mut command = Command::from(env.command("script"));
    command.args(["-qec", "stty cols 80 rows 24; exec chinwag lab --tour --color never", "/dev/null"]);
    command.env("TMPDIR", env.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut terminal = command.kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(terminal.stdout.take().unwrap()).lines();
    let mut read_until = async |text: &str| loop {
        let line = tokio::time::timeout(2 * TIMEOUT, lines.next_line()).await.expect("it prints a line");
        let line = line.unwrap().expect("the lab runs");
        eprintln!("{line}");
        assert!(line.chars().count() <= COLUMNS);
        if line.contains(text) {
            break;
        }
    };
    read_until("Next, in another terminal").await;
    assert_eq!(env.run("-n beta get lunch").await.exits(0).out, "tacos");
    env.run("lab cut beta").await.exits(0);
    read_until("member.suspect").await;

    let mut keyboard = terminal.stdin.take().unwrap();
    keyboard.write_all(b"\x03").await.unwrap();
    assert!(tokio::time::timeout(TIMEOUT, terminal.wait()).await.expect("Ctrl-C ends it").unwrap().success());
}

/// Runs a lab with its longest instructions: for a page, and for a program that isn't in `PATH`.
async fn check_first_screen(daemons: usize) -> String {
    let env = TestEnv::new();
    let mut command = Command::from(env.command("/bin/sh"));
    let script = format!(r#"exec "$0" lab {daemons} --web --profile wan 2>&1"#);
    command.args(["-c", &script]).arg(program());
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
    for text in ["✓", "http://127.0.0.1:", "export PATH=", "lab cut"] {
        assert!(screen.contains(text), "{text:?} is missing from:\n{screen}");
    }
    // The length of the line with `PATH` depends on the checkout. It has two rows, and the cursor has one.
    let others: Vec<&str> = screen.lines().filter(|line| !line.contains("export PATH=")).collect();
    assert!(others.len() + 3 <= ROWS, "{screen}");
    assert!(others.iter().all(|line| line.chars().count() <= COLUMNS), "{screen}");

    let all = format!("all {daemons} members agree");
    eventually("the start is over", async || {
        let log = env.run("-n epsilon logs").await.exits(0).out;
        ensure(log.contains(&all), || log.clone())
    })
    .await;
    env.run("-n alpha set greeting hello").await.exits(0);
    let first = next_line().await;
    // On a busy machine, a suspicion may precede the write.
    assert!(
        first.contains(" alpha sets greeting") || first.contains(" member.suspect "),
        "the log begins with: {first}"
    );
    // A write causes the same event as a start, and now it is printed.
    while !next_line().await.contains(&all) {}

    // The other suggestions: a cut, a write on each side, the heal, a read, and the DHT.
    for line in screen.lines().skip_while(|line| !line.contains("lab cut")) {
        let run = async || {
            let mut shell = env.command("/bin/sh");
            shell.args(["-c", line]);
            let output = run_to_exit(shell).await;
            let has_both = output.out.contains("bonjour") && output.out.contains("hola");
            ensure(output.code == 0 && (!line.contains(" get ") || has_both), || format!("{output:?}"))
        };
        eventually(line, run).await;
    }

    let pid = env.run("-n beta --json status").await.json()["pid"].as_i64().unwrap();
    kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap(), Signal::KILL).unwrap();
    while !next_line().await.contains("To start it: chinwag -n beta up") {}
    env.run("-n beta up").await.exits(0);
    env.run("-n beta dht find restarted --lookup").await;
    // Only the restarted daemon logs this.
    while !next_line().await.contains("beta looks up the DHT record restarted") {}
    // The container's image sets this variable.
    let mut up = env.chinwag();
    up.args(["-n", "beta", "up"]).env("CHINWAG_DATA", env.data_dir("own"));
    let again = run_to_exit(up).await.exits(0);
    assert!(again.out.contains("already"), "{again:?}");
    assert!(!env.path().join(".local/share/chinwag/config.toml").exists());

    kill_process(Pid::from_raw(lab.id().unwrap().try_into().unwrap()).unwrap(), Signal::TERM).unwrap();
    tokio::time::timeout(TIMEOUT, lab.wait()).await.expect("it ends").unwrap();
    screen
}
