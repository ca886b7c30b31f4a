//! A client that applies the changes of a watch has the replica's content after every commit.

use super::*;
use chinwag_base::limits::SLICE_CELLS_MAX;
use chinwag_base::{Generation, Key, Keypair, ReplicaId, Value as CellValue};
use chinwag_crdt::{Entry, KeyContent, LeaseDuration, Op, Staged};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

/// The content of one CRDT type at a key or field: a register's value, a counter's sum, a set's elements, or
/// an empty string for a flag.
type Leaf = BTreeSet<Vec<u8>>;
/// The contents of a whole replica, by key, field path and CRDT type.
type Leaves = BTreeMap<(String, Vec<String>, CellKind), Leaf>;

/// Applies a change as `docs/src/reference/http.md` specifies.
fn apply_to_mirror(mirror: &mut Leaves, change: &Change) {
    let Change { key, field, what, other_kinds, .. } = change;
    mirror.retain(|(of, at, kind), _| {
        let is_here = of == key && at == field;
        let is_beneath = of == key && at.len() > field.len() && at.starts_with(field);
        let goes = Some(*kind) != what.kind() && !other_kinds.contains(kind);
        let goes_beneath = !other_kinds.contains(&CellKind::Map);
        !(is_here && goes || is_beneath && goes_beneath)
    });

    let Some(kind) = what.kind() else { return };
    let place = (key.clone(), field.clone(), kind);
    let leaf = mirror.entry(place.clone()).or_default();
    let one = |bytes: &[u8]| Leaf::from([bytes.to_vec()]);
    match what {
        AppliedOp::Set { value } | AppliedOp::Merge { value } => *leaf = one(value.as_bytes()),
        AppliedOp::Incr { count, .. } => *leaf = one(count.to_string().as_bytes()),
        AppliedOp::Enable {} => *leaf = one(b""),
        AppliedOp::Add { value } => drop(leaf.insert(value.as_bytes().to_vec())),
        AppliedOp::Rm { value } => drop(leaf.remove(value.as_bytes())),
        AppliedOp::Disable {} | AppliedOp::Del {} => leaf.clear(),
        other => panic!("{other:?}"),
    }
    if leaf.is_empty() {
        mirror.remove(&place);
    }
}

fn visible_leaves(replica: &Replica) -> Leaves {
    fn add(read: KeyContent, key: &str, field: &[String], leaves: &mut Leaves) {
        let kind = read.kind().map(cell_kind);
        let leaf: Leaf = match read {
            KeyContent::Register { value, .. } => [value.as_bytes().to_vec()].into(),
            KeyContent::Counter { total: count, .. } => [count.to_string().into_bytes()].into(),
            KeyContent::Set(elements) => elements.iter().map(|element| element.as_bytes().to_vec()).collect(),
            KeyContent::Flag => [Vec::new()].into(),
            KeyContent::Conflict(reads) => {
                return reads.into_iter().for_each(|read| add(read, key, field, leaves));
            }
            KeyContent::Map(fields) => {
                return fields.into_iter().for_each(|(name, read)| {
                    add(read, key, &[field, &[name]].concat(), leaves);
                });
            }
        };
        leaves.insert((key.to_owned(), field.to_owned(), kind.unwrap()), leaf);
    }

    let mut leaves = Leaves::new();
    for key in replica.keys() {
        add(replica.get(&key).unwrap(), key.as_str(), &[], &mut leaves);
    }
    leaves
}

/// A replica, and a client's mirror of it.
struct WatchedReplica {
    replica: Replica,
    mirror: Leaves,
    step_leases_max: usize,
}

impl WatchedReplica {
    fn new(seed: u8) -> Self {
        let node = Keypair::from_secret([seed; 32]).id();
        let replica = Replica::new(ReplicaId { node, generation: Generation::new(1) });
        WatchedReplica { replica, mirror: Leaves::new(), step_leases_max: usize::MAX }
    }

    /// What a watch receives of one step of the unreported leases.
    fn report_leases(&mut self, max: usize) -> Vec<Change> {
        let keys = self.replica.take_lease_changes(max);
        keys.iter()
            .flat_map(|(_, changes)| of_leases(NOW, changes, &self.replica, &Names::default()))
            .collect()
    }

