//! One reason why the daemon is unhealthy, such as a full disk.
//!
//! A problem has a kind for programs, and a message and a hint for the operator. Other members see only one
//! word of it, such as `disk_full`, in this member's tag `health`. [`health`](super::health) collects the
//! current problems.

use chinwag_api::human;
use chinwag_os::Progress;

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
            Self::Members => "members",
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
        use ProblemKind::{Blobs, Disk, Leaving, Network, Node, Records, Restarting, Space, Storage, Sync};
        Some(match self.kind {
            Space => "disk_full",
            Blobs => "disk_absent",
            Disk => "disk_stuck",
            Storage | Records if self.is_stuck => "disk_stuck",
            Storage => "writes_refused",
            Records => "records_refused",
            Node | Network => "stuck",
            Sync => "sync_stuck",
            Restarting | Leaving => return None,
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

#[cfg(test)]
mod tests {
    use super::ProblemKind::{Config, Invite, Leaving, Space, Storage};
    use super::*;

    #[test]
    fn the_health_tag_names_the_most_important_problem() {
        let of = |kind| Problem::new(kind, "", "");
        assert_eq!(health_tag(&[]), None);
        assert_eq!(health_tag(&[of(Leaving)]), None);
        assert_eq!(health_tag(&[of(Storage), of(Space)]), Some("disk_full"));
        assert_eq!(health_tag(&[Problem { is_stuck: true, ..of(Storage) }, of(Invite)]), Some("disk_stuck"));
        assert_eq!(health_tag(&[of(Storage)]), Some("writes_refused"));
        assert_eq!(health_tag(&[of(Config)]), Some("config"));
    }
}
