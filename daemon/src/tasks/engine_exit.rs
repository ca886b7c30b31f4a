//! Handles an engine that stops by itself: restarts it if its generation is outdated,
//! and otherwise stops the daemon.

use crate::engine::{State, StopReason};
use chinwag_base::limits::GENERATION_RAISES_MAX;
use std::sync::Arc;

pub(super) async fn watch(state: Arc<State>) {
    let mut raises = 0;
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
            Ok(_) => {}
            // A restart has failed, and stops the daemon with its own error.
            Err(_) => return,
        }
        if matches!(reason, StopReason::Superseded | StopReason::Outdated(_)) {
            // If the file that marks the node as superseded can't be written, `Handle::stopped` reports that.
            let _ = state.data_dir().mark_superseded();
        }
        return state.stop(reason);
    }
}
