//! The recent evidence behind each member's state, for `chinwag explain` and the log.
//! No decision reads it.
//!
//! For example, the log of a member that has vanished reads: a ping timed out (9 times), cleo couldn't reach
//! it (8 times), it was declared down. Probes repeat, so equal observations share one entry with a counter.
//! That ends at an entry which changes the situation, such as a suspicion or a sign of life, so that the log
//! keeps its order. An *indirect probe* is a ping that another member, the *prober*, sends for this node.

use crate::io::DialFailure;
use crate::message::ProbeResult;
use crate::priority_map::PriorityMap;
use crate::view::version::State;
use chinwag_base::limits::{EVIDENCE_MEMBERS_MAX, EVIDENCE_PER_MEMBER_MAX};
use chinwag_base::{Incarnation, Moment, NodeId};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// One observation that suggests that a member is alive or down.
#[derive(Debug, Clone, PartialEq)]
pub enum Evidence {
    /// A ping to the member timed out. This alone causes no suspicion.
    PingTimeout {
        /// How long the ping waited for an ack.
        rto: Duration,
    },
    /// The member's connection to this node broke.
    ConnectionLost,
    DialFailed(DialFailure),
    /// These members were asked for an indirect probe.
    IndirectProbesSent(Vec<NodeId>),
    IndirectProbeResult {
        /// The prober.
        by: NodeId,
        /// A sign of life, silence, or a refused connection.
        result: ProbeResult,
    },
    /// A peer claims that the member is down.
    /// This node is connected to the member, so it checks the claim first.
    DownClaimed {
        /// The claimant.
        by: NodeId,
        /// Phi of the claimed verdict.
        phi: f64,
    },
    /// The member became suspect or down, by our own evidence or by an accepted claim.
    Accused {
        /// Suspect or down.
        state: State,
        /// The member that reached the verdict.
        by: NodeId,
        /// Phi of the accusation.
        phi: f64,
    },
    /// The member was silent for so long that this node alone considers it down,
    /// because too few indirect probers exist.
    SilenceTimeout {
        /// Duration of the silence.
        silent: Duration,
    },
    /// This process stalled, so the evidence collected until then was discarded.
    LocalStall,
    /// No member answered this node, as if its network had failed,
    /// so the evidence collected until then was discarded.
    LocalOutage,
    /// A frame from the member arrived during the investigation.
    FrameReceived,
    /// The member announced itself as alive at this incarnation: joined, returned, or refuted an accusation.
    Alive(Incarnation),
    /// Another member confirms that the member is alive.
    ConfirmedByPeer,
    /// The member's daemon was shut down. It is still a member.
    Stopped,
}

impl Evidence {
    /// Whether this evidence ends a round of probing.
    /// Later repetitions of earlier evidence are then listed separately.
    fn ends_round(&self) -> bool {
        !matches!(
            self,
            Evidence::PingTimeout { .. }
                | Evidence::ConnectionLost
                | Evidence::DialFailed(_)
                | Evidence::IndirectProbesSent(_)
                | Evidence::IndirectProbeResult { .. }
                | Evidence::DownClaimed { .. }
        )
    }

    /// Merges a repetition of the same evidence. Returns false if `other` is different.
    fn merge_repeat(&mut self, other: &Evidence) -> bool {
        match (&mut *self, other) {
            (Evidence::PingTimeout { rto }, Evidence::PingTimeout { rto: latest }) => *rto = *latest,
            (Evidence::IndirectProbesSent(all), Evidence::IndirectProbesSent(more)) => {
                all.extend(more);
                all.sort_unstable();
                all.dedup();
            }
            (Evidence::DownClaimed { by, phi }, Evidence::DownClaimed { by: again, phi: latest })
                if by == again =>
            {
                *phi = *latest;
            }
            (this, other) => return this == other,
        }
        true
    }
}

/// One entry of the evidence log, with the number of repetitions.
#[derive(Debug, Clone, PartialEq)]
pub struct LoggedEvidence {
    /// First occurrence.
    pub first: Moment,
    /// Latest occurrence.
    pub last: Moment,
    /// Number of occurrences.
    pub times: u32,
    pub evidence: Evidence,
}

/// Recent evidence for all members.
#[derive(Debug, Default)]
pub(crate) struct EvidenceLog {
    by_member: BTreeMap<NodeId, VecDeque<LoggedEvidence>>,
    /// Time of each member's latest entry.
    changed: PriorityMap<NodeId, Moment>,
}

