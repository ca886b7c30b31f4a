//! Reach calls: which members answer, and which can't reach each other.
//!
//! A *call* is flooded over all connections. A member that receives it for the first time forwards it, remembers the
//! sender, checks which of its peers it hears, and returns a report along the path of the call. This is the echo
//! algorithm (Chang: *Echo Algorithms: Depth Parallel Operations on General Graphs*, IEEE Transactions on Software
//! Engineering, 1982) with two changes. Reports are forwarded one by one instead of being aggregated, so a dead
//! neighbour delays no report. And each report takes the first two paths on which the call arrived, in case one of them
//! is cut in the other direction.
//!
//! A member reports which peers it *hears*, since that is all it knows for certain; combining the reports distinguishes
//! a path that is cut one way from one cut both ways. Reports are information for people: no decision uses them. The
//! pings of a call are ordinary ones, and a failed one may open an investigation as usual. Relays could alter a report,
//! because it isn't signed.

use crate::io::{Output, Reached, Reply};
use crate::membership::Membership;
use crate::message::{Answer, Call, Hindrance, Message, Purpose, Report, Unheard};
use crate::timers::Task;
use crate::view::version::State;
use chinwag_base::limits::{CALLS_MAX, CALLS_OF_ONE_MAX, CALLS_REMEMBERED_MAX, UNHEARD_MAX};
use chinwag_base::{Lane, Moment, NodeId, RequestId};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Interval at which silent peers are pinged again, since a datagram may be lost in either direction.
const PING_EVERY: Duration = Duration::from_millis(150);
/// How long a member listens before it reports the peers that it doesn't hear. At 20 % loss each way, all of these
/// pings fail once in twenty thousand times.
const LOOK_FOR: Duration = Duration::from_millis(1_500);
/// How long the caller waits for reports: two listening times plus the travel time.
const CALL_FOR: Duration = Duration::from_secs(4);
/// Number of return paths of a report.
const WAYS: usize = 2;
/// How long a call is remembered, to recognise duplicates and route its reports.
const REMEMBERED_FOR: Duration = Duration::from_secs(6);

/// Recent calls, including our own.
#[derive(Debug, Default)]
pub(crate) struct Calls(Vec<Heard>);

#[derive(Debug)]
struct Heard {
    call: Call,
    began: Moment,
    /// When silent peers are pinged again.
    ping_at: Moment,
    /// The peers from which it arrived, first one first. Empty for our own call.
    via: Vec<NodeId>,
    /// Number of expected peers heard since the call.
    heard: u32,
    /// Expected peers not heard yet. Empty once reported.
    silent: BTreeSet<NodeId>,
    /// Our report, once sent.
    report: Option<Report>,
    /// Authors whose reports were forwarded.
    relayed: BTreeSet<NodeId>,
    ours: Option<Collected>,
}

/// Answers to one of our own calls.
#[derive(Debug)]
struct Collected {
    request: RequestId,
    asked: BTreeSet<NodeId>,
    reports: BTreeMap<NodeId, (Report, Duration)>,
}

impl Calls {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn find(&mut self, caller: NodeId, number: u64) -> Option<&mut Heard> {
        self.0.iter_mut().find(|heard| (heard.call.caller, heard.call.number) == (caller, number))
    }

    /// Whether another member's call may be processed. Finished calls have a separate limit.
    fn has_room_for(&self, caller: NodeId) -> bool {
        let open = self.0.iter().filter(|heard| heard.ours.is_none() && heard.report.is_none());
        let of_caller = open.clone().filter(|heard| heard.call.caller == caller).count();
        open.count() < CALLS_MAX && of_caller < CALLS_OF_ONE_MAX && self.0.len() < CALLS_REMEMBERED_MAX
    }

    fn ours(&self) -> usize {
        self.0.iter().filter(|heard| heard.ours.is_some()).count()
    }

    /// The earliest deadline of any call.
    fn next(&self) -> Option<Moment> {
        self.0.iter().map(Heard::next).min()
    }
}

