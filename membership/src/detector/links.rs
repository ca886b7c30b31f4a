//! Measurements of the path to each peer: unanswered pings, round trips and loss.
//!
//! For example, this node sends bob ping 7, and his ack arrives after 20 ms. That is a sample of the round
//! trip, from which the timeout of his next ping follows, the *RTO* (see [`estimate`](super::estimate)). If
//! ping 6 is long overdue by then, it was lost, which raises the measured loss. Loss is one figure for all
//! peers.
//!
//! A peer is *heard* when any frame from it arrives, and *confirmed* when another member has reached it for
//! us by an indirect probe. Both are signs of life. A [`Stall`] is a pause of this process, and an *outage* a
//! failure of its network. After either, unanswered pings prove nothing, so they are forgotten.

use crate::context::Context;
use crate::detector::estimate::{LossRate, RoundTrip};
use crate::detector::stall::Stall;
use crate::io::DialFailure;
use crate::quiet;
use crate::timers::Timer;
use chinwag_base::{Moment, NodeId};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Unanswered pings remembered per peer; the oldest is dropped first.
const UNANSWERED_PINGS_MAX: usize = 16;
/// Ping sequence numbers wrap around here: above the limit of unanswered pings,
/// and small enough for one byte.
const SEQUENCE_MODULUS: u64 = 128;
/// Periods after a stall in which this node counts as overloaded.
const OVERLOAD_PERIODS: u32 = 3;
/// Periods without any answer to our pings after which our own network may have failed.
const OUTAGE_PERIODS: u32 = 3;

#[derive(Debug, Clone, Copy)]
struct SentPing {
    sequence: u64,
    sent: Moment,
}

#[derive(Debug, Default)]
struct Link {
    /// Arrival of the last frame.
    last_heard: Option<Moment>,
    /// Time at which an indirect probe last reached this peer.
    last_confirmed: Option<Moment>,
    /// Time at which a ping last timed out.
    last_timeout: Option<Moment>,
    /// Time at which we last sent this peer the version that we hold for it, outside the regular pings.
    last_belief_sent: Option<Moment>,
    rtt: RoundTrip,
    /// The shortest round trip on the current connection and network. Queues don't lengthen it.
    shortest_rtt: Option<Duration>,
    /// Sequence number of the last ping.
    sequence: u64,
    /// Pings without an ack, oldest first.
    unanswered: VecDeque<SentPing>,
    /// The time and the reason of the last dial's failure, until the peer connects.
    failed_dial: Option<(Moment, DialFailure)>,
}

impl Link {
    /// The time of the first unanswered ping that was sent after `time`; of the very first if that is `None`.
    fn first_ping_after(&self, time: Option<Moment>) -> Option<Moment> {
        let ping = self.unanswered.iter().find(|ping| time.is_none_or(|time| ping.sent > time))?;
        Some(ping.sent)
    }
}

/// Measurements of the paths to all peers. Only the detector changes them; other components read them.
#[derive(Debug, Default)]
pub(crate) struct Links {
    links: BTreeMap<NodeId, Link>,
    loss: LossRate,
    /// Time of the first unanswered ping or probe since the last frame from any peer.
    silent_since: Option<Moment>,
    /// End of the last local stall or outage.
    last_reset: Option<Moment>,
    overloaded_until: Option<Moment>,
}

/// Recording pings, acks and connections.
impl Links {
    /// Records that a ping is being sent to `to`. Returns the ping's sequence number.
    pub(super) fn on_ping_sent(&mut self, cx: &mut Context, to: NodeId) -> u64 {
        cx.set_timer_earlier(Timer::PingTimeout(to), cx.now() + self.rto(cx, &to));
        self.on_probe_sent(cx);
        let link = self.links.entry(to).or_default();
        link.sequence = (link.sequence + 1) % SEQUENCE_MODULUS;
        if link.unanswered.len() == UNANSWERED_PINGS_MAX {
            link.unanswered.pop_front();
        }
        link.unanswered.push_back(SentPing { sequence: link.sequence, sent: cx.now() });
        link.sequence
    }

    /// Records that an answer is due. Without a connection a probe is only a dial.
    pub(super) fn on_probe_sent(&mut self, cx: &Context) {
        self.silent_since.get_or_insert(cx.now());
    }

