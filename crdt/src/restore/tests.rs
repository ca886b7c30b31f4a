use super::*;
use crate::tests::world::with_lease;
use crate::tests::world::{NOON, add, delete, enable, increment, key, remove, replica_id, set, value};
use crate::{Bundle, UNSIGNED};
use chinwag_base::{Generation, ReplicaId};

/// A member before the damage of its store, and the state that the overlay has afterwards.
struct Scene {
    damaged: Replica,
    present: Replica,
    now: WallTime,
}

impl Scene {
    fn new() -> Self {
        let restarted = ReplicaId { generation: Generation::new(2), ..replica_id(1) };
        Scene { damaged: Replica::new(replica_id(1)), present: Replica::new(restarted), now: NOON }
    }

    /// Writes that only the damaged cells have.
    fn lost(&mut self, ops: impl IntoIterator<Item = Op>) -> Vec<Bundle> {
        let write = |op| {
            self.now = self.now.plus_ms(1);
            self.damaged.stage_local(&[op], self.now).unwrap();
            let bundle = Bundle::new(self.damaged.staged().to_vec(), UNSIGNED).unwrap();
            self.damaged.commit();
            bundle
        };
        ops.into_iter().map(write).collect()
    }

    /// Writes that a log or a peer has too.
    fn shared(&mut self, ops: impl IntoIterator<Item = Op>) {
        for bundle in self.lost(ops) {
            self.present.recover(bundle);
        }
    }

    /// Writes that the damaged store never had.
    fn later(&mut self, ops: impl IntoIterator<Item = Op>) {
        self.now = self.now.plus_ms(1);
        self.present.stage_local(&Vec::from_iter(ops), self.now).unwrap();
        self.present.commit();
    }

    /// As a truncation of the log, or a state transfer.
    fn forget_log(&mut self) {
        let checkpoint = self.present.full_checkpoint();
        self.present = Replica::new(self.present.me());
        self.present.recover_checkpoint(checkpoint);
    }

    fn plan(&self, name: &str) -> KeyRestore {
        let mut saved = Replica::new(ReplicaId::ZERO);
        saved.recover_checkpoint(self.damaged.full_checkpoint());
        Restore::new(saved, &self.present).plan(&self.present, &key(name), self.now)
    }

    fn restore(&mut self, name: &str) -> Option<KeyContent> {
        let KeyRestore::Write(ops) = self.plan(name) else { panic!("{name}: {:?}", self.plan(name)) };
        self.later(ops);
        self.present.get(&key(name))
    }
}

fn elements(all: &[&str]) -> Option<KeyContent> {
    Some(KeyContent::Set(all.iter().map(|element| value(element)).collect()))
}

#[test]
fn each_kind_is_restored_once() {
    let mut scene = Scene::new();
    let conflicts = [set("values", "a"), concurrent(set("values", "b"))];
    let kinds = [set("kinds", "a"), concurrent(increment("kinds.n", 1))];
    scene.lost([set("k", "v"), increment("n", -3), increment("zero", 0), add("s", "e"), enable("f")]);
    scene.lost([set("m.a", "v"), increment("m.b.c", 2)].into_iter().chain(conflicts).chain(kinds));
    for name in ["k", "n", "zero", "s", "f", "m", "values", "kinds"] {
        let restored = scene.restore(name);
        assert!(is_same(restored.as_ref(), scene.damaged.get(&key(name)).as_ref()), "{restored:?}");
        assert_eq!(scene.plan(name), KeyRestore::Unneeded, "{name}");
    }
}

#[test]
fn a_counter_and_a_set_are_not_left_as_fragments() {
    let mut scene = Scene::new();
    scene.lost([increment("stock", 100), add("friends", "ann")]);
    let checkpoint = scene.damaged.full_checkpoint();
    scene.damaged = Replica::new(replica_id(2));
    scene.damaged.recover_checkpoint(checkpoint);
    scene.shared([increment("stock", 1), add("friends", "dan")]);
    assert_eq!(scene.restore("stock"), Some(KeyContent::Counter(101)));
    assert_eq!(scene.restore("friends"), elements(&["ann", "dan"]));
}

#[test]
fn only_the_lost_increments_of_a_run_are_added() {
    let mut scene = Scene::new();
    scene.shared([increment("n", 100), increment("reset", 100)]);
    scene.lost([increment("n", 5), increment("reset", 5)]);
    scene.later([delete("reset", None)]);
    scene.forget_log();
    assert_eq!(scene.restore("n"), Some(KeyContent::Counter(105)));
    assert_eq!(scene.restore("reset"), Some(KeyContent::Counter(5)));
}

#[test]
fn a_lost_write_replaces_the_value_that_it_had_replaced() {
    let mut scene = Scene::new();
    scene.shared([set("k", "old"), set("retyped", "old")]);
    scene.lost([set("k", "new"), delete("retyped", None), increment("retyped", 7)]);
    assert!(is_same(scene.restore("k").as_ref(), scene.damaged.get(&key("k")).as_ref()));
    assert_eq!(scene.restore("retyped"), Some(KeyContent::Counter(7)));
}

