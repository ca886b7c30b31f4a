use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::{Output, Tone};
use crate::render::summary::{format_receiving, format_unreplicated_files};
use crate::render::{text, time};
use chinwag_api::english::by_number;
use chinwag_api::status::CONFLICTS_COUNTED_MAX;
use chinwag_api::{
    DhtStatus, Exit, Gossip, MemberState, OfflineMember, Status, SyncCount, UnconfirmedEviction, human,
};
use chinwag_base::Address;
use chinwag_base::key::printable;

const OFFLINE_SHOWN_MAX: usize = 5;
/// The kind of problem that a former member reports, whether it was evicted or has left.
pub(super) const REMOVAL_PROBLEM: &str = "evicted";

/// Show the daemon's health, its members and its keys
///
/// Exits with 1 if the daemon is not healthy, or is a new member that still waits for the overlay's keys.
/// A daemon that reaches no other member, or that lacks writes of the others, reports that, but is healthy.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag status
  chinwag status --verbose
  chinwag status --json")]
pub(crate) struct StatusArgs {
    /// Also show the traffic and the addresses
    #[arg(long, short)]
    verbose: bool,
}

impl StatusArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let status = context.client()?.status().await?;
        let exit = if status.healthy && !status.is_joining() { Exit::Yes } else { Exit::No };
        if context.out.json(&status)? {
            return Ok(exit);
        }
        let (health, problem_tone) = match status.healthy {
            true if status.is_joining() => (context.out.paint(Tone::Warning, "not ready"), Tone::Warning),
            true => (context.out.paint(Tone::Good, "healthy"), Tone::Warning),
            false => (context.out.paint(Tone::Bad, "not healthy"), Tone::Bad),
        };
        for line in lines(&status, &health, self.verbose, &context.out) {
            context.out.line(&line)?;
        }
        for problem in status.problems.iter().filter(|problem| problem.kind != REMOVAL_PROBLEM) {
            let kind = context.out.paint(problem_tone, &format!("{:<8}", printable(&problem.kind)));
            context.out.line(&format!("{kind} {}", printable(&problem.message)))?;
        }
        let hint = status.problems.iter().find_map(|problem| problem.hint.as_deref());
        if let Some(hint) = hint {
            context.out.line(&format!("try:     {}", context.out.localize_hint(&printable(hint))))?;
        }
        Ok(exit)
    }
}

fn lines(status: &Status, health: &str, is_verbose: bool, out: &Output) -> Vec<String> {
    let overlay = status.overlay.as_ref().map_or("no overlay".into(), |o| format!("overlay {}", o.name));
    let uptime = human::duration_ms(status.uptime_ms as f64);
    let release = printable(&status.release);
    let protocol = status.protocol;
    let mut lines = vec![format!(
        "{:<8} {health} · up {uptime} · {overlay} · chinwag {release}, protocol {protocol}",
        printable(&status.name)
    )];

    // Peers refuse a former member, so its view of the members and the network is out of date.
    if let Some(removal) = status.problems.iter().find(|problem| problem.kind == REMOVAL_PROBLEM) {
        lines.push(format!("removed  {}", printable(&removal.message)));
        lines.push(format!("state    {} · no longer synced", text::count(status.keys, "key")));
        return lines;
    }

    lines.push(members_line(status));
    lines.extend(status.offline.iter().take(OFFLINE_SHOWN_MAX).map(offline_line));
    if status.offline.len() > OFFLINE_SHOWN_MAX {
        lines.push(format!("         … and {} more", status.offline.len() - OFFLINE_SHOWN_MAX));
    }
    lines.extend(status.unconfirmed_eviction.as_ref().map(eviction_line));

    lines.extend(state_lines(status, out));
    for (index, message) in status.mail.iter().flat_map(|mail| &mail.messages).enumerate() {
        lines.push(format!("{:<8} {}", if index == 0 { "mail" } else { "" }, printable(message)));
    }
    lines.extend(status.dht.as_ref().map(dht_line));
    if is_verbose {
        lines.push(gossip_line(&status.gossip));
    }
    lines.extend(network_lines(status, is_verbose));
    lines
}

fn is_offline(status: &Status) -> bool {
    status.problems.iter().any(|problem| problem.kind == "offline")
}