impl Heard {
    fn next(&self) -> Moment {
        let end = self.began + if self.ours.is_some() { CALL_FOR } else { REMEMBERED_FOR };
        if self.report.is_some() { end } else { self.ping_at.min(self.began + LOOK_FOR) }
    }
}

/// The caller's part.
impl Membership {
    /// Starts a call for a client. Answered by [`Reply::Reached`].
    pub(crate) fn on_reach(&mut self, now: Moment, request: RequestId) {
        if self.calls.ours() >= CALLS_OF_ONE_MAX {
            return self.emit(Output::Reply { request, reply: Reply::Reached(None) });
        }
        let asked: BTreeSet<NodeId> = self.alive_peers().collect();
        let call = Call { caller: self.me.id(), number: self.rng.random() };
        let ours = Collected { request, asked, reports: BTreeMap::new() };
        self.hear_call(now, None, call, Some(ours));
    }

    pub(crate) fn on_answer(&mut self, now: Moment, from: NodeId, answer: Answer) {
        // Ignore reports in our own name and of unknown members.
        if answer.report.by == self.me.id() || self.view.get(&answer.report.by).is_none() {
            return;
        }
        let Some(heard) = self.calls.find(answer.caller, answer.number) else { return };
        match &mut heard.ours {
            Some(ours) => {
                let after = now.since(heard.began);
                ours.reports.entry(answer.report.by).or_insert((answer.report, after));
                self.close_calls(now);
            }
            None if heard.relayed.insert(answer.report.by) => {
                for to in heard.via.clone().into_iter().filter(|to| *to != from && *to != answer.report.by) {
                    self.send(to, Lane::Bulk, Message::Answer(answer.clone()));
                }
            }
            None => {}
        }
    }

    /// Completes our own calls that are fully answered or timed out, and drops expired calls of others.
    fn close_calls(&mut self, now: Moment) {
        let Membership { calls, view, outputs, .. } = self;
        calls.0.retain_mut(|heard| {
            let is_late = |after| heard.began + after <= now;
            let Some(ours) = &mut heard.ours else { return !is_late(REMEMBERED_FOR) };
            let is_answered = |id: &NodeId| ours.reports.contains_key(id) || !view.is_present(id);
            let is_whole = heard.report.is_some() && ours.asked.iter().all(is_answered);
            if !is_whole && !is_late(CALL_FOR) {
                return true;
            }
            let reached = Reached {
                asked: std::mem::take(&mut ours.asked),
                reports: std::mem::take(&mut ours.reports).into_values().collect(),
                after: now.since(heard.began),
            };
            outputs.push_back(Output::Reply { request: ours.request, reply: Reply::Reached(Some(reached)) });
            false
        });
        self.schedule_calls();
    }
}

/// The part of every member that receives a call, including the caller.
impl Membership {
    pub(crate) fn on_call(&mut self, now: Moment, from: NodeId, call: Call) {
        if call.caller == self.me.id() {
            return;
        }
        if let Some(heard) = self.calls.find(call.caller, call.number) {
            if heard.via.len() < WAYS && !heard.via.contains(&from) {
                heard.via.push(from);
                if let Some(report) = heard.report.clone() {
                    self.answer(from, call, report);
                }
            }
            return;
        }
        let is_a_members = self.view.is_present(&call.caller);
        let is_leaving = self.me.has_stopped();
        if !is_a_members || is_leaving || !self.calls.has_room_for(call.caller) {
            return;
        }
        self.hear_call(now, Some(from), call, None);
    }

