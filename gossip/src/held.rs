//! Pushed bundles that have arrived before a write that they follow (see `after`).
//!
//! Such a bundle waits in memory, and isn't acknowledged. Usually the missing write is a moment behind on
//! another connection. If it isn't there after `gap_timeout`, this node fetches from the bundle's sender,
//! whose log has both writes in the right order. So a held bundle is only a shortcut: dropping it loses
//! nothing.
//!
//! Each peer has its own space, and each copy of a bundle is judged by the list that came with it. So a peer
//! that invents lists takes no room from other peers, and can't hold back their copy of a write.

use crate::context::Context;
use crate::queue::ReceivedBundle;
use chinwag_base::limits::{HELD_BYTES_MAX, HELD_WRITERS_MAX};
use chinwag_base::{Moment, NodeId, ReplicaId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Time after which a held bundle is dropped, because the fetches from its sender haven't brought it. The
/// next exchange with any member that has the bundle will.
const HOLD_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct HeldBundles {
    /// Only the peers that have held bundles.
    by_sender: BTreeMap<NodeId, Sender>,
}

/// The held bundles from one peer.
#[derive(Debug, Default)]
struct Sender {
    /// Each writer's bundles by their first counter; never an empty map. A bundle follows the earlier ones of
    /// its writer, so only the first can be ready.
    by_writer: BTreeMap<ReplicaId, BTreeMap<u64, Held>>,
    bytes: usize,
    /// When a fetch from this peer was last due.
    fetched_at: Moment,
}

#[derive(Debug)]
struct Held {
    received: ReceivedBundle,
    since: Moment,
}

/// The memory of a held bundle in bytes.
fn bytes_of(received: &ReceivedBundle) -> usize {
    /// A map of its own has room for eleven bundles.
    const OVERHEAD_BYTES: usize = 12 * size_of::<Held>();
    OVERHEAD_BYTES + received.bundle.memory_bytes() + received.after.weight()
}

impl HeldBundles {
    /// Holds a bundle from the peer `from`. Returns false if it is dropped, because that peer's space is full
    /// or has the bundle already.
    pub(crate) fn hold(&mut self, from: NodeId, received: ReceivedBundle, now: Moment) -> bool {
        let sender = self.by_sender.entry(from).or_default();
        let is_held = sender.insert(Held { received, since: now });
        if sender.by_writer.is_empty() {
            self.by_sender.remove(&from);
        }
        is_held
    }

    /// Takes a bundle that needn't wait any more, with its sender.
    pub(crate) fn take_ready(
        &mut self,
        is_ready: impl Fn(&mut ReceivedBundle) -> bool,
    ) -> Option<(NodeId, ReceivedBundle)> {
        let mut senders = self.by_sender.iter_mut();
        let (from, held) = senders.find_map(|(from, sender)| {
            let held = sender.take_first_where(|held| is_ready(&mut held.received))?;
            Some((*from, held))
        })?;
        if self.by_sender[&from].by_writer.is_empty() {
            self.by_sender.remove(&from);
        }
        Some((from, held.received))
    }

    pub(crate) fn next_deadline(&self, cx: &Context) -> Option<Moment> {
        self.by_sender.values().filter_map(|sender| sender.fetch_due(cx)).min()
    }

    /// The peers to fetch from now. A peer is named again after each `gap_timeout`, because a relay may not
    /// have the missing write yet, until its bundles are released or have timed out.
    pub(crate) fn take_overdue_senders(&mut self, cx: &Context) -> Vec<NodeId> {
        let mut overdue = Vec::new();
        for (from, sender) in &mut self.by_sender {
            if sender.fetch_due(cx).is_some_and(|due| due <= cx.now()) {
                overdue.push(*from);
                sender.fetched_at = cx.now();
                while sender.take_first_where(|held| held.since + HOLD_TIMEOUT <= cx.now()).is_some() {}
            }
        }
        self.by_sender.retain(|_, sender| !sender.by_writer.is_empty());
        overdue
    }

    pub(crate) fn on_peer_disconnected(&mut self, peer: NodeId) {
        self.by_sender.remove(&peer);
    }

    /// The memory of the bundles of the peer that has the most, in bytes.
    pub(crate) fn largest_bytes(&self) -> usize {
        self.by_sender.values().map(|sender| sender.bytes).max().unwrap_or(0)
    }
}

impl Sender {
    fn insert(&mut self, held: Held) -> bool {
        let first = held.received.bundle.first();
        let bytes = bytes_of(&held.received);
        let has_room = match self.by_writer.get(&first.replica) {
            Some(bundles) => !bundles.contains_key(&first.counter),
            None => self.by_writer.len() < HELD_WRITERS_MAX,
        };
        if !has_room || self.bytes + bytes > HELD_BYTES_MAX {
            return false;
        }
        self.bytes += bytes;
        self.by_writer.entry(first.replica).or_default().insert(first.counter, held);
        true
    }

    /// Takes the first bundle of some writer, if it matches.
    fn take_first_where(&mut self, matches: impl Fn(&mut Held) -> bool) -> Option<Held> {
        let (writer, bundles) = self.by_writer.iter_mut().find_map(|(writer, bundles)| {
            let is_match = matches(bundles.values_mut().next()?);
            is_match.then_some((*writer, bundles))
        })?;
        let (_, held) = bundles.pop_first()?;
        if bundles.is_empty() {
            self.by_writer.remove(&writer);
        }
        self.bytes -= bytes_of(&held.received);
        Some(held)
    }

    fn fetch_due(&self, cx: &Context) -> Option<Moment> {
        let firsts = self.by_writer.values().filter_map(|bundles| bundles.values().next());
        let oldest = firsts.map(|held| held.since).min()?;
        Some(oldest.max(self.fetched_at) + cx.config().gap_timeout)
    }
}
