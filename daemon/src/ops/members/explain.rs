//! Explains a member's state with the failure detector's evidence.

use super::member_name::resolve;
use super::{describe, former_members, isolation_problem, peer_views, version_problem};
use crate::engine::{Command, Engine, State};
use crate::roster::Names;
use chinwag_api::{
    EvidenceEntry, EvidenceKind, ExplainQuery, Explanation, FailedDial, Failure, Kind, Member, PhiSample,
    Silences,
};
use chinwag_base::{MemberState, Moment, NodeId, address};
use chinwag_membership::{DialFailure, Evidence, Input, LoggedEvidence, ProbeResult, SilenceSummary};
use chinwag_node::Node;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time for which an explanation waits for its dial. A member that can be reached usually answers within
/// it, whereas the dial of a host that has vanished takes ten seconds to fail.
const DIAL_WAIT: Duration = Duration::from_secs(1);
const DIAL_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the state of the member `name`, and the evidence for it.
pub(crate) async fn explain(
    state: &State,
    name: String,
    query: ExplainQuery,
) -> Result<Explanation, Failure> {
    let engine = state.member_engine().await?;

    if query.dial {
        let name = name.clone();
        // An unknown name gets its error below.
        if let Ok(member) = engine.query(move |node, names, now| resolve(node, names, now, &name)).await? {
            dial(&engine, member.id).await?;
        }
    }

    let gauges = engine.gauges();
    let timeline = state.timeline().clone();
    let explain = move |node: &Node, names: &Names, now: Moment| {
        let id = match resolve(node, names, now, &name) {
            Ok(member) => member.id,
            Err(failure) => return Err(no_longer_a_member(node, names, &name).unwrap_or(failure)),
        };

        let member =
            node.membership().member(now, &id).expect("a member, because its id came from this view");
        let member = describe(node, names, &peer_views(node), &gauges, member);
        let phi_samples = timeline.phi().of(now, &id);
        let mut explanation = with_evidence(node, names, now, member, phi_samples);
        explanation.problems.extend(version_problem(node, names, &gauges, &id));
        Ok(explanation)
    };
    engine.query(explain).await?
}

/// Dials a member that isn't connected, and waits for the result, for [`DIAL_WAIT`] at most.
async fn dial(engine: &Engine, id: NodeId) -> Result<(), Failure> {
    engine.send(Command::input(Input::Wanted(vec![id])))?;
    let is_undecided = move |node: &Node, _: &Names, _| {
        let membership = node.membership();
        // A member that was down counts as alive only with its refutation, a moment after it has connected.
        let is_returning = membership.is_connected(&id) && membership.state(&id) == Some(MemberState::Down);
        membership.is_dialling(&id) || is_returning
    };
    let deadline = Instant::now() + DIAL_WAIT;
    while engine.query(is_undecided).await? && Instant::now() < deadline {
        sleep(DIAL_POLL_INTERVAL).await;
    }
    Ok(())
}

fn no_longer_a_member(node: &Node, names: &Names, name: &str) -> Option<Failure> {
    let has_name = |label: &str| label == name || label.split('~').next() == Some(name);
    let former = former_members(node.membership(), names).into_iter().filter(|it| has_name(&it.name));
    let former = former.max_by_key(|it| it.at_unix_ms)?;
    let message = format!("{name} is no longer a member ({})", former.removal);
    Some(Failure::new(Kind::NoSuchMember, message).hint("chinwag members --all"))
}

fn with_evidence(
    node: &Node,
    names: &Names,
    now: Moment,
    member: Member,
    phi_samples: Vec<PhiSample>,
) -> Explanation {
    let membership = node.membership();
    let evidence =
        membership.evidence(&member.id).map(|entry| describe_evidence(names, now, entry)).collect();

    // A member on this machine is reachable even if the machine is offline,
    // so isolation doesn't explain its state.
    let is_local = address::is_here(&member.addresses, &membership.record().statement().addresses);
    let problems = isolation_problem(node, names, now).filter(|_| !is_local).into_iter().collect();

    let silences = membership.silences(&member.id).map(describe_silences);
    let own_silences =
        membership.silences(&membership.me()).filter(|_| !member.is_self).map(describe_silences);
    let down_after_ms = Some(membership.down_after(&member.id).as_millis() as u64);

    let failed_dial = membership.last_failed_dial(&member.id).map(|(at, why)| FailedDial {
        age_ms: now.since(*at).as_millis() as u64,
        why: dial_failure_name(why).to_owned(),
    });
    let dialling = membership.is_dialling(&member.id);
    let phi_down = membership.phi_down();
    Explanation {
        phi_down,
        phi_suspect: membership.phi_suspect(),
        phi_samples,
        down_after_ms,
        silences,
        own_silences,
        failed_dial,
        dialling,
        problems,
        evidence,
        member,
    }
}

fn describe_silences(silences: SilenceSummary) -> Silences {
    Silences {
        count: silences.count,
        within_ms: silences.within.as_millis() as u64,
        mean_ms: silences.mean.as_millis() as u64,
    }
}

fn dial_failure_name(why: &DialFailure) -> &'static str {
    match why {
        DialFailure::Refused => "refused",
        DialFailure::Rejected => "rejected",
        DialFailure::TimedOut => "timed_out",
        DialFailure::Denied(_) => "denied",
        DialFailure::Busy => "busy",
        DialFailure::Reset => "reset",
        DialFailure::WrongPeer => "wrong_peer",
        DialFailure::Other => "other",
    }
}

fn describe_evidence(names: &Names, now: Moment, entry: &LoggedEvidence) -> EvidenceEntry {
    let ago = |moment: Moment| now.since(moment).as_millis() as u64;
    let what = match &entry.evidence {
        Evidence::PingTimeout { rto } => EvidenceKind::Unanswered { rto_ms: rto.as_secs_f64() * 1_000.0 },
        Evidence::ConnectionLost => EvidenceKind::Broken,
        Evidence::DialFailed(why) => EvidenceKind::NotReached { why: dial_failure_name(why).to_owned() },
        Evidence::IndirectProbesSent(ids) => {
            EvidenceKind::ProbeRequested { members: ids.iter().map(|id| names.label(id)).collect() }
        }
        Evidence::IndirectProbeResult { by, result: found } => EvidenceKind::ProbeResult {
            by: names.label(by),
            found: match found {
                ProbeResult::Alive => "alive",
                ProbeResult::Silent => "silent",
                ProbeResult::Refused => "refused",
            }
            .to_owned(),
        },
        Evidence::DownClaimed { by, phi } => EvidenceKind::ReportedDown { by: names.label(by), phi: *phi },
        Evidence::Accused { state: of, by, phi } => {
            let is_down = *of == chinwag_membership::State::Down;
            EvidenceKind::Accused {
                state: if is_down { MemberState::Down } else { MemberState::Suspect },
                by: names.label(by),
                phi: *phi,
            }
        }
        Evidence::SilenceTimeout { silent } => {
            EvidenceKind::SilenceTimeout { silent_ms: silent.as_millis() as u64 }
        }
        Evidence::LocalStall => EvidenceKind::LocalStall,
        Evidence::LocalOutage => EvidenceKind::Offline,
        Evidence::FrameReceived => EvidenceKind::Answered,
        Evidence::Alive(incarnation) => EvidenceKind::Alive { incarnation: incarnation.get() },
        Evidence::ConfirmedByPeer => EvidenceKind::ReportedAlive,
        Evidence::Stopped => EvidenceKind::Stopped,
    };

    EvidenceEntry { first_ms: ago(entry.first), last_ms: ago(entry.last), times: entry.times, what }
}
