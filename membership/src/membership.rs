//! The top-level [`Membership`]: routes inputs, timers and effects to the detector, the view,
//! dissemination and the dialer.
//!
//! For example, [`Input::Tick`] runs the timer of a ping, which [`timers`] passes to the detector. The
//! detector doesn't call the other components, but reports an [`Effect`], here "probe bob". [`effects`] then
//! sends the ping, with gossip from the broadcast queue, or asks the dialer for a connection. Effects are
//! applied in order, and all of them before `handle` returns. [`messages`], [`peers`] and
//! [`relay_servers`] route what arrives from the network.
//!
//! For the protocol, read [`swim`](crate::detector::swim). The *view* is the member list, and
//! [`entry`](crate::view::entry) explains a member's states in it. A *belief* is the version (generation,
//! incarnation, state) that one node holds for another.

mod effects;
mod messages;
mod peers;
mod queries;
mod relay_servers;
mod timers;

use crate::config::{Config, Identity};
use crate::connect::announcements::Announcements;
use crate::connect::dialer::Dialer;
use crate::connect::mesh::Mesh;
use crate::connect::nat::NatTraversal;
use crate::connect::reach::ReachQueries;
use crate::connect::recovery::Recovery;
use crate::connect::search::Search;
use crate::context::{Context, Effect};
use crate::detector::Detector;
use crate::dissemination::access_sync::AccessSync;
use crate::dissemination::broadcast::BroadcastQueue;
use crate::dissemination::leave::PendingLeaves;
use crate::dissemination::view_sync::ViewSync;
use crate::io::{DialFailure, Input, Output};
use crate::quiet;
use crate::relay::client::RelayClient;
use crate::timers::Timer;
use crate::view::access::Access;
use crate::view::local::{LocalMember, set_evictions_tag};
use crate::view::snapshots::Snapshots;
use crate::view::stored::StoredMembers;
use crate::view::{View, deadlines, merge};
use chinwag_base::{Core, Moment, NodeId};
use std::time::Duration;

const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(10);

/// The members of an overlay, as one node sees them.
/// See the crate documentation for the algorithm and the order of calls.
///
/// Each component (detector, view, dialer, ...) owns its state and knows no other component.
/// This type passes inputs to them, and routes the effects that they report.
#[derive(Debug)]
pub struct Membership {
    cx: Context,
    view: View,
    local: LocalMember,
    snapshots: Snapshots,
    detector: Detector,
    broadcasts: BroadcastQueue,
    view_sync: ViewSync,
    access_sync: AccessSync,
    leaves: PendingLeaves,
    dialer: Dialer,
    announcements: Announcements,
    mesh: Mesh,
    nat: NatTraversal,
    relays: RelayClient,
    recovery: Recovery,
    reach: ReachQueries,
    search: Search,
}

impl Membership {
    /// Creates the state machine with this node and the `stored` members, which are dialled.
    /// One that doesn't answer is down, unless it had stopped. `seed` seeds the random choices.
    pub fn new(config: Config, mut me: Identity, stored: StoredMembers, seed: u64, now: Moment) -> Self {
        let id = me.keypair.id();
        // A node without stored members has a partial view, unless it is the overlay's founder.
        let is_partial = stored.is_partial || (stored.members.is_empty() && !me.grant.is_by_root());
        let is_founder = !is_partial && stored.members.is_empty();
        let access = Access::new(me.grant, &stored.access_changes);
        me.grant = access.own_grant().clone();
        set_evictions_tag(&mut me.tags, access.evictions_tag());

        let mut this = Membership {
            cx: Context::new(config, id, seed, now),
            view: View::new(id, access, is_partial),
            local: LocalMember::new(me),
            snapshots: Snapshots::default(),
            detector: Detector::new(now),
            broadcasts: BroadcastQueue::default(),
            view_sync: ViewSync::new(is_founder),
            access_sync: AccessSync::default(),
            leaves: PendingLeaves::default(),
            dialer: Dialer::default(),
            announcements: Announcements::default(),
            mesh: Mesh::default(),
            nat: NatTraversal::default(),
            relays: RelayClient::default(),
            recovery: Recovery::default(),
            reach: ReachQueries::default(),
            search: Search::default(),
        };

        this.local.publish(&mut this.cx, &mut this.view);
        for member in stored.members {
            merge::restore(&mut this.cx, &mut this.view, member);
        }

        deadlines::begin_connecting(&mut this.cx, &mut this.view);
        this.cx.set_timer(Timer::Housekeeping, now + HOUSEKEEPING_INTERVAL);
        this.run_after_input();
        this
    }
}

