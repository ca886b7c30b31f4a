//! Reach queries: all members answer, cuts and silent members are reported, and the state is bounded.

use crate::connect::reach::{LISTEN_TIMEOUT, QUERY_TIMEOUT};
use crate::tests::network::{Network, World, ms, s};
use crate::{Input, Message, Profile, ReachQuery, ReachReply, ReachReport, ReachResult, UnreachableReason};
use chinwag_base::limits::CALLS_OF_ONE_MAX;
use chinwag_base::{NodeId, RequestId};

/// The result of a call by `n`.
fn reach(network: &mut Network, n: usize) -> ReachResult {
    network.handle(n, Input::Reach { request: RequestId(7) });
    network.run(s(5));
    let at = network.reached.iter().position(|(of, request, _)| (*of, request.0) == (n, 7));
    let (_, _, reached) = network.reached.remove(at.expect("a call is answered"));
    reached.expect("there is room for one")
}

/// The reported hindrances as (reporter, member, cause), by node number.
fn hindrances(network: &Network, reached: &ReachResult) -> Vec<(usize, usize, UnreachableReason)> {
    let number = |id: &NodeId| (0..network.nodes.len()).find(|n| network.id(*n) == *id).unwrap();
    let of = |report: &ReachReport| {
        let by = number(&report.by);
        report.unreachable.iter().map(|u| (by, number(&u.id), u.why)).collect::<Vec<_>>()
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
        assert!(reached.after < ms(400), "{:?}", reached.after);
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
    assert_eq!(
        hindrances(&network, &reached),
        [(4, 2, UnreachableReason::Silent)],
        "the other way all is well"
    );
    assert!(reached.after >= LISTEN_TIMEOUT, "{:?}", reached.after);
}

#[test]
fn an_unanswered_call_names_the_silent_member_and_ends() {
    let mut network = Network::grown(Profile::Lan, 1, 6, s(20));
    network.pause(5);
    let reached = reach(&mut network, 0);
    let silent = network.id(5);
    assert!(reached.asked.contains(&silent) && reached.reports.iter().all(|(r, _)| r.by != silent));
    assert_eq!(reached.reports.len(), 5);
    let expected: Vec<_> = (0..5).map(|n| (n, 5, UnreachableReason::Silent)).collect();
    assert_eq!(hindrances(&network, &reached), expected);
    assert!(reached.after < QUERY_TIMEOUT + ms(10), "{:?}", reached.after);
    // A verdict reached while members listen must not be reported twice.
    network.run(s(2));
    let reached = reach(&mut network, 1);
    assert!(reached.reports.iter().all(|(r, _)| r.unreachable.len() == 1), "{reached:?}");
    // Once it is down it is no longer asked, and all members report it as down.
    network.run(s(60));
    let reached = reach(&mut network, 0);
    assert_eq!((reached.asked.len(), reached.reports.len()), (4, 5));
    let expected: Vec<_> = (0..5).map(|n| (n, 5, UnreachableReason::Down)).collect();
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
        assert_eq!(hindrances(&network, &reached), [(to, from, UnreachableReason::Silent)]);
    }
}

#[test]
fn calls_can_be_repeated() {
    let mut network = Network::grown(Profile::Lan, 1, 5, s(20));
    for request in (0..40).map(RequestId) {
        network.handle(0, Input::Reach { request });
        network.run(ms(200));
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
        network.handle(0, Input::Reach { request });
    }
    let refused: Vec<_> = network.reached.iter().map(|(_, request, r)| (*request, r.is_none())).collect();
    assert_eq!(refused, [(RequestId(CALLS_OF_ONE_MAX as u64), true)], "there is no room for one more");
    network.run(s(1));
    let heard = |network: &Network, n: usize| network.membership(n).reach_queries().0;
    assert_eq!((heard(&network, 0), heard(&network, 1)), (CALLS_OF_ONE_MAX, CALLS_OF_ONE_MAX));
    // Reports of unknown members, and more calls than the limit.
    let by = network.id(1);
    let report = ReachReport { by, heard: 0, unreachable: Vec::new(), more: 0 };
    let answer = ReachReply { origin: by, number: 1, report };
    network.handle(0, Input::Message { from: by, message: Message::ReachReply(answer) });
    let callers = [chinwag_base::Keypair::from_secret([9; 32]).id(), network.id(2)];
    for (number, origin) in (0..100).flat_map(|n| callers.map(|origin| (n, origin))) {
        let message = Message::ReachQuery(ReachQuery { origin, number });
        network.handle(0, Input::Message { from: by, message });
    }
    assert_eq!(
        heard(&network, 0),
        2 * CALLS_OF_ONE_MAX,
        "two of ours, two of one member, none of a stranger"
    );
    network.run(s(10));
    assert_eq!((heard(&network, 0), heard(&network, 1)), (0, 0));
    assert!(!network.membership(0).reach_queries().1, "the timer is cancelled");
}
