//! Tests of a node that takes part in membership before its replicated state is read from disk.

use super::*;
use chinwag_base::ReplicaId;
use chinwag_crdt::Replica;
use chinwag_gossip::Event::ExchangeAbandoned;

#[test]
fn a_node_joins_membership_at_once_and_replicates_once_its_state_is_loaded() {
    for has_writes in [false, true] {
        let mut world = World::new();
        let a = world.join(1);
        let crashed = world.join(3);
        let mut build = None;
        let b = world.join_with(2, Role::Member, |config, me, now| {
            let (node, builder) = Node::without_state(config, me, Recovered::default(), 2, now);
            build = Some(builder);
            node
        });
        world.connect(a, b);
        world.connect(crashed, b);
        world.run(4 * LATENCY);
        assert_eq!(world.node(a).membership().member(world.now(), &b).unwrap().state, MemberState::Alive);

        let wall = world.node(a).gossip().wall();
        let mut state = chinwag_gossip::Recovered::default();
        if has_writes {
            let mut earlier = Replica::new(ReplicaId { node: b, generation: Generation::new(1) });
            earlier.stage_local(&[set("stored", "v")], wall).unwrap();
            let signer = Signer::new(Keypair::from_secret([2; 32]), OverlayId::of_root(&world.root.id()));
            state.rows.push((1, Row::Bundle(signer.sign(earlier.staged()).remove(0))));
            world.write(a, 1, set("meanwhile", "v"), Wait::All);
        }
        world.run(Duration::from_secs(3));
        assert_eq!(world.node(b).gossip().replica().position(), 0, "a row would overwrite one on the disk");
        assert!(world.replies.is_empty());

        world.hosts.stop(world.hosts.host_of(&crashed).unwrap());
        world.disconnect(crashed, b);
        let now = world.now();
        let host = world.hosts.host_of(&b).unwrap();
        world.hosts.core_mut(host).unwrap().recover(now, wall, build.unwrap()(state));
        assert_eq!(world.node(b).gossip().peers().map(|view| view.peer).collect::<Vec<_>>(), [a]);
        world.input(b, Input::Tick);
        world.run(Duration::from_millis(500));
        for id in [a, b] {
            assert_eq!(world.node(id).gossip().replica().len(), 2 * usize::from(has_writes));
        }
        assert_eq!(world.replies.len(), usize::from(has_writes));

        world.run(Duration::from_secs(15));
        let is_abandoned =
            |event: &Event| matches!(event, Event::Gossip(ExchangeAbandoned { peer, .. }) if *peer == b);
        assert!(!world.events.iter().any(|(id, event)| *id == a && is_abandoned(event)));
    }
}

#[test]
fn the_next_version_is_common_once_all_members_have_announced_it() {
    let next = PROTOCOL_VERSION + 1;
    for version_of_b in [PROTOCOL_VERSION, next] {
        let mut world = World::new();
        let [a, b] = [(1, next), (2, version_of_b)].map(|(n, version)| {
            world.join_with(n, Role::Member, |mut config, me, now| {
                config.membership.protocols.1 = version;
                Node::new(config, me, Recovered::default(), n.into(), now)
            })
        });
        world.connect(a, b);
        world.run(Duration::from_secs(1));
        assert_eq!(crate::member_feed::common_protocol(world.node(a).membership()), version_of_b);
    }
}

#[test]
fn a_node_that_has_stored_a_newer_kind_closes_older_connections() {
    let mut world = World::new();
    let a = world.join(1);
    let mut build = None;
    let b = world.join_with(2, Role::Member, |config, me, now| {
        let (node, builder) = Node::without_state(config, me, Recovered::default(), 2, now);
        build = Some(builder);
        node
    });
    world.connect(a, b);
    let mut state = chinwag_gossip::Recovered::default();
    state.checkpoint.protocol_min = PROTOCOL_VERSION + 1;
    let now = world.now();
    let host = world.hosts.host_of(&b).unwrap();
    world.hosts.core_mut(host).unwrap().recover(now, WALL, build.unwrap()(state));
    world.input(b, Input::Tick);
    assert_eq!((world.node(b).protocol_min(), &world.closed), (PROTOCOL_VERSION + 1, &vec![(b, a)]));

    let late = keypair(3).id();
    world.admit(b, late, Role::Member);
    assert_eq!((world.closed.last(), world.node(b).gossip().peers().count()), (Some(&(b, late)), 0));
}
