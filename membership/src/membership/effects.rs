//! Passes each [`Effect`] that a component has reported to the components that it concerns.

use super::{HOUSEKEEPING_INTERVAL, Membership};
use crate::context::Effect;
use crate::detector::stall::Stall;
use crate::evidence::Evidence;
use crate::io::Output;
use crate::message::Purpose;
use crate::quiet;
use crate::timers::Timer;
use crate::view::{deadlines, verdict};
use chinwag_base::NodeId;

impl Membership {
    /// Runs after each input: updates the subjects (the members that this node pings) and the topology to
    /// match the view, and schedules pushes and dials.
    pub(super) fn run_after_input(&mut self) {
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

    /// Applies the pending effects in order, each with all of its own effects before the next.
    pub(super) fn apply_effects(&mut self) {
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
            let now = cx.now();
            cx.connections_mut().on_long_pause(now);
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
}
