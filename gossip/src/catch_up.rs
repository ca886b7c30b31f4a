//! Counts the writes that go each way when members meet again.
//!
//! The entries of one exchange don't give these numbers. A member that returns fetches what it lacks from the first
//! peer that it reaches, and its own writes reach the other peers through that one, often before they have connected to
//! it. So a *catch-up* compares clocks instead, and covers all peers that return together:
//!
//! - *received* are the writes that anti-entropy has brought since it began, from any peer;
//! - *sent* are the writes that this node held and a returning peer lacked, whichever member delivered them.
//!
//! It only observes: no message depends on it.

use crate::context::Context;
use crate::state::State;
use crate::{Event, Path};
use chinwag_base::{Moment, NodeId};
use chinwag_crdt::{Clock, Dot};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time for which a catch-up waits for further members. After a partition the others connect when they learn of the first
/// connection, which takes up to a few periods of the membership.
const JOIN_WINDOW: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    /// Members that were online, but missed the last catch-up and have sent nothing since. They have got our writes through
    /// others, so their last clock is outdated.
    indirect: BTreeSet<NodeId>,
    open: Option<ActiveCatchUp>,
}

/// A catch-up in progress.
#[derive(Debug)]
struct ActiveCatchUp {
    began: Moment,
    /// Our clock without the writes that anti-entropy has brought since.
    baseline: Clock,
    /// The returning peers that still differ.
    waiting: BTreeMap<NodeId, ReturningPeer>,
    /// The returning peers that have caught up, and when the last one did.
    done: BTreeSet<NodeId>,
    done_at: Moment,
    /// The peers that have delivered writes.
    sources: BTreeSet<NodeId>,
    sent: u64,
    by_cells: bool,
    open_until: Moment,
    /// When progress is checked next, and the counts of the last check.
    check_at: Moment,
    progress: Option<(u64, u64)>,
}

#[derive(Debug)]
struct ReturningPeer {
    /// Our clock when the peer connected.
    ours: Clock,
    /// Number of these writes that it lacked.
    lacked: u64,
    has_reported: bool,
}

/// Number of writes in `ours` that `theirs`, an earlier clock of `peer`, lacks, without those that it has made since.
fn lacked(ours: &Clock, theirs: &Clock, peer: NodeId) -> u64 {
    ours.only(ours.replicas().filter(|replica| replica.node != peer)).count_minus(theirs)
}

impl CatchUp {
    pub(crate) fn disconnected(&mut self, id: NodeId) {
        if let Some(open) = &mut self.open {
            open.waiting.remove(&id);
        }
    }

    /// A member is reported as alive, or a peer has brought a write of it. If it was offline, it is about to connect, and its
    /// writes may arrive before it does.
    pub(crate) fn expect_return(&mut self, cx: &mut Context, state: &State, id: NodeId) {
        if !state.is_alive(id) && state.last_clock(id).is_some() && !state.peers().contains_key(&id) {
            self.begin(cx, state);
        }
    }

    pub(crate) fn connected(&mut self, cx: &mut Context, state: &State, id: NodeId) {
        let was_indirect = self.indirect.remove(&id);
        let last = state.last_clock(id).filter(|_| !was_indirect);
        let open = self.begin(cx, state);
        let lacked = last.map_or(0, |theirs| lacked(&open.baseline, theirs, id));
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
        // Connections that keep flapping must not keep it open.
        open.open_until = (now + JOIN_WINDOW).min(open.began + 3 * JOIN_WINDOW);
        open
    }

    /// A message of a peer has arrived.
    pub(crate) fn on_message(&mut self, id: NodeId) {
        self.indirect.remove(&id);
    }

    /// More is known about a peer's clock. The first complete one may lack more than we remember: the peer may be new,
    /// or have lost its disk.
    pub(crate) fn learned(&mut self, state: &State, id: NodeId) {
        let returning = self.open.as_mut().and_then(|open| open.waiting.get_mut(&id));
        let Some((returning, peer)) = returning.zip(state.peers().get(&id)) else { return };
        if !returning.has_reported && (peer.has_reported_all() || state.is_in_sync(peer)) {
            returning.has_reported = true;
            returning.lacked = returning.lacked.max(returning.ours.count_minus(peer.known()));
        }
    }

    /// A write has become visible.
    pub(crate) fn applied(&mut self, dot: Option<Dot>, path: Path) {
        let Some(open) = &mut self.open else { return };
        match path {
            Path::Synced { from } | Path::Transferred { from } => {
                open.sources.insert(from);
                open.by_cells |= matches!(path, Path::Transferred { .. });
            }
            Path::Local | Path::Pushed { .. } | Path::Relayed { .. } => {
                dot.into_iter().for_each(|dot| _ = open.baseline.insert(dot));
            }
        }
    }

    /// Ends the catch-up if it is complete, or makes no progress. It needs no timer, because each round calls it.
    pub(crate) fn settle(&mut self, cx: &mut Context, state: &State) {
        let Some(mut open) = self.open.take_if(|open| open.is_over(cx, state)) else { return };
        self.indirect = state.members().online().filter(|id| !open.has_synced(state, *id)).collect();
        if open.done.is_empty() {
            (open.done, open.done_at) = (open.sources, cx.now());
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
        // Stops at the first peer that still differs, so that an input costs one comparison.
        while let Some(first) = self.waiting.first_entry()
            && first.get().has_caught_up(state, *first.key())
        {
            let (id, returning) = first.remove_entry();
            self.finish(id, &returning, cx.now());
        }
        if self.waiting.is_empty() {
            let mut expected = state.members().others().filter(|member| !member.stopped);
            return self.open_until <= cx.now() || expected.all(|member| self.has_synced(state, member.node));
        }
        if !self.is_stuck(cx, state) {
            return false;
        }
        for (id, returning) in std::mem::take(&mut self.waiting) {
            if returning.has_caught_up(state, id) {
                self.finish(id, &returning, cx.now());
            }
        }
        true
    }

    fn has_synced(&self, state: &State, id: NodeId) -> bool {
        self.done.contains(&id) || state.agrees(id)
    }

    fn finish(&mut self, id: NodeId, returning: &ReturningPeer, now: Moment) {
        self.done.insert(id);
        self.done_at = now;
        self.sent = self.sent.max(returning.lacked);
    }

    /// Whether nothing has moved in either direction between two checks.
    fn is_stuck(&mut self, cx: &Context, state: &State) -> bool {
        if cx.now() < self.check_at || state.replica().session().is_some() {
            return false;
        }
        self.check_at = cx.now() + cx.config().exchange_timeout;
        let lacks = |(id, returning): (&NodeId, &ReturningPeer)| {
            state.peers().get(id).map_or(0, |peer| returning.ours.count_minus(peer.known()))
        };
        let lacking = self.waiting.iter().map(lacks).fold(0, u64::saturating_add);
        let progress = Some((state.replica().clock().count_minus(&self.baseline), lacking));
        std::mem::replace(&mut self.progress, progress) == progress
    }
}

impl ReturningPeer {
    /// Whether the peer holds what we held, and we hold what it has reported.
    fn has_caught_up(&self, state: &State, id: NodeId) -> bool {
        let Some(peer) = state.peers().get(&id).filter(|_| self.has_reported) else { return false };
        state.is_in_sync(peer)
            || peer.known().contains_all(&self.ours) && state.replica().clock().contains_all(peer.known())
    }
}
