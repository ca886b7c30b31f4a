//! The earlier values in memory, and the choice of those that stay.
//!
//! Each key has at most [`PAST_VALUES_MAX`] values. When all keys together exceed [`PAST_BYTES_MAX`], the
//! values with the highest *rank* are dropped, and among equal ranks the oldest. A value's rank is the number
//! of newer values of its key, or the number of other keys that were overwritten before it in the same
//! second, if that is higher. So busy keys and bulk writes displace their own values before that of a single
//! overwritten key. Once half of the room is in use, a value above [`CROWDED_RANK_MAX`] isn't stored at all.
//!
//! The same holds for the [edits](super::edits) of sets, flags and counters. The numbered rules for gaps are in [`super::row`].

use super::edits::{Edit, EditKind, Edits};
use super::row::{PastRow, Successor};
use chinwag_api::{AppliedOp, PastWrite};
use chinwag_base::limits::{PAST_BYTES_MAX, PAST_TTL_MS, PAST_VALUES_MAX};
use chinwag_base::{Key, NodeId, Value, WallTime};
use chinwag_crdt::{Change, ChangeKind, Hlc, Kind, RegisterStamp};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Memory for a value besides its bytes and its key, rounded up.
const VALUE_OVERHEAD_BYTES: usize = 256;

/// The highest rank that is stored while the room is short. The later values of a bulk write would be the next
/// to be dropped, and storing and dropping them would take a sixth of that write's time.
const CROWDED_RANK_MAX: u32 = 4_095;

/// A value that was replaced or deleted. It was a whole row in version 1 of the file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct PastValue {
    key: Key,
    value: Value,
    writer: NodeId,
    written: Hlc,
    /// When the value ended here, by this machine's clock.
    replaced: WallTime,
    is_concurrent: bool,
    /// Whether a state transfer has ended the value.
    is_transferred: bool,
    /// The writer and the time of the deletion that ended it.
    deletion: Option<Box<(Option<NodeId>, Hlc)>>,
    /// The number of other keys that were overwritten before it in the same second.
    earlier_keys: u32,
}

impl PastValue {
    pub(super) fn bytes(&self) -> usize {
        VALUE_OVERHEAD_BYTES + self.key.as_str().len() + self.value.as_bytes().len()
    }

    /// The row for a value from a file of version 1.
    pub(super) fn into_row(self) -> PastRow {
        let successor = if self.is_transferred { Successor::Gap } else { Successor::Unrecorded };
        PastRow::Value(self, successor)
    }

    fn has_expired(&self, now: WallTime) -> bool {
        has_expired(self.replaced, now)
    }

    fn order(&self, newer_values: usize) -> Order {
        order(newer_values, self.earlier_keys, self.replaced)
    }
}

/// The rank and the age of a value or an edit. The lowest order is the last to be dropped.
pub(super) type Order = (usize, Reverse<WallTime>);

pub(super) fn order(newer: usize, earlier_keys: u32, recorded: WallTime) -> Order {
    (newer.max(earlier_keys as usize), Reverse(recorded))
}

/// A record from the future has expired too, because it was made with a wrong clock.
pub(super) fn has_expired(recorded: WallTime, now: WallTime) -> bool {
    now.unix_ms().abs_diff(recorded.unix_ms()) > PAST_TTL_MS
}

/// A write, with the timestamp that orders it among the writes to other keys.
#[derive(Debug)]
pub struct TimedWrite {
    pub hlc: Hlc,
    pub writer: Option<NodeId>,
    pub write: PastWrite,
}

#[derive(Debug, Default)]
pub(super) struct PastValues {
    /// The values of each key, newest first.
    keys: BTreeMap<Key, Vec<(PastValue, Successor)>>,
    /// The memory for those values.
    bytes: usize,
    edits: Edits,
    /// The second of the last overwrite, and the number of keys that were overwritten in it.
    second: u64,
    keys_in_second: u32,
}

