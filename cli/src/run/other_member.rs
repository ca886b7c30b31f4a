//! The error for `-n` with the name of a member that has no daemon running here.

use crate::context::Context;
use crate::lab::restart;
use crate::select::Found;
use crate::stopped;
use chinwag_api::runtime::Entry;
use chinwag_api::{Client, Failure, Kind};
use std::time::Duration;

/// The time for each running daemon to list its members.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns a better error than that no such daemon runs; `None` if `-n` names no such member.
pub(super) async fn failure(context: &Context) -> Option<Failure> {
    if context.global.socket.is_some() {
        return None;
    }
    let name = context.global.name.as_ref()?;
    let mut running: Vec<Entry> = context.runtime.list_all().into_iter().map(|it| it.entry).collect();
    // The name is that of a running daemon, or of a stopped member.
    let stopped = stopped::members(context.default_data.as_deref(), &context.runtime);
    if running.iter().any(|entry| entry.name == *name)
        || stopped.iter().any(|member| context.selection.selector().allows_member(member))
        || matches!(context.selection.find(), Ok(Found::Directory(_)))
    {
        return None;
    }

    if let Some(data) = restart::data_of(name, &context.runtime).await {
        if let Err(failure) = stopped::check(&data) {
            return Some(failure);
        }
        let failure = Failure::new(Kind::Unreachable, format!("the lab's daemon {name} is not running"));
        return Some(failure.hint(format!("chinwag -n {name} up")));
    }

    running.dedup_by_key(|entry| entry.overlay);
    for entry in running {
        let Ok(list) = Client::new(&entry.socket).with_timeout(REPLY_TIMEOUT).members().await else {
            continue;
        };
        let Some(member) = list.members.iter().find(|member| member.name == name.as_str()) else { continue };
        // A member with only loopback addresses has run on this machine, so the usual error is right.
        if !member.state.is_online() && member.addresses.iter().all(|at| at.is_loopback()) {
            return None;
        }

        let mut failure = Failure::new(Kind::Unreachable, format!("{name} is a member on another machine"))
            .because("-n selects a daemon on this machine, which can ask the other members")
            .hint(format!("chinwag -n {} get KEY --all", entry.name));
        for command in ["explain", "logs --member", "history --member"] {
            failure = failure.hint(format!("chinwag -n {} {command} {name}", entry.name));
        }
        return Some(failure);
    }
    None
}
