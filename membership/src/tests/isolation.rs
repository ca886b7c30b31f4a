//! A machine that is cut off reports isolation, and a machine whose peers have crashed does not.

use crate::tests::network::{Nat, Network, World, ms, s};
use crate::{DialFailure, DisconnectCause, Input, Isolation, Profile};
use chinwag_base::MemberState;

impl Network {
    fn isolation(&self, n: usize) -> Option<Isolation> {
        self.membership(n).isolation(self.now())
    }
}

fn converged_network(count: usize) -> Network {
    Network::converged(Profile::Lan, 1, count, s(10))
}

#[test]
fn only_the_machine_whose_link_is_down_reports_isolation() {
    for count in [3, 4, 8] {
        let mut network = converged_network(count);
        assert!((0..count).all(|n| network.isolation(n).is_none()));
        let others: Vec<usize> = (1..count).collect();
        network.partition(&[0], &others);
        let took = network.wait_for(s(10), |n| n.isolation(0).is_some());
        assert!(
            took > s(6),
            "{count} nodes: isolation was reported before a death could have been detected, after {took:?}"
        );
        // Long after all peers count as down by silence, the isolation is still reported.
        for _ in 0..60 {
            let result = network.isolation(0).unwrap();
            assert!(result.missed == count - 1, "{result:?}");
            assert!(others.iter().all(|&n| network.isolation(n).is_none()));
            network.run(s(2));
        }
        network.cut.clear();
        network.wait_for(s(90), |n| n.isolation(0).is_none());
    }
}

#[test]
fn a_single_silent_peer_is_named() {
    let mut network = converged_network(2);
    network.unplug(1);
    network.run(s(12));
    let result = network.isolation(0).unwrap();
    assert!(result.first == network.id(1) && result.silent > s(8), "{result:?}");
}

#[test]
fn peers_whose_processes_ended_or_left_do_not_make_a_machine_offline() {
    let mut killed = converged_network(4);
    (1..4).for_each(|n| killed.kill(n));
    let mut left = converged_network(4);
    (1..4).for_each(|n| left.handle(n, Input::Stop));
    for network in [&mut killed, &mut left] {
        for _ in 0..100 {
            network.run(ms(200));
            assert_eq!(network.isolation(0), None);
        }
    }
}

#[test]
fn a_machine_that_slept_is_not_offline_when_it_wakes() {
    let mut network = converged_network(4);
    network.pause(0);
    network.run(s(3_600));
    network.resume(0);
    assert_eq!(network.isolation(0), None);
    for _ in 0..50 {
        network.run(ms(200));
        assert_eq!(network.isolation(0), None, "it reconnects at once");
    }
}

fn last_failure(network: &Network, n: usize, of: usize) -> DialFailure {
    network.membership(n).last_failed_dial(&network.id(of)).expect("a dial has failed").1.clone()
}

#[test]
fn refusals_in_a_network_in_which_no_member_has_answered_prove_no_crash() {
    let arrivals: [fn(&mut Network); 4] = [
        |network| network.handle(0, Input::NetworkChanged),
        |network| {
            let peer = network.id(1);
            network.handle(0, Input::Disconnected { peer, reason: DisconnectCause::Moved });
        },
        |network| network.handle(0, Input::Suspended { lasted: s(600) }),
        |network| {
            network.kill(0);
            network.restart(0, 0);
        },
    ];
    for arrive in arrivals {
        let mut network = converged_network(3);
        network.partition(&[0], &[1, 2]);
        network.behind_portal.insert(0);
        network.run(ms(100));
        arrive(&mut network);
        network.run(s(25));
        assert_eq!(
            [1, 2].map(|of| last_failure(&network, 0, of)),
            [DialFailure::Rejected, DialFailure::Rejected]
        );
        assert!(network.isolation(0).is_some_and(|it| it.is_rejected && it.missed == 2));

        // The guest logs in. Now a refusal proves a crash again.
        network.cut.clear();
        network.wait_for(s(60), Network::is_complete);
        network.run(s(2));
        network.kill(2);
        network.run(s(2));
        assert_eq!(last_failure(&network, 0, 2), DialFailure::Refused);
    }
}

#[test]
fn a_second_laptop_behind_the_same_portal_proves_nothing_about_a_server() {
    let mut network = Network::new(Profile::Lan, 1);
    network.nats = [(1, Nat::Easy), (2, Nat::Easy)].into();
    let mut network = network.grow(3, s(10));
    network.partition(&[0], &[1, 2]);
    network.behind_portal.extend([1, 2]);
    network.run(ms(100));
    for (n, other) in [(1, 2), (2, 1)] {
        network.handle(n, Input::NetworkChanged);
        network.handle(n, Input::Route { peer: network.id(other), route: crate::Route::Local });
    }
    network.run(s(25));
    assert_eq!(last_failure(&network, 1, 0), DialFailure::Rejected);
}

#[test]
fn the_rejected_dials_of_an_investigation_do_not_use_up_the_backoff() {
    for seed in 0..10 {
        let mut network = Network::converged(Profile::Lan, seed, 2, s(10));
        network.partition(&[0], &[1]);
        network.behind_portal.insert(0);
        let peer = network.id(1);
        network.handle(0, Input::Disconnected { peer, reason: DisconnectCause::Local });
        network.handle(0, Input::NetworkChanged);
        network.wait_for(s(5), |network| network.belief(0, 1).unwrap().phi > 1.0);

        // The portal stops answering, so a dial is running at the verdict.
        network.run(s(3));
        network.behind_portal.clear();
        network.wait_for(s(5), |network| network.state(0, 1) == Some(MemberState::Down));
        assert!(network.membership(0).is_dialling(&peer));
        network.dialled.clear();
        network.wait_for(s(8), |network| !network.dialled.is_empty());
    }
}

#[test]
fn two_laptops_in_a_hotel_prove_nothing_about_the_server_at_home() {
    let mut network = converged_network(3);
    network.partition(&[0], &[1, 2]);
    network.behind_portal.extend([1, 2]);
    network.run(ms(100));
    for n in [1, 2] {
        network.handle(n, Input::Addresses(vec![format!("/ip4/192.168.9.{n}/tcp/7171").parse().unwrap()]));
        network.handle(n, Input::NetworkChanged);
    }
    network.run(s(25));
    assert_eq!(last_failure(&network, 1, 0), DialFailure::Rejected);
}