impl PastValues {
    /// Stores the values that `change` has replaced, or a gap for them. Passes each new row to `on_row`.
    pub(super) fn record(
        &mut self,
        now: WallTime,
        change: &Change,
        is_transferred: bool,
        on_row: &mut dyn FnMut(&PastRow),
    ) {
        // An overwritten write only completes a deletion by another write, which is unknown.
        let deleter = change.dot.zip(change.hlc).filter(|_| change.overwritten.is_none());
        let Ending { new, is_deletion, is_concurrent } =
            Ending::of(change, is_transferred, deleter.is_some());
        // Rules 1 and 3: a transfer has no stamp.
        let mut successor = match change.stamp {
            Some(stamp) if !has_unkept_value(change) => Successor::Register(stamp),
            _ => Successor::Gap,
        };

        // A job that repeats its write would otherwise displace the real changes.
        let mut replaced = change.replaced.iter().filter(|old| Some(&old.value) != new).peekable();
        while let Some(old) = replaced.next() {
            let earlier_keys = self.count_overwrite(&change.key, now);
            if earlier_keys > CROWDED_RANK_MAX && self.is_crowded() {
                successor = Successor::Gap;
                break;
            }

            let is_last = replaced.peek().is_none();
            let has_deletion = is_deletion && is_last;
            let deletion = has_deletion.then(|| match deleter {
                Some((dot, hlc)) => Box::new((Some(dot.replica.node), hlc)),
                None => Box::new((None, Hlc::new(now.unix_ms(), 0))),
            });

            let value = PastValue {
                key: change.key.clone(),
                value: old.value.clone(),
                writer: old.dot.replica.node,
                written: old.hlc,
                replaced: now,
                is_concurrent,
                is_transferred,
                deletion,
                earlier_keys,
            };
            // Concurrent values have ended together, so there is no gap between them.
            let together = Successor::Register(RegisterStamp::EMPTY);
            self.add(PastRow::Value(value, if is_last { successor } else { together }), on_row);
        }
        self.set_successor(&change.key, successor, on_row);
    }

    /// Stores the edits that `change` has made.
    pub(super) fn record_edits(
        &mut self,
        now: WallTime,
        change: &Change,
        edits: Vec<EditKind>,
        is_transferred: bool,
        on_row: &mut dyn FnMut(&PastRow),
    ) {
        let earlier_keys = self.count_overwrite(&change.key, now);
        if earlier_keys > CROWDED_RANK_MAX && self.is_crowded() {
            return;
        }
        for what in edits {
            self.add(PastRow::Edit(Edit::new(now, change, what, is_transferred, earlier_keys)), on_row);
        }
    }

    /// Changes the successor of the newest value of `key`, if there is one. A gap never closes.
    pub(super) fn set_successor(&mut self, key: &Key, new: Successor, on_row: &mut dyn FnMut(&PastRow)) {
        if self.successor(key).is_some_and(|old| old != new && old != Successor::Gap) {
            self.add(PastRow::Successor(key.clone(), new), on_row);
        }
    }

    pub(super) fn successor(&self, key: &Key) -> Option<Successor> {
        let (_, successor) = self.keys.get(key)?.first()?;
        Some(*successor)
    }

    /// Compares each key's newest value with the register that a start has found (rule 4).
    pub(super) fn check_registers(
        &mut self,
        stamp_of: impl Fn(&Key) -> RegisterStamp,
        on_row: &mut dyn FnMut(&PastRow),
    ) {
        for key in Vec::from_iter(self.keys.keys().cloned()) {
            let found = Successor::Register(stamp_of(&key));
            let expected = self.successor(&key);
            if expected == Some(Successor::Unrecorded) {
                self.set_successor(&key, found, on_row);
            } else if expected != Some(found) {
                self.set_successor(&key, Successor::Gap, on_row);
            }
        }
    }

    pub(super) fn add(&mut self, row: PastRow, on_row: &mut dyn FnMut(&PastRow)) {
        on_row(&row);
        self.apply(row);
    }

    pub(super) fn apply(&mut self, row: PastRow) {
        match row {
            PastRow::Value(value, successor) => self.insert(value, successor),
            PastRow::Successor(key, new) => {
                if let Some((_, successor)) = self.keys.get_mut(&key).and_then(|values| values.first_mut()) {
                    *successor = new;
                }
            }
            PastRow::SkippedWrites => {
                for (_, successor) in self.keys.values_mut().filter_map(|values| values.first_mut()) {
                    if *successor == Successor::Register(RegisterStamp::EMPTY) {
                        *successor = Successor::Gap;
                    }
                }
            }
            PastRow::Covered(_) => {}
            PastRow::Edit(edit) => self.edits.insert(edit),
        }
        if self.bytes() > PAST_BYTES_MAX {
            self.make_room();
        }
    }

