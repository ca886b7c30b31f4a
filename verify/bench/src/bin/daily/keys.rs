//! Catching up, and memory for many keys: chinwag compared with etcd.

use crate::store::{KeyValueStore, System};
use crate::store_client::random_value;
use crate::{Figures, MIB, Setup};
use anyhow::Result;
use chinwag_bench::cost;
use chinwag_bench::report::note;
use std::time::{Duration, Instant};

const MEMBERS: usize = 3;
const SYSTEMS: [System; 2] = [System::Chinwag, System::Etcd];
/// Time for etcd to elect a leader, in case the killed server was it.
const ELECTION_TIME: Duration = Duration::from_secs(4);
/// Keys per request of the bulk load.
const BATCH_KEYS: usize = 100;

pub async fn catch_up(setup: &Setup, writes: usize) -> Result<Figures> {
    let mut rows = Vec::new();
    let absent = MEMBERS - 1;
    for system in SYSTEMS {
        note(&format!("{} ...", system.name()));
        let mut store = KeyValueStore::start(setup, system, MEMBERS).await?;
        store.cluster().kill(absent..MEMBERS)?;
        tokio::time::sleep(ELECTION_TIME).await;
        let mut writer = store.client(0).await?;
        for n in 0..writes {
            writer.put(format!("0/{n}"), random_value()).await?;
        }
        rows.push((system.name(), [restart(&mut store, absent, writes).await?]));
    }
    Ok(Figures::table(
        "catchup",
        &format!("from a member's start until it has {writes} missed writes"),
        ["seconds"],
        &rows,
    ))
}

pub async fn memory(setup: &Setup, keys: usize) -> Result<Figures> {
    let mut rows = Vec::new();
    for system in SYSTEMS {
        note(&format!("{} ...", system.name()));
        let mut store = KeyValueStore::start(setup, system, 1).await?;
        let mut writer = store.client(0).await?;
        let begun = Instant::now();
        for first in (0..keys).step_by(BATCH_KEYS) {
            let batch = (first..keys.min(first + BATCH_KEYS)).map(|n| (format!("0/{n}"), random_value()));
            writer.put_all(batch.collect()).await?;
        }
        let load_s = begun.elapsed().as_secs_f64();
        let memory = cost::memory_of(store.cluster().pids()[0])?;
        store.cluster().kill(0..1)?;
        let restart_s = restart(&mut store, 0, keys).await?;
        rows.push((
            system.name(),
            [load_s, memory.resident_bytes as f64 / MIB, memory.private_bytes as f64 / MIB, restart_s],
        ));
    }
    let title = format!("{keys} keys in batches of {BATCH_KEYS}, then `kill -9`");
    Ok(Figures::table("memory", &title, ["load_s", "resident_mib", "private_mib", "restart_s"], &rows))
}

/// Starts a killed member, and returns the seconds until it has `keys` keys.
async fn restart(store: &mut KeyValueStore, member: usize, keys: usize) -> Result<f64> {
    let begun = Instant::now();
    store.cluster().restart(member)?;
    store.wait_for_keys(member, keys).await?;
    Ok(begun.elapsed().as_secs_f64())
}
