//! Daemons of Syncthing 2 with one shared folder, without discovery and relays.

use crate::Setup;
use crate::cluster::{Cluster, until};
use crate::hosts::Hosts;
use crate::peers::{self, INSTALL_HINT};
use anyhow::{Context as _, Result, ensure};
use chinwag_bench::http::{Connections, Endpoint};
use serde_json::Value;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const API_KEY: &str = "bench";
const STATUS_INTERVAL: Duration = Duration::from_millis(250);
/// The options that would reach beyond loopback, or lower the priority of the process.
const DISABLED_OPTIONS: [&str; 7] = [
    "globalAnnounceEnabled",
    "localAnnounceEnabled",
    "relaysEnabled",
    "natEnabled",
    "crashReportingEnabled",
    "startBrowser",
    "setLowPriority",
];

pub struct Syncthing {
    pub cluster: Cluster,
    apis: Vec<Connections>,
}

struct Device {
    id: String,
    /// Syncthing would migrate a configuration of an older version, and change its settings.
    config_version: String,
    listen: SocketAddr,
    api: SocketAddr,
}

impl Syncthing {
    /// Starts `size` daemons, and waits until all are connected to each other.
    pub async fn start(setup: &Setup, size: usize) -> Result<Self> {
        Self::start_with(setup, Hosts::Loopback, size, None).await
    }

    /// Like [`Syncthing::start`]. The member `untrusted` gets only encrypted files.
    pub async fn start_with(
        setup: &Setup,
        hosts: Hosts<'_>,
        size: usize,
        untrusted: Option<usize>,
    ) -> Result<Self> {
        check_version()?;

        let mut cluster = setup.cluster()?;
        let [listen, api] = hosts.addresses(size)?;
        let device = |member| generate(&cluster.home(member), listen[member], api[member]);
        let devices = (0..size).map(device).collect::<Result<Vec<_>>>()?;
        for (member, device) in devices.iter().enumerate() {
            let home = cluster.home(member);
            fs::create_dir_all(home.join("files/.stfolder"))?;
            fs::write(
                home.join("config.xml"),
                config(&home.join("files"), hosts, device, &devices, untrusted),
            )?;
            let mut command = Command::new("syncthing");
            command.args(["serve", "--no-browser", "--no-restart", "--no-upgrade", "--home"]).arg(&home);
            // Syncthing panics without `HOME`, which it doesn't inherit under `--flush-ms`.
            command.env("HOME", home);
            // Otherwise the process only supervises a child that does the work.
            command.env("STMONITORED", "1");
            cluster.spawn(hosts.place(member, command))?;
        }

        let connect = |device: &Device| Connections::to(Endpoint::Tcp(device.api)).with_api_key(API_KEY);
        let apis: Vec<Connections> = devices.iter().map(connect).collect();
        for api in &apis {
            until("all of Syncthing's daemons are connected", async || {
                cluster.check_running()?;
                Ok(connected_peers(api).await.is_ok_and(|peers| peers == size - 1))
            })
            .await?;
        }

        Ok(Syncthing { cluster, apis })
    }

    /// Brings the file at `path` from the first member to the second, and returns the path of the copy.
    pub async fn share(&self, path: &Path) -> Result<PathBuf> {
        let [original, copy] = [0, 1].map(|member| self.shared_path(member));
        fs::hard_link(path, original)?;
        self.scan().await?;
        until("Syncthing has copied the file", async || Ok(copy.exists())).await?;
        Ok(copy)
    }

    /// Like [`Syncthing::share`] for a folder of `files` files, which moves to the first member's
    /// [`Syncthing::shared_path`].
    pub async fn share_folder(&self, path: &Path, files: u32) -> Result<PathBuf> {
        fs::rename(path, self.shared_path(0))?;
        self.scan().await?;
        self.wait_for_files(1, files as usize).await?;
        Ok(self.shared_path(1))
    }

