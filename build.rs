//! The build script of the program: passes the commit to `chinwag --version`.
//!
//! When this script runs again, cargo rebuilds the whole package, with its tests and examples. So only a
//! release build follows the checkout's commit, and a development build names none unless `CHINWAG_COMMIT`
//! gives it.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=CHINWAG_COMMIT");
    let given = std::env::var("CHINWAG_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(commit_of_release_build);
    println!("cargo::rustc-env=CHINWAG_COMMIT={}", commit.as_deref().unwrap_or("unknown"));
}

fn commit_of_release_build() -> Option<String> {
    let is_release = std::env::var("PROFILE").is_ok_and(|profile| profile == "release");
    // Sources without their history may lie within another repository.
    if !is_release || !Path::new(".git").exists() {
        return None;
    }
    println!("cargo::rerun-if-changed={}", git(&["rev-parse", "--git-path", "logs/HEAD"])?);
    git(&["rev-parse", "--short=10", "HEAD"])
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
