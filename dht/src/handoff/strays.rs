//! Strays: records that this node holds but doesn't own, kept until every owner has them.

use super::{DROP_EVERY, Stray};
use crate::Dht;
use crate::distance::Id;
use crate::event::Event;
use chinwag_base::limits::SCAN_RECORDS_MAX;
use chinwag_base::{Digest, NodeId};
use std::time::Duration;

/// How long a record is kept that all its owners have.
const LINGER: Duration = Duration::from_secs(30);

impl Dht {
    pub(super) fn held_by(&mut self, id: Id, digest: Digest, owner: NodeId) {
        // The record may have changed since, and the owner then has the old version.
        if !self.hand_off.strays.contains_key(&id) || self.store.digest(&id) != Some(digest) {
            return;
        }
        let owners = self.owners(&id);
        let now = self.now;
        if let Some(stray) = self.hand_off.strays.get_mut(&id).filter(|_| owners.contains(&owner)) {
            stray.held_by.insert(owner);
            if owners.iter().all(|owner| stray.held_by.contains(owner)) {
                stray.complete = Some(now);
            }
        }
    }

    /// Deletes strays that every owner has had for a while.
    pub(super) fn drop_strays(&mut self) {
        // Before the recount, a stray may be a record that this node owns again. A departure may be cancelled.
        if self.hand_off.drop_at > self.now || !self.hand_off.is_counted() || self.is_leaving {
            return;
        }
        self.hand_off.drop_at = self.now + DROP_EVERY;
        let is_over = |stray: &Stray| stray.complete.is_some_and(|at| at + LINGER <= self.now);
        let ready = self.hand_off.strays.iter().filter(|(_, stray)| is_over(stray));
        let ready: Vec<Id> = ready.map(|(id, _)| *id).take(SCAN_RECORDS_MAX).collect();
        let records = ready.into_iter().filter(|id| self.stage_drop(*id)).count();
        if records > 0 {
            self.event(Event::Dropped { records });
        }
    }
}