    /// Takes a round-trip sample if the ack was in time, and counts older pings as lost.
    pub(super) fn on_ack(&mut self, cx: &mut Context, from: NodeId, sequence: u64) {
        let now = cx.now();
        let rto = self.rto(cx, &from);
        let Some(link) = self.links.get_mut(&from) else { return };
        let Some(acked) = link.unanswered.iter().position(|ping| ping.sequence == sequence) else { return };
        let rtt = now.since(link.unanswered[acked].sent);
        link.shortest_rtt = Some(link.shortest_rtt.map_or(rtt, |shortest| shortest.min(rtt)));
        if rtt <= rto {
            link.rtt.sample(rtt);
        } else {
            link.rtt.back_off();
        }
        // A relay server could delay all verdicts by withholding its answers.
        if !cx.connections().is_server(&from) {
            // Pings and acks keep their order, so older pings that are overdue were lost.
            for older in link.unanswered.range(..acked) {
                if now.since(older.sent) > rto * 2 {
                    self.loss.sample(true);
                }
            }
            self.loss.sample(false);
        }
        link.unanswered.drain(..=acked);
        let next_timeout = link.unanswered.front().map(|oldest| oldest.sent + rto);
        cx.update_timer(Timer::PingTimeout(from), next_timeout);
    }

    /// Handles the ping timer. If a ping has timed out since the last sign of life, returns when it was sent.
    pub(super) fn on_ping_timeout(&mut self, cx: &mut Context, peer: NodeId) -> Option<Moment> {
        let rto = self.rto(cx, &peer);
        let link = self.links.get_mut(&peer)?;
        // A ping isn't investigated again once an indirect probe has reached the peer (`None` sorts before
        // any time). Otherwise a link that is cut one way would be investigated constantly, until a prober's
        // own ping is late.
        let last_sign_of_life = link.last_heard.max(link.last_confirmed);
        let first = link.first_ping_after(last_sign_of_life)?;
        if cx.now() < first + rto {
            cx.set_timer(Timer::PingTimeout(peer), first + rto);
            return None;
        }
        link.last_timeout = Some(cx.now());
        Some(first)
    }

    pub(super) fn on_frame(&mut self, cx: &Context, peer: NodeId) {
        self.silent_since = None;
        if let Some(link) = self.links.get_mut(&peer) {
            link.last_heard = Some(cx.now());
        }
    }

    /// Records that an indirect probe has reached `peer`. Our overdue pings to the peer then count as lost.
    pub(super) fn on_confirmed(&mut self, cx: &Context, peer: NodeId) {
        self.links.entry(peer).or_default().last_confirmed = Some(cx.now());
        let lost = self.drop_pings_older_than(cx, &peer, self.rto(cx, &peer) * 4);
        for _ in 0..lost {
            self.loss.sample(true);
        }
    }

    /// Rate limit for sending a peer the version that we hold for it, so that it can refute: returns true at
    /// most once per RTO.
    pub(super) fn may_prompt_refutation(&mut self, cx: &Context, to: NodeId) -> bool {
        let rto = self.rto(cx, &to);
        let last = &mut self.links.entry(to).or_default().last_belief_sent;
        let is_due = last.is_none_or(|last| cx.now().since(last) >= rto);
        if is_due {
            *last = Some(cx.now());
        }
        is_due
    }

    pub(super) fn on_connected(&mut self, peer: NodeId) {
        let link = self.links.entry(peer).or_default();
        link.unanswered.clear();
        link.failed_dial = None;
        link.last_belief_sent = None;

        // A laptop may return on a far slower path. With the timeout of its old one, each observer and prober
        // would repeat its ping many times before the first ack, and fill that path.
        link.rtt = RoundTrip::default();
        link.shortest_rtt = None;
    }

    /// Forgets the shortest round trips. A VPN keeps its connections when this machine moves, but their paths
    /// change.
    pub(super) fn on_network_changed(&mut self) {
        for link in self.links.values_mut() {
            link.shortest_rtt = None;
        }
    }

    pub(super) fn on_dial_failed(&mut self, now: Moment, peer: NodeId, why: DialFailure) {
        self.links.entry(peer).or_default().failed_dial = Some((now, why));
    }

