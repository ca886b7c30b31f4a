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
