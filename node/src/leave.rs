//! Leaving the overlay permanently, without losing data of which this node has the only copy.
//!
//! The node first hands over: a connected writer that isn't leaving must acknowledge all entries of the replica, and the next
//! owners must confirm all DHT records, and verify their copies of all chunks. Only then does it send its signed leave (`chinwag_membership`, `dissemination/leave.rs`).
//! From that moment it sends no acknowledgement, so no peer counts on a copy that is about to be deleted. It stores the
//! leave first: peers that have the leave confirm no handoff any more, so a restarted node couldn't repeat it.

use chinwag_base::{Moment, NodeId, RequestId, Role};
use chinwag_dht::{Dht, Refusal};
use chinwag_gossip::Gossip;
use chinwag_membership::Membership;
use std::time::Duration;

/// Handing the data over to other members fails after this long without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// A refusal ends the leave only after this long without progress. Members take a second or so to delete the chunks of a purged
/// file: meanwhile this node offers chunks that its successor drops, or the successor lacks the room that they take.
const REFUSAL_DELAY: Duration = Duration::from_secs(3);
/// Time for the local disk to store the leave. After that the leave is sent anyway, so that a full disk doesn't prevent it.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for a peer to store the leave and confirm it, including one redial if the confirmation is lost with the connection.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(4);

/// Counts of the writes and records that no other member is known to have.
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

/// The result of a successful leave. The node's key may now be erased.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Left {
    /// Whether another member has stored the leave. If not, the remaining members count this node as a member until an admin
    /// evicts it.
    pub is_confirmed: bool,
    /// The data that was not handed over: none, unless the leave was forced.
    pub lost: SoleCopies,
}

/// The reason why a node has not left.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaveError {
    /// No online member can take over the data. A successor must be a writer that isn't leaving too.
    NoSuccessor(SoleCopies),
    /// All online owners have answered, and none holds some of the records. See [`Dht::leave_refusal`].
    Refused { lost: SoleCopies, by: NodeId, why: Refusal },
    /// The handoff made no progress, or ran out of time.
    Timeout(SoleCopies),
    /// The data is handed over and the leave is sent, but no peer has confirmed the leave. The leave may still take effect,
    /// so the node refuses writes from now on.
    Unconfirmed,
    /// Another request to leave is running.
    InProgress,
}

#[derive(Debug)]
pub(crate) struct Leave {
    request: RequestId,
    is_forced: bool,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// The data is being handed over. `best` has the lowest remaining counts so far, which last fell at `since`.
    HandingOver { best: RemainingCounts, since: Moment, until: Option<Moment> },
    /// The data is handed over, and the signed leave is being written to the local disk.
    Storing { until: Moment },
    /// The signed leave is sent, and the node waits for a peer to confirm it.
    Confirming { lost: SoleCopies, until: Moment },
    /// The request has failed, but the leave may still take effect. So the node keeps refusing writes.
    Unconfirmed,
}

/// Progress counts of a handoff: writes only on this node, records only on this node, and the fewest entries that a peer lacks.
type RemainingCounts = [u64; 3];

/// The next step of a leave.
pub(crate) enum Step {
    Wait,
    /// Writes the signed leave to the local disk.
    Store,
    /// Sends the signed leave to the peers.
    Send,
    /// Answers the request.
    Finish(Result<Left, LeaveError>),
}

impl Leave {
    /// Starts a leave by handing the data over to other members, at the latest until `until`.
    pub(crate) fn new(request: RequestId, is_forced: bool, until: Option<Moment>, now: Moment) -> Self {
        Leave { request, is_forced, phase: Phase::HandingOver { best: [u64::MAX; 3], since: now, until } }
    }

    /// The leave of an earlier process, which has handed over all data. No request is waiting for it.
    pub(crate) fn recovered() -> Self {
        Leave { request: RequestId(0), is_forced: false, phase: Phase::Unconfirmed }
    }

    /// Attaches a new request to an unconfirmed leave, to wait for the confirmation again. Returns false if the earlier
    /// request is still running.
    pub(crate) fn retry(&mut self, request: RequestId, is_forced: bool, now: Moment) -> bool {
        let Phase::Unconfirmed = self.phase else { return false };
        // Only a forced leave loses data, and that never ends unconfirmed.
        let lost = SoleCopies::default();
        *self = Leave { request, is_forced, phase: Phase::Confirming { lost, until: now + CONFIRM_TIMEOUT } };
        true
    }

