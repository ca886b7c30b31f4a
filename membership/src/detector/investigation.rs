//! Verified silence: the investigation of one subject, from the first missed time-out to a sign of life or a verdict.
//!
//! SWIM asks k members once to ping a silent one, then suspects it. Here rounds repeat, each with one probe of our own
//! and three *new* verifiers, and the verdict depends on how many distinct verifiers failed to reach the subject. Our
//! own failed probe causes no suspicion, so a node that is itself cut off can't convict.
//!
//! A suspicion or verdict received from a peer starts an investigation too: see `checking`.

use super::{Context, Detector, Effects, Held, Step};
use crate::detector::estimate;
use crate::evidence::Evidence;
use crate::message::{Finding, Found, Message, Purpose, Verify};
use crate::random;
use crate::timers::{Agenda, Task};
use crate::view::rings;
use crate::view::version::State;
use chinwag_base::limits::INVESTIGATIONS_MAX;
use chinwag_base::{Moment, NodeId};
use rand::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Verifiers asked per round, and distinct NACKs needed for a verdict (fewer if fewer members exist).
const VERIFIERS: usize = 3;
/// Verifiers asked when checking a claim. More, because a lost frame would cost another round.
const VERIFIERS_CHECK: usize = 6;
/// Rounds whose findings are still accepted, because a verifier that has to dial answers late.
const ROUNDS_OPEN: usize = 8;
/// Growth factor of the round interval, up to one period.
const ROUND_GROWTH: f64 = 1.25;
/// Silence alone decides after at least this many times the time in which phi reaches the verdict threshold.
const SILENCE_FACTOR: u32 = 4;

/// Delay added to the time at which a threshold is reached, so that rounding can't make the check too early.
const ROUNDING: Duration = Duration::from_millis(1);

/// The evidence about one subject.
#[derive(Debug, Default)]
pub(super) struct Investigation {
    /// When the first unanswered ping was sent.
    silent_since: Moment,
    /// n in the phi formula: failed probes, our own and the verifiers'.
    failures: u32,
    /// Verifiers that couldn't reach the subject, with their latest finding.
    nacks: BTreeMap<NodeId, Found>,
    /// Nonces of the open rounds, each with the verifiers that haven't answered.
    rounds: Vec<(u64, BTreeSet<NodeId>)>,
    /// Whether our own probe of this round was counted as failed.
    own_counted: bool,
    /// Whether any of our own probes failed.
    own_failed: bool,
    /// Whether this checks a peer's claim, instead of following a missed ping of our own.
    is_check: bool,
    /// Time until the next round.
    interval: Duration,
    /// All verifiers asked so far; others are preferred.
    asked: BTreeSet<NodeId>,
    /// In a large overlay, the subject's observers: they are connected to it, other members would have to dial.
    observers: BTreeSet<NodeId>,
    /// Verifiers that must be dialled first, with the nonce to send them.
    unreached: BTreeMap<NodeId, u64>,
}

impl Investigation {
    /// Of a subject that has been silent since then, when the first of `failures` failed probes was sent.
    pub(super) fn new(silent_since: Moment, failures: u32) -> Self {
        Investigation { silent_since, failures, own_failed: failures > 0, ..Investigation::default() }
    }

    /// Of a subject that a peer accuses.
    pub(super) fn check(now: Moment) -> Self {
        Investigation { is_check: true, ..Investigation::new(now, 0) }
    }

    pub(super) fn has_evidence(&self) -> bool {
        !self.nacks.is_empty()
    }
}

impl Context<'_> {
    /// The mean stall that a member advertises.
    pub(crate) fn stall_mean_of(&self, subject: &NodeId) -> Duration {
        let floor = self.config.profile.stall_floor();
        self.view.get(subject).map_or(floor, |entry| entry.stall_mean(floor))
    }

    /// The silence after which a member counts as down without NACKs.
    fn silence_limit(&self, subject: &NodeId) -> Duration {
        let mean = self.stall_mean_of(subject);
        let full = estimate::time_to_phi(0.0, 1, self.config.phi_down, mean).unwrap_or(mean);
        self.config.silence_min.max(full * SILENCE_FACTOR)
    }

    /// In a partial mesh, the subject's observers; they are connected to it and can answer at once.
    fn observers_to_ask(&self, subject: &NodeId) -> BTreeSet<NodeId> {
        if !self.mesh.is_partial() {
            return BTreeSet::new();
        }
        let me = self.me.id();
        let present = self.view.iter().filter(|(id, entry)| **id != me && entry.is_present());
        rings::predecessors(subject, present.map(|(id, _)| *id))
    }
}

