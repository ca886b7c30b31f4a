//! A member's connections to the overlay's relay servers.
//!
//! 1. A member stays connected to each server. A server never dials, so a lost one is redialled within
//!    [`REDIAL_INTERVAL_MAX`], without the long back-off of an absent member. After [`BRIEF_OUTAGE_MAX`], a
//!    metered member waits for up to a minute, unless it loses another server.
//! 2. A member that connects asks for a circuit to each member that it misses, also to the offline ones. The
//!    later of two members therefore finds the earlier one, and the server needs no directory. A request
//!    that the server neither grants nor refuses is repeated.
//! 3. A member sends its access list and the tickets of its invites on each connection, and when they change.
//!    It verifies and merges the access changes that a server passes on, like those of a peer.
//! 4. A server is pinged every 20 s, more often while it carries a circuit (`connect/nat.rs`), and when a
//!    member across the internet falls silent. These pings are measured in the detector's `Links`, so the rules
//!    for a relaying member apply to a server too.
//! 5. A connection is closed if a ping has no answer for [`SILENCE_MIN`], and no other frame has arrived on it,
//!    nor on its circuits.

use super::message::ToRelay;
use crate::context::{Context, Effect};
use crate::detector::links::Links;
use crate::event::Event;
use crate::io::Output;
use crate::quiet;
use crate::timers::Timer;
use crate::view::View;
use chinwag_base::limits::{ACCESS_CHANGES_PER_FRAME_MAX, DIAL_MS_MAX};
use chinwag_base::relay::{RelayAddress, Ticket};
use chinwag_base::{AccessChange, Moment, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The time from the start of a failed dial to the next one. It doubles with each failure.
const REDIAL_INTERVAL_MIN: Duration = Duration::from_millis(250);
const REDIAL_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// The same for a metered node after a long outage, and for one that is no member any more.
const SLOW_REDIAL_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// For this long, which covers the reboot of a server, a metered node dials it as often as other nodes do. It
/// pays for these 180 dials once for each outage, whereas a day of them would cost twenty times its pings.
const BRIEF_OUTAGE_MAX: Duration = Duration::from_secs(15 * 60);
/// A dial without a result after this time has failed. It includes the lookup of a DNS name.
const DIAL_TIMEOUT: Duration = Duration::from_millis(DIAL_MS_MAX + 15_000);
/// A connection that ends sooner counts as a failed dial, so that a faulty server causes no loop of handshakes.
const STABLE_TIME: Duration = Duration::from_secs(15);
/// The time for which a ping may be unanswered: this, or [`SILENCE_TIMEOUTS`] timeouts of a ping.
const SILENCE_MIN: Duration = Duration::from_secs(4);
const SILENCE_TIMEOUTS: u32 = 4;

/// What a member knows about one relay server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RelayStatus {
    pub id: NodeId,
    pub address: RelayAddress,
    pub state: RelayState,
    /// Whether a dial is running.
    pub is_dialling: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RelayState {
    /// No dial has ended yet, since the start or since the last connection.
    Connecting,
    Connected,
    /// The last dial has failed.
    Unreachable,
}

#[derive(Debug, Default)]
pub(crate) struct RelayClient {
    servers: BTreeMap<NodeId, Server>,
    tickets: Vec<Ticket>,
}

#[derive(Debug)]
struct Server {
    address: RelayAddress,
    link: Link,
    /// The dials and short connections since the last stable connection or change of network.
    failures: u32,
    /// The end of the last stable connection, or the time at which the server was listed.
    lost_at: Moment,
    /// Whether the last connection has ended within [`STABLE_TIME`].
    is_flapping: bool,
    /// The state of the last event, so that a quick reconnection has none.
    reported: RelayState,
}

/// The timer [`Timer::RelayServer`] starts the next dial, ends a running one, or sends a ping.
#[derive(Debug, Clone, Copy)]
enum Link {
    Waiting,
    Dialling {
        began: Moment,
    },
    Connected {
        opened: Moment,
        /// The time of the first ping since the last frame.
        pinged: Option<Moment>,
    },
}

/// The list of servers, and dials.
impl RelayClient {
    pub(crate) fn set_servers(&mut self, cx: &mut Context, addresses: Vec<RelayAddress>) {
        let overlay = cx.config().overlay;
        let listed = BTreeMap::from_iter(addresses.into_iter().map(|at| (at.keypair(overlay).id(), at)));
        for id in Vec::from_iter(self.servers.keys().copied().filter(|id| !listed.contains_key(id))) {
            self.servers.remove(&id);
            cx.cancel_timer(Timer::RelayServer(id));
            cx.cancel_timer(Timer::RelaySilence(id));
            cx.output(Output::Close { peer: id });
        }
        for (id, address) in listed {
            self.servers.entry(id).or_insert_with(|| {
                cx.set_timer(Timer::RelayServer(id), cx.now());
                Server {
                    address,
                    link: Link::Waiting,
                    failures: 0,
                    lost_at: cx.now(),
                    is_flapping: false,
                    reported: RelayState::Connecting,
                }
            });
        }
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context, view: &View, id: NodeId) {
        let Some(server) = self.servers.get_mut(&id) else { return };
        match server.link {
            Link::Waiting => server.dial(cx, view, id),
            Link::Dialling { .. } => self.on_dial_failed(cx, view, id),
            Link::Connected { .. } => {
                cx.effect(Effect::Ping(id));
                cx.set_timer(Timer::RelayServer(id), quiet::next_common_ping(cx));
            }
        }
    }

    /// Dials the servers that wait for their next dial.
    pub(crate) fn dial_now(&mut self, cx: &mut Context, view: &View) {
        for (id, server) in &mut self.servers {
            if matches!(server.link, Link::Waiting) {
                server.dial(cx, view, *id);
            }
        }
    }

    /// Restarts the dials and tests the connections, because this machine is on another network.
    pub(crate) fn on_network_changed(&mut self, cx: &mut Context, view: &View) {
        for (id, server) in &mut self.servers {
            server.failures = 0;
            match server.link {
                Link::Waiting | Link::Dialling { .. } => server.dial(cx, view, *id),
                Link::Connected { .. } => cx.effect(Effect::Ping(*id)),
            }
        }
    }

    pub(crate) fn on_dial_failed(&mut self, cx: &mut Context, view: &View, id: NodeId) {
        let Some(server) = self.servers.get_mut(&id) else { return };
        let Link::Dialling { began } = server.link else { return };
        server.plan_redial(cx, view, id, began);
        if server.report(RelayState::Unreachable) {
            cx.event(Event::RelayLost { id, address: server.address.clone() });
        }
    }
}

impl Server {
    fn dial(&mut self, cx: &mut Context, view: &View, id: NodeId) {
        if !view.has_stopped() {
            self.link = Link::Dialling { began: cx.now() };
            cx.set_timer(Timer::RelayServer(id), cx.now() + DIAL_TIMEOUT);
            cx.output(Output::DialRelay { relay: id, address: self.address.clone() });
        }
    }

    /// Plans the next dial after an attempt that `began` at that time.
    fn plan_redial(&mut self, cx: &mut Context, view: &View, id: NodeId, began: Moment) {
        let is_long_outage = cx.now().since(self.lost_at) > BRIEF_OUTAGE_MAX;
        let is_slow = (view.is_metered(&cx.me()) && is_long_outage) || view.access().own_removal().is_some();
        let longest = if is_slow { SLOW_REDIAL_INTERVAL_MAX } else { REDIAL_INTERVAL_MAX };
        let interval = (REDIAL_INTERVAL_MIN * (1 << self.failures.min(10))).min(longest);
        self.failures = self.failures.saturating_add(1);
        self.link = Link::Waiting;
        cx.set_timer(Timer::RelayServer(id), began + interval);
    }

    /// Returns whether `state` is news.
    fn report(&mut self, state: RelayState) -> bool {
        std::mem::replace(&mut self.reported, state) != state
    }
}

/// Connections.
impl RelayClient {
    /// Returns false if the server has been removed since its dial.
    pub(crate) fn on_connected(&mut self, cx: &mut Context, view: &View, id: NodeId) -> bool {
        let Some(server) = self.servers.get_mut(&id) else { return false };
        server.link = Link::Connected { opened: cx.now(), pinged: None };
        if server.report(RelayState::Connected) {
            cx.event(Event::RelayConnected { id, address: server.address.clone() });
        }
        cx.set_timer(Timer::RelayServer(id), cx.now());
        self.greet(cx, view, id);
        true
    }

    /// Sends all that a server must know from this node.
    pub(crate) fn greet(&self, cx: &mut Context, view: &View, id: NodeId) {
        let changes = Vec::from_iter(view.access().list().changes().cloned());
        send_access_changes(cx, id, &changes);
        if !self.tickets.is_empty() {
            cx.output(Output::SendToRelay { relay: id, message: ToRelay::Tickets(self.tickets.clone()) });
        }
    }

    pub(crate) fn set_tickets(&mut self, cx: &mut Context, tickets: Vec<Ticket>) {
        if tickets == self.tickets {
            return;
        }
        for relay in Vec::from_iter(cx.connections().servers()) {
            cx.output(Output::SendToRelay { relay, message: ToRelay::Tickets(tickets.clone()) });
        }
        self.tickets = tickets;
    }

    pub(crate) fn on_disconnected(&mut self, cx: &mut Context, view: &View, id: NodeId) {
        cx.cancel_timer(Timer::RelaySilence(id));
        let Some(server) = self.servers.get_mut(&id) else { return };
        match server.link {
            Link::Connected { opened, .. } => {
                server.is_flapping = cx.now().since(opened) < STABLE_TIME;
                if !server.is_flapping {
                    server.failures = 0;
                    server.lost_at = cx.now();
                }
                server.plan_redial(cx, view, id, opened);

                // Another server may have to take over, and a metered node's next dial may be a minute away.
                // But two flapping servers would have each other dialled in a loop.
                let was_flapping = server.is_flapping;
                for (id, server) in &mut self.servers {
                    if matches!(server.link, Link::Waiting) && !(was_flapping && server.is_flapping) {
                        server.dial(cx, view, *id);
                    }
                }
            }
            // The server was removed and added again, and the transport ignores a dial of a connected node.
            Link::Waiting | Link::Dialling { .. } => server.dial(cx, view, id),
        }
    }

    pub(crate) fn ping(&mut self, cx: &mut Context, links: &Links, id: NodeId, sequence: u64) {
        cx.output(Output::SendToRelay { relay: id, message: ToRelay::Ping { sequence } });
        if let Some(Link::Connected { pinged: pinged @ None, .. }) = self.link_mut(&id) {
            *pinged = Some(cx.now());
            let allowed = SILENCE_MIN.max(links.rto(cx, &id) * SILENCE_TIMEOUTS);
            cx.set_timer(Timer::RelaySilence(id), cx.now() + allowed);
        }
    }

    /// Any frame shows that the connection works. On a slow link a pong may wait behind a letter.
    pub(crate) fn on_frame(&mut self, cx: &mut Context, id: NodeId) {
        if let Some(Link::Connected { pinged, .. }) = self.link_mut(&id) {
            *pinged = None;
            cx.cancel_timer(Timer::RelaySilence(id));
        }
    }

    /// Applies rule 5. On a slow link a pong may wait behind the frames of circuits.
    pub(crate) fn on_silence(&mut self, cx: &mut Context, links: &Links, id: NodeId) {
        let Some(Link::Connected { pinged, .. }) = self.link_mut(&id) else { return };
        let Some(since) = pinged.take() else { return };
        let has_carried_frames = cx
            .connections()
            .relayed()
            .any(|(peer, relay)| relay == id && !links.is_unheard_since(&peer, since));
        if has_carried_frames || links.are_missing_acks_inconclusive(cx) {
            cx.effect(Effect::Ping(id));
        } else {
            cx.output(Output::Close { peer: id });
        }
    }

    fn link_mut(&mut self, id: &NodeId) -> Option<&mut Link> {
        self.servers.get_mut(id).map(|server| &mut server.link)
    }
}

/// Queries.
impl RelayClient {
    pub(crate) fn contains(&self, id: &NodeId) -> bool {
        self.servers.contains_key(id)
    }

    /// Whether a server is connected, or is being dialled.
    pub(crate) fn is_any_usable(&self) -> bool {
        self.servers.values().any(|server| !matches!(server.link, Link::Waiting))
    }

    pub(crate) fn is_flapping(&self, id: &NodeId) -> bool {
        self.servers.get(id).is_some_and(|server| server.is_flapping)
    }

    pub(crate) fn statuses(&self) -> impl Iterator<Item = RelayStatus> + '_ {
        self.servers.iter().map(|(id, server)| {
            let state = match (server.link, server.reported) {
                (Link::Connected { .. }, _) => RelayState::Connected,
                (_, RelayState::Unreachable) => RelayState::Unreachable,
                _ => RelayState::Connecting,
            };
            let is_dialling = matches!(server.link, Link::Dialling { .. });
            RelayStatus { id: *id, address: server.address.clone(), state, is_dialling }
        })
    }
}

pub(crate) fn send_access_changes(cx: &mut Context, relay: NodeId, changes: &[Arc<AccessChange>]) {
    for changes in changes.chunks(ACCESS_CHANGES_PER_FRAME_MAX) {
        cx.output(Output::SendToRelay { relay, message: ToRelay::AccessChanges(changes.to_vec()) });
    }
}
