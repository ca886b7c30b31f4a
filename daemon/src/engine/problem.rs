//! One reason why the daemon is unhealthy, such as a full disk.
//!
//! A problem has a kind for programs, and a message and a hint for the operator. Other members see only one
//! word of it, such as `disk_full`, in this member's tag `health`. Background tasks report their
//! problems to [`Problems`], and [`health`](super::health) derives further ones from the driver's faults.

use crate::data_dir::disk;
use crate::events::open_warnings::Warning;
use crate::events::{EventSink, LogEvent};
use chinwag_api::human;
use chinwag_base::DiskErrorKind;
use chinwag_os::{Progress, lock};
use std::collections::BTreeMap;
use std::sync::Mutex;

pub(crate) fn check_disk_hint() -> String {
    disk::hint(DiskErrorKind::Other)
}

/// The hint for a problem that only a bug in the daemon can cause.
pub(super) const RESTART_HINT: &str = "restart the daemon, and report this with its log";

/// The tag `health` of a member whose disk doesn't answer.
pub(crate) const DISK_STUCK_TAG: &str = "disk_stuck";

/// The cause of a [`Problem`]. The book's chapter on monitoring describes each kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ProblemKind {
    Blobs,
    Config,
    Deleted,
    Disk,
    Evicted,
    Grant,
    Incomplete,
    Invite,
    Join,
    Leaving,
    Members,
    Network,
    Node,
    Records,
    Restarting,
    Space,
    Storage,
    Sync,
    Task,
}

impl ProblemKind {
    /// The kind's stable name in the API.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Blobs => "blobs",
            Self::Config => "config",
            Self::Deleted => "deleted",
            Self::Disk => "disk",
            Self::Evicted => "evicted",
            Self::Grant => "grant",
            Self::Incomplete => chinwag_api::status::INCOMPLETE_PROBLEM,
            Self::Invite => "invite",
            Self::Join => "join",
            Self::Leaving => "leaving",
            Self::Members => chinwag_api::status::MEMBERS_PROBLEM,
            Self::Network => "network",
            Self::Node => "node",
            Self::Records => "records",
            Self::Restarting => "restarting",
            Self::Space => "space",
            Self::Storage => "storage",
            Self::Sync => "sync",
            Self::Task => "task",
        }
    }
}

/// A condition that makes the daemon unhealthy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    kind: ProblemKind,
    message: String,
    hint: String,
    /// Whether a task's current step has timed out, as opposed to failed.
    is_stuck: bool,
}

impl Problem {
    pub(crate) fn new(kind: ProblemKind, message: impl Into<String>, hint: impl Into<String>) -> Self {
        Problem { kind, message: message.into(), hint: hint.into(), is_stuck: false }
    }

    /// The problem of a step that has exceeded its timeout, if `progress` has one.
    /// The duration is appended to `message`.
    pub(super) fn if_stuck(
        kind: ProblemKind,
        progress: &Progress,
        message: &str,
        hint: &str,
    ) -> Option<Self> {
        let message = format!("{message} for {}", human::duration(progress.stuck()?));
        Some(Problem { is_stuck: true, ..Problem::new(kind, message, hint) })
    }

    pub(crate) const fn kind(&self) -> ProblemKind {
        self.kind
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    pub(super) fn hint(&self) -> &str {
        &self.hint
    }

    /// The value of the tag `health` that other members see; `None` for a transient problem.
    fn health_tag(&self) -> Option<&'static str> {
        use ProblemKind::{
            Blobs, Disk, Join, Leaving, Network, Node, Records, Restarting, Space, Storage, Sync,
        };
        Some(match self.kind {
            Space => "disk_full",
            Blobs => "disk_absent",
            Disk => DISK_STUCK_TAG,
            Storage | Records if self.is_stuck => DISK_STUCK_TAG,
            Storage => "writes_refused",
            Records => "records_refused",
            Node | Network => "stuck",
            Sync => "sync_stuck",
            // A late joiner would announce the tag of its wait for the inviter or the members, only to
            // withdraw it again.
            Join | ProblemKind::Members | Restarting | Leaving => return None,
            kind => kind.as_str(),
        })
    }
}

impl From<Problem> for chinwag_api::Problem {
    fn from(problem: Problem) -> Self {
        Self { kind: problem.kind.as_str().into(), message: problem.message, hint: Some(problem.hint) }
    }
}

/// Returns the `health` tag of the most important problem: a full disk, which causes most other problems,
/// or else the first.
pub(crate) fn health_tag(problems: &[Problem]) -> Option<&'static str> {
    let disk_full = problems.iter().find(|problem| problem.kind == ProblemKind::Space);
    disk_full.into_iter().chain(problems).find_map(Problem::health_tag)
}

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
    /// `all` is the result of `State::problems`.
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

#[cfg(test)]
mod tests {
    use super::ProblemKind::{Config, Invite, Join, Leaving, Space, Storage};
    use super::*;

    #[test]
    fn the_health_tag_names_the_most_important_problem() {
        let of = |kind| Problem::new(kind, "", "");
        assert_eq!(health_tag(&[]), None);
        assert_eq!(health_tag(&[of(Join), of(ProblemKind::Members), of(Leaving)]), None);
        assert_eq!(health_tag(&[of(Storage), of(Space)]), Some("disk_full"));
        assert_eq!(health_tag(&[Problem { is_stuck: true, ..of(Storage) }, of(Invite)]), Some("disk_stuck"));
        assert_eq!(health_tag(&[of(Storage)]), Some("writes_refused"));
        assert_eq!(health_tag(&[of(Config)]), Some("config"));
    }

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
