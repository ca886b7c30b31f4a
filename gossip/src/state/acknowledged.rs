//! Remembers which writes each member has acknowledged, also after its connection has ended.
//!
//! Suppose that bob acknowledges ada's writes 1 to 7 and closes his laptop, and that she then makes write 8.
//! She keeps his clock (see the [terms](crate#terms)), so she can tell her user that only one write is on her
//! machine alone.
//!
//! bob may return with an older disk. So a kept clock never satisfies a client's wait and never shortens the
//! log, and it is ignored as soon as he has reported his whole clock on a new connection.

use crate::state::peer::Peer;
use chinwag_base::NodeId;
use chinwag_crdt::{Clock, Dot};
use std::collections::{BTreeMap, BTreeSet};

/// Each member's clock at the end of its last connection.
#[derive(Debug)]
pub(crate) struct AcknowledgedClocks {
    clocks: BTreeMap<NodeId, Clock>,
    /// The union of all such clocks so far, also of those that a member has lost since.
    confirmed: Clock,
    /// The members that have been in sync with this process, or have acknowledged writes to an earlier one.
    synced: BTreeSet<NodeId>,
}

impl AcknowledgedClocks {
    pub(crate) fn new(recovered: BTreeMap<NodeId, Clock>, mut confirmed: Clock) -> Self {
        let mut synced = BTreeSet::new();
        for (member, clock) in &recovered {
            confirmed.merge(clock);
            if !clock.is_empty() {
                synced.insert(*member);
            }
        }
        AcknowledgedClocks { clocks: recovered, confirmed, synced }
    }

    pub(crate) fn synced(&self) -> &BTreeSet<NodeId> {
        &self.synced
    }

    pub(crate) fn mark_synced(&mut self, member: NodeId) {
        self.synced.insert(member);
    }

    pub(crate) fn confirmed(&self) -> &Clock {
        &self.confirmed
    }

    /// Forgets the confirmed writes that the local clock `ours` still lacks after the recovery from a damaged
    /// disk. Otherwise each later recovery would wait for these writes again.
    pub(crate) fn forget_lost_writes(&mut self, ours: &Clock) {
        self.confirmed = common_prefix(&self.confirmed, ours);
    }

    /// Whether no member has ever acknowledged a write.
    pub(crate) fn is_empty(&self) -> bool {
        self.clocks.is_empty()
    }

    /// Returns the clock of the writes that `member` has acknowledged. `peer` is the member's current
    /// connection, and `ours` is the local clock.
    pub(crate) fn clock(&self, member: NodeId, peer: Option<&Peer>, ours: &Clock) -> Clock {
        let mut clock = self.clock_unless_superseded(member, peer).cloned().unwrap_or_default();
        if let Some(peer) = peer {
            clock.merge(peer.clock_at_last_sync());
            clock.merge(peer.known_clock());
        }
        // A peer can invent replica ids. Drop unknown ids, so that they aren't kept after the peer
        // disconnects.
        if ours.contains_all(&clock) { clock } else { clock.only(ours.replicas()) }
    }

    /// Whether `member` has acknowledged the write `dot`. `peer` is the member's current connection.
    pub(crate) fn covers(&self, member: NodeId, peer: Option<&Peer>, dot: Dot) -> bool {
        if let Some(peer) = peer
            && (peer.covers(dot) || peer.clock_at_last_sync().covers(dot))
        {
            return true;
        }
        self.clock_unless_superseded(member, peer).is_some_and(|clock| clock.covers(dot))
    }

    /// A member's clock at the end of its last connection.
    pub(crate) fn clock_at_disconnect(&self, member: NodeId) -> Option<&Clock> {
        self.clocks.get(&member)
    }

    /// Whether any member lacked the write `dot` at the end of its last connection.
    pub(crate) fn any_lacks(&self, dot: Dot) -> bool {
        self.clocks.iter().any(|(member, clock)| *member != dot.replica.node && !clock.covers(dot))
    }

    /// Keeps the clock of a member whose connection has ended.
    pub(crate) fn store(&mut self, member: NodeId, peer: &Peer, ours: &Clock) {
        let clock = self.clock(member, Some(peer), ours);
        self.confirmed.merge(&clock);
        self.clocks.insert(member, clock);
    }

    pub(crate) fn remove(&mut self, member: NodeId) {
        self.clocks.remove(&member);
        self.synced.remove(&member);
    }

    /// The member's clock from its last connection, or `None` once the current connection has reported a
    /// newer clock.
    fn clock_unless_superseded(&self, member: NodeId, peer: Option<&Peer>) -> Option<&Clock> {
        if peer.is_some_and(Peer::is_clock_known) {
            return None;
        }
        self.clocks.get(&member)
    }
}

/// Returns writes that both clocks cover: all of `clock` if `ours` contains it, and otherwise each writer's
/// writes up to the first one that either clock lacks. For example, {1, 2, 3, 4} and {1, 2, 4} give {1, 2}.
pub(crate) fn common_prefix(clock: &Clock, ours: &Clock) -> Clock {
    if ours.contains_all(clock) {
        return clock.clone();
    }
    let mut common = Clock::new();
    for writer in clock.replicas() {
        let end = clock.base(writer).min(ours.base(writer));
        if end > 0 {
            common.merge(&Clock::up_to(Dot::new(writer, end)));
        }
    }
    common
}
