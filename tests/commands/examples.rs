//! The examples work.

use chinwag_harness::process;
use chinwag_harness::settings::skip;
use regex_lite::Regex;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

const EXAMPLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The command that runs an example; `None` if it isn't built.
fn command(name: &str) -> Option<Command> {
    // Examples are next to the binaries. Cargo builds them for `cargo test`, but not for `--test commands`.
    let program = chinwag_harness::program().with_file_name("examples").join(name);
    let program = program.with_extension(std::env::consts::EXE_EXTENSION);
    if !program.exists() {
        skip(&format!("{} is not built", program.display()));
        return None;
    }
    let mut example = Command::from(process::command(&program));
    example.stdin(Stdio::null()).kill_on_drop(true);
    Some(example)
}

/// Runs an example and returns its output; `None` if it isn't built.
async fn run(name: &str) -> Option<Vec<String>> {
    Some(output_of(name, command(name)?).await)
}

async fn output_of(name: &str, mut example: Command) -> Vec<String> {
    let output = tokio::time::timeout(EXAMPLE_TIMEOUT, example.output()).await;
    let output = output.unwrap_or_else(|_| panic!("{name} runs for longer than a minute")).unwrap();
    let out = String::from_utf8_lossy_owned(output.stdout);
    assert!(output.status.success(), "{name}: {out}{}", String::from_utf8_lossy(&output.stderr));
    eprintln!("{name}:\n{out}");
    out.lines().map(str::to_owned).collect()
}

#[tokio::test]
async fn embed_example_runs_two_members_in_one_program() {
    let Some(lines) = run("embed").await else { return };
    assert!(lines[0].starts_with("greeting is on 2 of 2 members after "), "{lines:?}");
    assert_eq!(
        lines[1..],
        [
            r#"bob reads "hello""#,
            "ada counts 2 visits",
            r#"the keys are ["greeting", "visits"]"#,
            "ada sees that bob is offline"
        ]
    );
}

#[tokio::test]
async fn logs_example_prints_typed_fields_and_tells_the_nodes_apart() {
    let Some(lines) = run("logs").await else { return };

    // The subscriber quotes strings, and no numbers.
    for pattern in [
        r#"INFO node\{name="ada"\}: chinwag::membership: member.joined name="bob" "#,
        r#"INFO node\{name="ada"\}: chinwag::gossip: write.local key="greeting" op="set"$"#,
        r#"INFO node\{name="bob"\}: chinwag::gossip: write.received key="greeting" .* delay_ms=\d+"#,
    ] {
        let pattern = Regex::new(pattern).unwrap();
        assert!(lines.iter().any(|line| pattern.is_match(line)), "no line matches {pattern}");
    }
}

