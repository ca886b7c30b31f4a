//! Explains a member's state from the failure detector's evidence, for `chinwag explain` and `chinwag top`.

use super::{text, time};
use chinwag_api::english::by_number;
use chinwag_api::{EvidenceEntry, EvidenceKind, Explanation, Member, MemberState, Silences, human};
use chinwag_base::key::printable;

/// Returns a sentence with the member's state, and with the result of the latest dial.
#[warn(clippy::wildcard_enum_match_arm)]
pub(crate) fn conclusion(explained: &Explanation) -> String {
    let Explanation { member, phi_down, problems, evidence, .. } = explained;
    let name = printable(&member.name);
    let heard = format_last_heard(member);
    let phi = member.phi.map_or_else(String::new, |phi| format!(" φ is {phi:.1}; at {phi_down} it is down."));
    let is_offline = problems.iter().any(|problem| problem.kind == "offline");
    if let Some(version) = problems.iter().find(|problem| problem.kind == "version") {
        return text::problem(version) + ".";
    }

    match member.state {
        _ if member.is_self => format!("{name} is this daemon."),
        MemberState::Stopped => {
            format!("{name} has stopped{heard}: its daemon was ended with `chinwag down`, Ctrl-C or SIGTERM.")
        }
        _ if is_offline => {
            let last = last_seen(member).map(|when| format!("; it was last seen {when}"));
            let last = last.unwrap_or_default();
            format!("This machine has no route to any member, so it is not known whether {name} runs{last}.")
        }
        MemberState::Connecting => {
            format!("This daemon has just started or woken up, and is dialling {name}.")
        }
        MemberState::Alive => format!("{name} is alive{heard}.{phi}"),
        MemberState::Suspect => suspicion(member).unwrap_or_default() + &phi,
        MemberState::Down => match latest_dial_result(latest_incident(evidence)) {
            DialResult::Refused => format!("{name} is down{heard}: its address refuses connections."),
            DialResult::WrongPeer => {
                format!("{name} is down{heard}: another daemon answers at its last address.")
            }
            DialResult::Denied => {
                format!("{name} counts as down{heard}: it runs, but refuses to admit this daemon.")
            }
            DialResult::NoAnswer if member.unverified && !problems.is_empty() => {
                format!("{name} is down{heard}: it does not answer, and no other member could check.")
            }
            DialResult::NoAnswer => format!("{name} is down{heard}: it does not answer."),
            DialResult::Unknown => suspicion(member).unwrap_or_else(|| format!("{name} is down{heard}.")),
        },
        state => format!("{name} is {state}{heard}."),
    }
}

/// Returns a sentence with the age of this daemon's last attempt to reach a member without a connection.
/// Absent members take turns, so the conclusion may rest on a dial that is minutes old.
pub(crate) fn last_dial(explained: &Explanation) -> Option<String> {
    let Member { state, via, .. } = &explained.member;
    if *state == MemberState::Alive && via.is_none() {
        let age = human::duration_ms(explained.failed_dial.as_ref()?.age_ms as f64);
        return Some(format!("This daemon has no connection to it, and last failed to reach it {age} ago."));
    }
    if state.is_online() || *state == MemberState::Connecting {
        return None;
    }
    let Some(failed) = &explained.failed_dial else {
        return explained.dialling.then(|| "This daemon is dialling it now.".to_owned());
    };
    let age = human::duration_ms(failed.age_ms as f64);
    let again = if explained.dialling { ", and is dialling it again now" } else { "" };
    Some(format!("This daemon last failed to reach it {age} ago{again}."))
}

/// Returns what the failure detector has learned from repeated silences.
pub(crate) fn learned(explained: &Explanation) -> Option<String> {
    let repeated = |silences: Option<Silences>| silences.filter(|silences| silences.count > 1);
    let name = printable(&explained.member.name);
    let mut sentences = Vec::new();
    if let Some(silences) = repeated(explained.silences) {
        let times = format_silences(silences);
        sentences.push(if explained.member.is_self {
            format!("It lost all its peers at once {times}.")
        } else {
            format!("The link to {name} was silent {times}.")
        });
    }
    if let Some(silences) = repeated(explained.own_silences) {
        sentences.push(format!("This machine lost all its peers at once {}.", format_silences(silences)));
    }
    if sentences.is_empty() {
        return None;
    }
    let down_after = human::duration_ms(explained.down_after_ms? as f64);
    Some(format!("{} So {name} is down only after {down_after} of silence.", sentences.join(" ")))
}

fn format_silences(silences: Silences) -> String {
    let mean = human::duration_ms(silences.mean_ms as f64);
    format!("{} times in {} min, for {mean} on average", silences.count, silences.within_ms / 60_000)
}

