//! Each command once with real daemons, the README's transcripts, and the examples.
//!
//! These are the end-to-end tests of `cargo test`, so they need no privilege and no program that a Unix may
//! lack. Faults and edge cases are in `tests/overlay`.

#![cfg(unix)]
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "this is all test, helpers too")]

mod daemons;
mod data;
mod examples;
mod lab;
mod members;
mod run;
mod transcripts;

use chinwag_harness::book::{Runner, run_page};
use chinwag_harness::repository;
use std::fs;

#[test]
fn readme_matches_its_transcripts() {
    run_page(&repository().join("README.md"), Runner::new());
}

/// The commands of a reference page that no command line in these tests begins with.
fn untested_commands(reference: &str) -> Vec<&str> {
    let files = fs::read_dir(repository().join("tests/commands")).unwrap();
    let sources: String = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    let call = regex_lite::Regex::new(
        r#"(?:\$ chinwag |\.run\((?:&format!\()?"|\(&env, ")(?:-n \w+ |--json )*([a-z -]+)"#,
    )
    .unwrap();
    let lines: Vec<String> = call.captures_iter(&sources).map(|found| format!("{} ", &found[1])).collect();
    let commands = reference.lines().filter_map(|line| line.strip_prefix("## chinwag "));
    commands.filter(|command| !lines.iter().any(|line| line.starts_with(&format!("{command} ")))).collect()
}

#[test]
fn every_command_has_a_test() {
    let reference = fs::read_to_string(repository().join("docs/src/reference/cli.md")).unwrap();
    // These two never end, so their tests spawn them.
    assert_eq!(untested_commands(&reference), ["web", "daemon"], "add a test to tests/commands");
    assert_eq!(untested_commands("## chinwag file put\n## chinwag file move"), ["file move"]);
}
