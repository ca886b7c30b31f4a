//! Runs the checks of this member's services, and keeps its keys equal to its registrations.
//!
//! Without registrations the task has no timer. It compares the keys once at the start, and after a change of
//! a service's key.

use crate::engine::State;
use crate::events::LogEvent;
use crate::ops::services::{self, CheckResult};
use chinwag_api::Kind;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until};

/// The shortest time between two repairs, so that a member that keeps overwriting the keys causes no storm of
/// writes.
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);
/// Delay before a failed write is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(3);

pub(super) async fn run(state: Arc<State>) {
    let mut probes: JoinSet<Option<CheckResult>> = JoinSet::new();
    let mut repairs = Repairs { due: Some(Instant::now()), not_before: Instant::now(), is_failing: false };
    let mut result = None;
    loop {
        let (due, next_check) = services::advance_checks(&state, result.take()).await;
        for probe in due {
            let state = state.clone();
            probes.spawn(async move { services::probe(&state, probe).await });
        }
        repairs.run_if_due(&state).await;
        let deadline = next_check.into_iter().chain(repairs.due).min();
        tokio::select! {
            () = state.services().woken() => repairs.due = Some(repairs.not_before),
            Some(finished) = probes.join_next() => match finished.map_err(JoinError::try_into_panic) {
                Ok(finished) => result = finished,
                // The supervisor reports the panic. Otherwise the check would keep its status forever.
                Err(Ok(panic)) => std::panic::resume_unwind(panic),
                Err(Err(_cancelled)) => return,
            },
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
        }
    }
}

/// When this member's keys are compared with its registrations.
struct Repairs {
    due: Option<Instant>,
    not_before: Instant,
    is_failing: bool,
}

impl Repairs {
    async fn run_if_due(&mut self, state: &State) {
        if self.due.take_if(|due| *due <= Instant::now()).is_none() {
            return;
        }
        let repaired = services::repair(state).await;
        let was_failing = std::mem::replace(&mut self.is_failing, repaired.is_err());
        match repaired {
            Ok(0) => {}
            Ok(keys) => {
                self.not_before = Instant::now() + REPAIR_INTERVAL;
                state.events().emit(LogEvent::ServiceRepublished { keys });
            }
            // A new grant wakes the task.
            Err(failure) if matches!(failure.kind, Kind::NoOverlay | Kind::NotMember) => {}
            Err(failure) => {
                self.not_before = Instant::now() + RETRY_DELAY;
                self.due = Some(self.not_before);
                if !was_failing && !matches!(failure.kind, Kind::Leaving | Kind::Gone) {
                    state.events().emit(LogEvent::ServiceUnpublished { why: failure.message });
                }
            }
        }
    }
}
