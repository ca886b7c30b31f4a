//! `chinwag evict --offline-for`: evicts the members that have been offline for at least the given time.

use crate::context::Context;
use crate::duration;
use crate::exit::Abort;
use crate::render::text;
use crate::render::time::now_unix_ms;
use chinwag_api::{Client, EvictRequest, Exit, Failure, Kind, Member, human};
use chinwag_base::key::printable;
use std::time::Duration;

pub(super) async fn evict(
    context: &mut Context,
    offline_for: Duration,
    yes: bool,
    dry_run: bool,
) -> Result<Exit, Abort> {
    let client = context.client()?;
    let members = client.members().await?.members;
    let due = select_due(context, &members, offline_for)?;
    if due.is_empty() {
        context
            .out
            .note(&format!("no member is known to have been offline for {}", human::duration(offline_for)))?;
        return Ok(Exit::Yes);
    }

    // A machine that is cut off sees all others as offline, and would evict them all.
    if !members.iter().any(|member| !member.is_self && member.offline_ms.is_none()) {
        let failure = Failure::new(Kind::Refused, "nothing was done: no other member is online")
            .because("this machine may be the one that is cut off")
            .hint("evict members by name; chinwag members lists them");
        return Err(failure.into());
    }

    for member in &due {
        let time = human::duration_ms(member.absence_ms(now_unix_ms()).unwrap_or_default() as f64);
        context.out.note(&format!("{} has been offline for {time}", printable(&member.name)))?;
    }
    if !yes && !dry_run {
        // An eviction can't be undone, so a script must say --yes.
        if !context.is_interactive() {
            let failure =
                Failure::new(Kind::Refused, "nothing was done: evicted machines need a new invite to return");
            return Err(failure.hint("repeat the command with --yes").into());
        }
        if !context.confirm(&format!("Evict {}?", text::count(due.len() as u64, "member")))? {
            return Ok(Exit::No);
        }
    }

    evict_each(context, &client, &due, dry_run).await
}

/// The members that are known to have been offline for that long. Prints a note for each other member that
/// has been unseen for as long, because the user would expect it in the list.
fn select_due<'a>(
    context: &mut Context,
    members: &'a [Member],
    offline_for: Duration,
) -> Result<Vec<&'a Member>, Abort> {
    let limit_ms = duration::to_ms(offline_for);
    let mut due = Vec::new();
    for member in members {
        if member.offline_ms.is_some_and(|ms| ms >= limit_ms) {
            due.push(member);
        } else if let Some(unseen_ms) = member.absence_ms(now_unix_ms())
            && unseen_ms >= limit_ms
        {
            context.out.note(&format!(
                "{} stays: it was last seen {} ago, but may have run while this daemon was off or cut off",
                printable(&member.name),
                human::duration_ms(unseen_ms as f64)
            ))?;
        }
    }
    Ok(due)
}

async fn evict_each(
    context: &mut Context,
    client: &Client,
    due: &[&Member],
    dry_run: bool,
) -> Result<Exit, Abort> {
    let mut exit = Exit::Yes;
    let mut evicted_names = Vec::new();
    let mut last = None;
    for member in due {
        let request = EvictRequest {
            // By id, because two members may have one name.
            member: member.id.to_string(),
            root: None,
            renew: None,
            readmit: Vec::new(),
            dry_run,
        };

        match client.evict(&request).await {
            Ok(evicted) => {
                if !context.out.json(&evicted)? && !dry_run {
                    context.out.done(&format!("{} evicted", printable(&evicted.name)))?;
                }
                if let Some(warning) = super::admin_warning(&evicted) {
                    context.out.note(&context.out.localize_hint(&warning))?;
                }
                evicted_names.push(evicted.name.clone());
                last = Some(evicted);
            }
            Err(failure) => {
                // One refusal, as for an admin of a higher rank, doesn't stop the other evictions.
                context.out.failure(&failure)?;
                exit = failure.exit();
            }
        }
    }

    // A member that has confirmed the last eviction has the earlier ones too.
    if let Some(mut last) = last {
        // After a dry run, the earlier ones are still members.
        last.offline.retain(|name| !evicted_names.contains(name));
        if let Some(warning) = super::uninformed_warning(&last) {
            context.out.note(&warning)?;
        }
    }
    Ok(exit)
}
