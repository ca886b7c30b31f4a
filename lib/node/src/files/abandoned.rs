//! Ends the uploads whose process is gone, so that an interrupted put doesn't keep its blobs for good.
//!
//! Suppose that ada's daemon crashes during a put. The put's key still says "uploading", so its *pin* makes
//! other members keep the chunks that they have received (see [`crate::files`]). Deleting the key frees them.
//!
//! A node ends the uploads of its own earlier processes. Those of a removed member are ended by the online
//! member with the lowest id. No timeout ends an upload: its writer may be slow, or behind a partition.
//!
//! An upload that is unfinished here may have finished: this node may be restored from a backup, or the
//! removed member's last write may have reached only a member that is offline now. So the upload is ended
//! only after *every* member has been in sync with this node. The members needn't be online at the same time.
//!
//! In two cases even that is not enough, and the upload stays. A node without other members may have been
//! restored from a backup that is older than their joining, and has no peer to tell it of them. And a node
//! whose disk was damaged after the upload began may have lost the only copy of the finishing write.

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
        let pins = Self::pins_to_end(now, uploads, membership, gossip);

        // The comparisons so far say nothing about a further upload. And a member that is gone may have
        // passed the finishing write to one that was in sync before. In both cases all members are compared
        // again.
        let has_new_upload = !pins.is_subset(&self.pins);
        let has_lost_member = self.members.keys().any(|member| !membership.is_member(member));
        if has_new_upload || has_lost_member {
            self.members.clear();
        }
        self.pins = pins;

        let knows_others = membership.knows_all_members() && membership.records().nth(1).is_some();
        if self.pins.is_empty() || !knows_others {
            return;
        }
        let have_all_synced = self.sync_all(now, membership, gossip);
        if !have_all_synced {
            return;
        }

        // One batch for each upload, so that one that has just turned out to be finished doesn't block the
        // others.
        for key in self.pins.iter().filter_map(|pin| uploads.get(pin)).take(ABORTS_MAX) {
            let request = ABORT_REQUEST;
            let ops = vec![abort(key.clone())];
            gossip.handle(
                now,
                chinwag_gossip::Input::Write {
                    request,
                    ops,
                    wait: Wait::Local,
                    wait_until: None,
                    has_undo: false,
                },
            );
        }
    }

    /// The pins of those `uploads` that this node ends, once all members have been in sync.
    fn pins_to_end(
        now: Moment,
        uploads: &BTreeMap<Dot, Key>,
        membership: &Membership,
        gossip: &Gossip,
    ) -> BTreeSet<Dot> {
        let replica = gossip.replica();
        let mut pins = BTreeSet::new();
        for &pin in uploads.keys() {
            let began_before_damage = replica.loss().follows(pin);
            if is_ours_to_end(now, pin, gossip, membership) && !began_before_damage {
                pins.insert(pin);
            }
        }
        pins
    }

    /// Advances each member's progress. Returns whether all members have been in sync.
    fn sync_all(&mut self, now: Moment, membership: &mut Membership, gossip: &mut Gossip) -> bool {
        let me = membership.me();
        let mut needs_exchange = false;
        for member in membership.records().map(|record| record.id()).filter(|member| *member != me) {
            let progress = self.members.entry(member).or_insert(SyncProgress::Unconnected);
            if *progress == SyncProgress::InSync {
                continue;
            }

            if !membership.is_connected(&member) {
                *progress = SyncProgress::Unconnected;
                continue;
            }
            let SyncProgress::Connected { counts_from } = *progress else {
                *progress = SyncProgress::Connected { counts_from: now + SETTLE_TIME };
                continue;
            };
            if gossip.agrees_since(member, counts_from) {
                *progress = SyncProgress::InSync;
            } else if counts_from <= now {
                needs_exchange = true;
            }
        }

        if needs_exchange {
            gossip.handle(now, chinwag_gossip::Input::CompareAll { since: now });
        }

        self.connect_awaited(now, membership);
        self.members.values().all(|progress| *progress == SyncProgress::InSync)
    }

    /// Asks for connections to some of the members that are alive and haven't been in sync yet.
    fn connect_awaited(&self, now: Moment, membership: &mut Membership) {
        let mut awaited = Vec::new();
        for (member, progress) in &self.members {
            if *progress != SyncProgress::InSync && membership.is_alive(member) {
                awaited.push(*member);
            }
        }

        for peer in awaited.into_iter().take(DIALS_MAX) {
            membership.handle(now, chinwag_membership::Input::ConnectionNeeded { peer });
        }
    }
}

/// Whether the process that began the upload `pin` is gone, and it is this node's task to end the upload.
fn is_ours_to_end(now: Moment, pin: Dot, gossip: &Gossip, membership: &Membership) -> bool {
    let me = gossip.replica().me();
    let writer = pin.replica;
    if writer.node == me.node {
        return writer.generation != me.generation;
    }
    let is_removed =
        !membership.is_member(&writer.node) && membership.access_list().removal(&writer.node).is_some();
    is_removed && lowest_online_member(now, membership) == Some(me.node)
}

fn lowest_online_member(now: Moment, membership: &Membership) -> Option<NodeId> {
    let online = membership.members(now).filter(|member| member.state.is_online() && member.role.is_some());
    online.map(|member| member.id).min()
}