/// Returns the evidence since the member last became silent. For a live member it starts at the last outage,
/// because single lost pings since then explain nothing.
pub(crate) fn latest_incident(evidence: &[EvidenceEntry]) -> &[EvidenceEntry] {
    let is_decision = |entry: &EvidenceEntry| {
        matches!(
            entry.what,
            EvidenceKind::Accused { .. } | EvidenceKind::SilenceTimeout { .. } | EvidenceKind::Stopped
        )
    };
    let last = evidence.iter().rposition(is_decision);
    let last = last.or_else(|| evidence.iter().rposition(|entry| !is_recovery(entry))).unwrap_or(0);
    let before = evidence[..last].iter().rposition(is_recovery);
    &evidence[before.map_or(0, |recovery| recovery + 1)..]
}

fn is_recovery(entry: &EvidenceEntry) -> bool {
    matches!(entry.what, EvidenceKind::Answered | EvidenceKind::Alive { .. } | EvidenceKind::ReportedAlive)
}

/// What the dials of a member have shown. Of two equally recent findings, the earlier variant says more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DialResult {
    /// The member's address refuses connections.
    Refused,
    /// Another node answers at the member's address.
    WrongPeer,
    /// The member doesn't admit this daemon.
    Denied,
    /// Nothing answers at the member's address.
    NoAnswer,
    /// The member was not dialled yet. Unanswered pings don't distinguish a dead process from a dead machine.
    Unknown,
}

fn latest_dial_result(incident: &[EvidenceEntry]) -> DialResult {
    let is_void =
        |entry: &EvidenceEntry| matches!(entry.what, EvidenceKind::LocalStall | EvidenceKind::Offline);
    let incident = &incident[incident.iter().rposition(is_void).map_or(0, |void| void + 1)..];
    // The latest finding counts: a machine that has refused connections may have been switched off since.
    let findings = incident.iter().filter_map(|entry| Some((entry.last_ms, finding(&entry.what)?)));
    findings.min().map_or(DialResult::Unknown, |(_, result)| result)
}

/// The result of one dial, of this daemon or of a prober.
fn finding(what: &EvidenceKind) -> Option<DialResult> {
    match what {
        EvidenceKind::NotReached { why } => match why.as_str() {
            "refused" | "rejected" => Some(DialResult::Refused),
            "wrong_peer" => Some(DialResult::WrongPeer),
            "denied" => Some(DialResult::Denied),
            "timed_out" => Some(DialResult::NoAnswer),
            _ => None,
        },
        EvidenceKind::ProbeResult { found, .. } if found == "refused" => Some(DialResult::Refused),
        _ => None,
    }
}

/// When the member was last seen: `3.1 s ago`, `yesterday 17:52`.
pub(crate) fn last_seen(member: &Member) -> Option<String> {
    let heard = member.heard_ms.map(|ms| format!("{} ago", human::duration_ms(ms as f64)));
    member.last_seen_unix_ms.map(time::past_moment).or(heard)
}

/// Like [`describe_evidence`], but marks a stop or a verdict that is older than its entry. That is so if this
/// daemon hadn't heard the member shortly before.
pub(crate) fn describe_dated_evidence(member: &Member, entry: &EvidenceEntry) -> String {
    let is_end =
        matches!(entry.what, EvidenceKind::Stopped | EvidenceKind::Accused { state: MemberState::Down, .. });
    let is_late = member.heard_ms.is_none_or(|heard_ms| heard_ms > entry.first_ms + 60_000);
    format!(
        "{}{}",
        if is_end && is_late { "learned that it was " } else { "" },
        describe_evidence(&entry.what)
    )
}

fn format_last_heard(member: &Member) -> String {
    match last_seen(member) {
        Some(when) => format!(", last seen {when}{}", text::says(&member.seen_by)),
        // A member that is known only from the disk is down without any other member having said so.
        None if member.state == MemberState::Down => ", and this daemon has never seen it".into(),
        None => ", according to other members".into(),
    }
}

pub(crate) fn describe_evidence(what: &EvidenceKind) -> String {
    match what {
        EvidenceKind::Unanswered { rto_ms } => {
            format!("did not answer a ping within {}", human::duration_ms(*rto_ms))
        }
        EvidenceKind::Broken => "the connection broke".into(),
        EvidenceKind::NotReached { why } => match why.as_str() {
            "refused" | "rejected" => "its address refuses connections".into(),
            "timed_out" => "its address does not answer".into(),
            "denied" => "refused to admit this daemon".into(),
            "busy" => "had no capacity for a connection".into(),
            "reset" => "a new connection broke at once".into(),
            "wrong_peer" => "another daemon answers at its address".into(),
            _ => "could not be dialled".into(),
        },
        EvidenceKind::ProbeRequested { members } => {
            let names: Vec<String> = members.iter().map(|name| printable(name).into_owned()).collect();
            let were = by_number(names.len(), "was", "were");
            format!("{} {were} asked to ping it", text::list(&names))
        }
        EvidenceKind::ProbeResult { by, found } => {
            let by = printable(by);
            match found.as_str() {
                "alive" => format!("{by} got an answer from it"),
                "silent" => format!("{by} got no answer from it"),
                "refused" => format!("{by} found that its address refuses connections"),
                other => format!("{by} found: {}", printable(other)),
            }
        }
        EvidenceKind::ReportedDown { by, phi } => {
            format!("{} reports it down (φ {phi:.1}); this daemon checks that", printable(by))
        }
        EvidenceKind::Accused { state: MemberState::Suspect, by, phi } => {
            format!("suspected by {} (φ {phi:.1})", printable(by))
        }
        EvidenceKind::Accused { by, phi, .. } => format!("declared down by {} (φ {phi:.1})", printable(by)),
        EvidenceKind::SilenceTimeout { silent_ms } => {
            let silent = human::duration_ms(*silent_ms as f64);
            format!("declared down after {silent} of silence, which too few other members could check")
        }
        EvidenceKind::LocalStall => {
            "this daemon did not run for a while, so earlier evidence does not count".into()
        }
        EvidenceKind::Offline => {
            "no member answered this daemon, so earlier evidence is not passed on".into()
        }
        EvidenceKind::Answered => "answered".into(),
        EvidenceKind::Alive { incarnation } => {
            format!("confirmed that it is alive (incarnation {incarnation})")
        }
        EvidenceKind::ReportedAlive => "other members report it alive".into(),
        EvidenceKind::Stopped => "stopped".into(),
    }
}

