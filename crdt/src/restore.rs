//! Restores the values that only a damaged store had, as new writes.
//!
//! For example, the only member has counted `stock` up to 100, and later added 1. Its store is damaged and
//! replaced. The new store has the last increment, which was still in the log, so `stock` is 1. The cells
//! that could be read in the damaged store are *saved*, and they have both increments. The restore adds 100.
//!
//! The saved cells are never adopted under their old clock. Some of them may be missing or outdated, and a
//! peer takes a value that a clock covers and a cell lacks for a deleted one.
//!
//! New writes can do harm too, because no peer can tell that they repeat old ones. So these rules hold
//! (`verify/model/src/restores.rs` checks them):
//!
//! 1. A member restores only while all other members have exactly its state. Then a saved value whose dot
//!    its clock doesn't cover is on no member, and can't arrive later to be counted twice.
//! 2. A key that has a write which the damaged store lacked is left as it is, because that write may already
//!    repeat the saved one. A delete counts for as long as it is in the log.
//! 3. A value that a known write has removed is not written. No element and no field is removed, because its
//!    absence from the saved cells may be damage.
//! 4. Two damaged members may have saved the same value. So a member first writes an [`announcement`], and
//!    restores only if no other member has one. It writes a [`record`] with the restored keys, so that rule 2
//!    also holds for a key that is deleted afterwards.

use crate::delta::CellDelta;
use crate::{Cell, Clock, Condition, Dot, Extent, KeyContent, Kind, Lease, LeaseDuration, Op, Part, Replica};
use chinwag_base::limits::{RESTORED_VALUES_MAX, TTL_MS_MAX};
use chinwag_base::{Digest, Key, NodeId, Value, WallTime};
use std::collections::BTreeSet;

const ANNOUNCEMENT_PREFIX: &str = "_chinwag/restoring/";
const RECORD_PREFIX: &str = "_chinwag/restored/";

/// The short form of a key in a [`record`]. After a collision, a key is only left unrestored.
type KeyHash = [u8; 8];

/// The saved state of one damaged store.
#[derive(Debug)]
pub struct Restore {
    /// The saved cells. Its clock covers the writes that the damaged store had, also those that are lost.
    saved: Replica,
    /// The keys in the records, and in the rows of the log, that the damaged store lacked.
    changed: BTreeSet<KeyHash>,
}

/// The step that restores one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyRestore {
    /// The overlay has each saved value, or has removed it.
    Unneeded,
    /// The time of each lost value is over by this member's clock, which may be wrong.
    Expired,
    /// The key has changed since, so the saved values are not written.
    Superseded,
    /// These operations restore the key. They are refused if the key changes before they are written.
    Write(Vec<Op>),
}

impl Restore {
    /// Prepares to restore `saved` on the replica `present`, which must be in sync with all members.
    pub fn new(saved: Replica, present: &Replica) -> Self {
        let mut changed = BTreeSet::new();
        for record in present.stored_registers(RECORD_PREFIX).flat_map(|(_, siblings)| siblings) {
            if !saved.clock().covers(record.dot) {
                let (hashes, _) = record.value.as_bytes().as_chunks();
                changed.extend(hashes);
            }
        }
        // A delete leaves no trace in the cells.
        for (_, dot) in present.logged_after(0).filter(|(_, dot)| !saved.clock().covers(*dot)) {
            let entries = present.entries(dot.replica, dot.counter..=dot.counter);
            changed.extend(entries.map(|entry| hash_of(&entry.key.root())));
        }
        Restore { saved, changed }
    }

    pub fn saved(&self) -> &Replica {
        &self.saved
    }

    /// Whether a restore or the log shows a change of `key` that the damaged store didn't know. The key may
    /// be absent all the same.
    pub fn was_changed(&self, key: &Key) -> bool {
        self.changed.contains(&hash_of(key))
    }

    /// Whether `key` or a field of it has a write that the damaged store lacked.
    pub fn has_newer_write(&self, present: &Replica, key: &Key) -> bool {
        present.writes_in(key).any(|dot| !self.saved.clock().covers(dot))
    }

    /// Plans the restore of `key` with its fields.
    pub fn plan(&self, present: &Replica, key: &Key, wall: WallTime) -> KeyRestore {
        let saved = self.saved.store();
        let mut ops = Vec::new();
        let mut is_outdated = false;
        let mut has_expired_value = false;
        for (cell_key, cell) in std::iter::once((key, saved.cell(key))).chain(saved.beneath(key)) {
            let cell = SavedCell::new(cell_key, cell, present, wall);
            is_outdated |= cell.is_outdated();
            has_expired_value |= cell.has_expired_value();
            ops.extend(cell.ops());
        }
        if ops.is_empty() && has_expired_value {
            return KeyRestore::Expired;
        }
        if ops.is_empty() || is_same(self.saved.get(key).as_ref(), present.get(key).as_ref()) {
            return KeyRestore::Unneeded;
        }
        if is_outdated || self.was_changed(key) || self.has_newer_write(present, key) {
            return KeyRestore::Superseded;
        }
        // A plain write is refused beside a value of another kind.
        if self.saved.get(key).as_ref().is_some_and(has_several_kinds) {
            ops = ops.into_iter().map(concurrent).collect();
        }
        let ops = self.deletes_of_replaced_kinds(present, key).into_iter().chain(ops);
        KeyRestore::Write(if_unchanged(present, ops))
    }

