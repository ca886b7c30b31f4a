//! The local member: signs this node's record, refutes accusations, and announces stalls and the shutdown.
//!
//! The [`Record`] is this node's signed description of itself. Peers keep the one with the highest
//! *generation*, which rises at each start of the process, and within that the highest *incarnation*. So each
//! change of addresses, tags or [pauses](crate::detector::pauses) is a new record with the next incarnation.
//!
//! A refutation works in the same way (step 5 of [`swim`](crate::detector::swim)). Each ping and ack carries
//! its sender's *belief*, the version that it holds for the receiver. If that is "suspect at incarnation 4",
//! this node signs a record of incarnation 5, which overrides the suspicion on all members.

use crate::config::{Config, Identity};
use crate::context::{Context, Effect};
use crate::detector::pauses::{Pauses, Stalls};
use crate::detector::phi::STRETCH_MAX;
use crate::detector::stall::Stall;
use crate::event::Event;
use crate::message::{Message, Update};
use crate::timers::Timer;
use crate::view::record::{AnnouncedState, Record, Statement, has_new_public_address};
use crate::view::rumour::{self, SelfDecision};
use crate::view::version::{State, Version};
use crate::view::{View, merge};
use chinwag_base::limits::ADDRESSES_MAX;
use chinwag_base::{
    AccessChange, Address, Grant, Incarnation, Lane, Moment, NodeId, PROTOCOL_VERSION, Release, Removal,
    Tags, WallTime, tag,
};
use std::sync::Arc;
use std::time::Duration;

/// Up to this many connected peers, all receive the shutdown announcement.
const SHUTDOWN_PEERS_MAX: usize = 16;
/// With more, this many random peers receive it, besides the members that ping this node (its observers).
const SHUTDOWN_RANDOM_PEERS: usize = 3;
/// Time between the shutdown announcements and the end of the process, so that the frames are sent.
const SHUTDOWN_DELAY: Duration = Duration::from_millis(100);
/// Minimum time between refutations. An honest accuser of the new incarnation needs longer than this anyway.
const REFUTATION_INTERVAL: Duration = Duration::from_millis(300);

/// This node's own identity and state, from which its record is signed.
#[derive(Debug)]
pub(crate) struct LocalMember {
    identity: Identity,
    incarnation: Incarnation,
    state: AnnouncedState,
    stalls: Stalls,
    /// The factor by which the dropouts of our link lengthen our allowance, the silence after which peers
    /// declare this node down.
    dropout_stretch: f64,
    /// Until this time our record says that this node has slept, so that peers don't take its silence for a
    /// bad link.
    sleep_notice_until: Moment,
    /// The pauses in our newest record.
    pauses: Pauses,
    last_refutation: Option<Moment>,
    /// The accused incarnation that hasn't been refuted yet.
    accused: Option<Incarnation>,
    /// Whether a peer has shown that it knows this process's generation.
    is_known_to_peers: bool,
    /// The highest version that a peer has reported for a newer generation with our key.
    newer_generation: Option<Version>,
}

/// Changes of our record.
impl LocalMember {
    pub(crate) fn new(identity: Identity) -> Self {
        LocalMember {
            identity,
            incarnation: Incarnation::new(1),
            state: AnnouncedState::Alive,
            stalls: Stalls::default(),
            dropout_stretch: 1.0,
            sleep_notice_until: Moment::ZERO,
            pauses: Pauses::stalls(Duration::ZERO),
            last_refutation: None,
            accused: None,
            is_known_to_peers: false,
            newer_generation: None,
        }
    }

    /// Signs our record at the current incarnation, and puts it into the view.
    pub(crate) fn publish(&mut self, cx: &mut Context, view: &mut View) {
        self.pauses = self.pauses_to_advertise(cx);
        let record = sign_record(cx.config(), &self.identity, self.incarnation, self.state, self.pauses);
        merge::insert(cx, view, Arc::new(record), None);
        cx.effect(Effect::BeliefChanged(cx.me()));
    }

    fn publish_next(&mut self, cx: &mut Context, view: &mut View) {
        self.incarnation = self.incarnation.next();
        self.publish(cx, view);
    }

    /// Publishes a new record if the addresses have changed.
    /// Returns whether this node has gained a public address.
    pub(crate) fn set_addresses(&mut self, cx: &mut Context, view: &mut View, mut new: Vec<Address>) -> bool {
        new.truncate(ADDRESSES_MAX);
        if new == self.identity.addresses || view.has_stopped() {
            return false;
        }
        let old = std::mem::replace(&mut self.identity.addresses, new);
        self.publish_next(cx, view);
        has_new_public_address(&old, &self.identity.addresses)
    }

    /// Publishes a new record with these tags.
    /// Ignores invalid tags, which the API has already reported as an error.
    pub(crate) fn set_tags(&mut self, cx: &mut Context, view: &mut View, mut tags: Tags) {
        set_evictions_tag(&mut tags, self.identity.tags.get(tag::EVICTIONS).cloned());
        self.publish_tags(cx, view, tags);
    }

