//! Joins, crashes, stalls, shutdowns and restarts in an overlay of two to five members.

use crate::tests::network::{Network, World, ms, s};
use crate::{Event, Input, Profile};
use chinwag_base::MemberState;

/// Runs `scenario` twenty times: ten with the latency of a network, ten with the latency of loopback.
fn each_network(count: usize, scenario: impl Fn(u64, Network)) {
    for seed in 0..10 {
        scenario(seed, Network::converged(Profile::Lan, seed, count, s(10) + ms(seed * 173)));
        scenario(seed, Network::on_loopback(seed, count, s(10) + ms(seed * 173)));
    }
}

const SIZES: [usize; 3] = [3, 4, 5];

#[test]
fn nodes_join_through_one_seed() {
    for count in [2, 3, 5, 16] {
        for seed in 0..5 {
            let mut network = Network::new(Profile::Lan, seed);
            (0..count).for_each(|n| {
                network.add(n);
            });
            (1..count).for_each(|n| network.seed(n, 0));
            let took = network.wait_for(s(2), Network::is_complete);
            assert!(took <= ms(1_000), "{count} nodes, seed {seed}: {took:?}");
            network.run(s(3));
            let digest = network.membership(0).digest();
            assert!(network.running().iter().all(|n| network.membership(*n).digest() == digest));
            assert!((0..count).all(|n| network.accusations(n).is_empty()));
        }
    }
}

#[test]
fn a_killed_member_is_declared_down_at_once_and_alive_after_its_restart() {
    for count in SIZES {
        each_network(count, |seed, mut network| {
            network.kill(1);
            let others = |n: &Network, state| n.running().iter().all(|&a| n.state(a, 1) >= Some(state));
            let suspected = network.wait_for(s(3), |n| others(n, MemberState::Suspect));
            let down = suspected + network.wait_for(s(3), |n| others(n, MemberState::Down));
            assert!(suspected <= ms(600), "{count} nodes, seed {seed}: suspected after {suspected:?}");
            assert!(down <= ms(1_500), "{count} nodes, seed {seed}: down after {down:?}");
            assert!(network.running().iter().all(|&a| !network.belief(a, 1).unwrap().unverified));
            assert!(network.running().iter().all(|&a| network.accusations(a).is_empty()));
            network.restart(1, 1);
            let back = network.wait_for(s(2), Network::is_complete);
            assert!(back <= ms(1_000), "{count} nodes, seed {seed}: back after {back:?}");
            network.run(s(5));
            assert!((0..count).filter(|n| *n != 1).all(|n| network.accusations(n).is_empty()));
        });
    }
}

#[test]
fn a_suspended_process_is_declared_down_and_refutes_on_resuming() {
    for count in SIZES {
        each_network(count, |seed, mut network| {
            network.pause(1);
            let others = |n: &Network, state| n.running().iter().all(|&a| n.state(a, 1) >= Some(state));
            let suspected = network.wait_for(s(3), |n| others(n, MemberState::Suspect));
            assert!(suspected <= ms(2_000), "{count} nodes, seed {seed}: suspected after {suspected:?}");
            let down = suspected + network.wait_for(s(9), |n| others(n, MemberState::Down));
            assert!(down <= s(8), "{count} nodes, seed {seed}: down after {down:?}");
            network.run(s(20) - down);
            network.resume(1);
            let back = network.wait_for(s(5), Network::is_complete);
            assert!(back <= s(2), "{count} nodes, seed {seed}: alive again after {back:?}");
            network.run(s(20));
            assert!(network.is_complete());
            assert!((0..count).filter(|n| *n != 1).all(|n| network.accusations(n).is_empty()));
            assert!(network.events.iter().any(|(_, n, e)| *n == 1 && matches!(e, Event::SelfStalled { .. })));
            assert!(network.belief(0, 1).unwrap().incarnation.get() > 1);
            assert_eq!(network.belief(0, 1).unwrap().stall_mean, ms(300), "one pause changes nothing");
        });
    }
}

#[test]
fn a_short_stall_causes_no_lasting_suspicion() {
    each_network(4, |_, mut network| {
        network.pause(2);
        network.run(ms(1_500));
        network.resume(2);
        network.run(s(2));
        assert!(network.is_complete(), "{}", network.describe());
        assert!(network.accusations(2).iter().all(|(_, _, e)| matches!(e, Event::Suspect { .. })));
        assert!([0, 1, 3].iter().all(|&n| network.accusations(n).is_empty()));
    });
}

#[test]
fn members_reconnect_from_stored_records_after_all_restart() {
    each_network(4, |_, mut network| {
        (0..4).for_each(|n| network.kill(n));
        network.run(s(1));
        (0..4).for_each(|n| network.restart(n, n));
        let took = network.wait_for(s(3), Network::is_complete);
        assert!(took <= s(2), "{took:?}");
        network.run(s(10));
        assert!(network.is_complete());
    });
}

