//! Ends the uploads whose process is gone, so that an interrupted put doesn't keep its blobs for good.
//!
//! A node ends the uploads of its own earlier processes. Those of a removed member are ended by the online
//! member with the lowest id. No timeout ends an upload: its writer may be slow, or behind a partition.
//!
//! An upload that is unfinished here may have finished: this node may be restored from a backup, or the
//! removed member's last write may have reached only a member that is offline now. So the upload is ended
//! only after *every* member has been in sync with this node. The members needn't be online at the same time.
//! They also tell it of the members that have joined since a backup. A node without other members can't learn
//! of those, so it ends no upload. Nor does a node end one that began before its disk was damaged: it may
//! have lost the only copy of the last write.

use super::upload::abort;
use chinwag_base::{Core, Key, Moment, NodeId, RequestId};
use chinwag_crdt::Dot;
use chinwag_gossip::{Gossip, Wait};
use chinwag_membership::Membership;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The request id of the writes that end abandoned uploads. No client waits for their replies.
pub(crate) const ABORT_REQUEST: RequestId = RequestId(u64::MAX);

/// Time for which a member must be connected before its state counts. By then it has learned of the writer's
/// removal, and the writer's last entries no longer wait for its disk.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// Maximum number of members dialled in one run. In a large overlay, most members aren't connected.
const DIALS_MAX: usize = 4;
/// Maximum number of uploads ended in one run.
const ABORTS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct AbandonedUploads {
    /// The pins of the uploads that `members` refers to.
    pins: BTreeSet<Dot>,
    members: BTreeMap<NodeId, SyncProgress>,
}

/// Whether a member is known not to have the write that finishes one of the uploads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SyncProgress {
    Unconnected,
    /// An exchange that begins after `counts_from` must show the same state.
    Connected {
        counts_from: Moment,
    },
    InSync,
}

impl AbandonedUploads {
    /// Ends those of the unfinished `uploads` that are certainly abandoned, if that is this node's task.
    pub(super) fn run(
        &mut self,
        now: Moment,
        uploads: &BTreeMap<Dot, Key>,
        membership: &mut Membership,
        gossip: &mut Gossip,
    ) {
        let me = gossip.replica().me();
        let is_ours = |pin: &Dot| match pin.replica.node {
            writer if writer == me.node => pin.replica != me,
            writer => {
                !membership.is_member(&writer)
                    && membership.access_list().removal(&writer).is_some()
                    && lowest_online_member(now, membership) == Some(me.node)
            }
        };
        let may_be_finished = |pin: &Dot| gossip.replica().loss().follows(*pin);
        let pins: BTreeSet<Dot> =
            uploads.keys().copied().filter(|pin| is_ours(pin) && !may_be_finished(pin)).collect();
        // A member that is gone may have passed the write to one that was in sync before.
        if !pins.is_subset(&self.pins) || self.members.keys().any(|member| !membership.is_member(member)) {
            self.members.clear();
        }
        self.pins = pins;
        let knows_others = membership.knows_all_members() && membership.records().nth(1).is_some();
        if self.pins.is_empty() || !knows_others || !self.sync_all(now, membership, gossip) {
            return;
        }
        // One batch for each upload, so that one that has just turned out to be finished doesn't block the
        // others.
        for key in self.pins.iter().filter_map(|pin| uploads.get(pin)).take(ABORTS_MAX) {
            let request = ABORT_REQUEST;
            let ops = vec![abort(key.clone())];
            gossip.handle(
                now,
                chinwag_gossip::Input::Write { request, ops, wait: Wait::Local, wait_until: None },
            );
        }
    }

    /// Advances each member's progress. Returns whether all members have been in sync.
    fn sync_all(&mut self, now: Moment, membership: &mut Membership, gossip: &mut Gossip) -> bool {
        let me = membership.me();
        let mut needs_exchange = false;
        for member in membership.records().map(|record| record.id()).filter(|member| *member != me) {
            let progress = self.members.entry(member).or_insert(SyncProgress::Unconnected);
            *progress = match *progress {
                SyncProgress::InSync => SyncProgress::InSync,
                _ if !membership.is_connected(&member) => SyncProgress::Unconnected,
                SyncProgress::Unconnected => SyncProgress::Connected { counts_from: now + SETTLE_TIME },
                SyncProgress::Connected { counts_from } if gossip.agrees_since(member, counts_from) => {
                    SyncProgress::InSync
                }
                SyncProgress::Connected { counts_from } => {
                    needs_exchange |= counts_from <= now;
                    SyncProgress::Connected { counts_from }
                }
            };
        }
        if needs_exchange {
            gossip.handle(now, chinwag_gossip::Input::CompareAll { since: now });
        }
        let awaited = self
            .members
            .iter()
            .filter(|(member, progress)| **progress != SyncProgress::InSync && membership.is_alive(member));
        for peer in awaited.map(|(member, _)| *member).take(DIALS_MAX).collect::<Vec<_>>() {
            membership.handle(now, chinwag_membership::Input::ConnectionNeeded { peer });
        }
        self.members.values().all(|progress| *progress == SyncProgress::InSync)
    }
}

fn lowest_online_member(now: Moment, membership: &Membership) -> Option<NodeId> {
    let online = membership.members(now).filter(|member| member.state.is_online() && member.role.is_some());
    online.map(|member| member.id).min()
}
