//! The rate at which replicas merge received writes, on one core, in memory.
//!
//! - *Register joins*: received writes to registers that already have a value, which they replace.
//! - *Set joins*: received elements, added to sets.
//! - *Merging two sets* of equal size, each with half of the difference, by adding and removing: by the writes that
//!   make up the difference, as between replicas in contact, and by state transfer, as at first contact. The crate `crdts`
//!   merges whole values only.
//!
//! `crdts_with_digest` also computes one hash per join, the least that a digest of the state costs. It still has no sketch
//! and no log.

use super::figures::{Bound, ExperimentResults, Statistic, SystemFigures};
use super::workload::{self, WALL_MS, Workload, as_value};
use crate::cost;
use anyhow::{Result, ensure};
use chinwag_base::{Digest, Key, ReplicaId, WallTime};
use chinwag_crdt::{Bundle, Cursor, Dot, Dots, Effect, Entry, Extent, Hlc, Replica, Staged};
use crdts::{CmRDT, CvRDT, MVReg, Map, Orswot};
use serde_json::json;
use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

/// Writes per commit: as many as in a chunk of an exchange.
const WRITES_PER_COMMIT: usize = 1_024;
/// The element type of `crdts`, as long as ours.
type Element = String;

/// Parameters.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of registers, and of elements in all sets.
    pub elements: usize,
    /// Number of sets.
    pub sets: usize,
    /// Size of a value or element in bytes.
    pub value_bytes: usize,
    /// Number of elements in which the two sets differ.
    pub differ: usize,
    /// Number of runs.
    pub runs: usize,
    /// Whether `crdts` is measured too.
    pub crdts: bool,
}

/// Runs the experiment.
///
/// # Errors
/// If a merge gives a wrong result.
pub fn run(options: &Options) -> Result<ExperimentResults> {
    let mut sheet = ExperimentResults {
        details: vec![
            ("elements", json!(options.elements)),
            ("sets", json!(options.sets)),
            ("value_bytes", json!(options.value_bytes)),
            ("differ", json!(options.differ)),
            ("runs", json!(options.runs)),
        ],
        ..ExperimentResults::default()
    };
    sheet.columns.push(("chinwag", measure_chinwag(options)?));
    if options.crdts {
        sheet.columns.push(("crdts", measure_crdts_crate(options, false)?));
        sheet.columns.push(("crdts_with_digest", measure_crdts_crate(options, true)?));
    }
    sheet.target("register_joins_per_s", Statistic::Median, Bound::AtLeast, 1e6);
    sheet.target("set_joins_per_s", Statistic::Median, Bound::AtLeast, 1e6);
    sheet.target("merge_sets_ms", Statistic::Median, Bound::AtMost, 1.0);
    Ok(sheet)
}

/// The processor time of a function, in seconds.
fn with_cpu_seconds<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let begun = cost::thread_cpu();
    let result = work();
    (result, (cost::thread_cpu() - begun).as_secs_f64().max(Duration::from_nanos(1).as_secs_f64()))
}

fn element(n: usize, bytes: usize) -> String {
    let mut text = format!("element-{n:07}-");
    text.push_str(&workload::value(n, 1, bytes.saturating_sub(text.len())));
    text
}

/// Stages and commits entries like a chunk of an exchange.
fn stage_and_commit(replica: &mut Replica, entries: Vec<Arc<Bundle>>) -> Result<()> {
    let wall = WallTime::from_unix_ms(WALL_MS);
    let mut staged = 0;
    for entry in entries {
        ensure!(replica.stage_remote(entry, wall) == Staged::New, "an entry was not taken");
        staged += 1;
        if staged % WRITES_PER_COMMIT == 0 {
            replica.commit();
            replica.cut_log(replica.position());
        }
    }
    replica.commit();
    replica.cut_log(replica.position());
    Ok(())
}

/// Each entry in a bundle of its own, the worst case. Like the operations of `crdts`, they are built before the time starts.
fn bundles(entries: Vec<Arc<Entry>>) -> Vec<Arc<Bundle>> {
    entries.into_iter().map(|entry| Arc::new(entry.into())).collect()
}

/// A replica that writes sets.
struct Writer {
    me: ReplicaId,
    counter: u64,
}

impl Writer {
    fn entry(&mut self, key: &Key, effect: Effect, removed: Dots) -> Arc<Bundle> {
        self.counter += 1;
        let dot = Dot::new(self.me, self.counter);
        Entry { dot, hlc: Hlc::new(WALL_MS - 1_000, 0), key: key.clone(), effect, removed }.into()
    }