#[test]
fn a_member_known_only_from_disk_is_down_and_unverified() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(5));
    (0..3).for_each(|n| network.kill(n));
    network.restart(0, 0);
    network.restart(1, 1);
    network.run(s(20));
    let absent = network.belief(0, 2).unwrap();
    assert!(absent.state == MemberState::Down && absent.unverified, "{absent:?}");
    network.restart(2, 2);
    let took = network.wait_for(s(2), Network::is_complete);
    assert!(took <= s(1), "it dials from its stored records: {took:?}");
}

#[test]
fn two_members_detect_a_pause_as_fast_as_more() {
    each_network(2, |seed, mut network| {
        network.pause(1);
        let suspected = network.wait_for(s(2), |n| n.state(0, 1) == Some(MemberState::Suspect));
        let silent = suspected + network.wait_for(s(3), |n| n.belief(0, 1).unwrap().is_silent);
        let heard = network.belief(0, 1).unwrap().heard.unwrap();
        assert!(silent <= ms(3_100) && heard >= s(3), "seed {seed}: {silent:?}, {heard:?}");
        network.wait_for(s(7) - silent, |n| n.state(0, 1) == Some(MemberState::Down));
        let down = network.belief(0, 1).unwrap();
        assert!(down.unverified && down.offline_for > Some(s(5)), "{down:?}");
        network.resume(1);
        network.wait_for(s(2), Network::is_complete);
        assert!(network.accusations(0).is_empty());
    });
}

#[test]
fn a_shutdown_announcement_reaches_all_members() {
    for seed in 0..10 {
        let mut network = Network::converged(Profile::Lan, seed, 5, s(10));
        network.handle(2, Input::Stop);
        let took = network
            .wait_for(s(1), |n| n.running().iter().all(|&a| n.state(a, 2) == Some(MemberState::Stopped)));
        assert!(took < ms(500), "{took:?}");
        network.wait_for(s(1), |n| n.nodes[2].shutdown_at.is_some());
        network.kill(2);
        network.run(s(30));
        assert!(network.accusations(2).is_empty(), "a shutdown is no failure");
        assert!(network.running().iter().all(|&a| network.state(a, 2) == Some(MemberState::Stopped)));
        network.restart(2, 2);
        network.wait_for(s(2), Network::is_complete);
        network.run(s(5));
        assert!((0..5).all(|n| network.accusations(n).is_empty()), "nor is the next start");
    }
}

#[test]
fn a_crash_and_a_later_pause_cause_no_accusation_of_the_third_member() {
    each_network(3, |seed, mut network| {
        network.kill(2);
        network.run(ms(seed * 200));
        network.restart(2, 2);
        network.wait_for(s(2), Network::is_complete);
        network.pause(1);
        network.run(s(3));
        network.resume(1);
        network.run(s(5));
        assert!(network.is_complete(), "{}", network.describe());
        assert!(network.accusations(0).is_empty(), "seed {seed}: {:?}", network.accusations(0));
    });
}

#[test]
fn a_lone_survivor_sees_killed_members_down_at_once() {
    for count in [2, 3] {
        each_network(count, |_, mut network| {
            (1..count).for_each(|n| network.kill(n));
            network.wait_for(ms(1_500), |n| (1..count).all(|of| n.state(0, of) == Some(MemberState::Down)));
            assert!(network.belief(0, 1).unwrap().unverified);
            network.restart(1, 1);
            network.wait_for(s(3), |n| n.state(0, 1) == Some(MemberState::Alive));
        });
    }
}

#[test]
fn the_death_of_most_members_is_detected_by_the_rest() {
    for (count, dead) in [(3, vec![1, 2]), (5, vec![1, 2, 4])] {
        for seed in 0..5 {
            let mut network = Network::converged(Profile::Lan, seed, count, s(10));
            dead.iter().for_each(|n| network.kill(*n));
            let took = network.wait_for(s(40), |n| {
                n.running().iter().all(|&a| dead.iter().all(|&d| n.state(a, d) == Some(MemberState::Down)))
            });
            assert!(took <= s(2), "{took:?}");
            assert!(network.is_complete());
        }
    }
}

#[test]
fn tags_of_a_later_release_are_passed_on_and_not_listed() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    network.handle(1, Input::Tags(["_later", "role"].map(|name| (name.into(), "x".into())).into()));
    network.run(s(2));
    assert_eq!(network.membership(0).record_of(&network.id(1)).unwrap().statement().tags.len(), 2);
    assert!(network.belief(0, 1).unwrap().tags.keys().eq(["role"]));
}
