//! Adds context to membership events: whether a member is new, and for how long it was missing.

use crate::events::LogEvent;
use crate::roster::{LastSeen, Names};
use chinwag_base::{MemberState, Moment, NodeId, WallTime};
use chinwag_membership::{Event, Membership};
use chinwag_node::Node;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The `time` of a line about something that has happened before this daemon could see it.
pub(super) const EARLIER: &str = "earlier";

/// How long other members must have answered after a start, until a member that hasn't is logged as down. The
/// first connection makes this node dial all members again, and brings the peer's view of them.
const START_GRACE: Duration = Duration::from_secs(10);

/// After a pause of this length, a silent member has more likely gone during the pause than after it.
const LONG_PAUSE_MS_MIN: u64 = 5_000;

/// No verdict follows a shorter silence, so such a figure has measured something else.
const SILENCE_MIN: Duration = Duration::from_millis(100);

/// How long after a member was found by its earlier record its current record may take to arrive.
const CURRENT_RECORD_DELAY_MAX: Duration = Duration::from_secs(10);

/// Tracks which members the log has already mentioned, and since when each unresponsive member has been
/// missing.
#[derive(Debug, Default)]
pub(super) struct Absences {
    known: BTreeSet<NodeId>,
    /// Whether this node has just joined, so that the members it finds aren't new.
    is_newcomer: bool,
    since: BTreeMap<NodeId, Absence>,
    /// The stored members that were online when this node last ran, and have had no event since.
    expected: BTreeSet<NodeId>,
    /// Since when another member has been alive, while members are `expected`.
    in_contact_since: Option<Moment>,
    /// The members that were loaded from disk, and have had no event since.
    unheard: BTreeSet<NodeId>,
    /// Whether the first attempt to connect to those members has ended.
    has_tried_all: bool,
    /// When each member was found, after this node's start or after an absence.
    found: BTreeMap<NodeId, Moment>,
    /// The suspects whose suspicion the default log has left out, because their link is unstable.
    unlogged: BTreeSet<NodeId>,
    /// The end of the last pause of this process in which members may have gone unnoticed.
    woke_at: Option<WallTime>,
}

/// What the earlier events about a member add to the line of the next one.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Circumstances {
    /// The member has just joined.
    pub(super) is_new: bool,
    /// The event is a suspicion on an unstable link, or its end.
    pub(super) is_routine: bool,
    /// The event only repeats that the member was found.
    pub(super) is_repeated: bool,
    /// This process has not seen the member go, so the line's time is not that of the fact.
    pub(super) is_earlier: bool,
    /// The event is a suspicion of a member that hasn't answered since this machine woke up.
    pub(super) is_after_sleep: bool,
    /// For how long the member has been missing, if that is known.
    pub(super) absence: Option<Duration>,
}

/// The time in which a member doesn't answer.
#[derive(Debug, Clone, Copy)]
struct Absence {
    noticed: Moment,
    /// For how long the member had been silent by then, if this node knows that.
    silent_before: Option<Duration>,
    /// Whether this node has seen the member go. Otherwise it may have gone at any time before this start.
    is_dated: bool,
}

impl Absence {
    fn length(self, now: Moment) -> Option<Duration> {
        Some(self.silent_before.filter(|_| self.is_dated)? + now.since(self.noticed))
    }
}

impl Absences {
    pub(super) fn new(membership: &Membership, last_seen: &LastSeen) -> Self {
        let known: BTreeSet<NodeId> = membership.records().map(|record| record.id()).collect();
        let is_founder = membership.record().grant().is_by_root();
        let is_newcomer = !is_founder && known.iter().all(|id| *id == membership.me());
        let mut absences = Absences { unheard: known.clone(), known, is_newcomer, ..Absences::default() };
        for &id in absences.known.iter().filter(|id| **id != membership.me()) {
            // Without the file of `last_seen`, nothing is listed, and each member may have been online.
            let was_never_seen =
                last_seen.first_listed_unix_ms(&id).is_some() && last_seen.sampled_unix_ms(&id).is_none();
            if !was_never_seen && !last_seen.is_logged_offline(&id) {
                absences.expected.insert(id);
            }
        }
        absences
    }

