//! Examining the daemon, its home and its surroundings.

use super::{Answered, Daemon, Reply};
use crate::doctor::{examine_home, examine_machine, live};
use crate::engine;
use crate::engine::health::CHECK_DISK;
use axum::extract::State;
use chinwag_api::{Doctor, Failure, Finding, Kind};
use std::time::Duration;
use tokio::time::timeout;

/// How long a data directory may take to be examined. Together with the wait for an earlier examination it is below the
/// time that a client waits.
const HOME_WITHIN: Duration = Duration::from_secs(4);

pub(super) async fn doctor(State(daemon): Daemon) -> Answered<Doctor> {
    let (data_dir, live) = tokio::join!(data_dir(&daemon), live::examine(&daemon));
    let mut findings = data_dir?;
    findings.extend(examine_machine());
    findings.extend(live?);
    Ok(Reply(Doctor::new(Some(daemon.name().to_string()), daemon.data_dir().path().to_owned(), findings)))
}

/// Examines the data directory. That waits for the disk, which may hang: then the finding says so, and no further
/// examination begins until this one ends.
async fn data_dir(daemon: &engine::State) -> Result<Vec<Finding>, Failure> {
    let hangs = || vec![Finding::bad("disk", "the disk of the data directory does not answer", CHECK_DISK)];
    let Ok(alone) = timeout(HOME_WITHIN, daemon.locks().doctor.clone().lock_owned()).await else {
        return Ok(hangs());
    };
    let data = daemon.data_dir().path().to_owned();
    let examined = tokio::task::spawn_blocking(move || {
        let _alone = alone;
        examine_home(&data)
    });
    match timeout(HOME_WITHIN, examined).await {
        Ok(findings) => findings.map_err(|e| {
            Failure::new(Kind::Internal, "the examination ended by a bug").because(e.to_string())
        }),
        Err(_) => Ok(hangs()),
    }
}
