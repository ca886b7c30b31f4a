//! Tests of role changes and evictions while connections are open.

use super::misbehaviour::{S, dot, entry, overlay};
use super::*;
use chinwag_base::{AccessChange, Removal};

/// The number of an admin's key. The admin runs no node.
const ADMIN: u8 = 8;

impl World {
    /// Passes `at` a grant by which [`ADMIN`] makes `node` an admin.
    fn promote(&mut self, at: NodeId, node: NodeId) {
        let admin = keypair(ADMIN);
        let own = Grant::by_root(&self.root, admin.id(), Role::Admin);
        self.change_access(
            at,
            AccessChange::Grant(Grant::by_admin(&admin, &own, node, Role::Admin).unwrap()),
        );
    }

    pub(super) fn role_of(&self, at: NodeId, member: NodeId) -> Option<Role> {
        self.node(at).membership().member(self.now(), &member).and_then(|member| member.role)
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
fn a_members_role_changes_when_a_grant_is_added_or_voided() {
    let (mut world, a, b) = overlay();
    assert_eq!(world.role_of(a, b), Some(Role::Member));
    world.promote(a, b);
    assert_eq!(world.role_of(a, b), Some(Role::Admin));
    world.evict(a, keypair(ADMIN).id());
    // The record with the void grant has ended the connection. The node returns with its first grant.
    world.connect(a, b);
    world.run(S);
    assert_eq!([a, b].map(|at| world.role_of(at, b)), [Some(Role::Member); 2]);
}

/// The driver queues each peer's frames, so a frame can arrive after the end of its connection.
#[test]
fn a_former_members_record_is_accepted_from_a_member_only() {
    use chinwag_dht::{Edit, Message, Outcome, RecordKey, RecordOp, RpcId};
    // The peer signs a record in a world of its own, which has the same root key.
    let mut elsewhere = World::new();
    let evicted = elsewhere.join(9);
    elsewhere.run(S);
    let edit = Edit::Set(b"v".to_vec().try_into().unwrap());
    let put = RecordOp::Put { key: "k".parse().unwrap(), edit, expires: None, quorum: None };
    elsewhere.request_record_op(evicted, put);
    let get = RecordOp::Get { key: RecordKey::Cell("k".parse().unwrap()), quorum: None };
    let Ok(Outcome::Found(Some(record))) = elsewhere.request_record_op(evicted, get).result else {
        panic!("the record is not stored")
    };
    let bytes = wire::encode(&wire::Frame::Dht(Message::Put { rpc: RpcId(1), record, forwarded: true }));

    let (mut world, a, b) = overlay();
    let is_stored_from = |world: &mut World, from| {
        world.input(a, Input::Frame { from, lane: Lane::Bulk, bytes: bytes.clone() });
        world.run(S);
        world.node(a).dht().store().usage().records == 1
    };
    world.admit(a, evicted, Role::Member);
    let eviction = Removal::by_root(&world.root, evicted, "x".parse().unwrap(), WALL);
    world.change_access(a, AccessChange::Removal(eviction));
    assert!(!is_stored_from(&mut world, evicted), "while its connection closes");
    world.input(a, Input::Disconnected { peer: evicted, reason: DisconnectCause::Local });
    assert!(!is_stored_from(&mut world, evicted), "after its connection has closed");
    assert!(is_stored_from(&mut world, b));
}

#[test]
fn a_former_members_entries_are_accepted_from_a_member() {
    let (mut world, a, absent) = overlay();
    let former = world.join(3);
    world.connect(a, former);
    world.run(3 * S);

    // The log keeps entries for a member that is down.
    let host = world.hosts.host_of(&absent).unwrap();
    world.hosts.stop(host);
    world.links.retain(|(one, other)| *one != absent && *other != absent);
    for peer in [a, former] {
        world.input(peer, Input::Disconnected { peer: absent, reason: DisconnectCause::Local });
    }

    world.write(former, 1, set("k", "v"), Wait::Local);
    world.run(S);
    [former, a].into_iter().for_each(|at| world.evict(at, former));
    world.write(former, 2, set("late", "v"), Wait::Local);
    let refused = Reply::Gossip(Written(Err(chinwag_gossip::WriteError::NoRole)));
    assert_eq!(world.replies[&(former, RequestId(2))], refused);

    // The newcomer knows the eviction before any entry arrives.
    let known = world.node(a).membership();
    let record =
        |record: &Arc<_>| chinwag_membership::StoredMember { record: Arc::clone(record), offline_for: S };
    let members = chinwag_membership::StoredMembers {
        members: known.records().filter(|record| record.id() != absent).map(record).collect(),
        access_changes: known.access_list().changes().cloned().collect(),
        ..Default::default()
    };
    let newcomer = world.join_as(4, Role::Member, Recovered { members, ..Recovered::default() });
    assert_eq!(world.role_of(newcomer, former), None);

    let write = world.token(former, 1)[0];
    let bundle = world.node(a).gossip().replica().bundle(write).unwrap().clone();
    world.connect(newcomer, a);
    world.send(newcomer, a, bundle);
    assert!(world.read_key(newcomer, "k").is_some());
}
