//! An rsync daemon, and local copies with rsync.

use crate::cluster::{Cluster, until};
use crate::{Setup, peers};
use anyhow::Result;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

pub struct Rsync {
    server: Cluster,
    address: SocketAddr,
}

impl Rsync {
    /// Starts the daemon, and waits until it listens at `ip`.
    pub async fn start(setup: &Setup, ip: Ipv4Addr) -> Result<Self> {
        let mut server = setup.cluster()?;
        let [free] = peers::free_addresses(1)?;
        let address = SocketAddr::from((ip, free[0].port()));
        fs::create_dir(server.home(0))?;
        let config = server.dir().join("rsyncd.conf");
        // As root, the daemon would otherwise act as `nobody`.
        let user = if rustix::process::geteuid().is_root() { "uid = 0\ngid = 0\n" } else { "" };
        let module = format!("[f]\npath = {}\nread only = no\n", server.home(0).display());
        fs::write(&config, format!("use chroot = no\nreverse lookup = no\n{user}{module}"))?;
        let mut command = Command::new("rsync");
        command.args([
            "--daemon",
            "--no-detach",
            &format!("--address={ip}"),
            &format!("--port={}", address.port()),
        ]);
        command.arg(format!("--config={}", config.display()));
        server.spawn(command)?;
        until("rsync listens", async || server.check_running().map(|()| TcpStream::connect(address).is_ok()))
            .await?;
        Ok(Rsync { server, address })
    }

    /// The directory that the daemon writes to.
    pub fn destination(&self) -> PathBuf {
        self.server.home(0)
    }

    /// The command that sends `path` to the daemon, durably.
    pub fn send_command(&self, path: &Path) -> Command {
        let mut command = Command::new("rsync");
        command.args(["-a", "--fsync"]).arg(path).arg(format!("rsync://{}/f/", self.address));
        command
    }
}

/// The command that copies the entries of the directory `source` into `target`, durably and without a daemon.
pub fn copy_command(source: &Path, target: &Path) -> Command {
    let mut command = Command::new("rsync");
    // With a final slash, rsync copies the entries instead of the directory.
    command.args(["-a", "--fsync"]).arg(source.join("")).arg(target);
    command
}
