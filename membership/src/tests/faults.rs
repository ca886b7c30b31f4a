//! Cut links, stalls, partitions, loss: no healthy member is declared down, and the overlay heals.

use crate::tests::network::{Network, World, identity, ms, overlay, s};
use crate::{Config, DialFailure, Event, Input, Membership, Output, Profile, StoredMembers, Update};
use chinwag_base::MemberState;
use chinwag_base::limits::RECORD_TAGS_MAX;

fn is_unverified(event: &Event) -> bool {
    matches!(event, Event::Suspect { unverified: true, .. } | Event::Down { unverified: true, .. })
}

#[test]
fn a_link_cut_one_way_causes_no_accusation() {
    for count in [5, 12] {
        for seed in 0..5 {
            let mut network = Network::converged(Profile::Lan, seed, count, s(10));
            network.cut.insert((1, 2));
            network.run(s(120));
            assert!((0..count).all(|n| network.accusations(n).is_empty()), "{:?}", network.accusations(2));
        }
    }
}

/// An overlay whose node 0 has restarted with a release that the nodes `older` can't connect to.
fn after_an_upgrade(seed: u64, count: usize, older: impl Iterator<Item = usize>) -> Network {
    let mut network = Network::converged(Profile::Lan, seed, count, s(10));
    network.incompatible.extend(older.map(|n| ((0, n), DialFailure::Denied("version".into()))));
    network.kill(0);
    network.restart(0, 0);
    network
}