fn members_line(status: &Status) -> String {
    // An offline daemon hears no member, so its counts and φ say nothing about the others.
    if is_offline(status) {
        return format!("members  {} · state unknown without a route to any member", status.in_sync.of);
    }
    let counts = &status.members;
    let mut members =
        format!("members  {} alive · {} suspect · {} down", counts.alive, counts.suspect, counts.down);
    for (count, state) in [(counts.stopped, "stopped"), (counts.connecting, "connecting")] {
        if count > 0 {
            members += &format!(" · {count} {state}");
        }
    }
    if let Some(phi) = status.phi_highest.as_ref().filter(|highest| highest.phi > 0.0) {
        members +=
            &format!("     highest φ {:.1} ({}, down at {})", phi.phi, printable(&phi.name), phi.down_at);
    }
    members
}

fn offline_line(member: &OfflineMember) -> String {
    let name = printable(&member.name);
    let mut parts = vec![match member.state {
        MemberState::Down if member.unverified => format!("{name} does not answer"),
        state => format!("{name} is {state}"),
    }];
    if let Some(at) = member.last_seen_unix_ms {
        parts.push(format!("last seen {}{}", time::past_moment(at), text::says(&member.seen_by)));
    }
    if let Some(writes @ 1..) = member.behind {
        parts.push(format!("not known to have {}", text::count(writes, "write")));
    }
    format!("         {}", parts.join(" · "))
}

fn eviction_line(eviction: &UnconfirmedEviction) -> String {
    let members = text::all_names(&eviction.members);
    let are = by_number(eviction.members.len(), "is", "are");
    format!("access   {members} {are} not known to have the eviction of {}", printable(&eviction.name))
}

fn state_lines(status: &Status, out: &Output) -> Vec<String> {
    let keys = text::count(status.keys, "key");
    let mut lines = vec![format!("state    {keys} · digest {:#} · {}", status.digest, sync_state(status))];
    lines.extend(all_known_line(status));
    if status.conflicts > 0 {
        // The daemon stops counting at this limit, because counting blocks it.
        let at_least = if status.conflicts >= CONFLICTS_COUNTED_MAX { "at least " } else { "" };
        let keys = text::count(status.conflicts, "key");
        let list = out.localize_hint("chinwag keys --conflicts");
        lines.push(format!("         {at_least}{keys} in conflict: {list}"));
    }
    if let Some(transfer) = &status.transfer {
        let of = transfer.of.map(|of| format!(" of {}", text::thousands(of))).unwrap_or_default();
        let cells = text::thousands(transfer.cells);
        let from = printable(&transfer.from);
        lines.push(format!("         received {cells}{of} values from {from}"));
    }
    for (reason, hint) in status.no_room.explain(&status.name) {
        lines.push(format!("room     {}: {}", printable(&reason), printable(&out.localize_hint(&hint))));
    }
    let files = [
        status.unreplicated_files.as_ref().map(format_unreplicated_files),
        format_receiving(&status.receiving),
    ];
    for (index, text) in files.iter().flatten().enumerate() {
        lines.push(format!("{:<8} {}", if index == 0 { "files" } else { "" }, printable(text)));
    }
    lines
}

/// Says what `converged.known` says, while members are offline and none of them is known to lack a write.
/// People close their lid after this line, so it also needs a second copy of each file.
fn all_known_line(status: &Status) -> Option<String> {
    let SyncCount { members: in_sync, of } = status.in_sync;
    let complete = status.offline.iter().filter(|member| member.behind == Some(0)).count() as u64;
    let has_open_files = status.unreplicated_files.is_some() || !status.receiving.is_empty();
    if complete == 0 || in_sync + complete < of || status.behind > 0 || has_open_files {
        return None;
    }
    let offline = Vec::from_iter(status.offline.iter().map(|member| member.name.clone()));
    let all = text::format_all_members(of);
    Some(format!(
        "         every known write has reached {all}; {} may have written since",
        text::names(&offline)
    ))
}

fn dht_line(dht: &DhtStatus) -> String {
    let owners = format!("{} can own records", text::count(dht.owners, "member"));
    let size = human::size(dht.bytes);
    let mut line = format!("dht      {owners} · {} here · {size}", text::count(dht.records, "record"));
    if dht.pending_handoffs > 0 {
        line += &format!(" · {} to compare or hand off", text::thousands(dht.pending_handoffs));
    }
    line
}

