//! A large file, or a folder of small ones, from the disk of one member to that of another.

use crate::chinwag::Chinwag;
use crate::cluster::{Cluster, Usage};
use crate::syncthing::Syncthing;
use crate::{Figures, Setup};
use anyhow::{Result, ensure};
use chinwag_bench::cost;
use chinwag_bench::http::Connections;
use chinwag_bench::latency::Latencies;
use chinwag_bench::report::{self, note, number, us};
use hyper::Method;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::Serialize;
use serde_json::json;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const MIB: usize = 1 << 20;
const SMALL_FILE_BYTES: usize = 20_000;
const FILES_PER_DIRECTORY: u32 = 100;
/// Target for the space that a member keeps, as a multiple of the file's size.
const KEPT_RATIO_TARGET: f64 = 1.05;
const PEAK_MIB_TARGET: f64 = 64.0;
/// Target for the p99 of `set` during the transfer, as a multiple of that of the idle overlay or of a bare
/// fsync.
const SET_RATIO_TARGET: f64 = 3.0;
/// The pause between two measured writes.
const PROBE_PAUSE: Duration = Duration::from_millis(2);
/// Duration of the measurement of the idle overlay.
const IDLE_TIME: Duration = Duration::from_secs(3);

/// Send a file from one member to another, compared with Syncthing
#[derive(Debug, clap::Args)]
pub struct FileArgs {
    /// The size of the file
    #[arg(long, value_name = "N", default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    mib: u32,
    /// Measure only one of the systems
    #[arg(long)]
    only: Option<System>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
enum System {
    Chinwag,
    Syncthing,
}

/// Send a folder of files of 20 kB from one member to another, compared with Syncthing
#[derive(Debug, clap::Args)]
pub struct FolderArgs {
    /// The number of files
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    files: u32,
}

impl FolderArgs {
    pub async fn run(self, setup: &Setup) -> Result<Figures> {
        let dir = setup.directory()?;
        let folder = dir.path().join("folder");
        write_random_folder(&folder, self.files)?;
        note("chinwag ...");
        let overlay = Chinwag::start(setup, 2).await?;
        let ours = measure(System::Chinwag, &overlay.cluster, &folder, overlay.share(&folder)).await?;
        drop(overlay);
        note("Syncthing ...");
        let devices = Syncthing::start(setup, 2).await?;
        let share = devices.share_folder(&folder, self.files);
        let theirs = measure(System::Syncthing, &devices.cluster, &devices.shared_path(0), share).await?;
        let rows = [("chinwag", ours), ("syncthing", theirs)]
            .map(|(system, t)| (system, [t.seconds, t.daemons_cpu_s, t.commands_cpu_s]));
        let title = format!("a folder of {} files from one member to another", self.files);
        Ok(Figures::table("folder", &title, ["seconds", "daemons_cpu_s", "commands_cpu_s"], &rows))
    }
}

/// The cost of one transfer.
#[derive(Debug, Serialize)]
struct Transfer {
    system: System,
    seconds: f64,
    daemons_cpu_s: f64,
    commands_cpu_s: f64,
    daemons_written_mib: f64,
    /// The disk space of the sender's directory, and of the receiver's.
    kept_mib: Vec<f64>,
    peak_resident_mib: f64,
}

/// The p99 of small writes, without and during a transfer.
#[derive(Debug, Serialize)]
struct WriteDelays {
    /// On the sender, and on the receiver.
    idle_set_p99_us: [f64; 2],
    set_p99_us: [f64; 2],
    fsync_p99_us: f64,
    /// The number of writes on the sender during the transfer.
    samples: u64,
}

impl FileArgs {
    pub async fn run(self, setup: &Setup) -> Result<Figures> {
        let dir = setup.directory()?;
        let film = dir.path().join("film");
        write_random_file(&film, self.mib)?;
        let mut transfers = Vec::new();
        let mut delays = None;
        if self.only != Some(System::Syncthing) {
            note("chinwag ...");
            let overlay = Chinwag::start(setup, 2).await?;
            transfers.push(measure(System::Chinwag, &overlay.cluster, &film, overlay.share(&film)).await?);
            drop(overlay);
            note("chinwag again, with writes ...");
            delays = Some(measure_writes(&Chinwag::start(setup, 2).await?, &film).await?);
        }
        if self.only != Some(System::Chinwag) {
            note("Syncthing ...");
            let devices = Syncthing::start(setup, 2).await?;
            transfers.push(measure(System::Syncthing, &devices.cluster, &film, devices.share(&film)).await?);
        }
        Ok(Figures {
            text: self.text(&transfers, delays.as_ref()),
            json: json!({"bench": "daily file", "mib": self.mib, "transfers": transfers, "writes": delays}),
        })
    }

