//! Dials the addresses that machines announce on the local network.
//!
//! For example, ada and bob wake in an office with new addresses. bob announces his id and his address by
//! mDNS, and ada dials it at once, and again every few seconds until they connect.
//!
//! An announcement has no signature, so a stranger in a cafe can announce any id, also bob's. Therefore an
//! announcement is forgotten after [`LIFETIME`], and at a change of network. It never reaches the
//! [`dialer`](super::dialer): each one has a dial of its own, whose failure counts only if bob himself denies
//! it. So a false address neither delays the addresses that bob has signed, nor is its refusal taken for a
//! sign of his crash.

use crate::context::Context;
use crate::event::Event;
use crate::io::Output;
use crate::timers::Timer;
use crate::view::View;
use chinwag_base::limits::{
    LAN_ADDRESSES_MAX, LAN_ANNOUNCEMENTS_MAX, LAN_ANNOUNCEMENTS_PER_SENDER_MAX, LAN_UNKNOWN_PEERS_MAX,
};
use chinwag_base::{Address, Moment, NodeId};
use core::net::IpAddr;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an address is tried after its last announcement: enough for three dials that time out.
const LIFETIME: Duration = Duration::from_secs(20);
/// The interval between dials begins with this, and grows by it.
const RETRY_STEP: Duration = Duration::from_secs(1);
/// Two members behind firewalls connect only while both dial, so the interval stays below a dial's timeout.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(3);
/// A connected node waits this long before it dials an unknown peer. That is mostly a newcomer, whose record
/// arrives meanwhile, and which all members would otherwise dial at the same moment.
const UNKNOWN_PEER_DELAY: Duration = Duration::from_secs(1);
/// A member counts as unreachable when it needs this many dials, which is after three seconds.
const UNREACHABLE_DIALS_MIN: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Announcements {
    /// At most [`LAN_ANNOUNCEMENTS_MAX`].
    pending: Vec<PendingAnnouncement>,
    /// The members that were dialled in vain, each with the time of its announcement.
    unreachable: BTreeMap<NodeId, Moment>,
}

#[derive(Debug)]
struct PendingAnnouncement {
    sender: IpAddr,
    peer: NodeId,
    addresses: Vec<Address>,
    announced: Moment,
    dials: u32,
    next_dial: Moment,
}

impl Announcements {
    /// See [`Input::Discovered`](crate::Input::Discovered).
    pub(crate) fn add(
        &mut self,
        cx: &mut Context,
        view: &View,
        sender: IpAddr,
        peer: NodeId,
        mut addresses: Vec<Address>,
    ) {
        self.prune(cx, view);

        addresses.truncate(LAN_ADDRESSES_MAX);
        let now = cx.now();
        if let Some(same) = self.pending.iter_mut().find(|it| it.peer == peer && it.addresses == addresses) {
            same.announced = now;
            return;
        }

        if addresses.is_empty() || !is_wanted(cx, view, &peer) || !self.has_room(view, sender, &peer) {
            return;
        }

        let is_member = view.contains(&peer);
        cx.event(Event::Discovered { peer, address: addresses[0], is_member });
        let next_dial = if is_member || cx.peers().is_empty() { now } else { now + UNKNOWN_PEER_DELAY };
        self.pending.push(PendingAnnouncement {
            sender,
            peer,
            addresses,
            announced: now,
            dials: 0,
            next_dial,
        });
        self.dial_due(cx, view);
    }

    /// Starts the dials that are due, and sets the timer for the next one.
    pub(crate) fn dial_due(&mut self, cx: &mut Context, view: &View) {
        self.prune(cx, view);
        let now = cx.now();
        for pending in self.pending.iter_mut().filter(|it| it.next_dial <= now) {
            if pending.is_left_to_dialer(view) {
                pending.next_dial = now + RETRY_STEP;
                continue;
            }
            let timeout = LIFETIME - now.since(pending.announced);
            cx.output(Output::DialDiscovered {
                peer: pending.peer,
                addresses: pending.addresses.clone(),
                timeout,
            });

            pending.dials += 1;
            pending.next_dial = now + (RETRY_STEP * pending.dials).min(RETRY_INTERVAL_MAX);
            if pending.dials >= UNREACHABLE_DIALS_MIN && view.contains(&pending.peer) {
                self.unreachable.insert(pending.peer, pending.announced);
            }
        }
        cx.update_timer(Timer::DialDiscovered, self.pending.iter().map(|it| it.next_dial).min());
    }

    /// Forgets all announcements, because this machine may be on another network.
    pub(crate) fn clear(&mut self) {
        *self = Announcements::default();
    }

    /// Returns whether `peer` was being dialled.
    pub(crate) fn on_connected(&mut self, peer: &NodeId) -> bool {
        self.unreachable.remove(peer);
        self.pending.iter().any(|it| it.peer == *peer && it.dials > 0)
    }

    pub(crate) fn unreachable(&self) -> &BTreeMap<NodeId, Moment> {
        &self.unreachable
    }

    fn prune(&mut self, cx: &Context, view: &View) {
        self.pending.retain(|it| cx.now().since(it.announced) < LIFETIME && is_wanted(cx, view, &it.peer));
        self.unreachable.retain(|peer, _| view.contains(peer));
    }

    /// A new announcement never displaces another one, because it may be the false one of the two.
    fn has_room(&self, view: &View, sender: IpAddr, peer: &NodeId) -> bool {
        let of_sender = self.pending.iter().filter(|it| it.sender == sender).count();
        let unknown = self.pending.iter().filter(|it| !view.contains(&it.peer)).count();
        self.pending.len() < LAN_ANNOUNCEMENTS_MAX
            && of_sender < LAN_ANNOUNCEMENTS_PER_SENDER_MAX
            && (view.contains(peer) || unknown < LAN_UNKNOWN_PEERS_MAX)
    }
}

impl PendingAnnouncement {
    /// Whether the dialer tries these addresses anyway, at its [`pace`](super::pace).
    fn is_left_to_dialer(&self, view: &View) -> bool {
        let Some(member) = view.get(&self.peer) else { return false };
        let are_signed = self.addresses.iter().all(|address| member.addresses().contains(address));
        are_signed && (member.is_online() || member.is_connecting())
    }
}

/// Whether this node lacks a connection to `peer`, and should have one.
fn is_wanted(cx: &Context, view: &View, peer: &NodeId) -> bool {
    let is_removed = !view.contains(peer) && view.access().list().removal(peer).is_some();
    *peer != cx.me() && !cx.is_connected(peer) && view.should_dial(peer) && !is_removed && !view.has_stopped()
}