fn gossip_line(gossip: &Gossip) -> String {
    let mut parts = Vec::new();
    // A rate needs two samples, so a daemon that has just started has none.
    parts.extend(gossip.rounds_per_s.map(|n| format!("{n:.1} rounds/s")));
    parts.extend(gossip.in_bytes_per_s.map(|n| format!("in {}/s", human::size(n as u64))));
    parts.extend(gossip.out_bytes_per_s.map(|n| format!("out {}/s", human::size(n as u64))));
    parts.push(format!("queue {}/{}", gossip.queue, gossip.queue_max));
    format!("gossip   {}", parts.join(" · "))
}

/// Without `is_verbose`, an address is shown only if it needs attention.
fn network_lines(status: &Status, is_verbose: bool) -> Vec<String> {
    let addresses = shown_addresses(&status.addresses);
    let mut lines = Vec::new();
    if addresses.is_empty() {
        lines.push("address  none, so no member can connect to it".to_owned());
    } else if is_verbose {
        lines.push(format!("address  {}", addresses.join("  ")));
    }
    lines.extend(status.reach.iter().map(|reach| format!("reach    {}", printable(&reach.message))));
    if let Some(address) = status.http.filter(|address| is_verbose || !address.ip().is_loopback()) {
        let warning = if address.ip().is_loopback() { "" } else { " · open to the network, without TLS" };
        lines.push(format!("http     {address}{warning}"));
    }
    if !is_verbose {
        return lines;
    }

    lines.extend(status.dns.map(|address| format!("dns      {address}")));
    if let Some(gateway) = &status.gateway {
        let addresses: Vec<_> = gateway.addresses.iter().map(|address| printable(address)).collect();
        lines.push(format!(
            "gateway  {}  {}",
            addresses.join("  "),
            text::count(gateway.connections, "connection")
        ));
    }
    lines
}

/// Formats the addresses at which other machines can connect,
/// or the loopback addresses if there are no others.
fn shown_addresses(addresses: &[Address]) -> Vec<String> {
    let is_local_only = addresses.iter().all(Address::is_loopback);
    addresses
        .iter()
        .filter(|address| is_local_only || !address.is_loopback())
        .map(ToString::to_string)
        .collect()
}

/// Formats the sync state: `3 of 3 members in sync`, or
/// `1 of 3 online · 2 writes may be only on this machine`.
fn sync_state(status: &Status) -> String {
    let SyncCount { members: in_sync, of } = status.in_sync;
    let online = status.members.online();
    if of <= 1 {
        return "no other members to sync with".to_owned();
    }
    let mut parts = Vec::new();
    if status.behind > 0 {
        parts.push(format!("behind by {}", text::count(status.behind, "write")));
    }
    if is_offline(status) {
        parts.push("not syncing".to_owned());
    } else if online < of {
        parts.push(format!("{online} of {of} online"));
    }
    if online > 1 {
        // The count is based on the peers' last reports, so it is in the past tense while the peers are
        // unreachable.
        let is_cut_off = status.problems.iter().any(|p| ["offline", "silent"].contains(&p.kind.as_str()));
        let were = if is_cut_off { "were " } else { "" };
        let keys = if status.receiving.is_empty() && status.unreplicated_files.is_none() {
            ""
        } else {
            "the keys of "
        };
        parts.push(format!("{keys}{in_sync} of {of} members {were}in sync"));
    }
    parts.extend(text::format_unreplicated_writes(status.only_here));
    parts.join(" · ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_called_down_only_if_another_one_has_confirmed_that() {
        let line = |unverified| {
            let state = MemberState::Down;
            let bob = OfflineMember {
                name: "bob".into(),
                state,
                unverified,
                last_seen_unix_ms: None,
                seen_by: None,
                behind: None,
            };
            offline_line(&bob).trim().to_owned()
        };
        assert_eq!([false, true].map(line), ["bob is down", "bob does not answer"]);
    }

    #[test]
    fn loopback_addresses_are_shown_only_if_there_are_no_others() {
        let local = "/ip4/127.0.0.1/tcp/7171";
        let lan = "/ip4/192.168.1.5/tcp/7171";
        assert_eq!(shown_addresses(&[local.parse().unwrap(), lan.parse().unwrap()]), [lan]);
        assert_eq!(shown_addresses(&[local.parse().unwrap()]), [local]);
    }
}
