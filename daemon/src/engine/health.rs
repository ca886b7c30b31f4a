//! Health problems: the conditions that make a daemon unhealthy, and their reporting.
//!
//! The absence of errors proves nothing: a hung disk returns no error, it never returns. So the daemon's
//! tasks and threads record when their current step began (`Progress`), and a step that exceeds its timeout
//! is a problem like a failed one. Background tasks add their own failures to `Problems`, such as an invite
//! file that can't be written. `/healthz`, `/readyz`, `chinwag status`, `chinwag doctor`, the service manager
//! and the metric `chinwag_healthy` all read [`State::problems`].

use super::State;
use super::awaited::ACCEPT_LOSS_HINT;
use super::gauges::Gauges;
use super::problem::{Problem, ProblemKind};
use crate::data_dir::disk;
use chinwag_api::{Finding, human, on_member};
use chinwag_base::{DiskError, DiskErrorKind, Moment};
use chinwag_crdt::Loss;
use std::time::Duration;

/// How long a refused state transfer counts as a problem. Transfers are retried within seconds, so a lasting
/// cause renews it.
const TRANSFER_FAULT_TTL: Duration = Duration::from_secs(60);
/// How long the member list may be incomplete before that is a problem.
/// It usually arrives within a few round trips.
const MEMBER_LIST_TIMEOUT: Duration = Duration::from_secs(15);

/// Converts the problems and the deferred addresses to findings of `chinwag doctor`, except for what the
/// doctor checks itself.
pub(crate) async fn findings(state: &State) -> Vec<Finding> {
    let problems = state.problems().await.into_iter();
    let mut warnings = state.deferred().problems();
    if let Some(engine) = state.try_engine().filter(|engine| engine.check_responsive().is_ok()) {
        warnings.extend(engine.joining_problem());
        warnings.extend(engine.query(super::awaited::problem).await.unwrap_or_default());
    }
    problems
        .filter(|problem| !matches!(problem.kind(), ProblemKind::Space | ProblemKind::Grant))
        .map(|problem| Finding::bad(problem.kind().as_str(), problem.message(), problem.hint()))
        .chain(
            warnings
                .into_iter()
                .map(|at| Finding::warning(&at.kind, at.message, at.hint.unwrap_or_default())),
        )
        .collect()
}

/// Converts the faults that the driver has recorded in `gauges` to problems.
pub(super) fn fault_problems(gauges: &Gauges, now: Moment) -> Vec<Problem> {
    let refused = |kind, subject: &str, why: &DiskError| {
        Problem::new(kind, format!("{subject} are refused: {why}"), disk::hint(why.kind()))
    };

    let mut problems = Vec::new();
    problems.extend(gauges.loss.clone());
    if let Some(why) = &gauges.blobs_fault {
        if why.kind() == DiskErrorKind::Absent {
            let message =
                "the disk of the directory `blobs` is absent: this member neither serves nor stores files";
            problems.push(Problem::new(ProblemKind::Blobs, message, disk::hint(why.kind())));
        } else {
            problems.push(refused(ProblemKind::Records, "chunks", why));
        }
    }

    if let Some(why) = &gauges.storage_fault {
        problems.push(refused(ProblemKind::Storage, "writes", why));
    }
    if let Some((at, why)) = &gauges.transfer_fault
        && now.since(*at) < TRANSFER_FAULT_TTL
    {
        let message = format!("this daemon can't catch up with other members: {why}");
        let hint = match why.kind() {
            DiskErrorKind::Full => "move replaced-*.jsonl elsewhere".to_owned(),
            kind => disk::hint(kind),
        };
        problems.push(Problem::new(ProblemKind::Storage, message, hint));
    }
    if let Some(why) = &gauges.members_fault {
        problems.push(refused(ProblemKind::Storage, "changes of the member list", why));
    }
    if let Some(why) = &gauges.records_fault {
        // Chunks are DHT records too, so a fault of their disk would appear twice.
        let is_reported = gauges.blobs_fault.as_ref().is_some_and(|fault| fault.kind() == why.kind());
        if !is_reported {
            problems.push(refused(ProblemKind::Records, "DHT records", why));
        }
    }

    if let Some(since) = gauges.members_partial_since
        && now.since(since) >= MEMBER_LIST_TIMEOUT
    {
        let message = "the list of members is incomplete: counts are too low, and --wait cannot be met";
        problems.push(Problem::new(ProblemKind::Members, message, ACCEPT_LOSS_HINT));
    }
    problems.extend(sync_stuck_problem(&gauges.stuck_peers));
    problems
}

/// The problem of a replica that is incomplete after damage; `None` for any other.
pub(super) fn loss_problem(loss: &Loss, hint: impl FnOnce() -> String) -> Option<Problem> {
    let message =
        "this member has lost writes to unknown keys, and refuses to read any key that wasn't set afterwards";
    loss.has_lost_writes().then(|| Problem::new(ProblemKind::Incomplete, message, hint()))
}

/// The problem of stalled anti-entropy, given each peer's name and the time since its last progress.
fn sync_stuck_problem(peers: &[(String, Duration)]) -> Option<Problem> {
    let (name, lasted) = peers.iter().max_by_key(|(_, lasted)| *lasted)?;
    let others = match peers.len() - 1 {
        0 => String::new(),
        more => format!("; it is stuck with {more} more too"),
    };
    let message =
        format!("the sync with {name} has made no progress for {}{others}", human::duration(*lasted));
    let hint = format!("chinwag explain {name}    and {}", on_member(name, "chinwag doctor"));
    Some(Problem::new(ProblemKind::Sync, message, hint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::problem::health_tag;

    #[test]
    fn a_stuck_sync_names_the_peer_that_is_stuck_longest() {
        assert_eq!(sync_stuck_problem(&[]), None);
        let peers = [("bob", 61), ("cleo", 90)].map(|(name, s)| (name.to_owned(), Duration::from_secs(s)));
        let problem = sync_stuck_problem(&peers).unwrap();
        assert!(problem.message().starts_with("the sync with cleo has made no progress for "));
        assert!(problem.message().ends_with("; it is stuck with 1 more too"));
        assert_eq!(health_tag(&[problem]), Some("sync_stuck"));
    }
}