    fn add(&mut self, key: &Key, n: usize, bytes: usize) -> Result<Arc<Bundle>> {
        Ok(self.entry(key, Effect::Add { element: as_value(&element(n, bytes))? }, Dots::new()))
    }
}

fn measure_chinwag(options: &Options) -> Result<SystemFigures> {
    let mut column = SystemFigures::default();
    let (mut registers, mut sets) = (Vec::new(), Vec::new());
    for run in 0..options.runs {
        let mut workload = Workload::new(16, options.elements, options.value_bytes);
        let mut replica = Replica::new(workload::replica(10_000, 1));
        stage_and_commit(&mut replica, bundles(workload.write(0..options.elements)?))?;
        let newer = bundles(workload.write(0..options.elements)?);
        let (taken, seconds) = with_cpu_seconds(|| stage_and_commit(&mut replica, newer));
        taken?;
        ensure!(replica.len() == options.elements, "all registers are there");
        registers.push(options.elements as f64 / seconds);

        let mut writer = Writer { me: workload::replica(run, 1), counter: 0 };
        let mut replica = Replica::new(workload::replica(10_000, 1));
        let keys: Vec<Key> = (0..options.sets).map(|n| workload::key(16, n)).collect::<Result<_>>()?;
        let adds: Vec<Arc<Bundle>> = (0..options.elements)
            .map(|n| writer.add(&keys[n % keys.len()], n, options.value_bytes))
            .collect::<Result<_>>()?;
        let (taken, seconds) = with_cpu_seconds(|| stage_and_commit(&mut replica, adds));
        taken?;
        let all: usize = keys.iter().map(|key| replica.set_len(key)).sum();
        ensure!(all == options.elements, "all elements are there");
        sets.push(options.elements as f64 / seconds);
    }
    column.spread("register_joins_per_s", registers);
    column.spread("set_joins_per_s", sets);
    merge_sets(options, &mut column)?;
    Ok(column)
}

fn merge_sets(options: &Options, column: &mut SystemFigures) -> Result<()> {
    let key: Key = "app/large-set".parse()?;
    let mut writer = Writer { me: workload::replica(1, 1), counter: 0 };
    let base: Vec<Arc<Bundle>> =
        (0..options.elements).map(|n| writer.add(&key, n, options.value_bytes)).collect::<Result<_>>()?;
    let mut theirs = Replica::new(workload::replica(2, 1));
    stage_and_commit(&mut theirs, base.clone())?;
    let half = options.differ / 2;
    let mut other = Writer { me: workload::replica(2, 1), counter: 0 };
    let mut difference = Vec::new();
    for n in 0..half {
        difference.push(other.add(&key, options.elements + n, options.value_bytes)?);
        let gone = base[n * (options.elements / half.max(1))].first();
        difference.push(other.entry(&key, Effect::Remove, [gone].into_iter().collect()));
    }
    for entry in &difference {
        theirs.recover(entry.clone());
    }
    let (mut by_writes, mut by_cells) = (Vec::new(), Vec::new());
    let me = workload::replica(3, 1);
    for _ in 0..options.runs {
        let mut ours = Replica::new(me);
        stage_and_commit(&mut ours, base.clone())?;
        let entries = difference.clone();
        let (taken, seconds) = with_cpu_seconds(|| stage_and_commit(&mut ours, entries));
        taken?;
        ensure!(ours.digest() == theirs.digest(), "the sets are equal after their writes");
        by_writes.push(seconds * 1e3);

        let mut ours = Replica::new(me);
        stage_and_commit(&mut ours, base.clone())?;
        let ((), seconds) = with_cpu_seconds(|| join_all(&mut ours, &theirs));
        ensure!(ours.digest() == theirs.digest(), "the sets are equal after a state transfer");
        by_cells.push(seconds * 1e3);
    }
    column.spread("merge_sets_ms", by_writes);
    column.spread("merge_sets_as_state_transfer_ms", by_cells);
    Ok(())
}

/// Merges the whole state of another replica in slices, like a session.
fn join_all(ours: &mut Replica, theirs: &Replica) {
    ours.begin_transfer(theirs.transfer_context());
    let mut after: Option<Cursor> = None;
    loop {
        let slice = theirs.slice_after(after.as_ref(), chinwag_base::limits::CHUNK_BYTES_MAX);
        ours.join(&slice);
        match slice.extent {
            Extent::Range { until: Some(until), .. } => after = Some(until),
            _ => break,
        }
    }
    ours.complete_transfer();
}