    pub(crate) fn request(&self) -> RequestId {
        self.request
    }

    /// Whether the leave is sent, and so can't be cancelled.
    pub(crate) fn is_sent(&self) -> bool {
        !matches!(self.phase, Phase::HandingOver { .. })
    }

    pub(crate) fn deadline(&self) -> Option<Moment> {
        match self.phase {
            Phase::HandingOver { since, until, .. } => until.into_iter().chain([since + STALL_TIMEOUT]).min(),
            Phase::Storing { until } | Phase::Confirming { until, .. } => Some(until),
            Phase::Unconfirmed => None,
        }
    }

    /// Decides the next step of the leave from the state of membership, gossip and DHT.
    pub(crate) fn advance(
        &mut self,
        now: Moment,
        membership: &Membership,
        gossip: &Gossip,
        dht: &Dht,
    ) -> Step {
        let has_left = membership.access_list().leave(&membership.me()).is_some();
        let lost = match &mut self.phase {
            Phase::Unconfirmed => return Step::Wait,
            Phase::Storing { until } if now < *until && !membership.is_stored() => return Step::Wait,
            Phase::Storing { .. } => {
                self.phase = Phase::Confirming { lost: SoleCopies::default(), until: now + CONFIRM_TIMEOUT };
                return Step::Send;
            }
            &mut Phase::Confirming { lost, until } => {
                return match (has_left, now < until) {
                    (false, true) => Step::Wait,
                    (false, false) if !self.is_forced => {
                        self.phase = Phase::Unconfirmed;
                        Step::Finish(Err(LeaveError::Unconfirmed))
                    }
                    (is_confirmed, _) => Step::Finish(Ok(Left { is_confirmed, lost })),
                };
            }
            Phase::HandingOver { best, since, .. } => {
                let lost = SoleCopies::of(gossip, dht);
                let behind = gossip.peers().filter_map(|peer| peer.behind).min().unwrap_or(u64::MAX);
                // On a full disk, collection and expiry stage the same records again and again.
                let records = lost.records - dht.store().staged_records() as u64;
                for (best, remaining) in best.iter_mut().zip([lost.writes, records, behind]) {
                    if remaining < *best {
                        *best = remaining;
                        *since = now;
                    }
                }
                // A change of the owners voids all confirmations of records. Collecting them again is progress.
                best[1] = records;
                lost
            }
        };
        if has_left && (self.is_forced || lost == SoleCopies::default()) {
            // An earlier process has left without storing its leave first, or this node runs on a backup.
            return Step::Finish(Ok(Left { is_confirmed: true, lost }));
        }
        let can_take_over = |peer: &NodeId| {
            let role = membership.record_of(peer).and_then(|record| membership.role(record.grant()));
            membership.is_leaving_too(peer) != Some(true) && role.is_some_and(Role::may_write)
        };
        let has_all = |peer: NodeId| {
            membership.is_leaving_too(&peer).is_some()
                && gossip.has_acknowledged_all(peer)
                && can_take_over(&peer)
        };
        let are_keys_done = gossip.queued_entries() == 0 && membership.connected().any(has_all);
        let is_done = are_keys_done && lost.records == 0;
        let is_refusal_final = (are_keys_done || !self.is_forced)
            && matches!(self.phase, Phase::HandingOver { since, .. } if since + REFUSAL_DELAY <= now);
        let error = if is_done {
            None
        } else if membership.eviction().is_some()
            || !membership.is_connecting() && !membership.alive_peers().any(|peer| can_take_over(&peer))
        {
            Some(LeaveError::NoSuccessor(lost))
        } else if let Some((by, why)) = dht.leave_refusal().filter(|_| is_refusal_final) {
            Some(LeaveError::Refused { lost, by, why })
        } else if self.deadline().is_some_and(|deadline| deadline <= now) {
            Some(LeaveError::Timeout(lost))
        } else {
            return Step::Wait;
        };
        match error {
            Some(error) if !self.is_forced => Step::Finish(Err(error)),
            Some(_) if membership.connected().next().is_none() => {
                Step::Finish(Ok(Left { is_confirmed: false, lost }))
            }
            None => {
                self.phase = Phase::Storing { until: now + STORE_TIMEOUT };
                Step::Store
            }
            Some(_) => {
                self.phase = Phase::Confirming { lost, until: now + CONFIRM_TIMEOUT };
                Step::Send
            }
        }
    }
}