    /// Publishes which evictions this node has. Call it only while the whole access list is on disk.
    ///
    /// A record outlasts restarts, and members pass it on while its subject is offline. So each member can
    /// name those that may still trust an evicted machine.
    pub(crate) fn announce_evictions(&mut self, cx: &mut Context, view: &mut View) {
        if view.access().own_removal().is_some() {
            return;
        }
        let mut tags = self.identity.tags.clone();
        set_evictions_tag(&mut tags, view.access().evictions_tag());
        self.publish_tags(cx, view, tags);
    }

    fn publish_tags(&mut self, cx: &mut Context, view: &mut View, tags: Tags) {
        if tags != self.identity.tags && !view.has_stopped() && tag::are_valid_in_record(&tags) {
            self.identity.tags = tags;
            self.publish_next(cx, view);
        }
    }

    /// Adopts the grant that the access list gives this node, for example an admin's.
    pub(crate) fn update_grant(&mut self, cx: &mut Context, view: &mut View) {
        if *view.access().own_grant() != self.identity.grant {
            self.identity.grant = view.access().own_grant().clone();
            if !view.has_stopped() {
                self.publish_next(cx, view);
            }
        }
    }

    /// Reports a stall or a sleep of this process, and records a stall that is long enough to cause a
    /// suspicion.
    ///
    /// A stall that `is_due_to_growth` of the overlay isn't recorded, because it says nothing about later
    /// ones. And if each member of a crowd signed a new record, all would have to be spread a second time.
    pub(crate) fn on_stalled(
        &mut self,
        cx: &mut Context,
        view: &mut View,
        stall: Stall,
        is_due_to_growth: bool,
    ) {
        let lasted = stall.lasted();
        let is_sleep = stall.is_sleep();
        let floor = cx.config().profile.stall_floor();
        if stall.unreported() >= floor {
            cx.event(Event::SelfStalled {
                ms: u64::try_from(lasted.as_millis()).unwrap_or(u64::MAX),
                is_sleep,
            });
        }

        if is_sleep {
            self.stalls.on_sleep();
            // Observers recognise a longer sleep by its length. They may notice a silence some periods late.
            let recognised = cx.config().usual_curve().allowance() * (STRETCH_MAX + 1);
            if lasted <= recognised && !view.has_stopped() {
                // The Wi-Fi may take seconds to return, so the notice stays until the silence is that long.
                self.sleep_notice_until = cx.now() + recognised;
                self.publish_next(cx, view);
            }
        } else if !is_due_to_growth && lasted >= cx.config().usual_curve().silence_at(cx.config().phi_suspect)
        {
            self.stalls.record(cx.now(), lasted);
        }

        self.advertise_pauses(cx, view, self.dropout_stretch);
    }

    /// Publishes a new record if our stalls or dropouts need another allowance.
    pub(crate) fn advertise_pauses(&mut self, cx: &mut Context, view: &mut View, dropout_stretch: f64) {
        self.dropout_stretch = dropout_stretch;
        if self.pauses_to_advertise(cx) != self.pauses && !view.has_stopped() {
            self.publish_next(cx, view);
        }
    }

    fn pauses_to_advertise(&self, cx: &Context) -> Pauses {
        let floor = cx.config().profile.stall_floor();
        let stalls = self.stalls.mean(cx.now(), floor);
        // The record names one cause. Repeated stalls come first, because they get the longest allowance.
        let pauses = if stalls <= floor && self.dropout_stretch > 1.0 {
            Pauses::dropouts(floor.mul_f64(self.dropout_stretch))
        } else {
            Pauses::stalls(stalls)
        };
        if cx.now() < self.sleep_notice_until { pauses.after_sleep() } else { pauses }
    }

    /// Announces the shutdown to our observers and some other peers.
    /// Returns false if it was announced before.
    pub(crate) fn stop(
        &mut self,
        cx: &mut Context,
        view: &mut View,
        observers: impl Iterator<Item = NodeId>,
    ) -> bool {
        if view.has_stopped() {
            return false;
        }

        self.state = AnnouncedState::Stopped;
        self.publish_next(cx, view);

        let mut peers = cx.peers();
        if peers.len() > SHUTDOWN_PEERS_MAX {
            peers = cx.sample(peers, SHUTDOWN_RANDOM_PEERS);
        }
        for observer in observers {
            if !peers.contains(&observer) {
                peers.push(observer);
            }
        }
        for peer in peers {
            self.send_record(cx, view, peer);
        }

        cx.set_timer(Timer::Shutdown, cx.now() + SHUTDOWN_DELAY);
        true
    }
}

/// Updates and versions that peers send about this node.
impl LocalMember {
    /// Handles an update about this node. Returns whether the record that the update refers to should be
    /// requested.
    pub(crate) fn on_update(
        &mut self,
        cx: &mut Context,
        view: &mut View,
        from: NodeId,
        update: &Update,
    ) -> bool {
        match update {
            Update::Version(_) | Update::Claim(_) => self.on_belief(cx, view, from, update.version()),
            Update::Record(record) | Update::Offline { record, .. } => {
                self.on_record_with_own_key(cx, record);
                false
            }
        }
    }

