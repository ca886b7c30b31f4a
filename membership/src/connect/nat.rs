//! NAT traversal: connecting to a member that a plain dial doesn't reach.
//!
//! A NAT lets in only answers to packets that went out. If two members dial each other at about the same
//! time, each dial opens the NAT for the other one (Ford, Srisuresh, Kegel: *Peer-to-Peer Communication
//! Across Network Address Translators*, USENIX 2005, section 3). So when a dial hasn't succeeded after
//! [`DIRECT_DIAL_HEAD_START`], this node:
//!
//! - Sends a *hole-punch request* through other members.
//!   The peer then dials the addresses in our signed record.
//! - Dials through a *relay*, a member or a [server](crate::relay) that is directly connected to both. Hole
//!   punching goes on at growing intervals, on a [`quiet`] link only for a while, and a direct connection
//!   replaces the relayed one.
//!
//! Members of a LAN relay too, for example between the isolated clients of a Wi-Fi, but only once the direct
//! path has failed. A dial that is merely slow there means a busy machine.
//!
//! A relay in use is pinged every second, unless its link is [`quiet`]. If it, or a peer behind it, stops
//! answering, the peer is dialled through another relay. Meanwhile the peer's silence is no evidence against
//! it: see `indirect_probe`.

use crate::connect::connections::Route;
use crate::connect::relays::{choose_relays, is_common_relay};
use crate::context::{Context, Effect};
use crate::detector::links::Links;
use crate::event::Event;
use crate::io::{DialFailure, Output};
use crate::message::{HolePunch, Message};
use crate::quiet::{self, QUIET_DIAL_INTERVAL};
use crate::timers::Timer;
use crate::view::View;
use chinwag_base::{Lane, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time for which a direct dial runs before NAT traversal begins.
const DIRECT_DIAL_HEAD_START: Duration = Duration::from_millis(500);
/// Interval of dials through relays while a direct dial of an online member runs.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of the checks of relayed connections.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A relay that has sent no frame for this long is pinged.
const RELAY_IDLE_MAX: Duration = Duration::from_millis(750);
/// Time after a ping's timeout at which a relayed connection is replaced.
/// A congested link delays pings by less.
const RELAY_TIMEOUT: Duration = Duration::from_secs(1);
/// If no other relay has reached a peer for this long, the failure of the peer's last relay no longer
/// explains the peer's silence.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// The circuits that are requested together from a relay server that has just connected. Requests for absent
/// members count towards the connection's limit of circuits until they are refused.
const ARRIVAL_CIRCUITS: usize = 4;
/// The time between two such batches. The server refuses a circuit to an absent member in two round trips.
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(250);
/// Seconds between hole-punch requests to one peer. The last interval repeats.
const PUNCH_INTERVALS_S: [u64; 4] = [5, 30, 120, 600];
/// The requests that a quiet link through NATs gets for each pair of addresses.
const QUIET_PUNCHES_MAX: usize = 3;
/// The window of the rate limits for dials that peers can trigger. A NAT mapping stays open for longer than
/// this after a dial.
const RATE_WINDOW: Duration = Duration::from_secs(10);
/// Dials per window in answer to hole-punch requests, so that a member can't aim this node's packets at a
/// host.
const PUNCH_DIALS_MAX: u32 = 8;
/// Dials per window to new addresses of one member, so that it can't aim this node's packets at a host.
/// One change of network changes a member's record twice.
const NEW_ADDRESS_DIALS_MAX: u32 = 4;
/// After this time a cut path is dialled as rarely as one through hard NATs, to spare a metered link.
const BRIEF_CUT_MAX: Duration = Duration::from_secs(600);

/// The attempts to connect directly to peers behind NATs.
#[derive(Debug, Default)]
pub(crate) struct NatTraversal {
    peers: BTreeMap<NodeId, Traversal>,
    punch_dials: RateLimit,
}

/// What is known about the direct path to a peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum DirectPath {
    #[default]
    Untried,
    /// A dial has failed while the peer was alive.
    Unreachable,
    /// A connection has fallen silent at this time.
    Cut(Moment),
}