impl Detector {
    /// Opens an investigation, unless one is open, the subject isn't present, or the limit is reached.
    pub(super) fn open(&mut self, cx: &Context, fx: &mut Effects, subject: NodeId, new: Investigation) {
        let is_open = self.investigations.contains_key(&subject);
        let is_worth_it = cx.view.is_present(&subject) && !cx.me.has_stopped();
        if is_worth_it && !is_open && self.investigations.len() < INVESTIGATIONS_MAX {
            let observers = cx.observers_to_ask(&subject);
            self.investigations.insert(subject, Investigation { observers, ..new });
            self.start_round(cx, fx, subject);
        }
    }

    /// Closes the investigation of a member, and drops a claim that it was to check.
    pub(crate) fn close_investigation(&mut self, agenda: &mut Agenda, subject: &NodeId) {
        self.held.remove(subject);
        if self.investigations.remove(subject).is_some() {
            agenda.remove(&Task::Round(*subject));
            agenda.remove(&Task::Judge(*subject));
            agenda.remove(&Task::DialVerifiers(*subject));
        }
    }

    /// Closes all investigations, because this node leaves.
    pub(crate) fn close(&mut self, agenda: &mut Agenda) {
        for subject in self.investigations.keys().copied().collect::<Vec<_>>() {
            self.close_investigation(agenda, &subject);
        }
        self.drop_verifications(agenda);
    }

    /// Begins all investigations anew. After a stall, the frames of silent subjects may still be queued.
    pub(super) fn void_investigations(&mut self, now: Moment, agenda: &mut Agenda, reason: &Evidence) {
        for (subject, investigation) in &mut self.investigations {
            let observers = std::mem::take(&mut investigation.observers);
            let is_check = investigation.is_check;
            *investigation = Investigation { observers, is_check, ..Investigation::new(now, 0) };
            self.cases.note(now, *subject, reason.clone());
            agenda.remove(&Task::Judge(*subject));
            agenda.set(Task::Round(*subject), now);
        }
    }

    /// Runs one round: a probe of our own and three verifiers.
    pub(crate) fn start_round(&mut self, cx: &Context, fx: &mut Effects, subject: NodeId) {
        let rto = self.rto(cx.config, &subject);
        let Some(investigation) = self.investigations.get_mut(&subject) else { return };
        let shortest = rto.mul_f64(2.2);
        let longest = cx.config.profile.period().max(shortest);
        investigation.interval = investigation.interval.mul_f64(ROUND_GROWTH).clamp(shortest, longest);
        investigation.own_counted = false;
        fx.agenda.set(Task::Round(subject), cx.now + investigation.interval);
        if cx.mesh.is_connected(&subject) {
            fx.agenda.set(Task::Missed(subject), cx.now + rto);
        }
        fx.steps.push(Step::Probe(subject, Purpose::Check));
        self.ask_verifiers(cx, fx, subject);
        self.judge(cx, fx, subject);
    }

