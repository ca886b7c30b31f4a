//! Time to open a store with many keys after `kill -9`: until its process lists its members, and until it answers
//! reads. A daemon also has a peer, in this process, which notes when it is a member again.
//!
//! Only the process is killed, not the machine: for all systems, the files are in the page cache. SQLite runs in this
//! process; `kill -9` would leave its files as they are, so a copy of them is opened.

use super::figures::{Bound, ExperimentResults, Statistic, SystemFigures};
use crate::cost;
use crate::etcd::{self, Etcd};
use crate::http::Connections;
use crate::load::{self, Plan};
use crate::processes::Binaries;
use crate::report::note;
use crate::scratch::{self, Store};
use crate::sqlite;
use crate::standalone::Standalone;
use anyhow::{Context as _, Result, ensure};
use chinwag_api::{InviteReply, Status, WriteOp, WriteRequest, paths};
use chinwag_daemon::config::InviteSource;
use chinwag_daemon::library::Node;
use chinwag_daemon::{Config, bench};
use serde_json::{Value, json};
use std::future::Future;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Operations per request to chinwag.
const OPS_PER_REQUEST: usize = 256;
/// Concurrent requests while a store is filled.
const FILL_CONCURRENCY: usize = 8;
/// Time limit for filling a store.
const FILL_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Time limit for opening a store.
const OPEN_TIMEOUT: Duration = Duration::from_secs(600);
/// Interval between attempts to read.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const MIB: f64 = 1_048_576.0;

/// Parameters.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of keys.
    pub keys: usize,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// Number of times each store is killed and opened.
    pub runs: usize,
    /// Type of file system.
    pub store: Store,
    /// Directory; its file system is measured.
    pub dir: Option<PathBuf>,
    /// Directory of chinwag's binaries.
    pub bin_dir: Option<PathBuf>,
    /// Whether SQLite and etcd are measured too.
    pub others: bool,
}

impl Options {
    fn value(&self, number: usize) -> Vec<u8> {
        format!("{number:0width$}", width = self.value_bytes).into_bytes()
    }

    /// A key from the middle of the file.
    fn middle_key_number(&self) -> usize {
        self.keys / 2
    }
}

fn key(number: usize) -> String {
    format!("open/{number:09}")
}

/// Runs the experiment.
///
/// # Errors
/// If a system doesn't start, refuses a request, or has lost data.
pub fn run(options: &Options) -> Result<ExperimentResults> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(measure(options))
}

async fn measure(options: &Options) -> Result<ExperimentResults> {
    let dir = scratch::directory(options.store, options.dir.as_deref())?;
    let at = |name: &str| -> Result<PathBuf> {
        let path = dir.path().join(name);
        std::fs::create_dir(&path)?;
        Ok(path)
    };
    let mut sheet = ExperimentResults {
        details: vec![
            ("keys", json!(options.keys)),
            ("value_bytes", json!(options.value_bytes)),
            ("runs", json!(options.runs)),
            ("store", json!(options.store)),
            ("page_cache", json!("warm")),
            ("etcd_version", json!(etcd::version().filter(|_| options.others))),
            ("sqlite_version", json!(Some(rusqlite::version()).filter(|_| options.others))),
        ],
        ..ExperimentResults::default()
    };
    sheet.columns.push(("chinwag", measure_chinwag(options, &at("chinwag")?).await?));
    if options.others {
        sheet.columns.push(("sqlite", measure_sqlite(options, &at("sqlite")?, &at("copy")?)?));
        let etcd = if etcd::is_installed() {
            measure_etcd(options, &at("etcd")?).await?
        } else {
            SystemFigures::skipped(etcd::NOT_INSTALLED)
        };
        sheet.columns.push(("etcd", etcd));
    }
    sheet.target("reads_answered_after_ms", Statistic::Median, Bound::AtMost, 2_000.0);
    sheet.target("alive_at_peer_after_ms", Statistic::Median, Bound::AtMost, 100.0);
    Ok(sheet)
}

/// The figures of several starts.
#[derive(Debug, Default)]
struct OpenTimes {
    members: Vec<f64>,
    reads: Vec<f64>,
    /// Processor time of the process until it answers, which excludes other activity of the machine.
    processor: Vec<f64>,
}

impl OpenTimes {
    fn into_column(self, fill: Duration, disk: u64, resident: Option<u64>) -> SystemFigures {
        let mut column = SystemFigures::default();
        column.spread("reads_answered_after_ms", self.reads);
        column.spread("members_answered_after_ms", self.members);
        column.spread("processor_time_until_then_ms", self.processor);
        column.one("disk_mib", disk as f64 / MIB);
        if let Some(resident) = resident {
            column.one("resident_mib", resident as f64 / MIB);
        }
        column.one("fill_s", fill.as_secs_f64());
        column
    }
}

