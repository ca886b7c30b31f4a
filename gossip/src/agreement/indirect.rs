//! Agreement with members that aren't connected, in a partial mesh.
//!
//! In a large overlay, each member is connected to only some others. Suppose that ada and cleo are both
//! connected to bob, but not to each other. Only bob can tell ada that cleo is in sync (see the
//! [terms](crate#terms)).
//!
//! Summaries travel one hop. So peers that have the same state also gossip the set of members that are known
//! to have that state, as a bitmap, and each merges the bitmaps by union. The set is complete on all members
//! after as many steps as the mesh has hops. (Guo, Hayden, van Renesse, Vogels, Birman, *GSGC: An efficient
//! gossip-style garbage collection scheme for scalable reliable multicast*, 1997, section 3, detects
//! stability with such a bitmap.)
//!
//! A malicious peer can set any bit. So a bitmap never satisfies a client's wait. It only decides what this
//! node reports about convergence, and which entries it drops from its log.

use crate::context::Context;
use crate::state::State;
use crate::{AgreementBitmap, Message};
use chinwag_base::{Digest, Moment, NodeId};
use std::collections::BTreeMap;

/// Rounds without a new member before the next step. A bitmap is valid for one list of members, so in a crowd
/// that starts together each bitmap would be void on its arrival.
const JOIN_DELAY_ROUNDS: u32 = 2;
/// The steps for one state that follow each other quickly: as many as a large mesh has hops.
const QUICK_STEPS: u32 = 4;
/// Further steps only add the members that are late, so the time between them doubles, this many times.
const DOUBLINGS_MAX: u32 = 4;

/// Exchanges [`AgreementBitmap`]s with the peers, and records the result in [`State`].
#[derive(Debug, Default)]
pub(crate) struct IndirectAgreement {
    links: BTreeMap<NodeId, BitmapExchange>,
    /// When to merge and send next. The delay lets the bitmaps of many peers share one step.
    due: Option<Moment>,
    /// No step is taken before this time, because more members may be about to join.
    delayed_until: Moment,
    /// Nor before this time, unless the local state changes.
    spaced_until: Moment,
    /// The subject of the last bitmap that was sent, and the number of steps that have sent one for it.
    steps: (Digest, u32),
    /// Whether the next step asks a peer for its bitmap, because a message may have been lost.
    should_ask: bool,
}

/// The bitmaps that were last exchanged with one peer.
#[derive(Debug, Default)]
struct BitmapExchange {
    received: Option<AgreementBitmap>,
    sent: Option<AgreementBitmap>,
    /// Whether the peer has asked for the local bitmap, and hasn't got it yet.
    has_asked: bool,
}

impl BitmapExchange {
    fn on_sent(&mut self, bitmap: &AgreementBitmap) {
        self.has_asked = false;
        self.sent = Some(bitmap.clone());
    }

    /// Whether the peer has sent or received each bit of `bitmap` already.
    fn has_all_of(&self, bitmap: &AgreementBitmap) -> bool {
        self.received.as_ref().is_some_and(|received| received.contains_all(bitmap))
            || self.sent.as_ref().is_some_and(|sent| sent.contains_all(bitmap))
    }
}

