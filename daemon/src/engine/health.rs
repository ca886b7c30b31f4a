//! Health problems: the conditions that make a daemon unhealthy, and their reporting.
//!
//! The absence of errors proves nothing: a hung disk returns no error, it never returns. So the daemon's
//! tasks and threads record when their current step began ([`Progress`]), and a step that exceeds its timeout
//! is a problem like a failed one. Background tasks add their own failures to [`Problems`], such as an invite
//! file that can't be written. `/healthz`, `/readyz`, `chinwag status`, `chinwag doctor`, the service manager
//! and the metric `chinwag_healthy` all read [`State::problems`].

use super::State;
use super::awaited::ACCEPT_LOSS_HINT;
use super::gauges::Gauges;
use super::problem::{Problem, ProblemKind};
use crate::data_dir::disk;
use crate::events::open_warnings::Warning;
use crate::events::{EventSink, LogEvent};
use chinwag_api::{Finding, human, on_member};
use chinwag_base::{DiskError, DiskErrorKind, Moment};
use chinwag_crdt::Loss;
use chinwag_os::{Progress, lock};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

pub(crate) fn check_disk_hint() -> String {
    disk::hint(DiskErrorKind::Other)
}
/// The hint for a problem that only a bug in the daemon can cause.
pub(super) const RESTART_HINT: &str = "restart the daemon, and report this with its log";

/// How long a refused state transfer counts as a problem. Transfers are retried within seconds, so a lasting
/// cause renews it.
const TRANSFER_FAULT_TTL: Duration = Duration::from_secs(60);
/// How long the member list may be incomplete before that is a problem.
/// It usually arrives within a few round trips.
const MEMBER_LIST_TIMEOUT: Duration = Duration::from_secs(15);

/// The current problems that background tasks have reported, at most one of each kind, and their panics.
#[derive(Debug, Default)]
pub(crate) struct Problems {
    inner: Mutex<OpenProblems>,
    disk_probe: Progress,
}

#[derive(Debug, Default)]
struct OpenProblems {
    reported: BTreeMap<ProblemKind, Problem>,
    /// The problems of panicked tasks, by task name. They are never cleared.
    panics: BTreeMap<&'static str, Problem>,
    /// Whether the last health event was `daemon.unhealthy`.
    is_logged_unhealthy: bool,
}

impl Problems {
    /// Adds a problem, and replaces any earlier problem of the same kind.
    pub(crate) fn report(&self, problem: Problem) {
        lock(&self.inner).reported.insert(problem.kind(), problem);
    }

    pub(crate) fn clear(&self, kind: ProblemKind) {
        lock(&self.inner).reported.remove(&kind);
    }

    /// Reports `problem`, or clears `kind` if there is none.
    pub(crate) fn set(&self, kind: ProblemKind, problem: Option<Problem>) {
        match problem {
            Some(problem) => self.report(problem),
            None => self.clear(kind),
        }
    }

    /// Adds the problem of a panicked task. Logs `daemon.unhealthy` at once, because the health task itself
    /// may have panicked.
    pub(super) fn report_panic(&self, task: &'static str, message: &str, events: &EventSink) {
        let problem =
            Problem::new(ProblemKind::Task, format!("the task `{task}` panicked: {message}"), RESTART_HINT);
        let event = unhealthy_event(std::slice::from_ref(&problem));
        let mut inner = lock(&self.inner);
        inner.panics.insert(task, problem);
        inner.is_logged_unhealthy = true;
        events.emit(event);
    }

    /// Logs `daemon.unhealthy` or `daemon.healthy` if the health has changed.
    /// `all` is the result of [`State::problems`].
    pub(crate) fn log_change(&self, all: &[Problem], events: &EventSink) {
        let mut inner = lock(&self.inner);
        // A task may have panicked since `all` was read.
        let is_unhealthy = !all.is_empty() || !inner.panics.is_empty();
        if inner.is_logged_unhealthy != is_unhealthy {
            inner.is_logged_unhealthy = is_unhealthy;
            events.emit(if is_unhealthy { unhealthy_event(all) } else { LogEvent::DaemonHealthy });
        }
    }

