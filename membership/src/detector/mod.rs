//! The failure detector: what this node measures of its peers, and which of them it accuses.
//!
//! As in SWIM (Das, Gupta, Motivala 2002, section 3), members are pinged in turn, and a missed time-out is verified
//! through other members before it counts. This file has the turns, the acks and the time-outs (RFC 6298); a missed
//! one opens an `investigation`, claims of peers are examined in `checking`, and `verification` probes for the
//! investigations of others. All four share the [`Detector`], whose fields no other file sees.
//!
//! The detector sends no frame and changes no belief. A method reads a [`Context`] and adds [`Step`]s to its
//! [`Effects`]; [`Membership::detect`](crate::Membership::detect) then carries them out in order.

mod claims;
pub(crate) mod estimate;
mod indirect_probe;
mod investigation;
pub(crate) mod isolation;
mod schedule;

pub(crate) use claims::Held;

use crate::config::Config;
use crate::connect::mesh::Mesh;
use crate::detector::estimate::{Arrivals, LossRate, RoundTrip};
use crate::detector::schedule::Spacing;
use crate::evidence::{Cases, Evidence, Noted};
use crate::io::DialFailure;
use crate::message::{Message, Purpose};
use crate::random;
use crate::timers::{Agenda, Task};
use crate::view::local::Myself;
use crate::view::rings::RINGS;
use crate::view::version::State;
use crate::view::{Entry, View};
use chinwag_base::{Moment, NodeId};
use indirect_probe::Verification;
use investigation::Investigation;
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Unanswered pings remembered per peer; the oldest is dropped first.
const UNANSWERED_MAX: usize = 16;
/// Ping sequence numbers wrap around here: above the limit of unanswered pings, and small enough for one byte.
const SEQUENCES: u64 = 128;
/// Maximum number of periods by which a subject can postpone an observer's next ping.
const TURNS_MAX: u32 = 32;

/// What the detector reads.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) now: Moment,
    pub(crate) config: &'a Config,
    pub(crate) me: &'a Myself,
    pub(crate) view: &'a View,
    pub(crate) mesh: &'a Mesh,
}

/// What the detector changes outside of itself.
pub(crate) struct Effects<'a> {
    pub(crate) rng: &'a mut ChaCha8Rng,
    pub(crate) agenda: &'a mut Agenda,
    pub(crate) steps: Vec<Step>,
}

/// What follows from the evidence.
#[derive(Debug)]
pub(crate) enum Step {
    /// Ping this member, or dial it if it isn't connected.
    Probe(NodeId, Purpose),
    /// Dial this member.
    Dial(NodeId),
    /// Send a frame on the probe lane.
    Send(NodeId, Message),
    /// Verdict: a verifier has reached the member.
    Alive(NodeId),
    /// Verdict: the member is suspect or down, by our own evidence or by a claim that it confirms.
    Accuse { id: NodeId, state: State, by: NodeId, phi: f64 },
    /// Verdict: the member was silent for so long that it is down, though too few verifiers exist.
    GiveUp { id: NodeId, silent: Duration, phi: f64 },
}

/// Measurements of the path to one peer.
#[derive(Debug, Default)]
struct Link {
    heard: Option<Moment>,
    /// When a verifier last confirmed that this peer is alive.
    vouched: Option<Moment>,
    rtt: RoundTrip,
    arrivals: Arrivals,
    /// Sequence number of the last ping.
    sequence: u64,
    /// Pings without an ack: sequence and time, oldest first.
    unanswered: VecDeque<(u64, Moment)>,
    /// When a ping of ours last missed its time-out.
    missed: Option<Moment>,
    /// When we last sent this peer our belief about it, outside its turn.
    told: Option<Moment>,
    /// Whether its host refused the last dial: its process has ended.
    refused: bool,
}

/// See the module's documentation.
#[derive(Debug, Default)]
pub(crate) struct Detector {
    links: BTreeMap<NodeId, Link>,
    /// Members that this node pings in turn.
    subjects: BTreeSet<NodeId>,
    /// Slots of the members that ping this node in turn.
    spacing: Spacing,
    loss: LossRate,
    /// End of the last stall of this process.
    stalled_until: Option<Moment>,
    /// Time of the first unanswered ping since the last frame from any peer.
    unheard_since: Option<Moment>,
    investigations: BTreeMap<NodeId, Investigation>,
    held: BTreeMap<NodeId, Held>,
    verifications: BTreeMap<NodeId, Vec<Verification>>,
    cases: Cases,
}

