//! Takes a snapshot once a day.

use crate::engine::State;
use crate::events::LogEvent;
use crate::ops::data::snapshots;
use chinwag_api::Kind;
use chinwag_base::{Moment, WallTime};
use chinwag_os::clock;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const SNAPSHOT_INTERVAL: Duration = Duration::from_hours(24);
/// Interval between checks whether a snapshot is due. It also delays the first check, because a starting
/// daemon has other work.
const POLL_INTERVAL: Duration = Duration::from_secs(600);
/// Delay after a failed snapshot.
const RETRY_DELAY: Duration = Duration::from_hours(1);

/// Takes a snapshot whenever the newest is a day old.
pub(super) async fn take_daily(state: Arc<State>) {
    let mut not_before = Moment::ZERO;
    loop {
        sleep(POLL_INTERVAL).await;
        // A snapshot without the lost keys would displace an older one that has them.
        let is_incomplete = state.try_engine().is_some_and(|engine| engine.is_incomplete());
        if is_incomplete || clock::now() < not_before || !is_due(&state, clock::wall()).await {
            continue;
        }
        not_before = clock::now() + SNAPSHOT_INTERVAL;
        match snapshots::take(&state).await {
            Ok(_) => {}
            // There is nothing to save yet, which is no fault.
            Err(failure) if failure.kind == Kind::NoOverlay => not_before = Moment::ZERO,
            Err(failure) => {
                state.events().emit(LogEvent::SnapshotFailed { why: failure.to_string() });
                not_before = clock::now() + RETRY_DELAY;
            }
        }
    }
}

/// Whether the newest snapshot is a day old, or a day ahead because the clock was wrong.
async fn is_due(state: &Arc<State>, now: WallTime) -> bool {
    let all = state.with_data_dir(|dir| Ok(snapshots::list(dir.path()).unwrap_or_default())).await;
    let newest = all.ok().and_then(|all| Some(all.first()?.at));
    newest.is_none_or(|at| at.unix_ms().abs_diff(now.unix_ms()) >= SNAPSHOT_INTERVAL.as_millis() as u64)
}
