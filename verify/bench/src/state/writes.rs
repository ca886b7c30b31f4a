//! Durable writes: a daemon, SQLite and etcd on the same disk, at the same time, and the limit of the disk.
//!
//! Each system has the same clients, which write one key after the other and wait for each. For chinwag and etcd they
//! use persistent connections to another process. The systems take turns, so that other disk activity affects all of
//! them.

use super::figures::{Bound, ExperimentResults, Statistic, SystemFigures};
use crate::disk::{AppendFile, BareRedb};
use crate::http::Connections;
use crate::load::{self, Outcome, Plan};
use crate::metrics::Commits;
use crate::processes::Binaries;
use crate::report::note;
use crate::scratch::{self, Store};
use crate::sqlite::Sqlite;
use crate::standalone::Standalone;
use crate::{etcd, fsyncs};
use anyhow::{Context as _, Result, bail, ensure};
use chinwag_api::runtime::Runtime;
use chinwag_api::{WriteOp, WriteRequest};
use chinwag_daemon::library::Node;
use chinwag_daemon::{Config, bench};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tempfile::TempDir;

/// Turns per system.
const TURNS_PER_SYSTEM: u32 = 3;
/// Number of keys, which are overwritten repeatedly.
const KEYS: u64 = 1_000;
/// The disk's limit is reported up to this value. Beyond it, the processor is the limit.
const PER_SECOND_MAX: f64 = 50_000.0;
/// Duration of the fsync count.
const FSYNC_COUNT_TIME: Duration = Duration::from_secs(2);

/// Parameters.
#[derive(Debug, Clone)]
pub struct Options {
    /// Numbers of concurrent clients, measured one after the other.
    pub clients: Vec<usize>,
    /// Total duration per system and number of clients.
    pub seconds: u64,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// Type of file system.
    pub store: Store,
    /// Directory; its file system is measured.
    pub dir: Option<PathBuf>,
    /// Directory of chinwag's binaries.
    pub bin_dir: Option<PathBuf>,
    /// Whether SQLite and etcd are measured too.
    pub others: bool,
}

/// The target of the writes.
enum System {
    Chinwag(Connections),
    Embedded(Node),
    Sqlite(Sqlite),
    Etcd(Connections),
    Redb(BareRedb, AtomicU64),
    File(AppendFile),
}

impl System {
    fn name(&self) -> &'static str {
        match self {
            System::Chinwag(_) => "chinwag",
            System::Embedded(_) => "chinwag_embedded",
            System::Sqlite(_) => "sqlite",
            System::Etcd(_) => "etcd",
            System::Redb(..) => "redb",
            System::File(_) => "file",
        }
    }

    /// Systems without group commit are measured with one client.
    fn clients(&self, clients: &[usize]) -> Vec<usize> {
        if matches!(self, System::Redb(..) | System::File(_)) { vec![1] } else { clients.to_vec() }
    }

    async fn write(&self, number: u64, value_bytes: usize) -> Result<()> {
        let key = format!("bench/{}", number % KEYS);
        // Each write has a different value, because SQLite doesn't write an unchanged one.
        let mut value = format!("{number:0value_bytes$}").into_bytes();
        value.truncate(value_bytes);
        match self {
            System::Chinwag(connections) => {
                let op = WriteOp::Set { key, value: value.into() };
                let request = WriteRequest { ops: vec![op.into()], ..WriteRequest::default() };
                connections.post(chinwag_api::paths::WRITE, serde_json::to_vec(&request)?).await.map(drop)
            }
            System::Embedded(daemon) => {
                daemon.set(key, value).await?;
                Ok(())
            }
            System::Sqlite(db) => db.put(key, value).await,
            System::Etcd(connections) => etcd::put(connections, &key, &value).await,
            System::Redb(db, rows) => {
                tokio::task::block_in_place(|| db.insert(rows.fetch_add(1, Ordering::Relaxed), &value))
            }
            System::File(file) => tokio::task::block_in_place(|| file.append(&value)),
        }
    }
}

/// A system with a number of clients, and the results of all its turns.
struct Turn {
    system: Arc<System>,
    clients: usize,
    sum: Option<Outcome>,
    commits: Commits,
}

/// Runs the experiment.
///
/// # Errors
/// If a system doesn't start, or refuses a request.
pub fn run(options: &Options) -> Result<ExperimentResults> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(measure(options))
}

