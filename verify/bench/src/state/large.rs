//! The delay that a large request causes for other clients.
//!
//! One task owns a daemon's state, so all clients wait while it works on one request. A second client reads a small key
//! over and over during each large request. Its longest read is the time for which that task was held, plus the time of a
//! read and of the scheduler, which `idle` shows.

use super::figures::{Bound, ExperimentResults, Statistic, SystemFigures};
use crate::http::Connections;
use crate::processes::Binaries;
use crate::scratch::{self, Store};
use crate::standalone::Standalone;
use anyhow::Result;
use chinwag_api::paths;
use chinwag_base::limits::{BATCH_OPS_MAX, MAP_FIELDS_MAX, SET_ELEMENTS_MAX};
use serde_json::{Value, json};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Number of full maps that are read in pages: more than fit in one page.
const MAPS: usize = 64;
/// Duration of the baseline without a request (the figure `idle`), about that of a large request.
const IDLE_BASELINE_TIME: Duration = Duration::from_millis(5);

/// Parameters.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of runs.
    pub runs: usize,
    /// Type of file system.
    pub store: Store,
    /// Directory for the daemon's data.
    pub dir: Option<PathBuf>,
    /// Directory of chinwag's binaries.
    pub bin_dir: Option<PathBuf>,
}

/// Runs the experiment.
///
/// # Errors
/// If the daemon doesn't start, or refuses a request.
pub fn run(options: &Options) -> Result<ExperimentResults> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut sheet =
        ExperimentResults { details: vec![("runs", json!(options.runs))], ..ExperimentResults::default() };
    sheet.columns.push(("chinwag", runtime.block_on(measure(options))?));
    for (figure, target) in
        [("page_of_maps", 1.0), ("page_of_keys", 1.0), ("delete_map", 3.0), ("delete_set", 3.0)]
    {
        sheet.target(format!("{figure}_ms"), Statistic::Median, Bound::AtMost, target);
    }
    Ok(sheet)
}

async fn measure(options: &Options) -> Result<SystemFigures> {
    let dir = scratch::directory(options.store, options.dir.as_deref())?;
    let mut daemon =
        Standalone::start(&Binaries::find(options.bin_dir.as_deref())?, &dir.path().join("data"), &[])?;
    let api = &daemon.connections().await?;
    let write = |ops: Vec<Value>| api.post(paths::WRITE, json!({ "ops": ops }).to_string().into_bytes());
    let delete = |key: &str| write(vec![json!({ "op": "del", "key": key })]);
    let write_map = |key: &str| {
        let field = |n| json!({ "op": "set", "key": key, "field": [format!("f{n}")], "value": "v" });
        write((0..MAP_FIELDS_MAX).map(field).collect())
    };
    write(vec![json!({ "op": "set", "key": "small", "value": "v" })]).await?;
    for n in 0..MAPS {
        write_map(&format!("maps/{n}")).await?;
    }
    let elements: Vec<String> = (0..SET_ELEMENTS_MAX).map(|n| format!("e{n}")).collect();
    let mut delays: BTreeMap<&str, Vec<f64>> = BTreeMap::new();
    let mut note = |name, ms| delays.entry(name).or_default().push(ms);
    for _ in 0..options.runs {
        let idle = async {
            tokio::time::sleep(IDLE_BASELINE_TIME).await;
            Ok(())
        };
        note("idle", longest_read_ms(api, idle).await?);
        note("page_of_maps", longest_read_ms(api, api.get("/v1/cells?pattern=maps*")).await?);
        note("page_of_keys", longest_read_ms(api, api.get("/v1/keys")).await?);
        note("write_map", longest_read_ms(api, write_map("map")).await?);
        note("delete_map", longest_read_ms(api, delete("map")).await?);
        for elements in elements.chunks(BATCH_OPS_MAX) {
            write(vec![json!({ "op": "sadd", "key": "set", "elements": elements })]).await?;
        }
        note("read_set", longest_read_ms(api, api.get("/v1/cells/set")).await?);
        note("delete_set", longest_read_ms(api, delete("set")).await?);
    }
    let mut column = SystemFigures::default();
    delays.into_iter().for_each(|(name, delays)| column.spread(format!("{name}_ms"), delays));
    Ok(column)
}

/// The longest read of a small key while `request` runs.
async fn longest_read_ms<T>(api: &Connections, request: impl Future<Output = Result<T>>) -> Result<f64> {
    let is_done = Cell::new(false);
    let request = async { request.await.map(|_| is_done.set(true)) };
    let reads = async {
        let mut longest = Duration::ZERO;
        while !is_done.get() {
            let begun = Instant::now();
            api.get("/v1/cells/small").await?;
            longest = longest.max(begun.elapsed());
        }
        Ok(longest)
    };
    let ((), longest) = tokio::try_join!(request, reads)?;
    Ok(longest.as_secs_f64() * 1e3)
}