    /// Marks all current members as known after a join. Call this when this node has converged, and so has
    /// the member list.
    pub(super) fn on_members_known(&mut self, membership: &Membership) {
        if std::mem::take(&mut self.is_newcomer) {
            self.known.extend(membership.records().map(|record| record.id()));
        }
    }

    /// Returns `member.down` for each member that went while this node didn't run, as in a power cut. The
    /// detector gives no verdict on a member that this process has never heard, so only the log has this.
    pub(super) fn lines_of_expected_members(
        &mut self,
        now: Moment,
        membership: &Membership,
        names: &Names,
    ) -> Vec<LogEvent> {
        // If no member answers, this node's own network may have failed.
        if self.expected.is_empty() || membership.alive_peers().next().is_none() {
            self.in_contact_since = None;
            return Vec::new();
        }
        if now.since(*self.in_contact_since.get_or_insert(now)) < START_GRACE {
            return Vec::new();
        }

        let expected = std::mem::take(&mut self.expected).into_iter();
        let down = expected.filter(|id| membership.state(id) == Some(MemberState::Down));
        let line = |id| LogEvent::MemberDown {
            name: names.label(&id),
            id,
            incarnation: None,
            generation: None,
            phi: None,
            silent_ms: None,
            by: None,
            unverified: false,
            time: Some(EARLIER),
            before_start: true,
            connection: None,
        };
        down.map(line).collect()
    }

    /// Returns the line about a start that has reached no member, once.
    pub(super) fn unreached_line(
        &mut self,
        now: Moment,
        membership: &Membership,
        names: &Names,
    ) -> Option<LogEvent> {
        if self.has_tried_all {
            return None;
        }
        let mut missing = Vec::new();
        for member in membership.liveness(now).filter(|member| self.unheard.contains(&member.id)) {
            match member.state {
                MemberState::Connecting => return None,
                MemberState::Down => missing.push(member.id),
                _ => {}
            }
        }
        self.has_tried_all = true;
        if missing.is_empty() || membership.alive_peers().next().is_some() {
            return None;
        }
        Some(LogEvent::MemberUnreached { missing: names.labels(&missing) })
    }

    /// Records a membership event, and returns what its line needs to know.
    pub(super) fn on_event(
        &mut self,
        now: Moment,
        at: WallTime,
        event: &Event,
        node: &Node,
    ) -> Circumstances {
        // After the clock was set back, all sightings would seem to precede the waking.
        self.woke_at.take_if(|woke_at| at < *woke_at);
        let membership = node.membership();
        let mut circumstances =
            Circumstances { is_routine: self.is_routine(event, membership), ..Default::default() };
        match event {
            Event::Alive { id, .. } => {
                if self.known.insert(*id) && !self.is_newcomer && membership.is_member(id) {
                    return Circumstances { is_new: true, ..Default::default() };
                }
                circumstances.is_repeated = !circumstances.is_routine && self.is_found_again(now, id);
                circumstances.absence = self.end_absence(now, id);
            }
            Event::SelfStalled { ms, is_sleep } if *is_sleep || *ms >= LONG_PAUSE_MS_MIN => {
                self.woke_at = Some(at)
            }
            Event::Suspect { id, .. } => {
                circumstances.is_after_sleep = self.is_unseen_since_waking(node, id);
                self.begin_absence(now, id, membership);
            }
            Event::Stopped { id, .. } | Event::Down { id, .. } => {
                let was_seen_online = self.known.contains(id) && !self.unheard.contains(id);
                circumstances.is_earlier =
                    !was_seen_online || is_long_unseen(node, id, at) || self.is_unseen_since_waking(node, id);
                circumstances.absence = self.begin_absence(now, id, membership);
            }
            Event::Left { id, .. } | Event::Evicted { id, .. } => {
                self.since.remove(id);
                self.found.remove(id);
            }
            _ => {}
        }
        circumstances
    }

