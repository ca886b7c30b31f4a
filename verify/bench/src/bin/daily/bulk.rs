//! Jobs with many keys on three members: chinwag compared with etcd.
//!
//! Writers use one member, the leader if there is one, and commands use the next one. A job that writes lasts
//! until all members have its writes. Its result is checked afterwards, outside the measured time.

use crate::chinwag::Chinwag;
use crate::cluster::output;
use crate::store::{KeyValueStore, System};
use crate::store_client::{StoreClient, random_value};
use crate::timing::{self, PROBE_KEY, Timing, measure};
use crate::{Figures, Setup, etcd};
use anyhow::{Result, bail, ensure};
use chinwag_api::SnapshotTaken;
use chinwag_api::export::UNDO_PREFIX;
use chinwag_bench::report::note;
use std::collections::HashSet;
use std::fs;
use tokio::task::JoinSet;

const MEMBERS: usize = 3;
/// Keys per request, which is the most that chinwag accepts.
pub const BATCH_KEYS: usize = 1_024;
const DHT_CLIENTS: usize = 16;
/// The start of each key, except that of the probes.
const PREFIX: &str = "bulk/keys/";

/// Write, list, export and delete many keys on three members, compared with etcd
#[derive(Debug, clap::Args)]
pub struct BulkArgs {
    /// The number of keys
    #[arg(long, value_name = "N", default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// The number of writes that a stopped member misses
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..))]
    missed: u32,
    /// The number of DHT puts
    #[arg(long, value_name = "N", default_value_t = 3_000, value_parser = clap::value_parser!(u32).range(1..))]
    puts: u32,
}

/// The jobs of one system.
struct Timings {
    batch: Timing,
    list: Timing,
    /// The export and the snapshot, which only chinwag runs.
    saves: Option<[Timing; 2]>,
    overwrite: Timing,
    del: Timing,
    catch_up: Timing,
    dht_put: Timing,
}

impl BulkArgs {
    pub async fn run(self, setup: &Setup) -> Result<Figures> {
        etcd::check_etcdctl().await?;
        let ours = self.run_jobs(setup, System::Chinwag).await?;
        let etcd = self.run_jobs(setup, System::Etcd).await?;

        let mut jobs = vec![
            ("batch", ours.batch, Some(etcd.batch)),
            ("overwrite", ours.overwrite, Some(etcd.overwrite)),
            ("list", ours.list, Some(etcd.list)),
            ("del", ours.del, Some(etcd.del)),
            ("return", ours.catch_up, Some(etcd.catch_up)),
            ("dht-put", ours.dht_put, Some(etcd.dht_put)),
        ];
        if let Some([export, snapshot]) = ours.saves {
            jobs.push(("export", export, None));
            jobs.push(("snapshot", snapshot, Some(export)));
        }
        let title = format!(
            "{} keys, {} missed writes and {} DHT puts; the peer is etcd, and for the snapshot the export",
            self.keys, self.missed, self.puts
        );
        Ok(timing::compare("bulk", &title, &jobs))
    }

    async fn run_jobs(&self, setup: &Setup, system: System) -> Result<Timings> {
        note(&format!("{}, many keys ...", system.name()));
        let members = Members::start(setup, system).await?;
        let keys = random_keys(self.keys);
        let batch = members.write(&keys).await?;
        let list = members.list(keys.len()).await?;
        let saves = match members.store.overlay() {
            Some(overlay) => Some(save(overlay, members.reader(), keys.len()).await?),
            None => None,
        };
        let overwrite = members.write(&keys).await?;
        let del = members.delete(keys.len()).await?;
        drop(members);

        note(&format!("{}, a member returns ...", system.name()));
        let catch_up = Members::start(setup, system).await?.catch_up(&random_keys(self.missed)).await?;
        note(&format!("{}, concurrent puts ...", system.name()));
        let dht_put = Members::start(setup, system).await?.put_records(&random_keys(self.puts)).await?;
        Ok(Timings { batch, list, saves, overwrite, del, catch_up, dht_put })
    }
}

struct Members {
    store: KeyValueStore,
    writer: usize,
}

impl Members {
    async fn start(setup: &Setup, system: System) -> Result<Self> {
        let mut store = KeyValueStore::start(setup, system, MEMBERS).await?;
        let writer = store.leader().await?;
        store.client(writer).await?.put(PROBE_KEY.to_owned(), random_value()).await?;
        store.wait_for_writes().await?;
        if let Some(overlay) = store.overlay() {
            // The handoffs that follow the joins must not count as part of a job.
            overlay.wait_for_records().await?;
        }
        Ok(Members { store, writer })
    }

    fn reader(&self) -> usize {
        (self.writer + 1) % MEMBERS
    }

    /// Gives all keys a new value.
    async fn write(&self, keys: &[String]) -> Result<Timing> {
        let value = random_value();
        let (timing, ()) = measure(self.store.overlay(), self.write_batches(keys, &value)).await?;
        for member in 0..MEMBERS {
            check_lines("the list after a write", &self.read_all(member).await?, &value, keys.len())?;
        }
        Ok(timing)
    }

    async fn write_batches(&self, keys: &[String], value: &str) -> Result<()> {
        let mut client = self.store.client(self.writer).await?;
        for batch in keys.chunks(BATCH_KEYS) {
            client.put_all(batch.iter().map(|key| (key.clone(), value.to_owned())).collect()).await?;
        }
        self.store.wait_for_writes().await
    }