    /// Forgets a failed dial, because the peer has been running since.
    pub(super) fn forget_failed_dial(&mut self, peer: &NodeId) {
        if let Some(link) = self.links.get_mut(peer) {
            link.failed_dial = None;
        }
    }

    pub(super) fn forget_pings(&mut self, peer: &NodeId) {
        if let Some(link) = self.links.get_mut(peer) {
            link.unanswered.clear();
        }
    }

    pub(super) fn forget_overdue_pings(&mut self, cx: &Context, peer: &NodeId) {
        self.drop_pings_older_than(cx, peer, self.rto(cx, peer));
    }

    /// Forgets the unanswered pings to `peer` that are older than `age`. Returns their number.
    fn drop_pings_older_than(&mut self, cx: &Context, peer: &NodeId, age: Duration) -> usize {
        let Some(link) = self.links.get_mut(peer) else { return 0 };
        let before = link.unanswered.len();
        link.unanswered.retain(|ping| cx.now().since(ping.sent) <= age);
        before - link.unanswered.len()
    }

    /// Forgets all unanswered pings, after a local stall or outage.
    pub(super) fn reset_pings(&mut self, cx: &mut Context) {
        self.last_reset = Some(cx.now());
        self.silent_since = None;
        for (id, link) in &mut self.links {
            link.unanswered.clear();
            cx.cancel_timer(Timer::PingTimeout(*id));
        }
    }

    pub(super) fn on_stalled(&mut self, cx: &Context, stall: Stall) {
        if stall.is_sleep() {
            self.overloaded_until = None;
        } else {
            self.overloaded_until = Some(cx.now() + cx.period() * OVERLOAD_PERIODS);
        }
    }

    pub(super) fn remove(&mut self, peer: &NodeId) {
        self.links.remove(peer);
    }
}

/// Queries.
impl Links {
    /// The timeout of a ping to this peer.
    pub(crate) fn rto(&self, cx: &Context, peer: &NodeId) -> Duration {
        let initial = cx.config().profile.rto_initial();
        let measured = self.links.get(peer).map_or(initial, |link| link.rtt.rto(initial));
        quiet::ping_timeout(cx, peer, measured)
    }

    /// The smoothed round-trip time to a peer.
    pub(crate) fn round_trip(&self, peer: &NodeId) -> Option<Duration> {
        self.links.get(peer)?.rtt.smoothed()
    }

    pub(crate) fn shortest_round_trip(&self, peer: &NodeId) -> Option<Duration> {
        self.links.get(peer)?.shortest_rtt
    }

    /// Measured probability that a ping to a live peer fails, counting both directions.
    pub(crate) fn loss(&self) -> f64 {
        self.loss.get()
    }

    /// Arrival of the last frame from a peer.
    pub(crate) fn last_heard(&self, peer: &NodeId) -> Option<Moment> {
        self.links.get(peer)?.last_heard
    }

    /// Whether no frame of a peer has arrived at `since` or later.
    pub(crate) fn is_unheard_since(&self, peer: &NodeId, since: Moment) -> bool {
        self.last_heard(peer).is_none_or(|heard| heard < since)
    }

    /// All peers that were heard, with the arrival of their last frame.
    pub(super) fn last_heard_by_peer(&self) -> impl Iterator<Item = (&NodeId, Moment)> {
        self.links.iter().filter_map(|(id, link)| Some((id, link.last_heard?)))
    }

    /// The time at which an unanswered ping was sent.
    pub(crate) fn ping_sent_at(&self, peer: &NodeId, sequence: u64) -> Option<Moment> {
        let ping = self.links.get(peer)?.unanswered.iter().find(|ping| ping.sequence == sequence)?;
        Some(ping.sent)
    }

    /// Whether a ping was sent to this peer since its last frame. Other members may have reached it.
    pub(crate) fn is_unanswered(&self, peer: &NodeId) -> bool {
        let Some(link) = self.links.get(peer) else { return false };
        let Some(newest) = link.unanswered.back() else { return false };
        link.last_heard.is_none_or(|heard| heard <= newest.sent)
    }

    /// Whether an indirect probe has reached this peer within that time.
    pub(crate) fn was_confirmed_within(&self, cx: &Context, peer: &NodeId, time: Duration) -> bool {
        let Some(link) = self.links.get(peer) else { return false };
        link.last_confirmed.is_some_and(|at| cx.now().since(at) < time)
    }

