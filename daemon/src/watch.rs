//! The changes that watching clients receive, and the latest writes that `top` and the web page list.
//!
//! The driver passes each event of the node to a [`WatchFeed`], and publishes the resulting changes on the
//! event bus. `changes` converts a change of the replica, and `latest` follows the newest writes until all
//! members have them.

mod changes;
mod latest;

use crate::roster::Names;
use crate::roster::join_time::JoinTime;
use chinwag_api::{Change, Writes};
use chinwag_base::{ReservedPrefix, WallTime};
use chinwag_crdt::Replica;
use chinwag_gossip::{Event, Gossip};
use latest::LatestWrites;

#[derive(Debug, Default)]
pub(crate) struct WatchFeed {
    latest: LatestWrites,
}

impl WatchFeed {
    /// The changes that readers see after an event of the node.
    pub(crate) fn on_event(
        &mut self,
        at: WallTime,
        event: &chinwag_node::Event,
        replica: &Replica,
        names: &Names,
        join_time: &JoinTime,
    ) -> Vec<Change> {
        let chinwag_node::Event::Gossip(event) = event else { return Vec::new() };
        if let Event::VisibilityChanged { changes, .. } = event {
            return changes::of_leases(at, changes, replica, names);
        }
        let Event::Applied { change, path, age_ms } = event else { return Vec::new() };
        let changes = changes::of_applied(at, change, *path, *age_ms, replica, names);

        // The latest writes are those of users, so the daemon's own keys are left out.
        if let Some(dot) = change.dot
            && ReservedPrefix::of(change.key.as_str()).is_none()
            && !join_time.is_after(change, *path)
        {
            // A change without a writer is not this write's own effect.
            let written = changes.iter().filter(|seen| !seen.origin.is_empty());
            written.for_each(|seen| self.latest.push(dot, seen, change));
        }
        changes
    }

    /// Records which of the latest writes have reached all members.
    pub(crate) fn track_replication(&mut self, now: impl Fn() -> WallTime, gossip: &Gossip) {
        self.latest.track_replication(now, gossip);
    }

    /// Records how far each of the latest writes has spread. Call this once a second.
    pub(crate) fn sample(&mut self, now: WallTime, gossip: &Gossip) {
        self.latest.sample(now, gossip);
    }

    /// The latest writes, and which members have them.
    pub(crate) fn latest(&self, limit: usize, gossip: &Gossip, names: &Names) -> Writes {
        self.latest.list(limit, gossip, names)
    }
}
