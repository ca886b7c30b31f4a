//! A DHT cell: a register that keeps all concurrent puts, with the signatures of the members that wrote it.
//!
//! Each put has a unique id, its [`Dot`]. For example, ada puts "red" and bob puts "blue" at the same time.
//! Neither has seen the other's dot, so the cell keeps both values. cleo reads them and puts "green", with a
//! removal of both dots. If "red" reaches an owner after that, the removal shows that it is outdated.
//!
//! # Merging
//! A cell is a causal CRDT (Almeida, Shoker, Baquero, "Delta State Replicated Data Types", 2018, section 7):
//! live *items* by dot, and *removals*, which are sets of dots that were replaced or deleted. Joining two
//! cells unites both, and drops the items that a removal includes. This is commutative, associative and
//! idempotent: owners that received the same puts in any order hold the same cell.
//!
//! # Signatures
//! Each item and each removal is signed by the member that wrote it, for one key of one overlay. So an owner
//! can hold back items and removals, but it can't invent a value in another member's name, and can't remove a
//! value without its own signature. They are signed separately, because a removal is kept for longer than the
//! item that came with it.
//!
//! # Puts
//! A put sends only its change: the new item, and a removal of the dots that it replaces. Owners join it like
//! any cell. The removal is fixed when it is made: if two concurrent puts could extend theirs to include each
//! other, both values would disappear.
//!
//! A cell has several items only after concurrent puts; [`Cell::read`] returns the latest by the writers'
//! hybrid clocks and lists the others.

mod causal_context;
mod edit;
mod item;
mod removals;
mod signatures;

pub use causal_context::CausalContext;
pub use edit::{CellError, Edit};

use chinwag_base::limits::{CELL_REMOVALS_MAX, JOINED_CELL_BYTES_MAX, RECORD_BYTES_MAX};
use chinwag_base::{NodeId, WallTime};
use chinwag_crdt::{Dot, Hlc, KeyContent, Sibling};
use item::Item;
use removals::Removals;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;

/// Puts that started within this time of each other count as concurrent.
const CONCURRENT_WINDOW_MS: u64 = 250;

/// The live values of one key, and the dots of the values that were replaced or deleted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize)]
pub struct Cell {
    items: BTreeMap<Dot, Item>,
    /// Invariant: no removal includes the dot of a live item.
    removals: Removals,
}

impl Cell {
    pub const fn new() -> Self {
        Cell { items: BTreeMap::new(), removals: Removals::new() }
    }

    /// Returns the unsigned change that `edit` makes to this cell as the write `dot`.
    /// The new item expires at `expires`.
    ///
    /// # Errors
    /// [`CellError::NoSuchRecord`] if the edit deletes a cell that has no value.
    pub fn plan(
        &self,
        edit: &Edit,
        dot: Dot,
        hlc: Hlc,
        expires: Option<WallTime>,
    ) -> Result<Cell, CellError> {
        let mut items = BTreeMap::new();
        let mut removed = self.context();
        match edit {
            Edit::Set(value) => {
                items.insert(dot, Item::new(hlc, value.clone(), expires));
                // A put replaces all earlier puts of the same writer, even those that haven't arrived here.
                removed.end_before(dot);
            }
            Edit::Delete if self.items.is_empty() => return Err(CellError::NoSuchRecord),
            Edit::Delete => {}
        }
        Ok(Cell { items, removals: Removals::of(removed, dot.replica.node) })
    }

    /// Joins another cell into this one.
    ///
    /// # Errors
    /// [`CellError::Full`] if the joined cell is too large. The cell is then unchanged.
    pub fn join(&mut self, other: &Cell) -> Result<(), CellError> {
        let mut joined = self.clone();
        joined.removals.join(&other.removals);
        for (dot, theirs) in &other.items {
            // A dot names one write. If a malicious member gave one dot two contents,
            // owners must still agree.
            let ours = joined.items.entry(*dot).or_insert_with(|| theirs.clone());
            if theirs < ours {
                *ours = theirs.clone();
            }
        }
        joined.drop_removed();
        if joined.removals.len() > CELL_REMOVALS_MAX || joined.weight() > JOINED_CELL_BYTES_MAX {
            return Err(CellError::Full);
        }
        *self = joined;
        Ok(())
    }

    fn drop_removed(&mut self) {
        if !self.removals.is_empty() {
            let removed = self.removals.dots();
            self.items.retain(|dot, _| !removed.contains(*dot));
        }
    }

    /// Whether the cell exceeds the limit for client puts, which ignores signatures.
    /// Cells joined by owners may be larger ([`JOINED_CELL_BYTES_MAX`]).
    pub fn is_too_large(&self) -> bool {
        self.unsigned_weight() > RECORD_BYTES_MAX
    }

    /// Returns the tombstone of an expired cell: only its removals, so that an older value on another owner
    /// can't return. `None` if the cell has no removals.
    pub fn to_tombstone(&self) -> Option<Cell> {
        if self.removals.is_empty() {
            return None;
        }
        Some(Cell { items: BTreeMap::new(), removals: self.removals.clone() })
    }

