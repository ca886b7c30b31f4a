//! Publishes this daemon in the runtime directory, and finds the members of its overlay that run on the same machine.

use crate::engine::State;
use chinwag_api::runtime::Runtime;
use chinwag_os::{clock, process};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const SCAN_INTERVAL: Duration = Duration::from_secs(5);

/// Updates the daemon's entry whenever its addresses change.
pub(super) async fn publish(state: Arc<State>) {
    let mut addresses = state.watch_addresses();
    loop {
        state.publish().await;
        if addresses.changed().await.is_err() {
            return;
        }
    }
}

/// Dials the daemons of the same overlay that have an entry in `dir`, and restores our entry if it was deleted.
pub(super) async fn scan(state: Arc<State>, dir: PathBuf) {
    loop {
        if state.registration().is_entry_deleted() {
            state.publish().await;
        }
        let runtime = Runtime::at(&dir);
        // No socket is probed: each daemon on this machine would wake each other one in every scan.
        let entries = tokio::task::spawn_blocking(move || runtime.entries()).await;
        if let (Ok(Ok(entries)), Ok(engine)) = (entries, state.engine().await)
            && let Some(credentials) = engine.credentials()
        {
            for entry in entries {
                if entry.overlay == Some(credentials.overlay())
                    && entry.id != engine.id()
                    && process::is_running(entry.pid)
                {
                    engine.seed(entry.id, entry.addresses);
                }
            }
        }
        clock::tick(SCAN_INTERVAL).await;
    }
}
