//! SWIM's round, from a ping to a verdict and its refutation.
//!
//! After Das, Gupta, Motivala, "SWIM: scalable weakly-consistent infection-style process group membership"
//! (2002), sections 3.1 and 4.2. Suppose that ada pings bob regularly: she is his *observer*, and he is her
//! *subject*. Then his laptop's lid closes. The code follows these steps:
//!
//! 1. **Ping.** ada pings bob, and no ack arrives in time.
//! 2. **Indirect probes.** She opens an [`Investigation`]. In each of its rounds she pings him again, and
//!    asks three other members, the *probers*, to ping him. A prober that gets no ack replies with a *NACK*.
//! 3. **Suspicion.** The failed probes and the length of the silence raise [`phi`], which says how unlikely
//!    they would be if bob were alive. At phi 1, by default, he is suspect.
//! 4. **Verdict.** At phi 8 he is down. That takes three times as long while all members are silent for ada,
//!    because her own network has then probably failed.
//! 5. **Refutation.** bob wakes, and ada sends him the verdict. He signs a new description of himself, his
//!    *record*, with a higher incarnation number. That overrides the verdict on all members.
//!
//! The paper has one round and a fixed timeout, whereas here rounds repeat until phi decides. And ada gossips
//! a suspicion or a verdict only if she has NACKs, which show that she herself is not cut off.
//!
//! This file only decides. It reports each suspicion and verdict as [`Effect::Verdict`], and
//! [`verdict::apply`](crate::view::verdict::apply) stores it in the member list, the [`View`].

use super::Detector;
use crate::accusation::{Accusation, Basis};
use crate::connect::connections::Route;
use crate::context::{Context, Effect};
use crate::detector::indirect_probe::DIAL_TIMEOUT_RTOS;
use crate::detector::investigation::Investigation;
use crate::detector::investigation_table::InvestigationTable;
use crate::detector::links::Links;
use crate::detector::phi;
use crate::detector::silences::Silences;
use crate::evidence::Evidence;
use crate::io::Output;
use crate::message::{PingReqReply, ProbeResult, Purpose, Verdict};
use crate::timers::Timer;
use crate::view::version::State;
use crate::view::{View, claims};
use chinwag_base::{Moment, NodeId};
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum number of periods by which a subject can postpone an observer's next ping.
const PING_DELAY_PERIODS_MAX: u32 = 32;

/// The state on which the round works, borrowed from the [`Detector`] for one step.
pub(crate) struct Swim<'a> {
    subjects: &'a BTreeSet<NodeId>,
    /// The unanswered pings of each peer, and their timeout (RTO).
    links: &'a mut Links,
    /// The earlier silences of each member, which decide how fast its phi rises.
    silences: &'a Silences,
    investigations: &'a mut InvestigationTable,
}

impl Detector {
    /// The steps of SWIM's round.
    pub(crate) fn swim(&mut self) -> Swim<'_> {
        let Detector { subjects, links, silences, investigations, .. } = self;
        Swim { subjects, links, silences, investigations }
    }
}

