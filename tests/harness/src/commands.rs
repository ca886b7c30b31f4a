//! Sequences of commands that several tests run.

use crate::{TestEnv, ensure, eventually};
use std::fs;

impl TestEnv {
    /// Runs commands on the daemon `name`. Each must succeed.
    pub async fn run_all(&self, name: &str, lines: &[&str]) {
        for line in lines {
            self.run(&format!("-n {name} {line}")).await.exits(0);
        }
    }

    /// Repeats a command until it prints `text`. A busy machine may miss a time limit of the command,
    /// such as that for counting the copies of a file.
    pub async fn wait_for_output(&self, line: &str, text: &str) {
        eventually(&format!("{line} prints {text:?}"), async || {
            let output = self.run(line).await;
            ensure(output.out.contains(text) || output.err.contains(text), || format!("{output:?}"))
        })
        .await;
    }

    /// Checks that `member` gets these bytes for the file `name`.
    pub async fn assert_gets(&self, member: &str, name: &str, expected: &[u8]) {
        self.run(&format!("-n {member} file get {name} -o copy")).await.exits(0);
        assert!(
            fs::read(self.path().join("copy")).unwrap() == expected,
            "{member} gets other bytes for {name}"
        );
    }

    /// Accepts the loss of the only member, and runs the commands that this advises. Returns the advice.
    pub async fn accept_and_follow_hints(&self) -> String {
        let advice = self.run("data accept-loss").await.exits(0).err;
        assert!(advice.contains("writes may be lost, and deleted keys may be back"), "{advice}");
        for hint in advice.lines().filter_map(|line| line.strip_prefix("  chinwag ")) {
            self.run(hint).await.exits(0);
        }
        advice
    }
}
