//! More members than observers: crashes are detected everywhere, joins complete, traffic stays small.

use crate::tests::network::{Network, World, ms, s};
use crate::{Event, Input, Profile};
use chinwag_base::MemberState;

fn no_other_member_declared_down(network: &Network, dead: usize) -> bool {
    (0..network.nodes.len())
        .filter(|n| *n != dead)
        .all(|n| !network.accusations(n).iter().any(|(_, _, e)| matches!(e, Event::Down { .. })))
}

/// Returns the times until some node stops considering `dead` alive, and until all nodes consider it down.
fn wait_for_suspicion_and_verdict(
    network: &mut Network,
    dead: usize,
) -> (std::time::Duration, std::time::Duration) {
    let known = |n: &Network, a: usize| n.state(a, dead) == Some(MemberState::Down);
    let suspected = network
        .wait_for(s(12), |n| n.running().iter().any(|&a| n.state(a, dead) != Some(MemberState::Alive)));
    let down = network.wait_for(s(12), |n| n.running().iter().all(|&a| known(n, a)));
    (suspected, suspected + down)
}

#[test]
#[ignore = "slow"]
fn a_crash_is_detected_by_every_member() {
    for (count, seeds) in [(16, 10), (64, 3)] {
        for seed in 0..seeds {
            let mut network = Network::converged(Profile::Lan, seed, count, s(20) + ms(seed * 137));
            network.unplug(5);
            let (suspected, down) = wait_for_suspicion_and_verdict(&mut network, 5);
            assert!(suspected <= ms(2_000), "{count}, seed {seed}: suspected after {suspected:?}");
            assert!(down <= ms(7_600), "{count}, seed {seed}: down after {down:?}");
            assert!(no_other_member_declared_down(&network, 5));

            let mut network = Network::converged(Profile::Lan, seed, count, s(20) + ms(seed * 137));
            network.kill(5);
            let (_, down) = wait_for_suspicion_and_verdict(&mut network, 5);
            assert!(down <= ms(1_500), "{count}, seed {seed}: killed, down after {down:?}");
            assert!(no_other_member_declared_down(&network, 5));
        }
    }
}

#[test]
fn a_killed_process_is_down_at_once_in_every_profile() {
    for profile in [Profile::Fast, Profile::Lan, Profile::Wan] {
        for count in [3, 12] {
            let mut network = Network::converged(profile, 3, count, s(30));
            network.kill(2);
            let (_, down) = wait_for_suspicion_and_verdict(&mut network, 2);
            assert!(down <= ms(1_500), "{profile:?}, {count} nodes: {down:?}");
            assert!(no_other_member_declared_down(&network, 2));
        }
    }
}

#[test]
fn the_fast_profile_detects_a_crash_in_about_three_seconds() {
    let mut network = Network::converged(Profile::Fast, 3, 16, s(20));
    network.unplug(2);
    let (suspected, down) = wait_for_suspicion_and_verdict(&mut network, 2);
    assert!(suspected <= ms(750) && down <= ms(3_300), "{suspected:?}, {down:?}");
}

/// A node connected to a suspect has finished its own check by the time the verdict arrives.
#[test]
#[ignore = "slow"]
fn all_members_accept_a_true_down_claim_without_delay() {
    for profile in [Profile::Fast, Profile::Lan, Profile::Wan] {
        let mut delays = std::array::from_fn::<_, 21, _>(|seed| {
            let mut network = Network::converged(profile, seed as u64, 16, s(20));
            network.unplug(2);
            let known = |n: &Network, a: usize| n.state(a, 2) == Some(MemberState::Down);
            network.wait_for(s(15), |n| n.running().iter().any(|&a| known(n, a)));
            network.wait_for(ms(300), |n| n.running().iter().all(|&a| known(n, a)))
        });
        delays.sort();
        assert!(delays[delays.len() / 2] <= ms(150), "{profile:?}: {delays:?}");
    }
}

