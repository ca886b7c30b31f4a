//! One etcd server as a process, used through its HTTP/JSON gateway.

use crate::http::{Connections, Endpoint};
use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The etcd executable, from Debian's package `etcd-server`.
const PROGRAM: &str = "etcd";
/// The reason shown instead of figures if etcd isn't installed.
pub const NOT_INSTALLED: &str = "it is not installed; try: apt-get install etcd-server";
/// Start-up time limit.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Interval at which a starting etcd is asked whether it is ready.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// etcd's storage quota: enough for all writes including history; the default of 2 GiB isn't.
const QUOTA_BYTES: u64 = 8 * 1024 * 1024 * 1024;
/// Operations per request: etcd's default limit.
pub const OPS_MAX: usize = 128;

/// An etcd process, which is killed when this is dropped.
#[derive(Debug)]
pub struct Etcd {
    data: PathBuf,
    clients: SocketAddr,
    peers: SocketAddr,
    child: Child,
}

/// Whether etcd is installed.
pub fn is_installed() -> bool {
    let version = Command::new(PROGRAM).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    version.is_ok_and(|status| status.success())
}

/// The version that the installed etcd reports.
pub fn version() -> Option<String> {
    let output = Command::new(PROGRAM).arg("--version").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    Some(text.lines().next()?.rsplit_once(' ')?.1.to_owned())
}

impl Etcd {
    /// Starts a server with its data in `data`, without waiting for it.
    ///
    /// # Errors
    /// If the etcd process can't be started.
    pub fn start(data: &Path) -> Result<Self> {
        let held = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
        let [clients, peers] = [held[0].local_addr()?, held[1].local_addr()?];
        drop(held);
        let child = spawn(data, clients, peers)?;
        Ok(Etcd { data: data.to_owned(), clients, peers, child })
    }

    /// etcd's process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// A pool of HTTP connections to this etcd.
    pub fn connections(&self) -> Connections {
        Connections::to(Endpoint::Tcp(self.clients))
    }

    /// Waits until etcd accepts writes.
    ///
    /// # Errors
    /// If etcd isn't ready within the start-up time limit.
    pub async fn ready(&mut self) -> Result<()> {
        let (begun, connections) = (Instant::now(), self.connections());
        while put(&connections, "bench-ready", b"").await.is_err() {
            if let Some(status) = self.child.try_wait()? {
                anyhow::bail!("etcd ended at once: {status}");
            }
            ensure!(begun.elapsed() < TIMEOUT, "etcd does not answer");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Kills etcd with `SIGKILL`, and waits for the process to end.
    pub fn kill_9(&mut self) {
        // `kill` and `wait` fail only if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Restarts etcd, without waiting until it is ready.
    ///
    /// # Errors
    /// If the etcd process can't be started.
    pub fn restart(&mut self) -> Result<()> {
        self.kill_9();
        self.child = spawn(&self.data, self.clients, self.peers)?;
        Ok(())
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.kill_9();
    }
}

fn spawn(data: &Path, clients: SocketAddr, peers: SocketAddr) -> Result<Child> {
    let mut command = command(data, clients, 0, &[peers]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().context(NOT_INSTALLED)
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

/// Writes one key, durably.
///
/// # Errors
/// If the request fails, or etcd refuses the write.
pub async fn put(connections: &Connections, key: &str, value: &[u8]) -> Result<()> {
    let request = put_request(key, value).to_string();
    connections.post("/v3/kv/put", request.into_bytes()).await.map(drop)
}

/// Writes at most [`OPS_MAX`] keys in one transaction.
///
/// # Errors
/// If the request fails, or etcd refuses the transaction.
pub async fn put_all(connections: &Connections, rows: &[(String, Vec<u8>)]) -> Result<()> {
    let puts = rows.iter().map(|(key, value)| json!({ "requestPut": put_request(key, value) }));
    let request = json!({ "success": puts.collect::<Vec<_>>() }).to_string();
    connections.post("/v3/kv/txn", request.into_bytes()).await.map(drop)
}

/// The value of a key.
///
/// # Errors
/// If etcd doesn't answer, or has no such key.
pub async fn get(connections: &Connections, key: &str) -> Result<Vec<u8>> {
    let request = json!({ "key": STANDARD.encode(key) }).to_string();
    let answer = connections.post("/v3/kv/range", request.into_bytes()).await?;
    let answer: Value = serde_json::from_slice(&answer)?;
    let value = answer["kvs"][0]["value"].as_str().with_context(|| format!("etcd has no {key}"))?;
    Ok(STANDARD.decode(value)?)
}

/// The number of keys that this server has, without asking the others.
///
/// # Errors
/// If etcd doesn't answer.
pub async fn count(connections: &Connections) -> Result<u64> {
    let request = json!({ "key": "AA==", "range_end": "AA==", "count_only": true, "serializable": true });
    let answer: Value =
        serde_json::from_slice(&connections.post("/v3/kv/range", request.to_string().into_bytes()).await?)?;
    // The gateway sends 64-bit numbers as text, and leaves out zero.
    Ok(answer["count"].as_str().map_or(Ok(0), str::parse)?)
}

/// Checks that the server has no other members.
///
/// # Errors
/// If etcd doesn't answer, or doesn't list exactly one member.
pub async fn members(connections: &Connections) -> Result<()> {
    let answer = connections.post("/v3/cluster/member/list", b"{}".to_vec()).await?;
    let answer: Value = serde_json::from_slice(&answer)?;
    ensure!(answer["members"].as_array().is_some_and(|all| all.len() == 1), "{answer}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn puts_survive_kill_9() {
        if !is_installed() {
            // Without etcd there is nothing to test.
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let mut etcd = Etcd::start(&dir.path().join("etcd")).unwrap();
        etcd.ready().await.unwrap();
        let rows = [("a".to_owned(), b"1".to_vec()), ("b".to_owned(), b"2".to_vec())];
        put_all(&etcd.connections(), &rows).await.unwrap();
        etcd.restart().unwrap();
        etcd.ready().await.unwrap();
        let connections = etcd.connections();
        members(&connections).await.unwrap();
        assert_eq!(get(&connections, "b").await.unwrap(), b"2");
        assert!(get(&connections, "c").await.is_err());
        assert!(version().is_some_and(|version| version.starts_with(|c: char| c.is_ascii_digit())));
    }
}
