//! Counts the writes received and sent when members reconnect.
//!
//! Suppose that ada makes 3 writes on a train, while the other members make 40. When she is back, one event
//! should say that she has received 40 writes and sent 3. The crate's documentation explains the
//! [terms](crate#terms).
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
use crate::{Event, Member, Path};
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
    /// Peers that have kept their connection in an outage, and have sent nothing since.
    interrupted: BTreeSet<NodeId>,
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
    /// The number of local writes that each returning peer lacked. It outlasts the peer's connection.
    lacked: BTreeMap<NodeId, u64>,
    /// Whether a state transfer has brought some of the writes.
    by_cells: bool,
    /// Until when the catch-up waits for further members to return.
    open_until: Moment,
    /// When progress is checked next. `progress` has the counts of received and unsent writes at the last
    /// check.
    check_at: Moment,
    progress: Option<(u64, u64)>,
}

#[derive(Debug)]
struct ReturningPeer {
    /// The local clock when the peer returned.
    ours: Clock,
    /// From when the peer's reports are current. An old connection first delivers its delayed frames.
    current_from: Moment,
    /// Whether the peer's whole clock has arrived since `current_from`.
    has_reported: bool,
}

/// Counts the writes in `ours` that `theirs`, an earlier clock of `peer`, lacks.
/// The peer's own writes don't count.
fn count_lacked_writes(ours: &Clock, theirs: &Clock, peer: NodeId) -> u64 {
    ours.only(ours.replicas().filter(|replica| replica.node != peer)).count_minus(theirs)
}

impl CatchUp {
    pub(crate) fn on_peer_disconnected(&mut self, id: NodeId) {
        self.interrupted.remove(&id);
        if let Some(open) = &mut self.open {
            open.waiting.remove(&id);
        }
    }

    /// Begins a catch-up if the offline member `id` is reported alive, or a write by that member arrives.
    /// Such a member is about to return, and its writes may arrive first.
    pub(crate) fn expect_return(&mut self, cx: &mut Context, state: &State, id: NodeId) {
        let is_disconnected = state.shown(id).clock().is_some() && !state.peers().contains_key(&id);
        if !state.is_alive(id) && (is_disconnected || self.interrupted.contains(&id)) {
            self.begin(cx, state);
        }
    }

    /// Call this before `state` has the member's new state.
    pub(crate) fn on_member(&mut self, cx: &mut Context, state: &State, member: &Member) {
        // The member is down, or this node has slept, while their connection is still open.
        if matches!(member.state, MemberState::Down | MemberState::Connecting)
            && state.members().get(member.node).is_some_and(|old| old.state != member.state)
            && state.peers().contains_key(&member.node)
        {
            self.interrupted.insert(member.node);
        }
        if !member.state.is_online() || state.is_alive(member.node) {
            return;
        }
        if self.interrupted.contains(&member.node) {
            // Its old connection may stay silent for seconds, while a third member passes on the writes and
            // a bit shows that it agrees. So its missed writes are counted now.
            self.add_returning(cx, state, member.node, cx.now() + RETURNING_PEERS_WINDOW);
        } else {
            self.expect_return(cx, state, member.node);
        }
    }

    /// Call this while `state` has no connection to the peer.
    pub(crate) fn on_peer_connected(&mut self, cx: &mut Context, state: &State, id: NodeId) {
        self.add_returning(cx, state, id, cx.now());
    }

    /// Makes the catch-up wait for the peer `id`.
    fn add_returning(&mut self, cx: &mut Context, state: &State, id: NodeId, current_from: Moment) {
        let was_indirect = self.indirect.remove(&id);
        let open = self.begin(cx, state);
        let ours = open.baseline.clone();
        if !was_indirect && let Some(theirs) = state.shown(id).clock() {
            open.record_lacked(id, count_lacked_writes(&ours, &theirs, id));
        }
        open.waiting.insert(id, ReturningPeer { ours, current_from, has_reported: false });
    }

    /// Begins a catch-up, or extends the running one.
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
                lacked: BTreeMap::new(),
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
    pub(crate) fn on_message(&mut self, cx: &mut Context, state: &State, id: NodeId) {
        if self.interrupted.remove(&id) {
            self.add_returning(cx, state, id, cx.now() + RETURNING_PEERS_WINDOW);
        }
        self.indirect.remove(&id);
    }

