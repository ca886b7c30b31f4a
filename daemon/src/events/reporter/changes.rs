//! Converts changes of the replica into the changes that `GET /v1/watch` sends.

use super::hidden::HiddenCells;
use crate::events::names::Names;
use chinwag_api::{AppliedOp, Bytes, CellKind, Change, Count};
use chinwag_base::limits::CHANGE_OLD_VALUES_BYTES_MAX;
use chinwag_base::{Key, WallTime};
use chinwag_crdt::{KeyContent, Kind, Replica};
use chinwag_gossip::Path;
use chinwag_store::convert::cell_kind;

#[derive(Debug, Default)]
pub(super) struct ChangeFeed {
    hidden: HiddenCells,
}

impl ChangeFeed {
    /// Converts an applied log entry, or a cell from a state transfer,
    /// to the changes that watching clients receive.
    pub(super) fn on_applied(
        &mut self,
        at: WallTime,
        change: &chinwag_crdt::Change,
        path: Path,
        age_ms: u64,
        replica: &Replica,
        names: &Names,
    ) -> Vec<Change> {
        let convert = |change| convert(at, change, path, age_ms, replica, names);
        match &self.hidden.on_applied(change, replica) {
            Some(substitutes) => substitutes.iter().flat_map(convert).collect(),
            None => convert(change),
        }
    }

    /// The changes that watching clients receive when the lease of a key's values expires, which hides them,
    /// or becomes valid again. Each member evaluates leases locally, so this member is named as the origin.
    pub(super) fn on_visibility_changed(
        &mut self,
        at: WallTime,
        key: &Key,
        stored: &[KeyContent],
        replica: &Replica,
        names: &Names,
    ) -> Vec<Change> {
        let visible = self.hidden.on_visibility_changed(key, stored, replica);
        let changes = visible.iter().flat_map(|change| convert(at, change, Path::Local, 0, replica, names));
        changes.map(|change| Change { origin: names.label(&replica.me().node), ..change }).collect()
    }
}

/// Converts one change of the replica. A commit becomes visible atomically, so after concurrent writes the
/// value is the one that `replica` has now.
fn convert(
    at: WallTime,
    change: &chinwag_crdt::Change,
    path: Path,
    age_ms: u64,
    replica: &Replica,
    names: &Names,
) -> Vec<Change> {
    use chinwag_crdt::ChangeKind as From;
    let mut was: Vec<Bytes> = Vec::new();
    let mut is_concurrent = false;
    let mut deleted = None;
    let effects = match &change.what {
        From::Set { value, was: replaced, concurrent: false, .. } => {
            was = replaced.iter().map(Bytes::from).collect();
            vec![AppliedOp::Set { value: value.into() }]
        }
        // The written value may have lost to a concurrent one, and a watch must show what a read returns.
        From::Set { value, was: replaced, .. } => {
            is_concurrent = true;
            vec![winning_value(replica, &change.key, replaced.iter().chain([value]), &mut was)]
        }
        // A concurrent value has survived the delete, so the key still exists.
        From::Deleted { kind: Kind::Register, was: removed, survives: true } => {
            is_concurrent = true;
            vec![winning_value(replica, &change.key, removed, &mut was)]
        }
        // Concurrently added elements remain. After a `del`, a client would drop those too.
        From::Deleted { kind: Kind::Set, was: removed, survives: true } => {
            removed.iter().map(|element| AppliedOp::Rm { value: element.into() }).collect()
        }
        From::Deleted { kind: Kind::Flag, .. } => vec![AppliedOp::Disable {}],
        From::Deleted { kind, was: removed, .. } => {
            // A later write of the same commit may have recreated the key, and has its own change.
            deleted = Some(cell_kind(*kind));
            was = removed.iter().map(Bytes::from).collect();
            vec![AppliedOp::Del {}]
        }
        From::Incremented { by, total } => vec![AppliedOp::Incr { by: Count(*by), count: Count(*total) }],
        // Increments that are concurrent with the reset remain.
        From::Reset { taken, total } if replica.kinds(&change.key).contains(&Kind::Counter) => {
            vec![AppliedOp::Incr { by: Count(taken.saturating_neg()), count: Count(*total) }]
        }
        From::Reset { .. } => vec![AppliedOp::Del {}],
        From::Added { element } => vec![AppliedOp::Add { value: element.into() }],
        From::Removed { element } => vec![AppliedOp::Rm { value: element.into() }],
        From::Enabled => vec![AppliedOp::Enable {}],
        From::NoEffect => return Vec::new(),
    };
    // A deleted set may have had megabytes of elements, and changes are kept in memory for the watchers.
    let mut budget = CHANGE_OLD_VALUES_BYTES_MAX;
    was.retain(|value| {
        let fits = value.as_bytes().len() <= budget;
        budget = budget.saturating_sub(value.as_bytes().len());
        fits
    });
    let origin = match (change.dot, path) {
        (Some(dot), _) => names.label(&dot.replica.node),
        // A state transfer doesn't show which write has removed a value, so its sender is named.
        (None, Path::Transferred { from }) => names.label(&from),
        (None, _) => String::new(),
    };
    let kinds: Vec<CellKind> = replica.kinds(&change.key).into_iter().map(cell_kind).collect();
    let to_change = |what: AppliedOp| Change {
        at_unix_ms: at.unix_ms(),
        key: change.key.root_str().to_owned(),
        field: change.key.fields().map(str::to_owned).collect(),
        other_kinds: kinds
            .iter()
            .copied()
            .filter(|kind| ![what.kind(), deleted].contains(&Some(*kind)))
            .collect(),
        what,
        origin: origin.clone(),
        age_ms,
        // Only the first of several changes lists the previous values.
        was: std::mem::take(&mut was),
        concurrent: is_concurrent,
        position: None,
    };
    effects.into_iter().map(to_change).collect()
}

/// The winning value of a register after concurrent writes. The other values are added to `was`.
fn winning_value<'a>(
    replica: &Replica,
    key: &Key,
    removed: impl IntoIterator<Item = &'a chinwag_base::Value>,
    was: &mut Vec<Bytes>,
) -> AppliedOp {
    let reads = match replica.get(key) {
        Some(KeyContent::Conflict(reads)) => reads,
        read => read.into_iter().collect(),
    };
    let register = reads.into_iter().find_map(|read| match read {
        KeyContent::Register { value, siblings } => Some((value, siblings)),
        _ => None,
    });
    let (winner, siblings) = register.map_or_else(Default::default, |(value, all)| (Some(value), all));
    for value in removed.into_iter().cloned().chain(siblings.into_iter().map(|sibling| sibling.value)) {
        let bytes = Bytes::from(&value);
        if Some(value) != winner && !was.contains(&bytes) {
            was.push(bytes);
        }
    }
    match winner {
        Some(value) => AppliedOp::Merge { value: (&value).into() },
        // A later write of the same commit has deleted the register.
        None => AppliedOp::Del {},
    }
}

#[cfg(test)]
mod tests;
