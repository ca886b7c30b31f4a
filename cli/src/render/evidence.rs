//! Explains a member's state from the failure detector's evidence, for `chinwag explain` and `chinwag top`.

use super::text;
use chinwag_api::{Clue, ClueKind, Explained, Member, MemberState, human};
use chinwag_base::key::printable;

/// The state of the member, and its cause as far as the evidence shows it.
pub(crate) fn conclusion(explained: &Explained) -> String {
    let Explained { member, phi_down, problems, evidence } = explained;
    let (name, heard) = (printable(&member.name), heard(member));
    let phi = member.phi.map_or_else(String::new, |phi| format!(" φ is {phi:.1}; at {phi_down} it is down."));
    let is_offline = problems.iter().any(|problem| problem.kind == "offline");
    match member.state {
        _ if member.is_self => format!("{name} is the daemon that answers."),
        MemberState::Stopped => {
            format!("{name} has stopped: its daemon was ended with `chinwag stop`, Ctrl-C or SIGTERM.")
        }
        _ if is_offline => {
            let last = member
                .heard_ms
                .map(|ms| format!("; it was last heard {} ago", human::duration_ms(ms as f64)));
            let last = last.unwrap_or_default();
            format!("This machine seems to be offline, so it is not known whether {name} runs{last}.")
        }
        MemberState::Alive if !is_over(evidence) && cause(latest_incident(evidence)) == Cause::NoDaemon => {
            format!(
                "{name} does not answer{heard}: its machine answers, but no daemon runs there (stopped or crashed). It is not declared down yet."
            )
        }
        MemberState::Alive if member.phi.is_some_and(|phi| phi >= *phi_down) => {
            format!("{name} does not answer{heard}; it is not declared down yet.")
        }
        MemberState::Alive => format!("{name} is alive{heard}.{phi}"),
        MemberState::Suspect => suspicion(member).unwrap_or_default() + &phi,
        MemberState::Down => match cause(latest_incident(evidence)) {
            Cause::NoDaemon => format!(
                "{name} is down{heard}: its machine answers, but no daemon runs there (stopped or crashed)."
            ),
            // In an overlay of two, nothing tells which of the two machines is cut off.
            Cause::NoAnswer if member.unverified => format!(
                "{name} is down{heard}: nothing answers at its address, and no other member could check. It is switched off, asleep or without network, its daemon hangs, or this machine is offline."
            ),
            Cause::NoAnswer => format!(
                "{name} is down{heard}: nothing answers at its address (switched off, asleep, without network, or its daemon hangs)."
            ),
            Cause::Unknown => suspicion(member).unwrap_or_else(|| format!("{name} is down{heard}.")),
        },
    }
}

/// The evidence since the member last became silent. If it is alive, its last outage is included, because single lost pings
/// since then explain nothing.
pub(crate) fn latest_incident(evidence: &[Clue]) -> &[Clue] {
    let is_verdict = |clue: &Clue| {
        matches!(clue.what, ClueKind::Accused { .. } | ClueKind::GivenUp { .. } | ClueKind::Stopped)
    };
    let last = evidence.iter().rposition(is_verdict);
    let last = last.or_else(|| evidence.iter().rposition(|clue| !is_recovery(clue))).unwrap_or(0);
    let before = evidence[..last].iter().rposition(is_recovery);
    &evidence[before.map_or(0, |recovery| recovery + 1)..]
}

fn is_recovery(clue: &Clue) -> bool {
    matches!(clue.what, ClueKind::Answered | ClueKind::Alive { .. } | ClueKind::Vouched)
}

/// Whether the member has answered since its last outage.
fn is_over(evidence: &[Clue]) -> bool {
    evidence.last().is_none_or(is_recovery)
}

/// The likely cause of a member's silence.
#[derive(Debug, PartialEq, Eq)]
enum Cause {
    /// The machine refuses connections to the daemon's port.
    NoDaemon,
    /// Nothing answers at the member's address.
    NoAnswer,
    /// It was not dialled yet: missing answers to pings do not tell a dead process from a dead machine.
    Unknown,
}

fn cause(incident: &[Clue]) -> Cause {
    let is_void = |clue: &Clue| matches!(clue.what, ClueKind::Voided | ClueKind::Offline);
    let incident = &incident[incident.iter().rposition(is_void).map_or(0, |void| void + 1)..];
    let latest = |is: fn(&ClueKind) -> bool| {
        incident.iter().filter(|clue| is(&clue.what)).map(|clue| clue.last_ms).min()
    };
    let refused = latest(|what| match what {
        ClueKind::NotReached { why } => why == "refused",
        ClueKind::Found { found, .. } => found == "refused",
        _ => false,
    });
    let timed_out = latest(|what| matches!(what, ClueKind::NotReached { why } if why == "timed_out"));
    match (refused, timed_out) {
        // A refusal proves that the machine runs; only a later dial without an answer outweighs it.
        (Some(refused), timed_out) if timed_out.is_none_or(|timed_out| refused <= timed_out) => {
            Cause::NoDaemon
        }
        (_, Some(_)) => Cause::NoAnswer,
        _ => Cause::Unknown,
    }
}

