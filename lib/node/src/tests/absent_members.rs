//! A client that waits for an absent member makes its node dial that member.

use super::*;

const MINUTE: Duration = Duration::from_secs(60);

/// Three members. Returns the first, and the last, which has been absent for ten minutes.
fn world_with_an_absent_member() -> (World, NodeId, NodeId) {
    let mut world = World::new();
    let [a, b, absent] = [1, 2, 3].map(|n| world.join(n));
    world.connect(a, b);
    world.connect(a, absent);
    world.run(Duration::from_secs(5));
    world.fails_dials = true;
    world.hosts.stop(world.hosts.host_of(&absent).unwrap());
    for peer in [a, b] {
        world.links.retain(|link| *link != (peer, absent));
        world.input(peer, Input::Disconnected { peer: absent, reason: DisconnectCause::Reset });
    }
    world.run(10 * MINUTE);
    world.failed_dials.clear();
    (world, a, absent)
}

fn write(wait: Wait, wait_until: Option<Moment>) -> Input {
    let ops = vec![set("note", "hello")];
    Gossip::Write { request: RequestId(1), ops, wait, wait_until, has_undo: false }.into()
}

#[test]
fn a_wait_dials_an_absent_member_every_ten_seconds_if_it_needs_that_member() {
    /// The dials that the two nodes may make in a minute by themselves.
    const IDLE_MAX: usize = 4;
    for (wait, expected) in [(Wait::All, 6..=6 + IDLE_MAX), (Wait::Count(2), 0..=IDLE_MAX)] {
        let (mut world, a, _) = world_with_an_absent_member();
        world.input(a, write(wait, Some(world.now() + MINUTE)));
        world.run(MINUTE);
        assert!(expected.contains(&world.failed_dials.len()), "{wait:?}: {}", world.failed_dials.len());
    }
}

#[test]
fn a_read_dials_the_absent_writer_of_its_token() {
    let (mut world, a, absent) = world_with_an_absent_member();
    let replica = chinwag_base::ReplicaId { node: absent, generation: Generation::new(4) };
    let token = vec![Dot { replica, counter: 1 }];
    world.input(a, Input::Await { request: RequestId(1), token, until: world.now() + MINUTE });
    world.run(MINUTE);
    assert!(world.failed_dials.len() >= 6, "{}", world.failed_dials.len());
}

#[test]
fn a_wait_that_fails_at_once_dials_the_member_that_it_lacks() {
    let (mut world, a, absent) = world_with_an_absent_member();
    // Wait for a time in which the limit of one dial in ten seconds doesn't apply.
    while world.now().since(world.node(a).membership().last_failed_dial(&absent).unwrap().0) < MINUTE / 6 {
        world.run(Duration::from_secs(1));
    }
    world.failed_dials.clear();
    world.input(a, write(Wait::All, None));
    world.run(Duration::from_millis(100));
    assert!(world.replies.contains_key(&(a, RequestId(1))));
    assert_eq!(world.failed_dials, [absent]);
}

#[test]
fn a_put_dials_an_absent_owner_only_if_its_quorum_needs_that_owner() {
    let all = chinwag_dht::Quorum::ALL.awaiting_offline(true);
    for (quorum, expected) in [(Some(all), 6..=10), (None, 0..=4)] {
        let (mut world, a, _) = world_with_an_absent_member();
        let edit = chinwag_dht::Edit::Set(chinwag_base::Value::new("hello".as_bytes()).unwrap());
        let op = chinwag_dht::RecordOp::Put { key: "note".parse().unwrap(), edit, expires: None, quorum };
        world.input(a, Dht::Request { request: RequestId(1), op, until: world.now() + MINUTE });
        world.run(MINUTE);
        assert!(expected.contains(&world.failed_dials.len()), "{quorum:?}: {}", world.failed_dials.len());
    }
}
