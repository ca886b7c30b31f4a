//! A machine with several users and the system service, in namespaces of its own.

use chinwag_harness::settings::can_run;
use chinwag_harness::{CmdOutput, ensure, eventually, process, program, run_to_exit};
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};

const UNSHARE: &str = "unshare --mount --net --pid --fork --kill-child --mount-proc";

/// The machine's first process. All others end with it, when its standard input closes.
const BOOT: &str = r#"
    exec 3<"$0"
    mount -t tmpfs -o mode=755 none /run
    mount -t tmpfs -o mode=755 none /var/lib
    mount -t tmpfs none /tmp
    ip link set lo up
    mkdir /run/bin /run/home /run/user
    cat <&3 >/run/bin/chinwag
    chmod 755 /run/bin/chinwag
    for user in root:0 ada:60002 eve:60003; do
        install -d -m 700 -o ${user#*:} /run/home/${user%:*} /run/user/${user#*:}
        echo ${user%:*}:x:${user#*:}:${user#*:}::/run/home/${user%:*}:/bin/sh >>/run/passwd
    done
    mount --bind /run/passwd /etc/passwd
    echo booted
    read -r end"#;

/// Shell functions that run a command as each user. `service` has the variables of the packaged unit.
const USERS: &str = r#"
    export PATH=/run/bin:$PATH CHINWAG_MDNS=off CHINWAG_PORT_MAPPING=off CHINWAG_LISTEN=127.0.0.1:0
    as() { uid=$1; shift; setpriv --reuid $uid --regid $uid --clear-groups env "$@"; }
    root() { env HOME=/run/home/root "$@"; }
    ada() { as 60002 HOME=/run/home/ada "$@"; }
    eve() { as 60003 HOME=/run/home/eve "$@"; }
    sudo() { root SUDO_UID=60002 "$@"; }
    service() { as 60001 CHINWAG_DATA=/var/lib/chinwag CHINWAG_RUNTIME_DIR=/run/chinwag "$@"; }
    cd /tmp"#;

/// A user with a daemon. The daemon, its overlay and the value of its key `owner` have the user's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Root,
    Service,
    /// The user who calls `sudo`.
    Ada,
    /// Another user who is logged in.
    Eve,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Absent,
    Stopped,
    Running,
}

impl Owner {
    pub(super) fn name(self) -> &'static str {
        match self {
            Owner::Root => "root",
            Owner::Service => "service",
            Owner::Ada => "ada",
            Owner::Eve => "eve",
        }
    }

    pub(super) fn data(self) -> String {
        match self {
            Owner::Service => "/var/lib/chinwag".to_owned(),
            user => format!("/run/home/{}/.local/share/chinwag", user.name()),
        }
    }

    fn runtime(self) -> &'static str {
        match self {
            Owner::Root => "/run/user/0/chinwag",
            Owner::Service => "/run/chinwag",
            Owner::Ada => "/run/user/60002/chinwag",
            Owner::Eve => "/run/user/60003/chinwag",
        }
    }

    /// The start of a command line that can only reach this user's daemon, whatever the rule under test does.
    pub(super) fn chinwag(self) -> String {
        format!("{} CHINWAG_RUNTIME_DIR={} chinwag", self.name(), self.runtime())
    }
}

pub(super) struct Machine {
    unshare: Child,
    /// The daemons that are not absent.
    states: BTreeMap<Owner, State>,
}

impl Machine {
    /// `None` without root.
    pub(super) fn boot() -> Option<Self> {
        if !can_run(&format!("nsenter --version; {UNSHARE} setpriv --reuid 60001 true")) {
            return None;
        }
        let mut command = process::command("sh");
        command.args(["-c", &format!(r#"exec {UNSHARE} sh -ec "$0" "$1""#), BOOT]).arg(program());
        let mut unshare = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(unshare.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "booted\n");
        Some(Machine { unshare, states: BTreeMap::new() })
    }

    /// Runs a script as root, with the functions of [`USERS`].
    pub(super) async fn sh(&self, script: &str) -> CmdOutput {
        let namespaces = format!("/proc/{}/ns", self.unshare.id());
        let mut command = process::command("nsenter");
        for (flag, file) in [("mount", "mnt"), ("net", "net"), ("pid", "pid_for_children")] {
            command.arg(format!("--{flag}={namespaces}/{file}"));
        }
        command.args(["sh", "-ec", &format!("{USERS}\n{script}")]);
        run_to_exit(command).await
    }

    /// Waits until `file` contains `text`.
    pub(super) async fn wait_for_text(&self, file: &str, text: &str) {
        eventually(&format!("{file} contains {text:?}"), async || {
            let content = self.sh(&format!("cat {file}")).await.out;
            ensure(content.contains(text), || content.clone())
        })
        .await
    }

    pub(super) fn state(&self, owner: Owner) -> State {
        self.states.get(&owner).copied().unwrap_or(State::Absent)
    }

    /// Creates, starts, stops or removes the member of `owner`.
    pub(super) async fn set(&mut self, owner: Owner, state: State) {
        let chinwag = owner.chinwag();
        let name = owner.name();
        match (self.state(owner), state) {
            (before, after) if before == after => return,
            (_, State::Absent) => return self.remove(owner).await,
            (State::Absent, _) => {
                self.start(owner).await;
                self.sh(&format!("{chinwag} init {name}; {chinwag} set owner {name}")).await.exits(0);
            }
            (State::Stopped, _) => self.start(owner).await,
            (State::Running, _) => {}
        }
        if state == State::Stopped {
            self.stop(owner).await;
        }
        self.states.insert(owner, state);
    }

    /// Starts the daemon of `owner`, with or without an overlay.
    pub(super) async fn start(&self, owner: Owner) {
        if owner == Owner::Service {
            self.sh("install -d -m 700 -o 60001 /run/chinwag /var/lib/chinwag").await.exits(0);
        }
        self.sh(&format!("{} -n {} up", owner.chinwag(), owner.name())).await.exits(0);
    }

    /// Stops the daemon of `owner` if it runs. Its runtime directory disappears, as the service's does.
    pub(super) async fn stop(&self, owner: Owner) {
        let script = format!("{} down || test $? = 3; rm -rf {}", owner.chinwag(), owner.runtime());
        self.sh(&script).await.exits(0);
    }

    pub(super) async fn remove(&mut self, owner: Owner) {
        self.stop(owner).await;
        self.sh(&format!("rm -rf {}", owner.data())).await.exits(0);
        self.states.remove(&owner);
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // This closes the standard input first.
        let _ = self.unshare.wait();
    }
}
