//! Leaving the overlay for good, without taking the only copy of anything along.
//!
//! The node first hands over: a connected writer that isn't leaving must acknowledge all entries of the replica, and the next owners
//! must confirm all DHT records. Only then does it send its signed leave (`chinwag_membership`, `leaving.rs`). From that moment it sends
//! no acknowledgement, so no peer counts on a copy that is about to go.

use chinwag_base::{Moment, NodeId, RequestId, Role};
use chinwag_dht::Dht;
use chinwag_gossip::Gossip;
use chinwag_membership::Membership;
use std::time::Duration;

/// A hand-over without progress for this long has failed.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for a peer to store the leave and confirm it, including one redial if the confirmation is lost with the connection.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(4);

/// The data that no other member is known to have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SoleCopies {
    /// Writes to the replicated state.
    pub writes: u64,
    /// DHT records.
    pub records: u64,
}

impl SoleCopies {
    pub(crate) fn of(gossip: &Gossip, dht: &Dht) -> Self {
        SoleCopies { writes: gossip.writes_only_here(), records: dht.sole_copies() as u64 }
    }
}

/// The node has left. Its key may be erased.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Left {
    /// Whether another member has stored the leave. If not, the others count this node until an admin evicts it.
    pub is_confirmed: bool,
    /// What was not handed over. Nothing, unless the leave was forced.
    pub lost: SoleCopies,
}

/// Why a node has not left. It goes on as a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaveError {
    /// No other member is online that may write and isn't leaving too.
    NoSuccessor(SoleCopies),
    /// The hand-over made no progress, or ran out of time.
    Timeout(SoleCopies),
    /// The data is handed over and the leave is sent, but no peer has confirmed it. It may still take effect.
    Unconfirmed,
    /// Another request to leave is running.
    InProgress,
}

/// One request to leave.
#[derive(Debug)]
pub(crate) struct Leave {
    request: RequestId,
    is_forced: bool,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// `progress` was last seen to change at `since`.
    HandingOver { progress: Progress, since: Moment, until: Option<Moment> },
    /// The leave is sent.
    Confirming { lost: SoleCopies, until: Moment },
}

/// The sole copies, and the fewest entries that a peer lacks.
type Progress = (SoleCopies, Option<u64>);

/// What the node does next.
pub(crate) enum Step {
    Wait,
    /// Sends the signed leave to the peers.
    Send,
    /// Answers the request.
    Finish(Result<Left, LeaveError>),
}

impl Leave {
    /// A hand-over that begins now, and ends at `until` at the latest.
    pub(crate) fn new(request: RequestId, is_forced: bool, until: Option<Moment>, now: Moment) -> Self {
        Leave {
            request,
            is_forced,
            phase: Phase::HandingOver { progress: Progress::default(), since: now, until },
        }
    }

    pub(crate) fn request(&self) -> RequestId {
        self.request
    }

    /// Whether the leave is sent, and so can't be cancelled.
    pub(crate) fn is_sent(&self) -> bool {
        matches!(self.phase, Phase::Confirming { .. })
    }

    pub(crate) fn deadline(&self) -> Moment {
        match self.phase {
            Phase::HandingOver { since, until, .. } => {
                until.map_or(since + STALL_TIMEOUT, |until| until.min(since + STALL_TIMEOUT))
            }
            Phase::Confirming { until, .. } => until,
        }
    }

    /// Decides the next step from the state of the cores.
    pub(crate) fn advance(
        &mut self,
        now: Moment,
        membership: &Membership,
        gossip: &Gossip,
        dht: &Dht,
    ) -> Step {
        let has_left = membership.roll().leave(&membership.me()).is_some();
        let lost = match &mut self.phase {
            Phase::Confirming { lost, until } => {
                return match (has_left, now < *until) {
                    (false, true) => Step::Wait,
                    (false, false) if !self.is_forced => Step::Finish(Err(LeaveError::Unconfirmed)),
                    (is_confirmed, _) => Step::Finish(Ok(Left { is_confirmed, lost: *lost })),
                };
            }
            Phase::HandingOver { progress, since, .. } => {
                let present =
                    (SoleCopies::of(gossip, dht), gossip.peers().filter_map(|peer| peer.behind).min());
                if std::mem::replace(progress, present) != present {
                    *since = now;
                }
                present.0
            }
        };
        if has_left {
            // An earlier request was confirmed after its client had gone, or after a crash.
            return Step::Finish(Ok(Left { is_confirmed: true, lost }));
        }
        let may_succeed = |peer: &NodeId| {
            membership.is_leaving_too(peer) != Some(true)
                && membership.member(now, peer).is_some_and(|member| member.role >= Role::Member)
        };
        let has_all = |peer: NodeId| {
            membership.is_leaving_too(&peer).is_some()
                && gossip.has_acknowledged_all(peer)
                && may_succeed(&peer)
        };
        let is_done =
            lost.records == 0 && gossip.queued_entries() == 0 && membership.connected().any(has_all);
        let error = if is_done {
            None
        } else if membership.eviction().is_some() || !membership.alive_peers().any(|peer| may_succeed(&peer))
        {
            Some(LeaveError::NoSuccessor(lost))
        } else if now >= self.deadline() {
            Some(LeaveError::Timeout(lost))
        } else {
            return Step::Wait;
        };
        match error {
            Some(error) if !self.is_forced => Step::Finish(Err(error)),
            Some(_) if membership.connected().next().is_none() => {
                Step::Finish(Ok(Left { is_confirmed: false, lost }))
            }
            _ => {
                let lost = if is_done { SoleCopies::default() } else { lost };
                self.phase = Phase::Confirming { lost, until: now + CONFIRM_TIMEOUT };
                Step::Send
            }
        }
    }
}