    /// Whether a ping to this peer has timed out, and no frame has arrived since.
    pub(crate) fn is_overdue(&self, peer: &NodeId) -> bool {
        self.overdue_since(peer).is_some()
    }

    /// Time of the last timeout of a ping, if no frame has arrived since.
    pub(super) fn overdue_since(&self, peer: &NodeId) -> Option<Moment> {
        let link = self.links.get(peer)?;
        let timeout = link.last_timeout?;
        let was_heard_since = link.last_heard.is_some_and(|heard| heard >= timeout);
        if was_heard_since { None } else { Some(timeout) }
    }

    /// All peers that are [overdue](Links::is_overdue), each with the time of its last timeout.
    pub(super) fn overdue_peers(&self) -> impl Iterator<Item = (NodeId, Moment)> {
        self.links.keys().filter_map(|peer| Some((*peer, self.overdue_since(peer)?)))
    }

    /// Whether a peer has answered the ping that was sent at this time.
    /// Other frames may have been in flight for longer.
    pub(super) fn has_acked(&self, peer: &NodeId, sent_at: Moment) -> bool {
        let Some(link) = self.links.get(peer) else { return false };
        let was_heard_since = link.last_heard.is_some_and(|heard| heard > sent_at);
        was_heard_since && link.unanswered.iter().all(|ping| ping.sent > sent_at)
    }

    /// Whether the peer's host refused the last dial: the peer's process has ended.
    pub(super) fn is_refused(&self, peer: &NodeId) -> bool {
        matches!(self.failed_dial(peer), Some((_, DialFailure::Refused)))
    }

    pub(crate) fn failed_dial(&self, peer: &NodeId) -> Option<&(Moment, DialFailure)> {
        self.links.get(peer)?.failed_dial.as_ref()
    }

    /// The time since which no peer at all has answered our probes, if that is so long ago that our own
    /// network may have failed.
    pub(super) fn outage_since(&self, cx: &Context) -> Option<Moment> {
        self.silent_since.filter(|since| cx.now().since(*since) >= cx.period() * OUTAGE_PERIODS)
    }

    /// Whether this process has recently had to wait for a processor. It then avoids handshakes for indirect
    /// probes: they would make other acks late, and each late ack starts another investigation.
    /// (Lifeguard's local health; Dadgar, Phillips, Currey 2018, section IV.)
    pub(crate) fn is_overloaded(&self, cx: &Context) -> bool {
        self.overloaded_until.is_some_and(|until| cx.now() < until)
    }

    /// Whether a recent local stall or outage makes missing acks inconclusive.
    pub(crate) fn are_missing_acks_inconclusive(&self, cx: &Context) -> bool {
        self.were_reset_within(cx, cx.config().profile.rto_initial())
    }

    /// Whether the frames that arrive from `peer` now may have waited during a local stall or outage. Those
    /// of a connection that has opened since are new.
    pub(crate) fn may_have_queued_frames(&self, cx: &Context, peer: &NodeId) -> bool {
        let Some(reset) = self.last_reset else { return false };
        let has_opened_since = cx.connections().opened(peer).is_some_and(|opened| opened >= reset);
        self.are_missing_acks_inconclusive(cx) && !has_opened_since
    }

    /// Whether a local stall or outage has ended within this time.
    pub(super) fn were_reset_within(&self, cx: &Context, time: Duration) -> bool {
        self.last_reset.is_some_and(|at| cx.now().since(at) < time)
    }

    #[cfg(test)]
    pub(super) fn unanswered_pings(&self, peer: &NodeId) -> usize {
        self.links[peer].unanswered.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::detector::estimate::RTO_MIN;
    use crate::tests::network::{context_and_view, keypair};

    #[test]
    fn a_new_connection_begins_with_the_initial_timeout() {
        let (mut cx, _) = context_and_view(2);
        let peer = keypair(1).id();
        let mut links = Links::default();
        let sequence = links.on_ping_sent(&mut cx, peer);
        links.on_ack(&mut cx, peer, sequence);
        assert_eq!(links.rto(&cx, &peer), RTO_MIN);

        links.on_connected(peer);
        assert_eq!(links.rto(&cx, &peer), cx.config().profile.rto_initial());
    }
}