/// The quiet period after a large join isn't mistaken for a local failure, and every member is observed.
#[test]
#[ignore = "slow"]
fn after_a_large_join_every_member_is_observed() {
    let mut network = Network::new(Profile::Lan, 2);
    network.config.mesh_max = 16;
    (0..160).for_each(|n| {
        network.add(n);
    });
    (1..160).for_each(|n| network.seed(n, 0));
    network.wait_for(s(10), Network::is_complete);
    network.run(s(5));
    network.unplug(7);
    let (suspected, down) = wait_for_suspicion_and_verdict(&mut network, 7);
    assert!(suspected <= s(2) && down <= ms(7_600), "{suspected:?}, {down:?}");
    assert!(!network.events.iter().any(|(_, _, e)| matches!(e, Event::SelfStalled { .. })));
}

#[test]
fn a_crash_is_detected_without_a_full_mesh() {
    for seed in 0..3 {
        let mut network = Network::new(Profile::Lan, seed);
        network.config.mesh_max = 5;
        let mut network = network.grow(24, s(30));
        let connections: Vec<_> =
            network.running().iter().map(|n| network.membership(*n).connected().count()).collect();
        assert!(connections.iter().any(|count| *count < 23), "{connections:?}");
        // Indirect probers without a connection dial, and find that the subject is alive.
        network.cut.insert((1, 2));
        network.run(s(60));
        assert!((0..24).all(|n| network.accusations(n).is_empty()));
        network.cut.clear();
        network.run(s(5));
        network.unplug(7);
        let (_, down) = wait_for_suspicion_and_verdict(&mut network, 7);
        assert!(down <= s(8), "{down:?}");
        network.kill(9);
        let (_, down) = wait_for_suspicion_and_verdict(&mut network, 9);
        assert!(down <= ms(1_500), "{down:?}");
        let wrong = |n: usize| network.accusations(n).iter().any(|(_, _, e)| matches!(e, Event::Down { .. }));
        assert!((0..24).filter(|n| ![7, 9].contains(n)).all(|n| !wrong(n)));
    }
}

/// Each member is connected to its subjects, observers and neighbours,
/// and to others only while a protocol needs them.
#[test]
#[ignore = "slow"]
fn a_partial_mesh_bounds_the_connections_per_member() {
    let mut network = Network::new(Profile::Lan, 4);
    network.config.mesh_max = 32;
    let mut network = network.grow(80, s(30));
    let connections = |network: &Network| -> Vec<usize> {
        network.running().iter().map(|n| network.membership(*n).connected().count()).collect()
    };
    for _ in 0..4 {
        let few = connections(&network);
        assert!(few.iter().all(|count| (12..=40).contains(count)), "{few:?}");
        // Indirect probers connect too, temporarily.
        assert!(few.iter().sum::<usize>() <= 80 * 26, "2K + 8 on the average: {few:?}");
        network.run(s(30));
    }

    let outsider = (1..80).find(|n| !network.membership(0).is_connected(&network.id(*n))).unwrap();
    let peer = network.id(outsider);
    let is_connected = |n: &Network| n.membership(0).is_connected(&peer);
    network.handle(0, Input::ConnectionNeeded { peer });
    assert!(network.wait_for(s(2), is_connected) < s(1));
    network.run(s(50));
    assert!(is_connected(&network), "it was wanted a minute ago at most");
    network.run(s(30));
    assert!(!is_connected(&network));
    assert!(
        (0..80).all(|n| network.accusations(n).is_empty()),
        "a connection closed on purpose causes no accusation"
    );
}

/// Members stop until the overlay is small enough for a full mesh again.
#[test]
fn a_shrinking_overlay_returns_to_a_full_mesh() {
    let mut network = Network::new(Profile::Lan, 5);
    network.config.mesh_max = 16;
    let mut network = network.grow(24, s(30));
    assert!(network.running().iter().all(|n| network.membership(*n).connected().count() < 23));
    (12..24).for_each(|n| network.handle(n, Input::Stop));
    network.run(s(30));
    assert!((0..12).all(|n| network.membership(n).connected().count() >= 11));
}

