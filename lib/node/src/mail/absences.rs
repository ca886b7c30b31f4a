//! Decides which members are *away*, and so get parcels.
//!
//! Suppose that bob closes his lid a second before ada writes, and that she closes hers a second after it. Her failure
//! detector has no verdict by then. So a connected member is away too if it has sent nothing since a push of this
//! node, or hasn't confirmed a write for which a client waits.

use super::context::Context;
use super::waits::Waits;
use chinwag_base::{MemberState, Moment, NodeId};
use chinwag_crdt::Dot;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time that a member has for its answer, besides the round trip.
const ANSWER_TIME: Duration = Duration::from_millis(300);

#[derive(Debug, Default)]
pub(super) struct Absences {
    /// The counter of this node's last write.
    last_write: u64,
    /// For each member, the time of the first push since its last frame.
    unanswered: BTreeMap<NodeId, Moment>,
    away: BTreeSet<NodeId>,
}

impl Absences {
    /// Returns whether the member may have returned.
    pub(super) fn on_contact(&mut self, member: NodeId) -> bool {
        self.unanswered.remove(&member).is_some() && self.away.contains(&member)
    }

    /// Returns those of `members` that have gone or returned, and the former ones that were away.
    pub(super) fn update(&mut self, cx: &mut Context<'_>, members: &[NodeId], waits: &Waits) -> Vec<NodeId> {
        let me = cx.gossip.replica().me();
        let last_write = Dot::new(me, cx.clock().last(me));
        let has_written = std::mem::replace(&mut self.last_write, last_write.counter) != last_write.counter;
        self.unanswered.retain(|member, _| members.contains(member));

        let mut away = BTreeSet::new();
        for &member in members {
            let live =
                cx.gossip.live(member).filter(|_| cx.membership.state(&member) == Some(MemberState::Alive));
            let Some(live) = live else {
                self.unanswered.remove(&member);
                away.insert(member);
                continue;
            };
            if live.has(last_write) {
                self.unanswered.remove(&member);
            } else if has_written {
                self.unanswered.entry(member).or_insert(cx.now);
            }
            let since = Moment::earliest(&[
                self.unanswered.get(&member).copied(),
                waits.unconfirmed_since(cx, member),
            ]);
            let allowed = ANSWER_TIME + cx.membership.round_trip(&member).unwrap_or_default();
            if since.is_some_and(|since| cx.has_reached(since + allowed)) {
                away.insert(member);
            }
        }
        let before = std::mem::replace(&mut self.away, away);
        self.away.symmetric_difference(&before).copied().collect()
    }

    pub(super) fn away(&self) -> &BTreeSet<NodeId> {
        &self.away
    }
}
