//! Recovery of a connection that is open but silent.
//!
//! TCP doubles its retransmission timeout (RFC 6298, section 5.5), so a connection can stay silent for twice
//! as long as its path was cut. From the suspicion on, the peer is therefore dialled again, and a
//! connection that opens replaces the silent one.
//!
//! If other members keep reaching the peer meanwhile, only this path is cut. The connection is then closed,
//! so that a relay can take over.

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

/// The number of such checks for each silent connection.
#[derive(Debug, Default)]
pub(crate) struct Recovery(BTreeMap<NodeId, u32>);

impl Recovery {
    /// Begins the checks of a peer whose ping has had its time.
    pub(crate) fn on_ping_timeout(&mut self, cx: &mut Context, links: &Links, peer: NodeId) {
        if links.is_unanswered(&peer) && !self.is_silent(&peer) {
            self.0.insert(peer, 0);
            cx.set_timer(Timer::Recovery(peer), cx.now() + CHECK_INTERVAL);
        }
    }

    pub(crate) fn is_silent(&self, peer: &NodeId) -> bool {
        self.0.contains_key(peer)
    }

    pub(crate) fn end(&mut self, cx: &mut Context, peer: NodeId) {
        if self.0.remove(&peer).is_some() {
            cx.cancel_timer(Timer::Recovery(peer));
        }
    }

    /// Closes the silent connections through `relay`, whose own connection was replaced. They would stay on
    /// the old one until its back-off ends.
    pub(crate) fn close_circuits(&self, cx: &mut Context, relay: NodeId) {
        for &peer in self.0.keys() {
            if cx.connections().route(&peer) == Some(Route::Relay(relay)) {
                cx.output(Output::Close { peer });
            }
        }
    }

    pub(crate) fn check(
        &mut self,
        cx: &mut Context,
        view: &View,
        links: &Links,
        peer: NodeId,
        is_investigating: bool,
    ) {
        let entry = view.get(&peer).filter(|entry| entry.is_online() && cx.is_connected(&peer));
        let Some((entry, confirmations)) = entry.zip(self.0.get_mut(&peer)) else {
            return self.end(cx, peer);
        };
        cx.set_timer(Timer::Recovery(peer), cx.now() + CHECK_INTERVAL);
        // A suspect may be stalled, so it gets the handshakes of its observers and not those of all probers.
        let is_suspect = entry.last_state() == MemberState::Suspect;
        if is_suspect && !is_investigating || links.is_overloaded(cx) || view.has_stopped() {
            return;
        }
        *confirmations += u32::from(links.was_confirmed_within(cx, &peer, CHECK_INTERVAL * 3 / 2));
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
