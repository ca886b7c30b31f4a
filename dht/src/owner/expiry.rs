//! Hiding and deleting expired records, and deleting tombstones.
//!
//! A *tombstone* is what remains of a deleted cell. For example, ada deletes `motto` while bob's laptop is
//! off. Without her tombstone, his old copy would bring the value back when he returns.
//!
//! A wall clock may be wrong, so it only *hides* an expired record, which is shown again if the clock is set
//! back. The record is deleted once it is hidden and its ttl has passed in this node's [`Uptime`].
//! A handoff passes on the remaining ttl.
//!
//! A tombstone must outlive every outdated copy, also one on a member that is off for months. A member is *in
//! sync* when a comparison shows that it holds the same shared records as this node, and no strays. A
//! tombstone is kept until every member has been in sync since its arrival, and for [`TOMBSTONE_TTL_MS`]
//! after that; at most for [`TOMBSTONE_TTL_MS_MAX`](chinwag_base::limits::TOMBSTONE_TTL_MS_MAX).
use super::store::{DigestChange, Store};
use crate::context::Context;
use crate::distance::Id;
use crate::event::Event;
use crate::members::Members;
use chinwag_base::limits::TOMBSTONE_TTL_MS;
use chinwag_base::{Moment, NodeId, Uptime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of records that are hidden, or deleted, in one expiry step.
const RECORDS_PER_STEP: usize = 256;
/// Minimum interval of expiry steps, so that a failing disk isn't retried constantly.
const STEP_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of members dialled per regular comparison because a tombstone waits for them to sync.
const DIALS_MAX: usize = 4;

/// The uptime and the members' last sync times, which the DHT carries across restarts.
/// An outdated or missing copy only delays deletions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ages {
    uptime: Uptime,
    synced: BTreeMap<NodeId, Uptime>,
}

/// The changes of the store in one expiry step.
#[derive(Default)]
pub(super) struct ExpiryStep {
    /// Records that have expired or whose files are removed,
    /// or that are valid again because the clock was set back.
    pub(super) toggled: Vec<DigestChange>,
    /// Records with a newly staged change, which must be committed.
    pub(super) staged: Vec<Id>,
}

#[derive(Debug)]
pub(super) struct Expiry {
    /// When each member was last in sync.
    synced: BTreeMap<NodeId, Uptime>,
    /// The uptime since which every member has been in sync at least once.
    all_synced: Uptime,
    /// Whether the member list is complete.
    are_members_known: bool,
    next_step: Moment,
}

impl Expiry {
    pub(super) fn new(now: Moment) -> Self {
        Expiry { synced: BTreeMap::new(), all_synced: Uptime::ZERO, are_members_known: true, next_step: now }
    }

    /// Continues from the uptime and sync times of an earlier process.
    pub(super) fn resume(cx: &mut Context, ages: Ages) -> Self {
        cx.resume_uptime(ages.uptime);
        Expiry { synced: ages.synced, ..Expiry::new(cx.now()) }
    }

    pub(super) fn ages(&self, cx: &Context, now: Moment) -> Ages {
        Ages { uptime: cx.uptime_clock().at(now), synced: self.synced.clone() }
    }

    pub(super) fn set_members_known(&mut self, are_known: bool) {
        self.are_members_known = are_known;
    }

    /// Records that a member holds no copy that our tombstones would remove.
    pub(super) fn mark_in_sync(&mut self, cx: &Context, members: &Members, member: NodeId) {
        if members.get(&member).is_some() {
            self.synced.insert(member, cx.uptime());
        }
    }

