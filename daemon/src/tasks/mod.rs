//! Background tasks that run beside the engine, and outlive its restarts.

pub(crate) mod discovery;
mod engine_exit;
pub(crate) mod health;
pub(crate) mod hook;
pub(crate) mod rendezvous;
mod runtime_dir;
mod snapshots;
pub(crate) mod unattended;

use crate::engine::State;
use std::sync::Arc;
use tokio::task::JoinHandle;

/// Spawns the tasks that the daemon's settings ask for.
pub(crate) fn spawn_all(state: &Arc<State>) -> Vec<JoinHandle<()>> {
    let config = state.config();
    let mut tasks = vec![
        tokio::spawn(engine_exit::watch(state.clone())),
        tokio::spawn(discovery::run(state.clone())),
        tokio::spawn(health::check(state.clone())),
        tokio::spawn(health::update_tag(state.clone())),
        tokio::spawn(state.history().clone().persist()),
        tokio::spawn(state.events().clone().persist()),
    ];
    if let Some(dir) = config.runtime_dir.clone() {
        tasks.push(tokio::spawn(runtime_dir::publish(state.clone())));
        tasks.push(tokio::spawn(runtime_dir::scan(state.clone(), dir)));
    }
    if config.snapshots {
        tasks.push(tokio::spawn(snapshots::take_daily(state.clone())));
    }
    if let Some(path) = config.invite_to.clone() {
        tasks.push(tokio::spawn(unattended::maintain_invite_file(state.clone(), path)));
    }
    if let Some(join) = config.join.clone() {
        tasks.push(tokio::spawn(unattended::follow_invite(state.clone(), join)));
    }
    if let Some(place) = config.meet.clone() {
        tasks.push(tokio::spawn(rendezvous::run(state.clone(), place)));
    }
    tasks
}