/// The running systems. They are stopped when this is dropped.
struct RunningSystems {
    systems: Vec<Arc<System>>,
    chinwag: Standalone,
    _etcd: Option<etcd::Etcd>,
    /// Must be dropped last.
    _dirs: [TempDir; 2],
}

async fn start(options: &Options) -> Result<RunningSystems> {
    let dir = scratch::directory(options.store, options.dir.as_deref())?;
    let at = |name: &str| -> Result<PathBuf> {
        let path = dir.path().join(name);
        std::fs::create_dir(&path)?;
        Ok(path)
    };
    let binaries = Binaries::find(options.bin_dir.as_deref())?;
    let mut chinwag = Standalone::start(&binaries, &at("chinwag")?, &[])?;
    let connections = chinwag.connections().await?;
    // A short path, because it contains a socket.
    let sockets = tempfile::Builder::new().prefix("cw-bench-").tempdir_in("/tmp").context("no /tmp")?;
    let embedded = start_embedded_daemon(&at("embedded")?, sockets.path()).await?;
    let mut systems = vec![
        System::File(AppendFile::create(dir.path())?),
        System::Redb(BareRedb::create(dir.path())?, AtomicU64::new(0)),
        System::Chinwag(connections),
        System::Embedded(embedded),
    ];
    let mut server = None;
    if options.others {
        systems.push(System::Sqlite(Sqlite::start(&at("sqlite")?)?));
        if etcd::is_installed() {
            let mut etcd = etcd::Etcd::start(&at("etcd")?)?;
            etcd.ready().await?;
            systems.push(System::Etcd(etcd.connections()));
            server = Some(etcd);
        }
    }
    let systems = systems.into_iter().map(Arc::new).collect();
    Ok(RunningSystems { systems, chinwag, _etcd: server, _dirs: [dir, sockets] })
}

/// A daemon in this process.
async fn start_embedded_daemon(data: &Path, sockets: &Path) -> Result<Node> {
    let runtime = sockets.join("run");
    Runtime::at(&runtime).create()?;
    let config = Config { runtime_dir: Some(runtime), ..Config::new(data.join("daemon"), "bench".parse()?) };
    Ok(bench::start(config).await?)
}

async fn measure(options: &Options) -> Result<ExperimentResults> {
    let started = start(options).await?;
    let mut turns: Vec<Turn> = Vec::new();
    for system in &started.systems {
        let turn = |clients| Turn { system: system.clone(), clients, sum: None, commits: Commits::default() };
        turns.extend(system.clients(&options.clients).into_iter().map(turn));
    }
    for round in 1..=TURNS_PER_SYSTEM {
        note(&format!("round {round} of {TURNS_PER_SYSTEM} ..."));
        for turn in &mut turns {
            turn.take(Duration::from_secs(options.seconds) / TURNS_PER_SYSTEM, options.value_bytes).await?;
        }
    }
    let counted = count_fsyncs(&started, options.value_bytes).await;
    drop(started.systems);
    let mut sheet = sheet(options, &turns, counted);
    for turn in turns {
        // The list of turns held all other references to the system.
        if let Some(System::Embedded(daemon)) = Arc::into_inner(turn.system) {
            daemon.stop().await;
        }
    }
    if options.others && !etcd::is_installed() {
        sheet.columns.push(("etcd", SystemFigures::skipped(etcd::NOT_INSTALLED)));
    }
    Ok(sheet)
}

impl Turn {
    async fn take(&mut self, at_most: Duration, value_bytes: usize) -> Result<()> {
        let before = self.commits_so_far().await?;
        let outcome = drive(&self.system, self.clients, at_most, value_bytes).await;
        self.commits += self.commits_so_far().await? - before;
        match &mut self.sum {
            Some(sum) => sum.absorb(outcome),
            none => *none = Some(outcome),
        }
        Ok(())
    }

    /// The daemon's commits since its start; unknown for other systems.
    async fn commits_so_far(&self) -> Result<Commits> {
        match &*self.system {
            System::Chinwag(connections) => Commits::of(connections).await,
            _ => Ok(Commits::default()),
        }
    }
}

/// The number of the next write, over all turns.
static WRITES: AtomicU64 = AtomicU64::new(0);

async fn drive(system: &Arc<System>, concurrent: usize, at_most: Duration, value_bytes: usize) -> Outcome {
    let system = system.clone();
    let plan = Plan { count: u64::MAX, concurrent, at_most };
    load::drive(plan, move |_| {
        let (system, number) = (system.clone(), WRITES.fetch_add(1, Ordering::Relaxed));
        async move { system.write(number, value_bytes).await.map_err(|e| format!("{e:#}")) }
    })
    .await
}

