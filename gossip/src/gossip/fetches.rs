//! The methods that tell whether this node is fetching writes that it has missed, and which ones.
//!
//! For example, cleo returns, and ada reports a clock with 500 writes that cleo lacks. cleo's node notes
//! these ([`Gossip::writes_to_fetch_from`]), and keeps her link free of files while she needs any of them
//! ([`Gossip::needs_any_of`]). The crate's documentation explains the [terms](crate#terms).

use super::Gossip;
use chinwag_base::NodeId;
use chinwag_crdt::Clock;

impl Gossip {
    pub fn has_peers(&self) -> bool {
        !self.state.peers().is_empty()
    }

    /// Whether the whole clock of a connected peer is known, by a report or by a comparison of digests.
    pub fn knows_clock_of(&self, peer: NodeId) -> bool {
        self.state.peers().get(&peer).is_some_and(|peer| peer.is_clock_known())
    }

    /// Whether a request for entries or cells is open.
    pub fn is_fetching(&self) -> bool {
        self.anti_entropy.pull().has_open_requests() || self.anti_entropy.is_catching_up()
    }

    /// The writes that a connected peer is known to have, and that this node hasn't applied.
    pub fn writes_to_fetch_from(&self, peer: NodeId) -> Clock {
        let Some(peer) = self.state.peers().get(&peer) else { return Clock::new() };
        peer.known_clock().without(self.replica().clock())
    }

    /// The writes that any connected peer is known to have, and that this node hasn't applied.
    pub fn writes_to_fetch(&self) -> Clock {
        let mut writes = Clock::new();
        for peer in self.state.peers().keys() {
            writes.merge(&self.writes_to_fetch_from(*peer));
        }
        writes
    }

    /// Whether any of `writes` waits for the disk.
    pub fn has_queued_any_of(&self, writes: &Clock) -> bool {
        let mut queued = Clock::new();
        self.commits.backlog().dots.add_to(&mut queued);
        !queued.intersection(writes).is_empty()
    }

    /// Whether any of `writes` has yet to cross the network. A write that waits for the disk doesn't count,
    /// nor does one that this node refuses.
    pub fn needs_any_of(&self, writes: &Clock) -> bool {
        // A state transfer covers its writes only at its end.
        if self.replica().session().is_some() {
            return !self.replica().clock().contains_all(writes);
        }
        self.anti_entropy.pull().first_missing(writes, &self.state, self.commits.backlog()).is_some()
    }
}
