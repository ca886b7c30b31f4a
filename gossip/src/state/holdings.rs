//! Which writes each member has, whether it is connected or not.
//!
//! There are two answers. What a member has acknowledged itself decides whether a write is safe. What this node
//! *shows* also includes the word of other members: the bits of an echo ([`second_hand`](super::second_hand)),
//! and the rows of the [`matrix`](super::matrix). The crate's documentation explains the [terms](crate#terms).

use super::State;
use crate::state::acknowledged::common_prefix;
use crate::state::matrix::{Matrix, MatrixRow};
use chinwag_base::limits::MATRIX_MEMBERS_MAX;
use chinwag_base::{MemberState, NodeId, WallTime};
use chinwag_crdt::{Clock, Dot, Entry};
use std::sync::Arc;

/// What this node shows.
impl State {
    /// Whether a member has made or acknowledged a write, or is reported to have it.
    pub(crate) fn holds(&self, member: NodeId, dot: Dot) -> bool {
        dot.replica.node == member || self.matrix.covers(member, dot, self.has_seen_holding(member, dot))
    }

    /// Whether this node knows without the matrix that `member` has the write `dot`.
    pub(crate) fn has_seen_holding(&self, member: NodeId, dot: Dot) -> bool {
        self.acknowledged.covers(member, self.peers.get(&member), dot)
            || self.second_hand.shared_state(member).is_some_and(|shared| shared.clock.covers(dot))
    }

    /// `clock`, which `member` has sent itself, with what others have reported of that member.
    pub(crate) fn with_second_hand(&self, member: NodeId, clock: &Clock) -> Clock {
        let own = self.with_bits(member, clock.clone());
        self.matrix.row(member, Some(own)).map(|row| row.clock).unwrap_or_default()
    }

    fn with_bits(&self, member: NodeId, mut clock: Clock) -> Clock {
        if let Some(shared) = self.second_hand.shared_state(member) {
            clock.merge(&shared.clock);
        }
        clock
    }

    /// The clock of a member that isn't connected; `None` if no member has reported it.
    pub(crate) fn last_clock(&self, member: NodeId) -> Option<Clock> {
        let own =
            self.acknowledged.clock_at_disconnect(member).map(|clock| self.with_bits(member, clock.clone()));
        self.matrix.row(member, own).map(|row| row.clock)
    }

    /// The writes that the connected peers are known to have, except for peers with this node's state.
    pub(crate) fn clock_of_differing_peers(&self) -> Clock {
        let mut clock = Clock::new();
        for (_, peer) in self.peers.iter().filter(|(id, _)| !self.seems_in_sync(**id)) {
            clock.merge(peer.known_clock());
        }
        clock
    }
}

/// The matrix clock.
impl State {
    pub(crate) fn matrix(&self) -> &Matrix {
        &self.matrix
    }

    /// Whether the members are few enough to pass on their rows.
    pub(crate) fn has_matrix(&self) -> bool {
        self.members.count() <= MATRIX_MEMBERS_MAX
    }

    /// `None` if nothing is known of the writes of `member`.
    pub(crate) fn row(&self, member: NodeId) -> Option<MatrixRow> {
        self.matrix.row(member, self.seen_clock(member))
    }

    pub(crate) fn merge_row(&mut self, member: NodeId, from: NodeId, row: MatrixRow) {
        if self.is_other_member(member) && self.has_matrix() {
            self.matrix.merge(member, from, row, self.seen_clock(member), self.replica.clock());
        }
    }

    /// The writes that this node knows `member` to have, without the matrix.
    fn seen_clock(&self, member: NodeId) -> Option<Clock> {
        let has_met =
            self.peers.contains_key(&member) || self.acknowledged.clock_at_disconnect(member).is_some();
        has_met.then(|| self.with_bits(member, self.acknowledged_clock(member)))
    }

    /// Call this after each message of the peer `from`. That of an offline member has waited in a connection,
    /// and may be older than the peers' rows.
    pub(crate) fn record_own_word(&mut self, from: NodeId) {
        if self.peers.get(&from).is_some_and(|peer| peer.is_clock_known())
            && let Some(member) = self.members.get(from).filter(|member| member.state.is_online())
        {
            self.matrix.on_own_word(from, member.generation);
        }
    }

    pub(crate) fn record_sighting(&mut self, member: NodeId, at: WallTime) {
        self.matrix.on_seen(member, at);
    }

    pub(crate) fn forget_sightings_after(&mut self, now: WallTime) {
        self.matrix.forget_sightings_after(now);
    }

