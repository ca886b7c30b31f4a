//! Investigations: the probing of one subject, from the first timeout to a sign of life or a verdict.
//!
//! SWIM asks k members once to ping a silent one, then suspects it. Here rounds repeat, each with one probe
//! of our own and three indirect probers, new ones if possible. Each failed probe raises phi, which decides
//! when the subject is suspect and down. Only a verdict with the probers' NACKs is gossiped; without them it
//! stays *unverified*, so a node that is itself cut off accuses no member at its return.
//!
//! A prober that stays silent too is investigated in turn, unless this node is overloaded.
//! So a node finds many failures at once, not only those of its subjects.
//!
//! A suspicion or verdict received from a peer starts an investigation too: see `claims`.

use crate::context::{Context, Effect};
use crate::detector::links::Links;
use crate::detector::{PendingClaim, phi};
use crate::evidence::Evidence;
use crate::message::{Message, PingReq, PingReqReply, ProbeResult, Purpose};
use crate::timers::Timer;
use crate::view::entry::{Entry, Unverified};
use crate::view::version::State;
use crate::view::{View, rings};
use chinwag_base::limits::INVESTIGATIONS_MAX;
use chinwag_base::{Lane, MemberState, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Indirect probers asked per round, and distinct NACKs needed for a verdict (fewer if fewer members exist).
const PROBERS: usize = 3;
/// Indirect probers asked when checking a claim.
/// More than usual, because a lost frame would cost another round.
const PROBERS_FOR_CLAIM: usize = 6;
/// Number of recent rounds whose replies are still accepted, because a prober that has to dial answers late.
const OPEN_ROUNDS_MAX: usize = 8;
/// Periods of silence after which an overloaded node dials probers too:
/// its peers may have no connection to the subject.
const OVERLOAD_DELAY_PERIODS: u32 = 2;
/// Growth factor of the round interval, up to one period.
const ROUND_GROWTH: f64 = 1.25;
/// Interval of rounds on a path with a long RTO, such as a link whose queue is full of chunks.
/// They overlap there, so that a member that has vanished is still down within ten seconds.
const SLOW_ROUND_INTERVAL: Duration = Duration::from_millis(1_250);
/// Delay added to the time at which a threshold is reached, so that rounding can't make the check too early.
const ROUNDING_MARGIN: Duration = Duration::from_millis(1);

/// The failed probes and NACKs collected about one silent member, the subject.
#[derive(Debug, Default)]
pub(super) struct Investigation {
    /// Time at which the first unanswered ping was sent.
    silent_since: Moment,
    /// n in the phi formula: failed probes, direct and indirect.
    failures: u32,
    /// Probers that couldn't reach the subject, with their latest result.
    nacks: BTreeMap<NodeId, ProbeResult>,
    /// Nonces of the open rounds, each with the probers that haven't replied.
    rounds: Vec<(u64, BTreeSet<NodeId>)>,
    /// Whether our own probe of this round is still to be counted as failed.
    is_own_probe_open: bool,
    /// Whether this node's own network may have failed meanwhile. The result is then not gossiped.
    spans_outage: bool,
    /// Whether any of our own probes failed.
    own_failed: bool,
    /// Whether the investigation checks a peer's claim, instead of following a timeout of our own.
    is_check: bool,
    /// Time until the next round.
    interval: Duration,
    /// All probers asked so far. Later rounds prefer probers that haven't been asked.
    asked: BTreeSet<NodeId>,
    /// In a partial mesh, the subject's observers. They are already connected to the subject.
    observers: BTreeSet<NodeId>,
    /// Probers that must be dialled first, with the nonce to send them.
    deferred: BTreeMap<NodeId, u64>,
}

impl Investigation {
    /// An investigation after `failures` failed probes, the first of which was sent at `silent_since`.
    pub(super) fn new(silent_since: Moment, failures: u32) -> Self {
        Investigation { silent_since, failures, own_failed: failures > 0, ..Investigation::default() }
    }

    /// An investigation of a member that a peer accuses.
    pub(super) fn of_claim(now: Moment) -> Self {
        Investigation { is_check: true, ..Investigation::new(now, 0) }
    }
}

/// The open investigations, and the claims that they check.
#[derive(Debug, Default)]
pub(super) struct Investigations {
    open: BTreeMap<NodeId, Investigation>,
    claims: BTreeMap<NodeId, PendingClaim>,
}

/// Opening and closing investigations.
impl Investigations {
    /// Opens an investigation, unless one is open, too many are open,
    /// or no verdict about the subject is left to reach.
    pub(super) fn open(
        &mut self,
        cx: &mut Context,
        view: &View,
        links: &Links,
        subject: NodeId,
        mut new: Investigation,
    ) {
        let has_capacity = self.open.len() < INVESTIGATIONS_MAX;
        let lacks_verdict = view.get(&subject).is_some_and(Entry::lacks_verdict);
        if has_capacity && !self.contains(&subject) && lacks_verdict && !view.has_stopped() {
            if view.has_partial_mesh() {
                new.observers = rings::predecessors(&subject, view.online_peers());
            }
            self.open.insert(subject, new);
            self.start_round(cx, view, links, subject);
        }
    }

    /// Opens investigations for pending claims, up to the limit.
    pub(super) fn open_for_claims(&mut self, cx: &mut Context, view: &View, links: &Links) {
        let waiting = self.claims.keys().filter(|id| !self.contains(id));
        let capacity = INVESTIGATIONS_MAX.saturating_sub(self.open.len());
        for subject in waiting.take(capacity).copied().collect::<Vec<_>>() {
            self.open(cx, view, links, subject, Investigation::of_claim(cx.now()));
            if !self.contains(&subject) {
                self.claims.remove(&subject); // The member is offline.
            }
        }
    }

    /// Investigates the members again that are down by an unverified verdict, if there are probers now.
    /// Other members may have no other observer to learn the verdict from.
    pub(super) fn open_for_unverified(&mut self, cx: &mut Context, view: &View, links: &Links) {
        for id in view.unverified_down() {
            if self.nacks_needed(cx, view, &id) > 0 {
                self.open(cx, view, links, id, Investigation::new(cx.now(), 0));
            }
        }
    }

    /// Closes the investigation of a member, and drops the claim that it checks.
    pub(super) fn close(&mut self, cx: &mut Context, subject: &NodeId) {
        self.claims.remove(subject);
        if self.open.remove(subject).is_some() {
            cx.cancel_timer(Timer::InvestigationRound(*subject));
            cx.cancel_timer(Timer::PhiThreshold(*subject));
            cx.cancel_timer(Timer::DialProbers(*subject));
        }
    }

    /// Closes an investigation that has neither a NACK nor a claim.
    pub(super) fn close_if_without_evidence(&mut self, cx: &mut Context, subject: &NodeId) {
        if self.open.get(subject).is_some_and(|i| i.nacks.is_empty()) && !self.claims.contains_key(subject) {
            self.close(cx, subject);
        }
    }

    pub(super) fn close_all(&mut self, cx: &mut Context) {
        for subject in self.open.keys().copied().collect::<Vec<_>>() {
            self.close(cx, &subject);
        }
    }

    /// Discards the evidence of all investigations and restarts them. After a stall, the frames of silent
    /// subjects may still be queued.
    pub(super) fn restart_all(&mut self, cx: &mut Context, reason: &Evidence) {
        for (subject, investigation) in &mut self.open {
            let observers = std::mem::take(&mut investigation.observers);
            let is_check = investigation.is_check;
            *investigation = Investigation { observers, is_check, ..Investigation::new(cx.now(), 0) };
            cx.log_evidence(*subject, reason.clone());
            cx.cancel_timer(Timer::PhiThreshold(*subject));
            cx.set_timer(Timer::InvestigationRound(*subject), cx.now());
        }
    }

    /// Deducts a short local stall from the silence of all subjects.
    pub(super) fn postpone_all(&mut self, cx: &Context, lasted: Duration) {
        for investigation in self.open.values_mut() {
            investigation.silent_since = (investigation.silent_since + lasted).min(cx.now());
        }
    }

    /// Keeps the results of the open investigations from being gossiped,
    /// because this node's own network may have failed.
    pub(super) fn on_outage(&mut self, cx: &mut Context) {
        for (subject, investigation) in &mut self.open {
            investigation.spans_outage = true;
            cx.log_evidence(*subject, Evidence::LocalOutage);
        }
    }

    /// Adds a pending claim. Returns whether no claim about `subject` was pending before.
    pub(super) fn add_claim(&mut self, subject: NodeId, claim: PendingClaim) -> bool {
        self.claims.insert(subject, claim).is_none()
    }

    pub(super) fn take_claim(&mut self, subject: &NodeId) -> Option<PendingClaim> {
        self.claims.remove(subject)
    }
}

/// Rounds of probing.
impl Investigations {
    /// Runs one round: a probe of our own, and requests for indirect probes.
    pub(super) fn start_round(&mut self, cx: &mut Context, view: &View, links: &Links, subject: NodeId) {
        let rto = links.rto(cx, &subject);
        let Some(investigation) = self.open.get_mut(&subject) else { return };
        let shortest = rto.mul_f64(2.2).min(SLOW_ROUND_INTERVAL);
        let longest = cx.period().max(shortest);
        // Refusals lead to a verdict within a few rounds, which a back-off would only delay.
        let growth = if links.is_refused(&subject) && view.is_online(&subject) { 1.0 } else { ROUND_GROWTH };
        investigation.interval = investigation.interval.mul_f64(growth).clamp(shortest, longest);
        // A dial that is still running has had a whole round.
        if investigation.is_own_probe_open {
            investigation.failures = investigation.failures.saturating_add(1);
        }
        investigation.is_own_probe_open = true;
        cx.set_timer(Timer::InvestigationRound(subject), cx.now() + investigation.interval);
        if cx.is_connected(&subject) && rto < investigation.interval {
            cx.set_timer(Timer::PingTimeout(subject), cx.now() + rto);
        } else if cx.is_connected(&subject) {
            // Overlapping rounds would otherwise postpone the timeout forever.
            cx.set_timer_earlier(Timer::PingTimeout(subject), cx.now() + rto);
        }
        cx.effect(Effect::Probe(subject, Purpose::Check));
        for prober in self.silent_probers(cx, view, links, &subject) {
            cx.effect(Effect::Investigate(prober));
        }
        let probers = self.choose_probers(cx, view, links, &subject);
        // Wait half an RTO before dialling probers: an ack that is only late usually arrives by then, and
        // makes the dials unnecessary.
        self.ask_probers(cx, subject, probers, cx.now() + rto / 2);
        self.evaluate(cx, view, links, subject);
    }

    /// The probers that haven't replied, and have been silent for as long as the subject. None before the
    /// subject is suspect, or while this node is overloaded:
    /// each late ack would otherwise start a cascade of investigations.
    fn silent_probers(&self, cx: &Context, view: &View, links: &Links, subject: &NodeId) -> BTreeSet<NodeId> {
        let is_suspect = view.get(subject).is_some_and(|entry| entry.last_state() == MemberState::Suspect);
        let Some(investigation) = self.open.get(subject).filter(|_| is_suspect && !links.is_overloaded(cx))
        else {
            return BTreeSet::new();
        };
        let pending = investigation.rounds.iter().flat_map(|(_, pending)| pending).copied();
        let is_silent = |id: &NodeId| links.last_heard(id) < Some(investigation.silent_since);
        pending.filter(|id| is_silent(id) && view.is_online(id)).collect()
    }

    /// Chooses the indirect probers of a round, so that they need few handshakes. In a partial mesh, a
    /// connected observer of the subject needs none. An unconnected observer must be dialled, and most other
    /// members must dial the subject.
    fn choose_probers(&self, cx: &mut Context, view: &View, links: &Links, subject: &NodeId) -> Vec<NodeId> {
        let Some(investigation) = self.open.get(subject) else { return Vec::new() };
        let is_asked = |id: &NodeId| investigation.asked.contains(id);
        let can_probe = |id: &NodeId| self.can_probe(cx, view, id, subject);
        let observers = investigation.observers.iter().copied();
        let observers: Vec<NodeId> = observers.filter(|id| !is_asked(id) && can_probe(id)).collect();
        let connected = cx.connections().peers().filter(|id| can_probe(id) && !observers.contains(id));
        let (asked, fresh): (Vec<NodeId>, Vec<NodeId>) = connected.partition(is_asked);
        let is_check = investigation.is_check || self.claims.contains_key(subject);
        let count = if is_check { PROBERS_FOR_CLAIM } else { PROBERS };
        let (observers, unconnected) = observers.into_iter().partition(|id| cx.is_connected(id));
        let was_disconnected = !cx.is_connected(subject) && links.last_heard(subject).is_some();
        // If the process has ended, a prober's dial is refused and costs no handshake.
        let may_have_ended = links.is_refused(subject) || was_disconnected && investigation.rounds.is_empty();
        let is_recent = cx.now().since(investigation.silent_since) < cx.period() * OVERLOAD_DELAY_PERIODS;
        let order = match may_have_ended || is_recent && links.is_overloaded(cx) {
            true => [observers, fresh, asked, unconnected],
            false => [observers, unconnected, fresh, asked],
        };
        let mut chosen = Vec::new();
        for candidates in order {
            chosen.extend(cx.sample(candidates, count - chosen.len()));
        }
        chosen
    }

    /// Sends the requests of a round. Probers without a connection are dialled at `dial_at`.
    fn ask_probers(&mut self, cx: &mut Context, subject: NodeId, probers: Vec<NodeId>, dial_at: Moment) {
        let Some(investigation) = self.open.get_mut(&subject) else { return };
        let nonce = cx.nonce();
        if !probers.is_empty() {
            cx.log_evidence(subject, Evidence::IndirectProbesSent(probers.clone()));
        }
        if investigation.asked.len() > 4 * PROBERS * OPEN_ROUNDS_MAX {
            investigation.asked.clear();
        }
        investigation.asked.extend(&probers);
        if investigation.rounds.len() == OPEN_ROUNDS_MAX {
            investigation.rounds.remove(0);
        }
        investigation.rounds.push((nonce, probers.iter().copied().collect()));
        for prober in probers {
            if cx.is_connected(&prober) {
                cx.send(prober, Lane::Probe, Message::PingReq(PingReq { subject, nonce }));
            } else {
                investigation.deferred.insert(prober, nonce);
                cx.set_timer_earlier(Timer::DialProbers(subject), dial_at);
            }
        }
    }

    pub(super) fn dial_probers(&self, cx: &mut Context, subject: NodeId) {
        let probers = self.open.get(&subject).into_iter().flat_map(|i| i.deferred.keys());
        probers.for_each(|prober| cx.effect(Effect::Dial(*prober)));
    }

    /// Sends the deferred requests to a prober that has just connected.
    pub(super) fn send_deferred_requests(&mut self, cx: &mut Context, prober: NodeId) {
        for (subject, investigation) in &mut self.open {
            if let Some(nonce) = investigation.deferred.remove(&prober) {
                cx.send(prober, Lane::Probe, Message::PingReq(PingReq { subject: *subject, nonce }));
            }
        }
    }

    /// Counts a prober's reply. Returns whether the prober has reached the subject.
    pub(super) fn on_reply(
        &mut self,
        cx: &mut Context,
        view: &View,
        links: &Links,
        from: NodeId,
        reply: PingReqReply,
    ) -> bool {
        let PingReqReply { subject, nonce, result } = reply;
        let Some(investigation) = self.open.get_mut(&subject) else { return false };
        let round = investigation.rounds.iter_mut().find(|(n, _)| *n == nonce);
        let Some((_, pending)) = round else {
            return false; // From an older investigation.
        };
        if !pending.remove(&from) {
            return false; // A duplicate, or not requested.
        }
        cx.log_evidence(subject, Evidence::IndirectProbeResult { by: from, result });
        if result == ProbeResult::Alive {
            return true;
        }
        investigation.failures = investigation.failures.saturating_add(1);
        investigation.nacks.insert(from, result);
        self.evaluate(cx, view, links, subject);
        false
    }

    /// Counts the failure of our own probe, once per round.
    pub(super) fn count_own_failure(
        &mut self,
        cx: &mut Context,
        view: &View,
        links: &Links,
        subject: NodeId,
    ) {
        let Some(investigation) = self.open.get_mut(&subject) else { return };
        if std::mem::take(&mut investigation.is_own_probe_open) {
            investigation.own_failed = true;
            investigation.failures = investigation.failures.saturating_add(1);
            self.evaluate(cx, view, links, subject);
        }
    }

    /// Applies the phi thresholds for suspect and down to the evidence so far, and schedules the time at
    /// which silence alone changes the result. A peer's verdict needs no phi here, only failed probes.
    pub(super) fn evaluate(&self, cx: &mut Context, view: &View, links: &Links, subject: NodeId) {
        let now = cx.now();
        let Some(investigation) = self.open.get(&subject) else { return };
        let phi = self.phi_of(cx, view, links, now, &subject, investigation);
        let phi_suspect = cx.config().phi_suspect;
        let phi_down = cx.config().phi_down;
        let needed = self.nacks_needed(cx, view, &subject);
        let nacks = if investigation.spans_outage { 0 } else { investigation.nacks.len() };
        let since = investigation.silent_since;
        let verdict = |state, by, phi| Effect::Verdict { id: subject, state, by, phi };
        let unverified =
            |state| Effect::UnverifiedVerdict { id: subject, state, silent: now.since(since), phi };
        if view.state(&subject) == Some(State::Alive) && phi::reaches_threshold(phi, phi_suspect) {
            cx.effect(if nacks > 0 {
                verdict(State::Suspect, cx.me(), phi)
            } else {
                unverified(Unverified::Suspect)
            });
        }
        let is_down = phi::reaches_threshold(phi, phi_down);
        let confirmed = self.claim(&subject).filter(|_| investigation.own_failed && nacks >= needed);
        if is_down && needed > 0 && nacks >= needed {
            cx.effect(verdict(State::Down, cx.me(), phi));
        } else if let Some(PendingClaim { by, phi }) = confirmed {
            cx.effect(verdict(State::Down, by, phi));
        } else if is_down {
            cx.effect(unverified(Unverified::Down));
            if investigation.spans_outage {
                cx.effect(Effect::ProbersAvailable);
            }
        } else {
            let curve = links.silences().curve(cx, view, &subject);
            let silence = |phi| phi::time_to_phi(links.loss(), investigation.failures, phi, curve);
            let thresholds = [phi_suspect, phi_down].into_iter().filter_map(silence);
            let next = thresholds.map(|silent| since + silent + ROUNDING_MARGIN).filter(|at| *at > now).min();
            cx.update_timer(Timer::PhiThreshold(subject), next);
        }
    }
}

/// Queries.
impl Investigations {
    pub(super) fn contains(&self, subject: &NodeId) -> bool {
        self.open.contains_key(subject)
    }

    pub(super) fn claim(&self, subject: &NodeId) -> Option<PendingClaim> {
        self.claims.get(subject).copied()
    }

    /// Phi of a member's investigation, if one is open.
    pub(super) fn phi(
        &self,
        cx: &Context,
        view: &View,
        links: &Links,
        now: Moment,
        id: &NodeId,
    ) -> Option<f64> {
        self.open.get(id).map(|investigation| self.phi_of(cx, view, links, now, id, investigation))
    }

    fn phi_of(
        &self,
        cx: &Context,
        view: &View,
        links: &Links,
        now: Moment,
        subject: &NodeId,
        investigation: &Investigation,
    ) -> f64 {
        // A stalled process doesn't refuse connections. So once all needed NACKs are refusals, or our own
        // dial is refused and no prober exists, phi ignores the possibility of a stall.
        let refusals = investigation.nacks.values().filter(|result| **result == ProbeResult::Refused).count();
        let has_ended = match self.nacks_needed(cx, view, subject) {
            0 => links.is_refused(subject),
            needed => refusals >= needed,
        };
        let curve = (!has_ended).then(|| links.silences().curve(cx, view, subject));
        phi::phi(links.loss(), investigation.failures, now.since(investigation.silent_since), curve)
    }

    /// Estimated time until a member's silence leads to a verdict.
    pub(super) fn time_to_verdict(
        &self,
        cx: &Context,
        view: &View,
        links: &Links,
        now: Moment,
        id: &NodeId,
    ) -> Option<Duration> {
        let entry = view.get(id).filter(|entry| entry.is_online())?;
        let since = match self.open.get(id) {
            Some(investigation) => investigation.silent_since,
            None if entry.state() == State::Suspect => entry.since(),
            None => return None,
        };
        let silent = links.silences().curve(cx, view, id).silence_at(cx.config().phi_down);
        Some((since + silent).since(now))
    }

    fn can_probe(&self, cx: &Context, view: &View, id: &NodeId, subject: &NodeId) -> bool {
        id != subject && *id != cx.me() && view.is_online(id) && !self.contains(id)
    }

    /// Distinct NACKs needed for a verdict: three, or as many as there are possible probers.
    fn nacks_needed(&self, cx: &Context, view: &View, subject: &NodeId) -> usize {
        view.iter().filter(|(id, _)| self.can_probe(cx, view, id, subject)).take(PROBERS).count()
    }
}
