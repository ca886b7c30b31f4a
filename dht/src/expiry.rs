//! Hiding and deleting expired records, and deleting tombstones.
//!
//! A wall clock may be wrong, so it only *hides* an expired record, which is shown again if the clock is set back. The record
//! is deleted once it is hidden and its ttl has passed in this node's [`Uptime`]. A hand-off passes on the remaining ttl.
//!
//! A tombstone must outlive every outdated copy, also one on a member that is off for months. A member is *in sync* when a
//! comparison shows that it holds the same shared records as this node, and no strays. A tombstone is kept until every
//! member has been in sync since its arrival, and for [`TOMBSTONE_LIFE_MS`] after that; at most for
//! [`TOMBSTONE_LIFE_MS_MAX`](chinwag_base::limits::TOMBSTONE_LIFE_MS_MAX).

use crate::Dht;
use crate::distance::Id;
use crate::event::Event;
use chinwag_base::limits::TOMBSTONE_LIFE_MS;
use chinwag_base::{Moment, NodeId, Uptime, UptimeClock};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Rows that are hidden, or deleted, in one step.
const ROWS_AT_ONCE: usize = 256;
/// Minimum interval of these steps, so that a failing disk isn't retried constantly.
const STEP_EVERY: Duration = Duration::from_millis(100);
/// Members that are dialled per comparison, because a tombstone waits for them.
const DIALS_MAX: usize = 4;

/// The times that the DHT carries from one process to the next. An outdated or missing copy only delays deletions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ages {
    uptime: Uptime,
    synced: BTreeMap<NodeId, Uptime>,
}

#[derive(Debug)]
pub(crate) struct Expiry {
    clock: UptimeClock,
    /// When each member was last in sync.
    synced: BTreeMap<NodeId, Uptime>,
    /// Every member has been in sync since then.
    all_synced: Uptime,
    /// Whether the member list is complete.
    are_members_known: bool,
    next_step: Moment,
}

impl Expiry {
    /// `uptime` is the latest that the recovered rows mention.
    pub(crate) fn new(now: Moment, uptime: Uptime) -> Self {
        let clock = UptimeClock::new(now, uptime);
        Expiry {
            clock,
            synced: BTreeMap::new(),
            all_synced: Uptime::ZERO,
            are_members_known: true,
            next_step: now,
        }
    }

    pub(crate) fn set_members_known(&mut self, are_known: bool) {
        self.are_members_known = are_known;
    }
}

impl Dht {
    /// Continues from the [`Dht::ages`] of an earlier process. Call it before the first input.
    #[must_use]
    pub fn with_ages(mut self, ages: Ages) -> Self {
        self.expiry = Expiry { synced: ages.synced, ..Expiry::new(self.now, ages.uptime.max(self.uptime())) };
        self
    }

    /// The times to store for the next process.
    pub fn ages(&self, now: Moment) -> Ages {
        Ages { uptime: self.expiry.clock.at(now), synced: self.expiry.synced.clone() }
    }

    pub(crate) fn uptime(&self) -> Uptime {
        self.expiry.clock.at(self.now)
    }

    /// Notes that a member holds no copy that our tombstones would remove.
    pub(crate) fn note_in_sync(&mut self, member: NodeId) {
        if self.members.contains_key(&member) {
            self.expiry.synced.insert(member, self.uptime());
        }
    }

    /// Finds out since when all members have been in sync, and dials those that an old tombstone waits for.
    pub(crate) fn review_synced(&mut self) {
        if !self.expiry.are_members_known {
            return;
        }
        self.expiry.synced.retain(|member, _| self.members.contains_key(member));
        let others = || self.members.keys().copied().filter(|member| *member != self.me);
        let synced = |member: NodeId| self.expiry.synced.get(&member).copied().unwrap_or_default();
        let all_synced = others().map(synced).min().unwrap_or(self.uptime());
        // In a large overlay, members that share no records aren't connected.
        let oldest = self.store.deadlines().unsynced().next().map(|(since, _)| since);
        let overdue = oldest.filter(|since| since.plus_ms(TOMBSTONE_LIFE_MS) <= self.uptime());
        let is_awaited = |member: &NodeId| {
            overdue.is_some_and(|since| synced(*member) <= since)
                && self.is_here(member)
                && !self.peers.contains_key(member)
        };
        let awaited: Vec<NodeId> = others().filter(is_awaited).take(DIALS_MAX).collect();
        self.expiry.all_synced = all_synced;
        awaited.into_iter().for_each(|member| self.reach(member));
    }

    pub(crate) fn expiry_deadline(&self) -> Option<Moment> {
        let deadlines = self.store.deadlines();
        let has_work = deadlines.to_toggle(self.wall()).chain(self.newly_synced()).next().is_some();
        let hide = deadlines.next_expiry().map(|expires| self.moment_of(expires));
        let delete = self.retained().next().map(|(end, _)| self.expiry.clock.moment_of(end));
        let earliest = [has_work.then_some(self.now), hide, delete].into_iter().flatten().min()?;
        Some(earliest.max(self.expiry.next_step))
    }

    /// Hides and deletes the rows that are due, a few at a time.
    pub(crate) fn tick_expiry(&mut self) {
        if self.expiry.next_step > self.now {
            return;
        }
        self.expiry.next_step = self.now + STEP_EVERY;
        let (wall, uptime) = (self.wall(), self.uptime());
        for id in self.store.deadlines().to_toggle(wall).take(ROWS_AT_ONCE).collect::<Vec<_>>() {
            let before = self.store.digest(&id);
            self.store.toggle(id);
            self.row_changed(id, before);
        }
        // A hidden row may be about to be shown again.
        if self.store.deadlines().to_toggle(wall).next().is_some() {
            return;
        }
        for id in self.newly_synced().take(ROWS_AT_ONCE).collect::<Vec<_>>() {
            if self.store.stage_synced(id) {
                self.commits.queue(id);
            }
        }
        let due = self.retained().take_while(|(end, _)| *end <= uptime).map(|(_, id)| id);
        let due: Vec<Id> = due.take(ROWS_AT_ONCE).collect();
        let records = due.into_iter().filter(|id| self.stage_end(*id)).count();
        if records > 0 {
            self.event(Event::Expired { records });
        }
    }

    /// Hidden rows and tombstones without a staged change, by the end of their retention.
    fn retained(&self) -> impl Iterator<Item = (Uptime, Id)> + '_ {
        self.store.deadlines().retained().filter(|(_, id)| self.store.staged(id).is_none())
    }

    /// Tombstones without a staged change that need wait for members no longer.
    fn newly_synced(&self) -> impl Iterator<Item = Id> + '_ {
        let synced =
            self.store.deadlines().unsynced().take_while(|(since, _)| *since < self.expiry.all_synced);
        synced.map(|(_, id)| id).filter(|id| self.store.staged(id).is_none())
    }
}
