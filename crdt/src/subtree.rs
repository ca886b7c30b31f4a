//! A copy of one key with all its fields, against which the [`Condition`] of a write is checked.
//!
//! Each field of a map is a cell of its own (`types/map.rs`), so a key's own cell can't decide a condition. For
//! example, if `user` has the field `name`, its own cell is empty, but "`user` is absent" must be false.

use crate::{ActualContent, Cell, Condition, KeyContent, Kind, OpError, Sibling};
use chinwag_base::{Digest, Key};
use std::ops::Add as _;

/// The content of a key including everything staged, as readers will see it.
pub(crate) struct Subtree {
    cell: Cell,
    /// The visible cells of the key's fields.
    beneath: Vec<(Key, Cell)>,
}

impl Subtree {
    pub(crate) fn new(cell: Cell, beneath: Vec<(Key, Cell)>) -> Self {
        Subtree { cell, beneath }
    }

    fn kinds(&self) -> Vec<Kind> {
        let mut kinds: Vec<Kind> = self.cell.kinds().collect();
        if !self.beneath.is_empty() {
            kinds.push(Kind::Map);
        }
        kinds
    }

    /// The sum of the digests of the live cells, as in [`Replica::version`](crate::Replica::version).
    fn version(&self, key: &Key) -> Option<Digest> {
        let cells =
            std::iter::once((key, &self.cell)).chain(self.beneath.iter().map(|(key, cell)| (key, cell)));
        cells.filter(|(_, cell)| cell.is_live()).map(|(key, cell)| cell.digest(key)).reduce(Digest::add)
    }

    fn found(&self) -> ActualContent {
        if self.beneath.is_empty() {
            ActualContent::in_cell(&self.cell)
        } else if self.cell.is_live() {
            ActualContent::Conflict
        } else {
            ActualContent::Map(self.beneath.len())
        }
    }
}

impl Condition {
    /// Checks the condition against a key's content.
    ///
    /// # Errors
    /// [`OpError::Unmet`], with the actual content.
    pub(crate) fn check(&self, key: &Key, subtree: &Subtree) -> Result<(), OpError> {
        let holds = match self {
            Condition::Absent => subtree.kinds().is_empty(),
            Condition::Value(value) => {
                let stored = subtree.cell.register.stored();
                subtree.kinds() == [Kind::Register] && stored.iter().all(|it| it.value == *value)
            }
            Condition::Version(version) => subtree.version(key) == Some(*version),
        };
        if holds {
            return Ok(());
        }
        Err(OpError::Unmet { key: key.clone(), found: subtree.found(), version: subtree.version(key) })
    }
}

impl ActualContent {
    fn in_cell(cell: &Cell) -> Self {
        let mut kinds = cell.kinds();
        match (kinds.next(), kinds.next()) {
            (None, _) => ActualContent::Nothing,
            (Some(Kind::Set), None) => ActualContent::Set(cell.set().map_or(0, |set| set.len())),
            (Some(_), None) => match cell.read() {
                Some(KeyContent::Register { siblings, .. }) => {
                    ActualContent::Register(Sibling::distinct(&siblings).len())
                }
                Some(KeyContent::Counter(_)) => ActualContent::Counter,
                Some(KeyContent::Flag) => ActualContent::Flag,
                _ => ActualContent::Nothing,
            },
            (Some(_), Some(_)) => ActualContent::Conflict,
        }
    }
}