/// Step 1: ping.
impl Swim<'_> {
    /// Sends a subject its regular ping.
    pub(crate) fn on_ping_due(&self, cx: &mut Context, view: &View, subject: NodeId) {
        if !self.subjects.contains(&subject) || view.has_stopped() {
            return;
        }
        // The ack will name the time of the next ping. In case none arrives, assume that the subject's
        // observers take turns of one period each. Those across quiet links take none.
        let other_members = view.online_count().saturating_sub(1 + cx.connections().quiet_peers().count());
        let observers = other_members.min(cx.config().rings).max(1) as u32;
        cx.set_timer(Timer::Ping(subject), cx.now() + cx.period() * observers);

        // An investigation sends its own pings.
        if self.investigations.contains(&subject) {
            return;
        }
        if cx.is_connected(&subject) {
            cx.effect(Effect::Probe(subject, Purpose::Observe));
        } else {
            self.dial_with_timeout(cx, subject);
        }
    }

    /// Dials a member, and notices if that takes longer than it would if the member were alive.
    pub(crate) fn dial_with_timeout(&self, cx: &mut Context, id: NodeId) {
        cx.effect(Effect::Dial(id));
        cx.set_timer_earlier(Timer::SlowDial(id), cx.now() + self.links.rto(cx, &id) * DIAL_TIMEOUT_RTOS);
    }

    /// Measures the round trip, and schedules a subject's next ping at the time that its ack names.
    pub(crate) fn on_ack(&mut self, cx: &mut Context, from: NodeId, sequence: u64, next_ms: Option<u32>) {
        self.links.on_ack(cx, from, sequence);
        if self.subjects.contains(&from)
            && let Some(next_ms) = next_ms
        {
            let requested = Duration::from_millis(u64::from(next_ms));
            let delay = requested.clamp(cx.period() / 4, cx.period() * PING_DELAY_PERIODS_MAX);
            cx.set_timer(Timer::Ping(from), cx.now() + delay);
        }
    }

    pub(crate) fn on_ping_timeout(&mut self, cx: &mut Context, view: &View, peer: NodeId) {
        let Some(sent) = self.links.on_ping_timeout(cx, peer) else { return };
        if self.subjects.contains(&peer) || self.investigations.contains(&peer) {
            cx.log_evidence(peer, Evidence::PingTimeout { rto: self.links.rto(cx, &peer) });
        }
        self.on_probe_failed(cx, view, peer, sent);
    }

    /// Handles a failed ping or dial of our own. A subject's first failure leads to step 2.
    pub(super) fn on_probe_failed(&mut self, cx: &mut Context, view: &View, peer: NodeId, sent: Moment) {
        if let Some(investigation) = self.investigations.get_mut(&peer) {
            if investigation.count_own_failure() {
                self.evaluate(cx, view, peer);
            }
        } else if self.subjects.contains(&peer) {
            self.open(cx, view, Investigation::after_failed_probe(peer, sent));
        }
    }
}

/// Step 2: indirect probes. [`indirect_probe`](super::indirect_probe) has the prober's side.
impl Swim<'_> {
    fn open(&mut self, cx: &mut Context, view: &View, investigation: Investigation) {
        let subject = investigation.subject();
        if self.investigations.try_insert(view, investigation) {
            // If our router has another address, the connections to the relay servers are dead too. Their next
            // regular ping would show that only long after the verdict.
            if cx.connections().last_route(&subject) == Route::Internet {
                for server in Vec::from_iter(cx.connections().servers()) {
                    cx.effect(Effect::Ping(server));
                }
            }
            self.start_round(cx, view, subject);
        }
    }

    /// Probes the subject, and asks other members to probe it too. A timer starts the next round.
    pub(crate) fn start_round(&mut self, cx: &mut Context, view: &View, subject: NodeId) {
        let Some(investigation) = self.investigations.get_mut(&subject) else { return };
        investigation.begin_round(cx, view, self.links);
        self.links.on_probe_sent(cx);
        cx.effect(Effect::Probe(subject, Purpose::Check));
        // A prober that is silent too may have failed together with the subject.
        for prober in investigation.silent_probers(cx, view, self.links) {
            cx.effect(Effect::Investigate(prober));
        }
        self.investigations.ask_probers(cx, view, self.links, subject);
        self.evaluate(cx, view, subject);
    }

    /// Handles the result of an indirect probe: a sign of life, or a NACK.
    pub(crate) fn on_ping_req_reply(
        &mut self,
        cx: &mut Context,
        view: &View,
        from: NodeId,
        reply: PingReqReply,
    ) {
        let PingReqReply { subject, nonce, result } = reply;
        let Some(investigation) = self.investigations.get_mut(&subject) else { return };
        if !investigation.probers_mut().accept_reply(from, nonce) {
            return;
        }
        cx.log_evidence(subject, Evidence::IndirectProbeResult { by: from, result });
        if result == ProbeResult::Alive {
            self.links.on_confirmed(cx, subject);
            // This effect leads to `on_sign_of_life`, as a frame from the subject does.
            cx.effect(Effect::Confirmed(subject));
        } else {
            investigation.count_nack(from, result);
            self.evaluate(cx, view, subject);
        }
    }
}

