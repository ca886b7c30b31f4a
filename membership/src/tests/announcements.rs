//! Announcements on the local network, true and false.

use crate::tests::network::{identity, keypair, overlay, record, root, s};
use crate::*;
use chinwag_base::limits::{LAN_ANNOUNCEMENTS_MAX, LAN_ANNOUNCEMENTS_PER_SENDER_MAX, LAN_UNKNOWN_PEERS_MAX};
use chinwag_base::{AccessChange, Address, Core, Moment, NodeId, Removal, WallTime};
use std::collections::BTreeSet;
use std::time::Duration;

const STRANGER: u8 = 66;

fn bob() -> NodeId {
    keypair(1).id()
}

fn invented(number: u8) -> NodeId {
    NodeId::from_bytes([number; 32])
}

fn address(host: u8, port: u16) -> Address {
    format!("/ip4/192.0.2.{host}/tcp/{port}").parse().unwrap()
}

/// A node whose only other member is bob. No dial gets an answer.
struct Laptop {
    membership: Membership,
    now: Moment,
    discovered_dials: Vec<DiscoveredDial>,
    /// All outputs that aren't about an announcement.
    other_outputs: Vec<(Moment, Output)>,
}

#[derive(Debug)]
struct DiscoveredDial {
    address: Address,
    start: Moment,
    deadline: Moment,
}

impl Laptop {
    fn start() -> Self {
        let now = Moment::from_millis(1);
        let members = vec![StoredMember { record: record(1, 1, 1), offline_for: s(0) }];
        let stored = StoredMembers { members, ..StoredMembers::default() };
        let membership = Membership::new(Config::new(overlay()), identity(0, 1), stored, 1, now);
        Laptop { membership, now, discovered_dials: Vec::new(), other_outputs: Vec::new() }
    }

    fn hear(&mut self, peer: NodeId, address: Address) {
        self.handle(Input::Discovered { sender: address.socket.ip(), peer, addresses: vec![address] });
    }

    fn handle(&mut self, input: Input) {
        let start = self.now;
        self.membership.handle(start, input);
        while let Some(output) = self.membership.poll_output() {
            match output {
                Output::DialDiscovered { addresses, timeout, .. } => {
                    self.discovered_dials.push(DiscoveredDial {
                        address: addresses[0],
                        start,
                        deadline: start + timeout,
                    });
                }
                Output::Event(Event::Discovered { .. }) => {}
                other => self.other_outputs.push((start, other)),
            }
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(due) = self.membership.next_deadline().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.handle(Input::Tick);
        }
        self.now = end;
    }

    /// The discovered addresses that were dialled since the last call.
    fn take_dialled(&mut self) -> BTreeSet<Address> {
        self.discovered_dials.drain(..).map(|dial| dial.address).collect()
    }
}

#[test]
fn an_address_is_dialled_at_once_and_without_a_long_pause_for_twenty_seconds() {
    for peer in [bob(), invented(1)] {
        let mut ada = Laptop::start();
        let heard = ada.now;
        ada.hear(peer, address(2, 7171));
        ada.run(s(3_600));

        let starts = Vec::from_iter(ada.discovered_dials.iter().map(|dial| dial.start.since(heard)));
        assert_eq!(starts, [0, 1, 3, 6, 9, 12, 15, 18].map(s));
        assert!(ada.discovered_dials.iter().all(|dial| dial.deadline == heard + s(20)));
    }
}

#[test]
fn a_repeated_announcement_renews_only_its_own_address() {
    let mut ada = Laptop::start();
    ada.hear(bob(), address(STRANGER, 1));
    for _ in 0..2 {
        ada.hear(bob(), address(2, 7171));
        ada.run(s(10));
    }
    ada.take_dialled();

    ada.run(s(60));
    assert_eq!(ada.take_dialled(), [address(2, 7171)].into());
}

#[test]
fn a_new_network_a_sleep_and_a_connection_each_end_the_dials() {
    for input in
        [Input::InterfacesChanged, Input::Suspended { lasted: s(60) }, Input::Connected { peer: bob() }]
    {
        let mut ada = Laptop::start();
        ada.hear(bob(), address(STRANGER, 1));
        ada.run(s(5));
        ada.take_dialled();
        assert!(ada.membership.announced_but_unreachable().contains_key(&bob()));

        ada.handle(input);
        ada.run(s(60));
        assert_eq!(ada.take_dialled(), [].into());
        assert!(ada.membership.announced_but_unreachable().is_empty());
    }
}

#[test]
fn the_first_announcement_on_a_new_network_is_kept() {
    let mut ada = Laptop::start();
    ada.handle(Input::InterfacesChanged);
    ada.hear(bob(), address(2, 7171));
    ada.handle(Input::NetworkChanged);
    ada.take_dialled();

    ada.run(s(1));
    assert_eq!(ada.take_dialled(), [address(2, 7171)].into());
}

#[test]
fn false_announcements_change_no_other_dial_and_no_event() {
    let mut undisturbed = Laptop::start();
    undisturbed.run(s(1_000));

    let mut ada = Laptop::start();
    for number in 0..200 {
        ada.run(s(5));
        ada.hear(bob(), address(number, 1));
        ada.hear(invented(number), address(number, 2));
    }
    assert!(ada.other_outputs.iter().any(|(_, output)| matches!(output, Output::Dial { .. })));
    assert_eq!(ada.other_outputs, undisturbed.other_outputs);
}

#[test]
fn a_flood_neither_delays_nor_displaces_a_true_announcement() {
    let mut ada = Laptop::start();
    (1..1_000).for_each(|port| ada.hear(bob(), address(STRANGER, port)));
    assert_eq!(ada.take_dialled().len(), LAN_ANNOUNCEMENTS_PER_SENDER_MAX);
    (100..200).for_each(|host| ada.hear(invented(host), address(host, 1)));
    assert_eq!(ada.take_dialled().len(), LAN_UNKNOWN_PEERS_MAX);

    ada.hear(bob(), address(2, 7171));
    assert_eq!(ada.take_dialled(), [address(2, 7171)].into());

    (1..=255).for_each(|host| ada.hear(bob(), address(host, 2)));
    ada.run(s(1));
    let dialled = ada.take_dialled();
    assert_eq!(dialled.len(), LAN_ANNOUNCEMENTS_MAX);
    assert!(dialled.contains(&address(2, 7171)));
}

#[test]
fn a_signed_address_gets_dials_of_its_own_only_once_the_member_is_offline() {
    let signed = identity(1, 1).addresses[0];
    let mut ada = Laptop::start();
    ada.hear(bob(), signed);
    assert_eq!(ada.take_dialled(), [].into());

    ada.run(s(600));
    ada.take_dialled();
    ada.hear(bob(), signed);
    assert_eq!(ada.take_dialled(), [signed].into());
}

#[test]
fn only_a_valid_eviction_of_this_node_would_remove_it() {
    let ada = Laptop::start().membership;
    let would_remove = |signer, evicted| {
        let eviction = Removal::by_root(&signer, evicted, "name".parse().unwrap(), WallTime::default());
        ada.would_be_removed_by(&[AccessChange::Removal(eviction).into()])
    };
    assert!(would_remove(root(), ada.me()));
    assert!(!would_remove(root(), bob()));
    assert!(!would_remove(keypair(9), ada.me()));
}
