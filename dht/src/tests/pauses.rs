//! A member that needs its link for keys pauses the handoff of blobs to and from itself.

use super::world::*;
use crate::testing::{node, replica};
use crate::{Blob, Event, Input, Message, PausedPeers, RecordKey, RecordOp};
use chinwag_base::limits::HANDOFF_RECORDS_MAX;
use chinwag_crdt::Dot;

const LAPTOP: u8 = 3;
const CHUNKS: u8 = 40;

fn key(chunk: u8) -> RecordKey {
    RecordKey::Blob(Blob::from([chunk]).hash())
}

fn put_chunk(chunk: u8) -> RecordOp {
    let pin = Dot::new(replica(1), 1);
    RecordOp::PutChunk { bytes: [chunk].into(), pin, may_be_stored: false, quorum: None }
}

fn has_file(world: &World, n: u8) -> bool {
    (0..CHUNKS).all(|chunk| world.holders(&key(chunk)).contains(&n))
}

fn pause(world: &mut World, n: u8, peers: PausedPeers) {
    world.handle(usize::from(n) - 1, Input::PauseHandoff(peers));
}

/// Three members, of which the `absent` ones have just returned, and lack a file.
fn after_an_absence(absent: &[u8]) -> World {
    let mut world = World::with_nodes(3);
    absent.iter().for_each(|n| world.stop(*n));
    let writer = world.running_nodes()[0];
    for chunk in 0..CHUNKS {
        assert!(world.execute_op(writer, put_chunk(chunk)).0.result.is_ok());
    }
    world.run(ms(4_000));
    world.blob_routes.clear();
    absent.iter().for_each(|n| world.restart(*n));
    world
}

#[test]
fn no_chunk_reaches_a_paused_member_and_each_does_once_afterwards() {
    let mut world = after_an_absence(&[LAPTOP]);
    pause(&mut world, LAPTOP, PausedPeers::All);
    world.run(ms(100_000));
    assert_eq!(world.blob_routes, []);
    assert!(world.dht(LAPTOP).is_reception_paused());
    assert!(world.events.contains(&(1, Event::HandoffPaused { to: node(LAPTOP), by: node(LAPTOP) })));

    pause(&mut world, LAPTOP, PausedPeers::default());
    assert!(!world.dht(LAPTOP).is_reception_paused());
    world.run(ms(1_500));
    assert!(has_file(&world, LAPTOP));
    assert_eq!(world.blob_routes.len(), CHUNKS.into());
}

#[test]
fn no_chunk_leaves_a_paused_member() {
    let mut world = after_an_absence(&[1, 2]);
    pause(&mut world, LAPTOP, PausedPeers::All);
    world.run(ms(30_000));
    assert_eq!(world.blob_routes, []);

    pause(&mut world, LAPTOP, PausedPeers::default());
    world.run(ms(1_500));
    assert!(has_file(&world, 1) && has_file(&world, 2));
}

#[test]
fn a_pause_with_one_peer_leaves_the_others_alone() {
    let mut world = after_an_absence(&[1, 2]);
    pause(&mut world, LAPTOP, PausedPeers::Only([node(1)].into()));
    world.run(ms(4_000));
    assert!(has_file(&world, 2));
    assert!(!world.blob_routes.contains(&(LAPTOP, 1)));
}

#[test]
fn a_running_handoff_stops_after_the_chunks_that_it_has_sent() {
    for pause_ms in [500, 3_000, 5_500, 8_000, 20_000] {
        let mut world = after_an_absence(&[LAPTOP]);
        world.run_until(ms(4_000), "a first chunk", |world| !world.blob_routes.is_empty());
        pause(&mut world, LAPTOP, PausedPeers::All);
        world.run(ms(pause_ms));
        assert!(world.blob_routes.len() <= HANDOFF_RECORDS_MAX, "{pause_ms} ms: {:?}", world.blob_routes);

        pause(&mut world, LAPTOP, PausedPeers::default());
        world.run(ms(1_500));
        assert!(has_file(&world, LAPTOP), "{pause_ms} ms");
        assert_eq!(world.blob_routes.len(), CHUNKS.into(), "{pause_ms} ms");
    }
}

#[test]
fn a_request_to_pause_that_is_not_repeated_ends_after_ten_seconds() {
    let mut world = after_an_absence(&[1, 2]);
    for peer in [1, 2] {
        let request = Input::Message { from: node(peer), message: Message::PauseHandoff };
        world.handle(usize::from(LAPTOP) - 1, request);
    }
    world.run(ms(9_900));
    assert_eq!(world.blob_routes, []);
    world.run(ms(1_500));
    assert!(has_file(&world, 1) && has_file(&world, 2));
}

#[test]
fn other_traffic_prolongs_a_request_to_pause_for_a_minute_at_most() {
    let mut world = after_an_absence(&[1, 2]);
    let from_peers = |world: &mut World, message: Message| {
        for peer in [1, 2] {
            world.handle(
                usize::from(LAPTOP) - 1,
                Input::Message { from: node(peer), message: message.clone() },
            );
        }
    };
    from_peers(&mut world, Message::PauseHandoff);
    for second in 0..62 {
        assert!(second >= 60 || world.blob_routes.is_empty());
        from_peers(&mut world, Message::Progress);
        world.run(ms(1_000));
    }
    assert!(has_file(&world, 1) && has_file(&world, 2));
}

#[test]
fn a_leave_ends_the_pause_of_its_sessions() {
    let mut world = after_an_absence(&[1, 2]);
    (1..=LAPTOP).for_each(|n| pause(&mut world, n, PausedPeers::All));
    world.run(ms(4_000));
    world.set_leaving(LAPTOP, true);
    world.run_until(ms(4_000), "the leave", |world| world.dht(LAPTOP).sole_copies() == 0);
}

#[test]
fn the_requests_of_clients_do_not_wait() {
    let mut world = after_an_absence(&[LAPTOP]);
    (1..=LAPTOP).for_each(|n| pause(&mut world, n, PausedPeers::All));
    world.run(ms(4_000));

    let (reply, _) = world.execute_op(LAPTOP, RecordOp::Get { key: key(0), quorum: None });
    assert_eq!(values(&reply), ["1 bytes"]);
    for writer in [1, LAPTOP] {
        assert!(world.execute_op(writer, put_chunk(CHUNKS + writer)).0.result.is_ok());
        world.run(ms(200));
        assert_eq!(world.holders(&key(CHUNKS + writer)).len(), 3);
    }
}

#[test]
fn a_handoff_without_blobs_does_not_pause() {
    let mut world = World::with_nodes(3);
    world.stop(LAPTOP);
    world.put(1, "k", "v");
    world.restart(LAPTOP);
    pause(&mut world, LAPTOP, PausedPeers::All);
    world.run(ms(4_000));
    assert!(world.holders(&cell("k")).contains(&LAPTOP));
}

#[test]
fn a_pause_among_members_that_are_in_sync_costs_no_message() {
    let mut world = after_an_absence(&[LAPTOP]);
    world.run(ms(70_000));
    pause(&mut world, LAPTOP, PausedPeers::All);
    world.run(ms(10_000));
    assert!(!world.sent.contains_key("pause"));
}