/// Counts the fsyncs per commit of the daemon, by tracing its system calls. This slows the daemon down, so nothing else
/// is measured meanwhile.
async fn count_fsyncs(started: &RunningSystems, value_bytes: usize) -> Result<f64> {
    ensure!(fsyncs::can_be_counted(), "strace is not installed");
    let system = started.systems.iter().find(|system| matches!(***system, System::Chinwag(_)));
    let system = system.context("there is no daemon")?;
    let System::Chinwag(connections) = &**system else { bail!("there is no daemon") };
    let counting = fsyncs::FsyncTracer::of(started.chinwag.pid()).await?;
    let before = Commits::of(connections).await?;
    drive(system, 1, FSYNC_COUNT_TIME, value_bytes).await;
    let commits = Commits::of(connections).await? - before;
    let fsyncs = counting.end().await?;
    let commits = commits.commits + commits.checkpoints;
    ensure!(commits > 0, "nothing was committed");
    Ok(fsyncs as f64 / commits as f64)
}

fn sheet(options: &Options, turns: &[Turn], fsyncs_per_commit: Result<f64>) -> ExperimentResults {
    let how = match &fsyncs_per_commit {
        Ok(_) => "by strace of the daemon, one client, beside its own count of commits".to_owned(),
        Err(why) => format!("not counted: {why:#}"),
    };
    let mut sheet = ExperimentResults {
        details: vec![
            ("value_bytes", json!(options.value_bytes)),
            ("store", json!(options.store)),
            ("seconds_each", json!(options.seconds)),
            ("fsyncs_counted", json!(how)),
            ("etcd_version", json!(etcd::version().filter(|_| options.others))),
            ("sqlite_version", json!(Some(rusqlite::version()).filter(|_| options.others))),
        ],
        ..ExperimentResults::default()
    };
    let figures = |turn: &Turn| turn.sum.as_ref().map(Outcome::figures);
    let bare = turns.iter().find(|turn| turn.system.name() == "file").and_then(figures);
    let (fsyncs_per_s, fsync_us) = bare.map_or((0.0, 0.0), |bare| (bare.per_second, bare.latency.p50_us));
    let mut columns: Vec<(&'static str, SystemFigures)> = Vec::new();
    let mut targets = Vec::new();
    for turn in turns {
        let (Some(figures), name) = (figures(turn), turn.system.name()) else { continue };
        if columns.iter().all(|(known, _)| *known != name) {
            columns.push((name, SystemFigures::default()));
        }
        let Some((_, column)) = columns.iter_mut().find(|(known, _)| *known == name) else { continue };
        let clients = turn.clients;
        let named = |what: &str| format!("clients_{clients}_{what}");
        let allowed = fsyncs_per_s * clients as f64;
        column.one(named("writes_per_s"), figures.per_second);
        column.one(named("of_what_the_disk_allows_ratio"), figures.per_second / allowed);
        column.one(named("p50_us"), figures.latency.p50_us);
        column.one(named("p99_us"), figures.latency.p99_us);
        column.one(named("p99_in_fsync_times_ratio"), figures.latency.p99_us / fsync_us);
        column.one(named("failed_writes"), figures.failed as f64);
        if name == "chinwag" {
            let commits = turn.commits.commits.max(1) as f64;
            column.one(named("writes_per_commit"), turn.commits.rows as f64 / commits);
            column.one(named("checkpoints"), turn.commits.checkpoints as f64);
            let target = (0.8 * allowed).min(PER_SECOND_MAX);
            targets.push((named("writes_per_s"), Bound::AtLeast, target));
            targets.push((named("p99_in_fsync_times_ratio"), Bound::AtMost, 3.0));
        }
    }
    if let Ok(fsyncs) = fsyncs_per_commit {
        columns.iter_mut().filter(|(name, _)| *name == "chinwag").for_each(|(_, column)| {
            column.one("fsyncs_per_commit", fsyncs);
        });
        targets.push(("fsyncs_per_commit".to_owned(), Bound::AtMost, 1.0));
    }
    // The first column is the one with targets.
    columns.sort_by_key(|(name, _)| *name != "chinwag");
    sheet.columns = columns;
    for (figure, bound, target) in targets {
        sheet.target(figure, Statistic::Median, bound, target);
    }
    sheet
}
