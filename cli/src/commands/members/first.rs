//! `chinwag members --first`: chooses the one machine that runs a job.
//!
//! Only a member with the job's tag is a candidate. Otherwise a laptop that joins and sorts first would stop
//! the job, because it has no such line in its crontab.

use super::warn_if_list_is_unreliable;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::text;
use chinwag_api::status::MEMBERS_PROBLEM;
use chinwag_api::{Client, Exit, Failure, Kind, Member, MemberState, Members};
use chinwag_base::Tag;
use chinwag_base::key::printable;
use std::time::Duration;

/// How long a member counts as live after a verdict that no other member has confirmed.
const UNVERIFIED_MS_MIN: u64 = 30_000;
const CONNECTING_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Prints the live member with all `tags` whose name sorts first, and exits with 0 if that is this daemon.
pub(super) async fn run(context: &mut Context, tags: &[Tag]) -> Result<Exit, Abort> {
    if tags.is_empty() {
        return Err(missing_tag_failure().into());
    }
    let mut members = settled_members(&context.client()?).await?;
    members.members.retain(|member| tags.iter().all(|tag| tag.is_in(&member.tags)));
    check_conclusive(&members)?;
    if members.members.is_empty() {
        warn_of_unused_tags(context, tags)?;
    }

    members.members.retain(may_run_job);
    members.members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
    members.members.truncate(1);

    let first = members.members.first();
    let exit = if first.is_some_and(|member| member.is_self) { Exit::Yes } else { Exit::No };
    if context.out.json(&members)? {
        return Ok(exit);
    }

    // Print the name only on a terminal, because cron mails any output of a job.
    // Warnings are always printed, because they mean that another machine may run the job too.
    if let Some(first) = first.filter(|_| context.out.is_terminal()) {
        context.out.line(&printable(&first.name))?;
    }
    warn_if_list_is_unreliable(context, &members)?;
    Ok(exit)
}

fn missing_tag_failure() -> Failure {
    Failure::new(Kind::BadRequest, "--first needs --tag, so that it chooses only a machine that has the job")
        .because("run the part before && once on each such machine, and use the rest in its crontab")
        .hint("chinwag config set tags.job backup && chinwag members --first --tag job=backup")
}

/// Lists the members once none is connecting. A job that starts with a wake-up must not yield to a member
/// that has been gone for long.
async fn settled_members(client: &Client) -> Result<Members, Failure> {
    // A daemon without an overlay lists itself as the only member. Only this request refuses it.
    client.grants().await?;
    loop {
        let members = client.members().await?;
        if members.members.iter().all(|member| member.state != MemberState::Connecting) {
            return Ok(members);
        }
        tokio::time::sleep(CONNECTING_POLL_INTERVAL).await;
    }
}

/// Fails if this daemon can't know whether another of the `candidates` runs the job.
fn check_conclusive(candidates: &Members) -> Result<(), Failure> {
    let problem = |kind: &str| candidates.problems.iter().find(|problem| problem.kind == kind);
    if let Some(partial) = problem(MEMBERS_PROBLEM) {
        let mut failure = Failure::new(Kind::Inconclusive, &partial.message);
        failure.tries.extend(partial.hint.clone());
        return Err(failure);
    }

    let others = candidates.members.iter().filter(|member| !member.is_self);
    let others: Vec<String> = others.map(|member| member.name.clone()).collect();
    if let Some(offline) = problem("offline")
        && !others.is_empty()
    {
        let why = format!("{} may run the job, so this machine doesn't", text::names(&others));
        return Err(Failure::new(Kind::Inconclusive, &offline.message).because(why));
    }
    Ok(())
}

/// Without this warning, a mistyped tag would stop the job in silence.
fn warn_of_unused_tags(context: &mut Context, tags: &[Tag]) -> std::io::Result<()> {
    let wanted: Vec<String> = tags.iter().map(Tag::to_string).collect();
    let sign = context.out.paint_message(Tone::Warning, "!");
    context
        .out
        .note(&format!("{sign} no member has {}, so no machine runs the job", wanted.join(" and ")))?;
    for tag in tags {
        let command = format!("chinwag config set tags.{} {}", tag.name, text::argument(&tag.value));
        let command = context.out.localize_hint(&command);
        context.out.note(&format!("To give this machine the tag: {command}"))?;
    }
    Ok(())
}

/// A suspect may still be running the job, and so may a member shortly after an unconfirmed verdict.
fn may_run_job(member: &Member) -> bool {
    member.state.is_online() || (member.unverified && member.offline_ms < Some(UNVERIFIED_MS_MIN))
}
