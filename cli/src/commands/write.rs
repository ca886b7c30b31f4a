//! Flags and output that all writes share.

use crate::complete;
use crate::context::Context;
use crate::duration::{timeout, to_ms, ttl};
use crate::exit::Abort;
use crate::render::output::{Output, Tone};
use crate::render::text;
use crate::render::time::{now_unix_ms, timestamp};
use crate::render::value::{key_arguments, key_path, quoted_value};
use chinwag_api::english::{self, by_number};
use chinwag_api::{
    Client, Condition, Exit, Failure, Kind, MemberState, Members, Operation, Outcome, ReachMember, TracePath,
    Wait, WriteOp, WriteReply, WriteRequest, human,
};
use chinwag_base::key::printable;
use std::collections::BTreeMap;
use std::time::Duration;

/// The timeout for asking the daemon how far a write has replicated, after Ctrl-C interrupted its `--wait`.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// The flags `--wait` and `--timeout`.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct WaitArgs {
    /// Wait until this many members have stored the write
    ///
    /// `all` and `majority` count offline members too; `online` does not, and waits three seconds at most for
    /// a member that has fallen silent. `sent` is also met for a member that gets the write by mail.
    /// If the wait is not met, the write still stands and the exit code is 1.
    #[arg(long, value_name = "N|all|majority|online|sent")]
    pub(crate) wait: Option<Wait>,
    /// Wait at most this long, such as 30s or 5m
    ///
    /// With --timeout, --wait also waits for offline members to return. Without it, --wait gives up after
    /// 10s, or at once if too few members are online.
    #[arg(long, value_name = "TIME", requires = "wait", value_parser = timeout)]
    pub(crate) timeout: Option<Duration>,
}

/// The flag `--if`, which makes a write conditional.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct IfArgs {
    /// Write only if the key is `absent`, has `value=TEXT`, or has `version=VERSION`
    ///
    /// Otherwise exit with 6. `get --json` shows the version. Only this daemon checks the condition, so
    /// concurrent writes on two members can both succeed: this is not a lock. After a start, a waking or a
    /// dropout, it first waits for the writes that it has missed, and exits with 7 if they take more than 10s.
    #[arg(long = "if", value_name = "CONDITION")]
    condition: Option<Condition>,
}

impl IfArgs {
    /// Whether `--if` was given.
    pub(crate) fn is_set(&self) -> bool {
        self.condition.is_some()
    }

    /// Adds the condition of `--if` to `operation`.
    pub(crate) fn apply(self, operation: Operation) -> Operation {
        Operation { condition: self.condition, ..operation }
    }
}

/// The flag `--field`, which selects a field of a map.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct FieldArgs {
    /// A field of the map at KEY; repeat for nested fields
    #[arg(long, short, value_name = "FIELD")]
    pub(crate) field: Vec<String>,
}

/// The key or field that a command writes.
#[derive(Debug, clap::Args)]
pub(crate) struct TargetArgs {
    /// The key
    #[arg(add = complete::keys())]
    key: String,
    #[command(flatten)]
    field: FieldArgs,
}

impl TargetArgs {
    /// Builds an operation on the key and field that the arguments name.
    pub(crate) fn write(self, op: impl FnOnce(String) -> WriteOp) -> Operation {
        Operation { field: self.field.field, ..op(self.key).into() }
    }
}

/// The flags `--ttl` and `--ephemeral`.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ExpiryArgs {
    /// Expire after this time, such as 30s, 12h or 3d
    #[arg(long, value_name = "TIME", value_parser = ttl, conflicts_with = "ephemeral")]
    ttl: Option<Duration>,
    /// Expire when this daemon stops
    ///
    /// The value is hidden while this daemon is down, and deleted once it has stopped,
    /// restarted or been removed.
    #[arg(long)]
    ephemeral: bool,
}

impl ExpiryArgs {
    /// Whether `--ttl` or `--ephemeral` was given.
    pub(crate) fn is_set(&self) -> bool {
        self.ttl.is_some() || self.ephemeral
    }

    /// Adds the expiry of `--ttl` or `--ephemeral` to `operation`.
    pub(crate) fn apply(self, operation: Operation) -> Operation {
        Operation { ttl_ms: self.ttl.map(to_ms), ephemeral: self.ephemeral, ..operation }
    }
}

impl WaitArgs {
    /// Builds a request for `ops`, with the values of `--wait` and `--timeout`.
    pub(crate) fn request(&self, ops: Vec<Operation>) -> WriteRequest {
        WriteRequest { ops, wait: self.wait, timeout_ms: self.timeout.map(to_ms), ..WriteRequest::default() }
    }