#[test]
fn an_idle_member_sends_one_ping_and_one_ack_a_second() {
    let mut network = Network::on_loopback(1, 3, s(30));
    let frames = network.frames;
    let events = network.events.len();
    network.run(s(60));
    let rate = (network.frames - frames) as f64 / 60.0 / 3.0;
    assert!(rate <= 2.5, "a ping and an ack a second, {rate}");
    assert_eq!(network.events.len(), events, "{:?}", &network.events[events..]);
}

#[test]
#[ignore = "slow"]
fn a_join_of_128_members_through_one_seed_completes_in_seconds() {
    let mut network = Network::new(Profile::Lan, 1);
    (0..128).for_each(|n| {
        network.add(n);
    });
    (1..128).for_each(|n| network.seed(n, 0));
    let took = network.wait_for(s(10), Network::is_complete);
    assert!(took <= s(3), "{took:?}");
    network.run(s(20));
    assert!(network.is_complete());
    let bytes = network.bytes;
    network.run(s(30));
    let rate = (network.bytes - bytes) / 30 / 128;
    assert!(rate <= 200, "{rate} bytes a node and second");
    assert!((0..128).all(|n| network.accusations(n).is_empty()));
}

/// A report is lost if both of its return paths are closed as unused. The simulator has this scene in
/// `chinwag-sim --seed 1 --nodes 1000 --writes 20 --duration 20s`.
#[test]
fn unused_connections_stay_open_during_a_reach_query() {
    let mut network = Network::new(Profile::Lan, 4);
    network.config.mesh_max = 5;
    let mut network = network.grow(32, s(30));
    let peer = (1..32).map(|n| network.id(n)).find(|id| !network.membership(0).is_connected(id)).unwrap();
    network.handle(0, Input::ConnectionNeeded { peer });
    network.run(s(59));
    for request in (0..6).map(chinwag_base::RequestId) {
        network.handle(1, Input::Reach { request });
        network.run(s(4));
        assert!(network.membership(0).is_connected(&peer));
    }
    network.run(s(30));
    assert!(!network.membership(0).is_connected(&peer));
}

#[test]
fn members_that_start_together_meet_before_they_fill_the_mesh() {
    const COUNT: usize = 24;
    let mut network = Network::new(Profile::Lan, 6);
    (0..COUNT).for_each(|n| _ = network.add(n));
    (1..COUNT).for_each(|n| network.seed(n, 0));
    network.wait_for(s(3), Network::is_complete);
    let connections =
        |n: &Network| (0..COUNT).map(|node| n.membership(node).connected().count()).sum::<usize>();
    let full = COUNT * (COUNT - 1);
    assert!(connections(&network) < full * 2 / 3, "{} of {full}", connections(&network));

    let is_connected = |n: &Network, peer: usize| n.membership(1).is_connected(&n.id(peer));
    let needed = (2..COUNT).rfind(|peer| !is_connected(&network, *peer)).unwrap();
    network.handle(1, Input::ConnectionNeeded { peer: network.id(needed) });
    assert!(network.wait_for(s(1), |n| is_connected(n, needed)) < ms(500));

    assert!(network.wait_for(s(10), |n| connections(n) == full) < s(5));
    assert!((0..COUNT).all(|node| network.accusations(node).is_empty()));
}

#[test]
#[ignore = "slow"]
fn all_views_are_complete_soon_after_the_last_of_many_joins() {
    let mut times = Vec::new();
    for seed in 0..8 {
        let mut network = Network::new(Profile::Lan, seed);
        network.add(0);
        for n in 1..30 {
            network.add(n);
            network.seed(n, 0);
            network.run(ms(20));
        }
        times.push(network.wait_for(s(10), Network::is_complete));
    }
    // An update that has missed a member waits for a reconciliation.
    assert!(times.iter().all(|time| *time < ms(900)), "{times:?}");
}
