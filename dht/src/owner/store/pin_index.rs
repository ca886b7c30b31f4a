//! Finds the stored blobs that are affected when a file is removed or deleted.
//!
//! Each blob's *row* in the index has one *pin* for each file that contains it (`pins.rs`). For example, a
//! file is deleted for good, so its pin is released:
//!
//! 1. [`PinIndex::set_states`] marks all rows with that pin as `outdated`.
//! 2. The store removes each of them and inserts it again (`collect.rs`). [`PinIndex::insert`] finds that the
//!    row has a pin that it shouldn't keep, and marks it as `due`.
//! 3. The store writes a due row with its [`PinIndex::kept_pins`], or deletes it if none is left. While it
//!    hasn't read all manifests, the lists of the files' blobs, such a deletion is `deferred`.
//!
//! One pin is *stronger* than another if its [`PinState`] is greater.

use super::listed::ListedBlobs;
use super::reclaimable::{Cause, ReclaimableBlobs};
use crate::distance::Id;
use crate::index_entry::IndexEntry;
use crate::pins::{CollectionMode, PinState, PinStates, Pins};
use chinwag_base::limits::BLOB_PINS_MAX;
use chinwag_crdt::Dot;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Default)]
pub(super) struct PinIndex {
    states: PinStates,
    rows: BTreeMap<Dot, BTreeSet<Id>>,
    /// Rows whose [`PinIndex::kept_pins`] or their states may have changed since the row was inserted.
    outdated: BTreeSet<Id>,
    /// Rows whose pins weren't their kept pins when they were inserted, so that the disk must change.
    due: BTreeSet<Id>,
    /// Rows that only removed files needed when they were inserted.
    reclaimable: ReclaimableBlobs,
    /// Rows whose pins are all released, and that wait for [`CollectionMode::All`].
    deferred: BTreeSet<Id>,
    listed: ListedBlobs,
    mode: CollectionMode,
}

impl PinIndex {
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(super) fn set_states(&mut self, states: PinStates) {
        for (pin, ids) in &self.rows {
            if states.of(*pin) != self.states.of(*pin) {
                self.outdated.extend(ids);
            }
        }
        // A due row may be about to get a pin from a manifest. `rows` has that pin only once it is on the
        // disk, so the loop above has missed the row.
        if self.listed.pins().any(|pin| states.of(pin) != self.states.of(pin)) {
            self.outdated.extend(&self.due);
        }
        self.listed.retain(|pin| states.of(pin) != PinState::Released);
        self.states = states;
    }

    pub(super) fn mode(&self) -> &CollectionMode {
        &self.mode
    }

    pub(super) fn set_mode(&mut self, mode: CollectionMode) {
        if mode == CollectionMode::All {
            self.due.append(&mut self.deferred);
        }
        let replaced = mode.replaced().filter_map(|pin| self.rows.get(&pin));
        self.reclaimable.set_replaced(replaced.flatten().copied());
        self.mode = mode;
    }

    /// Records that the file with this pin has these blobs, each with its row if it is stored.
    pub(super) fn add_listed(&mut self, pin: Dot, blobs: &[(Id, Option<&IndexEntry>)]) {
        match self.states.of(pin) {
            PinState::Released => return,
            PinState::Held => self.listed.make_room(blobs.len(), |pin| self.states.of(pin) == PinState::Held),
            PinState::Removed | PinState::Nameless => {}
        }
        for (id, entry) in blobs {
            self.listed.insert(id, pin, entry.is_some());
            if entry.is_some_and(|entry| self.missing_pin(entry).is_some()) {
                self.outdated.insert(*id);
            }
        }
    }

    /// The pins that collection leaves on the entry: its own unless they are released, and a missing one.
    pub(super) fn kept_pins(&self, entry: &IndexEntry) -> Pins {
        let own = entry.pins.iter().filter(|pin| self.states.of(*pin) != PinState::Released);
        self.missing_pin(entry).into_iter().chain(own).take(BLOB_PINS_MAX).collect()
    }