    /// Returns the number of other keys that were overwritten before `key` in this second.
    fn count_overwrite(&mut self, key: &Key, now: WallTime) -> u32 {
        let second_of = |at: WallTime| at.unix_ms() / 1_000;
        if self.second != second_of(now) {
            self.second = second_of(now);
            self.keys_in_second = 0;
        }
        let value = self.keys.get(key).and_then(|values| values.first());
        let value = value.map(|(value, _)| (value.replaced, value.earlier_keys));
        let edit = self.edits.newest(key).map(|edit| (edit.recorded(), edit.earlier_keys()));
        match value.max(edit) {
            Some((recorded, earlier_keys)) if second_of(recorded) == self.second => earlier_keys,
            _ => {
                self.keys_in_second = self.keys_in_second.saturating_add(1);
                self.keys_in_second - 1
            }
        }
    }

    /// The memory that the values and the edits take, which is more than their rows take in the file.
    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.edits.bytes()
    }

    /// Adds a value as the newest of its key.
    fn insert(&mut self, value: PastValue, successor: Successor) {
        self.bytes += value.bytes();
        let values = self.keys.entry(value.key.clone()).or_default();
        if values.len() >= PAST_VALUES_MAX {
            self.bytes -= values.pop().map_or(0, |(oldest, _)| oldest.bytes());
        }
        values.reserve_exact(1);
        values.insert(0, (value, successor));
    }

    /// Frees a quarter of the room at once, so that a bulk write rarely pays for the sort.
    fn make_room(&mut self) {
        let values = self.keys.values().flat_map(|values| values.iter().enumerate());
        let mut orders: Vec<_> =
            values.map(|(newer, (value, _))| (value.order(newer), value.bytes())).collect();
        orders.extend(self.edits.all().map(|(newer, edit)| (edit.order(newer), edit.bytes())));
        orders.sort_unstable();
        let mut kept_bytes = 0;
        let first_dropped = orders.into_iter().find(|(_, bytes)| {
            kept_bytes += bytes;
            kept_bytes > PAST_BYTES_MAX / 4 * 3
        });
        if let Some((first_dropped, _)) = first_dropped {
            self.retain(|newer, value| value.order(newer) < first_dropped);
            self.edits.retain(|newer, edit| edit.order(newer) < first_dropped);
        }
    }

    /// Keeps the values for which `is_kept` is true. It also gets the number of newer values of the same key.
    /// Returns the number of the others.
    fn retain(&mut self, is_kept: impl Fn(usize, &PastValue) -> bool) -> u64 {
        let mut dropped = 0;
        self.keys.retain(|_, values| {
            let mut newer = 0;
            let mut is_newer_kept = true;
            values.retain_mut(|(value, successor)| {
                // Rule 2.
                if !is_newer_kept {
                    *successor = Successor::Gap;
                }
                let is_kept = is_kept(newer, value);
                is_newer_kept = is_kept;
                newer += 1;
                if !is_kept {
                    self.bytes -= value.bytes();
                    dropped += 1;
                }
                is_kept
            });
            values.shrink_to_fit();
            !values.is_empty()
        });
        dropped
    }

    pub(super) fn expire(&mut self, now: WallTime) {
        self.retain(|_, value| !value.has_expired(now));
        self.edits.retain(|_, edit| !has_expired(edit.recorded(), now));
    }

    /// Drops the values and the edits of `key` and of its fields, and returns their number.
    pub(super) fn clear(&mut self, key: &Key) -> u64 {
        let is_other = |other: &Key| other != key && !other.is_beneath(key);
        self.retain(|_, value| is_other(&value.key)) + self.edits.retain(|_, edit| is_other(edit.key()))
    }

    /// All values and edits, in an order in which [`PastValues::apply`] restores them.
    pub(super) fn rows(&self) -> impl Iterator<Item = PastRow> {
        let values = self.keys.values().flat_map(|values| values.iter().rev());
        let values = values.map(|(value, successor)| PastRow::Value(value.clone(), *successor));
        values.chain(self.edits.all().map(|(_, edit)| PastRow::Edit(edit.clone())))
    }

    /// The number of all values and edits.
    pub(super) fn count(&self) -> usize {
        self.keys.values().map(Vec::len).sum::<usize>() + self.edits.all().count()
    }

    pub(super) fn edits(&self) -> &Edits {
        &self.edits
    }

    /// The values of `key` and their deletions, newest first, and without their numbers.
    /// Each comes with its timestamp.
    pub(super) fn writes(
        &self,
        key: &Key,
        now: WallTime,
        name: impl Fn(&NodeId) -> String,
    ) -> Vec<TimedWrite> {
        let mut writes = Vec::new();
        let mut has_gap = false;
        for (old, successor) in self.keys.get(key).into_iter().flatten() {
            has_gap |= *successor == Successor::Gap || old.has_expired(now);
            if old.has_expired(now) {
                continue;
            }
            let mut push = |what, writer: Option<NodeId>, at: Hlc, concurrent| {
                let write = PastWrite {
                    back: None,
                    what,
                    origin: writer.as_ref().map(&name),
                    at_unix_ms: at.millis(),
                    current: false,
                    concurrent,
                    transferred: old.is_transferred,
                    gap_after: std::mem::take(&mut has_gap),
                };
                writes.push(TimedWrite { hlc: at, writer, write });
            };

            if let Some((writer, at)) = old.deletion.as_deref() {
                push(AppliedOp::Del {}, *writer, *at, false);
            }
            let set = AppliedOp::Set { value: (&old.value).into() };
            push(set, Some(old.writer), old.written, old.is_concurrent);
        }
        writes
    }

    /// The keys and fields from `start` on that have earlier values.
    pub(super) fn keys(&self, start: Bound<&Key>) -> impl Iterator<Item = &Key> {
        self.keys.range::<Key, _>((start, Bound::Unbounded)).map(|(key, _)| key)
    }

    /// When the oldest value that is still shown has ended.
    pub(super) fn oldest(&self, now: WallTime) -> Option<WallTime> {
        let values = self.keys.values().flatten().map(|(value, _)| value);
        values.filter(|value| !value.has_expired(now)).map(|value| value.replaced).min()
    }

    /// Whether values may have been dropped to make room.
    pub(super) fn is_crowded(&self) -> bool {
        self.bytes() > PAST_BYTES_MAX / 2
    }
}

