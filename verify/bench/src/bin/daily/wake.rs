//! A laptop sleeps, misses a write, and wakes with another address. All systems run on the same three hosts.
//!
//! The sleep is `SIGSTOP`. Unlike a suspend it lets the clocks run on, so each timeout of the laptop is over when it wakes.

use crate::chinwag::Chinwag;
use crate::cluster::{poll, until};
use crate::etcd::{self, EtcdClient};
use crate::hosts::Hosts;
use crate::store_client::{StoreClient, random_value};
use crate::syncthing::Syncthing;
use crate::{Figures, Setup};
use anyhow::Result;
use chinwag_bench::lan::Lan;
use rustix::process::Signal;
use std::fs;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const HOSTS: usize = 3;
const WRITER: usize = 0;
const LAPTOP: usize = 2;
const KEY: &str = "note";
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The time before the sleep, in which the systems finish their start.
const PAUSE: Duration = Duration::from_secs(5);

/// Wake a member with another address, until it has a missed write, compared with etcd and Syncthing
#[derive(Debug, clap::Args)]
pub struct WakeArgs {
    /// The length of the sleep
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    asleep: u64,
}

impl WakeArgs {
    pub async fn run(self, setup: &Setup) -> Result<Figures> {
        let lan = Lan::start(HOSTS)?;
        let overlay = Chinwag::start_with(setup, HOSTS, |host, daemon| lan.on_host(host, &daemon)).await?;
        let mut etcd = setup.cluster()?;
        let servers = etcd::spawn(&mut etcd, Hosts::Lan(&lan), HOSTS)?;
        let devices = Syncthing::start_with(setup, Hosts::Lan(&lan), HOSTS, None).await?;
        until("etcd has a leader", async || Ok(etcd::leader(&servers).await.is_ok())).await?;
        let clusters = [&overlay.cluster, &etcd, &devices.cluster];
        sleep(PAUSE).await;

        clusters.iter().try_for_each(|cluster| cluster.signal(LAPTOP, Signal::STOP))?;
        lan.unplug(LAPTOP)?;
        // The write is in the middle, so that etcd has a leader again.
        let half = Duration::from_secs(self.asleep) / 2;
        sleep(half).await;
        let value = random_value();
        let etcd_client = async |address| anyhow::Ok(StoreClient::Etcd(EtcdClient::connect(address).await?));
        StoreClient::Chinwag(overlay.connections(WRITER)).put(KEY.into(), value.clone()).await?;
        etcd_client(servers[WRITER]).await?.put(KEY.into(), value.clone()).await?;
        fs::write(devices.shared_path(WRITER), &value)?;
        devices.scan().await?;
        sleep(half).await;

        let address = Lan::address(HOSTS);
        lan.plug(LAPTOP, address)?;
        let began = Instant::now();
        clusters.iter().try_for_each(|cluster| cluster.signal(LAPTOP, Signal::CONT))?;
        let at_etcd = etcd_client(SocketAddr::from((address, servers[LAPTOP].port())));
        let read = async |mut client: StoreClient| {
            seconds_since(began, async || client.has(KEY, &value).await.unwrap_or(false)).await
        };
        let copy = devices.shared_path(LAPTOP);
        let (ours, etcds, syncthings) = tokio::try_join!(
            read(StoreClient::Chinwag(overlay.connections(LAPTOP))),
            async { read(at_etcd.await?).await },
            seconds_since(began, async || fs::read_to_string(&copy).is_ok_and(|read| read == value)),
        )?;

        let title = format!(
            "from a waking with another address, after {} s, until a missed write is readable",
            self.asleep
        );
        let rows = [("chinwag", [ours]), ("etcd", [etcds]), ("syncthing", [syncthings])];
        Ok(Figures::table("wake", &title, ["seconds"], &rows))
    }
}

async fn seconds_since(began: Instant, mut is_readable: impl AsyncFnMut() -> bool) -> Result<f64> {
    poll(POLL_INTERVAL, "the laptop has the write", async || Ok(is_readable().await)).await?;
    Ok(began.elapsed().as_secs_f64())
}
