//! A write with an undo hands over exactly the values that it deletes.

use super::transfer::settle;
use super::world::*;
use crate::{Event, WriteError};
use chinwag_crdt::KeyContent;

fn saved(world: &World) -> Vec<(String, KeyContent)> {
    let values = world.nodes[0].undos.iter().flat_map(|undo| &undo.deleted.values);
    values.map(|(key, read)| (key.to_string(), read.content.clone())).collect()
}

#[test]
fn an_undo_has_the_writes_that_were_queued_before_it_and_no_later_one() {
    let mut world = World::new(2, 1);
    for by in [1, 2, 4] {
        world.write(0, vec![increment("n", by)]);
    }
    let request = world.write_with_undo(0, vec![delete("n")]);
    world.write(0, vec![increment("n", 8)]);
    settle(&mut world);
    assert!(world.written(request).met);
    assert_eq!(saved(&world), [("n".to_owned(), KeyContent::counter(7))]);
    assert_eq!(world.read(1, "n"), Some(KeyContent::counter(8)));
}

#[test]
fn an_undo_that_cannot_be_saved_fails_no_other_write() {
    let mut world = World::new(2, 2);
    world.write(0, vec![increment("n", 1)]);
    settle(&mut world);
    world.nodes[0].cannot_save = true;

    world.write(1, vec![increment("n", 2)]);
    let before = [4, 8].map(|by| world.write(0, vec![increment("n", by)]));
    let refused = world.write_with_undo(0, vec![delete("n")]);
    let after = world.write(0, vec![increment("n", 16)]);
    settle(&mut world);
    assert_eq!(world.reply(refused), Some(&Err(WriteError::UndoFailed)));
    assert!(before.iter().chain([&after]).all(|request| world.written(*request).met));
    assert_eq!(world.read(1, "n"), Some(KeyContent::counter(31)));
    assert_eq!(world.count(|event| matches!(event, Event::StorageFailed { .. })), 0);
}

#[test]
fn a_received_write_does_not_wait_for_a_queue_of_undos() {
    let mut world = World::new(2, 3);
    let keys = Vec::from_iter((0..500).map(|n| format!("k{n}")));
    world.write(0, keys.iter().map(|key| increment(key, 1)).collect());
    settle(&mut world);
    for key in &keys {
        world.write_with_undo(0, vec![delete(key)]);
    }
    world.write(1, vec![set("news", "v")]);
    while world.read(0, "news").is_none() {
        world.run(std::time::Duration::from_millis(1));
    }
    assert!(saved(&world).len() < 100, "{} deletes came first", saved(&world).len());
    settle(&mut world);
    assert_eq!(saved(&world).len(), keys.len());
}
