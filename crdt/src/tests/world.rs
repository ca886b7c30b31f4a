//! Replicas that exchange entries manually, and a reference definition of what each must show.

use crate::{
    CounterBase, Dot, Entry, Hlc, KeyContent, Kind, Lease, LeaseDuration, Op, OpError, Replica, Sibling,
    Staged,
};
use chinwag_base::{Digest, Generation, Key, NodeId, ReplicaId, Value, WallTime};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) const NOON: WallTime = WallTime::from_unix_ms(1_700_000_000_000);

pub(crate) fn replica_id(n: u8) -> ReplicaId {
    ReplicaId { node: NodeId::from_bytes([n; 32]), generation: Generation::new(1) }
}

/// Parses `key` or `key.field.field` into a key.
pub(crate) fn key(text: &str) -> Key {
    let mut names = text.split('.');
    let root: Key = names.next().unwrap().parse().unwrap();
    names.fold(root, |key, name| key.field(name).unwrap())
}

pub(crate) fn value(text: &str) -> Value {
    Value::new(text.as_bytes()).unwrap()
}

pub(crate) fn set(k: &str, v: &str) -> Op {
    Op::Set { key: key(k), value: value(v) }
}

pub(crate) fn add(k: &str, element: &str) -> Op {
    Op::Add { key: key(k), element: value(element) }
}

pub(crate) fn remove(k: &str, element: &str) -> Op {
    Op::Remove { key: key(k), element: value(element) }
}

pub(crate) fn increment(k: &str, by: i64) -> Op {
    Op::Increment { key: key(k), by }
}

pub(crate) fn base(k: &str, count: i128) -> Op {
    Op::Base { key: key(k), base: CounterBase::new(count, false).unwrap() }
}

pub(crate) fn default_base(k: &str, count: i128) -> Op {
    Op::Base { key: key(k), base: CounterBase::new(count, true).unwrap() }
}

pub(crate) fn enable(k: &str) -> Op {
    Op::Enable { key: key(k) }
}

pub(crate) fn disable(k: &str) -> Op {
    Op::Disable { key: key(k) }
}

pub(crate) fn with_lease(term: LeaseDuration, op: Op) -> Op {
    Op::Leased { term, op: Box::new(op) }
}

pub(crate) fn delete(k: &str, kind: Option<Kind>) -> Op {
    Op::Delete { key: key(k), kind }
}

/// Replicas, their writes, and what each write had seen.
pub(crate) struct World {
    pub(crate) replicas: Vec<Replica>,
    pub(crate) entries: Vec<Arc<Entry>>,
    reference_writes: BTreeMap<Dot, ReferenceWrite>,
    /// Offset of each replica's wall clock in milliseconds.
    pub(crate) ahead_ms: Vec<u64>,
    now_ms: u64,
}

/// One write, as the reference definition sees it.
struct ReferenceWrite {
    key: Key,
    content: WrittenContent,
    /// The dots that the write removes: those that its replica had seen and that the write replaces.
    removes: BTreeSet<Dot>,
}

enum WrittenContent {
    Value(Value, Hlc),
    Element(Value),
    Amount(i64),
    Base(CounterBase, Hlc),
    On,
    Nothing,
}

impl WrittenContent {
    fn kind(&self) -> Option<Kind> {
        match self {
            WrittenContent::Value(..) => Some(Kind::Register),
            WrittenContent::Element(_) => Some(Kind::Set),
            WrittenContent::Amount(_) | WrittenContent::Base(..) => Some(Kind::Counter),
            WrittenContent::On => Some(Kind::Flag),
            WrittenContent::Nothing => None,
        }
    }
}

impl World {
    pub(crate) fn new(count: u8) -> Self {
        World {
            // Each replica builds its sketch at once, so that every audit checks the sketch's incremental
            // updates.
            replicas: (1..=count)
                .map(|n| Replica::new(replica_id(n)))
                .inspect(|replica| _ = replica.sketch())
                .collect(),
            entries: Vec::new(),
            reference_writes: BTreeMap::new(),
            ahead_ms: vec![0; usize::from(count)],
            now_ms: 0,
        }
    }

