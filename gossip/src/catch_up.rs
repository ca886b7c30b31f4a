//! Counts the writes received and sent when members reconnect.
//!
//! The entries of one exchange don't give these numbers. A returning member fetches its missing writes from
//! the first peer that it reaches, and that peer forwards the member's own writes to the remaining members,
//! often before they have reconnected. So a *catch-up* compares clocks instead, and covers all peers that
//! return together:
//!
//! - *received* are the writes that anti-entropy has fetched from any peer since the catch-up began;
//! - *sent* are the writes that this node held and a returning peer lacked, whichever member delivered them.
//!
//! The counts are for events only: no protocol message depends on them.

use crate::context::Context;
use crate::state::State;
use crate::{Event, Path};
use chinwag_base::{MemberState, Moment, NodeId};
use chinwag_crdt::{Clock, Dot};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time for which a catch-up waits for further returning members. After a partition, members reconnect when
/// they learn of the first new connection, which takes a few membership periods.
const RETURNING_PEERS_WINDOW: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    /// Members that were online, but missed the last catch-up and have sent nothing since.
    /// Other members have forwarded the local writes to them, so their last acknowledged clock is outdated.
    indirect: BTreeSet<NodeId>,
    open: Option<ActiveCatchUp>,
}

#[derive(Debug)]
struct ActiveCatchUp {
    began: Moment,
    /// The local clock without the writes that anti-entropy has fetched since the catch-up began.
    baseline: Clock,
    /// The returning peers that haven't caught up yet.
    waiting: BTreeMap<NodeId, ReturningPeer>,
    /// The returning peers that have caught up. `done_at` is when the last of them finished.
    done: BTreeSet<NodeId>,
    done_at: Moment,
    /// The peers that have delivered writes.
    sources: BTreeSet<NodeId>,
    sent: u64,
    by_cells: bool,
    open_until: Moment,
    /// When progress is checked next. `progress` has the counts of received and unsent writes at the last
    /// check.
    check_at: Moment,
    progress: Option<(u64, u64)>,
}

#[derive(Debug)]
struct ReturningPeer {
    /// The local clock when the peer connected.
    ours: Clock,
    /// Number of writes in `ours` that the peer lacked.
    lacked: u64,
    has_reported: bool,
}

/// Counts the writes in `ours` that `theirs`, an earlier clock of `peer`, lacks.
/// The peer's own writes don't count.
fn count_lacked_writes(ours: &Clock, theirs: &Clock, peer: NodeId) -> u64 {
    ours.only(ours.replicas().filter(|replica| replica.node != peer)).count_minus(theirs)
}

impl CatchUp {
    pub(crate) fn on_peer_disconnected(&mut self, id: NodeId) {
        if let Some(open) = &mut self.open {
            open.waiting.remove(&id);
        }
    }

    /// Begins a catch-up if the offline member `id` is reported alive, or a write by that member arrives.
    /// Such a member is about to connect, and its writes may arrive first.
    pub(crate) fn expect_return(&mut self, cx: &mut Context, state: &State, id: NodeId) {
        if !state.is_alive(id) && state.last_clock(id).is_some() && !state.peers().contains_key(&id) {
            self.begin(cx, state);
        }
    }

    pub(crate) fn on_peer_connected(&mut self, cx: &mut Context, state: &State, id: NodeId) {
        let was_indirect = self.indirect.remove(&id);
        let last = state.last_clock(id).filter(|_| !was_indirect);
        let open = self.begin(cx, state);
        let lacked = last.map_or(0, |theirs| count_lacked_writes(&open.baseline, theirs, id));
        open.waiting.insert(id, ReturningPeer { ours: open.baseline.clone(), lacked, has_reported: false });
    }

    fn begin(&mut self, cx: &mut Context, state: &State) -> &mut ActiveCatchUp {
        let now = cx.now();
        let open = self.open.get_or_insert_with(|| {
            cx.event(Event::CatchUpBegan);
            ActiveCatchUp {
                began: now,
                baseline: state.replica().clock().clone(),
                waiting: BTreeMap::new(),
                done: BTreeSet::new(),
                done_at: now,
                sources: BTreeSet::new(),
                sent: 0,
                by_cells: false,
                open_until: now,
                check_at: now + cx.config().exchange_timeout,
                progress: None,
            }
        });
        // Cap the deadline, so that flapping connections can't keep the catch-up open.
        open.open_until = (now + RETURNING_PEERS_WINDOW).min(open.began + 3 * RETURNING_PEERS_WINDOW);
        open
    }

    /// Records that the member `id` has sent a message, so its acknowledged clock is current again.
    pub(crate) fn on_message(&mut self, id: NodeId) {
        self.indirect.remove(&id);
    }

