//! Snapshots of the view for the disk: the members' signed records and the access list.
//!
//! Both are security state. Without the records a node counts too few members, and without the access list it
//! admits evicted nodes. Each snapshot replaces the previous one atomically. Snapshots are rate-limited, so a
//! member that changes its record in a loop can't cause a disk write each time.
//!
//! For example, bob joins. A timer soon takes snapshot 7, which leaves this crate as [`Output::Store`]. When
//! [`Input::Stored`](crate::Input::Stored) returns that serial number, the snapshot is *durable*. From then
//! on bob can get a *receipt*: this node's confirmation that it will still know him after a crash. While
//! a crowd overloads this node, the timer waits for up to half a minute, unless a peer asks for a receipt.

use crate::context::Context;
use crate::io::Output;
use crate::message::Message;
use crate::timers::Timer;
use crate::view::View;
use crate::view::stored::{StoredMember, StoredMembers};
use chinwag_base::{AccessChange, Lane, Moment, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Minimum time between two snapshots if the set of members has changed, for each member of the last
/// snapshot. During a large join the snapshots thus become rarer as they grow, up to
/// [`RECORD_CHANGE_INTERVAL`].
const MEMBER_SET_CHANGE_INTERVAL_PER_MEMBER: Duration = Duration::from_millis(25);
/// Minimum time between two snapshots if only a member's record has changed.
const RECORD_CHANGE_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two snapshots that only add to the time for which members have been offline.
const OFFLINE_TIME_INTERVAL: Duration = Duration::from_secs(6 * 3_600);

/// Schedules snapshots, and tracks which of them are durable.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    /// The serial number of the last snapshot; the first has 1.
    serial: u64,
    last_taken: Option<Moment>,
    /// The number of members in the last snapshot, including this node.
    members: u32,
    /// The members that the last snapshot may lack.
    added: BTreeSet<NodeId>,
    /// Whether one of those members waits for its receipt.
    is_awaited: bool,
    /// The serial number of the last durable snapshot.
    durable: u64,
    own_leave: Option<Arc<AccessChange>>,
}

impl Snapshots {
    /// Takes a snapshot now. It includes `leaves`, which enter the access list only once they are durable.
    pub(crate) fn store(
        &mut self,
        cx: &mut Context,
        view: &View,
        leaves: impl Iterator<Item = Arc<AccessChange>>,
    ) {
        let mut members = Vec::new();
        for (id, entry) in view.iter() {
            if *id != cx.me() {
                let offline_for = entry.offline_for(cx.now()).unwrap_or_default();
                members.push(StoredMember { record: entry.record().clone(), offline_for });
            }
        }
        for record in view.former_records() {
            members.push(StoredMember { record: record.clone(), offline_for: Duration::ZERO });
        }
        let members = Arc::new(StoredMembers {
            members,
            access_changes: view.access().list().changes().cloned().chain(leaves).collect(),
            is_partial: view.is_partial(),
            own_leave: self.own_leave.clone(),
        });

        self.serial += 1;
        self.members = view.len() as u32;
        self.added.clear();
        self.is_awaited = false;
        self.last_taken = Some(cx.now());
        cx.cancel_timer(Timer::Snapshot);
        cx.output(Output::Store { serial: self.serial, members });
    }

    /// Takes the scheduled snapshot now.
    pub(crate) fn flush(
        &mut self,
        cx: &mut Context,
        view: &View,
        leaves: impl Iterator<Item = Arc<AccessChange>>,
    ) {
        if cx.is_timer_set(Timer::Snapshot) {
            self.store(cx, view, leaves);
        }
    }

    /// Adds this node's own leave to all later snapshots.
    pub(crate) fn set_own_leave(&mut self, leave: Arc<AccessChange>) {
        self.own_leave = Some(leave);
    }

    /// Schedules a snapshot after a change of the view. A change of the set of members is urgent.
    pub(crate) fn on_changed(&self, cx: &mut Context, is_urgent: bool) {
        let urgent = (MEMBER_SET_CHANGE_INTERVAL_PER_MEMBER * self.members).min(RECORD_CHANGE_INTERVAL);
        self.schedule(cx, if is_urgent { urgent } else { RECORD_CHANGE_INTERVAL });
    }

    pub(crate) fn on_added(&mut self, cx: &mut Context, id: NodeId) {
        self.added.insert(id);
        self.on_changed(cx, true);
    }

    /// Sends a receipt if the disk has the peer and the whole access list, whose changes are stored at once.
    pub(crate) fn on_receipt_request(&mut self, cx: &mut Context, view: &View, from: NodeId) {
        self.is_awaited |= self.added.contains(&from);
        if self.is_durable() && view.contains(&from) && !self.added.contains(&from) {
            cx.send(from, Lane::Gossip, Message::Receipt(view.access().digest()));
        }
    }

    /// Schedules a snapshot if members are offline, so that a crash loses little of their offline time.
    pub(crate) fn schedule_offline_time(&self, cx: &mut Context, view: &View) {
        if view.len() > view.online_count() {
            self.schedule(cx, OFFLINE_TIME_INTERVAL);
        }
    }

    fn schedule(&self, cx: &mut Context, interval: Duration) {
        let due = match self.last_taken {
            Some(taken) => taken + interval,
            None => cx.now(),
        };
        cx.set_timer_earlier(Timer::Snapshot, due);
    }

    pub(crate) fn on_stored(&mut self, serial: u64) {
        self.durable = self.durable.max(serial);
    }

    pub(crate) fn next_serial(&self) -> u64 {
        self.serial + 1
    }

    /// Whether a new member has asked for a receipt that needs the next snapshot.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_awaited
    }

    /// Whether the last snapshot is durable.
    pub(crate) fn is_durable(&self) -> bool {
        self.durable == self.serial
    }
}
