//! The tables of `members`.

use crate::render::evidence::last_seen;
use crate::render::output::{Output, Tone};
use crate::render::text::{self, Align, UNKNOWN};
use crate::render::time;
use chinwag_api::{FormerMember, GrantRow, Member, MemberState, human};
use chinwag_base::key::printable;
use std::io;

/// A table column: its heading, its alignment, and a function that formats a member's cell if the value is
/// known.
type Column = (&'static str, Align, fn(&Member, Option<&GrantRow>) -> Option<String>);

const COLUMNS: [Column; 12] = [
    ("NAME", Align::Left, |m, _| Some(format!("{}{}", m.name, if m.is_self { " *" } else { "" }))),
    ("STATE", Align::Left, |m, _| {
        let mark = if m.unverified && m.state == MemberState::Down { " ?" } else { "" };
        Some(if m.incompatible { "incompatible".into() } else { format!("{}{mark}", m.state) })
    }),
    ("LAST SEEN", Align::Right, |m, _| Some(last_seen(m)?.trim_end_matches(" ago").to_owned())),
    ("BEHIND", Align::Right, |m, _| m.behind.map(text::thousands)),
    ("ADDRESS", Align::Left, |m, _| {
        Some(text::address(m.address.as_ref().map_or(&m.addresses, std::slice::from_ref)))
    }),
    ("φ", Align::Right, |m, _| m.phi.map(|phi| format!("{phi:.1}"))),
    ("RTT", Align::Right, |m, _| m.rtt_ms.map(human::duration_ms)),
    ("ROLE", Align::Left, |_, grant| Some(grant?.role?.to_string())),
    ("VIA", Align::Left, |m, _| m.via.map(|_| m.relay.as_deref().unwrap_or("direct").to_owned())),
    ("RELEASE", Align::Left, |m, _| m.release.clone().filter(|_| !m.incompatible)),
    ("HEALTH", Align::Left, |m, _| Some(m.health.as_deref().unwrap_or_default().replace('_', " "))),
    ("TAGS", Align::Left, |m, _| {
        Some(m.tags.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" "))
    }),
];

/// The columns that `--long` adds.
const LONG_COLUMNS: [Column; 8] = [
    ("INC", Align::Right, |m, _| Some(m.incarnation.to_string())),
    ("DIGEST", Align::Left, |m, _| m.digest.map(|digest| format!("{digest:#}"))),
    ("RTO", Align::Right, |m, _| m.rto_ms.map(human::duration_ms)),
    ("STALLS", Align::Right, |m, _| m.stall_ms.map(|ms| human::duration_ms(ms as f64))),
    ("RANK", Align::Right, |_, grant| Some(grant?.rank?.to_string())),
    ("GRANTED BY", Align::Left, |_, grant| Some(grant?.by.clone())),
    ("DNS NAME", Align::Left, |m, _| m.host.clone()),
    ("ID", Align::Left, |m, _| Some(m.id.to_string())),
];

pub(super) fn print_members(
    out: &mut Output,
    members: &[Member],
    grants: &[GrantRow],
    long: bool,
) -> io::Result<()> {
    let any = |is: fn(&Member) -> bool| members.iter().any(is);
    let mut shown = COLUMNS.to_vec();
    if long {
        shown.extend(LONG_COLUMNS);
    }
    shown.retain(|(name, ..)| match *name {
        "ROLE" => !grants.is_empty(),
        "VIA" => any(|member| member.relay.is_some() || member.address.is_some_and(|at| at.is_public())),
        "RELEASE" => members.iter().any(|member| member.release != members[0].release),
        "HEALTH" => any(|member| member.health.is_some()),
        "TAGS" => any(|member| !member.tags.is_empty()),
        "DNS NAME" => any(|member| member.host.is_some()),
        _ => true,
    });

    let columns: Vec<(&str, Align)> = shown.iter().map(|(name, side, _)| (*name, *side)).collect();
    let row = |member: &Member| {
        let grant = grants.iter().find(|grant| grant.id == member.id);
        shown.iter().map(|(_, _, format)| cell(format(member, grant))).collect()
    };
    let rows: Vec<Vec<String>> = members.iter().map(row).collect();
    out.table(&columns, &rows, |row| tone(&members[row]))
}

fn tone(member: &Member) -> Option<Tone> {
    if member.incompatible {
        return Some(Tone::Bad);
    }
    #[warn(clippy::wildcard_enum_match_arm)]
    match member.state {
        MemberState::Alive if member.health.is_none() => None,
        MemberState::Alive | MemberState::Suspect => Some(Tone::Warning),
        MemberState::Down => Some(Tone::Bad),
        MemberState::Connecting | MemberState::Stopped => Some(Tone::Faint),
        _ => None,
    }
}

pub(super) fn print_former_members(
    out: &mut Output,
    former: &[FormerMember],
    grants: &[GrantRow],
) -> io::Result<()> {
    let columns = ["FORMER MEMBER", "WHY", "BY", "SINCE", "ID"].map(|name| (name, Align::Left));
    let row = |m: &FormerMember| {
        let eviction = grants.iter().find(|grant| grant.id == m.id && grant.role.is_none());
        let by = eviction.map(|eviction| eviction.by.clone());
        let since = time::timestamp(m.at_unix_ms);
        [Some(m.name.clone()), Some(m.removal.to_string()), by, Some(since), Some(m.id.to_string())]
            .map(cell)
            .to_vec()
    };
    out.table(&columns, &former.iter().map(row).collect::<Vec<_>>(), |_| Some(Tone::Faint))
}

/// Prints roles and evictions without the members' states.
pub(super) fn print_grants(out: &mut Output, grants: &[GrantRow]) -> io::Result<()> {
    let columns = ["NAME", "ROLE", "RANK", "BY"].map(|name| (name, Align::Left));
    let row = |grant: &GrantRow| {
        let role = match (grant.role, grant.evicted_unix_ms) {
            (Some(role), _) => role.to_string(),
            (None, Some(at)) => format!("evicted {}", time::timestamp(at)),
            (None, None) => "evicted".to_owned(),
        };
        let rank = grant.rank.map(|rank| rank.to_string());
        [Some(grant.name.clone()), Some(role), rank, Some(grant.by.clone())].map(cell).to_vec()
    };
    out.table(&columns, &grants.iter().map(row).collect::<Vec<_>>(), |_| None)
}

/// Escapes a value, which may come from another member, for a terminal.
fn cell(value: Option<String>) -> String {
    value.map_or_else(|| UNKNOWN.into(), |value| printable(&value).into_owned())
}
