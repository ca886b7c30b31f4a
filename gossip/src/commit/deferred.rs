//! Messages that wait for this node's fsync.
//!
//! A write is pushed while its own fsync runs. So a peer with a quicker disk may acknowledge the write, or
//! overwrite it, before this node has applied it. To all other components that would look like a lie, because
//! the local clock doesn't cover the write yet. Such a message therefore waits here until the fsync has
//! ended, and the peer's later messages wait behind it, because their order matters.
//!
//! For example, bob's acknowledgement of ada's write 7 arrives after 2 ms, but her own fsync takes 20 ms. She
//! handles his message 18 ms later. The crate's documentation explains the [terms](crate#terms).

use crate::Message;
use chinwag_base::limits::{DEFERRED_BYTES_MAX, DEFERRED_MESSAGES_MAX, DEFERRED_PEER_BYTES_MAX};
use chinwag_base::{NodeId, codec};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct DeferredMessages {
    by_peer: BTreeMap<NodeId, PeerMessages>,
    /// The encoded size of all messages that were deferred during this fsync.
    bytes: usize,
}

#[derive(Debug, Default)]
struct PeerMessages {
    messages: Vec<Message>,
    bytes: usize,
}

impl DeferredMessages {
    pub(crate) fn has_messages_of(&self, peer: NodeId) -> bool {
        self.by_peer.contains_key(&peer)
    }

    /// Queues a message. Returns false if it is dropped, and then so are all later ones of this peer until
    /// the fsync has ended.
    pub(crate) fn push(&mut self, from: NodeId, message: Message) -> bool {
        let peer = self.by_peer.entry(from).or_default();
        let is_full = peer.messages.len() >= DEFERRED_MESSAGES_MAX
            || peer.bytes >= DEFERRED_PEER_BYTES_MAX
            || self.bytes >= DEFERRED_BYTES_MAX;
        if is_full {
            return false;
        }
        let bytes = codec::encode(&message).len();
        self.bytes += bytes;
        peer.bytes += bytes;
        peer.messages.push(message);
        true
    }

    /// Drops the messages of a connection that has ended, because the peer may return with another disk.
    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) {
        self.by_peer.remove(&peer);
    }

    /// Takes all messages, each peer's in the order of their arrival.
    pub(crate) fn take(&mut self) -> Vec<(NodeId, Message)> {
        let mut all = Vec::new();
        for (from, peer) in std::mem::take(self).by_peer {
            all.extend(peer.messages.into_iter().map(|message| (from, message)));
        }
        all
    }
}
