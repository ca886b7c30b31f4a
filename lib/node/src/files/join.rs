//! Selects the versions of files that were removed before this member joined.
//!
//! For example, ada removes `tax.txt`, and then invites a guest. The guest replicates the removed version and
//! may own its chunks, like any member. But its clients must not list, fetch or restore it.
//!
//! 1. A version that is removed already when the new member first has the keys was removed before the join.
//! 2. A member that was online then had sent its writes, so its other removals came after the join.
//! 3. So did the new member's own removals.
//! 4. Any other member may deliver a removal that it made before the join, while it was cut off. Only the
//!    timestamp can show that, so only this rule depends on clocks.

use super::version::{PREFIX, StoredVersion};
use crate::Node;
use chinwag_base::{BlobHash, NodeId, WallTime};
use chinwag_crdt::{Dot, Replica};
use chinwag_dht::Pins;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What a new member knew when it first had the overlay's keys. The default is for a member without this
/// record, which judges all removals of other members by their timestamps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstSync {
    /// The pins of the removed versions.
    removed: BTreeSet<Dot>,
    online: BTreeSet<NodeId>,
}

impl FirstSync {
    pub fn of(node: &Node) -> Self {
        let membership = node.membership();
        let members = membership.records().map(|record| record.id());
        let online = members.filter(|member| membership.is_alive(member)).collect();
        let removed = StoredVersion::all(node.gossip().replica(), PREFIX).filter(StoredVersion::is_removed);
        FirstSync { removed: removed.map(|version| version.into_file().pin).collect(), online }
    }

    /// The versions in `replica` that were removed before the join, which was at `joined_at` by the local
    /// clock.
    pub fn hidden_versions(&self, replica: &Replica, joined_at: WallTime) -> HiddenVersions {
        let me = replica.me().node;
        let mut hidden = HiddenVersions::default();
        for version in StoredVersion::all(replica, PREFIX) {
            let write = version.last_write();
            let is_late = !self.online.contains(&write.writer) && write.hlc.wall() < joined_at;
            let is_older = write.writer != me && (self.removed.contains(&write.file.pin) || is_late);
            if write.is_removal && is_older {
                hidden.pins.insert(write.file.pin);
                hidden.hashes.insert(write.file.hash);
                hidden.last_removal = hidden.last_removal.max(Some(write.hlc.wall()));
            } else {
                hidden.other_pins.insert(write.file.pin);
                hidden.other_hashes.insert(write.file.hash);
            }
        }
        hidden
    }
}

/// The versions that a member keeps from its clients. Content that another version has too is not hidden.
#[derive(Debug, Default)]
pub struct HiddenVersions {
    pins: BTreeSet<Dot>,
    hashes: BTreeSet<BlobHash>,
    other_pins: BTreeSet<Dot>,
    other_hashes: BTreeSet<BlobHash>,
    last_removal: Option<WallTime>,
}

impl HiddenVersions {
    /// The latest removal of a hidden version, by its writer's clock.
    pub fn last_removal(&self) -> Option<WallTime> {
        self.last_removal
    }

    pub fn has_version(&self, pin: Dot) -> bool {
        self.pins.contains(&pin)
    }

    /// Whether only hidden versions have this blob. `pins` are those of the local copy, if there is one.
    pub fn has_blob(&self, hash: BlobHash, pins: &Pins) -> bool {
        let is_hidden = self.hashes.contains(&hash) || pins.iter().any(|pin| self.has_version(pin));
        let is_shared =
            self.other_hashes.contains(&hash) || pins.iter().any(|pin| self.other_pins.contains(&pin));
        is_hidden && !is_shared
    }
}
