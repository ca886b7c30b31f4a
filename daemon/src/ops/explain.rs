//! Explains a member's state with the failure detector's evidence.

use super::member_name::resolve;
use super::members::{describe, former_members, isolation_problem, peer_views, version_problem};
use crate::engine::State;
use crate::events::Reporter;
use chinwag_api::{EvidenceEntry, EvidenceKind, Explanation, Failure, Kind, Member, Silences};
use chinwag_base::{MemberState, Moment, address};
use chinwag_membership::{DialFailure, Evidence, LoggedEvidence, ProbeResult};
use chinwag_node::Node;

/// Returns the state of the member `name`, and the evidence for it.
pub(crate) async fn explain(state: &State, name: String) -> Result<Explanation, Failure> {
    let engine = state.member_engine().await?;
    let gauges = engine.gauges();
    let explain = move |node: &Node, reporter: &Reporter, now: Moment| {
        let id = match resolve(node, reporter, now, &name) {
            Ok(member) => member.id,
            Err(failure) => return Err(no_longer_a_member(node, &name).unwrap_or(failure)),
        };
        let member =
            node.membership().member(now, &id).expect("a member, because its id came from this view");
        let member = describe(node, reporter, &peer_views(node), &gauges, member);
        let mut explanation = with_evidence(node, reporter, now, member);
        explanation.problems.extend(version_problem(node, reporter, &gauges, &id));
        Ok(explanation)
    };
    engine.query(explain).await?
}

fn no_longer_a_member(node: &Node, name: &str) -> Option<Failure> {
    let former = former_members(node.membership()).into_iter().rfind(|former| former.name == name)?;
    let message = format!("{name} is no longer a member ({})", former.removal);
    Some(Failure::new(Kind::NoSuchMember, message).hint("chinwag members --all"))
}

fn with_evidence(node: &Node, reporter: &Reporter, now: Moment, member: Member) -> Explanation {
    let membership = node.membership();
    let evidence =
        membership.evidence(&member.id).map(|entry| describe_evidence(reporter, now, entry)).collect();
    // A member on this machine is reachable even if the machine is offline,
    // so isolation doesn't explain its state.
    let is_local = address::is_here(&member.addresses, &membership.record().statement().addresses);
    let problems = isolation_problem(node, reporter, now).filter(|_| !is_local).into_iter().collect();
    let silences = membership.silences(&member.id).map(|it| Silences {
        count: it.count,
        within_ms: it.within.as_millis() as u64,
        mean_ms: it.mean.as_millis() as u64,
    });
    let down_after_ms = Some(membership.down_after(&member.id).as_millis() as u64);
    Explanation { phi_down: membership.phi_down(), down_after_ms, silences, problems, evidence, member }
}

fn describe_evidence(reporter: &Reporter, now: Moment, entry: &LoggedEvidence) -> EvidenceEntry {
    let ago = |moment: Moment| now.since(moment).as_millis() as u64;
    let what = match &entry.evidence {
        Evidence::PingTimeout { rto } => EvidenceKind::Unanswered { rto_ms: rto.as_secs_f64() * 1_000.0 },
        Evidence::ConnectionLost => EvidenceKind::Broken,
        Evidence::DialFailed(why) => EvidenceKind::NotReached {
            why: match why {
                DialFailure::Refused => "refused",
                DialFailure::TimedOut => "timed_out",
                DialFailure::Denied(_) => "denied",
                DialFailure::Busy | DialFailure::Other => "other",
            }
            .to_owned(),
        },
        Evidence::IndirectProbesSent(ids) => {
            EvidenceKind::ProbeRequested { members: ids.iter().map(|id| reporter.name(id)).collect() }
        }
        Evidence::IndirectProbeResult { by, result: found } => EvidenceKind::ProbeResult {
            by: reporter.name(by),
            found: match found {
                ProbeResult::Alive => "alive",
                ProbeResult::Silent => "silent",
                ProbeResult::Refused => "refused",
            }
            .to_owned(),
        },
        Evidence::DownClaimed { by, phi } => EvidenceKind::ReportedDown { by: reporter.name(by), phi: *phi },
        Evidence::Accused { state: of, by, phi } => {
            let is_down = *of == chinwag_membership::State::Down;
            EvidenceKind::Accused {
                state: if is_down { MemberState::Down } else { MemberState::Suspect },
                by: reporter.name(by),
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
