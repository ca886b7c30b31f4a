//! Members that are no longer in the view, and what is still known of them.
//!
//! A member that has been down for the retention time leaves the view but stays in the address book and is still
//! dialled, rarely, so a laptop that was away for weeks rejoins by itself. If its death was verified, it is a *ghost*
//! at that incarnation: relayed records of it are ignored. When the member itself connects, it is sent the verdict and
//! refutes it. For a member that left, only the goodbye is kept, to reject older news.

use crate::record::Record;
use crate::rumour::Known;
use crate::version::{State, Version};
use chinwag_base::{Moment, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug)]
struct Absence {
    version: Version,
    since: Moment,
    /// Its record, to dial it; `None` if it left or was forgotten.
    record: Option<Arc<Record>>,
}

/// All members that are away. [`crate::view::View::drop_longest_away`] keeps the bound.
#[derive(Debug, Default)]
pub(crate) struct Away {
    absences: BTreeMap<NodeId, Absence>,
}

impl Away {
    pub(crate) fn len(&self) -> usize {
        self.absences.len()
    }

    /// Adds a member that was removed from the view.
    pub(crate) fn insert(&mut self, now: Moment, version: Version, record: Arc<Record>) {
        let id = record.id();
        let record = (version.state != State::Stopped).then_some(record);
        self.absences.insert(id, Absence { version, since: now, record });
    }

    /// Marks a member as gone and not to be dialled; news at or below `version` no longer brings it back.
    pub(crate) fn forget(&mut self, now: Moment, id: NodeId, version: Version) {
        self.absences.insert(id, Absence { version, since: now, record: None });
    }

    /// Removes a member that is back in the view.
    pub(crate) fn remove(&mut self, id: &NodeId) {
        self.absences.remove(id);
    }

    /// What is known of a member outside the view.
    pub(crate) fn known(&self, id: &NodeId) -> Known {
        self.absences.get(id).map_or(Known::Never, |absence| Known::Away(absence.version))
    }

    /// The verdict that this member should refute.
    pub(crate) fn verdict(&self, id: &NodeId) -> Option<Version> {
        self.absences.get(id).map(|absence| absence.version).filter(|version| version.state == State::Down)
    }

    /// The record of a member that is expected back.
    pub(crate) fn record(&self, id: &NodeId) -> Option<&Arc<Record>> {
        self.absences.get(id)?.record.as_ref()
    }

    /// The records of all members that are expected back.
    pub(crate) fn records(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.absences.values().filter_map(|absence| absence.record.as_ref())
    }

    /// Drops goodbyes older than `retention`.
    pub(crate) fn expire(&mut self, now: Moment, retention: Duration) {
        self.absences.retain(|_, absence| absence.record.is_some() || now.since(absence.since) < retention);
    }

    pub(crate) fn pop_longest(&mut self) -> Option<NodeId> {
        let id = self.absences.iter().min_by_key(|(id, absence)| (absence.since, **id)).map(|(id, _)| *id)?;
        self.absences.remove(&id);
        Some(id)
    }
}