    /// Counts the writes that a returning peer lacks, once its first complete clock arrives.
    /// The peer may lack more than its stored clock suggests, because it may be new or have lost its disk.
    pub(crate) fn on_known_clock_advanced(&mut self, state: &State, id: NodeId) {
        let returning = self.open.as_mut().and_then(|open| open.waiting.get_mut(&id));
        let Some((returning, peer)) = returning.zip(state.peers().get(&id)) else { return };
        if !returning.has_reported && (peer.has_reported_all() || state.is_in_sync(peer)) {
            returning.has_reported = true;
            returning.lacked = returning.lacked.max(returning.ours.count_minus(peer.known_clock()));
        }
    }

    /// Records the source peer of an applied write that anti-entropy has fetched.
    /// Any other write is added to the `baseline` clock, so that it doesn't count as received.
    pub(crate) fn on_write_applied(&mut self, dot: Option<Dot>, path: Path) {
        let Some(open) = &mut self.open else { return };
        match path {
            Path::Synced { from } | Path::Transferred { from } => {
                open.sources.insert(from);
                open.by_cells |= matches!(path, Path::Transferred { .. });
            }
            Path::Local | Path::Pushed { .. } | Path::Relayed { .. } => {
                if let Some(dot) = dot {
                    open.baseline.insert(dot);
                }
            }
        }
    }

    /// Ends the catch-up if it is complete or makes no progress. No timer is needed, because every round
    /// calls this method.
    pub(crate) fn finish_if_over(&mut self, cx: &mut Context, state: &State) {
        let Some(mut open) = self.open.take_if(|open| open.is_over(cx, state)) else { return };
        self.indirect = state.members().online().filter(|id| !open.has_synced(state, *id)).collect();
        if open.done.is_empty() {
            open.done = open.sources;
            open.done_at = cx.now();
        }
        cx.event(Event::CaughtUp {
            peers: open.done.into_iter().collect(),
            received: state.replica().clock().count_minus(&open.baseline),
            sent: open.sent,
            by_cells: open.by_cells,
            after: open.done_at.since(open.began),
        });
    }
}

impl ActiveCatchUp {
    fn is_over(&mut self, cx: &Context, state: &State) -> bool {
        // Stop at the first peer that hasn't caught up, so that each input to `Gossip` costs only one clock
        // comparison.
        while let Some(first) = self.waiting.first_entry()
            && first.get().has_caught_up(state, *first.key())
        {
            let (id, returning) = first.remove_entry();
            self.mark_caught_up(id, &returning, cx.now());
        }
        if self.waiting.is_empty() {
            let mut expected = state.members().others().filter(|member| member.state != MemberState::Stopped);
            return self.open_until <= cx.now() || expected.all(|member| self.has_synced(state, member.node));
        }
        if !self.is_stuck(cx, state) {
            return false;
        }
        for (id, returning) in std::mem::take(&mut self.waiting) {
            if returning.has_caught_up(state, id) {
                self.mark_caught_up(id, &returning, cx.now());
            }
        }
        true
    }

    fn has_synced(&self, state: &State, id: NodeId) -> bool {
        self.done.contains(&id) || state.agrees(id)
    }

    fn mark_caught_up(&mut self, id: NodeId, returning: &ReturningPeer, now: Moment) {
        self.done.insert(id);
        self.done_at = now;
        self.sent = self.sent.max(returning.lacked);
    }

    /// Whether no write was received from or delivered to a returning peer between the last two progress
    /// checks.
    fn is_stuck(&mut self, cx: &Context, state: &State) -> bool {
        if cx.now() < self.check_at || state.replica().session().is_some() {
            return false;
        }
        self.check_at = cx.now() + cx.config().exchange_timeout;
        let lacks = |(id, returning): (&NodeId, &ReturningPeer)| {
            state.peers().get(id).map_or(0, |peer| returning.ours.count_minus(peer.known_clock()))
        };
        let lacking = self.waiting.iter().map(lacks).fold(0, u64::saturating_add);
        let progress = Some((state.replica().clock().count_minus(&self.baseline), lacking));
        let is_unchanged = self.progress == progress;
        self.progress = progress;
        is_unchanged
    }
}

impl ReturningPeer {
    /// Whether the peer has all writes that this node had at the reconnect, and this node has all writes that
    /// the peer reported.
    fn has_caught_up(&self, state: &State, id: NodeId) -> bool {
        let Some(peer) = state.peers().get(&id).filter(|_| self.has_reported) else { return false };
        state.is_in_sync(peer)
            || peer.known_clock().contains_all(&self.ours)
                && state.replica().clock().contains_all(peer.known_clock())
    }
}