    /// Formats how far a write has come: `on 3 of 3 members after 94 ms`,
    /// or without `--wait` which members it is sent to.
    pub(crate) async fn format_replication(&self, client: &Client, reply: &WriteReply) -> String {
        if reply.changed() { self.format_holders(client, reply).await } else { "nothing changed".to_owned() }
    }

    /// Like [`Self::format_replication`], whether or not the write changed anything.
    pub(crate) async fn format_holders(&self, client: &Client, reply: &WriteReply) -> String {
        let took = human::duration_ms(reply.after_ms);
        if !reply.sent.is_empty() && reply.holders < reply.of {
            return format!("saved here{}", text::format_sent(&reply.sent));
        }
        if self.wait.is_some() || reply.holders > 1 || reply.of <= 1 {
            let holders = format!("on {} of {} after {took}", reply.holders, text::count(reply.of, "member"));
            // The error of an unmet wait says what happens to the rest.
            if !reply.met || reply.holders >= reply.of {
                return holders;
            }
            return match &reply.lacking[..] {
                [] => holders + text::MORE_COPIES,
                lacking => format!("{holders} ({}, and will get it later)", format_members_by_state(lacking)),
            };
        }
        // The reply came before any member could confirm, so its count would look like a fault.
        let Ok(Members { members, .. }) = client.members().await else {
            return format!("saved here in {took}");
        };
        let names = |is_listed: fn(MemberState) -> bool| {
            let listed = members.iter().filter(|member| !member.is_self && is_listed(member.state));
            listed.map(|member| member.name.clone()).collect::<Vec<_>>()
        };
        let online = names(|state| state.is_online() && state != MemberState::Suspect);
        let silent = names(|state| state == MemberState::Suspect);
        let offline = names(|state| !state.is_online());
        format!("saved here in {took}{}", format_recipients(&online, &silent, &offline))
    }

    /// Like [`Self::check_met`]. Without `--wait`, it warns if a removal has missed writes.
    pub(crate) fn check_complete(&self, out: &mut Output, reply: &WriteReply) -> Result<(), Abort> {
        self.check_met(reply)?;
        Ok(warn_if_behind(out, &reply.behind)?)
    }

    /// Fails if the write did not reach the members that `--wait` requires.
    pub(crate) fn check_met(&self, reply: &WriteReply) -> Result<(), Failure> {
        match self.wait {
            Some(_) if !reply.behind.is_empty() => Err(Failure::behind_after_removal(&reply.behind)),
            Some(wait) if !reply.met => Err(wait_not_met_failure(wait, reply)),
            _ => Ok(()),
        }
    }
}

/// Warns that a removal has waited in vain for the writes of the members `behind`, if there are any.
pub(crate) fn warn_if_behind(out: &mut Output, behind: &[String]) -> std::io::Result<()> {
    if behind.is_empty() {
        return Ok(());
    }
    let sign = out.paint_message(Tone::Warning, "!");
    let wait = out.localize_hint("chinwag wait --online --keys");
    out.note(&format!(
        "{sign} this member is behind {}, so writes that are on their way stay\n  repeat the command after: {wait}",
        text::names(behind)
    ))
}

/// Sends a write request. Ctrl-C during `--wait` returns an error that says how far the write has replicated.
pub(crate) async fn send(client: &Client, request: &WriteRequest) -> Result<WriteReply, Failure> {
    if request.wait.is_none() {
        return client.write(request).await;
    }
    let begun_unix_ms = now_unix_ms();
    let interrupted = chinwag_os::signal::ctrl_c();
    tokio::select! {
        reply = client.write(request) => reply,
        () = interrupted => Err(interrupted_write_failure(client, request, begun_unix_ms).await),
    }
}

/// Looks up whether the last operation of an interrupted write is durable on this machine,
/// and on how many members.
async fn interrupted_write_failure(client: &Client, request: &WriteRequest, begun_unix_ms: u64) -> Failure {
    let Some(last) = request.ops.last() else {
        return Failure::new(Kind::Interrupted, "interrupted");
    };
    match look_up(client, last, begun_unix_ms).await {
        Some(Replication { holders, of }) => Failure::new(
            Kind::Interrupted,
            "interrupted: the write is saved on this machine and will replicate",
        )
        .because(format!("{holders} of {of} members have it so far")),
        None => Failure::new(Kind::Interrupted, "interrupted: this machine has not confirmed the write")
            .hint(format!("chinwag get {}", text::argument(last.op.key()))),
    }
}

/// How many members have a write.
struct Replication {
    /// The number of members that are known to have the write.
    holders: usize,
    /// The total number of members.
    of: usize,
}