    fn ask_verifiers(&mut self, cx: &Context, fx: &mut Effects, subject: NodeId) {
        let Some(investigation) = self.investigations.get(&subject) else { return };
        let is_asked = |id: &NodeId| investigation.asked.contains(id);
        let first = investigation.observers.iter().copied();
        let first: Vec<NodeId> =
            first.filter(|id| !is_asked(id) && self.may_verify(cx, id, &subject)).collect();
        let connected =
            cx.mesh.connected().filter(|id| self.may_verify(cx, id, &subject) && !first.contains(id));
        let (others, fresh): (Vec<NodeId>, Vec<NodeId>) = connected.partition(is_asked);
        let is_check = investigation.is_check || self.held.contains_key(&subject);
        let wanted = if is_check { VERIFIERS_CHECK } else { VERIFIERS };
        let mut chosen = Vec::new();
        for more in [first, fresh, others] {
            chosen.extend(random::sample(fx.rng, more, wanted - chosen.len()));
        }
        let nonce = fx.rng.next_u64();
        if !chosen.is_empty() {
            self.note(cx.now, subject, Evidence::Asked(chosen.clone()));
        }
        // A merely late answer usually arrives before that and saves the dials.
        let dial_at = cx.now + self.rto(cx.config, &subject) / 2;
        let Some(investigation) = self.investigations.get_mut(&subject) else { return };
        if investigation.asked.len() > 4 * VERIFIERS * ROUNDS_OPEN {
            investigation.asked.clear();
        }
        investigation.asked.extend(&chosen);
        if investigation.rounds.len() == ROUNDS_OPEN {
            investigation.rounds.remove(0);
        }
        investigation.rounds.push((nonce, chosen.iter().copied().collect()));
        for verifier in chosen {
            if cx.mesh.is_connected(&verifier) {
                fx.steps.push(Step::Send(verifier, Message::Verify(Verify { subject, nonce })));
            } else {
                investigation.unreached.insert(verifier, nonce);
                fx.agenda.set_earlier(Task::DialVerifiers(subject), dial_at);
            }
        }
    }

    pub(crate) fn dial_verifiers(&mut self, fx: &mut Effects, subject: NodeId) {
        let unreached = self.investigations.get(&subject).into_iter().flat_map(|i| i.unreached.keys());
        fx.steps.extend(unreached.map(|verifier| Step::Dial(*verifier)));
    }

    /// Sends the pending verification requests to a verifier that has just connected.
    pub(crate) fn ask_reached(&mut self, fx: &mut Effects, verifier: NodeId) {
        for (subject, investigation) in &mut self.investigations {
            if let Some(nonce) = investigation.unreached.remove(&verifier) {
                fx.steps.push(Step::Send(verifier, Message::Verify(Verify { subject: *subject, nonce })));
            }
        }
    }

    fn may_verify(&self, cx: &Context, id: &NodeId, subject: &NodeId) -> bool {
        let is_other = id != subject && *id != cx.me.id();
        is_other && cx.view.is_present(id) && !self.investigations.contains_key(id)
    }

    /// Distinct NACKs needed for a verdict: three, or as many as there are possible verifiers.
    fn nacks_needed(&self, cx: &Context, subject: &NodeId) -> usize {
        cx.view.iter().filter(|(id, _)| self.may_verify(cx, id, subject)).take(VERIFIERS).count()
    }

    pub(crate) fn on_finding(&mut self, cx: &Context, fx: &mut Effects, from: NodeId, finding: Finding) {
        let Finding { subject, nonce, found } = finding;
        let Some(investigation) = self.investigations.get_mut(&subject) else { return };
        let owed = investigation.rounds.iter_mut().find(|(n, _)| *n == nonce);
        if !owed.is_some_and(|(_, owing)| owing.remove(&from)) {
            return; // From an older investigation, a duplicate, or not requested.
        }
        self.cases.note(cx.now, subject, Evidence::Found { by: from, found });
        if found == Found::Life {
            self.links.entry(subject).or_default().vouched = Some(cx.now);
            self.count_lost_pings(cx, &subject);
            return fx.steps.push(Step::Alive(subject));
        }
        investigation.failures = investigation.failures.saturating_add(1);
        investigation.nacks.insert(from, found);
        self.judge(cx, fx, subject);
    }

    /// Counts a peer's overdue pings as lost, because the peer proved to be alive.
    fn count_lost_pings(&mut self, cx: &Context, peer: &NodeId) {
        let rto = self.rto(cx.config, peer);
        let Some(link) = self.links.get_mut(peer) else { return };
        let before = link.unanswered.len();
        link.unanswered.retain(|(_, sent)| cx.now.since(*sent) <= rto * 4);
        (link.unanswered.len()..before).for_each(|_| self.loss.sample(true));
    }