    /// The strongest state among the entry's kept pins.
    pub(super) fn state_of(&self, entry: &IndexEntry) -> PinState {
        let pins = entry.pins.iter().chain(self.missing_pin(entry));
        pins.map(|pin| self.states.of(pin)).max().unwrap_or(PinState::Released)
    }

    /// The strongest pin of the files that list this blob, if it is stronger than all of the blob's own.
    fn missing_pin(&self, entry: &IndexEntry) -> Option<Dot> {
        let own = entry.pins.iter().map(|pin| self.states.of(pin)).max()?;
        if own == PinState::Held {
            return None;
        }
        let listed = self.listed.pins_of(&entry.key.id()).max_by_key(|pin| self.states.of(*pin))?;
        (self.states.of(listed) > own).then_some(listed)
    }

    pub(super) fn defer(&mut self, id: Id) {
        self.due.remove(&id);
        self.deferred.insert(id);
    }

    pub(super) fn deferred(&self) -> impl Iterator<Item = Id> + '_ {
        self.deferred.iter().copied()
    }

    pub(super) fn insert(&mut self, id: Id, entry: &IndexEntry) {
        for pin in entry.pins.iter() {
            self.rows.entry(pin).or_default().insert(id);
        }
        let kept = self.kept_pins(entry);
        if kept != entry.pins {
            self.due.insert(id);
        }
        if self.is_reclaimable(entry) {
            let cause = if kept.is_empty() {
                Cause::Released
            } else if self.mode.replaced().any(|pin| kept.contains(pin)) {
                Cause::Replaced
            } else {
                Cause::Removed
            };
            self.reclaimable.insert(id, cause, entry.blob_bytes());
        }
    }

    pub(super) fn remove(&mut self, id: Id, entry: &IndexEntry) {
        for pin in entry.pins.iter() {
            let Some(ids) = self.rows.get_mut(&pin) else { continue };
            ids.remove(&id);
            if ids.is_empty() {
                self.rows.remove(&pin);
            }
        }
        self.deferred.remove(&id);
        self.outdated.remove(&id);
        self.due.remove(&id);
        self.reclaimable.remove(id, entry.blob_bytes());
    }

    pub(super) fn removed_bytes(&self) -> usize {
        self.reclaimable.bytes()
    }

    /// Whether the entry is a blob that no named file, no upload and no put without a pin needs.
    pub(super) fn is_removed(&self, entry: &IndexEntry) -> bool {
        entry.is_kept_by_pins_only() && self.state_of(entry) < PinState::Held
    }

    /// Whether the entry is a blob that may be deleted to make room.
    pub(super) fn is_reclaimable(&self, entry: &IndexEntry) -> bool {
        entry.is_kept_by_pins_only() && self.state_of(entry) <= PinState::Removed
    }

    pub(super) fn pins(&self) -> impl Iterator<Item = Dot> + '_ {
        self.rows.keys().copied()
    }

    /// The rows with a [`PinState::Nameless`] pin.
    pub(super) fn nameless(&self) -> BTreeSet<Id> {
        let nameless = self.rows.iter().filter(|(pin, _)| self.states.of(**pin) == PinState::Nameless);
        nameless.flat_map(|(_, ids)| ids).copied().collect()
    }

    /// The entry's pins whose state is `weakest` or stronger.
    pub(super) fn at_least(&self, weakest: PinState, entry: &IndexEntry) -> Pins {
        entry.pins.iter().filter(|pin| self.states.of(*pin) >= weakest).collect()
    }

    pub(super) fn outdated(&self) -> impl Iterator<Item = Id> + '_ {
        self.outdated.iter().copied()
    }

    /// Whether the pins' states are yet to be applied to some rows.
    pub(super) fn has_work(&self) -> bool {
        !self.outdated.is_empty() || !self.due.is_empty()
    }

    pub(super) fn due(&self) -> impl Iterator<Item = Id> + '_ {
        self.due.iter().copied()
    }

    /// The rows that may be deleted to make room, the least valuable first.
    pub(super) fn removed(&self) -> impl Iterator<Item = Id> + '_ {
        self.reclaimable.in_order(self.mode == CollectionMode::All)
    }
}
