//! What membership does for Kademlia lookups: their dials, and whether the view is current.

use crate::tests::network::{Network, World, identity, keypair, ms, root, s};
use crate::*;
use chinwag_base::limits::{DIAL_MS_MAX, INVESTIGATIONS_MAX};
use chinwag_base::{AccessChange, Core, Grant, MemberState, Removal, Role, WallTime};
use std::sync::Arc;
use std::time::Duration;

/// Asks node `n` to dial node `peer` for a lookup, and returns whether it dials.
fn dial_for_lookup(network: &mut Network, n: usize, peer: usize) -> bool {
    let addresses = identity(peer, 1).addresses;
    let peer = keypair(peer).id();
    network.handle(n, Input::LookupDial { peer, addresses });
    network.membership(n).is_dialling(&peer)
}

fn sparse_network() -> Network {
    let mut network = Network::new(Profile::Lan, 1);
    network.config.mesh_max = 0;
    network.config.rings = 2;
    network.grow(12, s(30))
}

#[test]
fn a_lookup_connects_to_a_member_at_its_own_addresses_until_the_connection_is_idle() {
    let mut network = sparse_network();
    let far = (2..12).find(|n| !network.membership(1).is_connected(&network.id(*n))).unwrap();
    let peer = network.id(far);
    let now = network.now();
    let membership = network.membership_mut(1);
    membership.handle(now, Input::LookupDial { peer, addresses: identity(99, 1).addresses });
    assert_eq!(membership.poll_output(), Some(Output::Dial { peer, addresses: identity(far, 1).addresses }));
    network.handle(1, Input::DialFailed { peer, why: DialFailure::Other });

    assert!(dial_for_lookup(&mut network, 1, far));
    network.wait_for(s(1), |network| network.membership(1).is_connected(&peer));
    network.wait_for(s(30), |network| !network.membership(1).is_connected(&peer));
}

#[test]
fn a_lookup_dials_neither_an_offline_nor_an_evicted_member() {
    let mut network = Network::new(Profile::Lan, 1);
    network.admins.insert(0);
    let mut network = network.grow(4, s(5));
    network.kill(3);
    network.wait_for(s(10), |network| {
        network.state(0, 3) == Some(MemberState::Down) && !network.membership(0).is_dialling(&network.id(3))
    });
    assert!(!dial_for_lookup(&mut network, 0, 3));

    let admin = Grant::by_root(&root(), network.id(0), Role::Admin);
    let at = WallTime::from_unix_ms(1_800_000_000_000);
    let eviction = Removal::by_admin(&keypair(0), admin, keypair(50).id(), identity(50, 1).name, at).unwrap();
    network.handle(0, Input::AccessChanges(vec![Arc::new(AccessChange::Removal(eviction))]));
    assert!(!dial_for_lookup(&mut network, 0, 50));
    assert!(dial_for_lookup(&mut network, 0, 51), "an unknown node may be a new member");
}

#[test]
fn dials_of_strangers_are_bounded_and_never_repeated() {
    let mut network = Network::converged(Profile::Lan, 1, 2, s(5));
    let dialled = (100..200).filter(|n| dial_for_lookup(&mut network, 0, *n)).count();
    assert_eq!(dialled, INVESTIGATIONS_MAX / 2);
    // This network reports no result of such a dial, so the dialer gives it up by itself.
    network.run(Duration::from_millis(DIAL_MS_MAX) + s(6));
    for _ in 0..100 {
        network.run(s(1));
        assert!(!network.membership(0).is_dialling(&keypair(100).id()));
    }
    assert_eq!(network.membership(0).records().count(), 2);
}

#[test]
fn a_stored_view_is_not_current_until_a_peer_confirms_it() {
    let mut network = Network::converged(Profile::Lan, 1, 3, s(10));
    assert!((0..3).all(|n| network.membership(n).has_exchanged_views()));
    network.kill(2);
    network.partition(&[2], &[0, 1]);
    network.restart(2, 2);
    network.run(ms(500));
    assert!(network.membership(2).knows_all_members() && !network.membership(2).has_exchanged_views());
    network.cut.clear();
    network.wait_for(s(30), |network| network.membership(2).has_exchanged_views());
}
