//! Handles an engine that stops by itself: restarts it if its generation is outdated or a damaged database
//! could be replaced, and otherwise stops the daemon.

use crate::engine::{State, StopReason};
use chinwag_base::limits::{DATABASE_REWRITES_MAX, GENERATION_RAISES_MAX};
use std::sync::Arc;

pub(super) async fn watch(state: Arc<State>) {
    let mut raises = 0;
    let mut rewrites = 0;

    while let Ok(stopped) = state.engine().await.map(|engine| engine.stopped()) {
        let reason = stopped.await;
        if let StopReason::Outdated(generation) = reason
            && raises < GENERATION_RAISES_MAX
        {
            raises += 1;
            match state.restart_above(generation).await {
                Ok(()) => continue,
                Err(failure) => return state.stop(StopReason::Failed(failure.to_string())),
            }
        }

        match state.engine().await {
            // A restart has stopped the engine, and started the next one.
            Ok(engine) if !engine.has_stopped() => continue,
            Ok(engine) => {
                let may_repair = matches!(reason, StopReason::Failed(_)) && rewrites < DATABASE_REWRITES_MAX;
                if may_repair && engine.repair_after_failure().await {
                    rewrites += 1;
                    // `doctor --store` may have restarted it. If the restart fails, it stops the daemon.
                    if state.engine().await.is_ok_and(|engine| engine.has_stopped()) {
                        let _ = state.restart(None, |_| Ok(())).await;
                    }
                    continue;
                }
            }
            // A restart has failed, and stops the daemon with its own error.
            Err(_) => return,
        }

        if matches!(reason, StopReason::Superseded | StopReason::Outdated(_)) {
            // If the file that marks the node as superseded can't be written, `Handle::stopped` reports that.
            if let Err(error) = state.data_dir().mark_superseded() {
                tracing::debug!(target: "chinwag::store", %error, "cannot mark the node as superseded");
            }
        }
        return state.stop(reason);
    }
}