    /// The deletes of the kinds that the key has now, but no longer had in the saved state. For example, lost
    /// writes have turned a register into a counter, so the register must make room. Sets and maps stay, by
    /// rule 3.
    fn deletes_of_replaced_kinds(&self, present: &Replica, key: &Key) -> Vec<Op> {
        let saved_kinds = self.saved.kinds(key);
        let mut kinds = present.kinds(key);
        kinds.retain(|kind| !saved_kinds.contains(kind) && !matches!(kind, Kind::Set | Kind::Map));
        kinds.into_iter().map(|kind| Op::Delete { key: key.clone(), kind: Some(kind) }).collect()
    }
}

/// Whether the saved cell of `key` has a value that `present` neither has nor has removed.
pub fn has_lost_value(saved: &Replica, present: &Replica, key: &Key) -> bool {
    !lost_parts(key, saved.store().cell(key), present).is_empty()
}

/// The parts that a state transfer of the saved `cell` would add to `present`.
fn lost_parts(key: &Key, cell: &Cell, present: &Replica) -> Vec<Part> {
    let parts: Vec<Part> = cell.parts().collect();
    let (_, new) = present.store().compare(key, &parts, &Extent::Keys, present.clock(), &Clock::new());
    new.into_iter().cloned().collect()
}

/// One saved cell, compared with the present one.
struct SavedCell<'a> {
    key: &'a Key,
    cell: &'a Cell,
    present: &'a Replica,
    lost: Vec<Part>,
    wall: WallTime,
}

impl<'a> SavedCell<'a> {
    fn new(key: &'a Key, cell: &'a Cell, present: &'a Replica, wall: WallTime) -> Self {
        SavedCell { key, cell, present, lost: lost_parts(key, cell, present), wall }
    }

    /// Whether the present register was written after each lost value. The search of a damaged file also
    /// finds rows that were overwritten long ago.
    fn is_outdated(&self) -> bool {
        let timestamp = |part: &Part| if let Part::Sibling { hlc, .. } = part { Some(*hlc) } else { None };
        let Some(lost) = self.lost.iter().filter_map(timestamp).max() else { return false };
        self.present.store().parts_of(self.key).any(|part| timestamp(&part) > Some(lost))
    }

    fn has_expired_value(&self) -> bool {
        let mut leases = self.lost.iter().filter_map(|part| self.cell.lease_of(part.newest()));
        leases.any(|lease| matches!(lease, Lease::Until { unix_ms, .. } if unix_ms <= self.wall.unix_ms()))
    }

    fn ops(&self) -> Vec<Op> {
        let mut ops = self.register_ops();
        ops.extend(self.counter_ops());
        for part in &self.lost {
            let key = self.key.clone();
            let op = match part {
                Part::Element { element, .. } if !self.present.contains(&key, element) => {
                    Op::Add { key, element: element.clone() }
                }
                Part::Flag { .. } if !self.present.store().shown(&key).is_on() => Op::Enable { key },
                _ => continue,
            };
            ops.extend(self.with_remaining_lease(part.newest(), op));
        }
        ops
    }

    /// The writes that restore a register. The first replaces the present values. Any further ones are
    /// concurrent with it, and the saved winner is written last, so that it wins again.
    fn register_ops(&self) -> Vec<Op> {
        let Some(KeyContent::Register { siblings, .. }) = self.cell.register.read() else {
            return Vec::new();
        };
        let is_lost = |dot: Dot| self.lost.iter().any(|part| part.dot() == Some(dot));
        let is_present = |dot: Dot| self.present.store().cell(self.key).register.dots().any(|it| it == dot);
        let mut ops = Vec::new();
        let mut has_lost_value = false;
        for sibling in siblings.into_iter().take(RESTORED_VALUES_MAX).rev() {
            if !is_lost(sibling.dot) && !is_present(sibling.dot) {
                continue;
            }
            let set = Op::Set { key: self.key.clone(), value: sibling.value };
            let Some(set) = self.with_remaining_lease(sibling.dot, set) else { continue };
            has_lost_value |= is_lost(sibling.dot);
            ops.push(if ops.is_empty() { set } else { concurrent(set) });
        }
        if has_lost_value { ops } else { Vec::new() }
    }