    /// Passes `changes` to the mirror. It must equal the replica unless leases are unreported.
    fn assert_mirrors(&mut self, changes: Vec<chinwag_crdt::Change>) -> Result<(), TestCaseError> {
        let mut seen = Vec::new();
        let path = Path::Transferred { from: self.replica.me().node };
        for change in &changes {
            seen.extend(of_applied(NOW, change, path, 0, &self.replica, &Names::default()));
        }
        seen.extend(self.report_leases(self.step_leases_max));

        seen.iter().for_each(|change| apply_to_mirror(&mut self.mirror, change));
        if self.replica.unreported_leases() > 0 {
            return Ok(());
        }
        prop_assert_eq!(
            &self.mirror,
            &visible_leaves(&self.replica),
            "after {:?}, converted to {:?}",
            changes,
            seen
        );
        for change in &seen {
            if let AppliedOp::Set { value } | AppliedOp::Merge { value } = &change.what {
                prop_assert!(
                    !change.concurrent || !change.was.contains(value),
                    "the winner is no loser: {:?}",
                    change
                );
            }
        }
        Ok(())
    }
}

/// The delete and the add are both converted after the commit, when the set already has the new element.
#[test]
fn a_set_deleted_and_recreated_in_one_commit_has_only_its_new_elements() {
    let key: Key = "k".parse().unwrap();
    let add =
        |element: &str| Op::Add { key: key.clone(), element: CellValue::new(element.as_bytes()).unwrap() };
    let [mut ours, mut theirs] = [1, 2].map(WatchedReplica::new);
    ours.replica.stage_local(&[add("old")], NOW).unwrap();
    let old = (*ours.replica.staged()[0]).clone();
    let changes = ours.replica.commit();
    ours.assert_mirrors(changes).unwrap();
    theirs.replica.stage_remote(old, NOW);
    theirs.replica.commit();
    theirs.replica.stage_local(&[Op::Delete { key: key.clone(), kind: None }], NOW).unwrap();
    let delete = (*theirs.replica.staged()[0]).clone();
    ours.replica.stage_remote(delete, NOW);
    ours.replica.stage_local(&[add("new")], NOW).unwrap();
    let changes = ours.replica.commit();
    assert_eq!(changes.len(), 2);
    ours.assert_mirrors(changes).unwrap();
}

/// The increment's change doesn't mention the lease-expired register that it removes.
#[test]
fn a_watcher_does_not_keep_a_lease_expired_value_added_and_removed_in_one_commit() {
    let key: Key = "k".parse().unwrap();
    let [mut ours, mut absent, mut other] = [1, 2, 3].map(WatchedReplica::new);
    let set = Op::Set { key: key.clone(), value: CellValue::new(&b"a"[..]).unwrap() };
    absent
        .replica
        .stage_local(&[Op::Leased { term: LeaseDuration::Ephemeral, op: Box::new(set) }], NOW)
        .unwrap();
    other.replica.stage_local(&[Op::Increment { key: key.clone(), by: 1 }], NOW).unwrap();
    for writer in [&other, &absent] {
        ours.replica.stage_remote((*writer.replica.staged()[0]).clone(), NOW);
    }
    ours.replica.stage_local(&[Op::Increment { key, by: 0 }], NOW).unwrap();
    let changes = ours.replica.commit();
    ours.assert_mirrors(changes).unwrap();
}

fn set(text: &str) -> Op {
    Op::Set { key: "k".parse().unwrap(), value: CellValue::new(text.as_bytes()).unwrap() }
}

fn delete() -> Op {
    Op::Delete { key: "k".parse().unwrap(), kind: None }
}

impl WatchedReplica {
    fn write(&mut self, op: Op) -> Entry {
        self.replica.stage_local(&[op], NOW).unwrap();
        let entry = (*self.replica.staged()[0]).clone();
        self.replica.commit();
        entry
    }

    /// Applies `entries` in one commit, and describes what a watch receives.
    fn receive(&mut self, entries: &[&Entry]) -> Vec<String> {
        for entry in entries {
            self.replica.stage_remote((*entry).clone(), NOW);
        }
        let names = Names::default();
        let path = Path::Synced { from: entries[0].dot.replica.node };
        let mut seen = Vec::new();
        for change in self.replica.commit() {
            seen.extend(of_applied(NOW, &change, path, 0, &self.replica, &names));
        }
        seen.iter().map(describe).collect()
    }
}

fn describe(change: &Change) -> String {
    let mut words = vec![change.what.name()];
    words.extend(change.what.value().and_then(Bytes::as_text));
    words.extend(change.was.first().map(|_| "was"));
    words.extend(change.was.iter().filter_map(Bytes::as_text));
    words.extend(change.other_kinds.first().map(|_| "beside another kind"));
    words.extend(change.origin.is_empty().then_some("by an unknown writer"));
    words.join(" ")
}