/// When a quiet link may get its next hole-punch request. The unanswered dials of one cost its metered end
/// 17 kB, as much as five minutes of pings.
#[derive(Debug, Clone, Copy, Default)]
enum QuietPunch {
    /// As on other links, for the first few requests.
    #[default]
    AsUsual,
    NotBefore(Moment),
    /// NATs have blocked each attempt, and will do so until one end has another address.
    Never,
}

impl QuietPunch {
    fn is_due(self, now: Moment) -> bool {
        match self {
            QuietPunch::AsUsual => true,
            QuietPunch::NotBefore(at) => at <= now,
            QuietPunch::Never => false,
        }
    }
}

/// The attempts to connect to one peer.
#[derive(Debug, Default)]
struct Traversal {
    direct: DirectPath,
    /// Index into [`PUNCH_INTERVALS_S`].
    punches: usize,
    next_punch: Moment,
    quiet_punch: QuietPunch,
    punch_dials: RateLimit,
    new_address_dials: RateLimit,
    /// Time since which the peer's relayed connection is silent or closed.
    failing_since: Option<Moment>,
}

impl Traversal {
    /// Records whether the relayed connection is failing, and returns for how long it has been failing.
    fn failing_for(&mut self, now: Moment, is_failing: bool) -> Duration {
        if !is_failing {
            self.failing_since = None;
            return Duration::ZERO;
        }
        let since = *self.failing_since.get_or_insert(now);
        now.since(since)
    }
}

/// Counts events in a fixed [`RATE_WINDOW`].
#[derive(Debug, Default)]
struct RateLimit {
    window_end: Moment,
    count: u32,
}

impl RateLimit {
    /// Counts an event. Returns whether it is one of the first `max` in its window.
    fn allow(&mut self, now: Moment, max: u32) -> bool {
        if now >= self.window_end {
            *self = RateLimit { window_end: now + RATE_WINDOW, count: 0 };
        }
        self.count = self.count.saturating_add(1);
        self.count <= max
    }
}

/// Routes and dials.
impl NatTraversal {
    /// Records the route of a connection. `dialling` are the peers with a running dial.
    pub(crate) fn on_route(
        &mut self,
        cx: &mut Context,
        view: &View,
        peer: NodeId,
        route: Route,
        dialling: BTreeSet<NodeId>,
    ) {
        if !cx.is_connected(&peer) {
            return;
        }

        self.set_route(cx, peer, route);
        if let Route::Relay(_) = route {
            return cx.set_timer_earlier(Timer::CheckRelays, cx.now() + CHECK_INTERVAL);
        }

        if cx.connections().is_needed_as_relay(&peer, |id| view.is_online(id)) {
            cx.effect(Effect::RelayRestored);
        }
        if route == Route::Internet {
            // This peer may be the first member that can relay, so retry NAT traversal for the running dials.
            for other in dialling {
                self.schedule(cx, other);
            }
        }
    }

    /// Dials the `missing` peers through relays, because a relay server has connected or a search has begun.
    pub(crate) fn dial_through_servers(&self, cx: &mut Context, missing: &[NodeId]) {
        let mut due = cx.now();
        for batch in missing.chunks(ARRIVAL_CIRCUITS) {
            for peer in batch {
                cx.set_timer_earlier(Timer::NatTraversal(*peer), due);
            }
            due += ARRIVAL_INTERVAL;
        }
    }

    /// Repeats a dial that a relay server has left open. Only a refusal shows that the peer isn't there, and will
    /// ask for this node when it arrives.
    pub(crate) fn on_circuit_timed_out(&self, cx: &mut Context, view: &View, peer: NodeId, relay: NodeId) {
        if cx.connections().is_server(&relay) && view.should_dial(&peer) {
            self.dial_through_servers(cx, &[peer]);
        }
    }