/// Steps 3 and 4: suspicion and verdict.
impl Swim<'_> {
    /// Decides whether the subject is suspect or down. Runs in each round, after each failed probe, and when
    /// the silence alone has raised phi to a threshold.
    pub(crate) fn evaluate(&mut self, cx: &mut Context, view: &View, subject: NodeId) {
        self.investigations.allow_for_outage(cx, view, self.links, &subject);
        let Some(investigation) = self.investigations.get(&subject) else { return };
        let nacks = investigation.valid_nacks();
        let nacks_needed = self.investigations.nacks_needed(cx, view, &subject);
        let curve = self.silences.curve(cx, view, &subject);
        let phi = investigation.phi(cx.now(), self.links, curve, nacks_needed);
        let me = cx.me();
        let accuse =
            |verdict, basis| Effect::Verdict(Accusation { id: subject, verdict, by: me, phi, basis });
        let unverified = Basis::Unverified { silent: cx.now().since(investigation.silent_since()) };

        // Step 3. A suspicion is cheap to refute, so one NACK is enough to gossip it.
        let is_suspect = phi::reaches_threshold(phi, cx.config().phi_suspect);
        if is_suspect && view.state(&subject) == Some(State::Alive) {
            let basis = if nacks > 0 { Basis::Verified } else { unverified };
            cx.effect(accuse(Verdict::Suspect, basis));
        }

        // Step 4. If no member can be a prober, no NACK is needed, but none verifies our own verdict either.
        let is_down = phi::reaches_threshold(phi, cx.config().phi_down);
        let has_all_nacks = nacks >= nacks_needed;
        if is_down && has_all_nacks && nacks_needed > 0 {
            cx.effect(accuse(Verdict::Down, Basis::Verified));
        } else if let Some(claim) = self.investigations.claim(&subject)
            && has_all_nacks
            && investigation.has_own_probe_failed()
        {
            // Our probes confirm a peer's verdict. That peer has already waited for phi to rise.
            cx.effect(Effect::Verdict(claim));
        } else if is_down {
            cx.effect(accuse(Verdict::Down, unverified));
            if investigation.spans_outage() {
                // Our own network is back, so a new investigation can collect valid NACKs.
                cx.effect(Effect::ProbersAvailable);
            }
        } else {
            let next = investigation.next_threshold(cx, self.links, curve);
            cx.update_timer(Timer::PhiThreshold(subject), next);

            // A verdict closes the silent connection, and that must not be postponed with it: a new dial
            // finds the subject sooner than TCP's back-off, and may take a relay.
            let opened = cx.connections().opened(&subject);
            let is_old = opened.is_some_and(|opened| opened <= investigation.silent_since());
            if is_old && investigation.is_verdict_postponed(cx, curve) {
                cx.output(Output::Close { peer: subject });
            }
        }
    }

    /// Handles a broken connection to an online member. If a peer has declared that member down, this
    /// confirms the peer's verdict without further probes, and the function returns true.
    pub(super) fn on_connection_lost(&mut self, cx: &mut Context, view: &View, peer: NodeId) -> bool {
        cx.log_evidence(peer, Evidence::ConnectionLost);
        if let Some(claim) = self.investigations.take_claim(&peer) {
            cx.effect(Effect::Verdict(claim));
            return true;
        }
        if self.investigations.contains(&peer) {
            self.on_probe_failed(cx, view, peer, cx.now());
            // A new dial can show whether the host refuses connections, which is stronger evidence.
            cx.effect(Effect::Dial(peer));
        } else if self.subjects.contains(&peer) {
            self.investigate(cx, view, peer);
        }
        false
    }
}