/// Turns, acks and time-outs.
impl Detector {
    /// Recomputes the subjects from the rings.
    pub(crate) fn choose_subjects(&mut self, cx: &Context, fx: &mut Effects) {
        let subjects = cx.view.rings().subjects();
        for gone in self.subjects.difference(&subjects).copied().collect::<Vec<_>>() {
            fx.agenda.remove(&Task::Ping(gone));
            let idle = self.investigations.get(&gone).is_some_and(|i| !i.has_evidence());
            if idle && !self.held.contains_key(&gone) {
                self.close_investigation(fx.agenda, &gone);
            }
        }
        let new: Vec<NodeId> = subjects.difference(&self.subjects).copied().collect();
        if !new.is_empty() {
            // Ring neighbours change in both directions, so our observers have changed too.
            self.spacing.begin_anew(cx.now);
        }
        for new in new {
            // An old unanswered ping, sent for another reason, doesn't show since when this subject is silent.
            let rto = self.rto(cx.config, &new);
            if !self.investigations.contains_key(&new)
                && let Some(link) = self.links.get_mut(&new)
            {
                link.unanswered.retain(|(_, sent)| cx.now.since(*sent) <= rto);
            }
            // Random delay, so that a whole view that arrives at once doesn't cause a burst of pings.
            let delay = random::between(fx.rng, Duration::ZERO, cx.config.profile.period() / 4);
            fx.agenda.set(Task::Ping(new), cx.now + delay);
        }
        self.subjects = subjects;
    }

    /// Pings a subject in turn.
    pub(crate) fn take_turn(&mut self, cx: &Context, fx: &mut Effects, subject: NodeId) {
        if !self.subjects.contains(&subject) || cx.me.has_stopped() {
            return;
        }
        // Fallback if no ack sets a better time: each observer's share of the period.
        let observers = cx.view.present_count().saturating_sub(1).clamp(1, RINGS) as u32;
        fx.agenda.set(Task::Ping(subject), cx.now + cx.config.profile.period() * observers);
        if !self.investigations.contains_key(&subject) {
            fx.steps.push(Step::Probe(subject, Purpose::Observe));
        }
    }

    /// Sets our next turn at this subject as its ack says.
    pub(crate) fn plan_turn(&self, cx: &Context, agenda: &mut Agenda, subject: NodeId, next_ms: u32) {
        if self.subjects.contains(&subject) {
            let period = cx.config.profile.period();
            let next = Duration::from_millis(u64::from(next_ms)).clamp(period / 4, period * TURNS_MAX);
            agenda.set(Task::Ping(subject), cx.now + next);
        }
    }

    /// The slots of the members that ping this node in turn.
    pub(crate) fn spacing(&mut self) -> &mut Spacing {
        &mut self.spacing
    }

    /// Notes that a ping is being sent. Returns its sequence number.
    pub(crate) fn on_ping_sent(&mut self, cx: &Context, agenda: &mut Agenda, to: NodeId) -> u64 {
        agenda.set_earlier(Task::Missed(to), cx.now + self.rto(cx.config, &to));
        self.unheard_since.get_or_insert(cx.now);
        let link = self.links.entry(to).or_default();
        link.sequence = (link.sequence + 1) % SEQUENCES;
        if link.unanswered.len() == UNANSWERED_MAX {
            link.unanswered.pop_front();
        }
        link.unanswered.push_back((link.sequence, cx.now));
        link.sequence
    }

    /// Takes a round-trip sample if the ack was in time, and counts older pings as lost.
    pub(crate) fn on_ack(&mut self, cx: &Context, agenda: &mut Agenda, from: NodeId, sequence: u64) {
        let rto = self.rto(cx.config, &from);
        let Some(link) = self.links.get_mut(&from) else { return };
        let Some(at) = link.unanswered.iter().position(|(s, _)| *s == sequence) else { return };
        let (_, sent) = link.unanswered[at];
        let rtt = cx.now.since(sent);
        if rtt <= rto {
            link.rtt.sample(rtt);
        } else {
            link.rtt.late();
        }
        // A lane keeps the order of frames, so older pings that are overdue were lost.
        let lost = link.unanswered.drain(..=at).filter(|(_, sent)| cx.now.since(*sent) > rto * 2).count();
        let lost = lost - usize::from(rtt > rto * 2);
        match link.unanswered.front() {
            Some(&(_, oldest)) => agenda.set(Task::Missed(from), (oldest + rto).max(cx.now)),
            None => agenda.remove(&Task::Missed(from)),
        }
        (0..lost).for_each(|_| self.loss.sample(true));
        self.loss.sample(false);
    }

