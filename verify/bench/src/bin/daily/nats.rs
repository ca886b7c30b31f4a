//! NATS servers with one JetStream key-value bucket, and a client of their text protocol.
//!
//! The bucket `b` is the stream `KV_b`, and a key is a subject below `$KV.b`.

use crate::cluster::Cluster;
use crate::peers;
use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::process::Command;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

const PROGRAM: &str = "nats-server";

/// Starts `size` servers, and returns the address of each for clients.
pub fn spawn(cluster: &mut Cluster, size: usize) -> Result<Vec<SocketAddr>> {
    peers::version(PROGRAM)?;
    let [clients, routes] = peers::free_addresses(size)?;
    let urls: Vec<String> = routes.iter().map(|route| format!("nats://{route}")).collect();
    for member in 0..size {
        // By default NATS acknowledges a write up to two minutes before it syncs it.
        let config = json!({
            "server_name": format!("n{member}"),
            "listen": clients[member],
            "jetstream": {"store_dir": cluster.home(member), "sync_interval": "always"},
            "cluster": {"name": "bench", "listen": routes[member], "routes": urls},
        });
        let path = cluster.home(member).with_extension("conf");
        std::fs::write(&path, format!("{config:#}\n"))?;
        let mut command = Command::new(PROGRAM);
        command.arg("-c").arg(path);
        cluster.spawn(command)?;
    }
    Ok(clients)
}

/// Creates the bucket if it is missing, and returns the number of its leader.
/// Fails until all replicas are current.
pub async fn leader(servers: &[SocketAddr]) -> Result<usize> {
    let mut client = NatsClient::connect(servers[0]).await?;
    // The settings that NATS's own clients give to a bucket.
    let bucket = json!({
        "name": "KV_b", "subjects": ["$KV.b.>"], "num_replicas": servers.len(), "max_msgs_per_subject": 1,
        "discard": "new", "allow_direct": true, "allow_rollup_hdrs": true, "deny_delete": true,
    });
    client.call("$JS.API.STREAM.CREATE.KV_b", &bucket.to_string()).await?;
    let group = &client.call("$JS.API.STREAM.INFO.KV_b", "").await?["cluster"];
    let followers = group["replicas"].as_array().into_iter().flatten();
    let current = followers.filter(|replica| replica["current"] == true).count();
    ensure!(current == servers.len() - 1, "a replica is not current: {group}");
    Ok(group["leader"].as_str().and_then(|name| name.strip_prefix('n')).context("no leader")?.parse()?)
}

/// A connection to one server, with one request at a time.
pub struct NatsClient {
    stream: BufReader<TcpStream>,
    inbox: String,
}

impl NatsClient {
    pub async fn connect(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let inbox = format!("_INBOX.{}", rand::random::<u64>());
        let options = json!({"verbose": false, "headers": true, "no_responders": true});
        let greeting = format!("CONNECT {options}\r\nSUB {inbox} 1\r\n");
        let mut client = NatsClient { stream: BufReader::new(stream), inbox };
        client.send(&greeting).await?;
        Ok(client)
    }

    pub async fn put(&mut self, key: &str, value: &str) -> Result<()> {
        let reply = self.call(&format!("$KV.b.{key}"), value).await?;
        ensure!(reply["seq"].is_u64(), "NATS has not stored {key}: {reply}");
        Ok(())
    }

    /// Reads from a replica, without asking the leader. The value of a missing key is empty.
    pub async fn get(&mut self, key: &str) -> Result<Vec<u8>> {
        self.request(&format!("$JS.API.DIRECT.GET.KV_b.$KV.b.{key}"), "").await
    }

    /// Watches all keys: from now on, [`NatsClient::next_message`] returns each new value.
    pub async fn watch(&mut self) -> Result<()> {
        let subject = format!("{}.watch", self.inbox);
        self.send(&format!("SUB {subject} 2\r\n")).await?;
        let config = json!({
            "deliver_subject": subject, "deliver_policy": "new", "ack_policy": "none",
            "mem_storage": true, "num_replicas": 1,
        });
        let request = json!({"stream_name": "KV_b", "config": config});
        self.call("$JS.API.CONSUMER.CREATE.KV_b", &request.to_string()).await.map(drop)
    }

    /// The payload of the next message, without its headers.
    pub async fn next_message(&mut self) -> Result<Vec<u8>> {
        loop {
            let mut line = String::new();
            ensure!(self.stream.read_line(&mut line).await? > 0, "NATS has closed the connection");
            let (header_bytes, total_bytes) = match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["MSG", .., total] => (0, total.parse::<usize>()?),
                ["HMSG", .., headers, total] => (headers.parse()?, total.parse()?),
                ["-ERR", ..] => bail!("NATS: {}", line.trim()),
                ["PING"] => {
                    self.send("PONG\r\n").await?;
                    continue;
                }
                _ => continue,
            };
            let mut message = vec![0; total_bytes + "\r\n".len()];
            self.stream.read_exact(&mut message).await?;
            return Ok(message.get(header_bytes..total_bytes).context("the headers are too long")?.to_vec());
        }
    }

    /// Sends a request whose reply is JSON, and fails if the reply is an error.
    async fn call(&mut self, subject: &str, body: &str) -> Result<Value> {
        let reply: Value = serde_json::from_slice(&self.request(subject, body).await?)
            .with_context(|| format!("{subject} has no responder"))?;
        ensure!(reply["error"].is_null(), "{subject}: {reply}");
        Ok(reply)
    }

    async fn request(&mut self, subject: &str, body: &str) -> Result<Vec<u8>> {
        self.send(&format!("PUB {subject} {} {}\r\n{body}\r\n", self.inbox, body.len())).await?;
        self.next_message().await
    }

    async fn send(&mut self, text: &str) -> Result<()> {
        Ok(self.stream.write_all(text.as_bytes()).await?)
    }
}
