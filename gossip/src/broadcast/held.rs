//! Pushed bundles that have arrived before a write that they follow (see `after`).
//!
//! For example, bob's delete of a key reaches cleo before ada's write that has set the key. His bundle (see
//! the [terms](crate#terms)) comes with a list that names ada's write, so cleo knows that it is early.
//!
//! Such a bundle waits in memory, and isn't acknowledged. Usually the missing write is a moment behind on
//! another connection. If it isn't there after `gap_timeout`, this node fetches from the bundle's sender,
//! whose log has both writes in the right order. So a held bundle is only a shortcut: dropping it loses
//! nothing.
//!
//! Each copy of a bundle is judged by the list that came with it, so an invented list can't hold back the
//! copy from another peer. And each author has its own space, whichever peers relay its bundles, so a member
//! that invents lists takes no room from the others.

use crate::commit::queue::ReceivedBundle;
use crate::context::Context;
use chinwag_base::limits::{HELD_BYTES_MAX, HELD_SENDER_BYTES_MAX};
use chinwag_base::{Moment, NodeId};
use chinwag_crdt::Dot;
use std::collections::BTreeMap;
use std::time::Duration;

/// Time after which a held bundle is dropped, because the fetches from its sender haven't brought it. The
/// next exchange with any member that has the bundle will.
pub(crate) const HOLD_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct HeldBundles {
    /// The bundles of each stream by their first dot; never an empty map. A bundle follows the earlier ones
    /// of its author, so only the first can be ready.
    streams: BTreeMap<Stream, BTreeMap<Dot, Held>>,
    bytes_by_author: ByteCounts,
    bytes_by_sender: ByteCounts,
}

/// The bundles of one author that one peer has sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stream {
    pub(crate) sender: NodeId,
    author: NodeId,
}

#[derive(Debug)]
struct Held {
    received: ReceivedBundle,
    since: Moment,
    /// When to fetch from the sender next.
    fetch_at: Moment,
}

/// The memory of a held bundle in bytes.
fn bytes_of(received: &ReceivedBundle) -> usize {
    /// The nodes of a map may be half empty.
    const OVERHEAD_BYTES: usize = 2 * size_of::<(Dot, Held)>();
    OVERHEAD_BYTES + received.bundle.memory_bytes() + received.after.weight()
}

impl HeldBundles {
    /// Holds a bundle of a member from the peer `sender`. Returns false if the bundle is dropped, because
    /// there is no room for it, or this peer has sent it before.
    pub(crate) fn hold(&mut self, cx: &Context, sender: NodeId, received: ReceivedBundle) -> bool {
        let author = received.bundle.author();
        let stream = Stream { sender, author };
        let first = received.bundle.first();
        let bytes = bytes_of(&received);
        let is_repeated = self.streams.get(&stream).is_some_and(|bundles| bundles.contains_key(&first));
        let has_room = self.bytes_by_author.of(author) + bytes <= HELD_BYTES_MAX
            && self.bytes_by_sender.of(sender) + bytes <= HELD_SENDER_BYTES_MAX;
        if is_repeated || !has_room {
            return false;
        }
        self.bytes_by_author.add(author, bytes);
        self.bytes_by_sender.add(sender, bytes);
        let held = Held { received, since: cx.now(), fetch_at: cx.now() + cx.config().gap_timeout };
        self.streams.entry(stream).or_default().insert(first, held);
        true
    }

    /// Whether a copy of the bundle that begins with this dot is held.
    pub(crate) fn contains(&self, first: Dot) -> bool {
        self.streams.values().any(|bundles| bundles.contains_key(&first))
    }

    pub(crate) fn streams(&self) -> Vec<Stream> {
        self.streams.keys().copied().collect()
    }

    /// Takes the first bundle of `stream`, if it needn't wait any more.
    pub(crate) fn take_if_ready(
        &mut self,
        stream: Stream,
        is_ready: impl FnOnce(&mut ReceivedBundle) -> bool,
    ) -> Option<ReceivedBundle> {
        self.take_first_if(stream, |held| is_ready(&mut held.received))
    }

    fn take_first_if(
        &mut self,
        stream: Stream,
        matches: impl FnOnce(&mut Held) -> bool,
    ) -> Option<ReceivedBundle> {
        let bundles = self.streams.get_mut(&stream)?;
        let mut first = bundles.first_entry()?;
        if !matches(first.get_mut()) {
            return None;
        }
        let received = first.remove().received;
        if bundles.is_empty() {
            self.streams.remove(&stream);
        }
        self.bytes_by_author.subtract(stream.author, bytes_of(&received));
        self.bytes_by_sender.subtract(stream.sender, bytes_of(&received));
        Some(received)
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        let firsts = self.streams.values().filter_map(|bundles| bundles.values().next());
        firsts.map(|held| held.fetch_at).min()
    }

    pub(crate) fn drop_timed_out(&mut self, now: Moment) {
        for stream in self.streams() {
            while self.take_first_if(stream, |held| held.since + HOLD_TIMEOUT <= now).is_some() {}
        }
    }

    /// The peers to fetch from now. A peer is named again after each `gap_timeout`, because a relay may not
    /// have the missing write yet, until its bundles are released or have timed out.
    pub(crate) fn take_overdue_senders(&mut self, cx: &Context) -> Vec<NodeId> {
        let mut overdue = Vec::new();
        for stream in self.streams() {
            let Some(bundles) = self.streams.get_mut(&stream) else { continue };
            if let Some(held) = bundles.values_mut().next()
                && held.fetch_at <= cx.now()
            {
                held.fetch_at = cx.now() + cx.config().gap_timeout;
                overdue.push(stream.sender);
            }
        }
        // The streams are sorted by sender, so this leaves each peer once.
        overdue.dedup();
        overdue
    }

    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) {
        for stream in self.streams().into_iter().filter(|stream| stream.sender == peer) {
            while self.take_first_if(stream, |_| true).is_some() {}
        }
    }

    /// The memory of the bundles of the author that has the most, in bytes.
    pub(crate) fn largest_bytes(&self) -> usize {
        self.bytes_by_author.0.values().copied().max().unwrap_or(0)
    }
}

/// A number of bytes for each node that has any.
#[derive(Debug, Default)]
struct ByteCounts(BTreeMap<NodeId, usize>);

impl ByteCounts {
    fn of(&self, node: NodeId) -> usize {
        self.0.get(&node).copied().unwrap_or(0)
    }

    fn add(&mut self, node: NodeId, bytes: usize) {
        *self.0.entry(node).or_default() += bytes;
    }

    fn subtract(&mut self, node: NodeId, bytes: usize) {
        match self.of(node) - bytes {
            0 => self.0.remove(&node),
            left => self.0.insert(node, left),
        };
    }
}
