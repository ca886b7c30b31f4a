//! Recovery of a connection that is open but silent.
//!
//! TCP doubles its retransmission timeout (RFC 6298, section 5.5), so a connection can stay silent for twice
//! as long as its path was cut. From the suspicion on, the peer is therefore dialled again, and a
//! connection that opens replaces the silent one.
//!
//! If other members keep reaching the peer meanwhile, only this path is cut. The connection is then closed,
//! so that a relay can take over.
//!
//! For example, a firewall begins to drop the packets between this node and bob. Each second,
//! [`Recovery::check`] starts an *investigation*, which asks other members to ping him. Their success is a
//! *confirmation*. After the first one bob is dialled again, and after the fourth his connection is closed.

use crate::connect::connections::Route;
use crate::context::{Context, Effect};
use crate::detector::links::Links;
use crate::io::Output;
use crate::timers::Timer;
use crate::view::View;
use chinwag_base::{MemberState, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The checks with a confirmation by another member after which a silent connection is closed. Until then
/// a new dial has had its time, and a congested link has delivered some bytes.
const CONFIRMATIONS_MAX: u32 = 4;

#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// For each peer with a silent connection, the number of checks that have found a confirmation.
    silent: BTreeMap<NodeId, u32>,
}

impl Recovery {
    /// Begins the checks of a peer whose ping has had its time.
    pub(crate) fn on_ping_timeout(&mut self, cx: &mut Context, links: &Links, peer: NodeId) {
        if links.is_unanswered(&peer) && !self.is_silent(&peer) {
            self.silent.insert(peer, 0);
            cx.set_timer(Timer::Recovery(peer), cx.now() + CHECK_INTERVAL);
        }
    }

    pub(crate) fn is_silent(&self, peer: &NodeId) -> bool {
        self.silent.contains_key(peer)
    }

    pub(crate) fn end(&mut self, cx: &mut Context, peer: NodeId) {
        if self.silent.remove(&peer).is_some() {
            cx.cancel_timer(Timer::Recovery(peer));
        }
    }

    /// Closes the silent connections through `relay`, whose own connection was replaced. They would stay on
    /// the old one until its back-off ends.
    pub(crate) fn close_circuits(&self, cx: &mut Context, relay: NodeId) {
        for &peer in self.silent.keys() {
            if cx.connections().route(&peer) == Some(Route::Relay(relay)) {
                cx.output(Output::Close { peer });
            }
        }
    }

    /// Dials a silent peer again, or closes its connection. Runs each second until a frame arrives.
    pub(crate) fn check(
        &mut self,
        cx: &mut Context,
        view: &View,
        links: &Links,
        peer: NodeId,
        is_investigating: bool,
    ) {
        if !view.is_online(&peer) || !cx.is_connected(&peer) {
            return self.end(cx, peer);
        }
        let Some(entry) = view.get(&peer) else { return };
        let Some(confirmations) = self.silent.get_mut(&peer) else { return };

        cx.set_timer(Timer::Recovery(peer), cx.now() + CHECK_INTERVAL);
        if links.is_overloaded(cx) || view.has_stopped() {
            return;
        }

        // A suspect's process may only be paused. So just the members that investigate it dial it again, and
        // not all those that have pinged it for them.
        let is_suspect = entry.last_state() == MemberState::Suspect;
        if is_suspect && !is_investigating {
            return;
        }

        if links.was_confirmed_within(cx, &peer, CHECK_INTERVAL * 3 / 2) {
            *confirmations += 1;
        }
        if *confirmations >= CONFIRMATIONS_MAX {
            if cx.connections().is_direct(&peer) {
                cx.effect(Effect::PathCut(peer));
            }
            cx.output(Output::Close { peer });
            return self.end(cx, peer);
        }

        if cx.connections().is_direct(&peer) && (is_suspect || *confirmations > 0) {
            cx.output(Output::Redial { peer, addresses: entry.addresses().to_vec() });
        }
        cx.effect(Effect::Investigate(peer));
    }
}
