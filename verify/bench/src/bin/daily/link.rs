//! A laptop that reaches the other members through a slow link.

use crate::chinwag::Chinwag;
use crate::cluster::{run, until};
use crate::rsync::Rsync;
use crate::{Figures, Setup};
use anyhow::{Result, ensure};
use chinwag_api::{Client, WriteRequest};
use chinwag_bench::latency::Latencies;
use chinwag_bench::link::{HOME, LAPTOP, Link};
use chinwag_bench::packets::Shape;
use chinwag_bench::report::note;
use rand::Rng as _;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const FIRST_PORT: usize = 7171;
/// The time for new members to measure their round trips, and to choose their transport.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// A transfer has ended when the link has carried fewer than [`QUIET_BYTES`] in this time.
const QUIET_TIME: Duration = Duration::from_secs(6);
const QUIET_BYTES: u64 = 50_000;
const WRITE_PAUSE: Duration = Duration::from_millis(300);

#[derive(Debug, clap::Args)]
pub struct LinkArgs {
    /// The round-trip time
    #[arg(long, value_name = "N", default_value_t = 80)]
    delay_ms: u64,
    /// The rate of each direction
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    mbit: u32,
    /// The length of the bottleneck's queue
    #[arg(long, value_name = "N", default_value_t = 250)]
    queue_ms: u64,
    /// The share of lost packets
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=20))]
    loss: u8,
    /// The size of the file
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    mb: u32,
}

impl LinkArgs {
    /// Two members: the throughput of a put, and the time of writes meanwhile.
    pub async fn transfer(self, setup: &Setup) -> Result<Figures> {
        let link = self.start_link()?;
        let dir = setup.directory()?;
        let path = self.write_file(dir.path(), "film")?;
        let laptop = 1;

        note("chinwag ...");
        let overlay = start_overlay(setup, &link, laptop).await?;
        let client = overlay.client(laptop);
        let mut writes = Latencies::default();
        let begun = Instant::now();
        tokio::select! {
            put = overlay.run(laptop, &["file", "put", "--wait", "all"], &path) => put?,
            failed = write_repeatedly(&client, &mut writes) => failed?,
        }
        let ours =
            [self.mbit_per_second(begun), writes.summary().p50_us / 1e3, suspicions(&overlay, laptop)?];
        drop(overlay);

        note("rsync ...");
        let server = Rsync::start(setup, HOME).await?;
        let begun = Instant::now();
        run(link.on_laptop(&server.send_command(&path))).await?;
        let theirs = [self.mbit_per_second(begun), f64::NAN, f64::NAN];

        let columns = ["mbit_per_s", "set_median_ms", "suspicions"];
        Ok(Figures::table("link", &self.title(), columns, &[("chinwag", ours), ("rsync", theirs)]))
    }

    /// Three members at home and the laptop: the bytes on the link, as a multiple of the file's size.
    pub async fn copies(self, setup: &Setup) -> Result<Figures> {
        let link = self.start_link()?;
        let dir = setup.directory()?;
        let file = |name| self.write_file(dir.path(), name);
        let up = || link.uploaded_bytes();
        let down = || link.downloaded_bytes();
        let laptop = 3;
        let mut rows = Vec::new();

        note("chinwag ...");
        let mut overlay = start_overlay(setup, &link, laptop).await?;
        let path = file("sent")?;
        rows.push(("the laptop puts", self.count(up, overlay.run(laptop, &["file", "put"], &path)).await?));

        let path = file("received")?;
        let put = overlay.run(0, &["file", "put", "--wait", "all"], &path);
        rows.push(("a member at home puts", self.count(down, put).await?));

        overlay.cluster.kill(laptop..laptop + 1)?;
        overlay.run(0, &["file", "put"], &file("missed")?).await?;
        rows.push(("the laptop returns", self.count(down, restart(&mut overlay, laptop)).await?));

        run(overlay.command(laptop, &["config", "set", "storage_max", "0"])).await?;
        overlay.cluster.kill(laptop..laptop + 1)?;
        restart(&mut overlay, laptop).await?;
        overlay.run(0, &["file", "put"], &file("fetched")?).await?;
        sleep(SETTLE_TIME).await;
        let path = dir.path().join("copy");
        let get = overlay.run(laptop, &["file", "get", "fetched", "-o"], &path);
        rows.push(("it gets, and stores nothing", self.count(down, get).await?));
        drop(overlay);

        note("rsync ...");
        let server = Rsync::start(setup, HOME).await?;
        let send = run(link.on_laptop(&server.send_command(&path)));
        rows.push(("rsync, to one server", self.count(up, send).await?));

        Ok(Figures::table("copies", &self.title(), ["link_per_file", "seconds"], &rows))
    }

