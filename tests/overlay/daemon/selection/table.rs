//! The whole rule, as a table.

use super::machine::Owner::{Ada, Eve, Root, Service};
use super::machine::State::{Absent, Running, Stopped};
use super::machine::{Machine, Owner, State};
use chinwag_harness::CmdOutput;

/// How a command is run. These are functions of the machine's shell.
const ROOT: &str = "root";
const SUDO: &str = "sudo";
const USER: &str = "ada";

const ANY: &[State] = &[Absent, Stopped, Running];
const SET_UP: &[State] = &[Stopped, Running];
const ABSENT: &[State] = &[Absent];
/// Where a member must not matter, a running one is the likeliest to be chosen by mistake.
const RUNNING: &[State] = &[Running];

struct Row {
    user: &'static str,
    root: &'static [State],
    service: &'static [State],
    ada: &'static [State],
    means: Option<Owner>,
}

/// Each row stands for all combinations of its states, and of those of Eve's daemon.
const TABLE: [Row; 9] = [
    Row { user: ROOT, root: SET_UP, service: ANY, ada: RUNNING, means: Some(Root) },
    Row { user: ROOT, root: ABSENT, service: SET_UP, ada: RUNNING, means: Some(Service) },
    Row { user: ROOT, root: ABSENT, service: ABSENT, ada: RUNNING, means: None },
    Row { user: SUDO, root: SET_UP, service: RUNNING, ada: RUNNING, means: Some(Root) },
    Row { user: SUDO, root: ABSENT, service: SET_UP, ada: ANY, means: Some(Service) },
    Row { user: SUDO, root: ABSENT, service: ABSENT, ada: SET_UP, means: Some(Ada) },
    Row { user: SUDO, root: ABSENT, service: ABSENT, ada: ABSENT, means: None },
    Row { user: USER, root: RUNNING, service: ANY, ada: SET_UP, means: Some(Ada) },
    Row { user: USER, root: RUNNING, service: ANY, ada: ABSENT, means: None },
];

#[tokio::test]
#[ignore = "slow"]
async fn each_command_means_the_daemon_that_is_set_up() {
    let Some(mut machine) = Machine::boot() else { return };
    machine.sh(&format!("{INVITER} up --init far")).await.exits(0);

    for eve in ANY {
        for row in &TABLE {
            for [root, service, ada] in row.combinations() {
                let states = [(Root, root), (Service, service), (Ada, ada), (Eve, *eve)];
                eprintln!("{} with {states:?}", row.user);
                for (owner, state) in states {
                    machine.set(owner, state).await;
                }
                let mut case = Case { machine: &mut machine, user: row.user };
                match row.means {
                    Some(owner) => case.check_member(owner).await,
                    None => case.check_no_member().await,
                }
                case.check_daemons_are_unchanged().await;
            }
        }
    }
}

/// A daemon that no user's search finds. It stands for another machine.
const INVITER: &str = "root CHINWAG_RUNTIME_DIR=/run/far CHINWAG_DATA=/var/lib/far chinwag";

impl Row {
    fn combinations(&self) -> Vec<[State; 3]> {
        let mut all = Vec::new();
        for root in self.root {
            for service in self.service {
                all.extend(self.ada.iter().map(|ada| [*root, *service, *ada]));
            }
        }
        all
    }
}

struct Case<'a> {
    machine: &'a mut Machine,
    user: &'static str,
}

impl Case<'_> {
    async fn run(&self, line: &str) -> CmdOutput {
        self.machine.sh(&format!("{} chinwag {line}", self.user)).await
    }

    async fn join(&self) -> CmdOutput {
        let invite = self.machine.sh(&format!("{INVITER} invite --json")).await.exits(0).json();
        self.run(&format!("join {}", invite["token"].as_str().unwrap())).await
    }

    /// The owner of the daemons that the command can start.
    fn own(&self) -> Owner {
        if self.user == USER { Ada } else { Root }
    }

    async fn check_member(&mut self, owner: Owner) {
        let state = self.machine.state(owner);
        match state {
            Running => self.check_running(owner).await,
            _ => self.check_stopped(owner).await,
        }
        self.check_watch(owner).await;
        self.machine.set(owner, state).await;
    }

    async fn check_running(&self, owner: Owner) {
        let name = owner.name();
        assert_eq!(self.run("get owner").await.exits(0).out.trim(), name);
        self.run("set secret value").await.exits(0);
        self.machine.sh(&format!("{0} get secret; {0} del secret", owner.chinwag())).await.exits(0);
        let up = self.run("up").await.exits(0);
        assert!(up.out.contains(&format!("{name} is already running")), "{up:?}");
        self.check_init_and_join_are_refused(owner).await;
    }

    async fn check_init_and_join_are_refused(&self, owner: Owner) {
        let refusal = format!("already belongs to overlay {}", owner.name());
        self.run("init new").await.exits(4).assert_stderr(&refusal);
        self.join().await.exits(4).assert_stderr(&refusal);
    }

    async fn check_stopped(&self, owner: Owner) {
        let start = match owner {
            Service => "try: sudo systemctl start chinwag",
            _ if owner == self.own() => "try: chinwag up",
            _ => "try: `chinwag up` without sudo",
        };
        let is_stopped = format!("{0}, a member of {0}, is stopped", owner.name());
        let check = |output: CmdOutput| drop(output.exits(3).assert_stderr(&is_stopped).assert_stderr(start));
        check(self.run("get owner").await);
        check(self.run("set secret value").await);

        if owner == self.own() {
            self.check_init_and_join_are_refused(owner).await;
            let up = self.run("up").await.exits(0);
            assert!(up.out.contains(&format!("{} is running", owner.name())), "{up:?}");
            self.machine.stop(owner).await;
        } else {
            check(self.run("up").await);
            check(self.run("init new").await);
            check(self.join().await);
        }
    }

    async fn check_watch(&mut self, owner: Owner) {
        let watch = self.machine.start_watch(self.user, "").await;
        self.machine.set(owner, Running).await;
        watch.assert_stays_through_restart(self.machine, owner).await;
    }

    async fn check_no_member(&mut self) {
        self.run("get owner").await.exits(3);
        self.run("set secret value").await.exits(3);
        let watch = self.machine.start_watch(self.user, "").await;
        watch.assert_waits(self.machine).await;

        let own = self.own();
        let status = format!("{} status --json", own.chinwag());
        for overlay in [None, Some("new"), Some("far")] {
            let output = match overlay {
                None => self.run("up").await,
                Some("new") => self.run("init new").await,
                Some(_) => self.join().await,
            };
            output.exits(0);
            let status = self.machine.sh(&status).await.json();
            assert_eq!(status["data"], own.data());
            assert_eq!(status["overlay"]["name"].as_str(), overlay);
            self.machine.remove(own).await;
        }
    }

    /// Checks that no command has created, started, stopped or written to a daemon by mistake.
    async fn check_daemons_are_unchanged(&self) {
        for owner in [Root, Service, Ada, Eve] {
            let keys = self.machine.sh(&format!("{} keys", owner.chinwag())).await;
            match self.machine.state(owner) {
                Running => assert_eq!(keys.exits(0).out, "owner\n"),
                Stopped => drop(keys.exits(3).assert_stderr("is stopped")),
                Absent => drop(self.machine.sh(&format!("test ! -e {}", owner.data())).await.exits(0)),
            }
        }
    }
}