    /// Commits `op` on replica `at`, and advances time by a millisecond. Returns the first entry; an
    /// operation on several cells has more.
    pub(crate) fn write(&mut self, at: usize, op: Op) -> Result<Arc<Entry>, OpError> {
        self.now_ms += 1;
        let wall = NOON.plus_ms(self.now_ms + self.ahead_ms[at]);
        let known = self.known(at);
        let replica = &mut self.replicas[at];
        let kinds: Vec<Kind> = replica.store().cell(op.key()).kinds().collect();
        let beneath: Vec<(Key, Kind)> = replica
            .store()
            .beneath(op.key())
            .flat_map(|(key, cell)| cell.kinds().map(|kind| (key.clone(), kind)))
            .collect();

        let (dots, _) = replica.stage_local(std::slice::from_ref(&op), wall)?;
        let entries = replica.staged().to_vec();
        assert_eq!((replica.commit().len(), entries.len()), (dots.len(), dots.len()));

        for (index, (entry, dot)) in entries.iter().zip(dots).enumerate() {
            let to_reference_write = if entry.key == *op.key() {
                self.to_reference_write(op.bare(), entry, &known, &kinds)
            } else if let (Op::Delete { .. }, Some((key, kind))) = (op.bare(), beneath.get(index).cloned()) {
                self.to_reference_write(&Op::Delete { key, kind: Some(kind) }, entry, &known, &[])
            } else {
                // This entry removes values with an ended lease from a parent key or a field.
                let removes = entry.removed.iter().collect();
                ReferenceWrite { key: entry.key.clone(), content: WrittenContent::Nothing, removes }
            };
            self.reference_writes.insert(dot, to_reference_write);
        }
        self.entries.extend(entries.iter().cloned());
        Ok(entries[0].clone())
    }

    fn to_reference_write(
        &self,
        op: &Op,
        entry: &Entry,
        seen: &BTreeSet<Dot>,
        kinds: &[Kind],
    ) -> ReferenceWrite {
        let content = match op {
            Op::Set { value, .. } => WrittenContent::Value(value.clone(), entry.hlc),
            Op::Add { element, .. } => WrittenContent::Element(element.clone()),
            Op::Increment { by, .. } => WrittenContent::Amount(*by),
            Op::Base { base, .. } => WrittenContent::Base(*base, entry.hlc),
            Op::Enable { .. } => WrittenContent::On,
            _ => WrittenContent::Nothing,
        };

        let replaces = |other: &WrittenContent| match op {
            Op::Set { .. } => other.kind() == Some(Kind::Register),
            Op::Enable { .. } | Op::Disable { .. } => other.kind() == Some(Kind::Flag),
            Op::Delete { kind, .. } => other.kind() == kind.or(kinds.first().copied()),
            Op::Base { .. } => other.kind() == Some(Kind::Counter),
            Op::Increment { .. }
            | Op::If { .. }
            | Op::IfPresent { .. }
            | Op::Leased { .. }
            | Op::Concurrent { .. } => false,
            Op::Add { element, .. } | Op::Remove { element, .. } => {
                matches!(other, WrittenContent::Element(other) if other == element)
            }
        };

        // A write names only the dots that are live on its replica.
        // Dead dots were named by the writes that removed them.
        let dead = self.removed_by(seen);
        let same_key = |dot: &&Dot| self.reference_writes[*dot].key == *op.key() && !dead.contains(*dot);
        let removes =
            seen.iter().filter(same_key).filter(|dot| replaces(&self.reference_writes[*dot].content));
        ReferenceWrite { key: op.key().clone(), content, removes: removes.copied().collect() }
    }

