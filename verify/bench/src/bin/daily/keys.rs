//! Writes, catching up, and memory for many keys: chinwag compared with etcd.

use crate::cluster::Usage;
use crate::store::{KeyValueStore, System};
use crate::{Figures, MIB, Setup};
use anyhow::Result;
use chinwag_bench::cost;
use chinwag_bench::report::note;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const MEMBERS: usize = 3;
/// The writes of all clients together, and the most of one client.
const WRITES: usize = 9_000;
const CLIENT_WRITES_MAX: usize = 3_000;
/// Time for etcd to elect a leader, in case the killed server was it.
const ELECTION_TIME: Duration = Duration::from_secs(4);
/// Keys per request of the bulk load.
const BATCH_KEYS: usize = 100;

pub async fn writes(setup: &Setup, clients: &[u16]) -> Result<Figures> {
    let mut rows = Vec::new();
    for clients in clients.iter().copied().map(usize::from) {
        let each = CLIENT_WRITES_MAX.min(WRITES / clients);
        for system in System::ALL {
            note(&format!("{}, clients: {clients} ...", system.name()));
            let mut store = KeyValueStore::start(setup, system, MEMBERS).await?;
            let (before, begun) = (store.cluster().usage_since(Usage::default())?, Instant::now());
            let mut running = JoinSet::new();
            for n in 0..clients {
                let client = store.client(n % MEMBERS);
                running.spawn(async move { client.fill(n, each, 1).await });
            }
            running.join_all().await.into_iter().collect::<Result<()>>()?;
            let (seconds, used) = (begun.elapsed().as_secs_f64(), store.cluster().usage_since(before)?);
            let count = (clients * each) as f64;
            let (cpu_us, bytes) = (used.cpu.as_secs_f64() * 1e6 / count, used.written_bytes as f64 / count);
            rows.push((system.name(), [clients as f64, count / seconds, cpu_us, bytes]));
        }
    }
    let title =
        format!("writes to a majority of {MEMBERS} members; the cost is that of all members together");
    Ok(Figures::table("writes", &title, ["clients", "per_s", "cpu_us_each", "written_bytes_each"], &rows))
}

pub async fn catch_up(setup: &Setup, writes: usize) -> Result<Figures> {
    let (mut rows, absent) = (Vec::new(), MEMBERS - 1);
    for system in System::ALL {
        note(&format!("{} ...", system.name()));
        let mut store = KeyValueStore::start(setup, system, MEMBERS).await?;
        store.cluster().kill(absent..MEMBERS)?;
        tokio::time::sleep(ELECTION_TIME).await;
        store.client(0).fill(0, writes, 1).await?;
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
    for system in System::ALL {
        note(&format!("{} ...", system.name()));
        let mut store = KeyValueStore::start(setup, system, 1).await?;
        let begun = Instant::now();
        store.client(0).fill(0, keys, BATCH_KEYS).await?;
        let (load_s, memory) = (begun.elapsed().as_secs_f64(), cost::memory_of(store.cluster().pids()[0])?);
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