    fn hear_call(&mut self, now: Moment, via: Option<NodeId>, call: Call, ours: Option<Collected>) {
        for to in self.connected().filter(|to| Some(*to) != via && *to != call.caller).collect::<Vec<_>>() {
            self.send(to, Lane::Bulk, Message::Call(call));
        }
        let mut silent: BTreeSet<NodeId> = self.alive_peers().filter(|id| self.should_hear(id)).collect();
        // The sender has just been heard.
        let heard = u32::from(via.is_some_and(|via| silent.remove(&via)));
        let heard = Heard {
            call,
            began: now,
            ping_at: now + PING_EVERY,
            via: Vec::from_iter(via),
            heard,
            silent: silent.clone(),
            report: None,
            relayed: BTreeSet::new(),
            ours,
        };
        self.calls.0.push(heard);
        for peer in silent {
            // Dialled only once: each failure postpones the next planned dial.
            self.probe(now, peer, Purpose::Check);
        }
        self.report_calls(now);
    }

    /// Notes a frame from this peer for all open calls.
    pub(crate) fn hear_for_calls(&mut self, now: Moment, peer: NodeId) {
        let mut is_complete = false;
        for heard in self.calls.0.iter_mut().filter(|heard| heard.report.is_none()) {
            heard.heard += u32::from(heard.silent.remove(&peer));
            is_complete |= heard.silent.is_empty();
        }
        if is_complete {
            self.report_calls(now);
        }
    }

    /// Sends the reports of calls whose peers are all heard or whose listening time is over.
    fn report_calls(&mut self, now: Moment) {
        let (mut due, open): (Vec<Heard>, Vec<Heard>) =
            std::mem::take(&mut self.calls.0).into_iter().partition(|heard| {
                heard.report.is_none() && (heard.silent.is_empty() || heard.began + LOOK_FOR <= now)
            });
        for heard in &mut due {
            let report = self.take_report(heard);
            if let Some(ours) = &mut heard.ours {
                ours.reports.insert(self.me.id(), (report.clone(), now.since(heard.began)));
            }
            for via in &heard.via {
                self.answer(*via, heard.call, report.clone());
            }
            heard.report = Some(report);
        }
        self.calls.0 = open;
        self.calls.0.append(&mut due);
        self.close_calls(now);
    }

    fn answer(&mut self, to: NodeId, call: Call, report: Report) {
        let Call { caller, number } = call;
        self.send(to, Lane::Bulk, Message::Answer(Answer { caller, number, report }));
    }

    /// Whether a frame from this member is expected: not if it is stopped or down, or if its unused connection was closed.
    fn should_hear(&self, id: &NodeId) -> bool {
        self.view.is_present(id) && (self.is_connected(id) || self.is_dialled(id))
    }

    fn take_report(&self, heard: &mut Heard) -> Report {
        let silent = std::mem::take(&mut heard.silent).into_iter().filter(|id| self.should_hear(id));
        let silent = silent.map(|id| {
            let why = if self.is_connected(&id) { Hindrance::Silent } else { Hindrance::Unconnected };
            Unheard { id, why }
        });
        let is_down = |entry: &crate::view::Entry| entry.version.state == State::Down || entry.is_lost();
        let down = self.view.iter().filter(|(_, entry)| is_down(entry));
        let down = down.map(|(id, _)| Unheard { id: *id, why: Hindrance::Down });
        let silent: Vec<Unheard> = silent.collect();
        let more = u32::try_from(silent.len().saturating_sub(UNHEARD_MAX)).unwrap_or(u32::MAX);
        let unheard = silent.into_iter().chain(down).take(UNHEARD_MAX).collect();
        Report { by: self.me.id(), heard: heard.heard, unheard, more }
    }

    /// Runs the deadlines of all calls.
    pub(crate) fn run_calls(&mut self, now: Moment) {
        let mut again = BTreeSet::new();
        let mut calls = std::mem::take(&mut self.calls);
        for heard in calls.0.iter_mut().filter(|heard| heard.report.is_none() && heard.ping_at <= now) {
            heard.ping_at = now + PING_EVERY;
            heard.silent.retain(|id| self.should_hear(id));
            again.extend(heard.silent.iter().copied());
        }
        self.calls = calls;
        for peer in again {
            self.ping(now, peer, Purpose::Check, None);
        }
        self.report_calls(now);
    }

