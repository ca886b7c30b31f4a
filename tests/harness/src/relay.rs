//! Relay servers as processes.

use crate::{Daemon, TestEnv, program};
use chinwag_base::Invite;

impl Daemon {
    /// Creates an invite that works only through its relay or its DNS name.
    pub async fn invite_without_addresses(&self) -> Invite {
        Invite { addresses: Vec::new(), ..self.invite().await.parse().unwrap() }
    }
}

impl TestEnv {
    /// Runs `relay add` on `member`, and returns the relay's code.
    pub async fn add_relay(&self, member: &str, address: &str) -> String {
        let relay = self.run(&format!("-n {member} --json relay add {address}")).await.exits(0).json();
        relay["code"].as_str().unwrap().to_owned()
    }

    /// Runs `relay serve` with these arguments, through the command `prefix` unless that is empty, and waits
    /// until it listens. A relay has no API, so only the functions for the process and its log work.
    pub async fn start_relay(&self, prefix: &[&str], name: &str, args: &[&str]) -> Daemon {
        let words = [prefix, &[program().to_str().unwrap(), "relay", "serve"], args].concat();
        let mut command = self.command(words[0]);
        command.args(&words[1..]).args(["--log-format", "json"]);

        let home = self.data_dir(name);
        std::fs::create_dir(&home).unwrap();
        command.current_dir(&home).env("HOME", &home).env("CHINWAG_RUNTIME_DIR", home.join("run"));

        let relay = Daemon::spawn(self, name, command, &[]);
        relay.wait_for_events("relay.started", 1).await;
        relay
    }
}
