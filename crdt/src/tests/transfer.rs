//! A state transfer has the same effect as the entries that led to the state, even if the session is split,
//! delayed, abandoned or interrupted by a restart.
//! And a checkpoint plus the later rows equals the original state.

use super::laws::{bases, counter, elements, every_kind, fields, flag, leased, register};
use super::world::*;
use crate::{Checkpoint, Clock, Cursor, Dot, Extent, Op, Part, Replica, Row, Slice, Staged};
use chinwag_base::{Digest, Key};
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const REPLICAS: u8 = 3;

#[derive(Debug, Clone)]
enum Step {
    Write(usize, Op),
    Send(usize, usize, u64),
    /// Starts a state transfer: receiver, then sender.
    Open(usize, usize),
    /// Transfers the next slice: receiver, sender, and size in bytes.
    Slice(usize, usize, usize),
    Break(usize),
    Checkpoint(usize),
    /// Restarts a replica. The flag says whether its log is truncated at the checkpoint.
    Restart(usize, bool),
    DropResetBaselines(usize),
}

fn steps(op: impl Strategy<Value = Op>) -> impl Strategy<Value = Vec<Step>> {
    let replica = || 0..usize::from(REPLICAS);
    let step = prop_oneof![
        12 => (replica(), op).prop_map(|(at, op)| Step::Write(at, op)),
        4 => (replica(), replica(), any::<u64>()).prop_map(|(from, to, bits)| Step::Send(from, to, bits)),
        4 => (replica(), replica()).prop_map(|(to, from)| Step::Open(to, from)),
        12 => (replica(), replica(), 1_usize..400).prop_map(|(to, from, bytes)| Step::Slice(to, from, bytes)),
        1 => replica().prop_map(Step::Break),
        2 => replica().prop_map(Step::Checkpoint),
        2 => (replica(), any::<bool>()).prop_map(|(at, cut)| Step::Restart(at, cut)),
        2 => replica().prop_map(Step::DropResetBaselines),
    ];
    vec(step, 1..60)
}

/// A replica's disk: all rows ever written, and the latest checkpoint.
#[derive(Default)]
struct Disk {
    rows: Vec<(u64, Row)>,
    checkpoint: Checkpoint,
    cells: BTreeMap<Key, Vec<Part>>,
}

struct Cluster {
    world: World,
    disks: Vec<Disk>,
}

impl Cluster {
    fn new() -> Self {
        Cluster { world: World::new(REPLICAS), disks: (0..REPLICAS).map(|_| Disk::default()).collect() }
    }

    fn log(&mut self, at: usize, row: Row) {
        let position = self.world.replicas[at].position();
        assert!(self.disks[at].rows.last().is_none_or(|(last, _)| *last < position));
        self.disks[at].rows.push((position, row));
    }

    fn deliver(&mut self, dot: Dot, to: usize) {
        let entry = self.world.entries.iter().find(|entry| entry.dot == dot).unwrap().clone();
        match self.world.replicas[to].stage_remote((*entry).clone(), NOON) {
            Staged::New => {
                self.world.replicas[to].commit();
                self.log(to, Row::Bundle(Arc::new(entry.into())));
            }
            Staged::Duplicate | Staged::InTransfer => {}
            Staged::Refused(why) => panic!("{entry:?} was refused: {why}"),
        }
    }

    fn send(&mut self, from: usize, to: usize, mut choose: impl FnMut(usize) -> bool) {
        let replicas = &self.world.replicas;
        let lacking = replicas[from].clock().minus(replicas[to].clock());
        let dots: Vec<Dot> = lacking
            .flat_map(|(replica, counters)| counters.map(move |counter| Dot::new(replica, counter)))
            .collect();
        for (i, dot) in dots.into_iter().enumerate() {
            if choose(i) {
                self.deliver(dot, to);
            }
        }
    }

    fn open(&mut self, to: usize, from: usize) {
        let context = self.world.replicas[from].transfer_context();
        if to != from && self.world.replicas[to].session().is_none() {
            assert_eq!(self.world.replicas[to].admit_context(&context, |_| true), Ok(()));
            self.world.replicas[to].begin_transfer(context.clone());
            self.log(to, Row::TransferBegun(context));
        }
    }

