//! Publishes this daemon in the runtime directory, and finds the members of its overlay that run on the same
//! machine.

use crate::engine::State;
use chinwag_api::runtime::Runtime;
use chinwag_os::{clock, process};
use rand::seq::SliceRandom as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The first checks all scan the directory, and later one in this many: a daemon that starts later finds this
/// one by its own scan.
const CHECKS_PER_SCAN: u64 = 6;
/// Any of these daemons sends the addresses of the others.
const SEEDS_PER_SCAN_MAX: usize = 16;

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

/// Dials the daemons of the same overlay that have an entry in `dir`,
/// and restores our entry if it was deleted.
pub(super) async fn scan(state: Arc<State>, dir: PathBuf) {
    for check in 0..=u64::MAX {
        if state.registration().is_entry_deleted() {
            state.publish().await;
        }
        if check < CHECKS_PER_SCAN / 2 || check.is_multiple_of(CHECKS_PER_SCAN) {
            dial_entries(&state, &dir).await;
        }
        clock::tick(CHECK_INTERVAL).await;
    }
}

async fn dial_entries(state: &State, dir: &Path) {
    // No socket is probed: each daemon on this machine would wake each other one in every scan.
    // The entries are small, so they are read in this thread, as ours is written.
    let Ok(mut entries) = Runtime::at(dir).entries() else { return };
    let Ok(engine) = state.engine().await else { return };
    let Some(credentials) = engine.credentials() else { return };
    // Otherwise many daemons that start together would all dial the same few.
    entries.shuffle(&mut rand::rng());
    entries.retain(|entry| entry.overlay == Some(credentials.overlay()) && entry.id != engine.id());
    for entry in entries.into_iter().filter(|entry| process::is_running(entry.pid)).take(SEEDS_PER_SCAN_MAX) {
        engine.seed(entry.id, entry.addresses);
    }
}
