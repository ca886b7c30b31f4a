//! A replicated key-value store (chinwag, etcd or NATS) behind one interface.

use crate::Setup;
use crate::chinwag::Chinwag;
use crate::cluster::{Cluster, until};
use crate::etcd::{self, EtcdClient};
use crate::hosts::Hosts;
use crate::nats::{self, NatsClient};
use crate::store_client::StoreClient;
use anyhow::{Result, bail};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;

/// A server that isn't ready may never answer a request for the leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum System {
    Chinwag,
    Etcd,
    Nats,
}

impl System {
    pub const ALL: [System; 3] = [System::Chinwag, System::Etcd, System::Nats];

    pub fn name(self) -> &'static str {
        match self {
            System::Chinwag => "chinwag",
            System::Etcd => "etcd",
            System::Nats => "nats",
        }
    }
}

pub enum KeyValueStore {
    Chinwag(Chinwag),
    /// The servers, and the address of each for clients.
    Etcd(Cluster, Vec<SocketAddr>),
    Nats(Cluster, Vec<SocketAddr>),
}

impl KeyValueStore {
    /// Starts `size` members, and waits until all accept writes.
    pub async fn start(setup: &Setup, system: System, size: usize) -> Result<Self> {
        let mut store = match system {
            System::Chinwag => KeyValueStore::Chinwag(Chinwag::start(setup, size).await?),
            System::Etcd => {
                let mut cluster = setup.cluster()?;
                let servers = etcd::spawn(&mut cluster, Hosts::Loopback, size)?;
                KeyValueStore::Etcd(cluster, servers)
            }
            System::Nats => {
                let mut cluster = setup.cluster()?;
                let servers = nats::spawn(&mut cluster, size)?;
                KeyValueStore::Nats(cluster, servers)
            }
        };
        store.leader().await?;
        Ok(store)
    }

    /// Waits for a leader, and returns its number. chinwag has no leader, so its first member stands in.
    pub async fn leader(&mut self) -> Result<usize> {
        let mut leader = 0;
        until("the servers have a leader", async || {
            self.cluster().check_running()?;
            let answer = match &*self {
                KeyValueStore::Chinwag(_) => return Ok(true),
                KeyValueStore::Etcd(_, servers) => timeout(LEADER_TIMEOUT, etcd::leader(servers)).await,
                KeyValueStore::Nats(_, servers) => timeout(LEADER_TIMEOUT, nats::leader(servers)).await,
            };
            let Ok(Ok(member)) = answer else { return Ok(false) };
            leader = member;
            Ok(true)
        })
        .await?;
        Ok(leader)
    }

    pub fn cluster(&mut self) -> &mut Cluster {
        match self {
            KeyValueStore::Chinwag(overlay) => &mut overlay.cluster,
            KeyValueStore::Etcd(cluster, _) | KeyValueStore::Nats(cluster, _) => cluster,
        }
    }

    /// The daemons, if the system is chinwag.
    pub fn overlay(&self) -> Option<&Chinwag> {
        match self {
            KeyValueStore::Chinwag(overlay) => Some(overlay),
            KeyValueStore::Etcd(..) | KeyValueStore::Nats(..) => None,
        }
    }

    pub async fn client(&self, member: usize) -> Result<StoreClient> {
        Ok(match self {
            KeyValueStore::Chinwag(overlay) => StoreClient::Chinwag(overlay.connections(member)),
            KeyValueStore::Etcd(_, servers) => StoreClient::Etcd(EtcdClient::connect(servers[member]).await?),
            KeyValueStore::Nats(_, servers) => StoreClient::Nats(NatsClient::connect(servers[member]).await?),
        })
    }

    /// Waits until the running members have all acknowledged writes.
    pub async fn wait_for_writes(&self) -> Result<()> {
        match self {
            KeyValueStore::Chinwag(overlay) => overlay.wait_for_writes().await,
            KeyValueStore::Etcd(cluster, servers) => {
                for member in cluster.running() {
                    until("a server has all writes", async || {
                        let Ok(mut client) = EtcdClient::connect(servers[member]).await else {
                            return Ok(false);
                        };
                        Ok(client.wait_for_writes().await.is_ok())
                    })
                    .await?;
                }
                Ok(())
            }
            KeyValueStore::Nats(..) => bail!("waiting for writes is not implemented for NATS"),
        }
    }

    /// Waits until a member has `keys` keys.
    pub async fn wait_for_keys(&mut self, member: usize, keys: usize) -> Result<()> {
        until("a member has all keys", async || {
            self.cluster().check_running()?;
            let Ok(mut client) = self.client(member).await else { return Ok(false) };
            Ok(client.count().await.is_ok_and(|count| count == keys as u64))
        })
        .await
    }
}
