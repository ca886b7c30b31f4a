//! The bytes that cross the network when one byte of a folder has changed, and those that the disks read.
//!
//! The former are counted on the loopback interface, with all headers, so no other program may use it
//! meanwhile.

use crate::chinwag::Chinwag;
use crate::cluster::{run, until};
use crate::file::write_random_folder;
use crate::rsync::Rsync;
use crate::syncthing::Syncthing;
use crate::{Figures, Setup};
use anyhow::{Context as _, Result};
use chinwag_bench::cost;
use chinwag_bench::report::note;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

/// The time for the traffic that follows a transfer.
const SETTLE_TIME: Duration = Duration::from_secs(1);
const CHANGED_FILE: &str = "0/7";

/// Count the bytes after a change of one byte in a folder, compared with rsync and Syncthing
#[derive(Debug, clap::Args)]
pub struct ChangeArgs {
    /// The number of files, of 20 kB each
    #[arg(long, value_name = "N", default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(10..))]
    files: u32,
}

impl ChangeArgs {
    pub async fn run(self, setup: &Setup) -> Result<Figures> {
        let dir = setup.directory()?;
        let folder = dir.path().join("folder");
        write_random_folder(&folder, self.files)?;

        note("chinwag ...");
        let overlay = Chinwag::start(setup, 2).await?;
        let copy = overlay.share(&folder).await?;
        // A get needs a new place. The receiver is an owner, so it reads the unchanged chunks from its disk.
        fs::remove_dir_all(&copy)?;
        let ours = measure(&folder, &copy, async { overlay.share(&folder).await.map(drop) }).await?;
        let reads = self.measure_reads(&overlay, &folder, &copy).await?;
        drop(overlay);

        note("rsync ...");
        let server = Rsync::start(setup, Ipv4Addr::LOCALHOST).await?;
        let send = async || run(server.send_command(&folder.join(""))).await;
        send().await?;
        let rsync = measure(&folder, &server.destination(), send()).await?;
        drop(server);

        note("Syncthing ...");
        let devices = Syncthing::start(setup, 2).await?;
        let copy = devices.share_folder(&folder, self.files).await?;
        let syncthing = measure(&devices.shared_path(0), &copy, devices.scan()).await?;

        let title = format!("bytes after a change of one byte in a folder of {} files", self.files);
        let rows = [("chinwag", ours), ("rsync", rsync), ("syncthing", syncthing)];
        let mut figures = Figures::table("change", &title, ["kilobytes", "seconds"], &rows);
        figures.json["reads"] = reads.json;
        figures.text += &format!("\n{}", reads.text);
        Ok(figures)
    }

    /// Repeats the put without a change.
    async fn measure_reads(&self, overlay: &Chinwag, folder: &Path, copy: &Path) -> Result<Figures> {
        let pids = overlay.cluster.pids();
        let counters = || {
            let read = |pid| anyhow::Ok(cost::read_by(pid)? as f64 / f64::from(self.files) / 20_000.0);
            anyhow::Ok([
                read(std::process::id())?,
                read(pids[0])?,
                read(pids[1])?,
                cost::cpu_of_children()?.as_secs_f64(),
            ])
        };

        let mut put = overlay.command(0, &["file", "put", "--wait", "all", "--as", "film"]);
        put.arg(folder);
        let mut rsync = Command::new("rsync");
        rsync.arg("-a").arg(folder.join("")).arg(copy);

        let mut rows = Vec::new();
        for (name, command) in [("put", put), ("rsync", rsync)] {
            let before = counters()?;
            run(command).await?;
            let after = counters()?;
            rows.push((name, std::array::from_fn(|n| after[n] - before[n])));
        }

        let title = "bytes read without a change, as multiples of the folder's size";
        Ok(Figures::table("change", title, ["command", "sender", "other_owner", "command_cpu_s"], &rows))
    }
}

/// Changes a byte in `folder`, runs `send`, and waits for the change in `copy`.
/// Returns kilobytes and seconds.
async fn measure(folder: &Path, copy: &Path, send: impl Future<Output = Result<()>>) -> Result<[f64; 2]> {
    tokio::time::sleep(SETTLE_TIME).await;
    let path = folder.join(CHANGED_FILE);
    let file = File::options().write(true).open(&path)?;
    file.write_all_at(&[!fs::read(&path)?[0]], 0)?;
    file.set_modified(SystemTime::now())?;
    let before = loopback_bytes()?;
    let begun = Instant::now();
    send.await?;
    until("the change has arrived", async || {
        Ok(fs::read(copy.join(CHANGED_FILE)).ok() == Some(fs::read(&path)?))
    })
    .await?;
    let seconds = begun.elapsed().as_secs_f64();
    tokio::time::sleep(SETTLE_TIME).await;
    Ok([(loopback_bytes()? - before) as f64 / 1_000.0, seconds])
}

fn loopback_bytes() -> Result<u64> {
    let devices = fs::read_to_string("/proc/net/dev")?;
    let counters =
        devices.lines().find_map(|line| line.trim().strip_prefix("lo:")).context("no loopback interface")?;
    Ok(counters.split_whitespace().next().unwrap_or_default().parse()?)
}
