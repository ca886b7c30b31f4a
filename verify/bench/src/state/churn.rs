//! Memory and disk use of a single daemon while keys are constantly created and deleted.
//!
//! Like `tests/overlay/faults/soak.rs`, which runs for ten minutes, but with a number of keys, the daemon's default
//! settings, and keys with a limited lifetime.

use super::figures::{Bound, ExperimentResults, Statistic, SystemFigures};
use super::open::directory_bytes;
use crate::cost;
use crate::http::Connections;
use crate::processes::Binaries;
use crate::report::note;
use crate::scratch::{self, Store};
use crate::standalone::Standalone;
use anyhow::{Result, ensure};
use chinwag_api::{WriteOp, WriteRequest, paths};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Keys created per request, and the maximum number deleted with it.
const KEYS_PER_REQUEST: usize = 250;
/// Number of samples.
const SAMPLES: usize = 80;
/// Maximum ratio of the peak use in a run's last quarter to that in its second, when the log has reached its final size.
const GROWTH_MAX: f64 = 1.05;
const MIB: f64 = 1_048_576.0;

/// Parameters.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of keys created.
    pub keys: usize,
    /// Number of keys that exist at any time.
    pub live: usize,
    /// Size of a value in bytes.
    pub value_bytes: usize,
    /// Type of file system.
    pub store: Store,
    /// Directory for the daemon's data.
    pub dir: Option<PathBuf>,
    /// Directory of chinwag's binaries.
    pub bin_dir: Option<PathBuf>,
}

/// Memory and disk use of the daemon.
#[derive(Debug, Clone, Copy, PartialEq)]
struct MemoryAndDiskUse {
    resident_mib: f64,
    disk_mib: f64,
}

impl MemoryAndDiskUse {
    fn of(daemon: &Standalone, data: &Path) -> Result<MemoryAndDiskUse> {
        Ok(MemoryAndDiskUse {
            resident_mib: cost::memory_of(daemon.pid())?.resident_bytes as f64 / MIB,
            disk_mib: directory_bytes(data)? as f64 / MIB,
        })
    }
}

/// Runs the experiment.
///
/// # Errors
/// If the daemon doesn't start, refuses a request, or has the wrong state at the end.
pub fn run(options: &Options) -> Result<ExperimentResults> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(measure(options))
}

async fn measure(options: &Options) -> Result<ExperimentResults> {
    let dir = scratch::directory(options.store, options.dir.as_deref())?;
    let data = dir.path().join("data");
    let mut daemon = Standalone::start(&Binaries::find(options.bin_dir.as_deref())?, &data, &[])?;
    let connections = daemon.connections().await?;
    let value = "v".repeat(options.value_bytes);
    let (begun, mut samples, mut made) = (Instant::now(), Vec::new(), 0);
    for sample in 1..=SAMPLES {
        let until = options.keys * sample / SAMPLES;
        while made < until {
            let keys = made..until.min(made + KEYS_PER_REQUEST);
            made = keys.end;
            // Once there are enough keys, as many are deleted as created.
            let gone = keys.start.saturating_sub(options.live)..keys.end.saturating_sub(options.live);
            let set = |n| WriteOp::Set { key: key(n), value: value.as_bytes().to_vec().into() };
            let del = |n| WriteOp::Del { key: key(n), kind: None };
            let ops = keys.map(set).chain(gone.map(del)).map(Into::into).collect();
            write(&connections, &WriteRequest { ops, ..WriteRequest::default() }).await?;
        }
        let size = MemoryAndDiskUse::of(&daemon, &data)?;
        if sample % (SAMPLES / 8) == 0 {
            let MemoryAndDiskUse { resident_mib, disk_mib } = size;
            note(&format!("{made} keys: {resident_mib:.1} MiB resident, {disk_mib:.1} MiB on the disk"));
        }
        samples.push(size);
    }
    let took = begun.elapsed();
    let check: Value = serde_json::from_slice(&connections.get(paths::CHECK).await?)?;
    ensure!(check["healthy"] == true, "the daemon's store is not sound: {check}");
    let status: Value = serde_json::from_slice(&connections.get(paths::STATUS).await?)?;
    ensure!(status["keys"] == options.live.min(options.keys), "not so many keys: {status}");
    let mut column = SystemFigures::default();
    column.one("keys_per_s", options.keys as f64 / took.as_secs_f64());
    column.one("took_s", took.as_secs_f64());
    add_growth_figures(&mut column, "resident", samples.iter().map(|size| size.resident_mib).collect());
    add_growth_figures(&mut column, "disk", samples.iter().map(|size| size.disk_mib).collect());
    let mut sheet = ExperimentResults {
        details: vec![
            ("keys", json!(options.keys)),
            ("live", json!(options.live)),
            ("value_bytes", json!(options.value_bytes)),
            ("samples", json!(SAMPLES)),
            ("store", json!(options.store)),
        ],
        columns: vec![("chinwag", column)],
        ..ExperimentResults::default()
    };
    sheet.target("resident_growth_ratio", Statistic::Median, Bound::AtMost, GROWTH_MAX);
    sheet.target("disk_growth_ratio", Statistic::Median, Bound::AtMost, GROWTH_MAX);
    Ok(sheet)
}

fn key(number: usize) -> String {
    format!("churn/{number}")
}

async fn write(connections: &Connections, request: &WriteRequest) -> Result<()> {
    connections.post(paths::WRITE, serde_json::to_vec(request)?).await.map(drop)
}

/// Adds the first, the highest and the last sample, and the ratio of the highest in the last quarter to the highest in
/// the second.
fn add_growth_figures(column: &mut SystemFigures, what: &str, samples: Vec<f64>) {
    let highest = |of: &[f64]| of.iter().copied().fold(0.0, f64::max);
    let (quarter, end) = (samples.len() / 4, samples.len());
    let growth = highest(&samples[end - quarter..]) / highest(&samples[quarter..2 * quarter]);
    column.one(format!("{what}_first_mib"), samples[0]);
    column.one(format!("{what}_max_mib"), highest(&samples));
    column.one(format!("{what}_last_mib"), samples[end - 1]);
    column.one(format!("{what}_growth_ratio"), growth);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_ratio_ignores_the_initial_fill() {
        let ratio = |samples: Vec<f64>| {
            let mut column = SystemFigures::default();
            add_growth_figures(&mut column, "disk", samples);
            let mut sheet =
                ExperimentResults { columns: vec![("chinwag", column)], ..ExperimentResults::default() };
            sheet.target("disk_growth_ratio", Statistic::Median, Bound::AtMost, GROWTH_MAX);
            (sheet.systems()["chinwag"]["disk_max_mib"].as_f64().unwrap(), sheet.targets[0].met)
        };
        let fills = (0..80).map(|n| f64::from(n).min(20.0)).collect();
        assert_eq!(ratio(fills), (20.0, true));
        let grows = (0..80).map(f64::from).collect();
        assert_eq!(ratio(grows), (79.0, false));
    }
}