    /// The bases among these writes, the winner first.
    fn ranked_bases(&self, dots: &[Dot]) -> Vec<(CounterBase, Hlc, Dot)> {
        let mut bases = Vec::new();
        for dot in dots {
            if let WrittenContent::Base(base, hlc) = self.reference_writes[dot].content {
                bases.push((base, hlc, *dot));
            }
        }
        bases.sort_by_key(|(base, hlc, dot)| (base.is_default(), std::cmp::Reverse((*hlc, *dot))));
        bases
    }

    fn seen(&self, at: usize) -> BTreeSet<Dot> {
        let clock = self.replicas[at].clock();
        self.reference_writes.keys().copied().filter(|&dot| clock.covers(dot)).collect()
    }

    /// The entries that a writer takes into account. For counters, these include earlier increments of a
    /// replica whose later one has arrived, because entries carry sums.
    fn known(&self, at: usize) -> BTreeSet<Dot> {
        let seen = self.seen(at);
        let is_later = |dot: &Dot, than: &Dot| {
            if dot.counter <= than.counter || dot.replica != than.replica {
                return false;
            }
            let a = &self.reference_writes[dot];
            let b = &self.reference_writes[than];
            let both_count = [a, b].iter().all(|write| matches!(write.content, WrittenContent::Amount(_)));
            both_count && a.key == b.key
        };
        let is_known = |dot: &&Dot| seen.contains(*dot) || seen.iter().any(|later| is_later(later, dot));
        self.reference_writes.keys().filter(is_known).copied().collect()
    }

    fn removed_by(&self, seen: &BTreeSet<Dot>) -> BTreeSet<Dot> {
        seen.iter()
            .filter_map(|dot| self.reference_writes.get(dot))
            .flat_map(|to_reference_write| &to_reference_write.removes)
            .copied()
            .collect()
    }

    /// Delivers one entry. Returns whether it was new.
    pub(crate) fn deliver(&mut self, entry: &Arc<Entry>, to: usize) -> bool {
        let wall = NOON.plus_ms(self.now_ms + self.ahead_ms[to]);
        match self.replicas[to].stage_remote((**entry).clone(), wall) {
            Staged::New => assert_eq!(self.replicas[to].commit().len(), 1),
            Staged::Duplicate | Staged::InTransfer => return false,
            Staged::Refused(why) => panic!("{entry:?} was refused: {why}"),
        }
        true
    }

    /// Delivers the entries that `from` has and `to` lacks, if `choose` returns true.
    pub(crate) fn send(&mut self, from: usize, to: usize, mut choose: impl FnMut(usize) -> bool) {
        let lacking: Vec<Arc<Entry>> = {
            let there = &self.replicas[from];
            let here = &self.replicas[to];
            let ranges = there.clock().minus(here.clock());
            ranges.flat_map(|(replica, counters)| there.entries(replica, counters).cloned()).collect()
        };
        for (i, entry) in lacking.iter().enumerate() {
            if choose(i) {
                assert!(self.deliver(entry, to));
            }
        }
    }

    /// Delivers all entries to all replicas.
    pub(crate) fn converge(&mut self) {
        for entry in self.entries.clone() {
            for to in 0..self.replicas.len() {
                self.deliver(&entry, to);
            }
        }
    }

    /// The values that replica `at` must show by the reference definition: written, and not removed by any
    /// entry that it has. For counters this is exact only on a replica with all entries, because their
    /// entries carry sums.
    pub(crate) fn expected(&self, at: usize) -> BTreeMap<Key, KeyContent> {
        let seen = self.seen(at);
        let removed_by = self.removed_by(&seen);
        let mut cells: BTreeMap<Key, BTreeMap<Kind, Vec<Dot>>> = BTreeMap::new();
        for &dot in seen.difference(&removed_by) {
            if let Some(kind) = self.reference_writes[&dot].content.kind() {
                cells
                    .entry(self.reference_writes[&dot].key.clone())
                    .or_default()
                    .entry(kind)
                    .or_default()
                    .push(dot);
            }
        }
        let read = |(key, kinds): (Key, BTreeMap<Kind, Vec<Dot>>)| {
            let mut reads: Vec<KeyContent> =
                kinds.into_iter().map(|(kind, dots)| self.read(kind, &dots)).collect();
            (key, if reads.len() > 1 { KeyContent::Conflict(reads) } else { reads.remove(0) })
        };
        cells.into_iter().map(read).collect()
    }