    /// Receives the next slice; after the last one, ends the session.
    fn slice(&mut self, to: usize, from: usize, bytes: usize) {
        let Some(session) = self.world.replicas[to].session().cloned() else { return };
        let sender = &self.world.replicas[from];
        if to == from || !sender.clock().contains_all(&session.clock) {
            return;
        }
        let slice = sender.slice_after(session.done.as_ref(), bytes);
        let is_last = matches!(&slice.extent, Extent::Range { until: None, .. });
        assert_eq!(self.world.replicas[to].admit_slice(&slice), Ok(()));
        self.world.replicas[to].join(&slice);
        self.log(to, Row::Slice(slice));
        if is_last {
            self.world.replicas[to].complete_transfer();
            self.log(to, Row::TransferCompleted);
        }
    }

    fn checkpoint(&mut self, at: usize) {
        let mut checkpoint = self.world.replicas[at].checkpoint();
        let disk = &mut self.disks[at];
        for (key, parts) in std::mem::take(&mut checkpoint.cells) {
            if parts.is_empty() {
                disk.cells.remove(&key);
            } else {
                disk.cells.insert(key, parts);
            }
        }
        disk.checkpoint = checkpoint;
    }

    fn restart(&mut self, at: usize, cut: bool) {
        let me = self.world.replicas[at].me();
        let disk = &mut self.disks[at];
        if cut {
            disk.rows.retain(|(position, _)| *position > disk.checkpoint.position);
        }
        let mut again = Replica::new(me);
        let cells = disk.cells.iter().map(|(key, parts)| (key.clone(), parts.clone())).collect();
        again.recover_checkpoint(Checkpoint { cells, ..disk.checkpoint.clone() });
        for (position, row) in &disk.rows {
            again.replay(*position, row.clone());
        }
        let alive = &self.world.replicas[at];
        // Reset baselines dropped since the checkpoint may have returned,
        // so the comparison ignores the state's size.
        let shown = |replica: &Replica| {
            let (reads, digest, clock, _, pending_removals) = state(replica);
            (reads, digest, clock, pending_removals, replica.session().cloned())
        };
        assert_eq!(shown(&again), shown(alive));
        assert_eq!((again.clock(), again.position()), (alive.clock(), alive.position()));
        self.world.replicas[at] = again;
    }

    /// Drops the counter reset baselines of replicas whose clock equals the clock of replica `at`, and which
    /// therefore have no unknown writes.
    fn drop_reset_baselines(&mut self, at: usize) {
        let clocks: BTreeMap<_, Clock> =
            self.world.replicas.iter().map(|replica| (replica.me(), replica.clock().clone())).collect();
        let ours = self.world.replicas[at].clock().clone();
        self.world.replicas[at].drop_reset_baselines(|replica| clocks.get(&replica) == Some(&ours));
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Write(at, op) => {
                let before = self.world.entries.len();
                if self.world.write(at, op).is_ok() {
                    let entries = self.world.entries[before..].to_vec();
                    let first = self.world.replicas[at].position() + 1 - entries.len() as u64;
                    let rows = entries.into_iter().zip(first..);
                    self.disks[at].rows.extend(
                        rows.map(|(entry, position)| (position, Row::Bundle(Arc::new(entry.into())))),
                    );
                }
            }
            Step::Send(from, to, bits) => self.send(from, to, |i| bits >> (i % 64) & 1 == 1),
            Step::Open(to, from) => self.open(to, from),
            Step::Slice(to, from, bytes) => self.slice(to, from, bytes),
            Step::Break(at) => {
                self.world.replicas[at].abort_transfer();
                self.log(at, Row::TransferAborted);
            }
            Step::Checkpoint(at) => self.checkpoint(at),
            Step::Restart(at, cut) => self.restart(at, cut),
            Step::DropResetBaselines(at) => self.drop_reset_baselines(at),
        }
    }
}

type ObservableState = (BTreeMap<Key, crate::KeyContent>, Digest, Digest, usize);

fn shown(replica: &Replica) -> ObservableState {
    let (reads, digest, clock, _, pending_removals) = state(replica);
    (reads, digest, clock, pending_removals)
}

/// A replica that received exactly the entries that `replica` covers.
fn replica_from_entries(cluster: &Cluster, replica: &Replica) -> Replica {
    let mut other = Replica::new(replica_id(9));
    for entry in cluster.world.entries.iter().filter(|entry| replica.clock().covers(entry.dot)) {
        other.recover((**entry).clone());
    }
    other
}

