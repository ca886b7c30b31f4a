//! This node's own state: its record, refutations, stalls, and departure.

use crate::Event;
use crate::config::{Config, Identity};
use crate::connect::connections::has_new_public;
use crate::detector::estimate::{STALL_MEAN_MAX, Stalls};
use crate::evidence::Evidence;
use crate::membership::{HOUSEKEEPING, Membership};
use crate::message::{Message, Update};
use crate::random;
use crate::timers::Task;
use crate::view::record::{Record, Standing};
use crate::view::rumour::{self, OnSelf};
use crate::view::version::{State, Version};
use chinwag_base::limits::ADDRESSES_MAX;
use chinwag_base::{Address, Grant, Incarnation, Lane, Moment, NodeId, Tags};
use std::sync::Arc;
use std::time::Duration;

/// Minimum delay of our own timers that counts as a stall.
const LAG_MIN: Duration = Duration::from_millis(100);
/// Periods without any answer to our pings after which we assume that our own network failed.
const DEAF_PERIODS: u32 = 3;
/// Minimum number of other members for that assumption. With one, it may really be silent. With two, the evidence is
/// discarded in any case: if both are silent that only costs time, and otherwise one lost probe of the only verifier
/// would confirm the false evidence.
const DEAF_PEERS_MIN: usize = 2;
/// Minimum number of other members before such a silence counts as our own stall; fewer may really have been silent.
const ADMIT_PEERS_MIN: usize = 3;
/// Smallest relative change (one part in this many) of the advertised stall that is worth a new record.
const STALL_CHANGE_MIN: u32 = 4;
/// Up to this many connected members, all are sent a goodbye; beyond, our observers and three others.
const FAREWELLS_ALL: usize = 16;
/// Time between the goodbyes and the end of the process, so that the frames are sent.
const FAREWELL: Duration = Duration::from_millis(100);

/// Minimum time between refutations. An honest accuser of the new incarnation needs longer than this anyway.
const REFUTATION_SPACING: Duration = Duration::from_millis(300);

/// This node, as it announces itself.
#[derive(Debug)]
pub(crate) struct Myself {
    id: NodeId,
    identity: Identity,
    incarnation: Incarnation,
    standing: Standing,
    /// Stalls of this process.
    stalls: Stalls,
    /// The mean stall in our newest record.
    advertised: Duration,
    /// Time of the last refutation.
    refuted: Option<Moment>,
    /// The accused incarnation that hasn't been refuted yet.
    accused: Option<Incarnation>,
    /// Whether a peer has shown that it takes this process for the member.
    is_recognised: bool,
    /// The highest belief of a peer about a higher generation with our key.
    higher: Option<Version>,
}

impl Myself {
    pub(crate) fn new(identity: Identity) -> Self {
        Myself {
            id: identity.keypair.id(),
            identity,
            incarnation: Incarnation::new(1),
            standing: Standing::Alive,
            stalls: Stalls::default(),
            advertised: Duration::ZERO,
            refuted: None,
            accused: None,
            is_recognised: false,
            higher: None,
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.id
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.standing == Standing::Stopped
    }

    /// The mean stall that observers allow for.
    pub(crate) fn stall_mean(&self) -> Duration {
        self.advertised
    }

    fn sign(&mut self, now: Moment, config: &Config) -> Record {
        self.advertised = self.stalls.mean(now, config.profile.stall_floor());
        Record::sign(config, &self.identity, self.incarnation, self.standing, self.advertised)
    }
}

impl Membership {
    /// Signs our record at the current incarnation and puts it into the view.
    pub(crate) fn sign_own_record(&mut self, now: Moment) {
        let record = self.me.sign(now, &self.config);
        let is_known = self.view.get(&self.me.id()).is_some();
        self.view.put(Arc::new(record), None, now);
        self.update_role(self.me.id(), is_known);
        self.news.mark(self.me.id());
    }

    fn sign_anew(&mut self, now: Moment) {
        self.me.incarnation = self.me.incarnation.next();
        self.sign_own_record(now);
    }

    /// Handles a peer's belief about this node; refutes suspicion and death. Returns whether to request the record,
    /// because it is of a later process life with our key.
    pub(crate) fn learn_of_ourselves(&mut self, now: Moment, from: NodeId, belief: Version) -> bool {
        self.me.is_recognised |= belief.generation == self.me.identity.generation;
        match rumour::on_self(self.record().version(), belief) {
            OnSelf::Ignore => {}
            OnSelf::Later => {
                self.me.higher = self.me.higher.max(Some(belief));
                return true;
            }
            OnSelf::NeverHad => self.event(Event::FrameRefused {
                from,
                why: "an accusation of an incarnation that we never had",
            }),
            OnSelf::Refute => {
                self.me.accused = Some(belief.incarnation);
                self.refute(now);
            }
        }
        false
    }

    /// Refutes the last accusation, now or when [`REFUTATION_SPACING`] has passed. So a peer that accuses in a loop
    /// causes only a few new records a second.
    pub(crate) fn refute(&mut self, now: Moment) {
        let own = self.record().version();
        let Some(next) = self.me.accused.and_then(|accused| rumour::refutation(own, accused)) else {
            return;
        };
        if let Some(turn) = self.me.refuted.map(|last| last + REFUTATION_SPACING).filter(|turn| now < *turn) {
            return self.agenda.set(Task::Refute, turn);
        }
        (self.me.refuted, self.me.accused) = (Some(now), None);
        self.me.incarnation = next;
        self.sign_own_record(now);
        self.event(Event::SelfRefuted { incarnation: next });
    }

