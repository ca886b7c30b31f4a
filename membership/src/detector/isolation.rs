//! Isolation: detects that no member on another machine answers.
//!
//! For example, a laptop loses its Wi-Fi, and sees all members go down. It would see the same if their lids
//! had closed, so [`IsolationMonitor::check`] only reports the silence, and no cause. The silence ends with a
//! frame from one of them, or with a refused connection, which proves that the network works. Members on the
//! same machine don't count, since they are reachable without a network.
//!
//! A captive portal refuses connections too, in the name of every host behind it. So after a start, a sleep
//! or a change of network, a refusal proves nothing until some member has answered across that network.

use crate::connect::connections::Route;
use crate::context::Context;
use crate::detector::links::Links;
use crate::io::DialFailure;
use crate::quiet::{self, QUIET_VERDICT_DELAY};
use crate::view::View;
use crate::view::version::State;
use chinwag_base::{Address, Moment, NodeId, address};
use std::time::Duration;

/// Protocol periods that isolation waits beyond the time needed to detect a down member: the last sign of
/// life may have come just after a ping, and the next ping may have been lost.
const ISOLATION_MARGIN_PERIODS: u32 = 2;

/// The finding that no member on another machine answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Isolation {
    /// Duration of the silence, without the time in which this process was suspended.
    pub silent: Duration,
    /// Whether all their dials are refused, which a captive portal or a firewall does too.
    pub is_rejected: bool,
    /// Number of members that should answer.
    pub missed: usize,
    /// The member with the lowest id among those that should answer.
    pub first: NodeId,
}

#[derive(Debug)]
pub(super) struct IsolationMonitor {
    /// The last proof that the network works, apart from received frames; at first, the start of the process.
    contact: Moment,
    /// The last time at which this machine may have entered another network.
    network_changed: Moment,
}

impl IsolationMonitor {
    pub(super) fn new(now: Moment) -> Self {
        IsolationMonitor { contact: now, network_changed: now }
    }

    pub(super) fn on_network_changed(&mut self, cx: &Context) {
        self.network_changed = cx.now();
    }

    /// Whether a refused dial of `peer` can only have come from that peer's host, because this network has
    /// carried frames of a member that is as far away.
    pub(super) fn is_refusal_conclusive(
        &self,
        cx: &Context,
        view: &View,
        links: &Links,
        peer: &NodeId,
    ) -> bool {
        if !is_remote(cx, view, peer) {
            return true;
        }

        let is_across_internet = |id: &NodeId| cx.connections().last_route(id) == Route::Internet;
        let is_peer_on_our_lan = !is_across_internet(peer) && is_in_our_subnet(view, peer);
        for (id, heard) in links.last_heard_by_peer() {
            if heard <= self.network_changed {
                continue;
            }
            if id == peer || is_across_internet(id) {
                return true;
            }
            // Two laptops behind one portal still reach each other, so any other frame proves only the LAN.
            if is_peer_on_our_lan && is_remote(cx, view, id) {
                return true;
            }
        }
        false
    }

    /// Records a refused or denied dial of a remote peer as proof that the network works.
    pub(super) fn on_dial_failed(&mut self, cx: &Context, view: &View, peer: &NodeId, why: &DialFailure) {
        if matches!(why, DialFailure::Refused | DialFailure::Denied(_)) && is_remote(cx, view, peer) {
            self.contact = cx.now();
        }
    }

    /// Deducts a local stall from the silence.
    pub(super) fn on_stalled(&mut self, cx: &Context, view: &View, links: &Links, lasted: Duration) {
        self.contact = (self.last_contact(cx, view, links) + lasted).min(cx.now());
    }

    /// `Some` if all members on other machines have been silent for longer than it takes to detect that one
    /// is down.
    pub(super) fn check(&self, cx: &Context, view: &View, links: &Links, now: Moment) -> Option<Isolation> {
        let silent = now.since(self.last_contact(cx, view, links));
        let detection = cx.config().usual_curve().silence_at(cx.config().phi_down);
        let allowed = detection + cx.period() * ISOLATION_MARGIN_PERIODS;
        if silent <= allowed {
            return None;
        }
        let mut missed = Vec::new();
        for (id, entry) in view.iter() {
            // A member whose process is known to have ended is not expected to answer.
            let has_verdict = entry.state() == State::Down && entry.unverified().is_none();
            let has_ended = has_verdict || entry.state() == State::Stopped || links.is_refused(id);
            if !has_ended && is_remote(cx, view, id) {
                missed.push(*id);
            }
        }
        let first = *missed.first()?;
        let may_be_between_pings = |id: &NodeId| view.is_online(id) && quiet::is_quiet(cx, view, id);
        if silent <= allowed + QUIET_VERDICT_DELAY && missed.iter().any(may_be_between_pings) {
            return None;
        }
        let is_rejected =
            missed.iter().all(|id| matches!(links.failed_dial(id), Some((_, DialFailure::Rejected))));
        Some(Isolation { silent, is_rejected, missed: missed.len(), first })
    }

    /// The last proof that the network works, including frames from other machines.
    fn last_contact(&self, cx: &Context, view: &View, links: &Links) -> Moment {
        let mut last = self.contact;
        for (id, heard) in links.last_heard_by_peer() {
            if heard > last && is_remote(cx, view, id) {
                last = heard;
            }
        }
        last
    }
}

/// Whether a member runs on another machine.
pub(super) fn is_remote(cx: &Context, view: &View, id: &NodeId) -> bool {
    *id != cx.me()
        && view.get(id).is_some_and(|entry| !address::is_here(entry.addresses(), view.own_addresses()))
}

/// Whether a member has an address in a subnet of this machine.
fn is_in_our_subnet(view: &View, id: &NodeId) -> bool {
    let Some(entry) = view.get(id) else { return false };
    let is_shared = |own: &Address| {
        entry.addresses().iter().any(|theirs| address::is_same_subnet(own.socket.ip(), theirs.socket.ip()))
    };
    view.own_addresses().iter().filter(|own| !is_without_network(own)).any(is_shared)
}

/// Whether this machine has an address even while it is offline, as loopback and Docker's bridge do.
fn is_without_network(own: &Address) -> bool {
    own.is_loopback() || own.network() == address::Network::Bridge
}
