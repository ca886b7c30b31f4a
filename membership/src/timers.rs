//! Timers. Each task has at most one deadline; setting it again replaces it.

use crate::priority_map::Ranked;
use chinwag_base::{Moment, NodeId};

/// A task that runs at a given time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Task {
    /// Ping this subject in turn.
    Ping(NodeId),
    /// The oldest unanswered ping to this peer has missed its time-out.
    Missed(NodeId),
    /// The next round of the investigation of this subject.
    Round(NodeId),
    /// The phi of this investigation crosses a threshold now.
    Judge(NodeId),
    /// Verifiers for the investigation of this subject that are not connected are dialled.
    DialVerifiers(NodeId),
    /// Probe a member that others suspect, shortly before their verdict is due.
    Check(NodeId),
    /// Time-out of the verifications of this subject.
    Verified(NodeId),
    /// A planned dial is due, or a running one has timed out.
    Dial,
    /// Knock for this peer, and dial it through relays.
    Detour(NodeId),
    /// Check the relayed connections.
    Relays,
    /// Hot news is pushed.
    Push,
    /// Views that differ are reconciled.
    Reconcile,
    /// Refute an accusation that arrived too soon after the last refutation.
    Refute,
    /// A reach call needs a ping round or a report.
    Calls,
    /// Take a snapshot of the members for the disk.
    Store,
    /// Close unused connections, and advertise a shorter stall time.
    Housekeeping,
    /// End of the grace period after the farewell frames.
    Depart,
}

pub(crate) type Agenda = Ranked<Task, Moment>;

impl Agenda {
    /// Sets the task, unless it is due earlier already.
    pub(crate) fn set_earlier(&mut self, task: Task, at: Moment) {
        if self.get(&task).is_none_or(|old| at < old) {
            self.set(task, at);
        }
    }

    pub(crate) fn next(&self) -> Option<Moment> {
        self.first().map(|(at, _)| at)
    }

    /// Takes the earliest task that is due.
    pub(crate) fn pop_due(&mut self, now: Moment) -> Option<Task> {
        let (_, task) = self.first().filter(|(at, _)| *at <= now)?;
        self.remove(&task);
        Some(task)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_has_one_time() {
        let at = Moment::from_millis;
        let mut agenda = Agenda::default();
        agenda.set(Task::Push, at(5));
        agenda.set(Task::Push, at(9));
        agenda.set(Task::Dial, at(7));
        agenda.set_earlier(Task::Dial, at(8));
        assert_eq!(agenda.next(), Some(at(7)));
        assert_eq!(agenda.pop_due(at(6)), None);
        assert_eq!(agenda.pop_due(at(10)), Some(Task::Dial));
        assert_eq!(agenda.pop_due(at(10)), Some(Task::Push));
        assert_eq!(agenda.next(), None);
    }
}