    /// Handles a record with our key that this process didn't sign.
    ///
    /// Generations follow the wall clock, so a higher one needn't have started later. It is a running copy only if it has
    /// displaced this process in the peers' views, and is neither stopped nor down.
    pub(crate) fn learn_of_own_key(&mut self, record: &Record) {
        let Version { generation, state, .. } = record.version();
        if generation <= self.me.identity.generation || record.verify(self.config.overlay).is_err() {
            return;
        }
        let is_down = self
            .me
            .higher
            .is_some_and(|belief| belief.generation == generation && belief.state == State::Down);
        if self.me.is_recognised && state.is_present() && !is_down {
            self.event(Event::Conflict { generation });
        } else {
            self.event(Event::Outdated { generation });
        }
    }

    /// Takes another grant, for example an admin's.
    pub(crate) fn change_grant(&mut self, now: Moment, grant: Grant) {
        self.me.identity.grant = grant;
        if !self.me.has_stopped() {
            self.sign_anew(now);
        }
    }

    pub(crate) fn on_addresses(&mut self, now: Moment, mut addresses: Vec<Address>) {
        addresses.truncate(ADDRESSES_MAX);
        if addresses != self.me.identity.addresses && !self.me.has_stopped() {
            if has_new_public(&self.me.identity.addresses, &addresses) {
                self.mesh.routes_mut().restart_detours();
            }
            self.me.identity.addresses = addresses;
            self.sign_anew(now);
        }
    }

    /// Ignores tags that peers would refuse; the API validates them before and reports the error.
    pub(crate) fn on_tags(&mut self, now: Moment, tags: Tags) {
        let is_new = tags != self.me.identity.tags;
        if is_new && !self.me.has_stopped() && chinwag_base::tag::check(&tags).is_ok() {
            self.me.identity.tags = tags;
            self.sign_anew(now);
        }
    }

    /// Handles a stall measured by the driver.
    pub(crate) fn on_stalled(&mut self, now: Moment, lasted: Duration) {
        if lasted < LAG_MIN {
            return;
        }
        if self.detector.has_stalled_within(now, Duration::from_secs(1)) {
            // Late timers have reported the same stall a moment ago.
            self.detector.void(now, &mut self.agenda, &Evidence::Voided);
        } else {
            self.end_stall(now, lasted);
        }
    }

    /// Detects a stall of this process by a late timer.
    pub(crate) fn notice_lag(&mut self, now: Moment) {
        let lag = self.agenda.next().map_or(Duration::ZERO, |due| now.since(due));
        if lag >= LAG_MIN && !self.detector.has_stalled_within(now, lag) {
            self.end_stall(now, lag);
        }
    }

    fn end_stall(&mut self, now: Moment, lasted: Duration) {
        self.excuse_silence(now, lasted);
        self.detector.void(now, &mut self.agenda, &Evidence::Voided);
        if lasted >= self.config.profile.stall_floor() {
            self.admit_stall(now, lasted);
        }
    }

    /// Treats simultaneous silence of all members as a failure of our own network. The silence counts from the first
    /// unanswered ping.
    pub(crate) fn notice_common_silence(&mut self, now: Moment) {
        let silence = self.detector.common_silence(now);
        let others = self.view.present_count().saturating_sub(1);
        if silence >= self.config.profile.period() * DEAF_PERIODS && others >= DEAF_PEERS_MIN {
            self.detector.void(now, &mut self.agenda, &Evidence::Offline);
            if others >= ADMIT_PEERS_MIN {
                self.admit_stall(now, silence);
            }
        }
    }

    fn admit_stall(&mut self, now: Moment, lasted: Duration) {
        self.event(Event::SelfStalled { ms: u64::try_from(lasted.as_millis()).unwrap_or(u64::MAX) });
        self.me.stalls.record(now, lasted);
        self.advertise(now);
        self.dialer.hasten(now);
    }

    /// Advertises our mean stall, if it has changed enough.
    fn advertise(&mut self, now: Moment) {
        let mean = self.me.stalls.mean(now, self.config.profile.stall_floor()).min(STALL_MEAN_MAX);
        let advertised = self.me.advertised;
        if mean.abs_diff(advertised) > advertised / STALL_CHANGE_MIN && !self.me.has_stopped() {
            self.sign_anew(now);
        }
    }

    pub(crate) fn on_stop(&mut self, now: Moment) {
        if self.me.has_stopped() {
            return;
        }
        self.me.standing = Standing::Stopped;
        self.sign_anew(now);
        let record = self.record().clone();
        let peers: Vec<NodeId> = self.connected().collect();
        let mut told = match peers.len() {
            ..=FAREWELLS_ALL => peers,
            _ => random::sample(&mut self.rng, peers, 3),
        };
        let observers: Vec<NodeId> =
            self.detector.spacing().observers().filter(|id| !told.contains(id)).collect();
        told.extend(observers);
        for peer in told {
            self.send(peer, Lane::Gossip, Message::News(vec![Update::Record(record.clone())]));
        }
        self.detector.close(&mut self.agenda);
        self.agenda.set(Task::Depart, now + FAREWELL);
    }

    pub(crate) fn keep_house(&mut self, now: Moment) {
        self.store_offline_time(now);
        self.complete_view_by_digest(now);
        if self.me.advertised > self.config.profile.stall_floor() {
            self.advertise(now);
        }
        self.want_assigned_relays(now, &self.me.id());
        self.close_unused(now);
        self.agenda.set(Task::Housekeeping, now + HOUSEKEEPING);
    }
}