    /// The members that don't answer, by this node's list or by a peer's row. After a start or a sleep, this
    /// node's own verdict on them takes seconds.
    pub(crate) fn absent_members(&self) -> impl Iterator<Item = NodeId> {
        let absent = self.members.others().filter(|member| {
            member.state != MemberState::Alive
                || self.matrix.hearsay(member.node).is_some() && !self.is_returning(member.node)
        });
        absent.map(|member| member.node)
    }

    /// Whether `member` has connected, and its clock hasn't arrived yet.
    pub(crate) fn is_returning(&self, member: NodeId) -> bool {
        self.peers.get(&member).is_some_and(|peer| !peer.is_clock_known())
    }
}

/// What each member has acknowledged itself.
impl State {
    pub(crate) fn acknowledged_clock(&self, member: NodeId) -> Clock {
        self.acknowledged.clock(member, self.peers.get(&member), self.replica.clock())
    }

    /// The last acknowledged clock of each other member.
    fn acknowledged_clocks(&self) -> impl Iterator<Item = (NodeId, Clock)> {
        self.members.others().map(|member| (member.node, self.acknowledged_clock(member.node)))
    }

    /// Like [`State::acknowledged_clocks`], with the writes of other members that each is reported to have.
    /// Without these, the next process would show that they were missed. They are on their writer's machine
    /// too, so a false bit hides no sole copy while that writer is a member.
    pub(crate) fn clocks_to_store(&self) -> impl Iterator<Item = (NodeId, Clock)> {
        self.acknowledged_clocks().map(|(member, mut clock)| {
            if let Some(shared) = self.second_hand.shared_state(member)
                && self.synced_members().contains(&member)
            {
                let writers = shared.clock.replicas().filter(|writer| self.is_other_member(writer.node));
                clock.merge(&shared.clock.only(writers));
            }
            (member, clock)
        })
    }

    fn is_other_member(&self, node: NodeId) -> bool {
        node != self.replica.me().node && self.members.get(node).is_some()
    }

    /// See [`Gossip::confirmed`](crate::Gossip::confirmed).
    pub(crate) fn confirmed(&self) -> Clock {
        let ours = self.replica.clock();
        let mut confirmed = ours.only(ours.replicas().filter(|writer| writer.node != self.replica.me().node));
        confirmed.merge(self.acknowledged.confirmed());
        for (_, clock) in self.acknowledged_clocks() {
            confirmed.merge(&clock);
        }
        // A peer may have reported writes that never arrive, so only those count that this node has. But a
        // replica that has lost state must keep the others too, because it waits for them.
        if self.replica.loss().has_lost_writes() { confirmed } else { common_prefix(&confirmed, ours) }
    }

    /// Whether the local clock lacks a write that a peer has confirmed on an earlier connection.
    pub(crate) fn lacks_confirmed_writes(&self) -> bool {
        !self.replica.clock().contains_all(self.acknowledged.confirmed())
    }

    pub(crate) fn end_loss(&mut self) {
        self.replica.integrity_mut().end_loss();
        self.acknowledged.forget_lost_writes(self.replica.clock());
        self.record_synced_members();
    }

    /// After a loss of state, records which members are in sync, and so have returned all that they had. See
    /// [`Integrity::awaits`].
    pub(crate) fn record_synced_members(&mut self) {
        if self.replica.loss().synced.is_some() && self.members.are_known() {
            let others: Vec<_> =
                self.members.others().map(|it| (it.node, self.agrees_first_hand(it.node))).collect();
            self.integrity_mut().on_members_compared(&others);
        }
    }

    /// Number of writes that no other member has made or acknowledged.
    pub(crate) fn writes_only_here(&self) -> u64 {
        let mut elsewhere = Clock::new();
        for (_, clock) in self.acknowledged_clocks() {
            elsewhere.merge(&clock);
        }
        let mut count: u64 = 0;
        for (writer, counters) in self.replica.clock().minus(&elsewhere) {
            if !self.is_other_member(writer.node) {
                count = count.saturating_add(counters.end() - counters.start() + 1);
            }
        }
        count
    }

    /// The oldest entry in the log that a member lacked at the end of its last connection.
    pub(crate) fn oldest_unacknowledged(&self) -> Option<&Arc<Entry>> {
        let (_, dot) = self.replica.logged_after(0).find(|(_, dot)| self.acknowledged.any_lacks(*dot))?;
        self.replica.entry(dot)
    }
}
