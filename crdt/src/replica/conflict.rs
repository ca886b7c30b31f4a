//! Conflicts: keys on which concurrent writes have left more than a plain read shows.
//!
//! For example, ada sets `colour` to "green" while bob sets it to "blue". A read shows only the later value,
//! and [`Replica::conflict`] returns both.
//!
//! A register may hold different values, a counter different bases, and a key several kinds, a map among them.
//! Each lasts until a write replaces it, or the key is deleted. The store indexes these keys, so that finding
//! them doesn't cost a scan. The index ignores leases; this module checks what readers see.

use super::Replica;
use crate::{KeyContent, Kind, Sibling};
use chinwag_base::Key;

/// The conflicting results of concurrent writes to a key or field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Conflict {
    /// The concurrent values of a register or a counter, starting with the value that readers see.
    /// There are at least two, and all differ.
    Values(Vec<Sibling>),
    /// Two or more kinds.
    Kinds(Vec<Kind>),
}

impl Replica {
    /// Returns the conflict on `key`, or else on the nearest map that contains `key`, together with the
    /// conflicting key.
    pub fn conflict(&self, key: &Key) -> Option<(Key, Conflict)> {
        let indexed = self.cells.conflicts();
        if indexed.is_empty() {
            return None;
        }
        for key in std::iter::once(key.clone()).chain(key.parents()) {
            if indexed.contains(&key)
                && let Some(conflict) = self.visible_conflict(&key)
            {
                return Some((key, conflict));
            }
        }
        None
    }

    /// The root keys after `after` that store a conflict, on the key itself or on a field, sorted. `after`
    /// needn't be a valid key. Like [`Replica::keys_after`], this includes what leases hide.
    pub fn conflicts_after<'a>(&'a self, after: &'a str) -> impl Iterator<Item = Key> + 'a {
        let indexed = self.cells.conflicts();
        let keys = match after.parse::<Key>() {
            Ok(key) => indexed.range(key..),
            Err(_) => indexed.range::<Key, _>(..),
        };
        let keys = keys.filter(move |key| key.root_str() > after);
        // The fields of one map are adjacent, so comparing with the previous root lists each root once.
        let mut previous_root = None;
        let first_of_each_root = keys.filter(move |key| {
            let is_new_root = previous_root != Some(key.root_str());
            previous_root = Some(key.root_str());
            is_new_root
        });
        first_of_each_root.map(Key::root)
    }

    /// Whether readers see a conflict on this root key or on one of its fields.
    pub fn shows_conflict(&self, root: &Key) -> bool {
        let indexed = self.cells.conflicts().range::<Key, _>(root..);
        let mut own = indexed.take_while(|key| key.root_str() == root.as_str());
        own.any(|key| self.visible_conflict(key).is_some())
    }

