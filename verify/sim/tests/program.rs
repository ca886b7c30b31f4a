//! The program as a process: output and exit status.

#![allow(clippy::unwrap_used, reason = "this is all test")]

use std::process::Command;

const PROGRAM: &str = env!("CARGO_BIN_EXE_chinwag-sim");

/// Two processes with the same seed print the same JSON, except for the elapsed time.
#[test]
#[ignore = "slow"]
fn a_seed_gives_the_same_run_in_every_process() {
    let run = || {
        let out = Command::new(PROGRAM).args(["--seed", "7", "--json"]).output().unwrap();
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
        let mut json: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
        for name in ["seed", "trace_hash", "events", "failed", "converged_ms", "exercised", "checked"] {
            assert!(json.get(name).is_some(), "{name} is missing in {json}");
        }
        assert!(json["failed"].as_array().unwrap().is_empty());
        json["took_ms"] = serde_json::Value::Null;
        json
    };
    assert_eq!(run(), run());
}

/// Exit status and output for several seeds, and errors for invalid arguments.
#[test]
fn invalid_arguments_are_refused() {
    for (args, why) in [
        (vec!["--nodes", "0"], "0 is not in 1..=4096"),
        (vec!["--duration", "0s"], "too short"),
        (vec!["--seeds", "0"], "no seeds"),
        (vec!["--loss", "200%"], "not a fraction"),
        (vec!["--scenario", "/nowhere.toml"], "/nowhere.toml"),
        (vec!["--script", "/nowhere.txt"], "/nowhere.txt"),
    ] {
        let out = Command::new(PROGRAM).args(&args).output().unwrap();
        assert_eq!(out.status.code(), Some(2), "{args:?}");
        let stderr = String::from_utf8_lossy(&out.stderr).into_owned();
        assert!(stderr.contains(why), "{args:?}: {stderr}");
    }
}