    fn start_link(&self) -> Result<Link> {
        Link::start(Shape {
            delay: Duration::from_millis(self.delay_ms) / 2,
            bits_per_second: f64::from(self.mbit) * 1e6,
            queue: Duration::from_millis(self.queue_ms),
            loss: f64::from(self.loss) / 100.0,
        })
    }

    fn title(&self) -> String {
        let Self { delay_ms, mbit, loss, mb, .. } = self;
        format!(
            "a file of {mb} MB over a link of {mbit} Mbit/s, with a round trip of {delay_ms} ms and {loss} % loss"
        )
    }

    /// Writes a file that shares no chunk with another.
    fn write_file(&self, dir: &Path, name: &str) -> Result<PathBuf> {
        let mut content = vec![0; self.mb as usize * 1_000_000];
        rand::rng().fill_bytes(&mut content);
        let path = dir.join(name);
        std::fs::write(&path, content)?;
        Ok(path)
    }

    fn mbit_per_second(&self, begun: Instant) -> f64 {
        f64::from(self.mb) * 8.0 / begun.elapsed().as_secs_f64()
    }

    /// Runs `action`. Returns the bytes until the link is quiet, for each byte of the file,
    /// and the action's seconds.
    async fn count(
        &self,
        bytes: impl Fn() -> u64,
        action: impl Future<Output = Result<()>>,
    ) -> Result<[f64; 2]> {
        let before = bytes();
        let begun = Instant::now();
        action.await?;
        let seconds = begun.elapsed().as_secs_f64();
        until("the link is quiet", async || {
            let earlier = bytes();
            sleep(QUIET_TIME).await;
            Ok(bytes() - earlier < QUIET_BYTES)
        })
        .await?;
        Ok([(bytes() - before) as f64 / f64::from(self.mb) / 1e6, seconds])
    }
}

/// Starts the members before `laptop` at home, and that one on the laptop.
async fn start_overlay(setup: &Setup, link: &Link, laptop: usize) -> Result<Chinwag> {
    let place = |member, mut daemon: std::process::Command| {
        let ip = if member == laptop { LAPTOP } else { HOME };
        daemon.arg(format!("--listen={ip}:{}", FIRST_PORT + member));
        if member == laptop { link.on_laptop(&daemon) } else { daemon }
    };
    let overlay = Chinwag::start_with(setup, laptop + 1, place).await?;
    sleep(SETTLE_TIME).await;
    Ok(overlay)
}

/// Starts the killed laptop, and waits until it has all files that it has room for.
async fn restart(overlay: &mut Chinwag, laptop: usize) -> Result<()> {
    overlay.cluster.restart(laptop)?;
    let client = overlay.client(laptop);
    until("the laptop sees all members", async || {
        Ok(client.status().await.is_ok_and(|status| status.members.alive == laptop as u64 + 1))
    })
    .await?;
    run(overlay.command(laptop, &["wait", "--timeout", "10m"])).await
}

/// Writes to all members until a write fails.
async fn write_repeatedly(client: &Client, latencies: &mut Latencies) -> Result<()> {
    loop {
        sleep(WRITE_PAUSE).await;
        let ops = json!([{"op": "set", "key": "probe", "value": latencies.count().to_string()}]);
        let request: WriteRequest =
            serde_json::from_value(json!({"ops": ops, "wait": "all", "timeout_ms": 30_000}))?;
        let begun = Instant::now();
        ensure!(client.write(&request).await?.met, "a write hasn't reached all members within 30 s");
        latencies.record(begun.elapsed());
    }
}

/// How often the members up to `last` have suspected another.
fn suspicions(overlay: &Chinwag, last: usize) -> Result<f64> {
    let mut count = 0;
    for member in 0..=last {
        count += overlay.events(member)?.iter().filter(|event| event["event"] == "member.suspect").count();
    }
    Ok(count as f64)
}