    /// Adds the difference that a merge of the lost increments would make.
    fn counter_ops(&self) -> Vec<Op> {
        let present = self.present.store().cell(self.key);
        let is_share = |part: &Part| matches!(part, Part::Share { .. });
        if !self.lost.iter().any(is_share) {
            return Vec::new();
        }
        let mut merged = present.clone();
        let mut delta = CellDelta::of_copy(self.key);
        for part in &self.lost {
            if is_share(part) {
                merged.insert(part.clone(), &mut delta);
            }
        }
        let Some(wanted) = merged.counter_total() else { return Vec::new() };
        if present.counter_total() == Some(wanted) {
            return Vec::new();
        }
        let mut rest = wanted - present.counter_total().unwrap_or(0);
        let mut ops = Vec::new();
        // An increment has 64 bits with a sign, so a large difference takes several. One replica adds less
        // than 2^64 to a counter, so more than three can't succeed. An increment of 0 restores a counter
        // whose total is 0.
        for _ in 0..3 {
            let by = rest.clamp(i64::MIN.into(), i64::MAX.into());
            rest -= by;
            ops.push(Op::Increment { key: self.key.clone(), by: by as i64 });
            if rest == 0 {
                break;
            }
        }
        ops
    }

    /// Gives `op` what remains of the lease of the saved write `dot`; `None` if that lease is over.
    fn with_remaining_lease(&self, dot: Dot, op: Op) -> Option<Op> {
        match self.cell.lease_of(dot) {
            None => Some(op),
            Some(Lease::Until { unix_ms, .. }) if unix_ms > self.wall.unix_ms() => {
                let term = LeaseDuration::Ms((unix_ms - self.wall.unix_ms()).min(TTL_MS_MAX));
                Some(Op::Leased { term, op: Box::new(op) })
            }
            // A new write would bind an ephemeral value to the wrong process.
            Some(Lease::Until { .. } | Lease::Ephemeral) => None,
        }
    }
}

fn concurrent(op: Op) -> Op {
    Op::Concurrent { op: Box::new(op) }
}

/// Gives the first operation on each cell the condition that the cell is still as it is in `present`.
fn if_unchanged(present: &Replica, ops: impl Iterator<Item = Op>) -> Vec<Op> {
    let mut guarded = BTreeSet::new();
    let guard = |op: Op| {
        if !guarded.insert(op.key().clone()) {
            return op;
        }
        let condition = present.version(op.key()).map_or(Condition::Absent, Condition::Version);
        Op::If { condition, op: Box::new(op) }
    };
    ops.map(guard).collect()
}

fn has_several_kinds(content: &KeyContent) -> bool {
    match content {
        KeyContent::Conflict(_) => true,
        KeyContent::Map(fields) => fields.values().any(has_several_kinds),
        _ => false,
    }
}

/// Whether readers see the same values, whichever writes have made them.
fn is_same(one: Option<&KeyContent>, other: Option<&KeyContent>) -> bool {
    use KeyContent::{Conflict, Map, Register};
    match (one, other) {
        (Some(Register { siblings: one, .. }), Some(Register { siblings: other, .. })) => {
            one.iter().map(|it| &it.value).eq(other.iter().map(|it| &it.value))
        }
        (Some(Map(one)), Some(Map(other))) => {
            one.len() == other.len() && one.iter().all(|(name, field)| is_same(Some(field), other.get(name)))
        }
        (Some(Conflict(one)), Some(Conflict(other))) => {
            one.len() == other.len() && one.iter().zip(other).all(|(a, b)| is_same(Some(a), Some(b)))
        }
        _ => one == other,
    }
}

/// The write by which `member` shows that it is about to restore. It ends with the member's process.
pub fn announcement(member: NodeId) -> Op {
    let enable = Op::Enable { key: announcement_key(member) };
    Op::Leased { term: LeaseDuration::Ephemeral, op: Box::new(enable) }
}

/// The write that ends the [`announcement`] of `member`, if there is one.
pub fn withdrawal(member: NodeId) -> Op {
    Op::IfPresent { op: Box::new(Op::Disable { key: announcement_key(member) }) }
}

/// The lowest id among the other members that have an [`announcement`].
pub fn other_announcer(present: &Replica) -> Option<NodeId> {
    let keys: Vec<Key> = present.keys_with_prefix(ANNOUNCEMENT_PREFIX).collect();
    let writers = keys.iter().flat_map(|key| present.writes_in(key)).map(|dot| dot.replica.node);
    writers.filter(|writer| *writer != present.me().node).min()
}

fn announcement_key(member: NodeId) -> Key {
    format!("{ANNOUNCEMENT_PREFIX}{member}").parse().expect("a key, because an id is short and printable")
}

/// The write that lists `keys` as restored, with eight bytes for each. It belongs in their batch.
///
/// # Panics
/// If there are more keys than operations in a batch.
pub fn record<'a>(keys: impl IntoIterator<Item = &'a Key>, nonce: u64) -> Op {
    let hashes: Vec<u8> = keys.into_iter().flat_map(hash_of).collect();
    let key = format!("{RECORD_PREFIX}{nonce:016x}").parse().expect("a key, because it is printable");
    Op::Set { key, value: Value::new(hashes).expect("a value, because a batch has few keys") }
}

fn hash_of(key: &Key) -> KeyHash {
    let digest = Digest::of("chinwag restored key", key.as_str().as_bytes()).to_bytes();
    *digest.first_chunk().expect("eight bytes, because a digest has sixteen")
}

#[cfg(test)]
mod tests;