/// Step 5: refutation. [`LocalMember::refute`](crate::view::local::LocalMember::refute) has the side of the
/// accused.
impl Swim<'_> {
    /// Stops probing a member that has answered this node or a prober.
    pub(super) fn on_sign_of_life(&mut self, cx: &mut Context, view: &View, id: NodeId) {
        self.investigations.close(cx, &id);
        // Only the accused can end a gossiped accusation, so it is sent the state that we hold for it.
        if matches!(view.state(&id), Some(State::Suspect | State::Down)) {
            cx.effect(Effect::SendBelief(id, None));
        }
    }

    /// Handles a refutation, or any other newer record of a member. The failed probes and a peer's claim are
    /// dropped, because they are about the earlier incarnation.
    pub(super) fn on_newer_record(&mut self, cx: &mut Context, id: NodeId) {
        self.investigations.close(cx, &id);
    }
}

/// Other ways into step 2 than a failed probe. [`claims`] explains why a peer's accusation is checked.
impl Swim<'_> {
    /// Investigates an online member, whether or not it is a subject.
    pub(crate) fn investigate(&mut self, cx: &mut Context, view: &View, id: NodeId) {
        if view.is_online(&id) {
            self.open(cx, view, Investigation::new(id, cx.now()));
        }
    }

    /// Investigates the members again that are down by an unverified verdict, if there are probers now.
    /// Other members may have no other observer to learn the verdict from.
    pub(crate) fn on_probers_available(&mut self, cx: &mut Context, view: &View) {
        for id in view.unverified_down() {
            let has_probers = self.investigations.nacks_needed(cx, view, &id) > 0;
            if has_probers {
                self.open(cx, view, Investigation::new(id, cx.now()));
            }
        }
    }

    /// Handles a peer's suspicion: a subject is investigated now, any other member is checked later.
    pub(crate) fn on_suspected(&mut self, cx: &mut Context, view: &View, id: NodeId) {
        if self.subjects.contains(&id) {
            self.investigate(cx, view, id);
        }
        let curve = self.silences.curve(cx, view, &id);
        claims::schedule_check(cx, view, curve, id);
    }

    /// Investigates a member that peers suspect, for as long as it stays suspect.
    pub(crate) fn check_suspect(&mut self, cx: &mut Context, view: &View, id: NodeId) {
        if view.state(&id) == Some(State::Suspect) && view.is_online(&id) {
            self.open(cx, view, Investigation::of_claim(id, cx.now()));
            cx.set_timer(Timer::CheckSuspect(id), cx.now() + cx.period() * claims::LATE_VERDICT_PERIODS);
        }
    }

    /// Keeps a peer's verdict about a connected member pending, until our probes confirm or contradict it.
    pub(crate) fn on_down_claimed(&mut self, cx: &mut Context, view: &View, claim: Accusation) {
        let is_first = self.investigations.add_claim(claim);
        if is_first {
            cx.log_evidence(claim.id, Evidence::DownClaimed { by: claim.by, phi: claim.phi });
            // A pending claim is still gossiped: a check at every hop would slow dissemination.
            cx.effect(Effect::BeliefChanged(claim.id));
        }
        self.evaluate(cx, view, claim.id);
    }

    /// Opens investigations for the pending claims that have none.
    pub(crate) fn check_pending_claims(&mut self, cx: &mut Context, view: &View) {
        for id in self.investigations.claims_to_check() {
            self.open(cx, view, Investigation::of_claim(id, cx.now()));
            if !self.investigations.contains(&id) {
                // The member is offline already, or this node has stopped.
                self.investigations.take_claim(&id);
            }
        }
    }
}