impl EvidenceLog {
    /// Adds evidence about a member. When full, the oldest entry is dropped.
    pub(crate) fn add(&mut self, now: Moment, id: NodeId, evidence: Evidence) {
        if self.by_member.len() >= EVIDENCE_MEMBERS_MAX
            && !self.by_member.contains_key(&id)
            && let Some((_, least_recent)) = self.changed.first()
        {
            self.forget(&least_recent);
        }
        self.changed.set(id, now);
        let entries = self.by_member.entry(id).or_default();
        let same_round = entries.iter_mut().rev().take_while(|entry| !entry.evidence.ends_round());
        for entry in same_round {
            if entry.evidence.merge_repeat(&evidence) {
                entry.last = now;
                entry.times = entry.times.saturating_add(1);
                return;
            }
        }
        if entries.len() >= EVIDENCE_PER_MEMBER_MAX {
            entries.pop_front();
        }
        entries.push_back(LoggedEvidence { first: now, last: now, times: 1, evidence });
    }

    pub(crate) fn forget(&mut self, id: &NodeId) {
        self.by_member.remove(id);
        self.changed.remove(id);
    }

    /// Whether the member's host has refused a connection since the member's last sign of life.
    pub(crate) fn has_refusal(&self, id: &NodeId) -> bool {
        let mut has_refusal = false;
        for entry in self.of_member(id) {
            match entry.evidence {
                Evidence::DialFailed(DialFailure::Refused)
                | Evidence::IndirectProbeResult { result: ProbeResult::Refused, .. } => has_refusal = true,
                Evidence::IndirectProbeResult { result: ProbeResult::Alive, .. } => has_refusal = false,
                // An accusation ends a round too, but it is no reason to doubt the refusal.
                Evidence::Accused { .. } | Evidence::SilenceTimeout { .. } => {}
                _ if entry.evidence.ends_round() => has_refusal = false,
                _ => {}
            }
        }
        has_refusal
    }

    /// Evidence for a member, oldest first.
    pub(crate) fn of_member(&self, id: &NodeId) -> impl Iterator<Item = &LoggedEvidence> {
        self.by_member.get(id).into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::network::identity;

    #[test]
    fn the_evidence_log_is_bounded_in_members_and_entries() {
        let id = |n: usize| identity(n, 1).keypair.id();
        let mut log = EvidenceLog::default();
        for n in 0..=EVIDENCE_MEMBERS_MAX {
            log.add(Moment::from_millis(n as u64), id(n), Evidence::ConnectionLost);
        }
        assert_eq!(
            (log.by_member.len(), log.of_member(&id(0)).count(), log.of_member(&id(1)).count()),
            (EVIDENCE_MEMBERS_MAX, 0, 1)
        );
        for n in 0..=EVIDENCE_PER_MEMBER_MAX as u64 {
            log.add(Moment::from_millis(n), id(1), Evidence::Alive(Incarnation::new(n)));
        }
        let all: Vec<_> = log.of_member(&id(1)).collect();
        let first = &all[0].evidence;
        assert_eq!((all.len(), first), (EVIDENCE_PER_MEMBER_MAX, &Evidence::Alive(Incarnation::new(1))));
    }

    #[test]
    fn repeated_evidence_is_merged_within_a_round() {
        let [one, by, other] = [1, 2, 3].map(|n| identity(n, 1).keypair.id());
        let mut log = EvidenceLog::default();
        let mut note = |ms, evidence| log.add(Moment::from_millis(ms), one, evidence);
        let silent = |by| Evidence::IndirectProbeResult { by, result: ProbeResult::Silent };
        note(1, silent(by));
        note(2, Evidence::IndirectProbesSent(vec![by]));
        note(3, silent(by));
        note(4, Evidence::IndirectProbesSent(vec![other, by]));
        note(5, silent(other));
        note(6, Evidence::FrameReceived);
        note(7, silent(by));
        let all: Vec<_> = log.of_member(&one).map(|n| (n.first.as_millis(), n.times)).collect();
        assert_eq!(all, [(1, 2), (2, 2), (5, 1), (6, 1), (7, 1)]);
        let asked = log.of_member(&one).find_map(|n| match &n.evidence {
            Evidence::IndirectProbesSent(all) => Some(all.len()),
            _ => None,
        });
        assert_eq!(asked, Some(2));
    }

    #[test]
    fn a_refusal_counts_until_a_sign_of_life() {
        let id = NodeId::from_bytes([1; 32]);
        let mut log = EvidenceLog::default();
        for (evidence, expected) in [
            (Evidence::DialFailed(DialFailure::TimedOut), false),
            (Evidence::DialFailed(DialFailure::Refused), true),
            (Evidence::Accused { state: State::Down, by: id, phi: 8.0 }, true),
            (Evidence::FrameReceived, false),
            (Evidence::IndirectProbeResult { by: id, result: ProbeResult::Refused }, true),
        ] {
            log.add(Moment::ZERO, id, evidence.clone());
            assert_eq!(log.has_refusal(&id), expected, "{evidence:?}");
        }
    }
}
