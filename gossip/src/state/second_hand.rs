//! What the peers report about other members, with the bits of an echo (`agreement/echo`).
//!
//! Suppose that ada's bitmap tells bob that cleo has his state (see the [terms](crate#terms)). ada may lie,
//! and her bit may be older than cleo's next write. So bob uses it only for what he shows, such as `members`
//! and the line `converged`, and to shorten his log. If the bit is false, cleo later needs a state transfer,
//! but loses nothing.
//!
//! A bit never enters cleo's known clock, and never counts as a copy of bob's own writes. A decision that
//! could lose data, such as the end of a client's wait or of a leave, needs her own word, and bob asks her
//! for it (`gossip/echo`). A partial mesh is the exception: a member that bob isn't connected to counts by
//! its bit when he ends a loss, settles after a transfer or gives up a missing manifest, and in
//! `chinwag wait` among hundreds of members.

use chinwag_base::{Digest, NodeId};
use chinwag_crdt::{Clock, Replica};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct SecondHand {
    /// The online members that have had the state with these `digests`.
    bits: BTreeSet<NodeId>,
    digests: (Digest, Digest),
    /// The local state when each member's bit last counted. It outlasts a change and a connection.
    shared: BTreeMap<NodeId, Arc<SharedState>>,
    /// The newest of these, which most members have in common.
    newest: Option<Arc<SharedState>>,
}

/// A state that this node and another member have both had.
#[derive(Debug)]
pub(crate) struct SharedState {
    pub(crate) clock: Clock,
    /// The end of the local log at that time.
    pub(crate) position: u64,
}

impl SecondHand {
    pub(crate) fn new(replica: &Replica) -> Self {
        let digests = (replica.clock_digest(), replica.digest());
        SecondHand { bits: BTreeSet::new(), digests, shared: BTreeMap::new(), newest: None }
    }

    /// Whether `member` is reported to have had the current state of `replica`.
    pub(crate) fn has_bit(&self, member: NodeId, replica: &Replica) -> bool {
        self.bits.contains(&member) && self.digests == (replica.clock_digest(), replica.digest())
    }

    pub(crate) fn bit_count(&self) -> usize {
        self.bits.len()
    }

    /// Returns whether the bit is new.
    pub(crate) fn insert_bit(&mut self, member: NodeId) -> bool {
        self.bits.insert(member)
    }

    pub(crate) fn remove_bit(&mut self, member: NodeId) {
        self.bits.remove(&member);
    }

    /// Starts anew with the current state of `replica`. Returns the members that had the state before.
    pub(crate) fn take_bits(&mut self, replica: &Replica) -> BTreeSet<NodeId> {
        self.digests = (replica.clock_digest(), replica.digest());
        self.newest = None;
        std::mem::take(&mut self.bits)
    }

    /// Records that `member` has the current state of `replica`.
    pub(crate) fn record_shared_state(&mut self, member: NodeId, replica: &Replica) {
        let current =
            || Arc::new(SharedState { clock: replica.clock().clone(), position: replica.position() });
        self.shared.insert(member, self.newest.get_or_insert_with(current).clone());
    }

    pub(crate) fn shared_state(&self, member: NodeId) -> Option<&SharedState> {
        self.shared.get(&member).map(Arc::as_ref)
    }

    pub(crate) fn forget_shared_state(&mut self, member: NodeId) {
        self.shared.remove(&member);
    }
}
