//! A laptop wakes, and gets what another one has left at a server that can't read it.
//!
//! The sender has stopped, and the time runs from the start of the reader's process. For chinwag the server is a
//! relay, and for Syncthing an untrusted device.

use crate::chinwag::Chinwag;
use crate::cluster::{run, until};
use crate::hosts::Hosts;
use crate::syncthing::Syncthing;
use crate::{Figures, MIB, Setup, peers};
use anyhow::{Context as _, Result, ensure};
use chinwag_api::{Operation, RelayQuery, Wait, WriteOp, WriteRequest};
use chinwag_bench::cost;
use chinwag_bench::report::note;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::time::Instant;

const SENDER: usize = 0;
const READER: usize = 1;
const SERVER: usize = 2;
const WRITES_PER_REQUEST: usize = 100;

/// Wake a member whose writes and files wait at a relay, compared with an untrusted device of Syncthing
#[derive(Debug, clap::Args)]
pub struct MailArgs {
    /// The number of small writes in the second row
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    writes: usize,
    /// The size of the file in the third row
    #[arg(long, value_name = "N", default_value_t = 1_024, value_parser = clap::value_parser!(u32).range(1..))]
    mib: u32,
    /// The rows to measure. Syncthing needs minutes for the second one
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "1,2,3")]
    rows: Vec<usize>,
}

#[derive(Debug, Clone, Copy)]
enum Load<'a> {
    Writes(usize),
    File(&'a Path),
}

impl MailArgs {
    pub async fn run(self, setup: &Setup) -> Result<Figures> {
        let dir = setup.directory()?;
        let film = dir.path().join("film");
        io::copy(
            &mut File::open("/dev/urandom")?.take(u64::from(self.mib) << 20),
            &mut File::create(&film)?,
        )?;
        let many = format!("{} writes", self.writes);
        let file = format!("a file of {} MiB", self.mib);
        let loads =
            [("one write", Load::Writes(1)), (&many, Load::Writes(self.writes)), (&file, Load::File(&film))];

        let mut rows = Vec::new();
        for (_, (name, load)) in (1..).zip(loads).filter(|(row, _)| self.rows.contains(row)) {
            let (ours, relay_mib) = through_relay(setup, load).await?;
            note(&format!("{name}: chinwag took {ours:.2} s; Syncthing ..."));
            let theirs = through_untrusted_device(setup, load).await?;
            rows.push((name, [ours, theirs, ours / theirs, relay_mib]));
        }
        let columns = ["chinwag_s", "syncthing_s", "ratio", "relay_peak_mib"];
        Ok(Figures::table_of("load", "mail", "from the reader's start until it has", columns, &rows))
    }
}

/// Returns the seconds, and the relay's peak of memory in MiB.
async fn through_relay(setup: &Setup, load: Load<'_>) -> Result<(f64, f64)> {
    let mut overlay = Chinwag::start(setup, 2).await?;
    let [sender, reader] = [SENDER, READER].map(|member| overlay.client(member));
    let [addresses] = peers::free_addresses(1)?;
    let address = addresses[0].to_string();
    let code = sender.add_relay(&address, RelayQuery::default()).await?.code;
    let mut serve = setup.program.chinwag();
    serve.args(["relay", "serve", &code, "--listen", &address, "--mail"]).arg(overlay.cluster.home(SERVER));
    overlay.cluster.spawn(serve)?;
    for client in [&sender, &reader] {
        until("the members have reached the relay", async || {
            client.relays().await?;
            Ok(client.status().await?.mail.is_some_and(|mail| mail.carriers[0].is_listed))
        })
        .await?;
    }
    overlay.cluster.stop(READER)?;

    match load {
        Load::File(path) => overlay.run(SENDER, &["file", "put", "--wait", "sent"], path).await?,
        Load::Writes(count) => {
            for first in (0..count).step_by(WRITES_PER_REQUEST) {
                let numbers = first..count.min(first + WRITES_PER_REQUEST);
                let set = |n| {
                    Operation::from(WriteOp::Set {
                        key: format!("note/{n}"),
                        value: content(n).as_str().into(),
                    })
                };
                let request = WriteRequest {
                    ops: numbers.map(set).collect(),
                    wait: Some(Wait::Sent),
                    ..Default::default()
                };
                ensure!(sender.write(&request).await?.met, "a write is not left at the relay");
            }
        }
    }
    overlay.cluster.stop(SENDER)?;

    sync_disks().await?;
    let began = Instant::now();
    overlay.cluster.restart(READER)?;
    match load {
        Load::Writes(count) => {
            let has_all = async || Ok(reader.status().await.is_ok_and(|status| status.keys == count as u64));
            until("the reader has all writes", has_all).await?;
        }
        Load::File(path) => {
            let is_named =
                async || Ok(reader.files(&Default::default()).await.is_ok_and(|it| !it.files.is_empty()));
            until("the reader knows the file", is_named).await?;
            let copy = overlay.cluster.dir().join("copy");
            overlay.run(READER, &["file", "get", "film", "-o"], &copy).await?;
            ensure!(fs::metadata(copy)?.len() == fs::metadata(path)?.len(), "the copy has another size");
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    let relay = overlay.cluster.pids().get(SERVER).copied().context("no relay runs")?;
    Ok((seconds, cost::peak_resident_of(relay)? as f64 / MIB))
}

async fn through_untrusted_device(setup: &Setup, load: Load<'_>) -> Result<f64> {
    let mut devices = Syncthing::start_with(setup, Hosts::Loopback, 3, Some(SERVER)).await?;
    devices.cluster.stop(READER)?;
    let [original, copy] = [SENDER, READER].map(|member| devices.shared_path(member));
    let count = match load {
        Load::File(path) => fs::hard_link(path, &original).map(|()| 1)?,
        Load::Writes(count) => {
            fs::create_dir(&original)?;
            (0..count).try_for_each(|n| fs::write(original.join(n.to_string()), content(n)))?;
            count
        }
    };
    devices.scan().await?;
    devices.wait_for_files(SERVER, count).await?;
    devices.cluster.stop(SENDER)?;

    sync_disks().await?;
    let began = Instant::now();
    devices.cluster.restart(READER)?;
    // Syncthing renames a file when it is whole. A look at the disk doesn't slow it down, as its API would.
    let mut arrived = 0;
    until("Syncthing has copied all files", async || {
        let has = |n: usize| {
            if let Load::File(_) = load { copy.exists() } else { copy.join(n.to_string()).exists() }
        };
        arrived += (arrived..count).take_while(|n| has(*n)).count();
        Ok(arrived == count)
    })
    .await?;
    Ok(began.elapsed().as_secs_f64())
}

fn content(number: usize) -> String {
    format!("{number:0100}")
}

/// The reader shouldn't wait for what the sender has written.
async fn sync_disks() -> Result<()> {
    run(std::process::Command::new("sync")).await
}
