//! Makes the handoff of chunks wait while this node fetches keys that it has missed.
//!
//! Suppose that cleo returns behind a slow link, and lacks 0.5 MB of keys and a film. An answer with keys
//! overtakes the chunks in its queue ([`crate::lanes`]), but not the chunk that is on the link. So each
//! answer would be slow, gossip would ask for ever smaller ones, and each of those would again wait for a
//! whole chunk. cleo therefore pauses the handoff to and from herself, and the DHT passes that on to her
//! peers. If she has written while she was away, her peers lack keys, and pause in the same way.
//!
//! 1. On a new connection, the handoff with that peer waits until its clock is known. That takes one round
//!    trip, which the offer of the chunks needs anyway.
//! 2. A *wait* begins if that clock shows missing writes, or if gossip is fetching some. It pauses the
//!    handoff with all peers, because the slow link may be this node's own.
//! 3. The wait ends with the writes that were missing at its start, so steady writes don't prolong it. Only
//!    the first clock of a further peer adds to them. It also ends if no peer has them any more, after
//!    [`STALL_TIMEOUT`] without progress, or after [`WAIT_MAX`].
//! 4. The handoff then runs for at least as long as it has waited. So it keeps half of the time, even if a
//!    hostile member announces ever more writes. That doesn't apply after all connections have ended.
//!
//! The requests of clients aren't part of the handoff, and the DHT doesn't pause the handoff of a leave.

use chinwag_base::{Core, Moment, NodeId};
use chinwag_crdt::Clock;
use chinwag_dht::{Dht, PausedPeers};
use chinwag_gossip::Gossip;
use std::collections::BTreeMap;
use std::time::Duration;

/// The time without progress after which the handoff no longer waits for keys, or for a peer's clock.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait, because a hostile member can announce endless writes and deliver one each minute. At
/// 256 kbit/s, this time suffices for 50 MB of keys.
const WAIT_MAX: Duration = Duration::from_secs(30 * 60);
/// Interval of the checks that read the clocks of all peers.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct KeysFirst {
    /// The new peers whose clock isn't known yet, and until when the handoff with each waits for it.
    uncompared: BTreeMap<NodeId, Moment>,
    wait: Option<Wait>,
    /// No wait begins before this time.
    rests_until: Moment,
    /// When the clocks of all peers may be read again.
    check_at: Moment,
    /// What the DHT was last told.
    paused: PausedPeers,
}

#[derive(Debug)]
struct Wait {
    /// The writes that are awaited.
    writes: Clock,
    checked_at: Moment,
    /// The duration of the wait up to the last check.
    waited: Duration,
    /// The part of that since the last progress.
    stalled: Duration,
    /// The cells of the running state transfer at the last check. They are its only sign of progress.
    cells: usize,
}

impl KeysFirst {
    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        let check_at = self.wait.is_some().then_some(self.check_at);
        Moment::earliest(&[check_at, self.uncompared.values().copied().min()])
    }

    pub(crate) fn on_peer_up(&mut self, now: Moment, peer: NodeId) {
        self.uncompared.insert(peer, now + STALL_TIMEOUT);
    }

    /// Call this after gossip has learned of the disconnect.
    pub(crate) fn on_peer_down(&mut self, peer: NodeId, gossip: &Gossip) {
        self.uncompared.remove(&peer);
        // The next connection is a new return, such as after a closed lid.
        if !gossip.has_peers() {
            self.wait = None;
            self.rests_until = Moment::ZERO;
        }
    }

    /// Begins or ends the wait, and passes each change to the DHT.
    pub(crate) fn update(&mut self, now: Moment, gossip: &Gossip, dht: &mut Dht) {
        self.add_writes_of_new_peers(now, gossip);
        if self.wait.is_some() {
            self.end_wait_if_over(now, gossip);
        } else if gossip.is_fetching() && self.check_at.max(self.rests_until) <= now {
            self.check_at = now + CHECK_INTERVAL;
            self.wait_for(now, gossip, &gossip.writes_to_fetch());
        }

        let paused = match self.wait {
            Some(_) => PausedPeers::All,
            None => PausedPeers::Only(self.uncompared.keys().copied().collect()),
        };
        if self.paused != paused {
            self.paused = paused.clone();
            dht.handle(now, chinwag_dht::Input::PauseHandoff(paused));
        }
    }

    fn add_writes_of_new_peers(&mut self, now: Moment, gossip: &Gossip) {
        let mut compared = Vec::new();
        self.uncompared.retain(|peer, until| {
            let is_known = gossip.knows_clock_of(*peer);
            compared.extend(is_known.then_some(*peer));
            !is_known && now < *until
        });
        for peer in compared {
            self.wait_for(now, gossip, &gossip.writes_to_fetch_from(peer));
        }
    }

    /// Begins a wait for `writes`, or adds them to the running one.
    fn wait_for(&mut self, now: Moment, gossip: &Gossip, writes: &Clock) {
        if let Some(wait) = &mut self.wait {
            wait.writes.merge(writes);
        } else if self.rests_until <= now && gossip.needs_any_of(writes) {
            self.check_at = now + CHECK_INTERVAL;
            self.wait = Some(Wait {
                writes: writes.clone(),
                checked_at: now,
                waited: Duration::ZERO,
                stalled: Duration::ZERO,
                cells: transferred_cells(gossip),
            });
        }
    }

    fn end_wait_if_over(&mut self, now: Moment, gossip: &Gossip) {
        let Some(wait) = &mut self.wait else { return };
        if self.check_at <= now {
            self.check_at = now + CHECK_INTERVAL;
            wait.check_progress(now, gossip);
        }

        if wait.stalled >= STALL_TIMEOUT || wait.waited >= WAIT_MAX || !gossip.needs_any_of(&wait.writes) {
            self.rests_until = now + wait.waited + now.since(wait.checked_at);
            self.wait = None;
        }
    }
}

impl Wait {
    /// Notes whether awaited writes or cells have arrived, and keeps the writes that a peer can still send.
    fn check_progress(&mut self, now: Moment, gossip: &Gossip) {
        // A much later check means that this process was suspended, which is no stall of the link.
        let passed = now.since(self.checked_at).min(2 * CHECK_INTERVAL);
        self.checked_at = now;
        self.waited += passed;
        self.stalled += passed;

        let missing = self.writes.without(gossip.replica().clock());
        let cells = transferred_cells(gossip);
        if !missing.contains_all(&self.writes) || cells > self.cells {
            self.stalled = Duration::ZERO;
        }
        self.cells = cells;

        let unavailable = missing.without(&gossip.writes_to_fetch());
        self.writes = missing.without(&unavailable);
    }
}

fn transferred_cells(gossip: &Gossip) -> usize {
    gossip.transfer_progress().map_or(0, |progress| progress.cells)
}
