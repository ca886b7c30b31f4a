//! Lets `chinwag -n NAME up` start a lab's daemon again.
//!
//! The lab starts the process, so that it has the log and stops the daemon with the others. The request is an
//! empty file beside the daemon's data directory.

use super::{POLL_INTERVAL, STEP_TIMEOUT};
use crate::select;
use chinwag_api::runtime::Runtime;
use chinwag_base::Name;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A lab that hasn't taken a request in this time has ended.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The data directory of the daemon `name`, if another daemon of its lab runs.
pub(crate) fn data_of(name: &Name, runtime: &Runtime) -> Option<PathBuf> {
    runtime.list().ok()?.live.iter().find_map(|entry| {
        entry.overlay_name.as_ref().filter(|overlay| overlay.as_str() == "lab")?;
        // The names in a second lab have a suffix, which their directories lack.
        let suffix = entry.name.as_str().strip_prefix(entry.data.file_name()?.to_str()?)?;
        let data = entry.data.with_file_name(name.as_str().strip_suffix(suffix)?);
        data.join("overlay.toml").exists().then_some(data)
    })
}

/// Asks the lab to start the daemon of `data`, and waits for it. Returns whether the lab has started it.
pub(crate) async fn request(data: &Path, runtime: &Runtime) -> bool {
    let is_running = || matches!(select::find_at(data, runtime), Ok(Some(_)));
    if is_running() || fs::write(request_path(data), "").is_err() {
        return false;
    }
    let begun = Instant::now();
    while !is_running() {
        if begun.elapsed() > REQUEST_TIMEOUT && take_request(data) || begun.elapsed() > STEP_TIMEOUT {
            return false;
        }
        tokio::time::sleep(4 * POLL_INTERVAL).await;
    }
    true
}

pub(super) fn take_request(data: &Path) -> bool {
    fs::remove_file(request_path(data)).is_ok()
}

fn request_path(data: &Path) -> PathBuf {
    data.with_extension("start")
}