#[test]
fn each_write_of_a_commit_is_shown_with_the_state_directly_after_it() {
    let [mut ada, mut bob, mut watched] = [1, 2, 3].map(WatchedReplica::new);
    let early = ada.write(set("early"));
    bob.write(set("draft"));
    let late = bob.write(set("late"));
    ada.receive(&[&late]);
    let settled = ada.write(set("settled"));
    let deleted = ada.write(delete());
    let counted = ada.write(Op::Increment { key: "k".parse().unwrap(), by: 1 });
    let reset = ada.write(delete());
    let counted_again = ada.write(Op::Increment { key: "k".parse().unwrap(), by: 1 });

    let seen = watched.receive(&[&early, &late, &settled, &deleted, &counted, &reset, &counted_again]);
    assert_eq!(seen[..2], ["set early", "merge late was early"]);
    assert!(seen[2].starts_with("set settled was") && !seen[2].contains("beside"), "{seen:?}");
    assert_eq!(seen[3..], ["del was settled", "incr", "del", "incr"]);
}

#[test]
fn each_write_of_a_commit_is_shown_after_a_hidden_value() {
    let [mut absent, mut watched] = [1, 2].map(WatchedReplica::new);
    let hidden = absent.write(Op::Leased { term: LeaseDuration::Ephemeral, op: Box::new(set("hidden")) });
    let one = absent.write(set("one"));
    let two = absent.write(set("two"));
    watched.receive(&[&hidden]);
    assert_eq!(watched.receive(&[&one, &two]), ["set one", "set two was one"]);
}

#[test]
fn an_equal_concurrent_value_is_a_plain_set() {
    let [mut ada, mut bob, mut watched] = [1, 2, 3].map(WatchedReplica::new);
    assert_eq!(watched.receive(&[&ada.write(set("same")), &bob.write(set("same"))]), ["set same"; 2]);
}

#[test]
fn a_set_that_arrives_after_its_deletion_is_shown_as_a_set() {
    let [mut writer, mut watched] = [1, 2].map(WatchedReplica::new);
    let one = writer.write(set("one"));
    let two = writer.write(set("two"));
    let deleted = writer.write(delete());
    assert_eq!(watched.receive(&[&one, &deleted]), ["set one"]);
    assert_eq!(watched.receive(&[&two]), ["set two was one", "del was two by an unknown writer"]);
}

#[test]
fn an_element_that_is_added_again_after_its_expiry_names_its_writer() {
    let add =
        |text: &str| Op::Add { key: "k".parse().unwrap(), element: CellValue::new(text.as_bytes()).unwrap() };
    let ephemeral = |op| Op::Leased { term: LeaseDuration::Ephemeral, op: Box::new(op) };
    let [mut absent, mut watched] = [1, 2].map(WatchedReplica::new);
    let first = absent.write(ephemeral(add("a")));
    assert_eq!(watched.receive(&[&first]), ["sadd a", "srem a by an unknown writer"]);
    assert_eq!(watched.receive(&[&absent.write(ephemeral(add("b")))]), [""; 0]);
    assert_eq!(watched.receive(&[&absent.write(add("a"))]), ["sadd a"]);
    assert_eq!(watched.receive(&[&absent.write(delete())]), ["srem a"]);
}

#[test]
fn an_expiry_names_no_member() {
    let mut watched = WatchedReplica::new(1);
    watched.write(Op::Leased { term: LeaseDuration::Ms(1_000), op: Box::new(set("brief")) });
    watched.replica.pass_time(NOW.plus_ms(60_000));
    let seen = watched.report_leases(1);
    assert_eq!(Vec::from_iter(seen.iter().map(describe)), ["del was brief by an unknown writer"]);
}

const NOW: WallTime = WallTime::from_unix_ms(1_700_000_000_000);

#[derive(Debug, Clone)]
enum Step {
    /// Writes at one replica.
    Write(usize, Op),
    /// Delivers one of the earlier entries to a replica, in any order.
    Deliver(usize, prop::sample::Index),
    /// Commits a replica's staged entries.
    Commit(usize),
    /// Transfers the state of one replica to another.
    Join(usize, usize),
    /// Makes the first replica consider the second replica's node alive (`true`) or down,
    /// for ephemeral values.
    Present(usize, usize, bool),
    /// Sets the wall clock of a replica to this many seconds after [`NOW`].
    /// Its uptime advances to half as many.
    Clock(usize, u64),
    /// The client of a replica starts again with the current content, although leases may be unreported.
    Restart(usize),
    /// Reports the next leases of a replica.
    Report(usize),
}

