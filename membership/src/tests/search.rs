//! A member that is about to decide alone first dials the others.

use crate::tests::network::{Network, World, ms, s};
use crate::{DialFailure, Input, Profile};
use chinwag_base::MemberState;
use std::time::Duration;

/// Node 0 has been cut off from the two others for so long that its dials are far apart.
fn cut_off(seed: u64) -> Network {
    let mut network = Network::converged(Profile::Lan, seed, 3, s(10));
    network.partition(&[0], &[1, 2]);
    network.run(s(100) + ms(seed * 7_300));
    network
}

/// Lets node 0 search, and returns how long that takes.
fn search(network: &mut Network) -> Duration {
    network.handle(0, Input::Search);
    network.wait_for(ms(3_100), |network| !network.membership(0).is_searching())
}

fn add_relay(network: &mut Network) {
    network.handle(0, Input::Relays(vec!["192.0.2.1:7172".parse().unwrap()]));
    network.run(ms(1));
}

#[test]
fn a_search_finds_the_members_after_a_dropout_whatever_their_back_off() {
    for seed in 0..10 {
        let mut network = cut_off(seed);
        // This network never repeats the packets of a running dial.
        network.wait_for(s(60), |n| [1, 2].iter().all(|peer| !n.membership(0).is_dialling(&n.id(*peer))));
        network.restore_link(0);
        assert!(search(&mut network) < ms(500));
        assert_eq!([1, 2].map(|peer| network.state(0, peer)), [Some(MemberState::Alive); 2]);
    }
}

#[test]
fn a_failed_search_counts_for_ten_seconds_unless_the_machine_sleeps_or_moves() {
    let mut network = cut_off(1);
    assert!(search(&mut network) >= s(3));
    network.run(ms(9_500));
    let dials = network.dialled.len();
    assert_eq!(search(&mut network), Duration::ZERO);
    assert_eq!(network.dialled.len(), dials);
    network.run(ms(600));
    assert!(search(&mut network) >= s(3));

    for change in [Input::InterfacesChanged, Input::NetworkChanged, Input::Suspended { lasted: s(2) }] {
        network.handle(0, change);
        assert!(search(&mut network) >= s(3));
        assert_eq!(search(&mut network), Duration::ZERO);
    }
}

#[test]
fn refusals_end_a_search_at_once_unless_a_relay_may_still_reach_the_members() {
    for has_relay in [false, true] {
        let mut network = Network::converged(Profile::Lan, 1, 2, s(10));
        network.kill(1);
        network.run(s(20));
        if has_relay {
            add_relay(&mut network);
        }
        let took = search(&mut network);
        assert!(if has_relay { took >= s(3) } else { took < ms(200) }, "{took:?}");
    }
}

#[test]
fn the_timeout_of_an_older_dial_is_no_answer() {
    let mut network = cut_off(1);
    network.handle(0, Input::Search);
    network.restore_link(0);
    for peer in [1, 2] {
        network.handle(0, Input::DialFailed { peer: network.id(peer), why: DialFailure::TimedOut });
    }
    assert!(search(&mut network) < ms(500));
    assert_eq!(network.state(0, 1), Some(MemberState::Alive));
}

#[test]
fn after_a_sleep_a_member_stays_connecting_until_a_dial_fails_conclusively() {
    for (why, has_relay, is_connecting) in [
        (DialFailure::TimedOut, false, true),
        (DialFailure::Refused, true, true),
        (DialFailure::Refused, false, false),
    ] {
        let mut network = cut_off(1);
        if has_relay {
            add_relay(&mut network);
        }
        network.handle(0, Input::Suspended { lasted: s(60) });
        network.handle(0, Input::DialFailed { peer: network.id(1), why });
        assert_eq!(network.state(0, 1) == Some(MemberState::Connecting), is_connecting);
        network.run(ms(3_001));
        assert_eq!(network.state(0, 1), Some(MemberState::Down));
    }
}