/// Applies operations of `crdts`, and returns the time. Each one adds the hash of `hashed` bytes to a digest, if given.
fn apply_all<T: CmRDT>(state: &mut T, ops: Vec<T::Op>, hashed: Option<usize>) -> f64 {
    let (item, mut digest) = (hashed.map(|bytes| vec![0; bytes]), Digest::EMPTY);
    let apply = |op| {
        state.apply(op);
        if let Some(item) = &item {
            digest += Digest::of("chinwag set", black_box(item));
        }
    };
    let ((), seconds) = with_cpu_seconds(|| ops.into_iter().for_each(apply));
    black_box(digest);
    seconds
}

fn measure_crdts_crate(options: &Options, with_digest: bool) -> Result<SystemFigures> {
    type Registers = Map<String, MVReg<String, ReplicaId>, ReplicaId>;
    let mut column = SystemFigures::default();
    // As in chinwag: the key and the value, each with its length, and the dot.
    let hashed =
        with_digest.then(|| workload::key_name(16, 0).len() + options.value_bytes + 16 + size_of::<Dot>());
    let actor = workload::replica(1, 1);
    let (mut registers, mut sets, mut merged, mut maps) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for _ in 0..options.runs {
        let mut origin = Registers::new();
        let mut replica = Registers::new();
        let write = |origin: &mut Registers, version: u64| -> Vec<_> {
            let write = |n: usize| {
                let ctx = origin.read_ctx().derive_add_ctx(actor);
                let value = workload::value(n, version, options.value_bytes);
                let op =
                    origin.update(workload::key_name(16, n), ctx, |register, ctx| register.write(value, ctx));
                origin.apply(op.clone());
                op
            };
            (0..options.elements).map(write).collect()
        };
        for op in write(&mut origin, 1) {
            replica.apply(op);
        }
        let newer = write(&mut origin, 2);
        let seconds = apply_all(&mut replica, newer, hashed);
        ensure!(replica.len().val == options.elements, "all registers are there");
        registers.push(options.elements as f64 / seconds);

        // Merge the map with one in which this number of registers is newer.
        let mut theirs = replica.clone();
        for n in 0..options.differ {
            let ctx = theirs.read_ctx().derive_add_ctx(actor);
            let value = workload::value(n, 3, options.value_bytes);
            let op =
                theirs.update(workload::key_name(16, n), ctx, |register, ctx| register.write(value, ctx));
            theirs.apply(op);
        }
        let copy = theirs.clone();
        let ((), seconds) = with_cpu_seconds(|| replica.merge(copy));
        ensure!(replica == theirs, "the maps are equal");
        maps.push(seconds * 1e3);

        let mut ours = Orswot::<Element, ReplicaId>::new();
        let mut origin = ours.clone();
        let mut adds = Vec::new();
        for n in 0..options.elements {
            let ctx = origin.read_ctx().derive_add_ctx(actor);
            let op = origin.add(element(n, options.value_bytes), ctx);
            origin.apply(op.clone());
            adds.push(op);
        }
        let seconds = apply_all(&mut ours, adds, hashed);
        ensure!(ours.read().val.len() == options.elements, "all elements are there");
        sets.push(options.elements as f64 / seconds);

        let mut theirs = ours.clone();
        let half = options.differ / 2;
        for n in 0..half {
            let ctx = theirs.read_ctx().derive_add_ctx(workload::replica(2, 1));
            let op = theirs.add(element(options.elements + n, options.value_bytes), ctx);
            theirs.apply(op);
            let gone = element(n * (options.elements / half.max(1)), options.value_bytes);
            let op = theirs.rm(gone.clone(), theirs.contains(&gone).derive_rm_ctx());
            theirs.apply(op);
        }
        let copy = theirs.clone();
        let ((), seconds) = with_cpu_seconds(|| ours.merge(copy));
        ensure!(ours == theirs, "the sets are equal");
        merged.push(seconds * 1e3);
    }
    column.spread("register_joins_per_s", registers);
    column.spread("set_joins_per_s", sets);
    column.spread("merge_sets_as_state_transfer_ms", merged);
    column.spread("merge_maps_whole_ms", maps);
    Ok(column)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_times_are_reported_for_chinwag_and_the_crdts_crate() {
        let options = Options { elements: 400, sets: 4, value_bytes: 32, differ: 20, runs: 2, crdts: true };
        let sheet = run(&options).unwrap();
        let systems = sheet.systems();
        for (system, figure) in [
            ("chinwag", "merge_sets_ms"),
            ("chinwag", "merge_sets_as_state_transfer_ms"),
            ("crdts", "merge_sets_as_state_transfer_ms"),
            ("crdts", "register_joins_per_s"),
        ] {
            assert!(systems[system][figure]["median"].as_f64().unwrap() > 0.0, "{systems:#}");
        }
        assert_eq!(sheet.targets.len(), 3);
    }
}