    fn text(&self, transfers: &[Transfer], delays: Option<&WriteDelays>) -> String {
        let row = |t: &Transfer| {
            let figures = [t.seconds, t.daemons_cpu_s, t.commands_cpu_s, t.daemons_written_mib];
            let figures = figures.into_iter().chain(t.kept_mib.iter().copied()).chain([t.peak_resident_mib]);
            std::iter::once(format!("{:?}", t.system).to_lowercase()).chain(figures.map(number)).collect()
        };
        let mut rows: Vec<Vec<String>> = transfers.iter().map(row).collect();
        let kept = number(f64::from(self.mib) * KEPT_RATIO_TARGET);
        let peak = number(PEAK_MIB_TARGET);
        rows.push(["target", "Syncthing's", "-", "-", "-", &kept, &kept, &peak].map(String::from).into());

        let head = [
            "",
            "seconds",
            "CPU s, daemons",
            "commands",
            "written MiB",
            "kept, sender",
            "receiver",
            "peak MiB",
        ];
        let mut text =
            format!("{} MiB from one member to another\n\n{}", self.mib, report::table(&head, &rows));

        if let Some(delays) = delays {
            let rows = [(0, "sender"), (1, "receiver")].map(|(member, role)| {
                let idle = delays.idle_set_p99_us[member];
                let busy = delays.set_p99_us[member];
                let target = SET_RATIO_TARGET * idle.max(delays.fsync_p99_us);
                vec![role.to_owned(), us(idle), us(busy), us(delays.fsync_p99_us), us(target)]
            });
            let head = ["p99 of set", "idle", "in the transfer", "bare fsync in it", "target"];
            text += &format!("\n{}", report::table(&head, &rows));
        }

        text
    }
}

fn write_random_file(path: &Path, mib: u32) -> Result<()> {
    let mut file = File::create(path)?;
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut block = vec![0; MIB];
    for _ in 0..mib {
        random.fill_bytes(&mut block);
        file.write_all(&block)?;
    }
    Ok(file.sync_all()?)
}

pub fn write_random_folder(path: &Path, files: u32) -> Result<()> {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut content = vec![0; SMALL_FILE_BYTES];
    for n in 0..files {
        let dir = path.join((n / FILES_PER_DIRECTORY).to_string());
        fs::create_dir_all(&dir)?;
        random.fill_bytes(&mut content);
        fs::write(dir.join(n.to_string()), &content)?;
    }
    ensure!(Command::new("sync").arg("--file-system").arg(path).status()?.success(), "sync has failed");
    Ok(())
}

/// Runs `share`, which returns the path of a copy of `original`, and checks that copy.
async fn measure(
    system: System,
    cluster: &Cluster,
    original: &Path,
    share: impl Future<Output = Result<PathBuf>>,
) -> Result<Transfer> {
    let before = cluster.usage_since(Usage::default())?;
    let commands_before = cost::cpu_of_ended_children()?;

    let begun = Instant::now();
    let copy = share.await?;
    let seconds = begun.elapsed().as_secs_f64();

    let used = cluster.usage_since(before)?;
    let commands = cost::cpu_of_ended_children()? - commands_before;

    ensure!(Command::new("diff").arg("-rq").arg(original).arg(copy).status()?.success(), "the copy differs");
    let mib = |bytes: u64| bytes as f64 / MIB as f64;
    Ok(Transfer {
        system,
        seconds,
        daemons_cpu_s: used.cpu.as_secs_f64(),
        commands_cpu_s: commands.as_secs_f64(),
        daemons_written_mib: mib(used.written_bytes),
        kept_mib: cluster.kept_bytes().into_iter().map(mib).collect(),
        peak_resident_mib: mib(cluster.peak_resident_bytes()?),
    })
}

async fn measure_writes(overlay: &Chinwag, film: &Path) -> Result<WriteDelays> {
    let idle = async {
        tokio::time::sleep(IDLE_TIME).await;
        Ok(())
    };
    let [idle_sender, idle_receiver, _] = probe_during(overlay, idle).await?;
    let [sender, receiver, fsync] =
        probe_during(overlay, async { overlay.share(film).await.map(drop) }).await?;
    let p99 = |latencies: &Latencies| latencies.summary().p99_us;
    Ok(WriteDelays {
        idle_set_p99_us: [p99(&idle_sender), p99(&idle_receiver)],
        set_p99_us: [p99(&sender), p99(&receiver)],
        fsync_p99_us: p99(&fsync),
        samples: sender.count(),
    })
}

/// The latencies of `set` on both members, and of a bare fsync, while `work` runs.
async fn probe_during(overlay: &Chinwag, work: impl Future<Output = Result<()>>) -> Result<[Latencies; 3]> {
    let is_done = Arc::new(AtomicBool::new(false));
    let [sender, receiver] =
        [0, 1].map(|member| tokio::spawn(probe_set(overlay.connections(member), member, is_done.clone())));
    let file = File::create(overlay.cluster.dir().join("appended"))?;
    let done = is_done.clone();
    let fsync = tokio::task::spawn_blocking(move || probe_fsync(file, &done));
    let worked = work.await;
    is_done.store(true, Ordering::Relaxed);
    worked?;
    Ok([sender.await??, receiver.await??, fsync.await??])
}

async fn probe_set(api: Connections, member: usize, is_done: Arc<AtomicBool>) -> Result<Latencies> {
    let mut latencies = Latencies::default();
    let path = format!("/v1/keys/probe-{member}");
    while !is_done.load(Ordering::Relaxed) {
        let begun = Instant::now();
        api.ask(Method::PUT, &path, format!("{:0100}", latencies.count()).into_bytes()).await?;
        latencies.record(begun.elapsed());
        tokio::time::sleep(PROBE_PAUSE).await;
    }
    Ok(latencies)
}

fn probe_fsync(mut file: File, is_done: &AtomicBool) -> Result<Latencies> {
    let mut latencies = Latencies::default();
    while !is_done.load(Ordering::Relaxed) {
        let begun = Instant::now();
        file.write_all(&[b'x'; 100]).and_then(|()| file.sync_data())?;
        latencies.record(begun.elapsed());
        std::thread::sleep(PROBE_PAUSE);
    }
    Ok(latencies)
}
