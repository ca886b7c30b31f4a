//! Converts changes of the replica into the changes that `GET /v1/watch` sends.

use crate::roster::Names;
use chinwag_api::convert::cell_kind;
use chinwag_api::{AppliedOp, Bytes, CellKind, Change, Count};
use chinwag_base::limits::CHANGE_OLD_VALUES_BYTES_MAX;
use chinwag_base::{Value, WallTime};
use chinwag_crdt::{ChangeKind, Kind, Replica};
use chinwag_gossip::Path;

/// Converts an applied log entry, or a cell from a state transfer, to the changes that watching clients receive.
pub(super) fn of_applied(
    at: WallTime,
    change: &chinwag_crdt::Change,
    path: Path,
    age_ms: u64,
    replica: &Replica,
    names: &Names,
) -> Vec<Change> {
    let convert = |change| convert(at, change, path, age_ms, replica, names);
    let Some(leases) = &change.leases else { return convert(change) };
    let mut changes = of_leases(at, &leases.before, replica, names);
    changes
        .extend(leases.instead.as_deref().unwrap_or(std::slice::from_ref(change)).iter().flat_map(convert));
    changes.extend(of_leases(at, &leases.after, replica, names));
    changes
}

/// The changes that watching clients receive when a lease expires, which hides its value, or becomes valid
/// again. Each member evaluates leases locally, and no member has made the change.
pub(super) fn of_leases(
    at: WallTime,
    changes: &[chinwag_crdt::Change],
    replica: &Replica,
    names: &Names,
) -> Vec<Change> {
    changes.iter().flat_map(|change| convert(at, change, Path::Local, 0, replica, names)).collect()
}

/// Converts one change of the replica. `replica` already has the later writes of the same commit, so it only
/// tells which kinds a lease hides.
fn convert(
    at: WallTime,
    change: &chinwag_crdt::Change,
    path: Path,
    age_ms: u64,
    replica: &Replica,
    names: &Names,
) -> Vec<Change> {
    if let Some(removal) = &change.overwritten {
        let steps = steps_of_overwritten(change, removal);
        return steps.iter().flat_map(|step| convert(at, step, path, age_ms, replica, names)).collect();
    }

    let is_conflict = change.siblings.array_windows().any(|[one, next]| one != next);
    let Effects { ops, mut was, deleted } = effects_of(change, is_conflict);
    if ops.is_empty() {
        return Vec::new();
    }

    // A deleted set may have had megabytes of elements, and changes are kept in memory for the watchers.
    let mut budget = CHANGE_OLD_VALUES_BYTES_MAX;
    was.retain(|value| {
        let fits = value.as_bytes().len() <= budget;
        budget = budget.saturating_sub(value.as_bytes().len());
        fits
    });

    let write = change.dot.filter(|_| !change.is_expiry);
    let transferred_from = if let Path::Transferred { from } = path { Some(from) } else { None };

    // Almost every key has only the kind of its write, and then needs no lookup.
    let is_other_kind = |kind: &Kind| ops.iter().any(|op| op.kind() != Some(cell_kind(*kind)));
    let mut kinds =
        if change.kinds.iter().any(is_other_kind) { replica.kinds(&change.key) } else { Vec::new() };
    kinds.retain(|kind| change.kinds.contains(kind));
    let kinds: Vec<CellKind> = kinds.into_iter().map(cell_kind).collect();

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
        origin: write.map(|dot| names.label(&dot.replica.node)).unwrap_or_default(),
        transferred_from: transferred_from.map(|from| names.label(&from)),
        age_ms,
        // Only the first of several changes lists the previous values.
        was: std::mem::take(&mut was),
        concurrent: is_conflict,
        position: None,
    };
    ops.into_iter().map(to_change).collect()
}

/// What one change of the replica means for a watching client.
struct Effects {
    ops: Vec<AppliedOp>,
    /// The values that were replaced or deleted, or have lost to a concurrent one.
    was: Vec<Bytes>,
    /// The type that a `del` has removed.
    deleted: Option<CellKind>,
}

