//! etcd's servers, and a client of their native gRPC API.

use crate::bulk::BATCH_KEYS;
use crate::cluster::{Cluster, run};
use crate::grpc::{Channel, Replies};
use crate::hosts::Hosts;
use crate::peers;
use anyhow::{Context as _, Result};
use prost::Message;
use std::net::SocketAddr;
use std::process::Command;

const PROGRAM: &str = "etcd";
/// etcd's storage quota: enough for all writes including history; the default of 2 GiB isn't.
const QUOTA_BYTES: u64 = 8 * 1024 * 1024 * 1024;

/// Starts `size` servers, and returns the address of each for clients.
pub fn spawn(cluster: &mut Cluster, hosts: Hosts<'_>, size: usize) -> Result<Vec<SocketAddr>> {
    peers::version(PROGRAM)?;
    let [grpc, http, raft] = hosts.addresses(size)?;
    let all: Vec<String> = raft.iter().enumerate().map(|(n, peer)| format!("n{n}=http://{peer}")).collect();
    for member in 0..size {
        let url = |list: &[SocketAddr]| format!("http://{}", list[member]);
        let listener = |list: &[SocketAddr]| format!("http://{}", hosts.listener(list[member]));
        let mut command = Command::new(PROGRAM);
        command.args(["--name", &format!("n{member}"), "--log-level", "error", "--logger", "zap"]);
        command.arg("--data-dir").arg(cluster.home(member));
        command.args(["--listen-client-urls", &listener(&grpc), "--advertise-client-urls", &url(&grpc)]);
        // With a separate port for HTTP, gRPC doesn't pass through a multiplexer.
        command.args(["--listen-client-http-urls", &listener(&http)]);
        command.args(["--listen-peer-urls", &listener(&raft), "--initial-advertise-peer-urls", &url(&raft)]);
        command.args(["--initial-cluster", &all.join(",")]);
        command.args(["--quota-backend-bytes", &QUOTA_BYTES.to_string()]);
        command.args(["--max-txn-ops", &BATCH_KEYS.to_string()]);
        cluster.spawn(hosts.place(member, command))?;
    }
    Ok(grpc)
}

/// The number of the leader. Fails until all servers answer and one of them leads.
pub async fn leader(servers: &[SocketAddr]) -> Result<usize> {
    let mut leader = None;
    for (member, address) in servers.iter().enumerate() {
        let mut channel = Channel::connect(*address).await?;
        let status: StatusResponse = channel.call("etcdserverpb.Maintenance/Status", &()).await?;
        if status.header.is_some_and(|header| header.member_id == status.leader) {
            leader = Some(member);
        }
    }
    leader.context("etcd has no leader")
}

/// Fails with a hint if `etcdctl` isn't installed.
pub async fn check_etcdctl() -> Result<()> {
    let mut command = Command::new("etcdctl");
    command.arg("version");
    run(command).await.with_context(|| format!("etcdctl is missing; {}", peers::INSTALL_HINT))
}

/// The command line of a server's user.
pub fn etcdctl(server: SocketAddr, args: &[&str]) -> Command {
    let mut command = Command::new("etcdctl");
    command.args(["--command-timeout=60s", &format!("--endpoints={server}")]).args(args);
    command
}

/// A connection to one server. Its reads are serializable: the server answers without asking the others.
pub struct EtcdClient(Channel);

impl EtcdClient {
    pub async fn connect(address: SocketAddr) -> Result<Self> {
        Ok(EtcdClient(Channel::connect(address).await?))
    }

    pub async fn put(&mut self, key: String, value: String) -> Result<()> {
        self.0.call("etcdserverpb.KV/Put", &PutRequest { key, value }).await
    }

    /// Writes at most [`BATCH_KEYS`] keys in one transaction.
    pub async fn put_all(&mut self, rows: Vec<(String, String)>) -> Result<()> {
        let put = |(key, value)| RequestOp { request_put: Some(PutRequest { key, value }) };
        self.0.call("etcdserverpb.KV/Txn", &TxnRequest { success: rows.into_iter().map(put).collect() }).await
    }

    pub async fn get(&mut self, key: &str) -> Result<Vec<u8>> {
        let mut reply = self.range(RangeRequest { key: key.into(), ..RangeRequest::default() }).await?;
        Ok(reply.kvs.pop().with_context(|| format!("etcd has no key {key}"))?.value)
    }

    pub async fn count(&mut self) -> Result<u64> {
        // The range from "\0" to "\0" means all keys.
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
        Ok(self.range(RangeRequest { count_only: true, ..all }).await?.count)
    }

    /// Returns once the server has applied all committed writes, because this one read is linearizable.
    pub async fn wait_for_writes(&mut self) -> Result<()> {
        self.0
            .call("etcdserverpb.KV/Range", &RangeRequest { key: "\0".into(), ..RangeRequest::default() })
            .await
    }

    async fn range(&mut self, request: RangeRequest) -> Result<RangeResponse> {
        self.0.call("etcdserverpb.KV/Range", &RangeRequest { serializable: true, ..request }).await
    }

    /// Watches all keys. Returns once the server has confirmed the watch.
    pub async fn watch(mut self) -> Result<Replies> {
        let all = WatchCreateRequest { key: "\0".into(), range_end: "\0".into() };
        let request = WatchRequest { create_request: Some(all) };
        let mut replies = self.0.stream("etcdserverpb.Watch/Watch", &request).await?;
        replies.next().await?.context("etcd has ended the watch")?;
        Ok(replies)
    }
}

// The fields that we use of etcd's `rpc.proto`.
// `string` and `bytes` have the same encoding, and `()` skips all fields.

#[derive(Message)]
struct PutRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    request_put: Option<PutRequest>,
}

#[derive(Message)]
struct RangeRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    range_end: String,
    #[prost(bool, tag = "7")]
    serializable: bool,
    #[prost(bool, tag = "9")]
    count_only: bool,
}

#[derive(Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
    #[prost(uint64, tag = "4")]
    count: u64,
}

#[derive(Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

#[derive(Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create_request: Option<WatchCreateRequest>,
}

#[derive(Message)]
struct WatchCreateRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    range_end: String,
}

#[derive(Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}
