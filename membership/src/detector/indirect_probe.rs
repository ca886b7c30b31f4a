//! Indirect probes (SWIM's ping-req), on the side of the member that is asked for one.
//!
//! For example, ada's pings to bob time out, so she sends this node a [`PingReq`] with bob as its *subject*.
//! This node pings or dials him over its own path, and replies that he is alive, is silent, or refuses
//! connections. The last two replies are *NACKs*, and count towards ada's verdict ([`swim`](super::swim)). So
//! if the fault may be this node's own, it doesn't reply at all.
//!
//! If the path leads through a relay, the relay is pinged too. The subject is reported as silent only if the
//! relay answers; otherwise one failed relay would get all members behind it declared down.

use crate::context::{Context, Effect};
use crate::detector::links::Links;
use crate::io::DialFailure;
use crate::message::{Message, PingReq, PingReqReply, ProbeResult, Purpose};
use crate::timers::Timer;
use crate::view::View;
use crate::view::version::State;
use chinwag_base::limits::INDIRECT_PROBES_MAX;
use chinwag_base::{Lane, Moment, NodeId};
use std::collections::BTreeMap;

/// Number of ping timeouts (RTOs) allowed for a dial, which takes several round trips (connection,
/// encryption, admission).
pub(super) const DIAL_TIMEOUT_RTOS: u32 = 5;

/// A peer's ping-req that waits for the result of this node's probe.
#[derive(Debug)]
struct OpenPingReq {
    from: NodeId,
    nonce: u64,
    received: Moment,
    deadline: Moment,
    /// Whether a stall or outage of this node may explain the subject's silence.
    /// It can't explain a refusal or an ack.
    is_silence_inconclusive: bool,
}

impl OpenPingReq {
    fn answer(self, cx: &mut Context, subject: NodeId, result: ProbeResult) {
        if result == ProbeResult::Silent && self.is_silence_inconclusive {
            return;
        }
        reply(cx, self.from, subject, self.nonce, result);
    }
}

/// The open ping-reqs of peers, by the member to probe.
#[derive(Debug, Default)]
pub(super) struct IndirectProbes {
    requests: BTreeMap<NodeId, Vec<OpenPingReq>>,
}

impl IndirectProbes {
    pub(super) fn on_request(
        &mut self,
        cx: &mut Context,
        view: &View,
        links: &Links,
        from: NodeId,
        request: PingReq,
    ) {
        let PingReq { subject, nonce } = request;
        if subject == cx.me() {
            return reply(cx, from, subject, nonce, ProbeResult::Alive);
        }

        let is_running = view.state(&subject).is_some_and(|state| state != State::Stopped);
        let is_full = self.requests.values().map(Vec::len).sum::<usize>() >= INDIRECT_PROBES_MAX;
        if !is_running || is_full || subject == from {
            return;
        }

        let is_silence_inconclusive = links.are_missing_acks_inconclusive(cx);
        if !is_silence_inconclusive && was_just_closed_for_ping_timeout(cx, view, links, &subject) {
            return reply(cx, from, subject, nonce, ProbeResult::Silent);
        }
        // An overloaded node avoids the handshake of a new connection. A dial that is refused needs none.
        if links.is_overloaded(cx) && !cx.is_connected(&subject) && !links.is_refused(&subject) {
            return;
        }

        let rto = links.rto(cx, &subject);
        let timeout = if cx.is_connected(&subject) { rto } else { rto * DIAL_TIMEOUT_RTOS };
        let received = cx.now();
        let request =
            OpenPingReq { from, nonce, received, deadline: received + timeout, is_silence_inconclusive };
        self.insert(cx, view, subject, request);

        cx.effect(Effect::Probe(subject, Purpose::Check));
        // The subject's silence says nothing if its relay has failed, so the relay is probed too.
        if let Some(relay) = cx.connections().last_relay(&subject) {
            cx.effect(Effect::Probe(relay, Purpose::Check));
        }
    }

