//! Lets `chinwag -n NAME up` start a lab's daemon again.
//!
//! The lab starts the process, so that it has the log and stops the daemon with the others.

use super::{POLL_INTERVAL, RunningLab, STEP_TIMEOUT};
use crate::select;
use crate::web::LabAction;
use chinwag_api::runtime::Runtime;
use chinwag_base::Name;
use std::path::{Path, PathBuf};
use std::time::Instant;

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
    if is_running() || !send_start(data, runtime).await {
        return false;
    }
    let begun = Instant::now();
    while !is_running() {
        if begun.elapsed() > STEP_TIMEOUT {
            return false;
        }
        tokio::time::sleep(4 * POLL_INTERVAL).await;
    }
    true
}

async fn send_start(data: &Path, runtime: &Runtime) -> bool {
    for lab in RunningLab::list(runtime).await.unwrap_or_default() {
        if let Some(member) = lab.state().members.iter().find(|member| member.data == data) {
            return lab.perform(LabAction::Start(member.name.clone())).await.is_ok();
        }
    }
    false
}