    /// Schedules NAT traversal beside a direct dial: at once if the last connection needed a relay.
    pub(crate) fn schedule(&self, cx: &mut Context, peer: NodeId) {
        if cx.connections().last_relay(&peer).is_some() {
            cx.set_timer_earlier(Timer::NatTraversal(peer), cx.now());
        } else if self.needs_relay(cx, &peer) || !cx.connections().are_all_local() {
            cx.set_timer_earlier(Timer::NatTraversal(peer), cx.now() + DIRECT_DIAL_HEAD_START);
        }
    }

    pub(crate) fn on_path_cut(&mut self, cx: &Context, peer: NodeId) {
        self.traversal(peer).direct = DirectPath::Cut(cx.now());
    }

    pub(crate) fn on_dial_failed(&mut self, cx: &mut Context, view: &View, peer: NodeId, why: &DialFailure) {
        // A peer that denies admission would do so through a relay too.
        if view.is_alive(&peer)
            && !matches!(why, DialFailure::Denied(_) | DialFailure::Busy | DialFailure::Reset)
        {
            let traversal = self.traversal(peer);
            if traversal.direct == DirectPath::Untried {
                traversal.direct = DirectPath::Unreachable;
            }
            cx.set_timer_earlier(Timer::NatTraversal(peer), cx.now() + DIRECT_DIAL_HEAD_START);
        }
    }

    /// Looks for a relay again, because another member has just reached the peer.
    pub(crate) fn on_confirmed(&self, cx: &mut Context, peer: NodeId) {
        if !cx.is_connected(&peer) && self.needs_relay(cx, &peer) {
            self.schedule(cx, peer);
        }
    }

    /// Looks for a relay for each online member that needs one and has none. A relay may have returned, and
    /// the next direct dial, which would look for one too, may be a minute away.
    pub(crate) fn retry_relays(&self, cx: &mut Context, view: &View) {
        for peer in view.online_peers() {
            if !cx.is_connected(&peer) && self.needs_relay(cx, &peer) && view.should_dial(&peer) {
                self.schedule(cx, peer);
            }
        }
    }

    pub(crate) fn on_disconnected(&self, cx: &mut Context, view: &View, peer: NodeId) {
        let is_missed = self.needs_relay(cx, &peer) && view.is_online(&peer);
        // A member that seems down may only have another address, which a relay server knows.
        let may_have_moved = view.is_down(&peer) && cx.connections().servers().next().is_some();
        if (is_missed || may_have_moved) && view.should_dial(&peer) {
            self.schedule(cx, peer);
        }
    }

    fn needs_relay(&self, cx: &Context, peer: &NodeId) -> bool {
        cx.connections().last_relay(peer).is_some() || self.has_direct_path_failed(peer)
    }

    pub(crate) fn has_direct_path_failed(&self, peer: &NodeId) -> bool {
        self.peers.get(peer).is_some_and(|traversal| traversal.direct != DirectPath::Untried)
    }

    fn set_route(&mut self, cx: &mut Context, peer: NodeId, route: Route) {
        cx.connections_mut().set_route(peer, route);
        match route {
            Route::Relay(_) => self.traversal(peer).failing_since = None,
            Route::Local | Route::Internet => {
                self.peers.remove(&peer);
            }
        }
    }

