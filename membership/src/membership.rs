//! The top-level [`Membership`]: routes inputs, timers and effects to the detector, the view,
//! dissemination and the dialer.
//!
//! For example, [`Input::Tick`] runs the timer of a ping, which `on_timer` passes to the detector. The
//! detector doesn't call the other components, but reports an [`Effect`], here "probe bob". `apply` then
//! sends the ping, with gossip from the broadcast queue, or asks the dialer for a connection. Effects are
//! applied in order, and all of them before `handle` returns.
//!
//! For the protocol, read [`swim`](crate::detector::swim). The *view* is the member list, and
//! [`entry`](crate::view::entry) explains a member's states in it. A *belief* is the version (generation,
//! incarnation, state) that one node holds for another.

mod queries;
mod relay_servers;

use crate::config::{Config, Identity};
use crate::connect::announcements::Announcements;
use crate::connect::dialer::Dialer;
use crate::connect::mesh::Mesh;
use crate::connect::nat::NatTraversal;
use crate::connect::reach::ReachQueries;
use crate::connect::recovery::Recovery;
use crate::connect::relays;
use crate::connect::search::{self, Search};
use crate::context::{Context, Effect};
use crate::detector::Detector;
use crate::detector::stall::Stall;
use crate::dissemination::access_sync::AccessSync;
use crate::dissemination::broadcast::BroadcastQueue;
use crate::dissemination::leave::PendingLeaves;
use crate::dissemination::view_diff;
use crate::dissemination::view_sync::ViewSync;
use crate::evidence::Evidence;
use crate::io::{DialFailure, DisconnectCause, Input, Output};
use crate::message::{Ack, Hello, Message, PIGGYBACK_BYTES_MAX, Ping, Purpose, Update};
use crate::quiet;
use crate::relay::client::RelayClient;
use crate::timers::Timer;
use crate::view::access::Access;
use crate::view::entry::Entry;
use crate::view::local::LocalMember;
use crate::view::snapshots::Snapshots;
use crate::view::stored::StoredMembers;
use crate::view::version::{State, Version};
use crate::view::{View, deadlines, merge, verdict};
use chinwag_base::{AccessChange, Core, Lane, Moment, NodeId};
use std::sync::Arc;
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
            Input::Stored { serial } => {
                self.snapshots.on_stored(serial);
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

/// Timers and effects.
impl Membership {
    fn on_timer(&mut self, timer: Timer) {
        let Membership { cx, view, detector, .. } = self;
        match timer {
            Timer::Ping(subject) => match self.dialer.subject_delayed_until(cx, view, &subject) {
                Some(until) => detector.postpone_ping(cx, subject, until),
                None => detector.on_ping_due(cx, view, subject),
            },
            Timer::Unobserved => detector.on_unobserved(cx, view),
            Timer::SlowDial(subject) => detector.on_slow_dial(cx, view, subject),
            Timer::PingTimeout(peer) => {
                detector.swim().on_ping_timeout(cx, view, peer);
                self.recovery.on_ping_timeout(cx, detector.links(), peer);
            }
            Timer::Recovery(peer) => {
                self.recovery.check(cx, view, detector.links(), peer, detector.is_investigating(&peer))
            }
            Timer::InvestigationRound(subject) => detector.swim().start_round(cx, view, subject),
            Timer::PhiThreshold(subject) => detector.swim().evaluate(cx, view, subject),
            Timer::DialProbers(subject) => detector.dial_probers(cx, subject),
            Timer::CheckSuspect(subject) => detector.swim().check_suspect(cx, view, subject),
            Timer::Silent(id) => deadlines::check_silence(cx, view, detector.links(), id),
            Timer::Connecting => deadlines::end_all_connecting(view),
            Timer::Search => self.search.end(cx, view),
            Timer::IndirectProbeTimeout(subject) => detector.on_indirect_probe_timeout(cx, subject),
            Timer::Dial => {
                for peer in self.dialer.timed_out_peers(cx) {
                    self.on_dial_failed(peer, DialFailure::TimedOut);
                }
                self.dialer.start_due(&mut self.cx, &self.view, self.detector.links());
            }
            Timer::DialDiscovered => self.announcements.dial_due(cx, view),
            Timer::NatTraversal(peer) => {
                self.nat.attempt(cx, view, detector.links(), peer, self.dialer.is_running(&peer));
            }
            Timer::CheckRelays => self.nat.check_relays(cx, view, detector.links()),
            Timer::RelayServer(id) => self.relays.on_timer(cx, view, id),
            Timer::RelaySilence(id) => self.relays.on_silence(cx, detector.links(), id),
            Timer::Push => {
                let pending_claim = |id: &NodeId| detector.pending_claim(view, id);
                self.broadcasts.push(cx, view, |id| detector.is_investigating(id), pending_claim);
            }
            Timer::Reconcile => self.reconcile_views(),
            Timer::Refute => self.local.refute(cx, view),
            Timer::Reach => self.reach.on_timer(cx, view),
            // The snapshot would be outdated at once. Changes of the access list don't wait for this timer.
            Timer::Snapshot
                if !self.snapshots.is_awaited()
                    && self.dialer.is_overloaded_by_growth(cx, detector.links()) =>
            {
                cx.set_timer(Timer::Snapshot, cx.now() + cx.period());
            }
            Timer::Snapshot => self.snapshots.store(cx, view, self.leaves.unstored_leaves()),
            Timer::Housekeeping => self.run_housekeeping(),
            Timer::Shutdown => {
                self.snapshots.flush(cx, view, self.leaves.unstored_leaves());
                cx.output(Output::ShutdownReady);
            }
        }

        self.apply_effects();
    }

    /// Starts a comparison of views that is due. A peer whose comparison is postponed is pinged instead,
    /// because its ack brings the current digest of its view.
    fn reconcile_views(&mut self) {
        // The views then differ by updates that are merely late.
        if self.dialer.is_overloaded_by_growth(&self.cx, self.detector.links()) {
            return self.cx.set_timer(Timer::Reconcile, self.cx.now() + self.cx.period());
        }
        loop {
            let is_broadcasting = self.broadcasts.is_active(&self.view);
            let postponed = self.view_sync.reconcile(&mut self.cx, &self.view, is_broadcasting);
            let Some(peer) = postponed else { return };
            self.ping(peer, Purpose::Check, None);
        }
    }

    /// Applies the pending effects in order, each with all of its own effects before the next.
    fn apply_effects(&mut self) {
        for effect in self.cx.take_effects() {
            self.apply(effect);
            self.apply_effects();
        }
    }

    fn apply(&mut self, effect: Effect) {
        let Membership { cx, view, detector, dialer, .. } = self;
        match effect {
            Effect::Probe(id, _) | Effect::Ping(id) if cx.connections().is_server(&id) => {
                let sequence = detector.on_ping_sent(cx, id);
                self.relays.ping(cx, detector.links(), id, sequence);
            }
            Effect::Probe(peer, purpose) if cx.is_connected(&peer) => self.ping(peer, purpose, None),
            Effect::Probe(peer, _) | Effect::Dial(peer) => dialer.dial_now(cx, view, detector.links(), peer),
            Effect::Ping(peer) => self.ping(peer, Purpose::Check, None),
            Effect::SendBelief(peer, state) => {
                // Each frame of an accused peer can cause this effect, so the pings are limited to one per
                // RTO.
                if detector.may_prompt_refutation(cx, peer) {
                    self.ping(peer, Purpose::Check, state);
                }
            }
            Effect::RestartDial(peer) => dialer.restart(cx, view, detector.links(), peer),
            Effect::KeepConnected(peer) => self.mesh.keep_connected(cx, view, peer),
            Effect::TraverseNat(peer) => self.nat.schedule(cx, peer),
            Effect::PathCut(peer) => self.nat.on_path_cut(cx, peer),
            Effect::Snapshot => self.snapshots.store(cx, view, self.leaves.unstored_leaves()),

            Effect::Confirmed(id) => {
                self.nat.on_confirmed(cx, id);
                self.on_alive(id);
            }
            Effect::Verdict(accusation) => verdict::apply(cx, view, accusation),
            Effect::Investigate(id) => detector.swim().investigate(cx, view, id),
            Effect::ProbersAvailable => detector.swim().on_probers_available(cx, view),
            Effect::OwnDropout => self.local.advertise_pauses(cx, view, detector.silences().own_stretch(cx)),
            Effect::Stalled(stall) => self.on_stalled(stall),
            Effect::RelayRestored => detector.discard_evidence(cx, &Evidence::LocalOutage),

            Effect::BeliefChanged(id) => self.broadcasts.enqueue(id),
            Effect::RecordAccepted { id, is_new } => self.on_record_accepted(id, is_new),
            Effect::OfflineRecordAccepted(id) => self.on_offline_record_accepted(id),
            Effect::AnnouncedItself(id) => self.on_frame(id),
            Effect::Restored(id) => dialer.plan_now(cx, id),
            Effect::Online(id) => {
                dialer.plan_first_dial(cx, view, id);
                detector.swim().on_probers_available(cx, view);
            }
            Effect::AddressChanged(id) => self.nat.on_address_changed(cx, view, id),
            Effect::FellSilent(id) => detector.on_fell_silent(cx, view, id),
            Effect::Suspected(id) => detector.swim().on_suspected(cx, view, id),
            Effect::DownClaimed(claim) => detector.swim().on_down_claimed(cx, view, claim),
            Effect::Down { id, was_down } => {
                detector.on_down(cx, id);
                // A member that was down already keeps its back-off.
                if !was_down {
                    dialer.plan_redial(cx, view, id);
                }
            }
            Effect::Removed(id) => {
                detector.on_removed(cx, id);
                dialer.drop_plan(&id);
            }
            Effect::OwnAccessChanged => {
                self.local.update_grant(cx, view);
                // A node that has been readmitted was dialling the servers slowly.
                if view.access().own_removal().is_none() {
                    self.relays.dial_now(cx, view);
                }
            }
            Effect::ViewCompleted => {
                // The stored list is still marked as partial, which would block all waits after a restart.
                self.snapshots.on_changed(cx, true);
                self.view_sync.on_view_completed(cx, view);
            }

            Effect::Output(output) => cx.output(output),
        }
    }

    fn on_record_accepted(&mut self, id: NodeId, is_new: bool) {
        let Membership { cx, view, detector, dialer, .. } = self;
        self.broadcasts.enqueue(id);
        self.view_sync.on_record(&id);
        quiet::update_connection(cx, view, id);

        // A new member counts in every majority, so it is stored sooner than a changed record.
        if is_new {
            self.snapshots.on_added(cx, id);
        } else {
            self.snapshots.on_changed(cx, false);
        }

        // Only the member itself can sign a newer record, which makes the evidence against it obsolete.
        detector.on_record(cx, view, id);

        // The record may have other addresses, so an offline member is dialled again soon.
        if !view.is_online(&id) {
            dialer.plan_redial(cx, view, id);
        }
    }

    fn on_offline_record_accepted(&mut self, id: NodeId) {
        let Membership { cx, view, detector, dialer, .. } = self;
        // The record of an offline member is not broadcast. Peers get it when they compare views.
        self.broadcasts.remove(&id);
        self.view_sync.on_record(&id);
        quiet::update_connection(cx, view, id);
        self.snapshots.on_added(cx, id);
        detector.on_offline_record(cx, view, id);
        dialer.plan_redial(cx, view, id);
    }

    fn on_stalled(&mut self, stall: Stall) {
        let Membership { cx, view, .. } = self;
        self.dialer.on_stalled(cx);
        let is_due_to_growth = self.dialer.is_overloaded_by_growth(cx, self.detector.links());
        self.local.on_stalled(cx, view, stall, is_due_to_growth);

        let floor = cx.config().profile.stall_floor();
        if stall.unhandled() < floor {
            return;
        }
        if stall.is_sleep() || stall.lasted() >= cx.period() {
            self.search.on_network_changed();
        }
        let verdict_time = cx.config().usual_curve().silence_at(cx.config().phi_down);
        // Shorter stalls repeat on an overloaded machine, and would disable the back-off of dials.
        if !stall.is_sleep() && stall.lasted() < verdict_time {
            return;
        }

        // Any member may have gone meanwhile, and peers may have declared this node down.
        view.unconfirm_all(cx.now());
        // The housekeeping investigates unconfirmed members, but peers confirm most of them before that.
        cx.set_timer(Timer::Housekeeping, cx.now() + HOUSEKEEPING_INTERVAL);

        if stall.is_sleep() {
            self.reconnect_after_sleep();
        } else {
            self.dialer.reset_backoffs(cx);
        }
    }

    /// Closes all connections and dials again, because peers and routers have dropped the connections during
    /// the sleep, and may not say so.
    fn reconnect_after_sleep(&mut self) {
        let Membership { cx, view, .. } = self;
        deadlines::begin_connecting(cx, view);
        for peer in cx.peers() {
            cx.connections_mut().set_stale(peer, true);
            cx.output(Output::Close { peer });
        }

        for server in Vec::from_iter(cx.connections().servers()) {
            cx.output(Output::Close { peer: server });
        }

        self.announcements.clear();
        self.relays.on_network_changed(cx, view);
        self.dialer.on_network_changed(cx, view, self.detector.links());
    }

    /// Runs after each input: updates the subjects (the members that this node pings) and the topology to
    /// match the view, and schedules pushes and dials.
    fn run_after_input(&mut self) {
        self.apply_effects();
        let Membership { cx, view, .. } = self;
        if view.take_rings_changed() {
            self.detector.choose_subjects(cx, view);
            self.dialer.on_rings_changed(cx, view);
            for peer in view.update_topology(cx.config()) {
                self.dialer.plan_first_dial(cx, view, peer);
            }
        }
        self.detector.swim().check_pending_claims(cx, view);
        self.search.advance(cx, view, self.detector.links(), &mut self.dialer, &self.relays);
        self.apply_effects();
        let is_overlay_growing = self.dialer.is_overlay_growing(&self.cx);
        let is_overloaded = self.dialer.is_overloaded_by_growth(&self.cx, self.detector.links());
        self.broadcasts.schedule_push(&mut self.cx, &self.view, is_overlay_growing, is_overloaded);
        self.view_sync.set_overlay_growing(is_overlay_growing);
        self.dialer.schedule(&mut self.cx);
    }

    /// Expires old state, and looks at each state that waits for an event, so that no missed event is final.
    fn run_housekeeping(&mut self) {
        let Membership { cx, view, .. } = self;
        self.snapshots.schedule_offline_time(cx, view);
        self.view_sync.mark_complete_if_digests_match(cx, view, self.local.grant());
        self.detector.expire(cx, view);
        self.local.advertise_pauses(cx, view, self.detector.silences().own_stretch(cx));
        if !view.has_stopped() {
            let do_views_differ = self.view_sync.has_seen_a_difference(cx, HOUSEKEEPING_INTERVAL);
            self.detector.recheck_verdicts(cx, view, do_views_differ);
            self.detector.check_members(cx, view);
            self.dialer.plan_missing(cx, view);
            self.nat.retry_relays(cx, view);
            self.leaves.repeat(cx, view);
        }
        relays::connect_assigned_relays(cx, view, cx.me());
        self.apply_effects();
        let Membership { cx, view, .. } = self;
        self.nat.prune(cx, view);
        self.dialer.prune(cx);
        // Keep all connections during a reach query, because its reports may return over any of them.
        let is_used = |peer: &NodeId| !self.reach.is_empty() || self.detector.needs_connection_to(peer);
        self.mesh.close_unused(cx, view, is_used);
        cx.set_timer(Timer::Housekeeping, cx.now() + HOUSEKEEPING_INTERVAL);
    }
}

/// Connections.
impl Membership {
    fn begin_search(&mut self) {
        let Membership { cx, view, .. } = self;
        let missing = self.dialer.missing_peers(cx, view);
        if self.search.begin(cx, view, &missing) {
            self.relays.dial_now(cx, view);
            if cx.connections().servers().next().is_some() {
                self.nat.dial_through_servers(cx, &missing);
            }
        }
    }

    fn on_connected(&mut self, peer: NodeId) {
        let Membership { cx, view, .. } = self;
        self.search.on_connected();
        let was_discovered = self.announcements.on_connected(&peer);
        let is_outbound = self.dialer.on_connected(&peer) || was_discovered;
        let now = cx.now();
        let was_offline = view.is_offline(&peer);
        cx.connections_mut().insert(peer, now, is_outbound);
        quiet::update_connection(cx, view, peer);
        self.detector.on_connected(cx, peer);

        self.view_sync.on_connected(cx, view, peer);
        self.leaves.announce(cx, peer);
        self.on_frame(peer);
        // Measures the round trip, and sends the peer the version that we hold for it.
        self.ping(peer, Purpose::Check, None);

        let Membership { cx, view, .. } = self;
        self.detector.send_deferred_requests(cx, peer);
        self.detector.swim().on_probers_available(cx, view);

        // A member that we hold for down or stopped stays connecting until its newer record arrives.
        if view.is_online(&peer) {
            deadlines::end_connecting(view, &peer);
        }

        self.broadcasts.on_connected();
        if was_offline {
            self.dialer.on_member_found(cx, view);
        }
        self.mesh.close_excess(cx, view, |peer| self.detector.needs_connection_to(peer));
    }

    fn on_disconnected(&mut self, peer: NodeId, reason: DisconnectCause) {
        if self.cx.connections().is_quiet(&peer) {
            quiet::resume_pings(&mut self.cx, peer);
        }
        if !self.cx.connections_mut().remove(&peer) {
            return;
        }
        self.view_sync.on_disconnected(&peer);
        self.access_sync.on_disconnected(&peer);
        let confirms_claim = self.detector.on_disconnected(&mut self.cx, &self.view, peer, reason);
        self.apply_effects();
        // If the disconnect confirmed a claim, marking the member down has already planned the next dial.
        if !confirms_claim {
            self.dialer.plan_redial(&mut self.cx, &self.view, peer);
            self.nat.on_disconnected(&mut self.cx, &self.view, peer);
        }
        // After a sleep this node closes its old connections. Requests wait for the new ones, so the dial
        // doesn't wait for its back-off.
        if self.view.get(&peer).is_some_and(Entry::is_connecting) && self.view.should_dial(&peer) {
            self.detector.swim().dial_with_timeout(&mut self.cx, peer);
        }
    }

    fn on_dial_failed(&mut self, peer: NodeId, mut why: DialFailure) {
        // A captive portal refuses connections too, which says nothing about the peer's process.
        if why == DialFailure::Refused && !self.detector.is_refusal_conclusive(&self.cx, &self.view, &peer) {
            why = DialFailure::Rejected;
        }
        self.dialer.on_failed(&mut self.cx, &self.view, peer, &why);
        if !self.cx.is_connected(&peer) {
            self.search.on_dial_failed(peer, &why);
            // After a waking, dials fail for lack of a route until the Wi-Fi is back. The member would then
            // be shown as alive, by evidence from before the sleep.
            let may_lack_route = why == DialFailure::Other && self.view.is_online(&peer);
            if !may_lack_route && search::is_conclusive(&why, &self.relays) {
                deadlines::end_connecting(&mut self.view, &peer);
            }
            self.detector.on_dial_failed(&mut self.cx, &self.view, peer, &why);
            self.nat.on_dial_failed(&mut self.cx, &self.view, peer, &why);
            self.apply_effects();
        }
    }

    /// Handles any frame from a peer as a sign of life.
    fn on_frame(&mut self, peer: NodeId) {
        self.detector.on_frame(&mut self.cx, &self.view, peer);
        self.recovery.end(&mut self.cx, peer);
        self.apply_effects();
        self.on_alive(peer);
        self.reach.on_frame(&mut self.cx, &self.view, peer);
    }

    /// Handles a sign of life, received here or by an indirect prober.
    fn on_alive(&mut self, id: NodeId) {
        self.detector.on_alive(&mut self.cx, &self.view, id);
        self.apply_effects();
        merge::sign_of_life(&mut self.cx, &mut self.view, id);
        self.apply_effects();
    }
}

/// Messages.
impl Membership {
    fn on_message(&mut self, from: NodeId, message: Message) {
        if from == self.cx.me() {
            return self.cx.refuse_frame(from, "the sender has our own id");
        }
        if !message.is_within_bounds() {
            return self.cx.refuse_frame(from, "a list exceeds the limit of a frame");
        }

        self.on_frame(from);

        let Membership { cx, view, .. } = self;
        match message {
            Message::Ping(ping) => self.on_ping(from, ping),
            Message::Ack(ack) => self.on_ack(from, ack),
            Message::PingReq(request) => self.detector.on_ping_req(cx, view, from, request),
            Message::PingReqReply(reply) => self.detector.swim().on_ping_req_reply(cx, view, from, reply),
            Message::Updates(updates) => self.merge_updates(from, updates),
            Message::View(updates) => {
                let new: Vec<NodeId> =
                    updates.iter().map(Update::id).filter(|id| !view.contains(id)).collect();
                self.merge_updates(from, updates);
                // These members are new only to this node, so they need no gossip.
                self.broadcasts.remove_alive(&self.view, &new);
            }
            Message::ViewEnd if cx.config().ignores_unknown_members => {}
            Message::ViewEnd => self.view_sync.on_view_end(cx, view, from),
            Message::Want(ids) => view_diff::on_want(cx, view, from, &ids),
            Message::Hello(hello) => self.on_hello(from, &hello),
            Message::Summary(summary) => {
                self.access_sync.on_digest(cx, view, from, summary.access_list);
                view_diff::on_summary(cx, view, from, &summary);
            }
            Message::ViewParts(parts) => {
                let differing = view_diff::on_parts(cx, view, from, parts);
                self.merge_updates(from, differing);
            }
            Message::AccessChanges(changes) => self.on_access_changes(from, changes),
            Message::Leaving { nonce } => self.leaves.on_leaving(cx, from, nonce),
            Message::LeavingAck { nonce, is_leaving } => self.leaves.on_ack(view, from, nonce, is_leaving),
            Message::ReceiptRequest => self.snapshots.on_receipt_request(cx, view, from),
            Message::Receipt(digest) => self.access_sync.on_receipt(cx, from, digest),
            Message::HolePunch(request) => self.nat.on_hole_punch(cx, view, from, request),
            Message::ReachQuery(query) => self.reach.on_query(cx, view, from, query),
            Message::ReachReply(reply) => self.reach.on_reply(cx, view, from, reply),
        }
    }

    /// Sends a ping to a connected peer. `state` replaces the peer's state in the version that the ping
    /// carries.
    fn ping(&mut self, to: NodeId, purpose: Purpose, state: Option<State>) {
        if !self.cx.is_connected(&to) {
            return;
        }
        let sequence = self.detector.on_ping_sent(&mut self.cx, to);
        let mut belief = self.view.version(&to);
        if let Some(belief) = &mut belief
            && let Some(state) = state
        {
            belief.state = state;
        }
        let updates = self.piggyback(to, PIGGYBACK_BYTES_MAX);
        let ping = Ping { sequence, purpose, belief, digest: self.view.digest(), updates };
        self.cx.send(to, Lane::Probe, Message::Ping(ping));
    }

    fn on_ping(&mut self, from: NodeId, ping: Ping) {
        let needs_our_record = self.on_belief(from, ping.belief);
        self.merge_updates(from, ping.updates);
        let next_ms = match ping.purpose {
            Purpose::Observe => self.detector.next_ping_ms(&mut self.cx, &self.view, from),
            Purpose::Check => None,
        };
        let mut updates = Vec::new();
        if needs_our_record {
            updates.extend(self.local.piggyback_record(&mut self.cx, &self.view, from, PIGGYBACK_BYTES_MAX));
        }
        let budget = PIGGYBACK_BYTES_MAX - updates.iter().map(Update::weight).sum::<usize>();
        updates.extend(self.piggyback(from, budget));
        let belief = self.view.version(&from);
        let digest = self.view.digest();
        let ack = Ack { sequence: ping.sequence, next_ms, belief, digest, updates };
        self.cx.send(from, Lane::Probe, Message::Ack(ack));
        self.view_sync.on_digest(&mut self.cx, &self.view, from, ping.digest);
    }

    fn on_ack(&mut self, from: NodeId, ack: Ack) {
        if let Some(sent) = self.detector.links().ping_sent_at(&from, ack.sequence) {
            self.reach.on_ack(&mut self.cx, &self.view, from, sent);
        }
        self.detector.swim().on_ack(&mut self.cx, from, ack.sequence, ack.next_ms);
        let needs_our_record = self.on_belief(from, ack.belief);
        if needs_our_record {
            self.local.send_record(&mut self.cx, &self.view, from);
        }
        self.merge_updates(from, ack.updates);
        self.view_sync.on_digest(&mut self.cx, &self.view, from, ack.digest);
    }

    /// Handles the version (generation, incarnation, state) that a peer holds for this node.
    /// Returns whether the peer needs our record.
    fn on_belief(&mut self, from: NodeId, belief: Option<Version>) -> bool {
        let Some(belief) = belief else { return true };
        let Membership { cx, view, .. } = self;
        // A newer generation would be another process with our key, which only its signed record proves.
        let is_newer_generation = self.local.on_belief(cx, view, from, belief);
        if is_newer_generation && self.view_sync.may_request(cx, self.detector.links(), cx.me()) {
            cx.send(from, Lane::Gossip, Message::Want(vec![cx.me()]));
        }
        self.apply_effects();
        belief < self.record().version()
    }

    /// The queued gossip that fits into `budget` bytes of a ping or an ack.
    fn piggyback(&mut self, to: NodeId, budget: usize) -> Vec<Update> {
        let pending_claim = |id: &NodeId| self.detector.pending_claim(&self.view, id);
        self.broadcasts.select(self.cx.now(), &self.view, to, budget, pending_claim)
    }

    /// Merges updates into the view, and requests the unknown records that they refer to.
    fn merge_updates(&mut self, from: NodeId, updates: Vec<Update>) {
        let mut missing = Vec::new();
        for update in updates {
            let Membership { cx, view, .. } = self;
            let id = update.id();
            if cx.config().ignores_unknown_members && !view.contains(&id) {
                continue;
            }
            self.broadcasts.on_received(view, &update);
            let needs_record = if id == cx.me() {
                self.local.on_update(cx, view, from, &update)
            } else {
                merge::update(cx, view, self.detector.links(), from, update)
            };
            self.apply_effects();
            if needs_record && self.view_sync.may_request(&self.cx, self.detector.links(), id) {
                missing.push(id);
            }
        }
        if !missing.is_empty() {
            self.cx.send(from, Lane::Gossip, Message::Want(missing));
        }
    }

    fn on_hello(&mut self, from: NodeId, hello: &Hello) {
        if hello.record.id() != from {
            return self.cx.refuse_frame(from, "a hello with another member's record");
        }
        self.cx.connections_mut().set_generation(from, hello.record.version().generation);
        self.access_sync.on_digest(&mut self.cx, &self.view, from, hello.access_list);
        merge::record(&mut self.cx, &mut self.view, from, hello.record.clone());
        self.apply_effects();
        self.dialer.drop_seed(&from);
        self.view_sync.on_hello(&mut self.cx, &self.view, from, hello, self.broadcasts.is_active(&self.view));
    }

    /// Merges a peer's access changes. The peer's own leave is merged only after it is stored on disk.
    fn on_access_changes(&mut self, from: NodeId, changes: Vec<Arc<AccessChange>>) {
        let (mut senders_leaves, others): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|change| change.is_leave() && change.node() == from);
        self.access_sync.merge(&mut self.cx, &mut self.view, from, others);
        self.apply_effects();
        if let Some(leave) = senders_leaves.pop() {
            self.leaves.on_leave(&mut self.cx, &self.view, from, leave, self.snapshots.next_serial());
        }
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
