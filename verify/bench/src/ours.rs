//! chinwag: an overlay of daemons in this process, and operations on it.
//!
//! These are complete daemons, each with its own store, log and failure detector, started with `Daemon::start`. They
//! use TCP only, because stock Kademlia is measured over TCP.

use crate::hung::Member;
use crate::scratch::{self, Store};
use anyhow::{Context as _, Result, ensure};
use chinwag_api::{Bytes, DhtCellQuery, DhtOp, DhtWrite};
use chinwag_base::address::Transport;
use chinwag_base::{Address, Invite, Name, Value};
use chinwag_daemon::config::{InviteSource, Listen};
use chinwag_daemon::{Config, Daemon, Handle};
use futures::{StreamExt as _, TryStreamExt as _};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Time limit for convergence.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// Polling interval for the daemons' views.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Number of daemons that join at the same time; more would only wait for each other on few cores.
const CONCURRENT_JOINS_MAX: usize = 8;
/// Timeout of one put or get.
const REQUEST_TIMEOUT_MS: Option<u64> = Some(10_000);

/// Puts a record, and waits until a majority of its owners have stored it.
///
/// # Errors
/// The daemon's error.
pub async fn put(daemon: &Handle, key: &str, value: &[u8]) -> Result<(), String> {
    let op = DhtOp::Set { value: Bytes::from(&Value::new(value).map_err(|error| error.to_string())?) };
    let request = DhtWrite {
        key: key.to_owned(),
        op,
        ttl_ms: None,
        wait: None,
        timeout_ms: REQUEST_TIMEOUT_MS,
        trace: false,
    };
    daemon.dht_write(request).await.map(drop).map_err(|error| error.to_string())
}

/// Gets a record, with answers from a majority of its owners.
///
/// # Errors
/// The daemon's error, or that the record doesn't exist.
pub async fn get(daemon: &Handle, key: &str) -> Result<(), String> {
    let query = DhtCellQuery { timeout_ms: REQUEST_TIMEOUT_MS, ..DhtCellQuery::default() };
    daemon.dht_get(key, query).await.map(drop).map_err(|error| error.to_string())
}

/// An overlay of daemons.
pub struct Overlay {
    daemons: Vec<Arc<Handle>>,
    hung: Vec<Member>,
    /// Must be dropped last.
    _dir: TempDir,
}

impl Overlay {
    /// Starts `nodes` daemons on `ip`, `hung` of which can hang later, and waits until all see each other.
    ///
    /// # Errors
    /// If a daemon doesn't start, or the daemons don't converge.
    pub async fn start(
        ip: IpAddr,
        nodes: usize,
        hung: usize,
        store: Store,
        dir: Option<&Path>,
    ) -> Result<Self> {
        ensure!(nodes > hung, "a member that does not hang is needed");
        let dir = scratch::directory(store, dir)?;
        let data = |number: usize| dir.path().join(daemon_name(number));
        chinwag_daemon::init_overlay(&data(0), "bench".parse()?, true)?;
        let first = Daemon::start(config(ip, &data(0), &daemon_name(0))?).await?;
        let mut daemons = vec![Arc::new(first)];
        let mut stopped = Vec::new();
        if nodes > 1 {
            let invite = daemons[0].invite(u32::try_from(nodes - 1)?, Duration::from_secs(600)).await?;
            let joining = (1..nodes - hung).map(|number| {
                let (data, name, invite) = (data(number), daemon_name(number), invite.clone());
                async move { join(ip, &data, &name, invite).await }
            });
            let joining =
                futures::stream::iter(joining).buffer_unordered(CONCURRENT_JOINS_MAX).map_ok(Arc::new);
            daemons.extend(joining.try_collect::<Vec<_>>().await?);
            for number in nodes - hung..nodes {
                let (data, name, invite) = (data(number), daemon_name(number), invite.to_string());
                let member = Member::ours(ip, &data, &name, &invite).await;
                stopped.push(member.context("a member in a process of its own did not join")?);
            }
        }
        let overlay = Overlay { daemons, hung: stopped, _dir: dir };
        overlay.wait_converged(nodes as u64).await?;
        Ok(overlay)
    }

    async fn wait_converged(&self, nodes: u64) -> Result<()> {
        let begun = Instant::now();
        for daemon in &self.daemons {
            loop {
                let seen = daemon.members().await?;
                if seen.alive == nodes {
                    break;
                }
                let name = daemon.name();
                ensure!(
                    begun.elapsed() < CONVERGENCE_TIMEOUT,
                    "{name} sees {seen:?} of {nodes} after {CONVERGENCE_TIMEOUT:?}"
                );
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// The daemons of this process.
    pub fn daemons(&self) -> &[Arc<Handle>] {
        &self.daemons
    }

    /// Suspends the members that were started in child processes in order to hang.
    ///
    /// # Errors
    /// If one of these processes has already ended.
    pub fn hang(&self) -> Result<()> {
        self.hung.iter().try_for_each(Member::hang)
    }

    /// Stops all daemons and deletes their data.
    pub async fn end(self) {
        let Overlay { daemons, hung, _dir } = self;
        drop(hung);
        let stopping = daemons.into_iter().filter_map(Arc::into_inner).map(Handle::stop);
        futures::future::join_all(stopping).await;
    }
}

/// Starts a daemon that joins with an invite.
///
/// # Errors
/// If the daemon can't start or join.
pub async fn join(ip: IpAddr, data: &Path, name: &str, invite: Invite) -> Result<Handle> {
    let config = Config { join: Some(InviteSource::Invite(invite)), ..config(ip, data, name)? };
    Ok(Daemon::start(config).await?)
}

/// The configuration of a daemon that listens on TCP at `ip`.
///
/// # Errors
/// If the name is invalid.
pub fn config(ip: IpAddr, data: &Path, name: &str) -> Result<Config> {
    let name: Name = name.parse()?;
    let listen = Listen::Multiaddr(Address::new(Transport::Tcp, SocketAddr::new(ip, 0)));
    Ok(Config { listen: vec![listen], ..Config::new(data, name) })
}

fn daemon_name(number: usize) -> String {
    format!("n{number}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_get_at_another_daemon_finds_a_put_key_but_not_an_unknown_key() {
        let ip = IpAddr::from([127, 0, 0, 1]);
        let overlay = Overlay::start(ip, 3, 0, Store::Memory, None).await.unwrap();
        let daemons = overlay.daemons();
        put(&daemons[0], "a", b"1").await.unwrap();
        get(&daemons[2], "a").await.unwrap();
        assert_eq!(get(&daemons[2], "b").await, Err("not found".to_owned()));
        overlay.end().await;
    }
}
