//! What a node keeps on disk about its overlay: the members' signed records and the roll.
//!
//! Both are security state. Without the records a node counts too few members, and without the roll it admits evicted nodes.
//! The driver stores them as one snapshot, which replaces the previous one atomically. Snapshots are rate-limited, so a member
//! that changes its record in a loop can't cause a disk write each time.

use crate::io::Output;
use crate::membership::Membership;
use crate::timers::Task;
use crate::view::record::Record;
use chinwag_base::{Moment, Notice};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Minimum time between two snapshots if the set of members has changed.
const URGENT_SPACING: Duration = Duration::from_millis(50);
/// Minimum time between two snapshots if only a member's record has changed.
const SPACING: Duration = Duration::from_secs(1);
/// Time between two snapshots that only add to the time for which members have been offline.
const OFFLINE_TIME_SPACING: Duration = Duration::from_secs(6 * 3_600);

/// A snapshot of the members and the roll. The default is that of a node that has stored nothing.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct StoredMembers {
    /// The other members, and the former ones. The roll and the wall clock decide which are which.
    pub members: Vec<StoredMember>,
    /// The notices of the roll.
    pub notices: Vec<Arc<Notice>>,
    /// Whether members may be missing, because no peer has sent its list yet.
    pub is_partial: bool,
}

/// One member of a [`StoredMembers`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredMember {
    /// Its newest record.
    pub record: Arc<Record>,
    /// As [`Member::offline_for`](crate::Member::offline_for); zero if it was online.
    pub offline_for: Duration,
}

/// The snapshots that were given to the driver.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    /// The serial number of the last one; the first has 1.
    serial: u64,
    /// When the last one was taken.
    taken: Option<Moment>,
    /// The serial number of the last durable one.
    durable: u64,
}

impl Membership {
    /// Whether the last snapshot is durable. It has every notice of the roll, since those are stored without delay.
    pub fn is_stored(&self) -> bool {
        self.snapshots.durable == self.snapshots.serial
    }

    /// Takes a snapshot now. Returns its serial number.
    pub(crate) fn store(&mut self, now: Moment) -> u64 {
        let others = self.view.iter().filter(|(id, _)| **id != self.me.id());
        let members = others
            .map(|(_, entry)| (&entry.record, entry.offline_for(now).unwrap_or_default()))
            .chain(self.view.former().map(|record| (record, Duration::ZERO)))
            .map(|(record, offline_for)| StoredMember { record: record.clone(), offline_for });
        let members = Arc::new(StoredMembers {
            members: members.collect(),
            notices: self.roll().notices().chain(self.leaves.unstored()).cloned().collect(),
            is_partial: !self.knows_all_members(),
        });
        self.snapshots.serial += 1;
        self.snapshots.taken = Some(now);
        self.agenda.remove(&Task::Store);
        self.emit(Output::Store { serial: self.snapshots.serial, members });
        self.snapshots.serial
    }

    /// Schedules a snapshot, because the set of members has changed.
    pub(crate) fn store_soon(&mut self, now: Moment) {
        self.schedule_store(now, URGENT_SPACING);
    }

    /// Schedules a snapshot, because a member's record has changed.
    pub(crate) fn store_later(&mut self, now: Moment) {
        self.schedule_store(now, SPACING);
    }

    /// Schedules a snapshot if members are offline, so that a crash loses little of their time.
    pub(crate) fn store_offline_time(&mut self, now: Moment) {
        if self.view.len() > self.view.present_count() {
            self.schedule_store(now, OFFLINE_TIME_SPACING);
        }
    }

    /// Takes the scheduled snapshot, because the process is about to exit.
    pub(crate) fn store_before_exit(&mut self, now: Moment) {
        if self.agenda.get(&Task::Store).is_some() {
            self.store(now);
        }
    }

    pub(crate) fn on_stored(&mut self, now: Moment, serial: u64) {
        self.snapshots.durable = self.snapshots.durable.max(serial);
        self.accept_stored_leaves(now, serial);
    }

    fn schedule_store(&mut self, now: Moment, spacing: Duration) {
        let due = self.snapshots.taken.map_or(now, |taken| (taken + spacing).max(now));
        self.agenda.set_earlier(Task::Store, due);
    }
}
