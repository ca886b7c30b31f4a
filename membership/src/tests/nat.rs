//! Members behind NATs: hole punching, relays, and failure detection through relays.

use crate::tests::network::{Nat, Network, World, identity, ms, s};
use crate::{DisconnectCause, Event, HolePunch, Input, Message, Output, Profile, Route};
use chinwag_base::Core;
use chinwag_base::MemberState;

/// Creates a network for `open` members with public addresses and `hidden` members behind NATs, with a round
/// trip of 60 ms. No node is started yet.
fn network_with_nats(seed: u64, open: usize, hidden: usize, nat: Nat) -> Network {
    let mut network = Network::new(Profile::Lan, seed);
    network.latency_us = 28_000..32_000;
    network.nats = (open..open + hidden).map(|n| (n, nat)).collect();
    network
}

fn route(network: &Network, n: usize, to: usize) -> Option<Route> {
    network.membership(n).route(&network.id(to))
}

fn hole_punches(network: &Network) -> usize {
    network.events.iter().filter(|(.., event)| matches!(event, Event::HolePunchRequested { .. })).count()
}

/// The outputs of node `n` for one hole-punch request.
fn request_hole_punch(network: &mut Network, n: usize, sender: usize, from: usize, to: usize) -> Vec<Output> {
    let message = Message::HolePunch(HolePunch { from: network.id(from), to: network.id(to) });
    let now = network.now();
    let from = network.id(sender);
    let membership = network.membership_mut(n);
    membership.handle(now, Input::Message { from, message });
    std::iter::from_fn(|| membership.poll_output()).collect()
}

#[test]
fn members_behind_nats_connect_by_hole_punching_or_else_by_relay_within_two_seconds() {
    for seed in 0..10 {
        let easy = network_with_nats(seed, 1, 2, Nat::Easy).grow(3, s(2));
        assert_eq!(route(&easy, 1, 2), Some(Route::Internet));
        let hard = network_with_nats(seed, 1, 2, Nat::Hard).grow(3, s(2));
        assert_eq!(route(&hard, 1, 2), Some(Route::Relay(hard.id(0))));
    }
}

#[test]
fn hole_punching_makes_a_relayed_connection_direct_within_a_second() {
    let mut network = network_with_nats(1, 1, 2, Nat::Hard).grow(3, s(300));
    assert_eq!(hole_punches(&network), 2 * 4, "after 0, 5, 35 and 155 seconds");
    network.nats = [(1, Nat::Easy), (2, Nat::Easy)].into();
    // Only node 1 sends a hole-punch request now.
    network.handle(1, Input::NetworkChanged);
    network.wait_for(s(1), |network| route(network, 1, 2) == Some(Route::Internet));
}

#[test]
#[ignore = "slow"]
fn a_relay_failure_causes_no_accusation_of_the_members_behind_it() {
    for seed in 0..40 {
        let mut network = network_with_nats(seed, 2, 5, Nat::Hard).grow(7, s(20) + ms(seed * 97));
        let failed = usize::from(route(&network, 2, 3) == Some(Route::Relay(network.id(1))));
        network.unplug(failed);
        let other = Some(Route::Relay(network.id(1 - failed)));
        network.wait_for(s(5), |network| (2..7).all(|a| (2..a).all(|b| route(network, a, b) == other)));
        network.wait_for(s(10), Network::is_complete);
        network.run(s(40));
        for n in network.running() {
            assert_eq!(network.accusations(n), [], "seed {seed}");
            assert_eq!(network.state(n, failed), Some(MemberState::Down));
        }
    }
}

#[test]
fn a_member_behind_a_relay_is_declared_down_also_if_the_relay_fails_with_it() {
    for seed in 0..10 {
        for (failed, within) in [(&[6][..], s(10)), (&[6, 0], s(20))] {
            let mut network = network_with_nats(seed, 2, 5, Nat::Hard).grow(7, s(20));
            failed.iter().for_each(|n| network.unplug(*n));
            network
                .wait_for(within, |network| (1..6).all(|n| network.state(n, 6) == Some(MemberState::Down)));
        }
    }
}