    /// Dials an unconnected peer through relays, and sends a hole-punch request if one is due. While the peer
    /// `is_wanted`, that is repeated, which tries a further relay if one stalls.
    pub(crate) fn attempt(
        &mut self,
        cx: &mut Context,
        view: &View,
        links: &Links,
        peer: NodeId,
        is_wanted: bool,
    ) {
        if cx.is_connected(&peer) || view.has_stopped() {
            return;
        }

        if is_wanted {
            cx.set_timer(Timer::NatTraversal(peer), cx.now() + RETRY_INTERVAL);
        }

        let with_local = view.is_alive(&peer) && self.needs_relay(cx, &peer) && !links.is_overloaded(cx);
        let relays = choose_relays(cx, view, links, peer, with_local);
        if relays.is_empty() {
            return;
        }

        if cx.connections().last_relay(&peer).is_some() {
            self.replace_failed_relay(cx, view, peer, &relays);
        }
        if view.is_online(&peer) {
            // A server forwards no hole-punch request, so that waits for the circuit. But the server may have
            // been idle, and a ping shows whether it can still carry one.
            let (servers, members): (Vec<NodeId>, Vec<NodeId>) =
                relays.iter().partition(|id| cx.connections().is_server(id));
            if !members.is_empty() {
                self.punch(cx, view, peer, &members);
            }
            for server in servers {
                ping_if_idle(cx, links, server);
            }
        }
        cx.output(Output::DialThrough { peer, relays });
    }

    /// Names another relay as the route of an unconnected peer, after [`FAILOVER_TIMEOUT`]. A peer's silence
    /// counts against it only while its relay answers, so a peer that has vanished together with its relay
    /// would otherwise never be reported as silent.
    fn replace_failed_relay(&mut self, cx: &mut Context, view: &View, peer: NodeId, relays: &[NodeId]) {
        let failing_for = self.traversal(peer).failing_for(cx.now(), true);
        if failing_for < FAILOVER_TIMEOUT {
            return;
        }
        // A publicly reachable member that is known to relay would reach the peer if it were alive.
        let Some(&best) = relays.iter().find(|id| is_common_relay(cx, view, id)) else { return };
        let is_relaying = cx.connections().relayed().any(|(id, relay)| relay == best && cx.is_connected(&id));
        if is_relaying {
            self.set_route(cx, peer, Route::Relay(best));
        }
    }

    /// Dials a member whose record has a new public address.
    /// A running dial is restarted, because it uses the old addresses.
    pub(crate) fn on_address_changed(&mut self, cx: &mut Context, view: &View, peer: NodeId) {
        if !view.should_dial(&peer) || cx.connections().is_direct(&peer) {
            return;
        }
        let traversal = self.traversal(peer);
        if traversal.new_address_dials.allow(cx.now(), NEW_ADDRESS_DIALS_MAX) {
            traversal.punches = 0;
            traversal.next_punch = cx.now();
            traversal.quiet_punch = QuietPunch::AsUsual;
            cx.effect(Effect::RestartDial(peer));
        }
    }

    /// Pings the relays in use, replaces those that fail, and punches holes for direct connections.
    pub(crate) fn check_relays(&mut self, cx: &mut Context, view: &View, links: &Links) {
        let relayed: Vec<_> = cx.connections().relayed().filter(|(peer, _)| cx.is_connected(peer)).collect();
        if relayed.is_empty() || view.has_stopped() {
            return;
        }
        cx.set_timer(Timer::CheckRelays, cx.now() + CHECK_INTERVAL);

        // The failure of a server is noticed as late as that of a metered member behind it.
        let connections = cx.connections();
        let is_spared = |peer, relay| connections.is_server(relay) && connections.is_quiet(peer);
        let in_use = relayed.iter().filter(|(peer, relay)| !is_spared(peer, relay));
        let relays_in_use: BTreeSet<NodeId> = in_use.map(|(_, relay)| *relay).collect();
        for relay in relays_in_use {
            cx.effect(Effect::KeepConnected(relay));
            ping_if_idle(cx, links, relay);
        }

        for (peer, relay) in relayed {
            // The relayed connection carries the request, so it is sent to the peer itself.
            self.punch(cx, view, peer, &[peer]);

            let is_failing = links.is_overdue(&relay) || links.is_overdue(&peer);
            if self.traversal(peer).failing_for(cx.now(), is_failing) >= RELAY_TIMEOUT {
                let mut relays = choose_relays(cx, view, links, peer, false);
                // Dialling through another relay closes the current connection, so use only relays that the
                // peer can reach too.
                relays.retain(|other| *other != relay && is_common_relay(cx, view, other));
                if !relays.is_empty() {
                    cx.output(Output::DialThrough { peer, relays });
                }
            }
        }
    }