/// Whether `change` has added or removed a value of a register, or has brought one that was overwritten.
pub(super) fn is_of_register(change: &Change) -> bool {
    change.stamp.is_some()
        || !change.replaced.is_empty()
        || matches!(change.what, ChangeKind::Set { .. } | ChangeKind::Deleted { kind: Kind::Register, .. })
}

/// Whether `change` has ended a value that [`Change::replaced`] lacks: one with a lease, or its own.
fn has_unkept_value(change: &Change) -> bool {
    let is_kept = |value: &Value| change.replaced.iter().any(|old| old.value == *value);
    match &change.what {
        ChangeKind::Set { .. } if change.overwritten.is_some() => true,
        // The renewal of a lease repeats its value.
        ChangeKind::Set { value, was, .. } => was.iter().any(|old| old != value && !is_kept(old)),
        ChangeKind::Deleted { kind: Kind::Register, was, .. } => !was.iter().all(is_kept),
        _ => change.replaced.is_empty(),
    }
}

/// How a change has ended the values that it replaces.
struct Ending<'a> {
    /// The value that the change has set.
    new: Option<&'a Value>,
    is_deletion: bool,
    /// Whether the replaced values were in conflict.
    is_concurrent: bool,
}

impl<'a> Ending<'a> {
    fn of(change: &'a Change, is_transferred: bool, has_deleter: bool) -> Self {
        match change.visible() {
            // The concurrent values of a transfer have replaced the old one, and have never met it.
            ChangeKind::Set { value, was, .. } if is_transferred => {
                Ending { new: Some(value), is_deletion: false, is_concurrent: differ(was.iter()) }
            }
            ChangeKind::Set { value, was, .. } => {
                let mut older = Vec::from_iter(&change.siblings);
                if let Some(new) = older.iter().position(|sibling| *sibling == value) {
                    older.remove(new);
                }
                Ending {
                    new: Some(value),
                    is_deletion: false,
                    is_concurrent: differ(was.iter().chain(older)),
                }
            }
            // Without a known delete, the surviving value may be the one that has replaced the old one.
            ChangeKind::Deleted { was, survives, .. } => Ending {
                new: None,
                is_deletion: has_deleter || !survives,
                is_concurrent: differ(was.iter().chain(&change.siblings)),
            },
            _ => Ending { new: None, is_deletion: true, is_concurrent: false },
        }
    }
}

/// Whether values that a register has had at the same time were a conflict.
fn differ<'a>(mut values: impl Iterator<Item = &'a Value>) -> bool {
    let first = values.next();
    values.any(|value| Some(value) != first)
}