    /// Whether joining `other` would change nothing.
    pub fn includes(&self, other: &Cell) -> bool {
        let mut joined = self.clone();
        joined.join(other).is_ok() && joined == *self
    }

    /// Whether this cell has a live item that the writer of `change` had neither created nor seen.
    pub fn has_items_unseen_by(&self, change: &Cell) -> bool {
        let seen = change.context();
        self.items.keys().any(|dot| !seen.contains(*dot))
    }

    /// The cell without items put at the same time as `change`, by the writers' clocks: up to a quarter of a
    /// second after it. Older items stay, and so do items with timestamps further ahead, which come from a
    /// wrong clock. Items created or seen by `change` stay too.
    pub fn without_concurrent_values(&self, change: &Cell) -> Cell {
        let Some(latest) = change.latest() else { return self.clone() };
        let seen = change.context();
        let until = Hlc::new(latest.millis().saturating_add(CONCURRENT_WINDOW_MS), u16::MAX);
        let mut items = BTreeMap::new();
        for (dot, item) in &self.items {
            let is_concurrent = (latest..=until).contains(&item.hlc) && !seen.contains(*dot);
            if !is_concurrent {
                items.insert(*dot, item.clone());
            }
        }
        Cell { items, removals: self.removals.clone() }
    }

    /// The register with all stored values, also expired ones; `None` if nothing is live.
    pub fn read(&self) -> Option<KeyContent> {
        self.read_items(|_| true)
    }

    /// The register that readers see. A cell is kept until its last value expires, so it may have others that
    /// have expired already.
    pub fn read_at(&self, now: WallTime) -> Option<KeyContent> {
        self.read_items(|item| item.expires.is_none_or(|expires| now < expires))
    }

    fn read_items(&self, is_shown: impl Fn(&Item) -> bool) -> Option<KeyContent> {
        let sibling =
            |(dot, item): (&Dot, &Item)| Sibling { value: item.value.clone(), hlc: item.hlc, dot: *dot };
        let shown = self.items.iter().filter(|(_, item)| is_shown(item));
        let mut siblings: Vec<Sibling> = shown.map(sibling).collect();
        siblings.sort_by_key(|sibling| std::cmp::Reverse((sibling.hlc, sibling.dot)));
        let value = siblings.first()?.value.clone();
        Some(KeyContent::Register { value, siblings })
    }

    /// Whether the cell contains nothing, not even a removal.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty() && self.removals.is_empty()
    }

    /// Whether the cell has no live item. Such a cell is a tombstone, unless it has no removal either.
    pub fn is_deleted(&self) -> bool {
        self.items.is_empty()
    }

    /// When the cell's last live item expires. `None` if an item never expires, or the cell is a tombstone.
    pub fn expires(&self) -> Option<WallTime> {
        let mut latest = None;
        for item in self.items.values() {
            // One item without an expiry keeps the whole cell.
            let expires = item.expires?;
            latest = latest.max(Some(expires));
        }
        latest
    }

    /// The dots that the cell has seen: live and removed ones.
    pub fn context(&self) -> CausalContext {
        let mut seen = self.removals.dots();
        for dot in self.items.keys() {
            seen.insert_up_to(*dot);
        }
        seen
    }

    /// The latest timestamp of a live value.
    pub fn latest(&self) -> Option<Hlc> {
        self.items.values().map(|item| item.hlc).max()
    }

    /// The writer of the latest value that the `old` state of this cell lacks.
    pub(crate) fn latest_writer_since(&self, old: Option<&Cell>) -> Option<NodeId> {
        let new = self.items.iter().filter(|(dot, _)| old.is_none_or(|old| !old.items.contains_key(dot)));
        new.max_by_key(|(_, item)| item.hlc).map(|(dot, _)| dot.replica.node)
    }

    /// Approximate size of the cell in bytes, in memory and encoded.
    pub fn weight(&self) -> usize {
        /// A signature and the id of the member that made it.
        const PROOF_BYTES: usize = 96;
        self.unsigned_weight() + (self.items.len() + self.removals.len()) * PROOF_BYTES
    }

    fn unsigned_weight(&self) -> usize {
        const DOT_BYTES: usize = 48;
        let items: usize = self.items.values().map(|item| DOT_BYTES + item.value.as_bytes().len()).sum();
        let removals: usize = self.removals.iter().map(|(dots, _)| dots.weight()).sum();
        items + removals
    }
}

impl<'de> Deserialize<'de> for Cell {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct UncheckedCell {
            items: BTreeMap<Dot, Item>,
            removals: Removals,
        }
        let UncheckedCell { items, removals } = UncheckedCell::deserialize(deserializer)?;
        // No removal can name a dot with counter zero, so the key could never be written again.
        if items.keys().any(|dot| dot.counter == 0) {
            return Err(serde::de::Error::custom("a write has the number 0"));
        }
        let mut cell = Cell { items, removals };
        cell.drop_removed();
        Ok(cell)
    }
}

#[cfg(test)]
mod tests;
