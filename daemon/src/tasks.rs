//! Background tasks that run beside the engine, and outlive its restarts.

mod adoption;
mod discovery;
mod engine_exit;
mod file_copies;
mod health;
mod hook;
#[cfg(feature = "mimalloc")]
pub(crate) mod memory;
mod pending_join;
mod reception;
mod repair;
mod runtime_dir;
mod services;
mod snapshots;
mod tickets;
pub(crate) mod unattended;
mod unsent;

pub(crate) use pending_join::JoinProgress;

use crate::engine::{State, Supervisor};
use crate::events::bus::Subscription;
use crate::ops::overlay::join::StartupJoin;
use std::sync::Arc;
use tokio::sync::watch;

/// Spawns the tasks that the daemon's settings ask for. `hook` is the command of `--on-member`, with its
/// events. `progress` follows a `--join` that continues after the start.
pub(crate) fn spawn_all(
    state: &Arc<State>,
    hook: Option<(String, Subscription)>,
    joined: StartupJoin,
    progress: watch::Sender<JoinProgress>,
) -> Supervisor {
    let config = state.config();
    let tasks = state.new_supervisor();

    tasks.spawn("engine-exit", engine_exit::watch(state.clone()));
    tasks.spawn("mdns", discovery::run(state.clone()));
    tasks.spawn("health", health::check(state.clone()));
    tasks.spawn("health-tag", health::update_tag(state.clone()));
    #[cfg(feature = "mimalloc")]
    tasks.spawn("memory", memory::release());
    tasks.spawn("services", services::run(state.clone()));
    tasks.spawn("backlog", state.events().clone().persist());
    tasks.spawn("log-summaries", state.events().clone().log_summaries());
    tasks.spawn("unsent", unsent::review(state.clone(), joined.seed().is_some()));
    tasks.spawn("databases", repair::watch_databases(state.clone()));
    tasks.spawn("repair", repair::finish(state.clone()));
    tasks.spawn("adoption", adoption::run(state.clone()));
    tasks.spawn("tickets", tickets::refresh(state.clone()));
    tasks.spawn("reception", reception::run(state.clone()));
    tasks.spawn("file-copies", file_copies::run(state.clone()));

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
        // Reported before the API is served, so that the first client sees it.
        pending_join::report_start(state, &joined);
        let state = state.clone();
        tasks.spawn("follow-invite", async move {
            if let Err(failure) = pending_join::complete(&state, &join, &joined, &progress).await {
                progress.send_replace(JoinProgress::Refused(failure));
                return;
            }
            unattended::follow_invite(state, join, joined).await;
        });
    }

    if let Some((command, subscription)) = hook {
        tasks.spawn(
            "hook",
            hook::run(command, state.name().to_string(), subscription, state.events().clone()),
        );
    }
    tasks
}
