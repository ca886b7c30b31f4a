//! Members that leave permanently.

use crate::tests::network::{Network, World, as_admin, identity, keypair, ms, root, s};
use crate::*;
use chinwag_base::{AccessChange, Grant, MemberState, Removal, Role, WallTime};
use std::sync::Arc;

const NOW: WallTime = WallTime::from_unix_ms(1_800_000_000_000);

fn leave(network: &mut Network, n: usize) {
    network.handle(n, Input::Leaving(true));
    let leave = network.membership(n).sign_leave(NOW);
    network.handle(n, Input::Leave(leave));
}

fn has_left(network: &Network, n: usize) -> bool {
    network.membership(n).eviction().is_some_and(Removal::is_leave)
}

#[test]
fn a_leave_also_reaches_a_member_that_was_offline() {
    let mut network = Network::converged(Profile::Lan, 1, 4, s(5));
    network.kill(3);
    leave(&mut network, 2);
    network.wait_for(s(1), |network| has_left(network, 2));
    network.kill(2);
    network.restart(3, 3);
    network.run(s(30));
    assert_eq!([0, 1, 3].map(|n| network.state(n, 2)), [None; 3]);
    let is_left = |(.., event): &&(_, _, Event)| matches!(event, Event::Left { .. });
    assert_eq!(network.events.iter().filter(is_left).count(), 4, "once on each node");

    network.restart(2, 2);
    network.run(s(30));
    assert_eq!([0, 1, 3].map(|n| network.state(n, 2)), [None; 3], "its key doesn't admit it any more");
}

#[test]
fn a_leave_without_peers_ends_the_back_off_of_dials() {
    let mut network = Network::converged(Profile::Lan, 1, 2, s(5));
    network.kill(0);
    network.run(s(600));
    // Like a member that has stored the leave, it doesn't dial.
    network.nodes[0].stored = Arc::default();
    network.restart(0, 0);
    network.run(s(1));
    assert_eq!(network.membership(1).connected().count(), 0);
    leave(&mut network, 1);
    network.wait_for(s(1), |network| network.membership(1).connected().count() == 1);
}

#[test]
fn a_leave_is_not_confirmed_until_a_peer_has_stored_it() {
    let mut network = Network::converged(Profile::Lan, 2, 2, s(5));
    network.nodes[0].is_disk_full = true;
    leave(&mut network, 1);
    network.run(s(30));
    assert!(!has_left(&network, 1) && network.is_complete());
}

#[test]
fn the_second_member_to_start_leaving_learns_that_the_first_is_leaving() {
    for delay in [0, 10, 40, 200] {
        let mut network = Network::converged(Profile::Lan, delay, 3, s(5));
        network.handle(0, Input::Leaving(true));
        network.run(ms(delay));
        network.handle(1, Input::Leaving(true));
        network.run(s(1));
        let answer = |n: usize, of: usize| network.membership(n).is_leaving_too(&network.id(of));
        assert_eq!([answer(1, 0), answer(0, 2), answer(1, 2)], [Some(true), Some(false), Some(false)]);
    }
}

#[test]
fn the_invitees_of_an_admin_that_left_stay_until_its_key_is_evicted() {
    let mut network = Network::new(Profile::Lan, 3);
    network.admins.insert(0);
    let mut network = network.grow(2, s(5));
    let admin = as_admin(identity(0, 1));
    let grant = Grant::by_admin(&admin.keypair, &admin.grant, keypair(2).id(), Role::Member).unwrap();
    network.add_as(Identity { grant, ..identity(2, 1) });
    network.seed(2, 0);
    network.run(s(5));
    leave(&mut network, 0);
    network.run(s(5));
    assert_eq!([0, 2].map(|n| network.state(1, n)), [None, Some(MemberState::Alive)]);

    let eviction = Removal::by_root(&root(), network.id(0), admin.name, NOW);
    network.handle(1, Input::AccessChanges(vec![Arc::new(AccessChange::Removal(eviction))]));
    assert_eq!(network.state(1, 2), None);
}

#[test]
fn a_member_cannot_sign_the_leave_of_another() {
    let mut network = Network::converged(Profile::Lan, 4, 3, s(5));
    let victim = identity(2, 1);
    let forged = Removal::leave(&keypair(1), victim.grant, victim.name, NOW);
    let message = Message::AccessChanges(vec![Arc::new(AccessChange::Removal(forged))]);
    network.handle(0, Input::Message { from: network.id(1), message });
    assert!(matches!(network.events.last(), Some((_, 0, Event::FrameRefused { .. }))));
    network.run(s(1));
    assert!(network.is_complete());
}
