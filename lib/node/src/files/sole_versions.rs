//! Finds the removed versions that no remaining member can restore after this one has left.
//!
//! For example, ada overwrites `thesis.txt`, and then dan joins to replace her laptop. dan has the old
//! version's chunks, but hides it from his clients ([`super::join`]). So ada's leave would end the undo.
//!
//! The members that could restore a version may be asleep, so they aren't asked. Instead each member's record
//! has the tag [`JOINED`](tag::JOINED): a time from which on it hides no removal. A member raises that time
//! above each removal that it hides, so a wrong clock can only make it promise too little.

use super::version::{PREFIX, StoredVersion};
use super::{FileVersion, HiddenVersions};
use crate::Node;
use chinwag_base::{NodeId, Tags, WallTime, tag};
use chinwag_crdt::{KeyContent, Replica};
use std::collections::{BTreeMap, BTreeSet};

/// The time in the tag [`JOINED`](tag::JOINED). A member that has not run since its upgrade has none.
pub fn joined_in(tags: &Tags) -> Option<WallTime> {
    tags.get(tag::JOINED)?.parse().ok().map(WallTime::from_unix_ms)
}

/// The other members, except those that are known to be leaving too.
#[derive(Debug)]
pub struct RemainingMembers {
    joined: BTreeMap<NodeId, Option<WallTime>>,
}

impl RemainingMembers {
    pub fn of(node: &Node) -> Self {
        let membership = node.membership();
        let stays = |id: NodeId| id != membership.me() && membership.is_leaving_too(&id) != Some(true);
        let records = membership.records().filter(|record| stays(record.id()));
        let joined = records.map(|record| (record.id(), joined_in(&record.statement().tags)));
        RemainingMembers { joined: joined.collect() }
    }

    /// When the first of them joined. `None` if there is none, or if the time of one is unknown.
    pub fn first_join(&self) -> Option<WallTime> {
        self.joined.values().copied().min().flatten()
    }

    /// The removed versions that this member can restore, and whose content none of them is known to show:
    /// neither as a removed version nor as a file. They are sorted by name, the latest removal first.
    pub fn sole_versions(&self, replica: &Replica, hidden_here: &HiddenVersions) -> Vec<FileVersion> {
        let first_known_join = self.joined.values().flatten().min();
        let is_shown_by_others = |version: &StoredVersion| {
            !version.is_removed()
                || self.joined.contains_key(&version.last_write().writer)
                || first_known_join.is_some_and(|joined| *joined <= first_removal(replica, version))
        };
        let (shown, mut sole): (Vec<_>, Vec<_>) =
            StoredVersion::shown(replica, PREFIX).partition(is_shown_by_others);
        let shown_hashes = BTreeSet::from_iter(shown.iter().map(StoredVersion::hash));

        sole.sort_by(StoredVersion::cmp_for_listing);
        let mut sole = Vec::from_iter(sole.into_iter().map(StoredVersion::into_file));
        sole.retain(|file| !shown_hashes.contains(&file.hash) && !hidden_here.has_version(file.pin));
        sole
    }
}

/// Two members may have removed a version concurrently, and a newcomer hides it if it has seen either.
fn first_removal(replica: &Replica, version: &StoredVersion) -> WallTime {
    let Some(KeyContent::Register { siblings, .. }) = replica.get(version.key()) else {
        return version.last_write().hlc.wall();
    };
    siblings.iter().map(|sibling| sibling.hlc.wall()).min().unwrap_or_default()
}
