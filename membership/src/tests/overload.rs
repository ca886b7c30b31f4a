//! Members that wait for a processor most of the time. Failure detection must not add to their load.

use crate::tests::network::{Network, World, identity, keypair, ms, root, s};
use crate::{Event, Identity, Input, Message, Profile};
use chinwag_base::{Grant, Incarnation, MemberState, Role};

const MEMBERS: usize = 30;
const RINGS: usize = 4;

fn partial_mesh(seed: u64) -> Network {
    let mut network = Network::new(Profile::Lan, seed);
    network.config.rings = RINGS;
    network.config.mesh_max = 5;
    network.latency_us = 100..1_000;
    let mut network = network.grow(MEMBERS, s(20));
    network.handshakes = 0;
    network
}

/// Five groups of the running nodes take turns of 100 ms.
fn run_overloaded(network: &mut Network, seconds: usize) {
    let nodes = network.running();
    nodes.iter().for_each(|n| network.pause(*n));
    network.run(ms(100));
    for turn in 0..seconds * 10 {
        let group = || nodes.iter().filter(|n| *n % 5 == turn % 5);
        group().for_each(|n| network.resume(*n));
        network.run(ms(100));
        group().for_each(|n| network.pause(*n));
    }
    network.run(ms(100));
    nodes.iter().for_each(|n| network.resume(*n));
}

/// Each running node stalls for 100 ms every two seconds.
fn run_slightly_overloaded(network: &mut Network, seconds: usize) {
    for _ in 0..seconds / 2 {
        network.running().into_iter().for_each(|n| network.handle(n, Input::Stalled { lasted: ms(100) }));
        network.run(s(2));
    }
}

fn running_member_was_declared_down(network: &Network) -> bool {
    let mut accusations = network.running().into_iter().flat_map(|n| network.accusations(n));
    accusations.any(|(_, _, event)| matches!(event, Event::Down { .. }))
}

fn all_see_down(network: &Network, of: usize) -> bool {
    network.running().into_iter().all(|by| network.state(by, of) == Some(MemberState::Down))
}

#[test]
fn late_acks_cause_no_handshakes_between_overloaded_members() {
    let mut network = partial_mesh(1);
    run_overloaded(&mut network, 20);
    assert_eq!(network.handshakes, 0);
    assert!(!running_member_was_declared_down(&network));
}

#[test]
fn killed_members_cost_only_the_handshakes_that_replace_their_connections() {
    const KILLED: usize = MEMBERS / 5;
    for overloaded_seconds in [0, 10] {
        let mut network = partial_mesh(2);
        (0..KILLED).for_each(|n| network.kill(n));
        if overloaded_seconds > 0 {
            run_overloaded(&mut network, overloaded_seconds);
        }
        network.wait_for(s(10), |network| (0..KILLED).all(|of| all_see_down(network, of)));
        // Each was a subject on every ring, and moves two neighbours on half of the rings.
        assert!(network.handshakes <= (KILLED * RINGS * 2) as u64, "{}", network.handshakes);
        assert!(!running_member_was_declared_down(&network));
    }
}

#[test]
fn overloaded_probers_report_a_refused_dial() {
    let mut network = Network::on_loopback(3, 6, s(10));
    run_overloaded(&mut network, 2);
    network.kill(5);
    run_overloaded(&mut network, 3);
    assert!(all_see_down(&network, 5), "{}", network.describe());
}

#[test]
fn a_vanished_member_is_down_although_all_others_are_slightly_overloaded() {
    let mut network = partial_mesh(4);
    network.unplug(7);
    run_slightly_overloaded(&mut network, 12);
    assert!(all_see_down(&network, 7), "{}", network.describe());
}

#[test]
fn a_cut_path_causes_no_verdict_in_a_slightly_overloaded_mesh() {
    let mut network = partial_mesh(6);
    let is_peer = |n: &usize| network.membership(0).is_connected(&network.id(*n));
    let peers: Vec<usize> = (1..MEMBERS).filter(is_peer).collect();
    for peer in peers {
        network.partition(&[0], &[peer]);
        run_slightly_overloaded(&mut network, 14);
        network.cut.clear();
    }
    assert!(!running_member_was_declared_down(&network));
}