    /// Counts the writes that a returning peer lacks, once its first complete clock arrives.
    /// The peer may lack more than its stored clock suggests, because it may be new or have lost its disk.
    pub(crate) fn on_known_clock_advanced(&mut self, cx: &Context, state: &State, id: NodeId) {
        let Some(open) = &mut self.open else { return };
        let Some(returning) = open.waiting.get_mut(&id) else { return };
        let Some(peer) = state.peers().get(&id) else { return };
        if !returning.has_reported && returning.current_from <= cx.now() && peer.has_reported_all() {
            returning.has_reported = true;
            let lacked = returning.ours.count_minus(peer.known_clock());
            open.record_lacked(id, lacked);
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
            Path::Local | Path::Pushed { .. } | Path::Relayed { .. } | Path::Mailed { .. } => {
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
        let sent = open.done.iter().filter_map(|id| open.lacked.get(id).copied()).max().unwrap_or(0);
        if open.done.is_empty() {
            // No peer has caught up, so the event names the peers that have delivered writes.
            open.done = open.sources;
            open.done_at = cx.now();
        }
        cx.event(Event::CaughtUp {
            peers: open.done.into_iter().collect(),
            received: state.replica().clock().count_minus(&open.baseline),
            sent,
            by_cells: open.by_cells,
            after: open.done_at.since(open.began),
        });
    }
}

impl ActiveCatchUp {
    /// Moves the peers that have caught up from `waiting` to `done`, and returns whether the catch-up ends.
    fn is_over(&mut self, cx: &Context, state: &State) -> bool {
        // Stop at the first peer that hasn't caught up, so that each input to `Gossip` costs only one clock
        // comparison.
        while let Some(first) = self.waiting.first_entry()
            && first.get().has_caught_up(state, *first.key())
        {
            let (id, _) = first.remove_entry();
            self.mark_caught_up(id, cx.now());
        }

        if self.waiting.is_empty() {
            // Further members may be about to return, except those that have announced their shutdown.
            let mut expected = state.members().others().filter(|member| member.state != MemberState::Stopped);
            return self.open_until <= cx.now() || expected.all(|member| self.has_synced(state, member.node));
        }

        if !self.is_stuck(cx, state) {
            return false;
        }
        // The catch-up gives up on the first peer, but those behind it may have caught up.
        for (id, returning) in std::mem::take(&mut self.waiting) {
            if returning.has_caught_up(state, id) {
                self.mark_caught_up(id, cx.now());
            }
        }
        true
    }

    fn has_synced(&self, state: &State, id: NodeId) -> bool {
        self.done.contains(&id) || state.shown(id).agrees()
    }

    fn mark_caught_up(&mut self, id: NodeId, now: Moment) {
        self.done.insert(id);
        self.done_at = now;
    }

    fn record_lacked(&mut self, id: NodeId, writes: u64) {
        let most = self.lacked.entry(id).or_default();
        *most = writes.max(*most);
    }

    /// Whether no write was received from or delivered to a returning peer between the last two progress
    /// checks.
    fn is_stuck(&mut self, cx: &Context, state: &State) -> bool {
        if state.replica().session().is_some() {
            // The counts don't change during a state transfer, so they prove nothing after an aborted one.
            self.progress = None;
            return false;
        }
        if cx.now() < self.check_at {
            return false;
        }
        self.check_at = cx.now() + cx.config().exchange_timeout;
        let mut unsent: u64 = 0;
        for (id, returning) in &self.waiting {
            if let Some(peer) = state.peers().get(id) {
                unsent = unsent.saturating_add(returning.ours.count_minus(peer.known_clock()));
            }
        }
        let received = state.replica().clock().count_minus(&self.baseline);
        let progress = Some((received, unsent));
        let is_unchanged = self.progress == progress;
        self.progress = progress;
        is_unchanged
    }
}

impl ReturningPeer {
    /// Whether the peer has all writes that this node had at the reconnect, and this node has all writes that
    /// the peer reported.
    fn has_caught_up(&self, state: &State, id: NodeId) -> bool {
        let Some(peer) = state.peers().get(&id) else { return false };
        // A summary of the state from before the return may have waited in the connection.
        if state.shown(id).is_in_sync() && !(state.is_marked(id) && self.ours == *state.replica().clock()) {
            return true;
        }
        self.has_reported
            && peer.known_clock().contains_all(&self.ours)
            && state.replica().clock().contains_all(peer.known_clock())
    }
}