#[tokio::test]
async fn logs_example_shows_only_the_area_that_rust_log_names() {
    let Some(mut example) = command("logs") else { return };
    example.env("RUST_LOG", "chinwag::net=debug");
    let lines = output_of("logs", example).await;

    // The first is an event of the table, and the second a `debug!` in the task of the transport.
    assert!(lines.iter().any(|line| line.contains("connection.opened")));
    assert!(lines.iter().any(|line| line.contains("identified")));
    let start = Regex::new(r#"^\S+ +[A-Z]+ node\{name="(ada|bob)"\}: chinwag::net: "#).unwrap();
    for line in &lines {
        assert!(start.is_match(line), "{line}");
    }
}

/// An example that runs one member until the test ends it.
struct Running {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Running {
    fn start(name: &str, data: &Path, args: &[&str]) -> Option<Running> {
        std::fs::create_dir(data).unwrap();
        std::fs::write(data.join("config.toml"), "listen = [\"127.0.0.1:0\"]\n").unwrap();
        let mut example = command(name)?;
        let mut child =
            example.arg(data).args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        Some(Running { lines: BufReader::new(child.stdout.take().unwrap()).lines(), child })
    }

    async fn send(&mut self, line: &str) {
        self.child.stdin.as_mut().unwrap().write_all(format!("{line}\n").as_bytes()).await.unwrap();
    }

    /// The invite in the first line of an overlay's creator.
    async fn invite(&mut self) -> String {
        self.line().await.trim_end_matches(')').rsplit(' ').next().unwrap().to_owned()
    }

    async fn wait_for_line(&mut self, expected: &str) {
        while self.line().await != expected {}
    }

    async fn line(&mut self) -> String {
        tokio::time::timeout(EXAMPLE_TIMEOUT, self.lines.next_line()).await.unwrap().unwrap().unwrap()
    }
}

#[tokio::test]
async fn chat_example_shows_the_history_and_keeps_concurrent_messages() {
    let dir = tempfile::tempdir().unwrap();
    let Some(mut ada) = Running::start("chat", &dir.path().join("ada"), &[]) else { return };
    let invite = ada.invite().await;
    ada.send("is anybody here?").await;
    assert_eq!(ada.line().await, "ada: is anybody here?");

    let mut bob = Running::start("chat", &dir.path().join("bob"), &[&invite]).unwrap();
    assert_eq!(bob.line().await, "ada: is anybody here?");
    tokio::join!(ada.send("lunch?"), bob.send("lunch?"));
    for chat in [&mut ada, &mut bob] {
        let mut lines = [chat.line().await, chat.line().await];
        lines.sort();
        assert_eq!(lines, ["ada: lunch?", "bob: lunch?"]);
    }
    for mut chat in [ada, bob] {
        // Waiting closes standard input, which ends the chat.
        assert!(tokio::time::timeout(EXAMPLE_TIMEOUT, chat.child.wait()).await.unwrap().unwrap().success());
    }
}

#[tokio::test]
async fn presence_entry_disappears_with_its_process() {
    let dir = tempfile::tempdir().unwrap();
    let start = |name: &str, args: &[&str]| Running::start("presence", &dir.path().join(name), args);
    let Some(mut ada) = start("ada", &["a:1"]) else { return };
    let invite = ada.invite().await;
    assert_eq!(ada.line().await, "online: ada at a:1");
    let mut bob = start("bob", &["b:2", &invite]).unwrap();
    let mut cleo = start("cleo", &["c:3", &invite]).unwrap();
    for member in [&mut ada, &mut bob, &mut cleo] {
        member.wait_for_line("online: ada at a:1, bob at b:2, cleo at c:3").await;
    }

    bob.child.kill().await.unwrap();
    ada.wait_for_line("online: ada at a:1, cleo at c:3").await;

    #[cfg(unix)]
    {
        use rustix::process::{Pid, Signal, kill_process};
        let pid = Pid::from_raw(cleo.child.id().unwrap().cast_signed()).unwrap();
        kill_process(pid, Signal::INT).unwrap();
        ada.wait_for_line("online: ada at a:1").await;
        assert!(tokio::time::timeout(EXAMPLE_TIMEOUT, cleo.child.wait()).await.unwrap().unwrap().success());
    }
}

#[tokio::test]
async fn a_file_is_shared_by_its_name() {
    let Some(lines) = run("file").await else { return };
    assert_eq!(
        lines,
        [
            "ada puts report.pdf: 1000000 bytes",
            "ada stops",
            "bob gets 1000000 bytes by that name, and they are ada's: true",
            "cleo puts the same bytes as copy.pdf, and the hash is the same: true",
            "after a removal cleo lists: copy.pdf",
        ]
    );
}

#[tokio::test]
async fn counter_example_counts_exactly_through_a_partition() {
    let Some(lines) = run("counter").await else { return };
    assert_eq!(
        lines,
        [
            "together: ada counts 20, and bob 20",
            "bob is away: ada adds 30, and counts 50",
            "ada is away: bob adds 20, and counts 40",
            "they meet: ada counts 70, and bob 70"
        ]
    );
}