fn heard(member: &Member) -> String {
    let ago = member.heard_ms.map(|ms| format!(", heard {} ago", human::duration_ms(ms as f64)));
    ago.unwrap_or_else(|| ", according to other members".into())
}

pub(crate) fn describe_evidence(what: &ClueKind) -> String {
    match what {
        ClueKind::Unanswered { rto_ms } => format!("did not answer a ping within {}", human::duration_ms(*rto_ms)),
        ClueKind::Broken => "the connection broke".into(),
        ClueKind::NotReached { why } => match why.as_str() {
            "refused" => "nothing listens at its address".into(),
            "timed_out" => "its address does not answer".into(),
            "denied" => "refused to admit this daemon".into(),
            _ => "could not be dialled".into(),
        },
        ClueKind::Asked { members } => {
            let names: Vec<String> = members.iter().map(|name| printable(name).into_owned()).collect();
            let were = if names.len() == 1 { "was" } else { "were" };
            format!("{} {were} asked to ping it", text::list(&names))
        }
        ClueKind::Found { by, found } => {
            let by = printable(by);
            match found.as_str() {
                "life" => format!("{by} got an answer from it"),
                "silent" => format!("{by} got no answer from it"),
                "refused" => format!("{by} found that nothing listens at its address"),
                other => format!("{by} found: {}", printable(other)),
            }
        }
        ClueKind::Told { by, phi } => {
            format!("{} reports it down (φ {phi:.1}); this daemon checks that", printable(by))
        }
        ClueKind::Accused { state: MemberState::Suspect, by, phi } => {
            format!("suspected by {} (φ {phi:.1})", printable(by))
        }
        ClueKind::Accused { by, phi, .. } => format!("declared down by {} (φ {phi:.1})", printable(by)),
        ClueKind::GivenUp { silent_ms } => {
            let silent = human::duration_ms(*silent_ms as f64);
            format!("declared down after {silent} of silence, because too few other members can check")
        }
        ClueKind::Voided => "this daemon did not run for a while, so earlier evidence does not count".into(),
        ClueKind::Offline => {
            "no member answered this daemon, as if this machine was offline, so earlier evidence does not count"
                .into()
        }
        ClueKind::Answered => "answered".into(),
        ClueKind::Alive { incarnation } => format!("confirmed that it is alive (incarnation {incarnation})"),
        ClueKind::Vouched => "other members report it alive".into(),
        ClueKind::Stopped => "stopped".into(),
        _ => "unknown evidence; is this program older than the daemon?".into(),
    }
}

/// The details of a suspicion, which the table does not have.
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
        MemberState::Down if member.unverified => {
            Some(format!("{name} does not answer, and no other member could check whether it is down."))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clue(last_ms: u64, what: ClueKind) -> Clue {
        Clue { first_ms: last_ms, last_ms, times: 1, what }
    }

    fn not_reached(last_ms: u64, why: &str) -> Clue {
        clue(last_ms, ClueKind::NotReached { why: why.into() })
    }

    fn down(last_ms: u64) -> Clue {
        clue(last_ms, ClueKind::Accused { state: MemberState::Down, by: "beta".into(), phi: 8.0 })
    }

    #[test]
    fn the_cause_follows_from_the_latest_valid_evidence() {
        assert_eq!(cause(&[clue(9, ClueKind::Broken), not_reached(8, "refused"), down(7)]), Cause::NoDaemon);
        let found = |found: &str| clue(8, ClueKind::Found { by: "beta".into(), found: found.into() });
        assert_eq!(cause(&[found("silent"), found("refused")]), Cause::NoDaemon);
        assert_eq!(cause(&[clue(9, ClueKind::Unanswered { rto_ms: 50.0 }), found("silent")]), Cause::Unknown);
        assert_eq!(cause(&[not_reached(9, "refused"), not_reached(1, "timed_out")]), Cause::NoAnswer);
        assert_eq!(cause(&[not_reached(9, "timed_out"), not_reached(1, "refused")]), Cause::NoDaemon);
        assert_eq!(
            cause(&[not_reached(9, "timed_out"), clue(5, ClueKind::Offline), down(1)]),
            Cause::Unknown
        );
        assert_eq!(cause(&[down(1)]), Cause::Unknown);
    }

    #[test]
    fn the_latest_incident_begins_after_the_recovery_before_it() {
        let alive = |last_ms| clue(last_ms, ClueKind::Alive { incarnation: 1 });
        let of = |evidence: &[Clue]| latest_incident(evidence).first().map(|clue| clue.last_ms);
        assert_eq!(of(&[]), None);
        assert_eq!(of(&[alive(9)]), Some(9));
        let broken = |last_ms| clue(last_ms, ClueKind::Broken);
        let two = [alive(99), broken(90), down(80), alive(70), broken(60), down(50)];
        assert_eq!(of(&two), Some(60));
        let recovered =
            [&two[..], &[alive(40), clue(30, ClueKind::Unanswered { rto_ms: 50.0 }), alive(20)]].concat();
        assert_eq!(of(&recovered), Some(60), "a lost ping since then hides no outage");
    }
}
