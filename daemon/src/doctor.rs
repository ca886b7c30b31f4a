//! The checks of `chinwag doctor` and `chinwag doctor --store`.
//!
//! A check that can't measure reports [`CheckStatus::Unknown`] instead of guessing.
//! Each problem has a hint, and no hint deletes data. The public functions need no running daemon.

mod check;
pub(crate) mod clocks;
mod data_dir;
mod databases;
mod files;
mod limits;
mod live;
pub(crate) mod quic;

pub(crate) use check::check;
pub use check::check_data_dir;
pub use data_dir::{examine_data_dir, examine_formats};
pub use limits::examine_limits;

use crate::engine::State;
use crate::engine::problem::check_disk_hint;
use chinwag_api::{CheckStatus, Doctor, Failure, Finding, Kind};
use chinwag_os::task::spawn_blocking;
use std::time::Duration;
use tokio::time::timeout;

/// Time for examining the data directory, and also for waiting for an earlier examination.
/// The sum is below the CLI's timeout.
const DATA_DIR_TIMEOUT: Duration = Duration::from_secs(4);

/// Runs all checks of `chinwag doctor` on a running daemon.
pub(crate) async fn examine(state: &State) -> Result<Doctor, Failure> {
    let (on_disk, live, files) =
        tokio::join!(examine_data_dir_with_timeout(state), live::examine(state), files::examine(state));
    let mut findings = [on_disk?, examine_limits(), live?, files].concat();
    // Once a removal is on disk, the check of the grant reports it, with more hints.
    if findings.iter().any(|finding| finding.check == "grant" && finding.status.needs_action()) {
        findings.retain(|finding| !live::is_removal(finding));
    }
    Ok(Doctor::new(Some(state.name().to_string()), state.data_dir().path().to_owned(), findings))
}

/// Lowers a problem to information if the absence of all other members explains it.
fn as_info_if(is_alone: bool, finding: Finding) -> Finding {
    if is_alone { Finding { status: finding.status.min(CheckStatus::Info), ..finding } } else { finding }
}

/// Examines the data directory, and reports a timeout as a hung disk. A hung examination keeps the lock, so
/// at most one thread is ever blocked.
async fn examine_data_dir_with_timeout(state: &State) -> Result<Vec<Finding>, Failure> {
    let disk_hangs =
        || vec![Finding::bad("disk", "the disk of the data directory does not answer", check_disk_hint())];
    let Ok(guard) = timeout(DATA_DIR_TIMEOUT, state.locks().doctor.clone().lock_owned()).await else {
        return Ok(disk_hangs());
    };
    let dir = state.data_dir().path().to_owned();
    let task = spawn_blocking(move || {
        let _guard = guard;
        examine_data_dir(&dir)
    });
    let Ok(findings) = timeout(DATA_DIR_TIMEOUT, task).await else { return Ok(disk_hangs()) };
    findings.map_err(|e| Failure::new(Kind::Internal, "the doctor task panicked").because(e.to_string()))
}