    async fn list(&self, keys: usize) -> Result<Timing> {
        let (timing, listed) = measure(self.store.overlay(), self.read_all(self.reader())).await?;
        check_lines("the list", &listed, PREFIX, keys)?;
        Ok(timing)
    }

    /// A member's keys and values, as the system's command prints them.
    async fn read_all(&self, member: usize) -> Result<String> {
        self.run(member, &["keys", "-l"], &["get", PREFIX, "--prefix"]).await
    }

    async fn delete(&self, keys: usize) -> Result<Timing> {
        let delete = async {
            self.run(self.reader(), &["del", &format!("{PREFIX}*")], &["del", PREFIX, "--prefix"]).await?;
            self.store.wait_for_writes().await
        };
        let (timing, ()) = measure(self.store.overlay(), delete).await?;
        for member in 0..MEMBERS {
            check_lines("the list after the delete", &self.read_all(member).await?, PREFIX, 0)?;
        }
        if let Some(overlay) = self.store.overlay() {
            check_lines("the undo", &read_undo_files(overlay, self.reader())?, PREFIX, keys)?;
        }
        Ok(timing)
    }

    /// Writes `keys` while a member is stopped, and times that member from its start until it has them.
    async fn catch_up(mut self, keys: &[String]) -> Result<Timing> {
        let absent = (self.writer + 2) % MEMBERS;
        let value = random_value();
        self.store.cluster().stop(absent)?;
        self.write_batches(keys, &value).await?;

        self.store.cluster().restart(absent)?;
        let (timing, ()) = measure(self.store.overlay(), self.store.wait_for_writes()).await?;
        check_lines("the list after the return", &self.read_all(absent).await?, &value, keys.len())?;
        Ok(timing)
    }

    async fn put_records(self, keys: &[String]) -> Result<Timing> {
        let put = async {
            let mut clients = JoinSet::new();
            for first in 0..DHT_CLIENTS {
                let share = keys.iter().skip(first).step_by(DHT_CLIENTS).cloned().collect();
                clients.spawn(put_each(self.store.client(self.writer).await?, share));
            }
            clients.join_all().await.into_iter().collect::<Result<()>>()?;
            match self.store.overlay() {
                Some(overlay) => overlay.wait_for_records().await,
                None => self.store.wait_for_writes().await,
            }
        };
        let (timing, ()) = measure(self.store.overlay(), put).await?;

        let limit = keys.len().to_string();
        for member in 0..MEMBERS {
            let listed =
                self.run(member, &["dht", "ls", "--limit", &limit], &["get", PREFIX, "--prefix"]).await?;
            check_lines("the list of records", &listed, PREFIX, keys.len())?;
        }
        Ok(timing)
    }

    /// Runs the system's command at a member, and returns its output.
    async fn run(&self, member: usize, chinwag_args: &[&str], etcdctl_args: &[&str]) -> Result<String> {
        match &self.store {
            KeyValueStore::Chinwag(overlay) => output(overlay.command(member, chinwag_args)).await,
            KeyValueStore::Etcd(_, servers) => output(etcd::etcdctl(servers[member], etcdctl_args)).await,
            KeyValueStore::Nats(..) => bail!("commands are not implemented for NATS"),
        }
    }
}

async fn put_each(mut client: StoreClient, keys: Vec<String>) -> Result<()> {
    let value = random_value();
    for key in keys {
        client.put_record(key, value.clone()).await?;
    }
    Ok(())
}

/// Times an export, and then a snapshot.
async fn save(overlay: &Chinwag, member: usize, keys: usize) -> Result<[Timing; 2]> {
    let command = overlay.command(member, &["data", "export"]);
    let (export, exported) = measure(Some(overlay), output(command)).await?;
    check_lines("the export", &exported, PREFIX, keys)?;

    let command = overlay.command(member, &["data", "snapshots", "--take", "--json"]);
    let (snapshot, reply) = measure(Some(overlay), output(command)).await?;
    let taken: SnapshotTaken = serde_json::from_str(&reply)?;
    // The snapshot also has the key of the probes.
    ensure!(!taken.unchanged && taken.keys == keys as u64 + 1, "no new snapshot has all keys: {reply}");
    Ok([export, snapshot])
}

fn read_undo_files(overlay: &Chinwag, member: usize) -> Result<String> {
    let mut text = String::new();
    for entry in fs::read_dir(overlay.cluster.home(member))? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(UNDO_PREFIX) {
            text += &fs::read_to_string(entry.path())?;
        }
    }
    Ok(text)
}

/// Distinct keys in a random order.
fn random_keys(count: u32) -> Vec<String> {
    let mut keys = HashSet::new();
    while keys.len() < count as usize {
        keys.insert(format!("{PREFIX}{:012x}", rand::random_range(0..1_u64 << 48)));
    }
    keys.into_iter().collect()
}

/// Fails unless exactly `expected` lines of `text` contain `part`.
fn check_lines(what: &str, text: &str, part: &str, expected: usize) -> Result<()> {
    let found = text.lines().filter(|line| line.contains(part)).count();
    ensure!(found == expected, "{what} has {found} lines with {part}, instead of {expected}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_or_surplus_line_fails_the_check() {
        let accepts = |expected| check_lines("the list", "a/1\nprobe\na/2\n", "a/", expected).is_ok();
        assert_eq!([1, 2, 3].map(accepts), [false, true, false]);
    }
}