/// `is_conflict` is whether the key has different concurrent values after the change.
fn effects_of(change: &chinwag_crdt::Change, is_conflict: bool) -> Effects {
    use ChangeKind as From;

    let mut was: Vec<Bytes> = Vec::new();
    let mut deleted = None;
    let ops = match &change.what {
        From::Set { value, was: replaced, concurrent, .. } if !concurrent || !is_conflict => {
            was = replaced.iter().map(Bytes::from).collect();
            vec![AppliedOp::Set { value: value.into() }]
        }
        // The written value may have lost to a concurrent one, and a watch must show what a read returns.
        From::Set { value, was: replaced, .. } => {
            vec![winning_value(&change.siblings, replaced.iter().chain([value]), &mut was)]
        }
        // A concurrent value has survived the delete, so the key still exists.
        From::Deleted { kind: Kind::Register, was: removed, survives: true } => {
            vec![winning_value(&change.siblings, removed, &mut was)]
        }
        // Concurrently added elements remain. After a `del`, a client would drop those too.
        From::Deleted { kind: Kind::Set, was: removed, survives: true } => {
            removed.iter().map(|element| AppliedOp::Rm { value: element.into() }).collect()
        }
        From::Deleted { kind: Kind::Flag, .. } => vec![AppliedOp::Disable {}],
        From::Deleted { kind, was: removed, .. } => {
            deleted = Some(cell_kind(*kind));
            was = removed.iter().map(Bytes::from).collect();
            vec![AppliedOp::Del {}]
        }
        From::Incremented { by, total } => vec![AppliedOp::Incr { by: Count(*by), count: Count(*total) }],
        // Increments that are concurrent with the reset remain.
        From::Reset { taken, total } if change.kinds.contains(&Kind::Counter) => {
            vec![AppliedOp::Incr { by: Count(taken.saturating_neg()), count: Count(*total) }]
        }
        From::Reset { .. } => vec![AppliedOp::Del {}],
        From::Added { element } => vec![AppliedOp::Add { value: element.into() }],
        From::Removed { element } => vec![AppliedOp::Rm { value: element.into() }],
        From::Enabled => vec![AppliedOp::Enable {}],
        From::NoEffect => Vec::new(),
    };
    Effects { ops, was, deleted }
}

/// What a watch shows of a write that was overwritten before it arrived, and has only made this `removal`.
///
/// For example, a member has the value 1, and receives the deletion of 2 before the write that has replaced 1
/// by 2. A client must learn that the key is gone, but the writer of 2 has not deleted it. So the client
/// receives the set, and then a deletion without a writer.
fn steps_of_overwritten(change: &chinwag_crdt::Change, removal: &ChangeKind) -> Vec<chinwag_crdt::Change> {
    let by_writer = |what| chinwag_crdt::Change { what, overwritten: None, ..change.clone() };
    let by_unknown = |what| chinwag_crdt::Change { dot: None, ..by_writer(what) };
    match (&change.what, removal) {
        // This becomes a `merge`, as for a write that has lost to a concurrent one.
        (_, ChangeKind::Deleted { kind: Kind::Register, survives: true, .. }) => {
            vec![by_writer(removal.clone())]
        }
        (ChangeKind::Set { value, .. }, ChangeKind::Deleted { kind: Kind::Register, .. }) => {
            let deletion =
                ChangeKind::Deleted { kind: Kind::Register, was: vec![value.clone()], survives: false };
            vec![by_writer(change.what.clone()), by_unknown(deletion)]
        }
        _ => vec![by_unknown(removal.clone())],
    }
}

/// The first of a register's `siblings`, which wins. The others and the `removed` values are added to `was`.
fn winning_value<'a>(
    siblings: &'a [Value],
    removed: impl IntoIterator<Item = &'a Value>,
    was: &mut Vec<Bytes>,
) -> AppliedOp {
    let winner = siblings.first().expect("a sibling, because the change has met another value");
    for value in removed.into_iter().chain(siblings) {
        let bytes = Bytes::from(value);
        if value != winner && !was.contains(&bytes) {
            was.push(bytes);
        }
    }
    AppliedOp::Merge { value: winner.into() }
}

#[cfg(test)]
mod tests;
