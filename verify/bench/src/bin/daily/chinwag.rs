//! An overlay of chinwag's daemons with default settings.

use crate::Setup;
use crate::cluster::{Cluster, run, until};
use anyhow::Result;
use chinwag_api::runtime::RUNTIME_DIR_ENV;
use chinwag_api::{Client, ConvergenceQuery};
use chinwag_bench::http::{Connections, Endpoint};
use chinwag_bench::program::Program;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

pub struct Chinwag {
    pub cluster: Cluster,
    program: Program,
    /// Must be dropped last.
    sockets: TempDir,
}

impl Chinwag {
    /// Starts `size` daemons, and waits until all see each other.
    pub async fn start(setup: &Setup, size: usize) -> Result<Self> {
        Self::start_with(setup, size, |_, mut daemon| {
            daemon.args(["--listen", "127.0.0.1:0"]);
            daemon
        })
        .await
    }

    /// Like [`Chinwag::start`]. `place` adds the address to a member's command, and may wrap that.
    pub async fn start_with(
        setup: &Setup,
        size: usize,
        place: impl Fn(usize, Command) -> Command,
    ) -> Result<Self> {
        // A short path, because it contains sockets.
        let sockets = tempfile::Builder::new().prefix("cw-bench-").tempdir_in("/tmp")?;
        let cluster = setup.cluster()?;
        let mut overlay = Chinwag { cluster, program: setup.program.clone(), sockets };

        let invite = overlay.cluster.dir().join("invite");
        for member in 0..size {
            let mut command = overlay.isolate(place(member, overlay.program.daemon()));
            command.args(["--name", &name(member), "--mdns=off"]);
            command.args(["--port-mapping=off", "--log-format", "json"]);
            command.arg("--data").arg(overlay.cluster.home(member));
            match member {
                0 => command.args(["--init", "bench", "--invite-to"]).arg(&invite),
                _ => command.arg("--join").arg(format!("@{}", invite.display())),
            };
            overlay.cluster.spawn(command)?;
        }

        for member in 0..size {
            let client = overlay.client(member);
            until("all daemons see each other", async || {
                overlay.cluster.check_running()?;
                Ok(client.status().await.is_ok_and(|status| status.members.alive == size as u64))
            })
            .await?;
        }

        Ok(overlay)
    }

    fn isolate(&self, mut command: Command) -> Command {
        command.env_clear().env("HOME", self.cluster.dir());
        command.env(RUNTIME_DIR_ENV, self.sockets.path().join("run"));
        command
    }

    fn socket(&self, member: usize) -> PathBuf {
        self.sockets.path().join(format!("run/{}.sock", name(member)))
    }

    pub fn client(&self, member: usize) -> Client {
        Client::new(self.socket(member))
    }

    /// Waits until the running members have the same keys.
    pub async fn wait_for_writes(&self) -> Result<()> {
        self.converge(ConvergenceQuery { online: true, keys: true, ..ConvergenceQuery::default() }).await
    }

    /// Waits until the running members also have their DHT records and files.
    pub async fn wait_for_records(&self) -> Result<()> {
        self.converge(ConvergenceQuery { online: true, ..ConvergenceQuery::default() }).await
    }

    async fn converge(&self, query: ConvergenceQuery) -> Result<()> {
        let client = self.client(0);
        let running = self.cluster.running().count() as u64;
        until("the members are in sync", async || {
            let reply = client.convergence(query).await?;
            // The daemon doesn't wait for a member that is still starting.
            Ok(reply.met && reply.members == running)
        })
        .await
    }

    /// The events that a member has logged since its last start.
    pub fn events(&self, member: usize) -> Result<Vec<Value>> {
        let log = self.cluster.read_log(member)?;
        Ok(log.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
    }

    /// Persistent connections to a member's API.
    pub fn connections(&self, member: usize) -> Connections {
        Connections::to(Endpoint::Unix(self.socket(member)))
    }

    /// The command line of a member's user.
    pub fn command(&self, member: usize, args: &[&str]) -> Command {
        let mut command = self.isolate(self.program.chinwag());
        command.args(["-n", &name(member)]).args(args);
        command
    }

    /// Runs a command whose last argument is `path`.
    pub async fn run(&self, member: usize, args: &[&str], path: &Path) -> Result<()> {
        let mut command = self.command(member, args);
        command.arg(path);
        run(command).await
    }

    /// Brings the file or folder at `path` from the first member to the second,
    /// and returns the path of the copy.
    pub async fn share(&self, path: &Path) -> Result<PathBuf> {
        let copy = self.cluster.dir().join("copy");
        self.run(0, &["file", "put", "--as", "film"], path).await?;
        self.run(1, &["file", "get", "film", "-o"], &copy).await?;
        Ok(copy)
    }
}

pub fn name(member: usize) -> String {
    format!("n{member}")
}