#[test]
fn a_member_that_admits_no_other_is_down_until_it_does() {
    for count in [2, 3, 12] {
        for seed in 0..5 {
            let mut network = after_an_upgrade(seed, count, 1..count);
            let is_down =
                |network: &Network| (1..count).all(|n| network.state(n, 0) == Some(MemberState::Down));
            network.wait_for(s(20), is_down);
            network.run(s(60));
            assert!(is_down(&network), "{}", network.describe());

            network.incompatible.clear();
            network.kill(0);
            network.restart(0, 0);
            network.wait_for(s(10), Network::is_complete);
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_member_that_admits_some_others_stays_online_for_all() {
    for (count, older) in [(3, 1), (5, 3), (12, 6), (12, 10)] {
        for seed in 0..5 {
            let mut network = after_an_upgrade(seed, count, 1..=older);
            network.run(s(20));
            network.events.clear();
            network.run(s(120));
            let down = network.events.iter().find(|(.., event)| matches!(event, Event::Down { .. }));
            assert!(down.is_none(), "{older} of {count}, seed {seed}: {down:?}");
            assert!((1..count).all(|n| network.state(n, 0).is_some_and(MemberState::is_online)));
        }
    }
}

#[test]
fn denied_connections_do_not_count_as_a_silence() {
    let is_counted = |why: DialFailure| {
        let mut network = Network::converged(Profile::Lan, 1, 3, s(20));
        for n in 1..3 {
            network.incompatible.insert((0, n), why.clone());
            network.perform(0, Output::Close { peer: network.id(n) });
        }
        network.wait_for(s(20), |network| network.state(1, 0) == Some(MemberState::Down));
        network.incompatible.clear();
        network.wait_for(s(20), Network::is_complete);
        network.membership(1).silences(&network.id(0)).is_some()
    };
    assert!(is_counted(DialFailure::TimedOut));
    assert!(!is_counted(DialFailure::Denied("evicted".into())));
}

#[test]
fn denials_that_end_around_the_suspicion_do_not_count_as_a_silence() {
    for denied_ms in (100..3000).step_by(200) {
        let mut network = Network::converged(Profile::Lan, 1, 3, s(20));
        for n in 1..3 {
            network.incompatible.insert((0, n), DialFailure::Denied("evicted".into()));
            network.perform(n, Output::Close { peer: network.id(0) });
        }
        network.run(ms(denied_ms));
        network.incompatible.clear();
        network.run(s(10));
        for observer in 0..3 {
            for subject in 0..3 {
                let silences = network.membership(observer).silences(&network.id(subject));
                assert_eq!(silences, None, "{observer} about {subject}, after {denied_ms} ms of denials");
            }
        }
    }
}

#[test]
fn handshakes_that_fail_late_are_not_repeated_in_a_loop() {
    // A dial fails with `Other` if another member has taken the address.
    let handshakes = [DialFailure::Denied("version".into()), DialFailure::Other].map(|why| {
        let mut network = after_an_upgrade(1, 5, 1..=1);
        network.incompatible.insert((0, 1), why);
        network.run(s(20));
        let before = network.handshakes;
        network.run(s(120));
        network.handshakes - before
    });
    assert!(handshakes.iter().all(|count| *count <= 150), "{handshakes:?}");
}

#[test]
fn a_link_cut_one_way_causes_one_investigation_per_ping() {
    // Node 1 receives nothing from node 2; all other nodes hear node 2.
    for count in [3, 12] {
        let mut network = Network::converged(Profile::Lan, 1, count, s(10));
        let frames = |network: &mut Network| {
            let before = network.frames;
            network.run(s(120));
            network.frames - before
        };
        let quiet = frames(&mut network);
        network.cut.insert((1, 2));
        let cut = frames(&mut network);
        // An investigation costs each node about as many frames as its regular probes.
        assert!(cut < quiet * 21 / 10, "{count}: {cut} frames where {quiet} are usual");
    }
}

#[test]
fn a_member_refutes_a_suspicion_even_if_its_record_is_too_large_for_an_ack() {
    let mut network = Network::converged(Profile::Lan, 1, 5, s(10));
    let word = "w".repeat(60);
    let tags = (0..RECORD_TAGS_MAX).map(|n| (format!("{n:02}{word}"), word.clone())).collect();
    network.handle(1, Input::Tags(tags));
    network.run(s(2));
    network.pause(1);
    network.wait_for(s(5), |n| n.state(0, 1) == Some(MemberState::Suspect));
    network.resume(1);
    network.run(s(2));
    assert!(network.is_complete(), "{}", network.describe());
    assert_eq!(network.belief(0, 1).unwrap().tags.len(), RECORD_TAGS_MAX);
}

#[test]
fn an_isolated_node_does_not_cause_healthy_members_to_be_declared_down() {
    for seed in 0..5 {
        let mut network = Network::converged(Profile::Lan, seed, 6, s(10));
        let others = [0, 1, 3, 4, 5];
        network.partition(&[2], &others);
        network.run(s(25));
        assert!(
            others.iter().all(|&n| network.state(n, 2) == Some(MemberState::Down)),
            "{}",
            network.describe()
        );
        assert!(
            others.iter().all(|&n| network.state(2, n) == Some(MemberState::Down)),
            "{}",
            network.describe()
        );

        network.cut.clear();
        let healed = network.wait_for(s(60), Network::is_complete);
        assert!(healed <= s(60), "{healed:?}");
        network.run(s(10));
        // The isolated node's verdicts were never gossiped.
        assert!(
            others.iter().flat_map(|n| network.accusations(*n)).all(|(_, by, e)| by == 2 && is_unverified(e))
        );
    }
}

#[test]
fn a_node_that_receives_nothing_accuses_no_member() {
    // Node 2's frames arrive, but node 2 receives no frames.
    for seed in 0..3 {
        let mut network = Network::converged(Profile::Lan, seed, 6, s(10));
        (0..6).filter(|n| *n != 2).for_each(|n| {
            network.cut.insert((n, 2));
        });
        network.run(s(25));
        assert!(
            (0..6)
                .filter(|n| *n != 2)
                .flat_map(|n| network.accusations(n))
                .all(|(_, by, e)| by == 2 && is_unverified(e))
        );
    }
}

#[test]
fn silence_of_all_members_counts_as_a_local_outage() {
    for (seed, is_relay_first) in (0..5).flat_map(|seed| [(seed, false), (seed, true)]) {
        let mut network = Network::converged(Profile::Lan, seed, 3, s(10));
        // Node 0 sends but receives nothing. When it hears node 2 again, node 1 is unreachable for a moment.
        network.cut.extend([(1, 0), (2, 0)]);
        network.run(s(8));

        network.cut.clear();
        if is_relay_first {
            let address: chinwag_base::relay::RelayAddress = "relay.example.org".parse().unwrap();
            let relay = address.keypair(overlay()).id();
            network.handle(0, Input::Relays(vec![address]));
            network.handle(0, Input::RelayConnected { relay });
            network.handle(0, Input::Disconnected { peer: relay, reason: crate::DisconnectCause::Closed });
        }
        network.partition(&[1], &[0, 2]);
        network.run(s(2));
        network.cut.clear();
        network.run(s(10));
        let down: Vec<_> = network
            .accusations(1)
            .into_iter()
            .filter(|(_, _, e)| matches!(e, Event::Down { unverified: false, .. }))
            .collect();
        assert!(down.is_empty(), "seed {seed}: {down:?}");
        assert!(network.is_complete(), "{}", network.describe());

        // If nodes 1 and 2 are really gone and node 2 returns, the death of node 1 is still detected.
        network.unplug(1);
        network.kill(2);
        network.run(s(4));
        network.restart(2, 2);
        network.wait_for(s(15), |n| n.state(0, 1) == Some(MemberState::Down));
        let stalls = network.events.iter().any(|(_, n, e)| *n == 0 && matches!(e, Event::SelfStalled { .. }));
        assert!(!stalls, "the silence was no local stall");
    }
}

#[test]
fn a_local_stall_discards_collected_evidence() {
    let mut network = Network::converged(Profile::Lan, 1, 5, s(10));
    network.unplug(1);
    network.wait_for(s(5), |n| n.belief(0, 1).unwrap().phi > 4.0);
    network.handle(0, Input::Stalled { lasted: s(2) });
    assert_eq!(network.belief(0, 1).unwrap().phi, 0.0);
    assert_ne!(network.state(0, 1), Some(MemberState::Down));
    network.run(s(10));
    assert_eq!(network.state(0, 1), Some(MemberState::Down), "collected anew");
}

/// The resumed node reads a queued claim that a member is down before it reads that member's queued
/// refutation.
#[test]
fn a_down_claim_queued_during_a_local_stall_is_ignored() {
    let mut network = Network::converged(Profile::Lan, 1, 6, s(10));
    network.pause(1);
    network.run(s(1));
    network.pause(2);
    network.run(s(9));
    assert_eq!(network.state(0, 1), Some(MemberState::Down), "it has advertised no stall");
    network.resume(1);
    network.run(s(2));
    assert_eq!(network.state(0, 1), Some(MemberState::Alive));
    network.unplug(3);
    network.run(s(9));
    network.resume(2);
    let wrong = |(_, by, e): &(_, usize, &Event)| *by == 2 && matches!(e, Event::Down { .. });
    assert!(!network.accusations(1).iter().any(wrong));
    let took = network.wait_for(s(5), |n| n.state(2, 3) == Some(MemberState::Down));
    assert!(took <= s(5), "a true claim arrives again: {took:?}");
}

#[test]
fn pings_repair_an_outdated_member_record_after_a_lost_broadcast() {
    let mut network = Network::converged(Profile::Lan, 1, 5, s(10));
    let port = |port: u16| vec![format!("/ip4/10.0.0.9/tcp/{port}").parse().unwrap()];
    network.handle(2, Input::Addresses(port(9)));
    let two = network.id(2);
    network.membership_mut(2).drop_broadcast(&two);
    network.run(s(5));
    assert!((0..5).all(|n| network.belief(n, 2).unwrap().addresses == port(9)));
}

#[test]
fn digests_repair_a_lost_broadcast() {
    let mut network = Network::converged(Profile::Lan, 1, 5, s(10));
    // Only node 1 learns of an unreachable member, and its broadcast is lost.
    let outsider =
        Membership::new(Config::new(overlay()), identity(9, 1), StoredMembers::default(), 1, network.now());
    let id = outsider.me();
    network.inject(1, 0, Update::Record(outsider.record().clone()));
    network.membership_mut(1).drop_broadcast(&id);
    let knows = |network: &Network, n: usize| network.membership(n).member(network.now(), &id).is_some();
    assert!(knows(&network, 1) && !knows(&network, 0));
    network.run(s(5));
    assert!((0..5).all(|n| knows(&network, n)));
}

#[test]
fn views_converge_after_a_network_partition_ends() {
    for count in [4, 16] {
        for seed in 0..3 {
            let mut network = Network::converged(Profile::Lan, seed, count, s(10));
            let (left, right): (Vec<_>, Vec<_>) = (0..count).partition(|n| n % 2 == 0);
            network.partition(&left, &right);
            network.run(s(60));
            assert!(!network.is_complete(), "the partition was detected");
            network.cut.clear();
            let healed = network.wait_for(s(60), Network::is_complete);
            network.run(s(60));
            assert!(network.is_complete(), "it stays so, after {healed:?}");
            let digest = network.membership(0).digest();
            assert!(network.running().iter().all(|n| network.membership(*n).digest() == digest));
        }
    }
}

/// Runs five minutes in which 5 % of the members repeatedly stall for `shortest` to `longest` milliseconds.
fn run_with_stalling_members(count: usize, seed: u64, loss: f64, shortest: u64, longest: u64) -> Network {
    let mut network = Network::converged(Profile::Lan, seed, count, s(10));
    network.loss = loss;
    let stalling = (count / 20).max(1);
    for round in 0..(300_000 / (longest + 5_000)) {
        (1..=stalling).for_each(|n| network.pause(n));
        network.run(ms(shortest + (round * 7_919) % (longest - shortest)));
        (1..=stalling).for_each(|n| network.resume(n));
        let rest = longest + 5_000 - shortest - (round * 7_919) % (longest - shortest);
        network.run(ms(rest));
    }
    let declared_down: Vec<_> = (0..count)
        .filter(|n| !(1..=stalling).contains(n))
        .flat_map(|n| network.accusations(n).into_iter().filter(|(_, _, e)| matches!(e, Event::Down { .. })))
        .collect();
    assert!(declared_down.is_empty(), "{declared_down:?}");
    network
}

#[test]
#[ignore = "slow"]
fn stalling_members_do_not_cause_healthy_members_to_be_declared_down() {
    for seed in 0..2 {
        let mut network = run_with_stalling_members(40, seed, 0.0, 1_000, 5_000);
        network.run(s(10));
        assert!(network.is_complete());
        run_with_stalling_members(16, seed, 0.0, 5_000, 30_000);
    }
}

#[test]
fn advertised_stalls_prevent_later_false_verdicts() {
    let network = run_with_stalling_members(20, 7, 0.0, 3_000, 5_000);
    let first_stall =
        network.events.iter().find(|(_, n, e)| *n == 1 && matches!(e, Event::SelfStalled { .. })).unwrap().0;
    let later = network.accusations(1).into_iter().filter(|(at, _, _)| *at > first_stall + s(10));
    assert_eq!(later.filter(|(_, _, e)| matches!(e, Event::Down { .. })).count(), 0);
}

#[test]
fn under_packet_loss_only_a_dead_member_is_declared_down() {
    for (loss, seed) in [(0.05, 1), (0.2, 2), (0.2, 3)] {
        let mut network = Network::converged(Profile::Lan, seed, 16, s(10));
        network.loss = loss;
        network.run(s(120));
        let downs = network.events.iter().filter(|(_, _, e)| matches!(e, Event::Down { .. })).count();
        assert_eq!(downs, 0);
        network.unplug(5);
        network.wait_for(s(15), |n| n.running().iter().all(|&a| n.state(a, 5) == Some(MemberState::Down)));
    }
}