impl Core for Membership {
    type Input = Input;
    type Output = Output;
    const TICK: Input = Input::Tick;

    fn handle(&mut self, now: Moment, input: Input) {
        self.cx.set_now(now);

        // The driver's measurement is better than what late timers show.
        if !matches!(input, Input::Stalled { .. } | Input::Suspended { .. }) {
            self.detector.check_timer_lag(&mut self.cx, &self.view);
        }
        // A stall must void the evidence against other members before the input can lead to a verdict.
        self.apply_effects();

        let Membership { cx, view, .. } = self;
        match input {
            Input::Tick => {
                while let Some(timer) = self.cx.pop_expired_timer() {
                    self.on_timer(timer);
                }
            }
            // A frame that has waited during a sleep may be hours old, so it is no sign of life, neither of
            // its sender nor of the members that it names. The next connection compares the views anyway.
            Input::Message { from: peer, .. } | Input::FrameReceived { peer }
                if cx.connections().is_stale(&peer) => {}
            Input::Message { from, message } => self.on_message(from, message),
            Input::FrameReceived { peer } if cx.connections().is_server(&peer) => {
                self.relays.on_frame(cx, peer)
            }
            Input::FrameReceived { peer } if cx.connections().may_have_waited(&peer, now) => {}
            Input::FrameReceived { peer } => self.on_frame(peer),
            Input::Relays(addresses) => self.relays.set_servers(cx, addresses),
            Input::Tickets(tickets) => self.relays.set_tickets(cx, tickets),
            Input::RelaysWanted => self.relays.dial_now(cx, view),
            Input::RelayConnected { relay } => self.on_server_connected(relay),
            Input::RelayMessage { from, message } => self.on_server_message(from, message),
            Input::Disconnected { peer, .. } if cx.connections().is_server(&peer) => {
                self.on_server_disconnected(peer);
            }
            Input::DialFailed { peer, why } if self.relays.contains(&peer) => {
                self.relays.on_dial_failed(cx, view, peer);
                // That dial is older than the search.
                if why == DialFailure::TimedOut && self.search.is_running() {
                    self.relays.dial_now(cx, view);
                }
            }
            Input::Route { peer, route } if cx.connections().is_server(&peer) => {
                cx.connections_mut().set_server(peer, route);
            }
            Input::ConnectionReplaced { peer } if cx.connections().is_server(&peer) => {
                self.relays.greet(cx, view, peer);
            }
            Input::Connected { peer } => self.on_connected(peer),
            Input::Disconnected { peer, reason } => self.on_disconnected(peer, reason),
            Input::DialFailed { peer, why } => self.on_dial_failed(peer, why),
            Input::CircuitTimedOut { peer, relay } => self.nat.on_circuit_timed_out(cx, view, peer, relay),
            Input::Route { peer, route } => {
                self.nat.on_route(cx, view, peer, route, self.dialer.running());
                // A new route of a silent peer means that another connection has replaced the silent one.
                if self.recovery.is_silent(&peer) {
                    self.detector.on_rerouted(cx, peer);
                    self.recovery.close_circuits(cx, peer);
                }
            }
            // Messages in flight may be lost. Probes need no repetition here, because timers repeat them.
            Input::ConnectionReplaced { peer } => {
                cx.connections_mut().set_stale(peer, false);
                self.leaves.announce(cx, peer);
                self.view_sync.on_connection_replaced(&peer);
            }
            Input::Measure { peer } => cx.effect(Effect::Ping(peer)),
            Input::InterfacesChanged => {
                self.announcements.clear();
                self.search.on_network_changed();
            }
            Input::NetworkChanged => {
                self.search.on_network_changed();
                self.detector.on_network_changed(cx);
                self.nat.reset();
                self.relays.on_network_changed(cx, view);
                self.dialer.on_network_changed(cx, view, self.detector.links());
            }
            Input::Seed { peer, addresses } => self.dialer.add_seed(cx, view, peer, addresses),
            Input::Discovered { sender, peer, addresses } => {
                self.announcements.add(cx, view, sender, peer, addresses)
            }
            Input::ConnectionNeeded { peer } => {
                // In a partial mesh the member may have no planned dial. In a full mesh it has one, which may
                // be waiting for its turn.
                self.mesh.keep_connected(cx, view, peer);
                self.dialer.skip_pace(cx, view, self.detector.links(), peer);
            }
            Input::LookupDial { peer, addresses } => {
                self.dialer.dial_for_lookup(cx, view, self.detector.links(), peer, addresses);
            }
            Input::Addresses(addresses) => {
                // With a new public address, a NAT traversal that has failed may succeed.
                if self.local.set_addresses(cx, view, addresses) {
                    self.nat.reset();
                }
            }
            Input::Tags(tags) => {
                let was_metered = view.is_metered(&cx.me());
                self.local.set_tags(cx, view, tags);
                let is_metered = view.is_metered(&cx.me());
                if was_metered && !is_metered {
                    self.relays.dial_now(cx, view);
                }
                cx.connections_mut().set_servers_quiet(is_metered);
                for peer in cx.peers() {
                    quiet::update_connection(cx, view, peer);
                }
            }
            Input::Awaited { peer, since } => {
                if !cx.is_connected(&peer) {
                    self.dialer.dial_for_client(cx, view, self.detector.links(), peer);
                } else if self.detector.links().is_unheard_since(&peer, since) {
                    self.detector.swim().investigate(cx, view, peer);
                }
            }
            Input::Wanted(peers) => {
                for peer in peers {
                    self.dialer.dial_for_client(cx, view, self.detector.links(), peer);
                }
            }
            Input::Search => self.begin_search(),
            Input::Stalled { lasted } => self.detector.on_stalled(cx, view, lasted, false),
            Input::Suspended { lasted } => self.detector.on_stalled(cx, view, lasted, true),
            Input::Reach { request } => self.reach.start(cx, view, request),
            Input::AccessChanges(changes) => self.access_sync.merge(cx, view, cx.me(), changes),
            Input::MailedChanges { from, changes } => self.merge_unless_void(from, changes),
            Input::MailedRecords { from, records } => self.on_mailed_records(from, records),
            Input::Stored { serial } => {
                self.snapshots.on_stored(serial);
                if self.snapshots.is_durable() {
                    self.local.announce_evictions(cx, view);
                }
                // A peer's leave enters the access list only now, because the peer erases its key when it
                // sees it there.
                if let Some(leaves) = self.leaves.take_stored_leaves(serial) {
                    self.access_sync.merge(cx, view, cx.me(), leaves);
                }
            }
            Input::Flush => self.snapshots.flush(cx, view, self.leaves.unstored_leaves()),
            Input::AcceptPartialView => merge::view_end(cx, view),
            Input::RequestReceipts => self.access_sync.request_receipts(cx, view),
            Input::Leaving(is_leaving) => self.leaves.set_leaving(cx, is_leaving),
            Input::StoreLeave(leave) => {
                self.snapshots.set_own_leave(leave);
                cx.effect(Effect::Snapshot);
            }
            Input::Leave(leave) => {
                self.leaves.send_leave(cx, leave);
                if cx.peers().is_empty() {
                    // A peer that has stored the leave never dials this node again.
                    self.dialer.reset_backoffs(cx);
                }
            }
            Input::Stop => {
                // The observers get the announcement directly, or they would suspect this node. A quiet
                // peer may be an observer without ever sending a ping.
                let observers: Vec<NodeId> =
                    self.detector.observers().chain(cx.connections().quiet_peers()).collect();
                if self.local.stop(cx, view, observers.into_iter()) {
                    self.detector.stop(cx);
                }
            }
        }

        self.run_after_input();
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.cx.poll_output()
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.cx.next_deadline()
    }
}

#[cfg(test)]
impl Membership {
    /// Drops the queued update about a member, as if all its frames were lost.
    pub(crate) fn drop_broadcast(&mut self, id: &NodeId) {
        self.broadcasts.remove(id);
    }

    pub(crate) fn has_pending_claim(&self, id: &NodeId) -> bool {
        self.detector.pending_claim(&self.view, id).is_some()
    }

    /// The number of tracked reach queries, and whether their timer is set.
    pub(crate) fn reach_queries(&self) -> (usize, bool) {
        (self.reach.len(), self.cx.is_timer_set(Timer::Reach))
    }
}