#[test]
fn a_stall_after_a_sleep_does_not_delay_the_verdicts_about_vanished_members() {
    for count in [2, 20] {
        let mut network = Network::converged(Profile::Lan, 7, count, s(10));
        network.pause(0);
        (1..count).for_each(|n| network.unplug(n));
        network.run(s(60));
        network.resume(0);
        network.run(ms(200));
        run_slightly_overloaded(&mut network, 10);
        assert!((1..count).all(|of| all_see_down(&network, of)), "{}", network.describe());
    }
}

#[test]
fn short_stalls_keep_the_backoff_of_dials_and_a_long_one_ends_it() {
    let mut network = Network::on_loopback(5, 2, s(10));
    network.kill(1);
    network.run(s(300));
    network.refusals = 0;
    run_overloaded(&mut network, 10);
    assert!(network.refusals <= 1, "{}", network.refusals);

    network.refusals = 0;
    network.pause(0);
    network.run(s(6));
    network.resume(0);
    network.run(ms(100));
    assert_eq!(network.refusals, 1);
}

/// Adds a node that has joined by an invite of node 0, and so knows that it may lack members.
fn add_newcomer(network: &mut Network, n: usize) {
    let inviter = Grant::by_root(&root(), keypair(0).id(), Role::Admin);
    let grant = Grant::by_admin(&keypair(0), &inviter, keypair(n).id(), Role::Member).unwrap();
    network.add_as(Identity { grant, ..identity(n, 1) });
}

#[test]
fn a_newcomer_gets_the_whole_view_as_soon_as_the_newcomer_that_it_has_met_has_it() {
    let mut network = Network::new(Profile::Lan, 8);
    network.admins.insert(0);
    network.add(0);
    (1..=2).for_each(|n| add_newcomer(&mut network, n));
    network.partition(&[0], &[2]);
    network.seed(2, 1);
    network.run(s(1));
    assert!(!network.membership(2).knows_all_members());

    network.seed(1, 0);
    network.wait_for(s(1), |network| network.membership(2).knows_all_members());
}

/// Lets a crowd join, and stalls node 0 for a second in each of the next `seconds`.
fn crowd_with_a_stalling_member(seconds: usize) -> Network {
    let mut network = Network::on_loopback(9, MEMBERS, ms(900));
    for n in MEMBERS..MEMBERS + seconds {
        network.add(n);
        network.seed(n, 0);
        network.run(s(1));
        network.handle(0, Input::Stalled { lasted: s(1) });
    }
    network
}

#[test]
fn a_member_advertises_only_the_stalls_after_a_crowd_has_joined() {
    let mut network = crowd_with_a_stalling_member(4);
    let incarnation = |network: &Network| network.record(0).version().incarnation;
    assert_eq!(incarnation(&network), Incarnation::new(1));

    for _ in 0..2 {
        network.run(s(20));
        network.handle(0, Input::Stalled { lasted: s(1) });
    }
    assert_eq!(incarnation(&network), Incarnation::new(2));
}

#[test]
fn an_overloaded_inviter_stores_a_joiner_that_waits_for_its_receipt() {
    let mut network = crowd_with_a_stalling_member(6);
    network.handle(0, Input::Message { from: network.id(MEMBERS + 5), message: Message::ReceiptRequest });
    for n in MEMBERS + 6..MEMBERS + 8 {
        network.add(n);
        network.seed(n, 0);
        network.run(s(1));
        network.handle(0, Input::Stalled { lasted: s(1) });
    }
    assert!(network.nodes[0].stored.members.len() >= MEMBERS + 5);
}

#[test]
fn an_overloaded_member_stores_a_crowd_once_it_has_joined() {
    let mut network = crowd_with_a_stalling_member(6);
    assert!(network.nodes[0].stored.members.len() <= MEMBERS + 1);

    network.run(s(3));
    assert_eq!(network.nodes[0].stored.members.len(), MEMBERS + 5);
}