    /// Handles the version that a peer holds for this node, and refutes an accusation. Returns whether to
    /// request the record: that version is of a newer generation, and only a signature proves that another
    /// process has used our key.
    pub(crate) fn on_belief(
        &mut self,
        cx: &mut Context,
        view: &mut View,
        from: NodeId,
        belief: Version,
    ) -> bool {
        if belief.generation == self.identity.generation {
            self.is_known_to_peers = true;
        }

        match rumour::on_self(view.own_record().version(), belief) {
            SelfDecision::Ignore => {}
            SelfDecision::NewerGeneration => {
                self.newer_generation = self.newer_generation.max(Some(belief));
                return true;
            }
            SelfDecision::UnknownIncarnation => {
                cx.refuse_frame(from, "an accusation of an incarnation that we never had")
            }
            SelfDecision::Refute => {
                self.accused = Some(belief.incarnation);
                self.refute(cx, view);
            }
        }
        false
    }

    /// Refutes the last accusation, now or when [`REFUTATION_INTERVAL`] has passed.
    /// So a peer that accuses in a loop causes only a few new records a second.
    pub(crate) fn refute(&mut self, cx: &mut Context, view: &mut View) {
        let own = view.own_record().version();
        let Some(accused) = self.accused else { return };
        let Some(next) = rumour::refutation(own, accused) else { return };
        if let Some(last) = self.last_refutation
            && cx.now() < last + REFUTATION_INTERVAL
        {
            return cx.set_timer(Timer::Refute, last + REFUTATION_INTERVAL);
        }
        self.last_refutation = Some(cx.now());
        self.accused = None;
        self.incarnation = next;
        self.publish(cx, view);
        cx.event(Event::SelfRefuted { incarnation: next });
    }

    /// Handles a record with our key that this process didn't sign.
    ///
    /// Generations follow the wall clock, so a higher one needn't have started later. The record belongs to a
    /// second running process only if it has displaced this process in the peers' views, and is neither
    /// stopped nor down.
    fn on_record_with_own_key(&self, cx: &mut Context, record: &Record) {
        let Version { generation, state, .. } = record.version();
        if generation <= self.identity.generation || record.verify(cx.config().overlay).is_err() {
            return;
        }
        let is_down = |belief: Version| belief.generation == generation && belief.state == State::Down;
        let is_running = state.is_online() && !self.newer_generation.is_some_and(is_down);
        if self.is_known_to_peers && is_running {
            cx.event(Event::Conflict { generation });
        } else {
            cx.event(Event::Outdated { generation });
        }
    }

    /// Handles a record with our key in a letter. That may be months old, so it never shows a second process.
    pub(crate) fn on_mailed_record(&self, cx: &mut Context, record: &Record) {
        let generation = record.version().generation;
        if generation > self.identity.generation && record.verify(cx.config().overlay).is_ok() {
            cx.event(Event::Outdated { generation });
        }
    }

    /// Sends our record in a frame of its own.
    pub(crate) fn send_record(&self, cx: &mut Context, view: &View, to: NodeId) {
        cx.send(to, Lane::Gossip, Message::Updates(vec![Update::Record(view.own_record().clone())]));
    }

    /// Returns our record if it fits into `budget` bytes of an ack. A record with many tags is sent
    /// separately instead.
    pub(crate) fn piggyback_record(
        &self,
        cx: &mut Context,
        view: &View,
        to: NodeId,
        budget: usize,
    ) -> Option<Update> {
        let own = Update::Record(view.own_record().clone());
        if own.weight() > budget {
            self.send_record(cx, view, to);
            return None;
        }
        Some(own)
    }
}

/// Queries.
impl LocalMember {
    pub(crate) fn grant(&self) -> &Grant {
        &self.identity.grant
    }

    /// The pauses that this node advertises to its observers.
    pub(crate) fn pauses(&self) -> Pauses {
        self.pauses
    }

    pub(crate) fn sign_leave(&self, at: WallTime) -> Arc<AccessChange> {
        let Identity { keypair, grant, name, .. } = &self.identity;
        Arc::new(AccessChange::Removal(Removal::leave(keypair, grant.clone(), name.clone(), at)))
    }
}

pub(crate) fn set_evictions_tag(tags: &mut Tags, value: Option<String>) {
    match value {
        Some(value) => tags.insert(tag::EVICTIONS.to_owned(), value),
        None => tags.remove(tag::EVICTIONS),
    };
}

pub(crate) fn sign_record(
    config: &Config,
    me: &Identity,
    incarnation: Incarnation,
    state: AnnouncedState,
    pauses: Pauses,
) -> Record {
    let statement = Statement {
        overlay: config.overlay,
        id: me.keypair.id(),
        generation: me.generation,
        incarnation,
        state,
        name: me.name.clone(),
        addresses: me.addresses.clone(),
        host: me.host.clone(),
        tags: me.tags.clone(),
        stall_mean_ms: pauses.encode(),
        protocols: (PROTOCOL_VERSION, PROTOCOL_VERSION),
        release: Release::current(),
    };
    Record::sign_statement(&me.keypair, me.grant.clone(), statement)
}