/// Traces the write that this daemon made for `operation` at or after `begun_unix_ms`.
/// `None` if there is no such write.
async fn look_up(client: &Client, operation: &Operation, begun_unix_ms: u64) -> Option<Replication> {
    let look_up = async {
        let me = client.status().await.ok()?.id;
        let trace = client.trace(operation.op.key(), &operation.field).await.ok()?;
        // The trace is that of the key's latest write, which may be an older one or another member's.
        if trace.writer_id != me || trace.written_unix_ms < begun_unix_ms {
            return None;
        }
        let lacks = |path| {
            use TracePath::{Lacks, Left, Offline, Silent, Unconnected};
            matches!(path, Lacks | Silent | Unconnected | Offline | Left)
        };
        let of = trace.members.len();
        let holders = trace.members.iter().filter(|member| !lacks(member.path)).count();
        Some(Replication { holders, of })
    };
    tokio::time::timeout(LOOKUP_TIMEOUT, look_up).await.ok()?
}

/// Sends one operation and prints its outcome.
pub(crate) async fn run_one(
    context: &mut Context,
    op: impl Into<Operation>,
    wait: &WaitArgs,
) -> Result<Exit, Abort> {
    let operation = op.into();
    let request = wait.request(vec![operation.clone()]);
    let client = context.client()?;
    let reply = send(&client, &request).await?;
    context.out.on_stored();
    if !context.out.json(&reply)? {
        let replication = wait.format_replication(&client, &reply).await;
        for result in &reply.results {
            context.out.line(&format!(
                "{} · {replication}",
                format_outcome(result, &operation, reply.inconclusive)
            ))?;
            warn_of_replaced_values(&mut context.out, result, &operation)?;
        }
    }
    wait.check_complete(&mut context.out, &reply)?;
    Ok(Exit::Yes)
}

/// Lists the values of the conflict that a `set` has ended, because its user has seen at most the winner.
pub(crate) fn warn_of_replaced_values(
    out: &mut Output,
    outcome: &Outcome,
    operation: &Operation,
) -> std::io::Result<()> {
    let Outcome::Set { key, replaced, .. } = outcome else { return Ok(()) };
    if replaced.is_empty() {
        return Ok(());
    }

    let sign = out.paint_message(Tone::Warning, "!");
    let named = key_path(key, &operation.field);
    let values = text::count(replaced.len() as u64, "concurrent value");
    out.note(&format!("{sign} this ends a conflict of {named}, and replaces {values}:"))?;
    for value in replaced {
        let origin = printable(&value.origin);
        let written = timestamp(value.at_unix_ms);
        let lost = if value.in_history { "" } else { "; this member keeps no copy" };
        out.note(&format!("    {}  from {origin}, {written}{lost}", printable(&value.preview)))?;
    }
    if replaced.iter().any(|value| value.in_history) {
        let typed = key_arguments(key, &operation.field);
        let list = out.localize_hint(&format!("chinwag history {typed}"));
        let print = out.localize_hint(&format!("chinwag get {typed} --back N"));
        out.note(&format!("  To see them: {list}    and then: {print}"))?;
    }
    Ok(())
}

/// Warns that an answer was given without these members.
pub(crate) fn warn_of_silent_members(out: &mut Output, silent: &[String]) -> std::io::Result<()> {
    if silent.is_empty() {
        return Ok(());
    }
    let sign = out.paint_message(Tone::Warning, "!");
    out.note(&format!("{sign} {} did not answer", text::names(silent)))
}

/// Adds `hint` to a `no_such_key` error, unless the daemon has already suggested a similar key.
pub(crate) fn with_key_hint(failure: Failure, hint: &str) -> Failure {
    match failure.kind {
        Kind::NoSuchKey if failure.tries.is_empty() => failure.hint(hint),
        _ => failure,
    }
}

/// Builds the error for an unmet `--wait`: `saved here, but on 1 of 3 members (bob and cleo stopped)`.
fn wait_not_met_failure(wait: Wait, reply: &WriteReply) -> Failure {
    // The reply of an import has no results.
    if !reply.results.is_empty() && !reply.changed() && !reply.lacking.is_empty() {
        let lacking = format_members_by_state(&reply.lacking);
        return Failure::new(
            Kind::WaitNotMet,
            format!("nothing was removed, and --wait {wait} is not met ({lacking})"),
        )
        .because("another member may have what this one lacks, so repeat the command when it is back")
        .hint("chinwag members");
    }
    let unsent = chinwag_api::mail::describe(reply.sent.iter().filter(|it| !it.place.is_sent()));
    let message = match &reply.lacking[..] {
        _ if !unsent.is_empty() => format!("saved here, but {}", printable(&unsent.join("; "))),
        [] => "saved here, but this daemon has not received the list of members yet".to_owned(),
        lacking => {
            let members = text::count(reply.of, "member");
            format!(
                "saved here, but on {} of {members} ({})",
                reply.holders,
                format_members_by_state(lacking)
            )
        }
    };
    let failure = Failure::new(Kind::WaitNotMet, message).because(format!(
        "--wait {wait} is not met; the write is saved and keeps replicating, so don't repeat it"
    ));
    failure.hint(if unsent.is_empty() { "chinwag members" } else { "chinwag status" })
}