    /// Counts the failure of our own probe, once per round.
    pub(super) fn count_own_failure(&mut self, cx: &Context, fx: &mut Effects, subject: NodeId) {
        let Some(investigation) = self.investigations.get_mut(&subject) else { return };
        if !std::mem::replace(&mut investigation.own_counted, true) {
            investigation.own_failed = true;
            investigation.failures = investigation.failures.saturating_add(1);
            self.judge(cx, fx, subject);
        }
    }

    pub(super) fn phi_of(&self, cx: &Context, subject: &NodeId, investigation: &Investigation) -> f64 {
        // A stalled process doesn't refuse connections: once all needed NACKs are refusals, no stall is allowed for.
        let needed = self.nacks_needed(cx, subject);
        let refused = investigation.nacks.values().filter(|found| **found == Found::Refused).count();
        let stall_mean = (needed == 0 || refused < needed).then(|| cx.stall_mean_of(subject));
        let silent = cx.now.since(investigation.silent_since);
        estimate::phi(self.loss.get(), investigation.failures, silent, stall_mean)
    }

    /// Applies the thresholds to the evidence so far, and schedules the time at which silence alone changes the result.
    pub(crate) fn judge(&mut self, cx: &Context, fx: &mut Effects, subject: NodeId) {
        let Some(investigation) = self.investigations.get(&subject) else { return };
        let phi = self.phi_of(cx, &subject, investigation);
        let (needed, nacks) = (self.nacks_needed(cx, &subject), investigation.nacks.len());
        let silent = cx.now.since(investigation.silent_since);
        let limit = cx.silence_limit(&subject);
        let accuse = |state, by, phi| Step::Accuse { id: subject, state, by, phi };
        let state = cx.view.get(&subject).map(|entry| entry.version.state);
        if state == Some(State::Alive) && nacks > 0 && estimate::reaches(phi, cx.config.phi_suspect) {
            fx.steps.push(accuse(State::Suspect, cx.me.id(), phi));
        }
        let held = self.held.get(&subject).filter(|_| investigation.own_failed && nacks >= needed);
        if needed > 0 && nacks >= needed && estimate::reaches(phi, cx.config.phi_down) {
            fx.steps.push(accuse(State::Down, cx.me.id(), phi));
        } else if let Some(Held { by, phi }) = held {
            fx.steps.push(accuse(State::Down, *by, *phi));
        } else if silent >= limit {
            fx.steps.push(Step::GiveUp { id: subject, silent, phi });
        } else {
            let (since, mean) = (investigation.silent_since, cx.stall_mean_of(&subject));
            let silence = |phi| estimate::time_to_phi(self.loss.get(), investigation.failures, phi, mean);
            let thresholds = [cx.config.phi_suspect, cx.config.phi_down].into_iter().filter_map(silence);
            let next = thresholds.map(|silent| since + silent + ROUNDING).filter(|at| *at > cx.now).min();
            let next = next.unwrap_or(since + limit).min(since + limit).max(cx.now + ROUNDING);
            fx.agenda.set(Task::Judge(subject), next);
        }
    }

    /// Estimated time until the silence leads to a verdict.
    pub(crate) fn down_in(&self, cx: &Context, id: &NodeId) -> Option<Duration> {
        let entry = cx.view.get(id).filter(|entry| entry.is_present())?;
        let since = match self.investigations.get(id) {
            Some(investigation) => investigation.silent_since,
            None if entry.version.state == State::Suspect => entry.since,
            None => return None,
        };
        let silent = if self.nacks_needed(cx, id) == 0 {
            cx.silence_limit(id)
        } else {
            estimate::time_to_phi(0.0, 1, cx.config.phi_down, cx.stall_mean_of(id))?
        };
        Some((since + silent).since(cx.now))
    }

    pub(crate) fn is_investigating(&self, id: &NodeId) -> bool {
        self.investigations.contains_key(id)
    }

    /// Whether nothing depends on a sign of life: no investigation, no held claim, no verification.
    pub(crate) fn is_idle(&self) -> bool {
        self.held.is_empty() && self.investigations.is_empty() && self.verifications.is_empty()
    }
}
