//! Completes a `--join` whose file had no invite at the daemon's start, or whose inviter was unreachable or
//! busy.
//!
//! A token doesn't contain its expiry, so only the inviter's answer ends the attempts. Meanwhile the daemon
//! serves its API, so that `chinwag status` shows the reason, and `down` and `join` work.

use crate::config::InviteSource;
use crate::engine::State;
use crate::engine::problem::{Problem, ProblemKind};
use crate::events::LogEvent;
use crate::ops::overlay::join::{StartupJoin, join, read_invite};
use chinwag_api::{Failure, JoinRequest, Kind};
use chinwag_net::Backoff;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// The first and the longest delay between attempts.
const DELAY_MIN: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(30);
const FILE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The state of `--join` after the daemon's start.
#[derive(Debug)]
pub(crate) enum JoinProgress {
    /// The first attempt hasn't ended, because the invite's file was missing at the start.
    Waiting,
    /// There is nothing to join, or the first attempt has ended.
    Attempted,
    /// The join has failed for good.
    Refused(Failure),
}

/// Shows why the daemon has not joined at its start, as a health problem.
pub(super) fn report_start(state: &State, joined: &StartupJoin) {
    match joined {
        StartupJoin::Pending(failure) => report(state, failure),
        StartupJoin::Waiting(path) => {
            let message = format!("it has not joined yet, and waits for an invite in {}", path.display());
            report_problem(state, message, "chinwag join TOKEN");
        }
        StartupJoin::WasMember | StartupJoin::Joined(..) => {}
    }
}

/// Returns once the daemon belongs to an overlay.
///
/// # Errors
/// If the invite's file is invalid, the inviter refuses the invite, or the grant can't be stored.
pub(super) async fn complete(
    state: &Arc<State>,
    source: &InviteSource,
    joined: &StartupJoin,
    progress: &watch::Sender<JoinProgress>,
) -> Result<(), Failure> {
    let first = match joined {
        StartupJoin::Pending(failure) => Some(failure.clone()),
        StartupJoin::Waiting(path) => join_from_file(state, path).await?,
        StartupJoin::WasMember | StartupJoin::Joined(..) => None,
    };
    progress.send_replace(JoinProgress::Attempted);
    match first {
        Some(failure) => retry(state, source, failure).await,
        None => Ok(()),
    }
}

/// Waits for an invite in the file, and makes one attempt. Returns its failure if another one may succeed.
async fn join_from_file(state: &Arc<State>, path: &Path) -> Result<Option<Failure>, Failure> {
    let mut invite = None;
    // A client's `join` or `init` ends the wait too.
    while invite.is_none() && !has_overlay(state).await {
        sleep(FILE_POLL_INTERVAL).await;
        invite = read_invite(path)?;
    }

    let mut result = Ok(());
    if let Some(invite) = invite {
        // The daemon stays unhealthy meanwhile, because a container's health check waits for the join.
        let message = format!("it is joining with the invite in {}", path.display());
        report_problem(state, message, "chinwag logs -f");
        result = join(state, JoinRequest { token: invite.to_string(), timeout_ms: None }).await.map(drop);
    }
    match result {
        Err(failure) if !has_overlay(state).await => {
            if !is_temporary(&failure) {
                return Err(failure);
            }
            report(state, &failure);
            Ok(Some(failure))
        }
        _ => {
            state.reported_problems().clear(ProblemKind::Join);
            Ok(None)
        }
    }
}

/// `has_overlay` means that a member has appeared on the disk. The daemon stays then, so that its status can
/// advise the restart.
fn is_temporary(failure: &Failure) -> bool {
    matches!(failure.kind, Kind::InviterUnreachable | Kind::HasOverlay)
}

/// Shows the failure of the latest attempt as a health problem.
fn report(state: &State, failure: &Failure) {
    let message = format!("it has not joined yet, and keeps trying: {}", describe(failure));
    let hint = failure.tries.first().map_or("chinwag join TOKEN", String::as_str);
    report_problem(state, message, hint);
}

fn report_problem(state: &State, message: String, hint: &str) {
    state.reported_problems().report(Problem::new(ProblemKind::Join, message, hint));
}

fn describe(failure: &Failure) -> String {
    format!("{}: {}", failure.message, failure.because.join("; "))
}

/// Tries until the daemon belongs to an overlay. `first` is the failure of the first attempt.
async fn retry(state: &Arc<State>, source: &InviteSource, first: Failure) -> Result<(), Failure> {
    let log = |failure: &Failure| {
        state.events().emit(LogEvent::JoinRetrying { why: describe(failure) });
    };

    log(&first);
    let mut logged = first.message;
    let mut backoff = Backoff::new(DELAY_MIN, DELAY_MAX);

    loop {
        let delay = backoff.next_delay();
        // A client's `join` or `init` changes the addresses, and ends the wait.
        let mut addresses = state.watch_addresses();
        addresses.mark_unchanged();
        if !has_overlay(state).await {
            tokio::select! {
                () = sleep(delay) => {}
                Ok(()) = addresses.changed() => {}
            }
        }

        let result = match current_token(source) {
            Some(token) if !has_overlay(state).await => {
                let request = JoinRequest { token, timeout_ms: None };
                join(state, request).await.map(|_| ())
            }
            _ => Ok(()),
        };
        if has_overlay(state).await {
            state.reported_problems().clear(ProblemKind::Join);
            return Ok(());
        }

        match result {
            Ok(()) => {}
            Err(failure) if is_temporary(&failure) => {
                report(state, &failure);
                if failure.message != logged {
                    log(&failure);
                    logged = failure.message;
                }
            }
            Err(failure) => return Err(failure),
        }
    }
}

async fn has_overlay(state: &State) -> bool {
    state.engine().await.is_ok_and(|engine| engine.credentials().is_some())
}

/// The invite; `None` while its file is missing or incomplete, or another user could have written it.
/// A restarted inviter writes a new one, with its new addresses.
fn current_token(source: &InviteSource) -> Option<String> {
    match source {
        InviteSource::Invite(invite) => Some(invite.to_string()),
        InviteSource::File(path) => Some(read_invite(path).ok()??.to_string()),
    }
}
