//! The rows of a store, indexed by the times at which they are hidden (as expired) or deleted.
//!
//! For example, a record with a ttl is first in `visible`. When the wall clock passes its expiry, it moves to
//! `hidden` and `retained`. It is deleted at the end of its *retention*, which is the same ttl measured in
//! this node's uptime. `owner/expiry.rs` has the rules, also for *tombstones*, the remains of deleted cells.

use crate::distance::Id;
use crate::index_entry::IndexEntry;
use chinwag_base::limits::TOMBSTONE_TTL_MS;
use chinwag_base::{Uptime, WallTime};
use std::collections::BTreeSet;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::owner) struct Deadlines {
    /// Visible rows, by expiry.
    visible: BTreeSet<(WallTime, Id)>,
    /// Rows that are hidden as expired, by expiry.
    hidden: BTreeSet<(WallTime, Id)>,
    /// Hidden rows and tombstones, by the end of their retention.
    retained: BTreeSet<(Uptime, Id)>,
    /// Tombstones that wait for members to be in sync, by arrival.
    unsynced: BTreeSet<(Uptime, Id)>,
}

impl Deadlines {
    pub(super) fn insert(&mut self, id: Id, entry: &IndexEntry, is_hidden: bool) {
        self.update(id, entry, is_hidden, true);
    }

    pub(super) fn remove(&mut self, id: Id, entry: &IndexEntry, is_hidden: bool) {
        self.update(id, entry, is_hidden, false);
    }

    fn update(&mut self, id: Id, entry: &IndexEntry, is_hidden: bool, is_present: bool) {
        fn set<T: Ord>(index: &mut BTreeSet<T>, entry: T, is_present: bool) {
            if is_present {
                index.insert(entry);
            } else {
                index.remove(&entry);
            }
        }
        if let Some(expires) = entry.expiry() {
            let by_expiry = if is_hidden { &mut self.hidden } else { &mut self.visible };
            set(by_expiry, (expires, id), is_present);
        }
        if is_hidden || entry.is_tombstone() {
            set(&mut self.retained, (entry.retention.end(), id), is_present);
        }
        // A tombstone's ttl is shortened once all members have been in sync, so a long one shows that it
        // still waits.
        if entry.is_tombstone() && entry.retention.ttl_ms > TOMBSTONE_TTL_MS {
            set(&mut self.unsynced, (entry.retention.since, id), is_present);
        }
    }

    /// Rows to hide at `now`, and rows to show again because the clock was set back.
    pub(in crate::owner) fn to_toggle(&self, now: WallTime) -> impl Iterator<Item = Id> + '_ {
        let hide = self.visible.iter().take_while(move |(expires, _)| *expires <= now);
        let show = self.hidden.iter().rev().take_while(move |(expires, _)| *expires > now);
        show.chain(hide).map(|(_, id)| *id)
    }

    /// The earliest expiry of a visible row.
    pub(in crate::owner) fn next_expiry(&self) -> Option<WallTime> {
        self.visible.first().map(|(expires, _)| *expires)
    }

    /// Hidden rows and tombstones with the end of their retention, the earliest first.
    pub(in crate::owner) fn by_retention_end(&self) -> impl Iterator<Item = (Uptime, Id)> + '_ {
        self.retained.iter().copied()
    }

    /// Tombstones that wait for all members to be in sync, with their arrival, the oldest first.
    pub(in crate::owner) fn unsynced(&self) -> impl Iterator<Item = (Uptime, Id)> + '_ {
        self.unsynced.iter().copied()
    }
}
