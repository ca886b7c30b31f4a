//! A watch that keeps a file equal to the key `owner`, and so shows which daemon it has reached.

use super::machine::{Machine, Owner, State};
use std::time::Duration;

/// Longer than the pause between two attempts of a watch. A slower watch could only hide a fault.
const RECONNECT_TIME: Duration = Duration::from_millis(350);

pub(super) struct Watch {
    dir: String,
}

impl Machine {
    /// Starts a watch with the shell function `user`, and the global `flags`.
    pub(super) async fn start_watch(&self, user: &str, flags: &str) -> Watch {
        let dir = self.sh(&format!("{user} mktemp -d")).await.exits(0).out.trim().to_owned();
        let watch = format!("echo $$ >pid; exec chinwag {flags} watch owner --to file");
        self.sh(&format!("cd {dir}; ({user} sh -c '{watch}') >log 2>&1 &")).await.exits(0);
        Watch { dir }
    }
}

impl Watch {
    pub(super) async fn wait_for(&self, machine: &Machine, value: &str) {
        machine.wait_for_text(&format!("{}/file", self.dir), value).await;
    }

    /// Checks that the file still has `value` after the watch has tried to reconnect.
    pub(super) async fn assert_keeps(&self, machine: &Machine, value: &str) {
        tokio::time::sleep(RECONNECT_TIME).await;
        assert_eq!(machine.sh(&format!("cat {}/file", self.dir)).await.out.trim(), value);
    }

    /// Restarts the running daemon of `owner`. Checks that the watch never uses another one, and ends it.
    pub(super) async fn assert_stays_through_restart(self, machine: &mut Machine, owner: Owner) {
        let name = owner.name();
        self.wait_for(machine, name).await;

        machine.set(owner, State::Stopped).await;
        self.assert_keeps(machine, name).await;

        machine.set(owner, State::Running).await;
        machine.sh(&format!("{} set owner again", owner.chinwag())).await.exits(0);
        self.wait_for(machine, "again").await;
        self.end(machine).await;
        machine.sh(&format!("{} set owner {name}", owner.chinwag())).await.exits(0);
    }

    /// Checks that the watch finds no daemon, and ends it.
    pub(super) async fn assert_waits(self, machine: &Machine) {
        machine.wait_for_text(&format!("{}/log", self.dir), "waiting").await;
        machine.sh(&format!("test ! -e {}/file", self.dir)).await.exits(0);
        self.end(machine).await;
    }

    async fn end(self, machine: &Machine) {
        machine.sh(&format!("kill -9 $(cat {}/pid)", self.dir)).await.exits(0);
    }
}
