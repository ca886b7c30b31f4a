//! Strays: records that this node holds but doesn't own, kept until every owner has them.
//!
//! The *owners* of a record are the members whose ids are nearest to it. For example, a new member is nearer
//! than ada, and takes her place. Her copy is now a stray. The [handoff](super) offers it to all owners, and
//! this file counts their confirmations. ada deletes it [`GRACE_PERIOD`] after the last one.

use crate::distance::Id;
use crate::members::Members;
use crate::owner::Store;
use crate::record::RecordKind;
use chinwag_base::limits::SCAN_RECORDS_MAX;
use chinwag_base::{Digest, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time that a stray is kept after all its owners have confirmed it.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// Minimum interval of the search for strays to delete.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct Stray {
    kind: RecordKind,
    /// The owners that have confirmed storing the stray's current version.
    confirmed_by: BTreeSet<NodeId>,
    /// When the last owner confirmed the stray.
    completed_at: Option<Moment>,
    /// Whether all owners that could take the stray had confirmed it at the last confirmation.
    is_handed_off: bool,
}

impl Stray {
    /// The owners that haven't confirmed the stray, except for those that are offline,
    /// or full if it is a blob.
    fn awaited_owners(&self, id: &Id, members: &Members) -> Vec<NodeId> {
        let can_take = |owner: &NodeId| {
            members.can_own(owner) && (self.kind == RecordKind::Cell || !members.is_full(owner))
        };
        let mut owners = members.owners(id, self.kind);
        owners.retain(|owner| !self.confirmed_by.contains(owner) && can_take(owner));
        owners
    }
}

#[derive(Debug, Default)]
pub(super) struct Strays {
    strays: BTreeMap<Id, Stray>,
    check_at: Moment,
}

impl Strays {
    pub(super) fn is_empty(&self) -> bool {
        self.strays.is_empty()
    }

    /// The owners to which the first strays are offered again at a regular comparison.
    /// A blob may wait for days for a full or offline owner, so its other owners are left alone.
    pub(super) fn owners_to_retry(&self, members: &Members) -> impl Iterator<Item = NodeId> {
        self.strays.iter().take(SCAN_RECORDS_MAX).flat_map(move |(id, stray)| match stray.kind {
            RecordKind::Cell => members.owners(id, stray.kind),
            RecordKind::Blob => stray.awaited_owners(id, members),
        })
    }

    /// Number of strays that some owner could take and hasn't confirmed.
    pub(super) fn count_not_confirmed_by_all_owners(&self) -> usize {
        self.strays.values().filter(|stray| !stray.is_handed_off).count()
    }

    pub(super) fn count_confirmed_by_no_owner(&self) -> usize {
        self.strays.values().filter(|stray| stray.confirmed_by.is_empty()).count()
    }

    /// Adds a stray, or forgets the confirmations of a known stray.
    pub(super) fn reset(&mut self, id: Id, kind: RecordKind) {
        self.strays.insert(
            id,
            Stray { kind, confirmed_by: BTreeSet::new(), completed_at: None, is_handed_off: false },
        );
    }

    pub(super) fn remove(&mut self, id: &Id) {
        self.strays.remove(id);
    }

    pub(super) fn clear(&mut self) {
        self.strays.clear();
    }

    /// Whether `holder` must read a blob back before its copy counts: this node's copy may be the last good
    /// one, and is about to be deleted. Blobs that wait for an offline owner aren't read, because each change
    /// of the members would repeat that.
    pub(super) fn needs_verification(&self, members: &Members, id: &Id, holder: NodeId) -> bool {
        let Some(stray) = self.strays.get(id) else { return false };
        if stray.kind != RecordKind::Blob || stray.confirmed_by.contains(&holder) {
            return false;
        }
        members.is_leaving() || members.owners(id, stray.kind).iter().all(|owner| members.can_own(owner))
    }

    /// Records that `holder` has the version of a record with this digest.
    pub(super) fn confirm(
        &mut self,
        now: Moment,
        members: &Members,
        store: &Store,
        id: Id,
        digest: Digest,
        holder: NodeId,
    ) {
        let Some(stray) = self.strays.get_mut(&id) else { return };
        // If the record has changed since it was offered, the holder has the old version.
        if store.digest(&id) != Some(digest) {
            return;
        }
        let owners = members.owners(&id, stray.kind);
        if owners.contains(&holder) {
            stray.confirmed_by.insert(holder);
            stray.is_handed_off = stray.awaited_owners(&id, members).is_empty();
            if owners.iter().all(|owner| stray.confirmed_by.contains(owner)) {
                stray.completed_at = Some(now);
            }
        }
    }

    /// The strays whose grace period is over; none if the last check was recent.
    pub(super) fn deletable_ids(&mut self, now: Moment) -> Vec<Id> {
        if self.check_at > now {
            return Vec::new();
        }
        self.check_at = now + CHECK_INTERVAL;
        let is_over = |stray: &Stray| stray.completed_at.is_some_and(|at| at + GRACE_PERIOD <= now);
        self.strays
            .iter()
            .filter(|(_, stray)| is_over(stray))
            .map(|(id, _)| *id)
            .take(SCAN_RECORDS_MAX)
            .collect()
    }
}
