//! Verification: probing a subject for another member's investigation, over our own path.
//!
//! If the path leads through a relay, the relay is pinged too. The subject is reported as silent only if the relay answers;
//! otherwise one failed relay would convict all members behind it.

use super::{Context, Detector, Effects, Step};
use crate::io::DialFailure;
use crate::message::{Finding, Found, Message, Purpose, Verify};
use crate::timers::{Agenda, Task};
use crate::view::version::State;
use chinwag_base::limits::VERIFICATIONS_MAX;
use chinwag_base::{Moment, NodeId};

/// Time-outs allowed for a dial, which takes several round trips (connection, encryption, admission).
const DIAL_RTOS: u32 = 5;

/// A member that waits for our finding.
#[derive(Debug)]
pub(super) struct Verification {
    asker: NodeId,
    nonce: u64,
    asked: Moment,
    deadline: Moment,
}

impl Detector {
    pub(crate) fn on_verify(&mut self, cx: &Context, fx: &mut Effects, from: NodeId, verify: Verify) {
        let Verify { subject, nonce } = verify;
        let mut answer =
            |found| fx.steps.push(Step::Send(from, Message::Finding(Finding { subject, nonce, found })));
        if subject == cx.me.id() {
            return answer(Found::Life);
        }
        let known = cx.view.get(&subject).is_some_and(|entry| entry.version.state != State::Stopped);
        let waiting: usize = self.verifications.values().map(Vec::len).sum();
        // After a stall of our own, a missing ack is inconclusive.
        let is_dazed = self.is_dazed(cx.now, cx.config);
        if !known || waiting >= VERIFICATIONS_MAX || is_dazed || subject == from {
            return;
        }
        if self.has_just_lost(cx, &subject) {
            return answer(Found::Silent);
        }
        let rto = self.rto(cx.config, &subject);
        let deadline = cx.now + if cx.mesh.is_connected(&subject) { rto } else { rto * DIAL_RTOS };
        let waiting = self.verifications.entry(subject).or_default();
        // No failed dial ends the verification of a relayed subject, so a repeated request must not postpone its deadline.
        let earlier =
            waiting.iter().find(|v| v.asker == from && cx.mesh.routes().relay_of(&subject).is_some());
        let (asked, deadline) = earlier.map_or((cx.now, deadline), |v| (v.asked, v.deadline));
        waiting.retain(|v| v.asker != from);
        waiting.push(Verification { asker: from, nonce, asked, deadline });
        fx.agenda.set_earlier(Task::Verified(subject), deadline);
        fx.steps.push(Step::Probe(subject, Purpose::Check));
        fx.steps.extend(cx.mesh.routes().relay_of(&subject).map(|relay| Step::Probe(relay, Purpose::Check)));
    }

    /// Whether our own probe failed just now and the connection was closed for it, so that a new probe would have to
    /// dial. A death known only from a claim is no evidence.
    fn has_just_lost(&self, cx: &Context, subject: &NodeId) -> bool {
        let is_down = cx.view.get(subject).is_some_and(|entry| entry.version.state == State::Down);
        let Some(link) = self.links.get(subject) else { return false };
        let fresh = cx.config.profile.period() * 2 + self.rto(cx.config, subject) * 2;
        let missed = |at| cx.now.since(at) < fresh && link.heard.is_none_or(|heard| heard < at);
        is_down && !cx.mesh.is_connected(subject) && link.missed.is_some_and(missed)
    }

    /// Handles the time-out of verifications.
    pub(crate) fn end_verifications(&mut self, cx: &Context, fx: &mut Effects, subject: NodeId) {
        let Some(waiting) = self.verifications.remove(&subject) else { return };
        let (mut over, open): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|v| v.deadline <= cx.now);
        if let Some(next) = open.iter().map(|v| v.deadline).min() {
            self.verifications.insert(subject, open);
            fx.agenda.set(Task::Verified(subject), next);
        }
        if let Some(relay) = cx.mesh.routes().relay_of(&subject) {
            over.retain(|v| cx.mesh.is_direct(&relay) && self.has_acked_since(&relay, v.asked));
        }
        report(fx, subject, over, Found::Silent);
    }

    /// Whether a peer has answered the ping that was sent at that time. Any other frame may have been under way for longer.
    fn has_acked_since(&self, peer: &NodeId, asked: Moment) -> bool {
        self.links.get(peer).is_some_and(|link| {
            link.heard > Some(asked) && link.unanswered.iter().all(|(_, sent)| *sent > asked)
        })
    }

    /// Sends the finding to all members that asked for it.
    pub(crate) fn answer_verifications(&mut self, fx: &mut Effects, subject: NodeId, found: Found) {
        if let Some(waiting) = self.verifications.remove(&subject) {
            fx.agenda.remove(&Task::Verified(subject));
            report(fx, subject, waiting, found);
        }
    }

    /// Answers by the result of a dial.
    pub(super) fn answer_by_dial(&mut self, fx: &mut Effects, subject: NodeId, why: &DialFailure) {
        match why {
            DialFailure::Refused => self.answer_verifications(fx, subject, Found::Refused),
            DialFailure::TimedOut => self.answer_verifications(fx, subject, Found::Silent),
            // A peer that denies admission is alive.
            DialFailure::Denied(_) => self.answer_verifications(fx, subject, Found::Life),
            // Local limits and missing routes are no evidence about the peer.
            DialFailure::Other => {
                self.verifications.remove(&subject);
                fx.agenda.remove(&Task::Verified(subject));
            }
        }
    }

    /// Drops all verifications after a stall of our own, because their results would be inconclusive.
    pub(super) fn drop_verifications(&mut self, agenda: &mut Agenda) {
        for subject in std::mem::take(&mut self.verifications).into_keys() {
            agenda.remove(&Task::Verified(subject));
        }
    }
}

fn report(fx: &mut Effects, subject: NodeId, waiting: Vec<Verification>, found: Found) {
    let finding = |v: Verification| Message::Finding(Finding { subject, nonce: v.nonce, found });
    fx.steps.extend(waiting.into_iter().map(|v| Step::Send(v.asker, finding(v))));
}
