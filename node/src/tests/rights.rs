//! Tests of role changes and expiring guest grants while connections are open.

use super::misbehaviour::{S, dot, entry, overlay};
use super::*;
use chinwag_base::AccessChange;

/// The wall-clock time at which the guest grants in these tests expire.
const GUEST_GRANT_EXPIRY: WallTime = WallTime::from_unix_ms(WALL.unix_ms() + 3_600_000);

impl World {
    /// A grant that ends at [`GUEST_GRANT_EXPIRY`].
    fn guest_grant(&self, node: NodeId, role: Role) -> Grant {
        let admin = keypair(8);
        let own = Grant::by_root(&self.root, admin.id(), Role::Admin);
        Grant::by_admin(&admin, &own, node, role, Some(GUEST_GRANT_EXPIRY)).unwrap()
    }

    fn role_of(&self, at: NodeId, member: NodeId) -> Option<Role> {
        self.node(at).membership().member(self.now(), &member).map(|member| member.role)
    }
}

#[test]
fn a_guest_without_a_member_record_is_disconnected_when_its_grant_expires() {
    let (mut world, a, _) = overlay();
    let guest = keypair(9).id();
    world.input(a, Input::Connected { peer: guest, grant: Box::new(world.guest_grant(guest, Role::Member)) });
    world.relay_entry(a, guest, entry(dot(guest, 1, 1), "early", Some("v"), []));
    assert!(world.read_key(a, "early").is_some() && world.closed.is_empty());
    world.input(a, Input::Wall(GUEST_GRANT_EXPIRY));
    assert_eq!(world.closed, [(a, guest)]);
    world.relay_entry(a, guest, entry(dot(guest, 1, 2), "late", Some("v"), []));
    assert_eq!(world.read_key(a, "late"), None, "a frame that was already on its way");
}

#[test]
fn a_connected_peers_role_changes_when_a_grant_is_added_or_expires() {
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
    world.change_access(a, AccessChange::Grant(world.guest_grant(peer, Role::Member)));
    assert!(may_write(&mut world));
    world.input(a, Input::Wall(GUEST_GRANT_EXPIRY));
    assert!(!may_write(&mut world) && world.closed.is_empty(), "it is still a reader");
}

#[test]
fn a_former_writers_entries_are_accepted_from_a_member() {
    let (mut world, a, absent) = overlay();
    let guest = world.join_as(3, Role::Reader, Recovered::default());
    world.connect(a, guest);
    world.change_access(a, AccessChange::Grant(world.grants[&guest].clone()));
    world.change_access(a, AccessChange::Grant(world.guest_grant(guest, Role::Member)));
    world.run(3 * S);
    // The log keeps entries for a member that is down.
    let host = world.hosts.host_of(&absent).unwrap();
    world.hosts.stop(host);
    world.links.retain(|(one, other)| *one != absent && *other != absent);
    for peer in [a, guest] {
        world.input(peer, Input::Disconnected { peer: absent, reason: DisconnectCause::Local });
    }
    world.write(guest, 1, set("k", "v"), Wait::Local);
    world.run(S);
    [a, guest].into_iter().for_each(|at| world.input(at, Input::Wall(GUEST_GRANT_EXPIRY)));
    world.write(guest, 2, set("late", "v"), Wait::Local);
    let refused = Reply::Gossip(Written(Err(chinwag_gossip::WriteError::ReadOnly)));
    assert_eq!(world.replies[&(guest, RequestId(2))], refused);

    // The newcomer knows the access list and the guest's record before any entry arrives.
    let known = world.node(a).membership();
    let record =
        |record: &Arc<_>| chinwag_membership::StoredMember { record: Arc::clone(record), offline_for: S };
    let members = chinwag_membership::StoredMembers {
        members: known.records().filter(|record| record.id() != absent).map(record).collect(),
        access_changes: known.access_list().changes().cloned().collect(),
        is_partial: false,
    };
    let newcomer = world.join_as(4, Role::Member, Recovered { members, ..Recovered::default() });
    world.input(newcomer, Input::Wall(GUEST_GRANT_EXPIRY));
    assert_eq!(world.role_of(newcomer, guest), Some(Role::Reader));
    let write = world.token(guest, 1)[0];
    let bundle = world.node(a).gossip().replica().bundle(write).unwrap().clone();
    world.connect(newcomer, a);
    world.send(newcomer, a, bundle);
    assert!(world.read_key(newcomer, "k").is_some());
}

#[test]
fn a_wall_clock_that_is_ahead_hides_but_keeps_a_guests_ephemeral_values() {
    let mut world = World::new();
    let a = world.join(1);
    let grant = world.guest_grant(keypair(2).id(), Role::Member);
    let guest = world
        .join_with_grant(2, grant, |config, me, now| Node::new(config, me, Recovered::default(), 2, now));
    world.connect(a, guest);
    world.run(S);
    world.write(
        guest,
        1,
        Op::Leased { term: chinwag_crdt::LeaseDuration::Ephemeral, op: Box::new(set("here", "v")) },
        Wait::All,
    );
    world.run(S);
    assert!(world.read_key(a, "here").is_some());
    world.input(a, Input::Wall(GUEST_GRANT_EXPIRY));
    world.run(600 * S);
    assert_eq!((world.role_of(a, guest), world.read_key(a, "here")), (None, None));
    world.input(a, Input::Wall(WALL.plus_ms(602_000)));
    world.connect(a, guest);
    world.run(60 * S);
    assert_eq!(world.role_of(a, guest), Some(Role::Member));
    assert!(world.read_key(a, "here").is_some());
}
