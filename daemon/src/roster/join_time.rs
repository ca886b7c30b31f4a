//! Recognises the writes from before this member joined, which it neither records nor logs.
//!
//! A newcomer may catch up from a peer's log, which has values that were deleted long ago. All that arrives
//! by its first sync counts as older, and a member's writes after a sync with that member are newer. Only the
//! others are judged by their timestamps, because a clock may be wrong.

use chinwag_base::{NodeId, WallTime};
use chinwag_crdt::Change;
use chinwag_gossip::{Gossip, Path};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct JoinTime {
    at: WallTime,
    awaits_first_sync: bool,
    /// A copy, because [`Gossip`] knows of a sync before the events of its writes are handled.
    synced: BTreeSet<NodeId>,
}

impl JoinTime {
    pub(crate) fn new(at: WallTime, has_just_joined: bool) -> Self {
        JoinTime { at, awaits_first_sync: has_just_joined, synced: BTreeSet::new() }
    }

    /// Call this after the pending events.
    pub(crate) fn track_syncs(&mut self, gossip: &Gossip) {
        if self.synced != *gossip.synced_members() {
            self.synced.clone_from(gossip.synced_members());
            self.awaits_first_sync = false;
        }
    }

    pub(crate) fn is_after(&self, change: &Change, path: Path) -> bool {
        let is_fetched = matches!(path, Path::Synced { .. } | Path::Transferred { .. });
        let is_writer_synced = change.dot.is_some_and(|dot| self.synced.contains(&dot.replica.node));
        let looks_older = change.hlc.is_some_and(|hlc| hlc.wall() < self.at);
        is_fetched && (self.awaits_first_sync || looks_older && !is_writer_synced)
    }
}
