//! A replicated key-value store, chinwag or etcd, behind one interface.

use crate::Setup;
use crate::chinwag::Chinwag;
use crate::cluster::{Cluster, until};
use crate::etcd;
use anyhow::{Context as _, Result, ensure};
use chinwag_bench::http::{Connections, Endpoint};
use serde_json::{Value, json};
use std::net::{SocketAddr, TcpListener};

const VALUE_BYTES: usize = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum System {
    Chinwag,
    Etcd,
}

impl System {
    pub const ALL: [System; 2] = [System::Chinwag, System::Etcd];

    pub fn name(self) -> &'static str {
        match self {
            System::Chinwag => "chinwag",
            System::Etcd => "etcd",
        }
    }
}

pub enum KeyValueStore {
    Chinwag(Chinwag),
    /// The servers, and the address of each for clients.
    Etcd(Cluster, Vec<SocketAddr>),
}

impl KeyValueStore {
    /// Starts `size` members, and waits until all accept writes.
    pub async fn start(setup: &Setup, system: System, size: usize) -> Result<Self> {
        if system == System::Chinwag {
            return Ok(KeyValueStore::Chinwag(Chinwag::start(setup, size).await?));
        }
        ensure!(etcd::is_installed(), "cannot run etcd: {}", etcd::NOT_INSTALLED);
        let held: Vec<_> =
            (0..2 * size).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
        let mut clients: Vec<_> = held.into_iter().map(|port| port.local_addr()).collect::<Result<_, _>>()?;
        let peers = clients.split_off(size);
        let mut cluster = Cluster::new(setup.directory()?);
        for (member, address) in clients.iter().enumerate() {
            cluster.spawn(etcd::command(&cluster.home(member), *address, member, &peers))?;
        }
        for address in &clients {
            let connections = Connections::to(Endpoint::Tcp(*address));
            until("etcd has a leader", async || {
                cluster.check_running()?;
                Ok(connections.get("/health").await.is_ok())
            })
            .await?;
        }
        Ok(KeyValueStore::Etcd(cluster, clients))
    }

    pub fn cluster(&mut self) -> &mut Cluster {
        match self {
            KeyValueStore::Chinwag(overlay) => &mut overlay.cluster,
            KeyValueStore::Etcd(cluster, _) => cluster,
        }
    }

    pub fn client(&self, member: usize) -> StoreClient {
        let (system, connections) = match self {
            KeyValueStore::Chinwag(overlay) => (System::Chinwag, overlay.connections(member)),
            KeyValueStore::Etcd(_, clients) => {
                (System::Etcd, Connections::to(Endpoint::Tcp(clients[member])))
            }
        };
        StoreClient { system, connections }
    }

    /// Waits until a member has `keys` keys.
    pub async fn wait_for_keys(&mut self, member: usize, keys: usize) -> Result<()> {
        let client = self.client(member);
        until("a member has all keys", async || {
            self.cluster().check_running()?;
            Ok(client.count().await.is_ok_and(|count| count == keys as u64))
        })
        .await
    }
}

/// A client of one member, with a persistent connection.
pub struct StoreClient {
    system: System,
    connections: Connections,
}

impl StoreClient {
    /// Writes `count` new keys with random values, `batch` in each request. Each request waits for a majority.
    pub async fn fill(&self, prefix: usize, count: usize, batch: usize) -> Result<()> {
        for first in (0..count).step_by(batch) {
            let rows = (first..count.min(first + batch)).map(|n| (format!("{prefix}/{n}"), random_value()));
            self.put(rows.collect()).await?;
        }
        Ok(())
    }

    async fn put(&self, rows: Vec<(String, String)>) -> Result<()> {
        if self.system == System::Etcd {
            let rows: Vec<_> = rows.into_iter().map(|(key, value)| (key, value.into_bytes())).collect();
            return etcd::put_all(&self.connections, &rows).await;
        }
        let ops: Vec<_> =
            rows.iter().map(|(key, value)| json!({"op": "set", "key": key, "value": value})).collect();
        let request = json!({"ops": ops, "wait": "majority"}).to_string();
        let reply: Value =
            serde_json::from_slice(&self.connections.post("/v1/write", request.into_bytes()).await?)?;
        ensure!(reply["met"] == true, "a write has not reached a majority: {reply}");
        Ok(())
    }

    async fn count(&self) -> Result<u64> {
        if self.system == System::Etcd {
            return etcd::count(&self.connections).await;
        }
        let status: Value = serde_json::from_slice(&self.connections.get("/v1/status").await?)?;
        status["keys"].as_u64().context("the status has no `keys`")
    }
}

fn random_value() -> String {
    let mut bytes = [0_u8; VALUE_BYTES];
    rand::fill(&mut bytes);
    String::from_utf8_lossy(&bytes.map(|byte| b'a' + byte % 16)).into_owned()
}