    fn visible_conflict(&self, key: &Key) -> Option<Conflict> {
        let kinds = self.kinds(key);
        if kinds.len() > 1 {
            return Some(Conflict::Kinds(kinds));
        }
        let content = self.cells.shown(key).read_kind(*kinds.first()?)?;
        let (KeyContent::Register { siblings, .. } | KeyContent::Counter { siblings, .. }) = content else {
            return None;
        };
        let values = Vec::from_iter(Sibling::distinct(&siblings).into_iter().cloned());
        (values.len() > 1).then_some(Conflict::Values(values))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Op;
    use crate::tests::world::{World, delete, increment, key, set, value};

    fn field(name: &str, text: &str) -> Op {
        Op::Set { key: key("map").field(name).unwrap(), value: value(text) }
    }

    /// Two replicas after they have exchanged these concurrent writes.
    fn world_after_concurrent_writes(writes: Vec<(Op, Op)>) -> World {
        let mut world = World::new(2);
        for (one, other) in writes {
            world.write(0, one).unwrap();
            world.write(1, other).unwrap();
        }
        world.converge();
        world
    }

    fn conflicting_keys_after(world: &World, after: &str) -> Vec<String> {
        let of = |at: usize| {
            world.replicas[at].conflicts_after(after).map(|key| key.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(of(0), of(1));
        of(0)
    }

    #[test]
    fn concurrent_values_and_kinds_are_conflicts_until_the_next_write() {
        let mut world = world_after_concurrent_writes(vec![
            (set("note", "a"), set("note", "b")),
            (set("same", "v"), set("same", "v")),
            (increment("sum", 1), increment("sum", 2)),
            (set("kinds", "a"), increment("kinds", 1)),
            (field("x", "a"), field("x", "b")),
            (field("y", "a"), field("y", "b")),
        ]);
        assert_eq!(conflicting_keys_after(&world, ""), ["kinds", "map", "note"]);
        assert_eq!(conflicting_keys_after(&world, "map"), ["note"]);
        assert!(
            matches!(world.replicas[0].conflict(&key("note")), Some((_, Conflict::Values(v))) if v.len() == 2)
        );
        world.write(0, set("note", "c")).unwrap();
        world.write(1, delete("kinds", Some(Kind::Counter))).unwrap();
        world.converge();
        assert_eq!(conflicting_keys_after(&world, ""), ["map"]);
    }

    #[test]
    fn a_register_beside_a_map_is_a_conflict_in_either_order_of_arrival() {
        let mut world = world_after_concurrent_writes(vec![(set("map", "a"), field("x", "b"))]);
        assert_eq!(conflicting_keys_after(&world, ""), ["map"]);
        let found = world.replicas[0].conflict(&key("map").field("x").unwrap());
        assert_eq!(found, Some((key("map"), Conflict::Kinds(vec![Kind::Register, Kind::Map]))));
        world.write(0, delete("map", Some(Kind::Register))).unwrap();
        world.converge();
        assert!(world.replicas[1].store().conflicts().is_empty());
    }

    #[test]
    fn one_replica_restores_a_conflict_by_concurrent_writes() {
        let concurrent = |op| Op::Concurrent { op: Box::new(op) };
        let mut world = World::new(2);
        for op in
            [set("note", "a"), concurrent(set("note", "b")), set("map", "a"), concurrent(field("x", "b"))]
        {
            world.write(0, op).unwrap();
        }
        world.write(0, concurrent(increment("map", 1))).unwrap();
        world.converge();
        let Some((_, Conflict::Values(values))) = world.replicas[1].conflict(&key("note")) else { panic!() };
        assert_eq!(values.into_iter().map(|one| one.value).collect::<Vec<_>>(), [value("b"), value("a")]);
        let kinds = Conflict::Kinds(vec![Kind::Register, Kind::Counter, Kind::Map]);
        assert_eq!(world.replicas[1].conflict(&key("map")), Some((key("map"), kinds)));

        world.write(1, set("note", "c")).unwrap();
        world.converge();
        assert_eq!(conflicting_keys_after(&world, ""), ["map"]);
        for _ in 1..chinwag_base::limits::RESTORED_VALUES_MAX {
            world.write(0, concurrent(set("note", "d"))).unwrap();
        }
        let refused = world.write(0, concurrent(set("note", "d"))).unwrap_err();
        assert_eq!(refused, crate::OpError::RegisterFull { key: key("note") });
    }

    #[test]
    fn conflicts_are_found_again_in_a_checkpoint() {
        let world = world_after_concurrent_writes(vec![
            (set("map", "a"), field("x", "b")),
            (set("note", "a"), set("note", "b")),
        ]);
        let before = world.replicas[0].store();
        let mut builder = crate::CellStoreBuilder::default();
        before.range(..).for_each(|(key, cell)| builder.put(key.clone(), cell.parts()));
        let mut store = crate::store::CellStore::default();
        store.load(builder, &[]);
        assert_eq!((store.conflicts(), store.conflicts().len()), (before.conflicts(), 2));
    }
}