fn op() -> impl Strategy<Value = Op> {
    let key = prop_oneof![Just("k"), Just("l")].prop_flat_map(|name| {
        let key: Key = name.parse().unwrap();
        let fields = [key.field("f").unwrap(), key.field("g").unwrap()];
        prop_oneof![2 => Just(key), 1 => prop::sample::select(fields.to_vec())]
    });
    let term = prop::option::of(prop_oneof![Just(LeaseDuration::Ephemeral), Just(LeaseDuration::Ms(5_000))]);

    let bare = (key, 0_u8..9, 0_u8..4).prop_map(|(key, which, n)| {
        let value = CellValue::new(vec![b'a' + n]).unwrap();
        match which {
            0 | 1 => Op::Set { key, value },
            2 => Op::Increment { key, by: i64::from(n) - 1 },
            3 | 4 => Op::Add { key, element: value },
            5 => Op::Remove { key, element: value },
            6 => Op::Enable { key },
            7 => Op::Disable { key },
            _ => Op::Delete { key, kind: Kind::ALL.get(usize::from(n)).copied().filter(|_| n > 0) },
        }
    });

    (bare, term).prop_map(|(op, term)| match (&op, term) {
        (Op::Set { .. } | Op::Add { .. } | Op::Enable { .. }, Some(term)) => {
            Op::Leased { term, op: Box::new(op) }
        }
        _ => op,
    })
}

fn step() -> impl Strategy<Value = Step> {
    let at = 0_usize..3;
    prop_oneof![
        6 => (at.clone(), op()).prop_map(|(at, op)| Step::Write(at, op)),
        6 => (at.clone(), any::<prop::sample::Index>()).prop_map(|(at, which)| Step::Deliver(at, which)),
        5 => at.clone().prop_map(Step::Commit),
        2 => (at.clone(), at.clone(), any::<bool>()).prop_map(|(at, of, is)| Step::Present(at, of, is)),
        1 => (at.clone(), 0_u64..12).prop_map(|(at, seconds)| Step::Clock(at, seconds)),
        1 => at.clone().prop_map(Step::Restart),
        1 => at.clone().prop_map(Step::Report),
        1 => (at.clone(), at).prop_map(|(from, to)| Step::Join(from, to)),
    ]
}

proptest! {
    #[test]
    fn a_mirror_built_from_changes_equals_the_replica(
        steps in prop::collection::vec(step(), 1..80),
        step_leases_max in prop_oneof![Just(0), Just(1), Just(usize::MAX)],
    ) {
        let mut daemons = [1, 2, 3].map(|seed| WatchedReplica { step_leases_max, ..WatchedReplica::new(seed) });
        let mut entries: Vec<Entry> = Vec::new();

        for step in steps {
            match step {
                Step::Write(at, op) => {
                    let replica = &mut daemons[at].replica;
                    let staged = replica.staged().len();
                    // Most refusals are of writes to a key of another type.
                    if replica.stage_local(&[op], NOW).is_ok() {
                        entries.extend(replica.staged()[staged..].iter().map(|entry| (**entry).clone()));
                    }
                }
                Step::Deliver(to, which) => {
                    if !entries.is_empty() {
                        let _: Staged = daemons[to].replica.stage_remote(which.get(&entries).clone(), NOW);
                    }
                }
                Step::Commit(at) => {
                    let changes = daemons[at].replica.commit();
                    daemons[at].assert_mirrors(changes)?;
                }
                Step::Join(from, to) if from != to => {
                    let changes = daemons[to].replica.commit();
                    daemons[to].assert_mirrors(changes)?;

                    let (transfer_context, slice) = {
                        let replica = &daemons[from].replica;
                        (replica.transfer_context(), replica.slice_after(None, SLICE_CELLS_MAX * 1_024))
                    };

                    let replica = &mut daemons[to].replica;
                    let mut changes = replica.begin_transfer(transfer_context);
                    changes.extend(replica.join(&slice));
                    replica.complete_transfer();
                    daemons[to].assert_mirrors(changes)?;
                }
                Step::Join(..) => {}
                Step::Present(at, of, is_present) => {
                    let writer = daemons[of].replica.me();
                    daemons[at].replica.set_present(writer.node, is_present.then_some(writer.generation));
                    daemons[at].assert_mirrors(Vec::new())?;
                }
                Step::Clock(at, seconds) => {
                    daemons[at].replica.pass_time(NOW.plus_ms(1_000 * seconds));
                    daemons[at].replica.pass_uptime(chinwag_base::Uptime::ZERO.plus_ms(500 * seconds));
                    daemons[at].assert_mirrors(Vec::new())?;
                }
                Step::Restart(at) => daemons[at].mirror = visible_leaves(&daemons[at].replica),
                Step::Report(at) => {
                    let seen = daemons[at].report_leases(1);
                    seen.iter().for_each(|change| apply_to_mirror(&mut daemons[at].mirror, change));
                }
            }
        }

        for mut daemon in daemons {
            daemon.step_leases_max = 1;
            daemon.assert_mirrors(Vec::new())?;
            while daemon.replica.unreported_leases() > 0 {
                daemon.assert_mirrors(Vec::new())?;
            }
        }
    }
}