/// After the last session all replicas converge, some by cells and some by entries, to the state that the
/// entries alone produce (which the other laws compare with the definition).
fn state_transfer_equals_applying_the_entries(steps: Vec<Step>) -> Result<(), TestCaseError> {
    let mut cluster = Cluster::new();
    for step in steps {
        cluster.step(step);
        cluster.world.replicas.iter().for_each(|replica| drop(state(replica)));
    }

    // One replica receives the cells of all others.
    for from in [1, 2] {
        cluster.world.replicas[0].abort_transfer();
        cluster.open(0, from);
        while cluster.world.replicas[0].session().is_some() {
            cluster.slice(0, from, 100);
        }
    }
    prop_assert_eq!(
        shown(&cluster.world.replicas[0]),
        shown(&replica_from_entries(&cluster, &cluster.world.replicas[0]))
    );

    for to in [1, 2] {
        cluster.world.replicas[to].abort_transfer();
        cluster.send(0, to, |_| true);
        prop_assert_eq!(shown(&cluster.world.replicas[to]), shown(&cluster.world.replicas[0]));
    }
    Ok(())
}

macro_rules! laws {
    ($(#[$attribute:meta])* $kind:ident, $op:expr) => {
        mod $kind {
            use super::*;
            proptest! {
                #![proptest_config(ProptestConfig::with_cases(256))]
                #[test]
                $(#[$attribute])*
                fn state_transfer_equals_applying_the_entries(steps in steps($op)) {
                    super::state_transfer_equals_applying_the_entries(steps)?;
                }
            }
        }
    };
}

laws!(
    #[ignore = "slow"]
    registers,
    register()
);
laws!(
    #[ignore = "slow"]
    sets,
    elements()
);
laws!(
    #[ignore = "slow"]
    counters,
    counter()
);
laws!(
    #[ignore = "slow"]
    imported_counters,
    bases()
);
laws!(
    #[ignore = "slow"]
    flags,
    flag()
);
laws!(
    #[ignore = "slow"]
    maps,
    fields()
);
laws!(
    #[ignore = "slow"]
    leases,
    leased()
);
laws!(
    #[ignore = "slow"]
    mixed,
    every_kind()
);

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn state_transfer_equals_applying_the_entries_in_a_few_cases(steps in steps(every_kind())) {
        state_transfer_equals_applying_the_entries(steps)?;
    }
}

fn write(replica: &mut Replica, op: Op) -> Arc<crate::Entry> {
    replica.stage_local(&[op], NOON).unwrap();
    let entry = replica.staged()[0].clone();
    replica.commit();
    entry
}

fn take(to: &mut Replica, entry: &crate::Entry) -> Staged {
    let staged = to.stage_remote(entry.clone(), NOON);
    to.commit();
    staged
}

fn session(to: &mut Replica, from: &Replica) {
    to.begin_transfer(from.transfer_context());
    to.join(&from.slice_after(None, usize::MAX));
    to.complete_transfer();
}

/// This scenario is why entries that a running transfer covers must be refused.
#[test]
fn a_late_entry_does_not_restore_a_removed_value() {
    let mut a = Replica::new(replica_id(1));
    let mut b = Replica::new(replica_id(2));
    let added = write(&mut a, set("k", "old"));
    let deleted = write(&mut a, delete("k", None));
    b.begin_transfer(a.transfer_context());
    b.join(&a.slice_after(None, usize::MAX));
    assert_eq!(take(&mut b, &added), Staged::InTransfer);
    b.complete_transfer();
    assert_eq!((take(&mut b, &added), take(&mut b, &deleted)), (Staged::Duplicate, Staged::Duplicate));
    assert_eq!((b.len(), b.digest()), (0, a.digest()));
}

#[test]
fn a_transfer_slice_deletes_absent_keys_only_within_its_key_range() {
    let mut a = Replica::new(replica_id(1));
    let mut b = Replica::new(replica_id(2));
    let entries: Vec<_> = ["a", "b", "c", "d"].map(|k| write(&mut a, set(k, "x"))).into();
    for entry in &entries {
        assert_eq!(take(&mut b, entry), Staged::New);
    }
    ["a", "b", "c", "d"].iter().for_each(|k| drop(write(&mut a, delete(k, None))));
    b.begin_transfer(a.transfer_context());
    let after = Some(Cursor::end_of(key("a")));
    let until = Some(Cursor::end_of(key("c")));
    let gone = b.join(&Slice { extent: Extent::Range { after, until }, cells: Vec::new() });
    assert_eq!(gone.len(), 2);
    assert_eq!(b.keys().map(|key| key.to_string()).collect::<Vec<_>>(), ["a", "d"]);
    let gone = b.join(&Slice { extent: Extent::Keys, cells: vec![(key("d"), Vec::new())] });
    assert_eq!((gone.len(), b.len()), (1, 1));
}

/// A large cell is sent in several slices, with each part in exactly one.
#[test]
fn transfer_slices_of_any_size_contain_each_cell_part_exactly_once() {
    let mut a = Replica::new(replica_id(1));
    for i in 0..40 {
        write(&mut a, add("large", &format!("element {i:03}")));
        write(&mut a, set(&format!("key/{i:03}"), &"v".repeat(i)));
    }
    let all: BTreeSet<(Key, crate::PartId)> = a
        .slice_after(None, usize::MAX)
        .cells
        .iter()
        .flat_map(|(key, parts)| parts.iter().map(move |part| (key.clone(), part.id())))
        .collect();
    assert_eq!(all.len(), 80);

    for bytes in [1, 100, 333, 1_000, 5_000] {
        let mut after = None;
        let mut received = BTreeSet::new();
        let mut slices = 0;
        loop {
            let slice = a.slice_after(after.as_ref(), bytes);
            assert_eq!(slice.check(), Ok(()));
            slices += 1;
            for (key, parts) in &slice.cells {
                assert!(parts.iter().all(|part| received.insert((key.clone(), part.id()))), "sent twice");
            }
            let Extent::Range { until, .. } = slice.extent else { unreachable!() };
            after = until;
            if after.is_none() {
                break;
            }
        }
        assert_eq!(received, all);
        assert!(slices > 1);
    }

    let (two, left) = a.slice_for_keys(&[key("large"), key("key/001"), key("none")], 300);
    assert_eq!(
        (two.cells.len(), left),
        (2, vec![key("large")]),
        "what does not fit, and an empty cell for none"
    );
}

/// The lost row had been applied when a later transfer compared cells,
/// so that transfer didn't include the row's effect.
#[test]
fn a_transfer_replayed_after_a_lost_log_row_does_not_extend_the_clock() {
    let mut world = World::new(2);
    let first = world.write(0, add("s", "first")).unwrap();
    let second = world.write(0, add("s", "second")).unwrap();
    world.deliver(&first, 1);
    world.deliver(&second, 1);
    world.write(0, set("other", "x")).unwrap();
    let context = world.replicas[0].transfer_context();
    let (slice, _) = world.replicas[0].slice_for_keys([&key("other")], 10_000);
    let intact = Some(Row::Bundle(Arc::new(second.clone().into())));

    // A damaged page of the store can also hide a row.
    for (row, damaged) in [(intact, false), (Some(Row::Lost), true), (None, true)] {
        let rows = [
            Some(Row::Bundle(Arc::new(first.clone().into()))),
            row,
            Some(Row::TransferBegun(context.clone())),
            Some(Row::Slice(slice.clone())),
            Some(Row::TransferCompleted),
        ];
        let rows = (1..).zip(rows).filter_map(|(position, row)| Some((position, row?))).collect();
        let again = Replica::recovered(replica_id(2), Default::default(), rows);
        assert_eq!(again.clock().covers(second.dot), !damaged);
        assert_eq!(again.contains(&key("s"), &value("second")), !damaged);
        assert!(again.get(&key("other")).is_some() && again.session().is_none());
        // Uncovered entries are received again.
        world.replicas[1] = again;
        world.send(0, 1, |_| true);
        assert_eq!(shown(&world.replicas[1]), shown(&world.replicas[0]));
    }
}

#[test]
fn a_value_that_an_abandoned_transfer_has_removed_does_not_return() {
    let [mut ahead, mut behind, mut receiver] = [1, 2, 3].map(|n| Replica::new(replica_id(n)));
    let old = write(&mut ahead, set("k", "old"));
    take(&mut behind, &old);
    let new = write(&mut ahead, set("k", "new"));
    for sender in [&behind, &ahead, &behind] {
        receiver.begin_transfer(sender.transfer_context());
        receiver.join(&sender.slice_for_keys(&[key("k")], usize::MAX).0);
        receiver.abort_transfer();
    }
    assert_eq!(receiver.get(&key("k")), ahead.get(&key("k")), "after a transfer from a peer that is behind");
    take(&mut receiver, &old);
    assert_eq!(receiver.get(&key("k")), ahead.get(&key("k")), "after the value's own entry");
    take(&mut receiver, &new);
    assert_eq!((receiver.digest(), receiver.pending_removals()), (ahead.digest(), 0));
}

/// A reset counter leaves nothing behind once its reset baselines are dropped.
#[test]
fn a_reset_counter_stays_reset_after_its_reset_baselines_are_dropped() {
    let mut a = Replica::new(replica_id(1));
    let mut b = Replica::new(replica_id(2));
    for _ in 0..3 {
        take(&mut b, &write(&mut a, increment("n", 5)));
    }
    let old = Checkpoint { cells: b.checkpoint().cells, clock: b.clock().clone(), ..Checkpoint::default() };

    let reset = write(&mut a, delete("n", None));
    take(&mut b, &reset);
    assert!(a.state_bytes() > 0 && a.digest() == Digest::EMPTY, "an invisible baseline");
    assert_eq!(a.drop_reset_baselines(|_| false), 0);
    assert_eq!(a.drop_reset_baselines(|_| true), 1);
    assert_eq!((a.state_bytes(), a.slice_after(None, 99).cells.len()), (0, 0));

    // A replica that missed the reset and everything after it receives cells, and doesn't restore the count.
    let mut absent = Replica::new(replica_id(3));
    absent.recover_checkpoint(old);
    assert_eq!(absent.len(), 1);
    session(&mut a, &absent);
    assert_eq!(a.len(), 0);
    session(&mut absent, &a);
    assert_eq!((absent.len(), absent.digest()), (0, a.digest()));

    write(&mut a, increment("n", 7));
    session(&mut b, &a);
    assert_eq!(b.get(&key("n")), Some(crate::KeyContent::counter(7)));
}

#[test]
fn invalid_slices_are_refused() {
    use crate::Refusal;
    let me = Replica::new(replica_id(1));
    let dot = |r, c| Dot::new(replica_id(r), c);
    let keys = |cells: Vec<(&str, Vec<Part>)>| Slice {
        extent: Extent::Keys,
        cells: cells.into_iter().map(|(k, parts)| (key(k), parts)).collect(),
    };
    let element = |r, c| Part::Element { dot: dot(r, c), element: value("e") };
    let refused = |slice: Slice| me.admit_slice(&slice).unwrap_err();
    assert_eq!(refused(keys(vec![("b", vec![]), ("a", vec![])])), Refusal::SliceMalformed);
    assert_eq!(refused(keys(vec![("a", vec![]), ("a", vec![])])), Refusal::SliceMalformed);
    assert_eq!(refused(keys(vec![("a", vec![element(2, 2), element(2, 1)])])), Refusal::SliceMalformed);
    assert_eq!(refused(keys(vec![("a", vec![element(2, 0)])])), Refusal::CounterZero);
    assert_eq!(refused(keys(vec![("a", vec![element(1, 1)])])), Refusal::FromOurFuture { counter: 1 });
    let share = |run, baseline| Part::Share { replica: replica_id(2), run, baseline };
    assert_eq!(refused(keys(vec![("a", vec![share(None, None)])])), Refusal::SliceMalformed);
    let run = crate::IncrementRun { start: 3, last: 2, plus: 0, minus: 0 };
    assert_eq!(refused(keys(vec![("a", vec![share(Some(run), None)])])), Refusal::RunImpossible { run });
    let mut outside = keys(vec![("b", vec![element(2, 1)])]);
    outside.extent = Extent::Range { after: None, until: Some(Cursor::end_of(key("a"))) };
    assert_eq!(refused(outside), Refusal::SliceMalformed);
    assert_eq!(me.admit_slice(&keys(vec![("a", vec![element(2, 1)])])), Ok(()));
}

/// Two replicas that differ in a few of many cells find exactly those cells, and transfer nothing else.
#[test]
fn sketches_find_exactly_the_differing_cells() {
    use crate::Decoder;
    let mut a = Replica::new(replica_id(1));
    let mut b = Replica::new(replica_id(2));
    for i in 0..500 {
        take(&mut b, &write(&mut a, set(&format!("k{i:03}"), "x")));
    }

    // One cell is changed, one deleted and one new; a fourth exists only on the receiver.
    write(&mut a, set("k007", "y"));
    write(&mut a, delete("k100", None));
    write(&mut a, add("new", "e"));
    write(&mut b, set("own", "z"));

    b.begin_transfer(a.transfer_context());
    let mut decoder = Decoder::new(b.sketch());
    decoder.extend(&a.sketch().symbols()[..64]).unwrap();
    let difference = decoder.finish().unwrap();
    let ours: BTreeSet<u64> = difference.ours_only.into_iter().collect();
    let theirs: BTreeSet<u64> = difference.theirs_only.into_iter().collect();
    let (mine, all_found) = b.keys_of(&ours);
    assert!(all_found);
    assert_eq!(mine, ["k007", "k100", "own"].map(key).into());

    // The sender changes one of the differing cells before the request arrives.
    write(&mut a, set("k007", "z"));
    let (named, all_found) = a.keys_of(&theirs);
    assert!(all_found);
    assert_eq!(named, ["k007", "new"].map(key).into());
    assert_eq!(a.keys_of(&[1].into()), (BTreeSet::new(), false), "an unknown id");

    let keys: BTreeSet<Key> = mine.into_iter().chain(named).collect();
    b.join(&a.slice_for_keys(&keys, usize::MAX).0);
    b.complete_transfer();
    assert_eq!(b.get(&key("own")).unwrap(), reads(&b)[&key("own")]);

    // The sender's later write arrives as an entry for a cell that already contains it.
    let late = a.entry(Dot::new(replica_id(1), 504)).unwrap().clone();
    assert_eq!(take(&mut b, &late), Staged::New);
    session(&mut a, &b);
    assert_eq!((a.digest(), a.clock()), (b.digest(), b.clock()));
    assert!(a.audit().is_clean() && b.audit().is_clean());
}

/// A reset baseline in the transfer's context resets increments that the receiver has already applied.
#[test]
fn a_reset_baseline_in_a_transfer_context_resets_applied_increments() {
    let mut a = Replica::new(replica_id(1));
    let mut b = Replica::new(replica_id(2));
    let mut c = Replica::new(replica_id(3));
    let counted = write(&mut a, increment("n", 5));
    let reset = write(&mut a, delete("n", None));
    assert_eq!(a.drop_reset_baselines(|_| true), 1, "a covers all that it ever wrote");
    take(&mut b, &reset);
    take(&mut c, &counted);
    c.begin_transfer(b.transfer_context());
    assert!(a.clock().contains_all(b.clock()));
    c.join(&a.slice_after(None, usize::MAX));
    c.complete_transfer();
    assert_eq!(c.clock(), a.clock());
    assert_eq!((c.get(&key("n")), c.digest()), (None, a.digest()));
}

/// A context must include a reset baseline if its sender covers the end of the reset run of increments but
/// not the beginning.
#[test]
fn a_transfer_context_includes_the_reset_baseline_of_partly_covered_increments() {
    let mut a = Replica::new(replica_id(1));
    let mut b = Replica::new(replica_id(2));
    let mut c = Replica::new(replica_id(3));
    let first = write(&mut a, increment("n", 5));
    let second = write(&mut a, increment("n", 5));
    take(&mut b, &second);
    let reset = write(&mut b, delete("n", None));
    take(&mut a, &reset);
    assert_eq!(a.drop_reset_baselines(|_| true), 1, "a covers all that it ever wrote");
    take(&mut c, &first);
    c.begin_transfer(b.transfer_context());
    assert!(a.clock().contains_all(b.clock()));
    c.join(&a.slice_after(None, usize::MAX));
    c.complete_transfer();
    assert_eq!(c.clock(), a.clock());
    assert_eq!((c.get(&key("n")), c.digest()), (None, a.digest()));
}
