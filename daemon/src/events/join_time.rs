//! Recognises the writes from before this member joined, which it neither records nor logs.
//!
//! A newcomer may catch up from a peer's log, which has values that were deleted long ago. Their timestamps
//! show that only if the clocks are right, so all that arrives by the first sync counts as older too.

use chinwag_base::WallTime;
use chinwag_crdt::Change;
use chinwag_gossip::{Gossip, Path};

#[derive(Debug, Default)]
pub(crate) struct JoinTime {
    at: WallTime,
    awaits_first_sync: bool,
}

impl JoinTime {
    pub(crate) fn new(at: WallTime, has_just_joined: bool) -> Self {
        JoinTime { at, awaits_first_sync: has_just_joined }
    }

    pub(crate) fn check_first_sync(&mut self, gossip: &Gossip) {
        self.awaits_first_sync = self.awaits_first_sync && !gossip.peers().any(|peer| peer.in_sync);
    }

    pub(crate) fn is_after(&self, change: &Change, path: Path) -> bool {
        let is_fetched = matches!(path, Path::Synced { .. } | Path::Transferred { .. });
        is_fetched && (self.awaits_first_sync || change.hlc.is_some_and(|hlc| hlc.wall() < self.at))
    }
}
