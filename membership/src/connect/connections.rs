//! Routes: how each peer is connected, and the state of the detours to those without a direct connection.
//!
//! In an overlay on one LAN all of this stays empty. `detours` has the algorithm.

use chinwag_base::{Address, Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Seconds between knocks for one peer. The last interval repeats.
const KNOCK_INTERVALS_S: [u64; 4] = [5, 30, 120, 600];
/// Dials that peers can cause are counted over this time. A NAT stays open for longer than this after a dial.
const WINDOW: Duration = Duration::from_secs(10);
/// Dials per window in answer to knocks, so that a member can't aim this node's packets at a host.
const KNOCK_DIALS_MAX: u32 = 8;
/// Dials per window for new addresses of one member, for the same reason. One move changes a record twice.
const MOVE_DIALS_MAX: u32 = 4;

/// How the frames to a peer travel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// Directly, within one machine, LAN or VPN.
    Near,
    /// Directly, to a public address.
    Internet,
    /// Through this member.
    Relay(NodeId),
}

/// Whether a member has gained a public address, at which dials that have failed may succeed.
pub(crate) fn has_new_public(before: &[Address], after: &[Address]) -> bool {
    after.iter().any(|address| address.is_public() && !before.contains(address))
}

/// Counts events in a [`WINDOW`].
#[derive(Debug, Default)]
struct Budget {
    until: Moment,
    spent: u32,
}

impl Budget {
    fn spend(&mut self, now: Moment, max: u32) -> bool {
        if now >= self.until {
            *self = Budget { until: now + WINDOW, spent: 0 };
        }
        self.spent = self.spent.saturating_add(1);
        self.spent <= max
    }
}

/// The attempts to connect to one peer.
#[derive(Debug, Default)]
pub(crate) struct Detour {
    knocks: usize,
    next_knock: Moment,
    answers: Budget,
    moves: Budget,
    /// Since when its relayed connection is silent or gone.
    failing_since: Option<Moment>,
}

impl Detour {
    /// Whether a knock is due. If so, plans the next one. Only a passing fault keeps an open peer relayed, so its
    /// intervals stay short.
    pub(crate) fn take_knock(&mut self, now: Moment, is_open: bool) -> bool {
        let is_due = now >= self.next_knock;
        if is_due {
            self.next_knock = now + Duration::from_secs(KNOCK_INTERVALS_S[self.knocks]);
            self.knocks = (self.knocks + 1).min(if is_open { 1 } else { KNOCK_INTERVALS_S.len() - 1 });
        }
        is_due
    }

    /// Whether the peer's new address may be dialled at once. If so, the knocks begin anew.
    pub(crate) fn take_move(&mut self, now: Moment) -> bool {
        let may = self.moves.spend(now, MOVE_DIALS_MAX);
        if may {
            (self.knocks, self.next_knock) = (0, now);
        }
        may
    }

    /// Notes whether the relayed connection is failing, and returns for how long it has been.
    pub(crate) fn failing_for(&mut self, now: Moment, is_failing: bool) -> Duration {
        let since = self.failing_since.filter(|_| is_failing).unwrap_or(now);
        self.failing_since = is_failing.then_some(since);
        now.since(since)
    }
}

/// Routes and detours. Both hold only connected peers and known members.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    /// All routes but [`Route::Near`]. A route stays after its connection's end: the next one is likely to be the same.
    far: BTreeMap<NodeId, Route>,
    detours: BTreeMap<NodeId, Detour>,
    answers: Budget,
}

impl Routes {
    /// Whether no member has been connected across the internet.
    pub(crate) fn are_all_near(&self) -> bool {
        self.far.is_empty()
    }

    pub(crate) fn of(&self, peer: &NodeId) -> Route {
        self.far.get(peer).copied().unwrap_or(Route::Near)
    }

    /// The relay of the present or the last connection to a peer.
    pub(crate) fn relay_of(&self, peer: &NodeId) -> Option<NodeId> {
        match self.of(peer) {
            Route::Relay(relay) => Some(relay),
            Route::Near | Route::Internet => None,
        }
    }

    /// The peers that have a relay, each with its relay.
    pub(crate) fn relayed(&self) -> impl Iterator<Item = (NodeId, NodeId)> + '_ {
        self.far.keys().filter_map(|peer| Some((*peer, self.relay_of(peer)?)))
    }

    pub(crate) fn set(&mut self, peer: NodeId, route: Route) {
        match route {
            Route::Near => self.far.remove(&peer),
            Route::Internet | Route::Relay(_) => self.far.insert(peer, route),
        };
        match route {
            Route::Relay(_) => self.detour(peer).failing_since = None,
            Route::Near | Route::Internet => drop(self.detours.remove(&peer)),
        }
    }

    pub(crate) fn detour(&mut self, peer: NodeId) -> &mut Detour {
        self.detours.entry(peer).or_default()
    }

    /// Whether a knock of this peer may be answered by a dial.
    pub(crate) fn take_answer(&mut self, now: Moment, peer: NodeId) -> bool {
        self.detour(peer).answers.spend(now, 1) && self.answers.spend(now, KNOCK_DIALS_MAX)
    }

    /// Begins all detours anew, because this node has another address.
    pub(crate) fn restart_detours(&mut self) {
        self.detours.clear();
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&NodeId) -> bool) {
        self.far.retain(|peer, _| is_kept(peer));
        self.detours.retain(|peer, _| is_kept(peer));
    }
}