    fn read(&self, kind: Kind, dots: &[Dot]) -> KeyContent {
        let mut siblings = Vec::new();
        let mut elements = BTreeSet::new();
        let mut total = 0;
        for &dot in dots {
            match &self.reference_writes[&dot].content {
                WrittenContent::Value(value, hlc) => {
                    siblings.push(Sibling { value: value.clone(), hlc: *hlc, dot })
                }
                WrittenContent::Element(element) => drop(elements.insert(element.clone())),
                WrittenContent::Amount(by) => total += i128::from(*by),
                WrittenContent::Base(..) | WrittenContent::On | WrittenContent::Nothing => {}
            }
        }
        siblings.sort_by_key(|s| std::cmp::Reverse((s.hlc, s.dot)));
        match kind {
            Kind::Register => KeyContent::Register { value: siblings[0].value.clone(), siblings },
            Kind::Set => KeyContent::Set(elements.into_iter().collect()),
            Kind::Counter => {
                let bases = self.ranked_bases(dots);
                let totals = Vec::from_iter(bases.iter().map(|(base, ..)| base.count() + total));
                if totals.iter().any(|other| *other != totals[0]) {
                    for ((_, hlc, dot), total) in bases.into_iter().zip(&totals) {
                        siblings.push(Sibling { value: value(&total.to_string()), hlc, dot });
                    }
                }
                KeyContent::Counter { total: totals.first().copied().unwrap_or(total), siblings }
            }
            Kind::Flag => KeyContent::Flag,
            Kind::Map => unreachable!("no write brings one"),
        }
    }
}

/// All cells as readers see them.
pub(crate) fn reads(replica: &Replica) -> BTreeMap<Key, KeyContent> {
    let reads: BTreeMap<Key, KeyContent> =
        replica.store().range(..).filter_map(|(key, cell)| Some((key.clone(), cell.read()?))).collect();
    let roots: BTreeSet<Key> = reads.keys().map(Key::root).collect();
    assert_eq!(roots.len(), replica.len());
    reads
}

/// Audits the replica, and returns its reads, state digest, clock digest,
/// size and number of pending removals.
pub(crate) fn state(replica: &Replica) -> (BTreeMap<Key, KeyContent>, Digest, Digest, usize, usize) {
    assert_eq!(replica.audit().faults, []);
    assert!(replica.store().lease_index().matches_cells(replica.store().range(..)));
    (
        reads(replica),
        replica.digest(),
        replica.clock_digest(),
        replica.state_bytes(),
        replica.pending_removals(),
    )
}

/// The earliest deadline among the visible leases under a key, and whether one of them is ephemeral.
pub(crate) fn leases_of(replica: &Replica, key: &Key) -> (Option<WallTime>, bool) {
    let store = replica.store();
    let lease_index = replica.store().lease_index();
    let mut ends = BTreeSet::new();
    let mut has_ephemeral = false;
    for (_, cell) in std::iter::once((key, store.cell(key))).chain(store.beneath(key)) {
        for (dot, lease) in
            cell.leases().filter(|(dot, _)| crate::lease::Shown::new(cell, lease_index).shows(*dot))
        {
            match lease_index.by_local_clock(dot, lease) {
                Lease::Until { unix_ms, .. } => _ = ends.insert(WallTime::from_unix_ms(unix_ms)),
                Lease::Ephemeral => has_ephemeral = true,
            }
        }
    }
    (ends.pop_first(), has_ephemeral)
}
