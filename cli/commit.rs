//! The build script of the program: passes the commit to `chinwag --version`.

#![expect(clippy::print_stdout, reason = "cargo reads it")]

use std::process::Command;

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

fn main() {
    println!("cargo::rerun-if-env-changed=CHINWAG_COMMIT");
    // Sources without their history may lie within another repository.
    let is_checkout = std::path::Path::new(".git").exists();
    if let Some(log) = git(&["rev-parse", "--git-path", "logs/HEAD"]).filter(|_| is_checkout) {
        println!("cargo::rerun-if-changed={log}");
    }
    let given = std::env::var("CHINWAG_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(|| git(&["rev-parse", "--short=10", "HEAD"]).filter(|_| is_checkout));
    println!("cargo::rustc-env=CHINWAG_COMMIT={}", commit.as_deref().unwrap_or("unknown"));
}
