//! etcd as a process, used through its HTTP/JSON gateway.

use anyhow::Result;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chinwag_bench::http::Connections;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

/// The etcd executable, from Debian's package `etcd-server`.
const PROGRAM: &str = "etcd";
/// The reason for the error if etcd is missing.
pub const NOT_INSTALLED: &str = "it is not installed; try: apt-get install etcd-server";
/// etcd's storage quota: enough for all writes including history; the default of 2 GiB isn't.
const QUOTA_BYTES: u64 = 8 * 1024 * 1024 * 1024;

/// Whether etcd is installed.
pub fn is_installed() -> bool {
    let version = Command::new(PROGRAM).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    version.is_ok_and(|status| status.success())
}

/// The command of server number `member` in a cluster whose servers have the peer addresses `peers`.
pub fn command(data: &Path, clients: SocketAddr, member: usize, peers: &[SocketAddr]) -> Command {
    let (clients, own) = (format!("http://{clients}"), format!("http://{}", peers[member]));
    let cluster: Vec<String> =
        peers.iter().enumerate().map(|(n, peer)| format!("n{n}=http://{peer}")).collect();
    let mut command = Command::new(PROGRAM);
    command
        .args(["--name", &format!("n{member}"), "--log-level", "error", "--logger", "zap", "--data-dir"])
        .arg(data);
    command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
    command.args(["--listen-peer-urls", &own, "--initial-advertise-peer-urls", &own]);
    command.args(["--initial-cluster", &cluster.join(",")]);
    command.args(["--quota-backend-bytes", &QUOTA_BYTES.to_string()]);
    command
}

fn put_request(key: &str, value: &[u8]) -> Value {
    json!({ "key": STANDARD.encode(key), "value": STANDARD.encode(value) })
}

/// Writes at most 128 keys, which is etcd's limit, in one transaction.
pub async fn put_all(connections: &Connections, rows: &[(String, Vec<u8>)]) -> Result<()> {
    let puts = rows.iter().map(|(key, value)| json!({ "requestPut": put_request(key, value) }));
    let request = json!({ "success": puts.collect::<Vec<_>>() }).to_string();
    connections.post("/v3/kv/txn", request.into_bytes()).await.map(drop)
}

/// The number of keys that this server has, without asking the others.
pub async fn count(connections: &Connections) -> Result<u64> {
    let request = json!({ "key": "AA==", "range_end": "AA==", "count_only": true, "serializable": true });
    let answer: Value =
        serde_json::from_slice(&connections.post("/v3/kv/range", request.to_string().into_bytes()).await?)?;
    // The gateway sends 64-bit numbers as text, and leaves out zero.
    Ok(answer["count"].as_str().map_or(Ok(0), str::parse)?)
}