#[test]
#[ignore = "slow"]
fn members_of_a_partial_mesh_find_a_common_relay() {
    let mut network = network_with_nats(1, 4, 56, Nat::Hard);
    network.config.mesh_max = 16;
    let mut network = network.grow(60, s(120));
    for n in 4..32 {
        network.handle(n, Input::ConnectionNeeded { peer: network.id(n + 28) });
        network.wait_for(s(3), |network| route(network, n, n + 28).is_some());
    }
}

#[test]
fn hole_punch_requests_are_forwarded_once_and_rate_limited() {
    let mut network = network_with_nats(1, 1, 12, Nat::Hard).grow(13, s(100));
    assert!(matches!(request_hole_punch(&mut network, 0, 1, 1, 2)[..], [Output::Send { .. }]));
    assert_eq!(request_hole_punch(&mut network, 0, 3, 1, 2), []);
    let mut dials = |from| request_hole_punch(&mut network, 1, 0, from, 1).len();
    assert_eq!([dials(2), dials(2), dials(0)], [1, 0, 0], "once for a peer, and not for a direct one");
    assert_eq!((3..13).map(dials).sum::<usize>(), 7);
}

#[test]
fn on_a_lan_without_cuts_no_member_punches_holes_or_relays() {
    let mut network = Network::on_loopback(1, 5, s(10));
    network.kill(2);
    network.run(s(20));
    network.restart(2, 2);
    network.run(s(60));
    assert_eq!((hole_punches(&network), route(&network, 2, 1)), (0, Some(Route::Local)));
}

#[test]
fn a_cut_path_on_a_lan_is_relayed_until_it_returns() {
    for cut in [&[(1, 2)][..], &[(1, 2), (2, 1)]] {
        let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
        for restarts in [false, true, false] {
            network.cut.extend(cut);
            if restarts {
                network.kill(2);
                network.restart(2, 2);
            }
            let has_route =
                |network: &Network, wanted| [route(network, 1, 2), route(network, 2, 1)] == [Some(wanted); 2];
            network.wait_for(s(10), |network| has_route(network, Route::Relay(network.id(0))));
            network.run(s(900));
            network.cut.clear();
            network.wait_for(s(31), |network| has_route(network, Route::Local));
        }
        assert_eq!(network.accusations(1), []);
    }
}

#[test]
fn a_metered_member_relays_only_once_no_other_can() {
    for seed in 0..5 {
        let mut network = Network::converged(Profile::Lan, seed, 4, s(10));
        network.handle(0, Input::Tags([(chinwag_base::tag::METERED.into(), "on".into())].into()));
        network.partition(&[1], &[2]);
        network.run(s(15));
        assert_eq!(route(&network, 1, 2), Some(Route::Relay(network.id(3))));
        network.unplug(3);
        network.wait_for(s(15), |network| route(network, 1, 2) == Some(Route::Relay(network.id(0))));
    }
}

#[test]
fn members_behind_nats_keep_using_the_only_public_relay_while_it_stalls() {
    for seed in 0..10 {
        let mut network = network_with_nats(seed, 1, 3, Nat::Easy);
        network.nats.insert(3, Nat::Hard);
        let mut network = network.grow(4, s(20));
        network.pause(0);
        network.run(s(4));
        assert_eq!(route(&network, 1, 3), Some(Route::Relay(network.id(0))), "the relay may only be stalled");
        network.unplug(0);
        for n in [1, 2] {
            network.perform(n, Output::Close { peer: network.id(3) });
        }
        network.run(s(60));
        let by_silence = |event: &Event| {
            matches!(event, Event::Suspect { unverified: true, .. } | Event::Down { unverified: true, .. })
        };
        assert!(network.accusations(3).iter().all(|(.., event)| by_silence(event)), "seed {seed}");
    }
}

#[test]
fn a_peer_behind_the_same_nat_is_not_dialled_at_its_public_address() {
    let mut network = Network::converged(Profile::Lan, 1, 2, s(5));
    for n in [0, 1] {
        let seen = format!("/ip4/203.0.113.21/udp/{}/quic-v1", 7171 + n).parse().unwrap();
        network.handle(n, Input::Addresses([vec![seen], identity(n, 1).addresses].concat()));
    }
    network.run(s(5));
    let now = network.now();
    let peer = network.id(1);
    let membership = network.membership_mut(0);
    membership.handle(now, Input::Disconnected { peer, reason: DisconnectCause::Reset });
    assert_eq!(membership.poll_output(), Some(Output::Dial { peer, addresses: identity(1, 1).addresses }));
}
