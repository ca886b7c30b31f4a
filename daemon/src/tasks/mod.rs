//! Background tasks that run beside the engine, and outlive its restarts.

mod discovery;
mod engine_exit;
mod health;
mod hook;
#[cfg(feature = "rendezvous")]
mod rendezvous;
mod runtime_dir;
mod services;
mod snapshots;
pub(crate) mod unattended;

use crate::engine::{State, Supervisor};
use crate::events::bus::Subscription;
use std::sync::Arc;

/// Spawns the tasks that the daemon's settings ask for. `hook` is the command of `--on-member`, with its events.
pub(crate) fn spawn_all(state: &Arc<State>, hook: Option<(String, Subscription)>) -> Supervisor {
    let (config, tasks) = (state.config(), state.new_supervisor());
    tasks.spawn("engine-exit", engine_exit::watch(state.clone()));
    tasks.spawn("mdns", discovery::run(state.clone()));
    tasks.spawn("health", health::check(state.clone()));
    tasks.spawn("health-tag", health::update_tag(state.clone()));
    tasks.spawn("services", services::run(state.clone()));
    tasks.spawn("history", state.history().clone().persist());
    tasks.spawn("backlog", state.events().clone().persist());
    if let Some(dir) = config.runtime_dir.clone() {
        tasks.spawn("runtime-entry", runtime_dir::publish(state.clone()));
        tasks.spawn("runtime-scan", runtime_dir::scan(state.clone(), dir));
    }
    if config.snapshots {
        tasks.spawn("snapshots", snapshots::take_daily(state.clone()));
    }
    if let Some(path) = config.invite_to.clone() {
        tasks.spawn("invite-file", unattended::maintain_invite_file(state.clone(), path));
    }
    if let Some(join) = config.join.clone() {
        tasks.spawn("follow-invite", unattended::follow_invite(state.clone(), join));
    }
    #[cfg(feature = "rendezvous")]
    if let Some(place) = config.rendezvous.clone() {
        tasks.spawn("rendezvous", rendezvous::run(state.clone(), place));
    }
    if let Some((command, subscription)) = hook {
        tasks.spawn(
            "hook",
            hook::run(command, state.name().to_string(), subscription, state.events().clone()),
        );
    }
    tasks
}