    fn is_unseen_since_waking(&self, node: &Node, member: &NodeId) -> bool {
        node.gossip().kept(*member).last_seen() < self.woke_at
    }

    /// Whether this event is a suspicion on an unstable link, or its end.
    fn is_routine(&mut self, event: &Event, membership: &Membership) -> bool {
        match event {
            Event::Suspect { id, .. } => membership.is_link_unstable(id) && self.unlogged.insert(*id),
            Event::Alive { id, .. } => self.unlogged.remove(id),
            Event::Down { id, .. }
            | Event::Stopped { id, .. }
            | Event::Left { id, .. }
            | Event::Evicted { id, .. } => {
                self.unlogged.remove(id);
                false
            }
            _ => false,
        }
    }

    /// Records that a member is alive. Returns whether that only repeats its discovery.
    ///
    /// A member that has restarted unseen is found twice: by its first frame, while this node still has the
    /// record of the old process, and then by its current record.
    fn is_found_again(&mut self, now: Moment, id: &NodeId) -> bool {
        self.expected.remove(id);
        if self.unheard.remove(id) || self.since.contains_key(id) {
            self.found.insert(*id, now);
            return false;
        }
        self.found.remove(id).is_some_and(|found| now.since(found) <= CURRENT_RECORD_DELAY_MAX)
    }

    /// Marks a member as missing, and returns for how long it has been silent, if that is known.
    fn begin_absence(&mut self, now: Moment, id: &NodeId, membership: &Membership) -> Option<Duration> {
        let is_dated = self.known.contains(id) && !self.unheard.contains(id);
        self.expected.remove(id);
        self.known.insert(*id);
        self.unheard.remove(id);
        self.found.remove(id);
        // In a large overlay a live member that this node doesn't probe may be silent for long.
        let heard =
            membership.member(now, id).filter(|member| member.observed).and_then(|member| member.heard);
        let absence =
            self.since.entry(*id).or_insert(Absence { noticed: now, silent_before: heard, is_dated });
        // After a pause of this node, the member's old frames arrive together with the verdict.
        absence.length(now).filter(|silent| *silent >= SILENCE_MIN)
    }

    /// Extends a member's absence to the time for which it was `unseen`, which includes this node's downtime.
    pub(super) fn lengthen(&mut self, now: Moment, id: &NodeId, unseen: Duration) {
        if let Some(absence) = self.since.get_mut(id) {
            let before = unseen.saturating_sub(now.since(absence.noticed));
            absence.silent_before = absence.silent_before.max(Some(before));
        }
    }

    /// Marks a member as no longer missing, and returns the length of its absence.
    fn end_absence(&mut self, now: Moment, id: &NodeId) -> Option<Duration> {
        self.since.remove(id)?.length(now)
    }
}

/// Whether the member may have gone long before `now`, because this node was asleep or cut off.
fn is_long_unseen(node: &Node, member: &NodeId, now: WallTime) -> bool {
    node.gossip().kept(*member).last_seen().is_some_and(|seen| seen.plus_ms(60_000) < now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_prompt_second_discovery_of_a_stored_member_is_a_repetition() {
        let [prompt, late, new] = [1, 2, 3].map(|n| NodeId::from_bytes([n; 32]));
        let mut absences = Absences { unheard: [prompt, late].into(), ..Absences::default() };
        let now = chinwag_os::clock::now();
        assert_eq!([now; 3].map(|at| absences.is_found_again(at, &prompt)), [false, true, false]);
        assert_eq!([now; 2].map(|at| absences.is_found_again(at, &new)), [false; 2]);
        let later = now + 2 * CURRENT_RECORD_DELAY_MAX;
        assert_eq!([now, later].map(|at| absences.is_found_again(at, &late)), [false; 2]);
    }
}
