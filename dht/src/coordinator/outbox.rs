//! The chunks of a file that wait for room on the link to their owner.
//!
//! For example, ada puts a large file, and has 64 chunks open so that bob's disk always has work
//! (`owner/window.rs`). The queue of her connection to bob takes only a part of them, and each connection
//! would hold its own copy. So she sends him at most [`SENT_CHUNKS_MAX`], and the others wait here, where all
//! owners share one copy. She sends the next chunk when bob answers one, or reports that it has arrived
//! ([`Message::Staged`]).

use crate::context::Context;
use crate::message::{Message, RpcId};
use chinwag_base::limits::SENT_CHUNKS_MAX;
use chinwag_base::{Moment, NodeId};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    links: BTreeMap<NodeId, Link>,
}

#[derive(Debug, Default)]
struct Link {
    /// The requests that the peer has neither staged nor answered, each with its [`Outbox::send_order`].
    sent: BTreeMap<RpcId, RpcId>,
    waiting: BTreeMap<RpcId, Message>,
    paused_until: Moment,
}

impl Link {
    fn send(&mut self, cx: &mut Context, to: NodeId, rpc: RpcId, request: Message) {
        self.sent.insert(rpc, cx.next_rpc());
        cx.send(to, request);
    }
}

impl Outbox {
    /// Queues a request, also if it was sent before.
    pub(super) fn push(&mut self, to: NodeId, rpc: RpcId, request: Message) {
        let link = self.links.entry(to).or_default();
        link.sent.remove(&rpc);
        link.waiting.insert(rpc, request);
    }

    /// A number that orders all requests by the time at which they were sent; `None` while this one waits.
    ///
    /// Request ids ascend, so a request that didn't pass the outbox is ordered by its own id. The others draw
    /// a second id when they leave.
    pub(super) fn send_order(&self, to: NodeId, rpc: RpcId) -> Option<RpcId> {
        let Some(link) = self.links.get(&to) else { return Some(rpc) };
        if link.waiting.contains_key(&rpc) {
            return None;
        }
        Some(link.sent.get(&rpc).copied().unwrap_or(rpc))
    }

    /// Sends the oldest requests for which the links have room.
    pub(super) fn send_due(&mut self, cx: &mut Context) {
        for (to, link) in &mut self.links {
            while link.sent.len() < SENT_CHUNKS_MAX
                && link.paused_until <= cx.now()
                && let Some((rpc, request)) = link.waiting.pop_first()
            {
                link.send(cx, *to, rpc, request);
            }
        }
        self.links.retain(|_, link| !link.sent.is_empty() || !link.waiting.is_empty());
    }

    /// Sends a waiting chunk now, because its put has succeeded and releases the memory. If the peer is so
    /// far behind that its queue is full, a handoff brings the chunk later. A pin is small, and goes on
    /// waiting.
    pub(super) fn flush(&mut self, cx: &mut Context, rpc: RpcId) {
        for (to, link) in &mut self.links {
            if matches!(link.waiting.get(&rpc), Some(Message::Put { .. }))
                && let Some(request) = link.waiting.remove(&rpc)
            {
                link.send(cx, *to, rpc, request);
            }
        }
    }

    /// Stops sending to a peer whose queue is full, because each further chunk would be refused too.
    pub(super) fn pause(&mut self, peer: NodeId, until: Moment) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.paused_until = until;
        }
    }

    /// Makes room for the next request, because this one has arrived, or was lost with its connection.
    pub(super) fn on_left_link(&mut self, peer: NodeId, rpc: RpcId) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.sent.remove(&rpc);
        }
    }

    /// Forgets a request that was answered or given up.
    pub(super) fn remove(&mut self, rpc: RpcId) {
        for link in self.links.values_mut() {
            link.sent.remove(&rpc);
            link.waiting.remove(&rpc);
        }
    }
}
