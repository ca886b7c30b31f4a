//! Tests of role changes and evictions while connections are open.

use super::misbehaviour::{S, dot, entry, overlay};
use super::*;
use chinwag_base::{AccessChange, Removal};

/// The number of an admin's key. The admin runs no node.
const ADMIN: u8 = 8;

impl World {
    /// Passes `at` a grant by which [`ADMIN`] makes `node` a writer.
    fn promote(&mut self, at: NodeId, node: NodeId) {
        let admin = keypair(ADMIN);
        let own = Grant::by_root(&self.root, admin.id(), Role::Admin);
        self.change_access(
            at,
            AccessChange::Grant(Grant::by_admin(&admin, &own, node, Role::Member).unwrap()),
        );
    }

    fn role_of(&self, at: NodeId, member: NodeId) -> Option<Role> {
        self.node(at).membership().member(self.now(), &member).map(|member| member.role)
    }
}

#[test]
fn a_peer_without_a_member_record_is_disconnected_when_it_is_evicted() {
    let (mut world, a, _) = overlay();
    let peer = keypair(9).id();
    world.admit(a, peer, Role::Member);
    world.relay_entry(a, peer, entry(dot(peer, 1, 1), "early", Some("v"), []));
    assert!(world.read_key(a, "early").is_some() && world.closed.is_empty());
    let eviction = Removal::by_root(&world.root, peer, "x".parse().unwrap(), WALL);
    world.change_access(a, AccessChange::Removal(eviction));
    assert_eq!(world.closed, [(a, peer)]);
    world.relay_entry(a, peer, entry(dot(peer, 1, 2), "late", Some("v"), []));
    assert_eq!(world.read_key(a, "late"), None, "a frame that was already on its way");
}

#[test]
fn a_connected_peers_role_changes_when_a_grant_is_added_or_voided() {
    let (mut world, a, _) = overlay();
    let peer = keypair(9).id();
    world.admit(a, peer, Role::Reader);
    let mut counter = 0;
    let mut may_write = |world: &mut World| {
        counter += 1;
        let key = format!("k{counter}");
        world.relay_entry(a, peer, entry(dot(peer, 1, counter), &key, Some("v"), []));
        world.read_key(a, &key).is_some()
    };
    assert!(!may_write(&mut world));
    world.promote(a, peer);
    assert!(may_write(&mut world));
    world.evict(a, keypair(ADMIN).id());
    assert!(!may_write(&mut world) && world.closed.is_empty(), "it is still a reader");
}

#[test]
fn a_former_writers_entries_are_accepted_from_a_member() {
    let (mut world, a, absent) = overlay();
    let reader = world.join_as(3, Role::Reader, Recovered::default());
    world.connect(a, reader);
    world.promote(a, reader);
    world.run(3 * S);
    // The log keeps entries for a member that is down.
    let host = world.hosts.host_of(&absent).unwrap();
    world.hosts.stop(host);
    world.links.retain(|(one, other)| *one != absent && *other != absent);
    for peer in [a, reader] {
        world.input(peer, Input::Disconnected { peer: absent, reason: DisconnectCause::Local });
    }
    world.write(reader, 1, set("k", "v"), Wait::Local);
    world.run(S);
    world.evict(a, keypair(ADMIN).id());
    // The record with the void grant has ended the connection. The node returns with its first grant.
    world.connect(a, reader);
    world.run(S);
    world.write(reader, 2, set("late", "v"), Wait::Local);
    let refused = Reply::Gossip(Written(Err(chinwag_gossip::WriteError::ReadOnly)));
    assert_eq!(world.replies[&(reader, RequestId(2))], refused);

    // The newcomer knows the access list and the reader's record before any entry arrives.
    let known = world.node(a).membership();
    let record =
        |record: &Arc<_>| chinwag_membership::StoredMember { record: Arc::clone(record), offline_for: S };
    let members = chinwag_membership::StoredMembers {
        members: known.records().filter(|record| record.id() != absent).map(record).collect(),
        access_changes: known.access_list().changes().cloned().collect(),
        ..Default::default()
    };
    let newcomer = world.join_as(4, Role::Member, Recovered { members, ..Recovered::default() });
    assert_eq!(world.role_of(newcomer, reader), Some(Role::Reader));
    let write = world.token(reader, 1)[0];
    let bundle = world.node(a).gossip().replica().bundle(write).unwrap().clone();
    world.connect(newcomer, a);
    world.send(newcomer, a, bundle);
    assert!(world.read_key(newcomer, "k").is_some());
}
