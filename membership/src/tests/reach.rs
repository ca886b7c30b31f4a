//! Reach queries: all members answer, cuts and silent members are reported, and the state is bounded.

use crate::connect::reach::{LISTEN_TIMEOUT, QUERY_TIMEOUT};
use crate::tests::network::{Network, World, ms, s};
use crate::{Input, Message, Profile, ReachQuery, ReachReply, ReachReport, ReachResult, UnreachableReason};
use chinwag_base::limits::REACH_QUERIES_PER_PEER_MAX;
use chinwag_base::{NodeId, RequestId};

/// Runs a reach query from node `n`, and returns its result.
fn reach(network: &mut Network, n: usize) -> ReachResult {
    network.handle(n, Input::Reach { request: RequestId(7) });
    network.run(s(5));
    let at = network.reach_results.iter().position(|(of, request, _)| (*of, request.0) == (n, 7));
    let (_, _, result) = network.reach_results.remove(at.expect("the query is answered"));
    result.expect("the limit is not reached")
}

/// The reported unreachable members as (reporter, member, cause), by node number.
fn unreachable_pairs(network: &Network, result: &ReachResult) -> Vec<(usize, usize, UnreachableReason)> {
    let number = |id: &NodeId| (0..network.nodes.len()).find(|n| network.id(*n) == *id).unwrap();
    let of = |report: &ReachReport| {
        let by = number(&report.by);
        report.unreachable.iter().map(|u| (by, number(&u.id), u.why)).collect::<Vec<_>>()
    };
    let mut all: Vec<_> = result.reports.iter().flat_map(|(report, _)| of(report)).collect();
    all.sort_unstable();
    all
}

#[test]
fn all_members_answer_a_reach_query_within_a_few_round_trips() {
    for n in [1, 2, 5, 40] {
        let mut network = Network::converged(Profile::Lan, 1, n, s(20));
        let result = reach(&mut network, n / 2);
        assert_eq!((result.asked.len(), result.reports.len()), (n - 1, n));
        assert_eq!(unreachable_pairs(&network, &result), []);
        assert!(result.reports.iter().all(|(report, _)| report.heard as usize == n - 1), "{result:?}");
        assert!(result.after < ms(400), "{:?}", result.after);
    }
}

#[test]
fn a_reach_query_is_forwarded_in_a_partial_mesh() {
    let mut network = Network::new(Profile::Lan, 1);
    network.config.mesh_max = 16;
    let mut network = network.grow(60, s(60));
    let connected = network.membership(3).connected().count();
    assert!(connected < 40, "{connected}");
    let before = network.frames;
    let result = reach(&mut network, 3);
    assert_eq!((result.asked.len(), result.reports.len()), (59, 60));
    assert_eq!(unreachable_pairs(&network, &result), []);
    assert!(result.after < s(1), "{:?}", result.after);
    // Upper bound: a query and a ping with its ack on each connection, from both ends, the reports, and five
    // seconds of other traffic.
    let frames = network.frames - before;
    assert!(frames < 60 * 40 * 6, "{frames}");
}

#[test]
fn a_reach_query_reports_a_cut_link_between_two_members() {
    let mut network = Network::converged(Profile::Lan, 1, 6, s(20));
    network.cut.insert((2, 4));
    let result = reach(&mut network, 0);
    assert_eq!(result.reports.len(), 6, "the query reaches both, and their reports return");
    assert_eq!(
        unreachable_pairs(&network, &result),
        [(4, 2, UnreachableReason::Silent)],
        "the other direction works"
    );
    assert!(result.after >= LISTEN_TIMEOUT, "{:?}", result.after);
}

#[test]
fn a_reach_query_names_a_silent_member_and_times_out() {
    let mut network = Network::converged(Profile::Lan, 1, 6, s(20));
    network.pause(5);
    let result = reach(&mut network, 0);
    let silent = network.id(5);
    assert!(result.asked.contains(&silent) && result.reports.iter().all(|(r, _)| r.by != silent));
    assert_eq!(result.reports.len(), 5);
    let expected: Vec<_> = (0..5).map(|n| (n, 5, UnreachableReason::Silent)).collect();
    assert_eq!(unreachable_pairs(&network, &result), expected);
    assert!(result.after < QUERY_TIMEOUT + ms(10), "{:?}", result.after);
    // A member that is declared down during the query must be listed only once in each report.
    network.run(s(2));
    let result = reach(&mut network, 1);
    assert!(result.reports.iter().all(|(r, _)| r.unreachable.len() == 1), "{result:?}");
    // Once node 5 is down, it is no longer asked, and all members report it as down.
    network.run(s(60));
    let result = reach(&mut network, 0);
    assert_eq!((result.asked.len(), result.reports.len()), (4, 5));
    let expected: Vec<_> = (0..5).map(|n| (n, 5, UnreachableReason::Down)).collect();
    assert_eq!(unreachable_pairs(&network, &result), expected);
    assert!(result.after < s(1), "{:?}", result.after);
}

