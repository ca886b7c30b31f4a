//! chinwag: an overlay of daemons in this process, and operations on it.
//!
//! These are complete daemons, each with its own store, log and failure detector, as the library starts them.
//! They use TCP only, because stock Kademlia is measured over TCP.

use crate::embedded::{builder, join};
use crate::hung::Member;
use crate::scratch::{self, Store};
use anyhow::{Context as _, Result, ensure};
use chinwag_daemon::library::{MemberState, Node};
use futures::{StreamExt as _, TryStreamExt as _};
use std::net::IpAddr;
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
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Puts a record, and waits until a majority of its owners have stored it.
pub async fn put(daemon: &Node, key: &str, value: &[u8]) -> Result<(), String> {
    daemon.dht().timeout(REQUEST_TIMEOUT).set(key, value).await.map_err(|error| error.to_string())
}

/// Gets a record, with answers from a majority of its owners.
pub async fn get(daemon: &Node, key: &str) -> Result<(), String> {
    let found = daemon.dht().timeout(REQUEST_TIMEOUT).get(key).await.map_err(|error| error.to_string())?;
    found.map(drop).ok_or_else(|| "not found".to_owned())
}

/// An overlay of daemons.
pub struct Overlay {
    daemons: Vec<Arc<Node>>,
    hung: Vec<Member>,
    /// Must be dropped last.
    _dir: TempDir,
}

impl Overlay {
    /// Starts `nodes` daemons on `ip`, `hung` of which can hang later, and waits until all see each other.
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
        let first = builder(ip, &data(0), &daemon_name(0)).create("bench").start().await?;
        let mut daemons = vec![Arc::new(first)];
        let mut stopped = Vec::new();

        if nodes > 1 {
            let invite = daemons[0].invite().uses(u32::try_from(nodes - 1)?).await?;
            let joining = (1..nodes - hung).map(|number| {
                let data = data(number);
                let name = daemon_name(number);
                let invite = invite.clone();
                async move { join(ip, &data, &name, &invite).await }
            });
            let joining =
                futures::stream::iter(joining).buffer_unordered(CONCURRENT_JOINS_MAX).map_ok(Arc::new);
            daemons.extend(joining.try_collect::<Vec<_>>().await?);

            for number in nodes - hung..nodes {
                let data = data(number);
                let name = daemon_name(number);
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
                let seen = alive_members(daemon).await?;
                if seen == nodes {
                    break;
                }
                let name = daemon.name();
                ensure!(
                    begun.elapsed() < CONVERGENCE_TIMEOUT,
                    "{name} sees {seen} of {nodes} after {CONVERGENCE_TIMEOUT:?}"
                );
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// The daemons of this process.
    pub fn daemons(&self) -> &[Arc<Node>] {
        &self.daemons
    }

    /// Suspends the members that were started in child processes in order to hang.
    pub fn hang(&self) -> Result<()> {
        self.hung.iter().try_for_each(Member::hang)
    }

    /// Stops all daemons and deletes their data.
    pub async fn end(self) {
        let Overlay { daemons, hung, _dir } = self;
        drop(hung);
        let stopping = daemons.into_iter().filter_map(Arc::into_inner).map(Node::stop);
        futures::future::join_all(stopping).await;
    }
}

/// The number of members that `daemon` sees alive, including itself.
async fn alive_members(daemon: &Node) -> Result<u64> {
    Ok(daemon.members().await?.iter().filter(|member| member.state == MemberState::Alive).count() as u64)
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
