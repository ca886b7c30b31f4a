//! A machine that is cut off reports isolation, and a machine whose peers have crashed does not.

use crate::tests::network::{Network, World, ms, s};
use crate::{Input, Isolation, Profile};
use chinwag_base::Address;

impl Network {
    fn isolation(&self, n: usize) -> Option<Isolation> {
        self.membership(n).isolation(self.now())
    }
}

fn converged_network(count: usize) -> Network {
    Network::converged(Profile::Lan, 1, count, s(10))
}

#[test]
fn only_the_machine_whose_link_is_down_reports_itself_offline() {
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
        // Long after all peers count as down by silence, this machine is still reported as offline.
        for _ in 0..60 {
            let result = network.isolation(0).unwrap();
            assert!(result.is_offline && result.missed == count - 1, "{result:?}");
            assert!(others.iter().all(|&n| network.isolation(n).is_none()));
            network.run(s(2));
        }
        network.cut.clear();
        network.wait_for(s(90), |n| n.isolation(0).is_none());
    }
}

#[test]
fn with_one_silent_peer_a_machine_is_offline_only_if_it_has_no_network_address() {
    let mut network = converged_network(2);
    network.unplug(1);
    network.run(s(12));
    let result = network.isolation(0).unwrap();
    assert!(!result.is_offline && result.first == network.id(1) && result.silent > s(8), "{result:?}");
    // If this machine has only a loopback address, it is the cause of the silence.
    let loopback: Vec<Address> = vec!["/ip4/127.0.0.1/tcp/7171".parse().unwrap()];
    network.handle(0, Input::Addresses(loopback));
    assert!(network.isolation(0).unwrap().is_offline);
    network.handle(0, Input::Addresses(vec!["/ip4/172.17.0.1/tcp/7171".parse().unwrap()]));
    assert!(network.isolation(0).unwrap().is_offline, "a bridge to containers is no network");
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
