//! Deletes whose values are saved in an undo file first.
//!
//! Each key is deleted only if it still has the saved version, so the file has exactly the writes that the
//! delete removes. If another client writes a key in between, the keys are read and saved again.
//!
//! A request may have other operations too, which are not saved. If one of them changes a key before its
//! delete, the file has the value from before the request, and the delete can't require that version.

use crate::engine::State;
use crate::ops::data::undo::{self, UndoTarget};
use crate::ops::keys::read;
use chinwag_api::convert::cell_kind;
use chinwag_api::{Cell, Content, Failure, Kind};
use chinwag_base::{Key, ReservedPrefix};
use chinwag_crdt::{Condition, Op};
use chinwag_gossip::{Wait, Written};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

/// The most attempts to delete keys that other clients keep writing.
const ATTEMPTS_MAX: usize = 9;

/// The operations on one key or field.
struct Deletion {
    /// The index of the first operation.
    first: usize,
    /// The type of each operation; `None` for any type.
    kinds: Vec<Option<chinwag_crdt::Kind>>,
    /// Whether an earlier operation may change the key's version.
    follows_change: bool,
}

/// Like [`super::commit`], and also returns the undo file, if any values were deleted.
/// With `earlier`, that file is continued.
pub(super) async fn commit(
    state: &State,
    ops: Vec<Op>,
    wait: Wait,
    timeout: Option<Duration>,
    earlier: Option<PathBuf>,
) -> Result<(Written, Option<PathBuf>), Failure> {
    super::check_limits(&ops)?;
    let deletions = deletions_of(&ops);

    let mut contended = 0;
    for _ in 0..ATTEMPTS_MAX {
        let found = read::find_all(state, deletions.keys().cloned().map(Some).collect()).await?;
        let cells = found.into_iter().map(|found| found.map(|found| found.cell)).collect();
        let DeleteAttempt { guarded, saved, is_one_type, retried } = plan_attempt(&ops, &deletions, cells);

        let mut file = None;
        if !saved.is_empty() {
            let target = match &earlier {
                Some(file) => UndoTarget::Earlier(file.clone()),
                None => UndoTarget::Delete { is_one_type },
            };
            let saved = undo::save(state, target, saved).await;
            file = Some(saved.map_err(|failure| failure.because("nothing was deleted"))?);
        }

        let failure = match super::commit(state, guarded, wait, timeout).await {
            Ok(written) => return Ok((written, file.map(|file| file.path().to_owned()))),
            Err(failure) => failure,
        };

        // A daemon that stops may have applied the write, and then the saved values are needed.
        let may_be_applied = matches!(failure.kind, Kind::Gone | Kind::Timeout | Kind::Internal);
        if !may_be_applied && let Some(file) = file {
            file.roll_back();
        }

        contended = failure.op.unwrap_or(0);
        if failure.kind != Kind::ConditionFailed || !retried.contains(&contended) {
            return Err(failure);
        }
    }

    Err(Failure::new(Kind::Busy, format!("{} was not deleted", ops[contended].key()))
        .because("other clients keep writing it, so its last value can't be saved for an undo")
        .at(contended))
}

/// One attempt to delete the keys as they were just read.
struct DeleteAttempt {
    /// The client's operations, with the condition that each key still has the version that was read.
    guarded: Vec<Op>,
    /// The values for the undo file.
    saved: Vec<Cell>,
    /// Whether a key with several types in conflict keeps some of them.
    is_one_type: bool,
    /// The positions of the operations whose condition can fail only because another client writes the key.
    /// Such a failure leads to another attempt.
    retried: Vec<usize>,
}

/// `cells` has the present content of each key of `deletions`, in the same order.
fn plan_attempt(ops: &[Op], deletions: &BTreeMap<Key, Deletion>, cells: Vec<Option<Cell>>) -> DeleteAttempt {
    let mut guarded = ops.to_vec();
    let mut saved = Vec::new();
    let mut is_one_type = false;
    let mut retried = Vec::new();

    for (deletion, cell) in deletions.values().zip(cells) {
        let op = &ops[deletion.first];
        let condition = match cell.as_ref().and_then(|cell| cell.version) {
            Some(version) => Condition::Version(version),
            None => Condition::Absent,
        };
        if !deletion.follows_change {
            guarded[deletion.first] = Op::If { condition, op: Box::new(op.clone()) };
            retried.extend(meets_own_condition(op, cell.as_ref()).then_some(deletion.first));
        }

        let Some(cell) = cell else { continue };
        let contents = cell.content.types();
        if contents.iter().all(|content| deletion.removes(content)) {
            saved.push(cell);
        } else if let Some(content) = Content::from_types(
            contents.iter().filter(|content| deletion.removes(content)).cloned().collect(),
        ) {
            is_one_type = true;
            saved.push(Cell { content, ..cell });
        }
    }
    DeleteAttempt { guarded, saved, is_one_type, retried }
}

impl Deletion {
    fn removes(&self, content: &Content) -> bool {
        self.kinds.iter().any(|kind| kind.is_none_or(|kind| cell_kind(kind) == content.kind()))
    }

    fn removes_map(&self) -> bool {
        self.kinds.iter().any(|kind| kind.is_none_or(|kind| kind == chinwag_crdt::Kind::Map))
    }
}

/// Groups the deletes by key or field. Reserved keys are left out, because an import can't write them.
fn deletions_of(ops: &[Op]) -> BTreeMap<Key, Deletion> {
    let mut deletions = BTreeMap::new();
    let mut changed = BTreeSet::new();
    for (first, op) in ops.iter().enumerate() {
        if let Op::Delete { key, kind } = op.bare()
            && ReservedPrefix::of(key.as_str()).is_none()
        {
            let deletion = Deletion { first, kinds: Vec::new(), follows_change: overlaps(key, &changed) };
            deletions.entry(key.clone()).or_insert(deletion).kinds.push(*kind);
        }
        changed.insert(op.key().clone());
    }

    // A deleted map is saved with all its fields.
    let maps = deletions.iter().filter(|(_, deletion)| deletion.removes_map());
    let maps: BTreeSet<Key> = maps.map(|(key, _)| key.clone()).collect();
    deletions.retain(|key, _| !key.parents().any(|parent| maps.contains(&parent)));
    deletions
}

/// Whether `others` has `key`, one of its fields, or a map that contains it.
fn overlaps(key: &Key, others: &BTreeSet<Key>) -> bool {
    let next = others.range(key..).next();
    next.is_some_and(|next| next == key || next.is_beneath(key))
        || key.parents().any(|parent| others.contains(&parent))
}

/// Whether the saved `cell` meets the client's condition.
/// If so, a refusal means that the key has changed since.
fn meets_own_condition(op: &Op, cell: Option<&Cell>) -> bool {
    let Op::If { condition, .. } = op else { return true };
    match condition {
        Condition::Absent => cell.is_none(),
        Condition::Version(version) => cell.is_some_and(|cell| cell.version == Some(*version)),
        Condition::Value(value) => cell.is_some_and(|cell| {
            cell.content == Content::Register { value: value.into(), siblings: Vec::new() }
        }),
    }
}