#[test]
fn a_reach_query_from_either_end_of_a_cut_link_reports_the_cut() {
    for (from, to) in [(0, 4), (4, 0)] {
        let mut network = Network::converged(Profile::Lan, 1, 6, s(20));
        network.cut.insert((from, to));
        let result = reach(&mut network, 0);
        assert_eq!(result.reports.len(), 6, "{from} to {to}: others forward the query and the report");
        assert_eq!(unreachable_pairs(&network, &result), [(to, from, UnreachableReason::Silent)]);
    }
}

#[test]
fn frames_that_were_under_way_at_a_cut_do_not_hide_it() {
    for asker in [0, 2, 4] {
        let mut network = Network::converged(Profile::Lan, 1, 6, s(20));
        network.latency_us = 20_000..20_001;
        // At the cut, an ack and a ping of node 2 are on their way to node 4, and they are slow.
        network.handle(4, Input::Measure { peer: network.id(2) });
        network.run(ms(10));
        network.latency_us = 200_000..200_001;
        network.run(ms(15));
        network.handle(2, Input::Measure { peer: network.id(4) });
        network.latency_us = 20_000..20_001;
        network.cut.insert((2, 4));
        let result = reach(&mut network, asker);
        assert_eq!(unreachable_pairs(&network, &result), [(4, 2, UnreachableReason::Silent)], "node {asker}");
    }
}

#[test]
fn a_peer_whose_bytes_arrive_is_heard_although_its_acks_do_not() {
    let mut network = Network::converged(Profile::Lan, 1, 2, s(20));
    network.cut.insert((1, 0));
    network.handle(0, Input::Reach { request: RequestId(7) });
    for _ in 0..20 {
        network.run(ms(250));
        network.handle(0, Input::FrameReceived { peer: network.id(1) });
    }
    let (_, _, result) = network.reach_results.pop().unwrap();
    assert_eq!(unreachable_pairs(&network, &result.unwrap()), []);
}

#[test]
fn repeated_reach_queries_all_succeed() {
    let mut network = Network::converged(Profile::Lan, 1, 5, s(20));
    for request in (0..40).map(RequestId) {
        network.handle(0, Input::Reach { request });
        network.run(ms(200));
        let (_, of, result) = network.reach_results.pop().expect("an answer within some round trips");
        assert_eq!((of, result.map(|result| result.reports.len())), (request, Some(5)));
    }
}

#[test]
fn packet_loss_is_not_reported_as_unreachability() {
    let mut network = Network::converged(Profile::Lan, 5, 12, s(20));
    network.loss = 0.1;
    network.run(s(10));
    let mut unreachable = 0;
    for n in 0..6 {
        let result = reach(&mut network, n);
        assert_eq!(result.reports.len(), 12);
        unreachable += unreachable_pairs(&network, &result).len();
    }
    assert!(unreachable <= 1, "{unreachable} of {} pairs", 6 * 12 * 11);
}

#[test]
fn tracked_reach_queries_are_bounded_and_expire() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(20));
    network.unplug(2);
    for request in (0..=REACH_QUERIES_PER_PEER_MAX as u64).map(RequestId) {
        network.handle(0, Input::Reach { request });
    }
    let refused: Vec<_> =
        network.reach_results.iter().map(|(_, request, r)| (*request, r.is_none())).collect();
    assert_eq!(refused, [(RequestId(REACH_QUERIES_PER_PEER_MAX as u64), true)], "the limit is reached");

    network.run(s(1));
    let tracked = |network: &Network, n: usize| network.membership(n).reach_queries().0;
    assert_eq!(
        (tracked(&network, 0), tracked(&network, 1)),
        (REACH_QUERIES_PER_PEER_MAX, REACH_QUERIES_PER_PEER_MAX)
    );

    // Reports of unknown members, and more queries than the limit.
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
        tracked(&network, 0),
        2 * REACH_QUERIES_PER_PEER_MAX,
        "two of ours, two of one member, none of a non-member"
    );

    network.run(s(10));
    assert_eq!((tracked(&network, 0), tracked(&network, 1)), (0, 0));
    assert!(!network.membership(0).reach_queries().1, "the timer is cancelled");
}
