//! Changes for watching clients of cells that have hidden values: values that are stored,
//! but whose lease has expired.
//!
//! The change of an entry describes the stored cell. Readers see the same, unless the cell has values whose
//! lease has expired: those disappear without an entry, return when their writer does, and are deleted long
//! after readers last saw them. So this module stores the content that watchers last received of each such
//! cell, and sends them the difference from it.

use chinwag_base::{Digest, Key, Value};
use chinwag_crdt::{Change, ChangeKind, KeyContent, Kind, Replica, Sibling};
use std::collections::{BTreeMap, BTreeSet};

/// For each cell with values that an expired lease hides, the content that watching clients last received.
#[derive(Debug, Default)]
pub(super) struct HiddenCells(BTreeMap<Key, SentContent>);

#[derive(Debug)]
struct SentContent {
    content: Option<KeyContent>,
    /// The digest of the stored cell when `content` was sent, so that a commit with many entries for the cell
    /// is compared once.
    stored: Digest,
    /// Whether the stored cell was known to be only a register.
    is_register: bool,
}

impl HiddenCells {
    /// The changes to send to watching clients instead of `change`;
    /// `None` if the cell has no values with an expired lease.
    pub(super) fn on_applied(&mut self, change: &Change, replica: &Replica) -> Option<Vec<Change>> {
        let sent = self.0.get(&change.key)?;
        // Counters have no leases. The clients may already have the cell's other kinds as they are at the end
        // of the commit.
        if matches!(change.what, ChangeKind::Incremented { .. } | ChangeKind::Reset { .. }) {
            return Some(vec![Change { kinds: replica.kinds(&change.key), ..change.clone() }]);
        }
        if sent.stored == replica.cell_digest(&change.key) {
            return Some(Vec::new());
        }
        if let Some(what) = sent.replacement(change) {
            let (_, has_hidden) = replica.visible_cell(&change.key);
            if !has_hidden {
                // The clients now know the stored cell, so they receive each later write of the commit.
                self.0.remove(&change.key);
                return Some(vec![Change { what, ..change.clone() }]);
            }
        }
        let dot = change.dot.filter(|_| change.overwritten.is_none() && !change.is_expiry);
        let visible = self.on_visibility_changed(&change.key, &[], replica).into_iter();
        Some(visible.map(|one| Change { dot, hlc: change.hlc, local: change.local, ..one }).collect())
    }

    /// The changes when values of a cell are hidden by an expired lease, or shown again.
    /// `stored` is from [`Replica::take_keys_hidden_or_shown_by_leases`].
    pub(super) fn on_visibility_changed(
        &mut self,
        key: &Key,
        stored: &[KeyContent],
        replica: &Replica,
    ) -> Vec<Change> {
        let (content, has_hidden) = replica.visible_cell(key);
        let effects = match self.0.remove(key) {
            Some(sent) => changes_between(sent.content.as_ref(), content.as_ref()),
            None => {
                stored.iter().flat_map(|stored| changes_between(Some(stored), content.as_ref())).collect()
            }
        };
        let siblings = LeasedParts::of(content.as_ref()).siblings;
        let siblings = Vec::from_iter(siblings.iter().map(|sibling| sibling.value.clone()));

        if has_hidden {
            let is_register = matches!(stored.last(), Some(KeyContent::Register { .. }));
            self.0
                .insert(key.clone(), SentContent { content, stored: replica.cell_digest(key), is_register });
        }

        let to_change = |what| Change {
            siblings: siblings.clone(),
            kinds: replica.kinds(key),
            ..Change::new(key.clone(), what)
        };
        effects.into_iter().map(to_change).collect()
    }
}

impl SentContent {
    /// What the clients see of `change`, if it replaces or deletes all values of the cell.
    fn replacement(&self, change: &Change) -> Option<ChangeKind> {
        if !self.is_register || change.overwritten.is_some() {
            return None;
        }
        let was = Vec::from_iter(LeasedParts::of(self.content.as_ref()).value.cloned());
        match &change.what {
            ChangeKind::Set { value, concurrent: false, .. } => {
                Some(ChangeKind::Set { value: value.clone(), was, concurrent: false, shown: true })
            }
            ChangeKind::Deleted { kind: Kind::Register, survives: false, .. } if was.is_empty() => {
                Some(ChangeKind::NoEffect)
            }
            ChangeKind::Deleted { kind: Kind::Register, survives: false, .. } => {
                Some(ChangeKind::Deleted { kind: Kind::Register, was, survives: false })
            }
            _ => None,
        }
    }
}

/// The changes of register, set and flag from one content of a cell to another.
fn changes_between(before: Option<&KeyContent>, after: Option<&KeyContent>) -> Vec<ChangeKind> {
    let before = LeasedParts::of(before);
    let after = LeasedParts::of(after);
    let deleted = |kind, was| ChangeKind::Deleted { kind, was, survives: false };
    let mut effects = Vec::new();

    let was: Vec<Value> = before.value.into_iter().cloned().collect();
    match after.value {
        Some(value) if before.value != after.value => {
            effects.push(ChangeKind::Set {
                value: value.clone(),
                was,
                concurrent: after.siblings.len() > 1,
                shown: true,
            });
        }
        None if before.value.is_some() => effects.push(deleted(Kind::Register, was)),
        _ => {}
    }

    effects.extend(
        before
            .elements
            .difference(&after.elements)
            .map(|removed| ChangeKind::Removed { element: (*removed).clone() }),
    );
    effects.extend(
        after.elements.difference(&before.elements).map(|new| ChangeKind::Added { element: (*new).clone() }),
    );

    if before.is_on != after.is_on {
        effects.push(if after.is_on { ChangeKind::Enabled } else { deleted(Kind::Flag, Vec::new()) });
    }
    effects
}

/// The parts of a cell's content that can have a lease.
#[derive(Default)]
struct LeasedParts<'a> {
    value: Option<&'a Value>,
    siblings: &'a [Sibling],
    elements: BTreeSet<&'a Value>,
    is_on: bool,
}

impl<'a> LeasedParts<'a> {
    fn of(content: Option<&'a KeyContent>) -> Self {
        let reads = match content {
            Some(KeyContent::Conflict(reads)) => reads.as_slice(),
            content => content.map_or(&[][..], std::slice::from_ref),
        };
        let mut parts = LeasedParts::default();
        for read in reads {
            match read {
                KeyContent::Register { value, siblings } => {
                    parts.value = Some(value);
                    parts.siblings = siblings;
                }
                KeyContent::Set(elements) => parts.elements = elements.iter().collect(),
                KeyContent::Flag => parts.is_on = true,
                KeyContent::Counter(_) | KeyContent::Map(_) | KeyContent::Conflict(_) => {}
            }
        }
        parts
    }
}
