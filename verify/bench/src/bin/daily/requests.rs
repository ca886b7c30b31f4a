//! Writes, reads and watches on three members: chinwag compared with etcd and NATS.
//!
//! Writers use one member, the leader if there is one. The reader and the watcher use another member.

use crate::cluster::{Usage, until};
use crate::store::{KeyValueStore, System};
use crate::store_client::{StoreClient, random_value};
use crate::{Figures, Setup};
use anyhow::{Context as _, Result, ensure};
use chinwag_bench::latency::Latencies;
use chinwag_bench::report::note;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const MEMBERS: usize = 3;
/// The number of keys that the reader reads in turn.
const READ_KEYS: usize = 100;
/// The pause before each watched write, so that it meets idle members.
const WATCH_PAUSE: Duration = Duration::from_millis(10);
const WATCH_TIMEOUT: Duration = Duration::from_secs(20);

pub async fn writes(setup: &Setup, clients: &[u16], duration: Duration) -> Result<Figures> {
    let mut rows = Vec::new();
    for clients in clients.iter().copied().map(usize::from) {
        for system in System::ALL {
            note(&format!("{}, clients: {clients} ...", system.name()));
            let mut store = KeyValueStore::start(setup, system, MEMBERS).await?;
            let leader = store.leader().await?;
            let mut writers = Vec::new();
            for _ in 0..clients {
                writers.push(store.client(leader).await?);
            }

            let before = store.cluster().usage_since(Usage::default())?;
            let begun = Instant::now();
            let mut running = JoinSet::new();
            for (n, writer) in writers.into_iter().enumerate() {
                running.spawn(write_until(writer, n, begun + duration));
            }
            let count = running.join_all().await.into_iter().sum::<Result<usize>>()? as f64;
            let seconds = begun.elapsed().as_secs_f64();

            let used = store.cluster().usage_since(before)?;
            let cpu_us = used.cpu.as_secs_f64() * 1e6 / count;
            let bytes = used.written_bytes as f64 / count;
            rows.push((system.name(), [clients as f64, count / seconds, cpu_us, bytes]));
        }
    }

    let title =
        format!("writes to a majority of {MEMBERS} members; the cost is that of all members together");
    Ok(Figures::table("writes", &title, ["clients", "per_s", "cpu_us_each", "written_bytes_each"], &rows))
}

/// Writes new keys, and returns their number.
async fn write_until(mut writer: StoreClient, prefix: usize, end: Instant) -> Result<usize> {
    let mut count = 0;
    while Instant::now() < end {
        writer.put(format!("k{prefix}-{count}"), random_value()).await?;
        count += 1;
    }
    Ok(count)
}

pub async fn reads(setup: &Setup, duration: Duration) -> Result<Figures> {
    let mut rows = Vec::new();
    for system in System::ALL {
        note(&format!("{} ...", system.name()));
        let (mut store, mut writer, mut reader) = start_with_two_clients(setup, system).await?;
        let keys: Vec<_> = (0..READ_KEYS).map(|n| (format!("r{n}"), random_value())).collect();
        for (key, value) in &keys {
            writer.put(key.clone(), value.clone()).await?;
            until("the reader has a key", async || Ok(reader.has(key, value).await.unwrap_or(false))).await?;
        }
        let before = store.cluster().usage_since(Usage::default())?;
        let begun = Instant::now();
        // On a worker thread, a request needs no other thread to reach the task of its connection.
        let count = tokio::spawn(read_until(reader, keys, begun + duration)).await?? as f64;
        let seconds = begun.elapsed().as_secs_f64();
        let used = store.cluster().usage_since(before)?;
        rows.push((system.name(), [count / seconds, used.cpu.as_secs_f64() * 1e6 / count]));
    }
    let title = "reads of one client, which may be stale; the cost is that of all members together";
    Ok(Figures::table("reads", title, ["per_s", "cpu_us_each"], &rows))
}

/// Reads the keys in turn, and returns the number of reads.
async fn read_until(mut reader: StoreClient, keys: Vec<(String, String)>, end: Instant) -> Result<usize> {
    let mut count = 0;
    while Instant::now() < end {
        let (key, value) = &keys[count % keys.len()];
        ensure!(reader.has(key, value).await?, "a read of {key} has returned another value");
        count += 1;
    }
    Ok(count)
}

pub async fn watch(setup: &Setup, duration: Duration) -> Result<Figures> {
    let mut rows = Vec::new();
    for system in System::ALL {
        note(&format!("{} ...", system.name()));
        let (_store, writer, reader) = start_with_two_clients(setup, system).await?;
        let delays = tokio::spawn(watch_delays(writer, reader, duration)).await??;
        let summary = delays.summary();
        rows.push((system.name(), [summary.p50_us, summary.p99_us, delays.count() as f64]));
    }
    let title = "from sending a write until a watcher at another member receives it";
    Ok(Figures::table("watch", title, ["p50_us", "p99_us", "writes"], &rows))
}

async fn watch_delays(mut writer: StoreClient, reader: StoreClient, duration: Duration) -> Result<Latencies> {
    let mut watcher = reader.watch().await?;
    let mut delays = Latencies::default();
    let end = Instant::now() + duration;
    while Instant::now() < end {
        let key = format!("w{}", delays.count());
        let value = random_value();
        sleep(WATCH_PAUSE).await;
        let begun = Instant::now();
        // The change may arrive before the reply to the write.
        let arrival = async {
            timeout(WATCH_TIMEOUT, watcher.wait_for(&value))
                .await
                .context("the watcher has missed a write")??;
            Ok(begun.elapsed())
        };
        let ((), delay) = tokio::try_join!(writer.put(key, value.clone()), arrival)?;
        delays.record(delay);
    }
    Ok(delays)
}

/// Returns the members, a client of the leader, and a client of another member.
async fn start_with_two_clients(
    setup: &Setup,
    system: System,
) -> Result<(KeyValueStore, StoreClient, StoreClient)> {
    let mut store = KeyValueStore::start(setup, system, MEMBERS).await?;
    let leader = store.leader().await?;
    let writer = store.client(leader).await?;
    let reader = store.client((leader + 1) % MEMBERS).await?;
    Ok((store, writer, reader))
}
