//! Measures when this node has last seen each member. Gossip keeps the times in its rows, and passes them on.
//!
//! A member is seen when it connects, and with each frame that it sends. Two cases need more:
//!
//! - Suppose that ada writes while bob's laptop sleeps, and then closes hers. When he wakes, he reads her frame,
//!   which may be hours old. So the frames just after a pause are no sighting.
//! - Among many members, ada may rarely hear from bob, because other members watch him. He then counts as seen
//!   while she lists him as alive, and hears from any peer that could tell her otherwise.

use chinwag_base::{Core, MemberState, Moment, NodeId, WallTime};
use chinwag_gossip::{Gossip, Input};
use chinwag_membership::{BACKLOG_TIME, Membership};
use std::time::Duration;

/// A sighting may be this much too late: a shorter pause doesn't count, nor does a shorter silence of all peers.
const TOLERANCE: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct Sightings {
    /// The last reading of the wall clock, and when it was taken.
    wall: Option<(WallTime, Moment)>,
    backlog_until: Moment,
    last_contact: Option<Moment>,
}

impl Sightings {
    pub(crate) fn on_paused(&mut self, now: Moment, lasted: Duration) {
        if lasted > TOLERANCE {
            self.backlog_until = now + BACKLOG_TIME;
        }
    }

    /// Call this after membership has handled the contact, because it notices a pause only then.
    pub(crate) fn on_contact(&mut self, now: Moment, member: NodeId, gossip: &mut Gossip) {
        if let Some((wall, read_at)) = self.wall.filter(|_| self.backlog_until <= now) {
            self.last_contact = Some(now);
            let at = wall.plus_ms(now.since(read_at).as_millis() as u64);
            gossip.handle(now, Input::Seen { member, at });
        }
    }

    pub(crate) fn on_wall(
        &mut self,
        now: Moment,
        wall: WallTime,
        membership: &Membership,
        gossip: &mut Gossip,
    ) {
        // The monotonic clock of some systems stands still during a sleep.
        let has_slept = self.wall.is_some_and(|(last, _)| wall > last.plus_ms(TOLERANCE.as_millis() as u64));
        self.wall = Some((wall, now));
        self.last_contact.take_if(|at| has_slept || now.since(*at) > TOLERANCE);
        if self.last_contact.is_none() {
            return;
        }

        for member in membership.liveness(now) {
            if member.state == MemberState::Alive && !member.observed && member.id != membership.me() {
                gossip.handle(now, Input::Seen { member: member.id, at: wall });
            }
        }
    }
}

/// Passes the sightings of the gossip from before the recovery on to the `recovered` one, unless it has later ones.
pub(crate) fn carry_over(now: Moment, membership: &Membership, early: &Gossip, recovered: &mut Gossip) {
    for member in membership.records().map(|record| record.id()) {
        if let Some(at) = early.kept(member).last_seen().max(recovered.kept(member).last_seen()) {
            recovered.handle(now, Input::Seen { member, at });
        }
    }
}
