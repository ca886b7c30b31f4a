//! Convergence: whether all members are known to hold our state, and for how long some member has lacked a write.
//!
//! An offline member never counts as agreeing, even if it has acknowledged all our writes: it may have writes of its own.

use crate::Event;
use crate::context::Context;
use crate::state::State;
use chinwag_base::{Moment, NodeId};
use std::collections::BTreeSet;
use std::time::Duration;

/// Minimum time between two [`Event::Partial`]: with no other member online, every commit would cause one.
const PARTIAL_SPACING: Duration = Duration::from_secs(1);

/// Which members are known to hold our state now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Convergence {
    /// All members. This includes an overlay of one.
    All,
    /// All online members, which may be this node alone.
    Online {
        /// The offline members; never empty.
        missing: Vec<NodeId>,
    },
    /// Not even all online members.
    Differing {
        /// The online members that differ, or whose state is unknown. May be empty before the member list has arrived.
        differing: Vec<NodeId>,
        /// The offline members.
        missing: Vec<NodeId>,
    },
}

/// The online peers that hold our state, and the last reported status.
#[derive(Debug)]
pub(crate) struct Agreement {
    in_sync: BTreeSet<NodeId>,
    status: Status,
    /// The oldest write that some member may lack.
    oldest_write: Option<Age>,
    /// No write that arrives now was missing anywhere before this moment. `None` after a restart, where it may be days old.
    converged_at: Option<Moment>,
    /// Whether our state has changed since the last report of either kind.
    has_unreported_change: bool,
    /// The lowest number of agreeing members since the last report.
    fewest_agreeing: usize,
    partial_from: Moment,
}

/// The result of the last comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    /// There is no other member.
    Alone,
    /// An online member is not known to hold our state.
    Differing { since: Moment },
    /// The online members agree, and some are offline.
    Partial,
    /// All members agree.
    Converged,
}

/// An age that keeps growing. A [`Moment`] can't lie before the start of the machine.
#[derive(Debug, Clone, Copy)]
struct Age {
    was: Duration,
    at: Moment,
}

impl Age {
    fn at(self, now: Moment) -> Duration {
        self.was + now.since(self.at)
    }
}

impl Agreement {
    /// `is_newcomer` means that this node has never synchronised with a member, so it has lacked nothing before `now`.
    pub(crate) fn new(is_newcomer: bool, now: Moment) -> Self {
        Agreement {
            in_sync: BTreeSet::new(),
            status: Status::Differing { since: now },
            oldest_write: None,
            converged_at: is_newcomer.then_some(now),
            has_unreported_change: false,
            fewest_agreeing: 1,
            partial_from: now,
        }
    }

    /// Whether another member is online, and all online members hold our state.
    pub(crate) fn online_peers_agree(&self) -> bool {
        !self.in_sync.is_empty() && matches!(self.status, Status::Partial | Status::Converged)
    }

    pub(crate) fn convergence(&self, state: &State) -> Convergence {
        let missing = state.members().offline().collect();
        match self.status {
            Status::Alone | Status::Converged => Convergence::All,
            Status::Partial => Convergence::Online { missing },
            Status::Differing { .. } => {
                let differing = state.members().online().filter(|id| !self.in_sync.contains(id)).collect();
                Convergence::Differing { differing, missing }
            }
        }
    }

    /// Compares these peers with our state again.
    pub(crate) fn compare_peers(&mut self, state: &mut State, peers: impl IntoIterator<Item = NodeId>) {
        for peer in peers {
            state.note_if_in_sync(peer);
            if state.agrees(peer) {
                self.in_sync.insert(peer);
            } else {
                self.in_sync.remove(&peer);
            }
        }
    }

    /// Notes a write that some member has lacked for `age`. That is measured with two wall clocks, so it is capped at the time
    /// since the last convergence.
    pub(crate) fn note_write(&mut self, age: Duration, now: Moment) {
        let age = self.converged_at.map_or(age, |at| age.min(now.since(at)));
        if self.oldest_write.is_none_or(|oldest| oldest.at(now) < age) {
            self.oldest_write = Some(Age { was: age, at: now });
        }
    }

    /// Reports changes. `has_changed` means that our own state has changed since the last check.
    pub(crate) fn check(&mut self, cx: &mut Context, state: &State, has_changed: bool) {
        let (now, members) = (cx.now(), state.members());
        let (before, agreeing) = (self.status, self.in_sync.len() + 1);
        let since = if let Status::Differing { since } = before { since } else { now };
        // An online member without a connection counts as different, because its state is unknown.
        self.status = match members.count() {
            _ if !members.are_known() || agreeing <= members.alive_others() => Status::Differing { since },
            1 => Status::Alone,
            all if agreeing == all => Status::Converged,
            _ => Status::Partial,
        };
        self.has_unreported_change |= has_changed;
        self.fewest_agreeing = self.fewest_agreeing.min(members.alive_others() + 1);
        if before == Status::Converged && (has_changed || matches!(self.status, Status::Differing { .. })) {
            cx.event(Event::Diverged { digest: state.replica().digest() });
        }
        match self.status {
            Status::Converged if before != Status::Converged || has_changed => {
                let lacked = self.oldest_write.take().map_or(Duration::ZERO, |oldest| oldest.at(now));
                let after = lacked.max(now.since(since));
                cx.event(Event::Converged { digest: state.replica().digest(), members: agreeing, after });
                self.converged_at = Some(now);
                (self.has_unreported_change, self.fewest_agreeing) = (false, agreeing);
            }
            // A member that merely goes offline lacks nothing yet.
            Status::Partial
                if (self.has_unreported_change || agreeing > self.fewest_agreeing)
                    && self.partial_from <= now =>
            {
                let (digest, missing) = (state.replica().digest(), members.offline().collect());
                cx.event(Event::Partial { digest, members: agreeing, missing });
                self.partial_from = now + PARTIAL_SPACING;
                (self.has_unreported_change, self.fewest_agreeing) = (false, agreeing);
            }
            // Before the first list of members, nothing shows that this node is really alone.
            Status::Alone if members.get(cx.me().node).is_some() => {
                (self.oldest_write, self.converged_at) = (None, Some(now));
            }
            _ => {}
        }
    }
}
