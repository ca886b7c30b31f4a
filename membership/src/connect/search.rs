//! The search for members, before a client decides alone.
//!
//! Suppose that bob's Wi-Fi was away for a minute, so he holds ada for down, and his next dial of her is half a
//! minute away. Now the Wi-Fi is back, and a script sets a key `--if absent`. ada may have that key, so bob
//! first checks which members he can reach now:
//!
//! 1. He dials each missing member and relay server, whatever its back-off, and pings each silent peer.
//! 2. The search ends when each member has answered or its dial has failed, and after three seconds at most.
//! 3. Only a [conclusive](is_conclusive) failure counts.
//! 4. If no member has answered, that result counts for the next ten seconds, so that a script of a hundred
//!    conditions on a lone laptop stays quick. A connection, a sleep or a change of network ends that time.

use super::dialer::Dialer;
use crate::context::{Context, Effect};
use crate::detector::links::Links;
use crate::io::DialFailure;
use crate::relay::client::RelayClient;
use crate::timers::Timer;
use crate::view::View;
use chinwag_base::limits::{FAILED_SEARCH_MS, MEMBER_WAIT_MS};
use chinwag_base::{Moment, NodeId};
use std::collections::BTreeSet;
use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) enum Search {
    #[default]
    Idle,
    Running {
        /// The members that it looks for, the most promising first.
        members: Vec<NodeId>,
        /// Those whose dial has failed, or that have no address.
        failed: BTreeSet<NodeId>,
        /// Whether the machine has slept or changed its network meanwhile, so that a failure may be outdated.
        is_disturbed: bool,
    },
    /// No member has answered.
    Failed { until: Moment },
}

/// Whether a dial that has failed in the first three seconds of a wait shows that its member is out of reach.
///
/// A timeout takes longer than that, so it belongs to a dial from before the sleep or the dropout. And a relay
/// server may still reach the member. It reports no failure, so only the end of the wait rules that out.
pub(crate) fn is_conclusive(why: &DialFailure, relays: &RelayClient) -> bool {
    *why != DialFailure::TimedOut && !relays.is_any_usable()
}

impl Search {
    pub(crate) fn is_running(&self) -> bool {
        matches!(self, Search::Running { .. })
    }

    /// Begins a search for the `missing` and the connected members, unless one is running or has just failed.
    /// Returns whether it has begun.
    pub(crate) fn begin(&mut self, cx: &mut Context, view: &View, missing: &[NodeId]) -> bool {
        let has_just_failed = matches!(self, Search::Failed { until } if cx.now() < *until);
        if self.is_running() || has_just_failed || view.has_stopped() {
            return false;
        }
        let mut members = cx.peers();
        for peer in &members {
            cx.effect(Effect::Ping(*peer));
        }
        members.extend(missing);
        *self = Search::Running { members, failed: BTreeSet::new(), is_disturbed: false };
        cx.set_timer(Timer::Search, cx.now() + Duration::from_millis(MEMBER_WAIT_MS));
        true
    }

    pub(crate) fn on_dial_failed(&mut self, peer: NodeId, why: &DialFailure) {
        // The member is dialled again after a timeout: see `is_conclusive`.
        if let Search::Running { members, failed, .. } = self
            && *why != DialFailure::TimedOut
            && members.contains(&peer)
        {
            failed.insert(peer);
        }
    }

    pub(crate) fn on_connected(&mut self) {
        if matches!(self, Search::Failed { .. }) {
            *self = Search::Idle;
        }
    }

    /// Forgets all failures, because the machine has slept or is on another network.
    pub(crate) fn on_network_changed(&mut self) {
        match self {
            Search::Running { failed, is_disturbed, .. } => {
                failed.clear();
                *is_disturbed = true;
            }
            Search::Idle | Search::Failed { .. } => *self = Search::Idle,
        }
    }

    /// Dials the members that have no result yet, as far as the dialer has room, and applies rule 2.
    pub(crate) fn advance(
        &mut self,
        cx: &mut Context,
        view: &View,
        links: &Links,
        dialer: &mut Dialer,
        relays: &RelayClient,
    ) {
        let Search::Running { members, failed, .. } = self else { return };
        let mut is_complete = true;
        for &member in &*members {
            let is_open = !cx.is_connected(&member) && !failed.contains(&member);
            if is_open && !dialer.dial_for_search(cx, view, links, member) {
                failed.insert(member);
            }
            let is_unreachable = failed.contains(&member) && !relays.is_any_usable();
            is_complete &= is_unreachable || has_answered(cx, view, &member);
        }
        if is_complete || view.has_stopped() {
            self.end(cx, view);
        }
    }

    pub(crate) fn end(&mut self, cx: &mut Context, view: &View) {
        let Search::Running { members, is_disturbed, .. } = self else { return };
        cx.cancel_timer(Timer::Search);
        *self = if *is_disturbed || members.iter().any(|member| has_answered(cx, view, member)) {
            Search::Idle
        } else {
            Search::Failed { until: cx.now() + Duration::from_millis(FAILED_SEARCH_MS) }
        };
    }
}

/// Whether requests wait for this member, so that the search needn't.
fn has_answered(cx: &Context, view: &View, member: &NodeId) -> bool {
    let is_awaited = view.get(member).is_some_and(|entry| entry.is_online() && !entry.is_silent());
    is_awaited && cx.is_connected(member) && !cx.connections().is_stale(member)
}