    /// Handles a missed time-out. It can open an investigation, but is no verdict.
    pub(crate) fn on_missed(&mut self, cx: &Context, fx: &mut Effects, peer: NodeId) {
        let rto = self.rto(cx.config, &peer);
        let Some(link) = self.links.get_mut(&peer) else { return };
        // `None` sorts before any time. A ping that a verifier has vouched for isn't investigated again: one question
        // per turn. Otherwise a link that is cut one way would be investigated constantly, until a verifier's own probe
        // is late.
        let alive = link.heard.max(link.vouched);
        let Some(&(_, first)) = link.unanswered.iter().find(|(_, sent)| alive < Some(*sent)) else { return };
        if cx.now < first + rto {
            return fx.agenda.set(Task::Missed(peer), first + rto);
        }
        link.missed = Some(cx.now);
        if self.subjects.contains(&peer) || self.investigations.contains_key(&peer) {
            self.note(cx.now, peer, Evidence::Unanswered { rto });
        }
        self.count_own_failure(cx, fx, peer);
        if self.subjects.contains(&peer) {
            self.open(cx, fx, peer, Investigation::new(first, 1));
        }
    }

    /// Notes a frame from this peer.
    pub(crate) fn on_frame(&mut self, now: Moment, peer: NodeId) {
        self.unheard_since = None;
        if self.investigations.contains_key(&peer) {
            self.note(now, peer, Evidence::Answered);
        }
        if let Some(link) = self.links.get_mut(&peer) {
            link.heard = Some(now);
            link.arrivals.sample(now);
        }
    }

    /// Whether to send a peer our belief about it now, outside its turn: at most once per time-out.
    pub(crate) fn may_tell(&mut self, cx: &Context, to: NodeId) -> bool {
        let rto = self.rto(cx.config, &to);
        let told = &mut self.links.entry(to).or_default().told;
        let may = told.is_none_or(|told| cx.now.since(told) >= rto);
        if may {
            *told = Some(cx.now);
        }
        may
    }

    /// Notes a new connection.
    pub(crate) fn on_connected(&mut self, peer: NodeId) {
        let link = self.links.entry(peer).or_default();
        link.unanswered.clear();
        (link.refused, link.told) = (false, None);
    }

    /// Forgets the unanswered pings to a peer that lost its connection.
    pub(crate) fn on_disconnected(&mut self, agenda: &mut Agenda, peer: &NodeId) {
        agenda.remove(&Task::Missed(*peer));
        self.forget_pings(peer);
    }

    /// Examines a connection that broke. Returns whether this confirms a claim that the member is down.
    pub(crate) fn on_broken(&mut self, cx: &Context, fx: &mut Effects, peer: NodeId) -> bool {
        self.note(cx.now, peer, Evidence::Broken);
        if let Some(Held { by, phi }) = self.held.remove(&peer) {
            fx.steps.push(Step::Accuse { id: peer, state: State::Down, by, phi });
            return true;
        }
        if self.investigations.contains_key(&peer) {
            // A new dial can show whether the host refuses connections, which is stronger evidence.
            self.count_own_failure(cx, fx, peer);
            fx.steps.push(Step::Dial(peer));
        } else if self.subjects.contains(&peer) {
            self.open(cx, fx, peer, Investigation::new(cx.now, 0));
        }
        false
    }

    /// Examines a failed dial.
    pub(crate) fn on_dial_failed(&mut self, cx: &Context, fx: &mut Effects, peer: NodeId, why: DialFailure) {
        if let Some(entry) = cx.view.get(&peer) {
            self.links.entry(peer).or_default().refused = why == DialFailure::Refused;
            // Also for a member that is down: whether its machine refuses or is silent tells why.
            if entry.version.state != State::Stopped {
                self.note(cx.now, peer, Evidence::NotReached(why.clone()));
            }
        }
        // Direct dials of a member that needs a relay fail while it is alive.
        if cx.mesh.routes().relay_of(&peer).is_none() {
            self.answer_by_dial(fx, peer, &why);
        }
        if matches!(why, DialFailure::Denied(_)) {
            return; // It is alive.
        }
        if self.investigations.contains_key(&peer) {
            self.count_own_failure(cx, fx, peer);
        } else if self.subjects.contains(&peer) {
            self.open(cx, fx, peer, Investigation::new(cx.now, 1));
        }
    }

    /// Discards all evidence, because of a stall of this process or a failure of its network.
    pub(crate) fn void(&mut self, now: Moment, agenda: &mut Agenda, reason: &Evidence) {
        self.stalled_until = Some(now);
        self.unheard_since = None;
        self.drop_verifications(agenda);
        self.void_investigations(now, agenda, reason);
        for (id, link) in &mut self.links {
            link.unanswered.clear();
            agenda.remove(&Task::Missed(*id));
        }
    }

    /// Drops all that is known of a member that has left the view; its path stays measured while it is connected.
    pub(crate) fn forget(&mut self, id: &NodeId, is_connected: bool) {
        self.cases.forget(id);
        if !is_connected {
            self.links.remove(id);
        }
    }