impl IndirectAgreement {
    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.due.map(|due| due.max(self.delayed_until).max(self.spaced_until))
    }

    pub(crate) fn on_member_added(&mut self, cx: &Context) {
        self.delayed_until = cx.now() + cx.config().round * JOIN_DELAY_ROUNDS;
    }

    /// Schedules the first step for a new local state.
    pub(crate) fn on_local_change(&mut self, cx: &Context, state: &State) {
        self.spaced_until = Moment::ZERO;
        self.plan(cx, state);
    }

    /// Schedules a step, because a member or a peer's state has changed.
    ///
    /// A node with a full mesh needs no bitmaps itself. But members may switch to a partial mesh at different
    /// sizes of the overlay, so it still serves the peers that have sent it one.
    pub(crate) fn plan(&mut self, cx: &Context, state: &State) {
        if state.members().has_partial_mesh() || !self.links.is_empty() {
            self.due.get_or_insert(cx.now() + cx.config().summary_spacing);
        }
    }

    /// Asks a random peer again in each anti-entropy round, until all online members are known to agree. One
    /// is enough, because each bit arrives from many peers.
    pub(crate) fn on_round(&mut self, cx: &Context, state: &State, online_members_agree: bool) {
        if state.members().has_partial_mesh() && !online_members_agree {
            self.should_ask = true;
            self.plan(cx, state);
        }
    }

    /// Keeps a peer's bitmap, also one of another state: the local state may be about to become equal to it.
    pub(crate) fn on_bitmap(
        &mut self,
        cx: &Context,
        state: &State,
        from: NodeId,
        bitmap: AgreementBitmap,
        ask: bool,
    ) {
        if !bitmap.is_too_long() {
            let link = self.links.entry(from).or_default();
            link.received = Some(bitmap);
            link.has_asked |= ask;
            self.plan(cx, state);
        }
    }

    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) {
        self.links.remove(&peer);
    }

    /// If a step is due: merges the peers' bitmaps into `state`,
    /// and sends the result to the peers that lack a part of it.
    pub(crate) fn on_tick(&mut self, cx: &mut Context, state: &mut State) {
        let is_due = self.next_deadline().is_some_and(|due| due <= cx.now());
        if !is_due {
            return;
        }
        self.due = None;
        let should_ask = std::mem::take(&mut self.should_ask);

        let mut in_sync: Vec<NodeId> =
            state.live_peers().filter(|(_, peer)| state.is_in_sync(peer)).map(|(id, _)| id).collect();
        if in_sync.is_empty() {
            return;
        }
        let bitmap = self.merge_into(state, cx.me().node);

        let has_partial_mesh = state.members().has_partial_mesh();
        if should_ask && has_partial_mesh {
            let peer = in_sync.swap_remove(cx.random(in_sync.len()));
            self.links.entry(peer).or_default().on_sent(&bitmap);
            cx.send(peer, Message::Agreeing { bitmap: bitmap.clone(), ask: true });
        }

        let mut receivers = Vec::new();
        for peer in in_sync {
            if !has_partial_mesh && !self.links.contains_key(&peer) {
                continue;
            }
            let link = self.links.entry(peer).or_default();
            if link.has_asked || !link.has_all_of(&bitmap) {
                link.on_sent(&bitmap);
                receivers.push(peer);
            }
        }
        if !receivers.is_empty() {
            self.count_step(cx, bitmap.subject());
            cx.send_all(receivers, Message::Agreeing { bitmap, ask: false });
        }
    }

    /// Delays the next step if this `subject` has had many. Otherwise each late member would make all
    /// members send to all their peers.
    fn count_step(&mut self, cx: &Context, subject: Digest) {
        let (last_subject, earlier_steps) = self.steps;
        let steps = if subject == last_subject { earlier_steps.saturating_add(1) } else { 1 };
        self.steps = (subject, steps);

        let doublings = steps.saturating_sub(QUICK_STEPS).min(DOUBLINGS_MAX);
        self.spaced_until = cx.now() + cx.config().summary_spacing * 2_u32.pow(doublings);
    }

    /// Records the members that a peer reports to have the local state,
    /// and returns all that are known to have it.
    fn merge_into(&self, state: &mut State, me: NodeId) -> AgreementBitmap {
        let mut subject = state.summary().both().to_bytes().to_vec();
        let mut online = Vec::new();
        for member in state.members().iter().filter(|member| member.state.is_online()) {
            subject.extend_from_slice(member.node.as_bytes());
            subject.extend_from_slice(&member.generation.get().to_le_bytes());
            online.push(member.node);
        }

        let mut bitmap = AgreementBitmap::empty(Digest::of("chinwag agreement", &subject), online.len());
        for link in self.links.values() {
            if let Some(theirs) = &link.received {
                bitmap.merge(theirs);
            }
        }

        for (index, member) in online.into_iter().enumerate() {
            if member == me {
                bitmap.insert(index);
            } else if bitmap.contains(index) || state.agrees(member) {
                bitmap.insert(index);
                state.record_indirect_agreement(member);
            }
        }
        bitmap
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Member;
    use crate::state::acknowledged::AcknowledgedClocks;
    use chinwag_base::MemberState::{Alive, Down};
    use chinwag_base::{Generation, ReplicaId, Role};
    use chinwag_crdt::Replica;

    #[test]
    fn the_bitmap_is_that_of_the_first_release() {
        let id = |n| NodeId::from_bytes([n; 32]);
        let generation = Generation::new(7);
        let replica = Replica::new(ReplicaId { node: id(3), generation });
        let mut ours = State::new(replica, AcknowledgedClocks::new(BTreeMap::new(), Default::default()));
        for (n, state) in [(1, Alive), (2, Down), (3, Alive)] {
            ours.set_member(Member {
                node: id(n),
                state,
                is_silent: false,
                is_metered: false,
                generation,
                role: Some(Role::Member),
            });
        }
        let bitmap = IndirectAgreement::default().merge_into(&mut ours, id(3));
        let (subject, bits) = bitmap.into_parts();
        assert_eq!(bits, [0b10]);
        assert_eq!(subject.to_string(), "532c9ab62fffc5c1770fa511d11c4a0d");
    }
}
