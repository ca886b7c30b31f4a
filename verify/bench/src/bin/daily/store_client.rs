//! A client of one member of a key-value store. Each system is used through its native protocol.

use crate::etcd::EtcdClient;
use crate::grpc::Replies;
use crate::nats::NatsClient;
use anyhow::{Context as _, Result, bail, ensure};
use chinwag_bench::http::Connections;
use http_body_util::BodyExt as _;
use hyper::Method;
use hyper::body::Incoming;
use serde_json::{Value, json};

const VALUE_BYTES: usize = 100;

/// One persistent connection, with one request at a time. Each put of one key waits until a majority has
/// synced it.
pub enum StoreClient {
    Chinwag(Connections),
    Etcd(EtcdClient),
    Nats(NatsClient),
}

impl StoreClient {
    pub async fn put(&mut self, key: String, value: String) -> Result<()> {
        match self {
            StoreClient::Chinwag(api) => {
                let path = format!("/v1/keys/{key}?wait=majority");
                check_majority(&api.ask(Method::PUT, &path, value.into_bytes()).await?)
            }
            StoreClient::Etcd(client) => client.put(key, value).await,
            StoreClient::Nats(client) => client.put(&key, &value).await,
        }
    }

    /// Writes a record of chinwag's DHT. The other systems have no DHT, so they write a key.
    pub async fn put_record(&mut self, key: String, value: String) -> Result<()> {
        let StoreClient::Chinwag(api) = self else { return self.put(key, value).await };
        let request = json!({"op": "set", "key": key, "value": value});
        check_majority(&api.post("/v1/dht/write", request.to_string().into_bytes()).await?)
    }

    /// Writes several keys in one request. chinwag replies once this member has synced them.
    pub async fn put_all(&mut self, rows: Vec<(String, String)>) -> Result<()> {
        match self {
            StoreClient::Chinwag(api) => {
                let set = |(key, value)| json!({"op": "set", "key": key, "value": value});
                let ops: Value = rows.into_iter().map(set).collect();
                let request = Value::from_iter([("ops", ops)]);
                api.post("/v1/write", serde_json::to_vec(&request)?).await.map(drop)
            }
            StoreClient::Etcd(client) => client.put_all(rows).await,
            StoreClient::Nats(_) => bail!("batches are not implemented for NATS"),
        }
    }

    /// Whether the member's own copy of `key`, which may be stale, has this value.
    pub async fn has(&mut self, key: &str, value: &str) -> Result<bool> {
        Ok(match self {
            StoreClient::Chinwag(api) => contains(&api.get(&format!("/v1/keys/{key}")).await?, value),
            StoreClient::Etcd(client) => contains(&client.get(key).await?, value),
            StoreClient::Nats(client) => contains(&client.get(key).await?, value),
        })
    }

    /// The number of keys that the member has.
    pub async fn count(&mut self) -> Result<u64> {
        match self {
            StoreClient::Chinwag(api) => {
                let status: Value = serde_json::from_slice(&api.get("/v1/status").await?)?;
                status["keys"].as_u64().context("the status has no `keys`")
            }
            StoreClient::Etcd(client) => client.count().await,
            StoreClient::Nats(_) => bail!("counting is not implemented for NATS"),
        }
    }

    /// Watches all keys. Returns once the member has confirmed the watch.
    pub async fn watch(self) -> Result<Watcher> {
        match self {
            StoreClient::Chinwag(api) => {
                let mut watcher = Watcher::Chinwag(api.stream("/v1/watch").await?);
                watcher.wait_for("chinwag.ready").await?;
                Ok(watcher)
            }
            StoreClient::Etcd(client) => Ok(Watcher::Etcd(client.watch().await?)),
            StoreClient::Nats(mut client) => client.watch().await.map(|()| Watcher::Nats(client)),
        }
    }
}

/// The changes that one member sends to a client.
pub enum Watcher {
    Chinwag(Incoming),
    Etcd(Replies),
    Nats(NatsClient),
}

impl Watcher {
    /// Reads changes until one contains `text`. All three protocols send a value's text unchanged.
    pub async fn wait_for(&mut self, text: &str) -> Result<()> {
        let mut received = Vec::new();
        while !contains(&received, text) {
            match self {
                Watcher::Chinwag(body) => {
                    let frame = body.frame().await.context("chinwag has ended the watch")??;
                    received.extend_from_slice(&frame.into_data().unwrap_or_default());
                }
                Watcher::Etcd(replies) => {
                    received = replies.next().await?.context("etcd has ended the watch")?
                }
                Watcher::Nats(client) => received = client.next_message().await?,
            }
        }
        Ok(())
    }
}

pub fn random_value() -> String {
    let mut bytes = [0_u8; VALUE_BYTES];
    rand::fill(&mut bytes);
    String::from_utf8_lossy(&bytes.map(|byte| b'a' + byte % 16)).into_owned()
}

fn check_majority(reply: &[u8]) -> Result<()> {
    let reply: Value = serde_json::from_slice(reply)?;
    ensure!(reply["met"] == true, "a write has not reached a majority: {reply}");
    Ok(())
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}
