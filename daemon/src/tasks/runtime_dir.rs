//! Publishes this daemon in the runtime directory, and finds the members of its overlay that run on the same machine.

use crate::engine::State;
use chinwag_api::runtime::Runtime;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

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
        // Listing the runtime directory blocks, because it reads files and connects to sockets.
        let listing = tokio::task::spawn_blocking(move || runtime.list()).await;
        if let (Ok(Ok(listing)), Ok(engine)) = (listing, state.engine().await)
            && let Some(credentials) = engine.credentials()
        {
            for entry in listing.live {
                if entry.overlay == Some(credentials.overlay()) && entry.id != engine.id() {
                    engine.seed(entry.id, entry.addresses);
                }
            }
        }
        sleep(SCAN_INTERVAL).await;
    }
}