#[test]
fn a_key_with_a_write_that_the_damaged_store_lacked_stays() {
    let mut scene = Scene::new();
    scene.lost([set("k", "old"), increment("n", 100), add("s", "a"), set("m.a", "v")]);
    scene.later([set("k", "new"), increment("n", 1), add("s", "b"), set("m.b", "v")]);
    for name in ["k", "n", "s", "m"] {
        assert_eq!(scene.plan(name), KeyRestore::Superseded, "{name}");
    }
}

#[test]
fn a_key_that_was_deleted_since_the_damage_stays_deleted() {
    let mut scene = Scene::new();
    scene.lost([set("k", "old"), set("m.a", "v"), increment("n", 100)]);
    scene.later([set("k", "new"), set("m.a", "new"), increment("n", 1)]);
    scene.later([delete("k", None), delete("m.a", None), delete("n", None)]);
    for name in ["k", "m", "n"] {
        assert_eq!(scene.plan(name), KeyRestore::Superseded, "{name}");
    }
}

#[test]
fn a_value_that_a_known_write_has_removed_is_not_written() {
    let mut scene = Scene::new();
    scene.shared([set("deleted", "v"), increment("reset", 1), add("s", "eve")]);
    scene.lost([add("s", "joe"), set("pending", "v")]);
    scene.later([delete("deleted", None), delete("reset", None), remove("s", "eve")]);
    // The overlay has this delete without its write, and the saved row is older than the delete.
    let saved = scene.damaged.full_checkpoint();
    scene.shared([delete("pending", None)]);
    scene.damaged = Replica::new(replica_id(1));
    scene.damaged.recover_checkpoint(saved);
    scene.forget_log();
    for name in ["deleted", "reset", "pending"] {
        assert_eq!(scene.plan(name), KeyRestore::Unneeded, "{name}");
    }
    assert_eq!(scene.restore("s"), elements(&["joe"]));
}

#[test]
fn no_element_and_no_field_is_removed() {
    let mut scene = Scene::new();
    scene.shared([add("s", "eve"), set("m.a", "v")]);
    scene.lost([remove("s", "eve"), add("s", "joe"), delete("m.a", None), set("m.b", "v")]);
    assert_eq!(scene.restore("s"), elements(&["eve", "joe"]));
    let Some(KeyContent::Map(fields)) = scene.restore("m") else { panic!("a map") };
    assert!(fields.keys().eq(["a", "b"]));
}

#[test]
fn an_outdated_row_does_not_replace_a_later_value() {
    let mut scene = Scene::new();
    scene.lost([set("k", "first")]);
    let outdated = scene.damaged.full_checkpoint().cells;
    scene.lost([set("k", "second")]);
    scene.shared([set("k", "third")]);
    let saved = crate::Checkpoint { cells: outdated, ..scene.damaged.full_checkpoint() };
    scene.damaged = Replica::new(replica_id(1));
    scene.damaged.recover_checkpoint(saved);
    assert_eq!(scene.plan("k"), KeyRestore::Superseded);
}

#[test]
fn a_key_that_was_restored_and_then_deleted_does_not_return() {
    let mut scene = Scene::new();
    scene.lost([set("k", "v"), set("other", "v")]);
    scene.restore("k");
    scene.later([record([&key("k")], 1), delete("k", None)]);
    scene.forget_log();
    assert_eq!(scene.plan("k"), KeyRestore::Superseded);
    assert!(scene.restore("other").is_some());
}

#[test]
fn a_value_keeps_the_end_of_its_lease() {
    let mut scene = Scene::new();
    scene.lost([with_lease(LeaseDuration::Ms(10_000), set("k", "v"))]);
    scene.lost([with_lease(LeaseDuration::Ms(10), set("expired", "v"))]);
    scene.lost([with_lease(LeaseDuration::Ephemeral, add("ephemeral", "e"))]);
    scene.now = scene.now.plus_ms(3_998);
    assert_eq!([scene.plan("expired"), scene.plan("ephemeral")], [KeyRestore::Expired, KeyRestore::Unneeded]);
    let KeyRestore::Write(ops) = scene.plan("k") else { panic!("writes") };
    assert_eq!(ops[0].split_conditions_and_lease().1, Some(LeaseDuration::Ms(6_000)));
}

#[test]
fn a_write_between_the_plan_and_its_commit_refuses_the_plan() {
    let mut scene = Scene::new();
    scene.lost([set("k", "old")]);
    let KeyRestore::Write(ops) = scene.plan("k") else { panic!("writes") };
    scene.later([set("k", "new")]);
    assert!(matches!(scene.present.stage_local(&ops, scene.now), Err(crate::OpError::Unmet { .. })));
}

#[test]
fn an_announcement_counts_only_on_other_members_and_while_its_process_runs() {
    let mut scene = Scene::new();
    let me = replica_id(1);
    let mut other = Replica::new(replica_id(2));
    other.set_present(me.node, Some(me.generation));
    other.recover(scene.lost([announcement(me.node)]).remove(0));
    assert_eq!([other_announcer(&scene.damaged), other_announcer(&other)], [None, Some(me.node)]);
    other.set_present(me.node, None);
    assert_eq!(other_announcer(&other), None);
    other.set_present(me.node, Some(me.generation));
    other.recover(scene.lost([withdrawal(me.node)]).remove(0));
    assert_eq!(other_announcer(&other), None);
}
