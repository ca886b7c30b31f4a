//! Replication of the access list.
//!
//! A member sends each access change that is new to it to all connected peers, also to the one that it came from: so an
//! admin knows which peers have it. Members that were away get the whole list when they connect
//! ([`Hello`](crate::Hello)), and digests on pings reveal a lost frame.

use crate::context::{Context, Effect};
use crate::io::Output;
use crate::message::Message;
use crate::view::{View, access};
use chinwag_base::limits::ACCESS_CHANGES_PER_FRAME_MAX;
use chinwag_base::{AccessChange, Digest, Lane, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Minimum time before a peer is sent the whole access list again.
const FULL_SYNC_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct AccessSync {
    newest: Option<Arc<AccessChange>>,
    /// The connected peers that are known to have `newest`.
    informed: BTreeSet<NodeId>,
    /// Time at which each connected peer was last sent the whole list.
    last_full_sync: BTreeMap<NodeId, Moment>,
}

impl AccessSync {
    /// Merges access changes that an admin has signed here or that a peer has sent. New changes are forwarded and stored.
    pub(crate) fn merge(
        &mut self,
        cx: &mut Context,
        view: &mut View,
        from: NodeId,
        changes: Vec<Arc<AccessChange>>,
    ) {
        let forward = |cx: &mut Context, new: &[Arc<AccessChange>]| {
            cx.peers().into_iter().for_each(|peer| send(cx, peer, Lane::Gossip, new));
        };
        let Some(new) = access::merge(cx, view, &changes, forward) else {
            return cx.refuse_frame(from, "an access change that no admin has signed");
        };
        if let Some(last) = new.last() {
            self.newest = Some(last.clone());
            self.informed.clear();
            cx.effect(Effect::Snapshot);
            cx.output(Output::AccessChanged(new));
        }
        if self.newest.as_ref().is_some_and(|newest| changes.contains(newest)) {
            self.informed.insert(from);
        }
    }

    /// Sends the whole access list to a peer whose digest differs, unless the peer was sent the list recently.
    pub(crate) fn on_digest(&mut self, cx: &mut Context, view: &View, from: NodeId, digest: Digest) {
        let is_recent = |sent: &Moment| cx.now().since(*sent) < FULL_SYNC_INTERVAL;
        if digest != view.access().digest() && !self.last_full_sync.get(&from).is_some_and(is_recent) {
            self.last_full_sync.insert(from, cx.now());
            send(cx, from, Lane::Bulk, &view.access().list().changes().cloned().collect::<Vec<_>>());
        }
    }

    pub(crate) fn on_disconnected(&mut self, peer: &NodeId) {
        self.informed.remove(peer);
        self.last_full_sync.remove(peer);
    }

    /// The connected peers that are known to have our newest access change.
    pub(crate) fn peers_with_newest_access_change(&self) -> &BTreeSet<NodeId> {
        &self.informed
    }
}

fn send(cx: &mut Context, to: NodeId, lane: Lane, changes: &[Arc<AccessChange>]) {
    for changes in changes.chunks(ACCESS_CHANGES_PER_FRAME_MAX) {
        cx.send(to, lane, Message::AccessChanges(changes.to_vec()));
    }
}