    /// Computes since when all members have been in sync, and dials the members that an old tombstone waits
    /// for.
    pub(super) fn update_sync_of_all_members(&mut self, cx: &mut Context, members: &Members, store: &Store) {
        if !self.are_members_known {
            return;
        }
        self.synced.retain(|member, _| members.get(member).is_some());
        let me = cx.me();
        let uptime = cx.uptime();
        let others = || members.ids().filter(|member| *member != me);
        let synced = |member: NodeId| self.synced.get(&member).copied().unwrap_or_default();
        // In a large overlay, members that share no records aren't connected, so they would never compare.
        // They are dialled once the oldest tombstone has waited for long.
        if let Some((arrived, _)) = store.deadlines().unsynced().next()
            && arrived.plus_ms(TOMBSTONE_TTL_MS) <= uptime
        {
            let needs_dial = |member: &NodeId| {
                synced(*member) <= arrived && members.can_own(member) && !members.is_connected(member)
            };
            for member in others().filter(needs_dial).take(DIALS_MAX) {
                members.request_connection(cx, member);
            }
        }
        self.all_synced = others().map(synced).min().unwrap_or(uptime);
    }

    pub(super) fn next_deadline(&self, cx: &Context, store: &Store) -> Option<Moment> {
        let deadlines = store.deadlines();
        let has_work = store.has_blobs_to_collect()
            || deadlines.to_toggle(cx.wall()).next().is_some()
            || self.tombstones_synced_by_all(store).next().is_some();
        let hide = deadlines.next_expiry().map(|expires| cx.moment_of(expires));
        let delete = unstaged_by_retention_end(store).next().map(|(end, _)| cx.uptime_clock().moment_of(end));
        let earliest = Moment::earliest(&[has_work.then_some(cx.now()), hide, delete])?;
        Some(earliest.max(self.next_step))
    }

    /// Collects blobs, and hides and deletes the records that are due, a few at a time.
    pub(super) fn on_tick(&mut self, cx: &mut Context, store: &mut Store) -> ExpiryStep {
        let mut step = ExpiryStep::default();
        if self.next_step > cx.now() {
            return step;
        }
        self.next_step = cx.now() + STEP_INTERVAL;

        let collected = store.collect();
        if !collected.deleted.is_empty() {
            cx.event(Event::Collected { blobs: collected.deleted.clone() });
        }
        step.toggled = collected.changed;
        step.staged = [collected.rewritten, collected.deleted].concat();

        let wall = cx.wall();
        let uptime = cx.uptime();
        for id in store.deadlines().to_toggle(wall).take(RECORDS_PER_STEP).collect::<Vec<_>>() {
            step.toggled.push(store.track_digest(id, |store| store.toggle_hidden(id)));
        }
        // Delete nothing while rows wait to be hidden or shown:
        // a hidden record may be about to be shown again.
        if store.deadlines().to_toggle(wall).next().is_some() {
            return step;
        }

        let synced: Vec<Id> = self.tombstones_synced_by_all(store).take(RECORDS_PER_STEP).collect();
        for id in synced {
            if store.stage_short_retention(id) {
                step.staged.push(id);
            }
        }

        let due = unstaged_by_retention_end(store).take_while(|(end, _)| *end <= uptime).map(|(_, id)| id);
        let mut due: Vec<Id> = due.take(RECORDS_PER_STEP).collect();
        due.retain(|id| store.stage_expiry(*id));
        if !due.is_empty() {
            cx.event(Event::Expired { records: due.len() });
        }
        step.staged.extend(due);
        step
    }

    /// Returns the tombstones that all members have synced since their arrival,
    /// except those with a staged change.
    fn tombstones_synced_by_all<'a>(&'a self, store: &'a Store) -> impl Iterator<Item = Id> + 'a {
        let synced = store.deadlines().unsynced().take_while(|(since, _)| *since < self.all_synced);
        synced.map(|(_, id)| id).filter(|id| store.staged(id).is_none())
    }
}

/// Expired records and tombstones without a staged change, by the end of their retention.
fn unstaged_by_retention_end(store: &Store) -> impl Iterator<Item = (Uptime, Id)> + '_ {
    store.deadlines().by_retention_end().filter(|(_, id)| store.can_change(id))
}