    /// Waits until `member` has at least this many files, and needs no more.
    pub async fn wait_for_files(&self, member: usize, files: usize) -> Result<()> {
        until("Syncthing has copied the folder", async || {
            // Syncthing counts in its database for each request, which slows it down.
            tokio::time::sleep(STATUS_INTERVAL).await;
            let status: Value =
                serde_json::from_slice(&self.apis[member].get("/rest/db/status?folder=f").await?)?;
            Ok(status["localFiles"].as_u64() >= Some(files as u64) && status["needTotalItems"] == 0)
        })
        .await
    }

    /// Makes the first member look for changes.
    pub async fn scan(&self) -> Result<()> {
        self.apis[0].post("/rest/db/scan?folder=f", Vec::new()).await.map(drop)
    }

    pub fn shared_path(&self, member: usize) -> PathBuf {
        self.cluster.home(member).join("files/film")
    }
}

async fn connected_peers(api: &Connections) -> Result<usize> {
    let reply: Value = serde_json::from_slice(&api.get("/rest/system/connections").await?)?;
    let peers = reply["connections"].as_object().context("no connections")?;
    Ok(peers.values().filter(|peer| peer["connected"] == true).count())
}

fn check_version() -> Result<()> {
    let output = peers::version("syncthing")?;
    let version = output.split_whitespace().nth(1).unwrap_or_default();
    let is_old = version.trim_start_matches('v').starts_with("1.");
    ensure!(
        !is_old,
        "the syncthing on PATH is {version}, but the comparison needs Syncthing 2; {INSTALL_HINT}"
    );
    Ok(())
}

/// Creates a device's key in `home`.
fn generate(home: &Path, listen: SocketAddr, api: SocketAddr) -> Result<Device> {
    let mut command = Command::new("syncthing");
    command.args(["generate", "--no-port-probing", "--home"]).arg(home);
    let output = command.output().context("cannot run syncthing")?;
    ensure!(output.status.success(), "syncthing generate: {}", String::from_utf8_lossy(&output.stderr));
    let config = fs::read_to_string(home.join("config.xml"))?;
    let attribute = |start: &str| {
        let value = config.split(start).nth(1).and_then(|rest| rest.split('"').nth(1));
        value.map(str::to_owned).with_context(|| format!("Syncthing's config.xml has no `{start}`"))
    };
    let id = attribute("<device id=")?;
    let config_version = attribute("<configuration version=")?;
    Ok(Device { id, config_version, listen, api })
}

fn config(
    folder: &Path,
    hosts: Hosts<'_>,
    own: &Device,
    devices: &[Device],
    untrusted: Option<usize>,
) -> String {
    let is_untrusted = |device: &Device| untrusted.is_some_and(|member| devices[member].id == device.id);
    let kind = if is_untrusted(own) { "receiveencrypted" } else { "sendreceive" };
    let share = |device: &Device| {
        let password = if is_untrusted(device) && !is_untrusted(own) { "bench" } else { "" };
        format!(r#"<device id="{}"><encryptionPassword>{password}</encryptionPassword></device>"#, device.id)
    };
    let sharing: String = devices.iter().map(share).collect();
    let peer = |device: &Device| {
        format!(r#"<device id="{}"><address>tcp://{}</address></device>"#, device.id, device.listen)
    };
    let peers: String = devices.iter().map(peer).collect();
    let disabled = DISABLED_OPTIONS.map(|option| format!("<{option}>false</{option}>")).concat();
    let folder = folder.display();
    let config_version = &own.config_version;
    let [listen, api] = [own.listen, own.api].map(|address| hosts.listener(address));
    // Without `pullerDelayS`, the receiver waits a second before it fetches a change.
    format!(
        r#"<configuration version="{config_version}">
  <folder id="f" path="{folder}" type="{kind}" fsWatcherEnabled="false"><pullerDelayS>0</pullerDelayS>{sharing}</folder>
  {peers}
  <gui enabled="true">
    <address>{api}</address><apikey>{API_KEY}</apikey><insecureSkipHostcheck>true</insecureSkipHostcheck>
  </gui>
  <options>
    <listenAddress>tcp://{listen}</listenAddress>{disabled}<urAccepted>-1</urAccepted>
    <autoUpgradeIntervalH>0</autoUpgradeIntervalH><stunKeepaliveStartS>0</stunKeepaliveStartS>
  </options>
</configuration>"#
    )
}