    fn schedule_calls(&mut self) {
        match self.calls.next() {
            Some(at) => self.agenda.set(Task::Calls, at),
            None => self.agenda.remove(&Task::Calls),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Profile;
    use crate::tests::network::{Network, World, s};

    /// The result of a call by `n`.
    fn reach(network: &mut Network, n: usize) -> Reached {
        network.handle(n, crate::Input::Reach { request: RequestId(7) });
        network.run(s(5));
        let at = network.reached.iter().position(|(of, request, _)| (*of, request.0) == (n, 7));
        let (_, _, reached) = network.reached.remove(at.expect("a call is answered"));
        reached.expect("there is room for one")
    }

    /// The reported hindrances as (reporter, member, cause), by node number.
    fn hindrances(network: &Network, reached: &Reached) -> Vec<(usize, usize, Hindrance)> {
        let number = |id: &NodeId| (0..network.nodes.len()).find(|n| network.id(*n) == *id).unwrap();
        let of = |report: &Report| {
            let by = number(&report.by);
            report.unheard.iter().map(|u| (by, number(&u.id), u.why)).collect::<Vec<_>>()
        };
        let mut all: Vec<_> = reached.reports.iter().flat_map(|(report, _)| of(report)).collect();
        all.sort_unstable();
        all
    }

    #[test]
    fn all_members_answer_within_a_few_round_trips() {
        for n in [1, 2, 5, 40] {
            let mut network = Network::grown(Profile::Lan, 1, n, s(20));
            let reached = reach(&mut network, n / 2);
            assert_eq!((reached.asked.len(), reached.reports.len()), (n - 1, n));
            assert_eq!(hindrances(&network, &reached), []);
            assert!(reached.reports.iter().all(|(report, _)| report.heard as usize == n - 1), "{reached:?}");
            assert!(reached.after < crate::tests::network::ms(400), "{:?}", reached.after);
        }
    }

    #[test]
    fn in_a_large_overlay_a_call_is_passed_on() {
        let mut network = Network::new(Profile::Lan, 1);
        network.config.mesh_max = 16;
        let mut network = network.grow(60, s(60));
        let connected = network.membership(3).connected().count();
        assert!(connected < 40, "{connected}");
        let before = network.frames;
        let reached = reach(&mut network, 3);
        assert_eq!((reached.asked.len(), reached.reports.len()), (59, 60));
        assert_eq!(hindrances(&network, &reached), []);
        assert!(reached.after < s(1), "{:?}", reached.after);
        // Upper bound: a call and a ping with its ack on each connection, from both ends, the reports, and five seconds
        // of other traffic.
        let frames = network.frames - before;
        assert!(frames < 60 * 40 * 6, "{frames}");
    }

    #[test]
    fn a_cut_between_two_members_is_reported() {
        let mut network = Network::grown(Profile::Lan, 1, 6, s(20));
        network.cut.insert((2, 4));
        let reached = reach(&mut network, 0);
        assert_eq!(reached.reports.len(), 6, "the call reaches both, and their reports come");
        assert_eq!(hindrances(&network, &reached), [(4, 2, Hindrance::Silent)], "the other way all is well");
        assert!(reached.after >= LOOK_FOR, "{:?}", reached.after);
    }

    #[test]
    fn an_unanswered_call_names_the_silent_member_and_ends() {
        let mut network = Network::grown(Profile::Lan, 1, 6, s(20));
        network.pause(5);
        let reached = reach(&mut network, 0);
        let silent = network.id(5);
        assert!(reached.asked.contains(&silent) && reached.reports.iter().all(|(r, _)| r.by != silent));
        assert_eq!(reached.reports.len(), 5);
        let expected: Vec<_> = (0..5).map(|n| (n, 5, Hindrance::Silent)).collect();
        assert_eq!(hindrances(&network, &reached), expected);
        assert!(reached.after < CALL_FOR + crate::tests::network::ms(10), "{:?}", reached.after);
        // A verdict reached while members listen must not be reported twice.
        network.run(s(2));
        let reached = reach(&mut network, 1);
        assert!(reached.reports.iter().all(|(r, _)| r.unheard.len() == 1), "{reached:?}");
        // Once it is down it is no longer asked, and all members report it as down.
        network.run(s(60));
        let reached = reach(&mut network, 0);
        assert_eq!((reached.asked.len(), reached.reports.len()), (4, 5));
        let expected: Vec<_> = (0..5).map(|n| (n, 5, Hindrance::Down)).collect();
        assert_eq!(hindrances(&network, &reached), expected);
        assert!(reached.after < s(1), "{:?}", reached.after);
    }

    #[test]
    fn a_cut_is_found_also_from_its_ends() {
        for (from, to) in [(0, 4), (4, 0)] {
            let mut network = Network::grown(Profile::Lan, 1, 6, s(20));
            network.cut.insert((from, to));
            let reached = reach(&mut network, 0);
            assert_eq!(reached.reports.len(), 6, "{from} to {to}: others pass the call and the report on");
            assert_eq!(hindrances(&network, &reached), [(to, from, Hindrance::Silent)]);
        }
    }

    #[test]
    fn calls_can_be_repeated() {
        let mut network = Network::grown(Profile::Lan, 1, 5, s(20));
        for request in (0..40).map(RequestId) {
            network.handle(0, crate::Input::Reach { request });
            network.run(crate::tests::network::ms(200));
            let (_, of, reached) = network.reached.pop().expect("an answer within some round trips");
            assert_eq!((of, reached.map(|reached| reached.reports.len())), (request, Some(5)));
        }
    }

    #[test]
    fn lost_datagrams_are_no_hindrance() {
        let mut network = Network::grown(Profile::Lan, 5, 12, s(20));
        network.loss = 0.1;
        network.run(s(10));
        let mut hindered = 0;
        for n in 0..6 {
            let reached = reach(&mut network, n);
            assert_eq!(reached.reports.len(), 12);
            hindered += hindrances(&network, &reached).len();
        }
        assert!(hindered <= 1, "{hindered} of {} pairs", 6 * 12 * 11);
    }

    #[test]
    fn calls_are_bounded_and_forgotten() {
        let mut network = Network::grown(Profile::Lan, 1, 3, s(20));
        network.vanish(2);
        for request in (0..=CALLS_OF_ONE_MAX as u64).map(RequestId) {
            network.handle(0, crate::Input::Reach { request });
        }
        let refused: Vec<_> = network.reached.iter().map(|(_, request, r)| (*request, r.is_none())).collect();
        assert_eq!(refused, [(RequestId(CALLS_OF_ONE_MAX as u64), true)], "there is no room for one more");
        network.run(s(1));
        let heard = |network: &Network, n: usize| network.membership(n).calls.0.len();
        assert_eq!((heard(&network, 0), heard(&network, 1)), (CALLS_OF_ONE_MAX, CALLS_OF_ONE_MAX));
        // Reports of unknown members, and more calls than the limit.
        let by = network.id(1);
        let report = Report { by, heard: 0, unheard: Vec::new(), more: 0 };
        let answer = Answer { caller: by, number: 1, report };
        network.handle(0, crate::Input::Message { from: by, message: Message::Answer(answer) });
        let callers = [chinwag_base::Keypair::from_secret([9; 32]).id(), network.id(2)];
        for (number, caller) in (0..100).flat_map(|n| callers.map(|caller| (n, caller))) {
            let message = Message::Call(Call { caller, number });
            network.handle(0, crate::Input::Message { from: by, message });
        }
        assert_eq!(
            heard(&network, 0),
            2 * CALLS_OF_ONE_MAX,
            "two of ours, two of one member, none of a stranger"
        );
        network.run(s(10));
        assert_eq!((heard(&network, 0), heard(&network, 1)), (0, 0));
        assert!(network.membership(0).agenda.get(&Task::Calls).is_none());
    }
}