/// Formats the members that lack a write, grouped by state: `bob and cleo stopped; dan did not confirm`.
fn format_members_by_state(lacking: &[ReachMember]) -> String {
    const MEMBERS_NAMED_MAX: usize = 8;
    let mut groups: BTreeMap<MemberState, Vec<String>> = BTreeMap::new();
    for member in lacking {
        groups.entry(member.state).or_default().push(printable(&member.name).into_owned());
    }
    let group = |(state, names): (MemberState, Vec<String>)| {
        let state = if state == MemberState::Alive { "did not confirm".into() } else { state.to_string() };
        format!("{} {state}", english::list_first(&names, MEMBERS_NAMED_MAX))
    };
    groups.into_iter().rev().map(group).collect::<Vec<_>>().join("; ")
}

/// Formats which members get a write now, and which later:
/// `, sending to cleo; bob is offline and will get it later`.
fn format_recipients(online: &[String], silent: &[String], offline: &[String]) -> String {
    const NAMED_MAX: usize = 3;
    let names = |names: &[String]| match names.len() {
        0..=NAMED_MAX => text::names(names),
        count => text::count(count as u64, "member"),
    };
    let mut now = if online.is_empty() { String::new() } else { format!(", sending to {}", names(online)) };
    if !silent.is_empty() {
        now += &format!("; {} {} not answer", names(silent), by_number(silent.len(), "does", "do"));
    }
    if offline.is_empty() {
        return now;
    }
    format!(
        "{now}; {} {} offline and will get it later",
        names(offline),
        by_number(offline.len(), "is", "are")
    )
}

/// The outcome of an operation, on one line.
pub(crate) fn format_outcome(outcome: &Outcome, operation: &Operation, is_inconclusive: bool) -> String {
    let Operation { op, field, .. } = operation;
    let key = key_path(op.key(), field);
    let elements = |op: &WriteOp| match op {
        WriteOp::Add { elements, .. } | WriteOp::Rm { elements, .. } => text::values(elements),
        _ => String::new(),
    };

    #[warn(clippy::wildcard_enum_match_arm)]
    let text = match outcome {
        Outcome::Set { value, .. } => format!("{key} = {}", quoted_value(value)),
        Outcome::Del { changed: true, .. } => format!("{key} deleted"),
        Outcome::Del { .. } => format!("{key} does not exist"),
        Outcome::Incr { by, .. } if is_inconclusive => {
            format!("{key} {by:+} · its sum is not known yet")
        }
        Outcome::Add { .. } if is_inconclusive => {
            format!("{key} + {} · its size is not known yet", elements(op))
        }
        Outcome::Incr { count, .. } | Outcome::Base { count, .. } => format!("{key} = {count}"),
        Outcome::Add { added, size, .. } => {
            format!("{key} + {} · {added} added, {}", elements(op), text::count(*size, "element"))
        }
        Outcome::Rm { removed, size, .. } => {
            format!("{key} - {} · {removed} removed, {}", elements(op), text::count(*size, "element"))
        }
        Outcome::Enable { .. } => format!("{key} on"),
        Outcome::Disable { changed: true, .. } => format!("{key} off"),
        Outcome::Disable { .. } => format!("{key} is off already"),
        _ => format!("{key} written"),
    };

    match (operation.ttl_ms, operation.ephemeral) {
        (Some(ms), _) => format!("{text} for {}", human::duration_ms(ms as f64)),
        (_, true) => format!("{text} while this daemon runs"),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_offline_members_are_said_to_get_a_write_later() {
        let names = ["bob", "cleo", "dan", "eve"].map(String::from);
        for (online, offline, expected) in [
            (&names[..2], &names[..0], ", sending to bob and cleo"),
            (&names[..], &names[..0], ", sending to 4 members"),
            (&names[1..2], &names[..1], ", sending to cleo; bob is offline and will get it later"),
            (&names[..0], &names[..2], "; bob and cleo are offline and will get it later"),
        ] {
            assert_eq!(format_recipients(online, &[], offline), expected);
        }
        assert_eq!(
            format_recipients(&names[..1], &names[1..2], &[]),
            ", sending to bob; cleo does not answer"
        );
    }
}