    pub(crate) fn forget_pings(&mut self, peer: &NodeId) {
        if let Some(link) = self.links.get_mut(peer) {
            link.unanswered.clear();
        }
    }

    pub(crate) fn note(&mut self, now: Moment, id: NodeId, evidence: Evidence) {
        self.cases.note(now, id, evidence);
    }
}

/// Queries.
impl Detector {
    /// The time-out of a ping to this peer.
    pub(crate) fn rto(&self, config: &Config, peer: &NodeId) -> Duration {
        let initial = config.profile.rto_initial();
        self.links.get(peer).map_or(initial, |link| link.rtt.rto(initial))
    }

    /// The smoothed round-trip time to a peer.
    pub(crate) fn round_trip(&self, peer: &NodeId) -> Option<Duration> {
        self.links.get(peer)?.rtt.smoothed()
    }

    /// When the last frame from a peer arrived.
    pub(crate) fn heard(&self, peer: &NodeId) -> Option<Moment> {
        self.links.get(peer)?.heard
    }

    /// Whether a ping to this peer has missed its time-out, and no frame has arrived since.
    pub(crate) fn is_overdue(&self, peer: &NodeId) -> bool {
        self.links.get(peer).is_some_and(|link| link.missed > link.heard)
    }

    /// All peers that were heard, with the time of their last frame.
    pub(crate) fn all_heard(&self) -> impl Iterator<Item = (&NodeId, Moment)> {
        self.links.iter().filter_map(|(id, link)| Some((id, link.heard?)))
    }

    /// Whether the peer's host refused the last dial: its process has ended.
    pub(crate) fn is_refused(&self, peer: &NodeId) -> bool {
        self.links.get(peer).is_some_and(|link| link.refused)
    }

    /// Measured probability that a ping to a live peer fails, counting both directions.
    pub(crate) fn loss(&self) -> f64 {
        self.loss.get()
    }

    pub(crate) fn evidence(&self, id: &NodeId) -> impl Iterator<Item = &Noted> {
        self.cases.of(id)
    }

    /// The members that this node pings in turn.
    pub(crate) fn subjects(&self) -> &BTreeSet<NodeId> {
        &self.subjects
    }

    /// Whether a connection to this peer serves the detector.
    pub(crate) fn needs(&self, peer: &NodeId) -> bool {
        self.spacing.is_observer(peer)
            || self.investigations.contains_key(peer)
            || self.verifications.contains_key(peer)
    }

    /// How long no member has answered our pings.
    pub(crate) fn common_silence(&self, now: Moment) -> Duration {
        self.unheard_since.map_or(Duration::ZERO, |asked| now.since(asked))
    }

    /// Whether a recent local stall makes missing acks inconclusive.
    pub(crate) fn is_dazed(&self, now: Moment, config: &Config) -> bool {
        self.has_stalled_within(now, config.profile.rto_initial())
    }

    /// Whether a stall of this process has ended within that time.
    pub(crate) fn has_stalled_within(&self, now: Moment, time: Duration) -> bool {
        self.stalled_until.is_some_and(|end| now.since(end) < time)
    }

    /// Phi of a member: of its investigation, of the accusation, or of its present silence.
    pub(crate) fn phi(&self, cx: &Context, id: &NodeId, entry: &Entry) -> f64 {
        if let Some(investigation) = self.investigations.get(id) {
            return self.phi_of(cx, id, investigation);
        }
        let link = self.links.get(id).filter(|_| self.subjects.contains(id));
        let history = link.map_or(0.0, |link| link.arrivals.phi(cx.now, cx.config.profile.stall_floor()));
        if entry.is_present() && entry.version.state == State::Alive {
            return history.min(cx.config.phi_suspect); // The arrival history alone doesn't raise a suspicion.
        }
        entry.accuser.as_deref().map_or(history, |(_, phi)| *phi)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::network::{Network, s};
    use crate::{Membership, Profile};

    #[test]
    fn a_ping_lost_long_ago_does_not_accuse_a_new_subject() {
        let mut network = Network::grown(Profile::Lan, 1, 6, s(10));
        let (now, id) = (network.now(), network.id(1));
        let this = network.membership_mut(0);
        let observe_anew = |this: &mut Membership, now| {
            this.detector.subjects.remove(&id);
            this.detect(now, Detector::choose_subjects);
            assert!(this.detector.subjects.contains(&id));
            this.detector.links[&id].unanswered.len()
        };
        this.ping(now, id, Purpose::Check, None);
        assert_eq!(observe_anew(this, now), 1, "it may still be answered");
        assert_eq!(observe_anew(this, now + s(3)), 0);
    }
}