    /// Stores a request, in place of an earlier one of the same peer.
    fn insert(&mut self, cx: &mut Context, view: &View, subject: NodeId, mut new: OpenPingReq) {
        // No failed dial ends the probe of a connected or relayed subject, so a repeated request must not
        // postpone its deadline. Nor must it for a subject that is down here too: the dial of a host that has
        // vanished takes longer to fail than the peer's investigation lasts.
        let is_relayed = cx.connections().last_relay(&subject).is_some();
        let keeps_deadline = is_relayed || cx.is_connected(&subject) || view.is_down(&subject);
        let requests = self.requests.entry(subject).or_default();
        if let Some(index) = requests.iter().position(|request| request.from == new.from) {
            let earlier = requests.remove(index);
            if keeps_deadline && !earlier.is_silence_inconclusive {
                new.received = earlier.received;
                new.deadline = earlier.deadline;
            }
        }
        cx.set_timer_earlier(Timer::IndirectProbeTimeout(subject), new.deadline);
        requests.push(new);
    }

    /// Sends a NACK for each request whose deadline has passed.
    pub(super) fn on_timeout(&mut self, cx: &mut Context, links: &Links, subject: NodeId) {
        let Some(requests) = self.requests.remove(&subject) else { return };
        let (expired, open): (Vec<_>, Vec<_>) =
            requests.into_iter().partition(|request| request.deadline <= cx.now());
        if let Some(next) = open.iter().map(|request| request.deadline).min() {
            self.requests.insert(subject, open);
            cx.set_timer(Timer::IndirectProbeTimeout(subject), next);
        }
        for request in expired {
            let does_path_work = match cx.connections().last_relay(&subject) {
                Some(relay) => {
                    cx.connections().can_relay(&relay) && links.has_acked(&relay, request.received)
                }
                None => true,
            };
            if does_path_work {
                request.answer(cx, subject, ProbeResult::Silent);
            }
        }
    }

    /// Answers the open requests about `subject` with the result of a failed dial.
    pub(super) fn on_dial_failed(&mut self, cx: &mut Context, subject: NodeId, why: &DialFailure) {
        // Direct dials of a member that needs a relay fail while it is alive.
        if cx.connections().last_relay(&subject).is_some() {
            return;
        }
        match why {
            DialFailure::Refused => self.finish(cx, subject, ProbeResult::Refused),
            // A process that denies admission runs, but it can neither confirm writes nor own records.
            DialFailure::Denied(_) => self.finish(cx, subject, ProbeResult::Silent),
            DialFailure::TimedOut | DialFailure::Rejected | DialFailure::WrongPeer => {
                self.finish(cx, subject, ProbeResult::Silent)
            }
            // Local limits and missing routes are no evidence about the peer.
            DialFailure::Busy | DialFailure::Reset | DialFailure::Other => {
                self.requests.remove(&subject);
                cx.cancel_timer(Timer::IndirectProbeTimeout(subject));
            }
        }
    }

    /// Sends the result of a probe to all members that have requested a probe of `subject`.
    pub(super) fn finish(&mut self, cx: &mut Context, subject: NodeId, result: ProbeResult) {
        if let Some(requests) = self.requests.remove(&subject) {
            cx.cancel_timer(Timer::IndirectProbeTimeout(subject));
            for request in requests {
                request.answer(cx, subject, result);
            }
        }
    }

    pub(super) fn on_short_stall(&mut self) {
        for request in self.requests.values_mut().flatten() {
            request.is_silence_inconclusive = true;
        }
    }

    /// Drops all requests without a reply.
    pub(super) fn clear(&mut self, cx: &mut Context) {
        for subject in std::mem::take(&mut self.requests).into_keys() {
            cx.cancel_timer(Timer::IndirectProbeTimeout(subject));
        }
    }

    pub(super) fn contains(&self, subject: &NodeId) -> bool {
        self.requests.contains_key(subject)
    }
}

/// Whether our own ping has just timed out and the connection was closed for it, so that a new probe would
/// have to dial. A death known only from a claim is no evidence.
fn was_just_closed_for_ping_timeout(cx: &Context, view: &View, links: &Links, subject: &NodeId) -> bool {
    let recent = cx.period() * 2 + links.rto(cx, subject) * 2;
    view.state(subject) == Some(State::Down)
        && !cx.is_connected(subject)
        && links.overdue_since(subject).is_some_and(|at| cx.now().since(at) < recent)
}

fn reply(cx: &mut Context, to: NodeId, subject: NodeId, nonce: u64, result: ProbeResult) {
    cx.send(to, Lane::Probe, Message::PingReqReply(PingReqReply { subject, nonce, result }));
}
