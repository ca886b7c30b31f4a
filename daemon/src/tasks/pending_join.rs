//! Repeats a `--join` whose inviter was unreachable or busy at the daemon's start.
//!
//! A token doesn't contain its expiry, so only the inviter's answer ends the attempts. Meanwhile the daemon
//! serves its API, so that `chinwag status` shows the reason, and `down` and `join` work.

use crate::config::{InviteSource, parse_invite};
use crate::data_dir::read_checked;
use crate::engine::State;
use crate::engine::problem::{Problem, ProblemKind};
use crate::events::LogEvent;
use crate::ops::overlay::join::join;
use chinwag_api::{Failure, JoinRequest, Kind};
use chinwag_net::Backoff;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The first and the longest delay between attempts.
const DELAY_MIN: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(30);

/// Shows the failure of the latest attempt as a health problem.
pub(super) fn report(state: &State, failure: &Failure) {
    let message = format!("it has not joined yet, and keeps trying: {}", describe(failure));
    let hint = failure.tries.first().map_or("chinwag join TOKEN", String::as_str);
    state.reported_problems().report(Problem::new(ProblemKind::Join, message, hint));
}

fn describe(failure: &Failure) -> String {
    format!("{}: {}", failure.message, failure.because.join("; "))
}

/// Tries until the daemon belongs to an overlay. `first` is the failure of the attempt at the start.
///
/// # Errors
/// If the inviter refuses the invite, or the grant can't be stored.
pub(super) async fn retry(state: &Arc<State>, source: &InviteSource, first: Failure) -> Result<(), Failure> {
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
            // `has_overlay` means that a member has appeared on the disk. The daemon stays, so that its
            // status can advise the restart.
            Err(failure) if matches!(failure.kind, Kind::InviterUnreachable | Kind::HasOverlay) => {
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
        InviteSource::File(path) => {
            let text = read_checked(path).ok()?.ok()?;
            Some(parse_invite(text.trim()).ok()?.to_string())
        }
    }
}
