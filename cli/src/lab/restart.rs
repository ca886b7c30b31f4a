//! Lets `chinwag -n NAME up` start a lab's daemon again.
//!
//! The lab starts the process, so that it has the log and stops the daemon with the others.

use super::RunningLab;
use super::step::Poll;
use crate::web::LabAction;
use chinwag_api::runtime::Runtime;
use chinwag_api::{Failure, Kind};
use chinwag_base::Name;
use std::path::{Path, PathBuf};

/// The data directory of the daemon `name`, if it belongs to a lab.
pub(crate) async fn data_of(name: &Name, runtime: &Runtime) -> Option<PathBuf> {
    if let Some(data) = directory_named(name, runtime) {
        return Some(data);
    }
    // Only its lab knows the directory of a daemon that was renamed.
    let labs = RunningLab::list(runtime).await.ok()?;
    let mut members = labs.iter().flat_map(|lab| &lab.state().members);
    let member = members.find(|member| member.name == name.as_str())?;
    Some(member.data.clone())
}

/// The directory `name` beside that of a lab's running daemon. It is found even if the lab doesn't answer.
fn directory_named(name: &Name, runtime: &Runtime) -> Option<PathBuf> {
    runtime.list().ok()?.live.iter().find_map(|entry| {
        entry.overlay_name.as_ref().filter(|overlay| overlay.as_str() == "lab")?;
        // The names in a second lab have a suffix, which their directories lack.
        let suffix = entry.name.as_str().strip_prefix(entry.data.file_name()?.to_str()?)?;
        let data = entry.data.with_file_name(name.as_str().strip_suffix(suffix)?);
        data.join("overlay.toml").exists().then_some(data)
    })
}

/// Asks the lab to start the daemon of `data`, and waits for it. Returns false if the daemon runs already, or
/// its lab has ended. Anything else is an error, because a daemon outside its lab would ignore a cut.
pub(crate) async fn request(data: &Path, runtime: &Runtime) -> Result<bool, Failure> {
    let is_running = || runtime.find(data).is_some();
    if is_running() || !send_start(data, runtime).await? {
        return Ok(false);
    }
    let poll = Poll::start();
    while !is_running() {
        let failure = Failure::new(Kind::Timeout, "the lab has started the daemon, but it does not answer");
        poll.retry(failure.because("the lab's terminal has its log")).await?;
    }
    Ok(true)
}

async fn send_start(data: &Path, runtime: &Runtime) -> Result<bool, Failure> {
    for lab in RunningLab::list(runtime).await? {
        if let Some(member) = lab.state().members.iter().find(|member| member.data == data) {
            lab.perform(LabAction::Start(member.name.clone())).await?;
            return Ok(true);
        }
    }
    Ok(false)
}