    /// Takes over the open warning of an earlier process, so that [`Problems::log_change`] can end it.
    pub(crate) fn adopt_warning(&self, events: &EventSink) {
        lock(&self.inner).is_logged_unhealthy |= events.open_warnings().contains(&Warning::Unhealthy);
    }

    /// The progress of the periodic query for free disk space. A stuck query is a problem.
    pub(crate) fn disk_probe(&self) -> &Progress {
        &self.disk_probe
    }

    pub(super) fn list(&self) -> Vec<Problem> {
        let message = "the disk of the data directory has not answered";
        let disk = Problem::if_stuck(ProblemKind::Disk, &self.disk_probe, message, &check_disk_hint());
        let inner = lock(&self.inner);
        disk.into_iter().chain(inner.panics.values().chain(inner.reported.values()).cloned()).collect()
    }
}

fn unhealthy_event(problems: &[Problem]) -> LogEvent {
    let messages: Vec<&str> = problems.iter().map(Problem::message).collect();
    let kinds: Vec<&str> = problems.iter().map(|problem| problem.kind().as_str()).collect();
    LogEvent::DaemonUnhealthy { kinds, problems: messages.join("; ") }
}

/// Converts the problems and the deferred addresses to findings of `chinwag doctor`, except for what the
/// doctor checks itself.
pub(crate) async fn findings(state: &State) -> Vec<Finding> {
    let problems = state.problems().await.into_iter();
    let mut warnings = state.deferred().problems();
    if let Some(engine) = state.try_engine().filter(|engine| engine.check_responsive().is_ok()) {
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

/// The problem of an incomplete replica; `None` for a complete one.
pub(super) fn loss_problem(loss: &Loss, hint: impl FnOnce() -> String) -> Option<Problem> {
    let message =
        "this member has lost writes to unknown keys, and refuses to read any key that wasn't set afterwards";
    loss.is_incomplete.then(|| Problem::new(ProblemKind::Incomplete, message, hint()))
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
    use super::ProblemKind::{Config, Invite, Space};
    use super::*;
    use crate::engine::problem::health_tag;

    #[test]
    fn a_reported_problem_replaces_an_earlier_problem_of_its_kind_and_can_be_cleared() {
        let problems = Problems::default();
        assert_eq!(problems.list(), []);
        problems.report(Problem::new(Invite, "no directory", "mkdir"));
        problems.report(Problem::new(Invite, "no permission", "chmod"));
        problems.report(Problem::new(Config, "line 3", "edit it"));
        let messages: Vec<String> =
            problems.list().into_iter().map(|problem| problem.message().to_owned()).collect();
        assert_eq!(messages, ["line 3", "no permission"]);
        problems.clear(Invite);
        problems.clear(Config);
        assert_eq!(problems.list(), []);
    }

    #[test]
    fn a_stuck_sync_names_the_peer_that_is_stuck_longest() {
        assert_eq!(sync_stuck_problem(&[]), None);
        let peers = [("bob", 61), ("cleo", 90)].map(|(name, s)| (name.to_owned(), Duration::from_secs(s)));
        let problem = sync_stuck_problem(&peers).unwrap();
        assert!(problem.message().starts_with("the sync with cleo has made no progress for "));
        assert!(problem.message().ends_with("; it is stuck with 1 more too"));
        assert_eq!(health_tag(&[problem]), Some("sync_stuck"));
    }

    #[test]
    fn a_healthy_start_ends_the_warning_of_the_previous_process_once() {
        let events = EventSink::in_memory();
        Problems::default().log_change(&[Problem::new(Space, "the disk is full", RESTART_HINT)], &events);
        for _ in 0..2 {
            let problems = Problems::default();
            problems.adopt_warning(&events);
            problems.log_change(&[], &events);
        }
        assert_eq!(events.counts()[&LogEvent::DaemonHealthy.kind()], 1);
    }
}