fn elapsed_ms(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1e3
}

/// Retries until the server answers. Returns the time since `begun`.
async fn retry_until_answered<T, F>(begun: Instant, mut ask: impl FnMut() -> F) -> Result<f64>
where
    F: Future<Output = Result<T>>,
{
    loop {
        match ask().await {
            Ok(_) => return Ok(elapsed_ms(begun)),
            Err(error) if begun.elapsed() > OPEN_TIMEOUT => return Err(error.context("it does not open")),
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

async fn measure_chinwag(options: &Options, data: &Path) -> Result<SystemFigures> {
    note(&format!("chinwag takes {} keys ...", options.keys));
    let binaries = Binaries::find(options.bin_dir.as_deref())?;
    let mut daemon = Standalone::start(&binaries, data, &[])?;
    let peer = start_peer(&daemon.connections().await?, &data.with_file_name("peer")).await?;
    let begun = Instant::now();
    fill(options, OPS_PER_REQUEST, daemon.connections().await?, |connections, rows| async move {
        let ops = rows.into_iter().map(|(key, value)| WriteOp::Set { key, value: value.into() }.into());
        let request = WriteRequest { ops: ops.collect(), ..WriteRequest::default() };
        connections.post(paths::WRITE, serde_json::to_vec(&request)?).await.map(drop)
    })
    .await?;
    let filled = begun.elapsed();
    let mut alive = Vec::new();
    let (mut opened, path) = (OpenTimes::default(), paths::cell(&key(options.middle_key_number()), &[]));
    for run in 1..=options.runs {
        note(&format!("chinwag is opened, {run} of {} ...", options.runs));
        await_peer(&daemon.connections().await?).await?;
        daemon.kill_9();
        retry_until_answered(Instant::now(), async || {
            ensure!(crate::ours::alive_members(&peer).await? == 1, "the peer does not notice the crash");
            Ok(())
        })
        .await?;
        let mut events = peer.events();
        let begun = Instant::now();
        daemon.restart()?;
        let is_alive = async {
            while let Ok(event) = events.next().await {
                if event.name == "member.alive" {
                    return Some(elapsed_ms(begun));
                }
            }
            None
        };
        alive
            .push(tokio::time::timeout(OPEN_TIMEOUT, is_alive).await?.context("the peer has missed events")?);
        let connections = daemon.connections().await?;
        opened.members.push(retry_until_answered(begun, || connections.get(paths::MEMBERS)).await?);
        opened.reads.push(retry_until_answered(begun, || connections.get(&path)).await?);
        opened.processor.push(cost::cpu_of(daemon.pid())?.as_secs_f64() * 1e3);
        let cell: Value = serde_json::from_slice(&connections.get(&path).await?)?;
        let value = String::from_utf8(options.value(options.middle_key_number()))?;
        ensure!(cell.to_string().contains(&value), "the daemon has lost a value: {cell}");
        let status: Value = serde_json::from_slice(&connections.get(paths::STATUS).await?)?;
        ensure!(status["keys"] == options.keys, "the daemon has lost keys: {status}");
    }
    let resident = cost::memory_of(daemon.pid())?.resident_bytes;
    peer.stop().await;
    let mut column = opened.into_column(filled, directory_bytes(data)?, Some(resident));
    column.spread("alive_at_peer_after_ms", alive);
    Ok(column)
}

/// Starts a second member of a daemon's overlay.
async fn start_peer(daemon: &Connections, data: &Path) -> Result<Node> {
    let invite: InviteReply = serde_json::from_slice(&daemon.post(paths::INVITE, b"{}".to_vec()).await?)?;
    let config = crate::ours::config(Ipv4Addr::LOCALHOST.into(), data, "peer")?;
    Ok(bench::start(Config {
        join: Some(InviteSource::Invite(invite.token.parse()?)),
        snapshots: false,
        ..config
    })
    .await?)
}

/// Waits until the peer has the daemon's state, and is idle.
async fn await_peer(daemon: &Connections) -> Result<()> {
    let is_in_sync = async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let status: Status = serde_json::from_slice(&daemon.get(paths::STATUS).await?)?;
        ensure!(status.in_sync.members == 2, "the peer does not catch up");
        Ok(())
    };
    retry_until_answered(Instant::now(), is_in_sync).await.map(drop)
}

async fn measure_etcd(options: &Options, data: &Path) -> Result<SystemFigures> {
    note(&format!("etcd takes {} keys ...", options.keys));
    let mut server = Etcd::start(data)?;
    server.ready().await?;
    let begun = Instant::now();
    fill(options, etcd::OPS_MAX, server.connections(), |connections, rows| async move {
        etcd::put_all(&connections, &rows).await
    })
    .await?;
    let filled = begun.elapsed();
    let (mut opened, probe) = (OpenTimes::default(), key(options.middle_key_number()));
    for run in 1..=options.runs {
        note(&format!("etcd is opened, {run} of {} ...", options.runs));
        server.kill_9();
        let begun = Instant::now();
        server.restart()?;
        let connections = server.connections();
        opened.members.push(retry_until_answered(begun, || etcd::members(&connections)).await?);
        opened.reads.push(retry_until_answered(begun, || etcd::get(&connections, &probe)).await?);
        opened.processor.push(cost::cpu_of(server.pid())?.as_secs_f64() * 1e3);
        let value = etcd::get(&connections, &probe).await?;
        ensure!(value == options.value(options.middle_key_number()), "etcd has lost a value");
    }
    let resident = cost::memory_of(server.pid())?.resident_bytes;
    Ok(opened.into_column(filled, directory_bytes(data)?, Some(resident)))
}

fn measure_sqlite(options: &Options, dir: &Path, copy: &Path) -> Result<SystemFigures> {
    note(&format!("SQLite takes {} keys ...", options.keys));
    let mut db = sqlite::open(dir)?;
    let begun = Instant::now();
    sqlite::fill(&mut db, (0..options.keys).map(|n| (key(n), options.value(n))))?;
    let filled = begun.elapsed();
    let mut opened = OpenTimes::default();
    for _ in 0..options.runs {
        let files = sqlite::copy_of_files(dir, copy)?;
        let begun = Instant::now();
        let db = sqlite::open(copy)?;
        let value = sqlite::get(&db, &key(options.middle_key_number()))?;
        opened.reads.push(elapsed_ms(begun));
        ensure!(value == Some(options.value(options.middle_key_number())), "SQLite has lost a value");
        drop(db);
        for file in files {
            // SQLite deletes its write-ahead log when the database is closed.
            let _ = std::fs::remove_file(file);
        }
    }
    Ok(opened.into_column(filled, directory_bytes(dir)?, None))
}

/// Writes all keys, `batch` per request, with several concurrent requests.
async fn fill<W, F>(options: &Options, batch: usize, connections: Connections, write: W) -> Result<()>
where
    W: Fn(Arc<Connections>, Vec<(String, Vec<u8>)>) -> F + Send + Sync + 'static,
    F: Future<Output = Result<()>> + Send + 'static,
{
    let (options, connections) = (options.clone(), Arc::new(connections));
    let count = options.keys.div_ceil(batch) as u64;
    let plan = Plan { count, concurrent: FILL_CONCURRENCY, at_most: FILL_TIMEOUT };
    let outcome = load::drive(plan, move |number| {
        let from = number as usize * batch;
        let rows = (from..options.keys.min(from + batch)).map(|n| (key(n), options.value(n))).collect();
        let written = write(connections.clone(), rows);
        async move { written.await.map_err(|e| format!("{e:#}")) }
    })
    .await;
    ensure!(outcome.failed == 0, "it cannot be filled: {:?}", outcome.reasons);
    ensure!(outcome.latencies.count() == count, "it takes too long to fill it");
    Ok(())
}

/// The size of all files in a directory, recursively.
pub(super) fn directory_bytes(dir: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))? {
        let path = entry?.path();
        let about = path.symlink_metadata()?;
        bytes += if about.is_dir() { directory_bytes(&path)? } else { about.len() };
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sqlite_reopens_with_its_rows() {
        let [dir, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let options = Options {
            keys: 25_000,
            value_bytes: 16,
            runs: 2,
            store: Store::Disk,
            dir: None,
            bin_dir: None,
            others: true,
        };
        let column = measure_sqlite(&options, dir.path(), copy.path()).unwrap();
        let systems =
            ExperimentResults { columns: vec![("sqlite", column)], ..ExperimentResults::default() }.systems();
        let of = |name: &str| systems["sqlite"][name].clone();
        assert!(of("reads_answered_after_ms")["median"].as_f64().unwrap() > 0.0, "{systems:#}");
        assert!(of("disk_mib").as_f64().unwrap() > 25_000.0 * 30.0 / MIB, "{systems:#}");
        // SQLite runs in this process and has no members.
        assert!(of("members_answered_after_ms").is_null() && of("resident_mib").is_null(), "{systems:#}");
    }

    #[test]
    fn directory_size_includes_subdirectories() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("a")).unwrap();
        std::fs::write(dir.path().join("a/b"), [0; 10]).unwrap();
        std::fs::write(dir.path().join("c"), [0; 5]).unwrap();
        assert_eq!(directory_bytes(dir.path()).unwrap(), 15);
    }
}