/// Returns a sentence with the details of a suspicion, which the table of members doesn't show.
pub(crate) fn suspicion(member: &Member) -> Option<String> {
    let name = printable(&member.name);
    match member.state {
        MemberState::Suspect => {
            let by: Vec<String> = member.suspected_by.iter().map(|n| printable(n).into_owned()).collect();
            let by = if by.is_empty() { String::new() } else { format!(" by {}", text::list(&by)) };
            let left = member
                .down_in_ms
                .map(|ms| format!("; down in {} unless it answers", human::duration_ms(ms as f64)));
            Some(format!("{name} is suspected{by}{}.", left.unwrap_or_default()))
        }
        MemberState::Down if member.unverified && !member.incompatible => {
            Some(format!("{name} does not answer, and no other member could check whether it is down."))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(last_ms: u64, what: EvidenceKind) -> EvidenceEntry {
        EvidenceEntry { first_ms: last_ms, last_ms, times: 1, what }
    }

    fn not_reached_entry(last_ms: u64, why: &str) -> EvidenceEntry {
        entry(last_ms, EvidenceKind::NotReached { why: why.into() })
    }

    fn down_entry(last_ms: u64) -> EvidenceEntry {
        entry(last_ms, EvidenceKind::Accused { state: MemberState::Down, by: "beta".into(), phi: 8.0 })
    }

    #[test]
    fn the_result_of_the_dials_is_derived_from_the_latest_valid_evidence() {
        assert_eq!(
            latest_dial_result(&[
                entry(9, EvidenceKind::Broken),
                not_reached_entry(8, "refused"),
                down_entry(7)
            ]),
            DialResult::Refused
        );

        let found =
            |found: &str| entry(8, EvidenceKind::ProbeResult { by: "beta".into(), found: found.into() });
        assert_eq!(latest_dial_result(&[found("silent"), found("refused")]), DialResult::Refused);
        assert_eq!(
            latest_dial_result(&[entry(9, EvidenceKind::Unanswered { rto_ms: 50.0 }), found("silent")]),
            DialResult::Unknown
        );

        assert_eq!(
            latest_dial_result(&[not_reached_entry(9, "refused"), not_reached_entry(1, "timed_out")]),
            DialResult::NoAnswer
        );
        assert_eq!(
            latest_dial_result(&[not_reached_entry(9, "timed_out"), not_reached_entry(1, "refused")]),
            DialResult::Refused
        );
        assert_eq!(
            latest_dial_result(&[
                not_reached_entry(9, "timed_out"),
                entry(5, EvidenceKind::Offline),
                down_entry(1)
            ]),
            DialResult::Unknown
        );
        assert_eq!(latest_dial_result(&[down_entry(1)]), DialResult::Unknown);

        for (why, expected) in [
            ("rejected", DialResult::Refused),
            ("wrong_peer", DialResult::WrongPeer),
            ("denied", DialResult::Denied),
        ] {
            assert_eq!(
                latest_dial_result(&[not_reached_entry(9, "refused"), not_reached_entry(1, why)]),
                expected
            );
        }
    }

    #[test]
    fn the_latest_incident_begins_after_the_members_previous_recovery() {
        let alive = |last_ms| entry(last_ms, EvidenceKind::Alive { incarnation: 1 });
        let of = |evidence: &[EvidenceEntry]| latest_incident(evidence).first().map(|entry| entry.last_ms);
        assert_eq!(of(&[]), None);
        assert_eq!(of(&[alive(9)]), Some(9));
        let broken = |last_ms| entry(last_ms, EvidenceKind::Broken);
        let two = [alive(99), broken(90), down_entry(80), alive(70), broken(60), down_entry(50)];
        assert_eq!(of(&two), Some(60));
        let recovered =
            [&two[..], &[alive(40), entry(30, EvidenceKind::Unanswered { rto_ms: 50.0 }), alive(20)]]
                .concat();
        assert_eq!(of(&recovered), Some(60), "a lost ping since then hides no outage");
    }
}
