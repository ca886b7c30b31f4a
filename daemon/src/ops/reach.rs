//! Asks all members which of the others they can reach.

use super::members::summarize;
use crate::engine::{EngineError, State};
use crate::events::Reporter;
use chinwag_api::{Failure, Reach, ReachAnswer, ReachFailure, UnreachableMember};
use chinwag_base::{MemberState, Moment, NodeId};
use chinwag_membership::{self as membership, ReachReport};
use chinwag_node::{Node, Reply};
use std::collections::BTreeSet;
use std::time::Duration;

/// Collects each member's report, and lists the members that sent none.
pub(crate) async fn reach(state: &State) -> Result<Reach, Failure> {
    let engine = state.member_engine().await?;
    super::members::wait_for_first_dials(&engine).await?;
    let input = |request| membership::Input::Reach { request };
    let Reply::Membership(membership::Reply::Reach(reached)) = engine.call(input).await? else {
        unreachable!("`Reach` is answered by `Reply::Reach`")
    };
    let reached = reached.ok_or(EngineError::Busy)?;
    let with_names = move |node: &Node, reporter: &Reporter, now: Moment| {
        let me = node.membership().me();
        let answered: BTreeSet<NodeId> = reached.reports.iter().map(|(report, _)| report.by).collect();
        let mut missing = Vec::new();
        let mut down = Vec::new();
        for member in node.membership().members(now).filter(|m| !answered.contains(&m.id)) {
            let summary = summarize(reporter, &member);
            #[warn(clippy::wildcard_enum_match_arm)]
            match member.state {
                _ if reached.asked.contains(&member.id) => missing.push(summary),
                MemberState::Connecting => missing.push(summary),
                MemberState::Down | MemberState::Stopped => down.push(summary),
                // The member came online after the request was sent.
                MemberState::Alive | MemberState::Suspect => {}
                state if state.is_online() => {}
                _ => down.push(summary),
            }
        }
        for members in [&mut missing, &mut down] {
            members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        }
        let is_participant = |id: &NodeId| answered.contains(id) || reached.asked.contains(id);
        let answers = reached.reports.into_iter().map(|(mut report, after)| {
            report.unreachable.retain(|unreachable| is_participant(&unreachable.id));
            to_answer(reporter, report, after)
        });
        let mut answers: Vec<ReachAnswer> = answers.collect();
        answers.sort_by(|a, b| (a.id != me, &a.name, a.id).cmp(&(b.id != me, &b.name, b.id)));
        Reach { after_ms: reached.after.as_secs_f64() * 1_000.0, answers, missing, down }
    };
    Ok(engine.query(with_names).await?)
}

fn to_answer(reporter: &Reporter, report: ReachReport, after: Duration) -> ReachAnswer {
    let unreachable = report.unreachable.into_iter().map(|unreachable| UnreachableMember {
        name: reporter.name(&unreachable.id),
        id: unreachable.id,
        why: match unreachable.why {
            membership::UnreachableReason::Silent => ReachFailure::Silent,
            membership::UnreachableReason::Unconnected => ReachFailure::Unconnected,
            membership::UnreachableReason::Down => ReachFailure::Down,
        },
    });
    ReachAnswer {
        name: reporter.name(&report.by),
        id: report.by,
        after_ms: after.as_secs_f64() * 1_000.0,
        reachable: report.heard,
        unreachable: unreachable.collect(),
        more: report.more,
    }
}