    /// Restarts all back-offs, because this node has another address.
    pub(crate) fn reset(&mut self) {
        self.peers.clear();
    }

    /// Forgets the nodes that are neither connected nor members.
    pub(crate) fn prune(&mut self, cx: &mut Context, view: &View) {
        cx.connections_mut().prune_routes(|peer| view.contains(peer));
        self.peers.retain(|peer, _| cx.is_connected(peer) || view.contains(peer));
    }

    fn traversal(&mut self, peer: NodeId) -> &mut Traversal {
        self.peers.entry(peer).or_default()
    }
}

fn ping_if_idle(cx: &mut Context, links: &Links, relay: NodeId) {
    let is_idle = links.last_heard(&relay).is_none_or(|heard| cx.now().since(heard) >= RELAY_IDLE_MAX);
    if is_idle && !cx.connections().is_quiet(&relay) {
        cx.effect(Effect::Ping(relay));
    }
}

/// Hole punching.
impl NatTraversal {
    /// If a hole-punch request is due, sends it through these members and dials.
    fn punch(&mut self, cx: &mut Context, view: &View, peer: NodeId, through: &[NodeId]) {
        let traversal = self.traversal(peer);
        let is_spared = quiet::is_quiet(cx, view, &peer) && !traversal.quiet_punch.is_due(cx.now());
        if cx.now() < traversal.next_punch || is_spared {
            return;
        }
        traversal.next_punch = cx.now() + Duration::from_secs(PUNCH_INTERVALS_S[traversal.punches]);
        // The intervals stay short if the obstacle is no NAT, and may end at any time.
        let is_temporary = view.is_publicly_reachable(&peer)
            || matches!(traversal.direct, DirectPath::Cut(at) if cx.now().since(at) < BRIEF_CUT_MAX)
            || cx.connections().are_all_local();
        let last = if is_temporary { 1 } else { PUNCH_INTERVALS_S.len() - 1 };
        let may_open = is_temporary || matches!(traversal.direct, DirectPath::Cut(_));
        if !may_open && traversal.punches + 1 >= QUIET_PUNCHES_MAX {
            traversal.quiet_punch = QuietPunch::Never;
        } else if traversal.punches >= last {
            traversal.quiet_punch = QuietPunch::NotBefore(cx.now() + QUIET_DIAL_INTERVAL);
        }
        traversal.punches = (traversal.punches + 1).min(last);
        let request = HolePunch { from: cx.me(), to: peer };
        for member in through {
            cx.send(*member, Lane::Probe, Message::HolePunch(request));
        }
        cx.event(Event::HolePunchRequested { peer });
        cx.effect(Effect::Dial(peer));
    }

    /// Dials the author of a hole-punch request to this node, and forwards a request to another member.
    pub(crate) fn on_hole_punch(
        &mut self,
        cx: &mut Context,
        view: &View,
        sender: NodeId,
        request: HolePunch,
    ) {
        let HolePunch { from, to } = request;
        if to != cx.me() {
            // Only the first hop forwards it.
            if sender == from {
                cx.send(to, Lane::Probe, Message::HolePunch(request));
            }
            return;
        }

        if !view.contains(&from) || cx.connections().is_direct(&from) || view.has_stopped() {
            return;
        }
        // The member's own limit comes first, so that one member can't use up the limit of all.
        if !self.traversal(from).punch_dials.allow(cx.now(), 1) {
            return;
        }

        if self.punch_dials.allow(cx.now(), PUNCH_DIALS_MAX) {
            cx.effect(Effect::Dial(from));
        }
    }
}
