//! The *edits*: the changes of sets, flags and counters.
//!
//! A register has its writer and its time, so its history needs only the values that have ended. The other
//! types keep neither, so each change is recorded when it happens, as in "bob removed `milk` at 10:02".
//!
//! A member's increments of a counter within one hour are one edit. So a busy counter has a few edits a day.
//! Edits share their room with the [values](super::values), and have the same ranks.

use super::values::{Order, TimedWrite, has_expired, order};
use chinwag_api::{AppliedOp, Count, PastWrite};
use chinwag_base::limits::PAST_EDITS_MAX;
use chinwag_base::{Key, NodeId, Value, WallTime};
use chinwag_crdt::{Change, ChangeKind, Hlc, Kind};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

/// Memory for an edit besides its element and its key, rounded up.
const EDIT_OVERHEAD_BYTES: usize = 256;
/// The time in which a member's increments are added up.
const SUM_PERIOD_MS: u64 = 3_600_000;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Edit {
    key: Key,
    what: EditKind,
    /// `None` if a state transfer has brought a removal or a sum.
    writer: Option<NodeId>,
    /// The time of the write. For a state transfer, that of its arrival.
    written: Hlc,
    /// By this machine's clock.
    recorded: WallTime,
    is_transferred: bool,
    /// The number of other keys that were changed before this one in the same second.
    earlier_keys: u32,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum EditKind {
    Added(Value),
    Removed(Value),
    Enabled,
    Disabled,
    Counted {
        by: i128,
        total: i128,
    },
    /// A counter was reset, or a set was deleted whose elements are not all listed.
    Deleted,
}

impl EditKind {
    /// The edits of a change. A value with a lease has none, because it must not outlast that lease.
    pub(super) fn all_of(change: &Change) -> Vec<EditKind> {
        let kind = match change.visible() {
            _ if change.is_expiry => return Vec::new(),
            ChangeKind::Incremented { by, total } => EditKind::Counted { by: *by, total: *total },
            ChangeKind::Reset { .. } => EditKind::Deleted,
            ChangeKind::Deleted { kind: Kind::Set, was, .. }
                if !change.has_lease && was.len() < PAST_EDITS_MAX =>
            {
                return was.iter().cloned().map(EditKind::Removed).collect();
            }
            // A transfer doesn't show whether the elements have merely expired.
            ChangeKind::Deleted { kind: Kind::Set, .. } if !change.has_lease || change.dot.is_some() => {
                EditKind::Deleted
            }
            _ if change.has_lease => return Vec::new(),
            ChangeKind::Added { element } => EditKind::Added(element.clone()),
            ChangeKind::Removed { element } => EditKind::Removed(element.clone()),
            ChangeKind::Enabled => EditKind::Enabled,
            ChangeKind::Deleted { kind: Kind::Flag, .. } => EditKind::Disabled,
            ChangeKind::Set { .. } | ChangeKind::Deleted { .. } | ChangeKind::NoEffect => return Vec::new(),
        };
        vec![kind]
    }

    fn to_op(&self) -> AppliedOp {
        match self {
            EditKind::Added(element) => AppliedOp::Add { value: element.into() },
            EditKind::Removed(element) => AppliedOp::Rm { value: element.into() },
            EditKind::Enabled => AppliedOp::Enable {},
            EditKind::Disabled => AppliedOp::Disable {},
            EditKind::Counted { by, total } => AppliedOp::Incr { by: Count(*by), count: Count(*total) },
            EditKind::Deleted => AppliedOp::Del {},
        }
    }
}

impl Edit {
    pub(super) fn new(
        now: WallTime,
        change: &Change,
        what: EditKind,
        is_transferred: bool,
        earlier_keys: u32,
    ) -> Self {
        // An overwritten write only completes a removal by another write, which is unknown.
        let dot = change.dot.filter(|_| change.overwritten.is_none());
        Edit {
            key: change.key.clone(),
            what,
            writer: dot.map(|dot| dot.replica.node),
            written: dot.and(change.hlc).unwrap_or(Hlc::new(now.unix_ms(), 0)),
            recorded: now,
            is_transferred,
            earlier_keys,
        }
    }

    pub(super) fn key(&self) -> &Key {
        &self.key
    }

    pub(super) fn is_sum(&self) -> bool {
        matches!(self.what, EditKind::Counted { .. })
    }

    pub(super) fn recorded(&self) -> WallTime {
        self.recorded
    }

    pub(super) fn earlier_keys(&self) -> u32 {
        self.earlier_keys
    }

    pub(super) fn bytes(&self) -> usize {
        let element = match &self.what {
            EditKind::Added(element) | EditKind::Removed(element) => element.as_bytes().len(),
            _ => 0,
        };
        EDIT_OVERHEAD_BYTES + self.key.as_str().len() + element
    }

    pub(super) fn order(&self, newer_edits: usize) -> Order {
        order(newer_edits, self.earlier_keys, self.recorded)
    }

    fn increment(&self) -> Option<i128> {
        if let EditKind::Counted { by, .. } = self.what { Some(by) } else { None }
    }

    /// Increments with equal results are added up.
    fn sum_group(&self) -> (Option<NodeId>, u64, bool) {
        (self.writer, self.written.millis() / SUM_PERIOD_MS, self.is_transferred)
    }
}

#[derive(Debug, Default)]
pub(super) struct Edits {
    /// The edits of each key, newest first.
    keys: BTreeMap<Key, VecDeque<Edit>>,
    bytes: usize,
}

impl Edits {
    /// Adds an edit as the newest of its key.
    pub(super) fn insert(&mut self, mut new: Edit) {
        self.bytes += new.bytes();
        let edits = self.keys.entry(new.key.clone()).or_default();
        let group = new.sum_group();
        if let EditKind::Counted { by, .. } = &mut new.what {
            // No sum reaches across a reset.
            let mut increments = edits.iter().take_while(|edit| edit.increment().is_some());
            if let Some(at) = increments.position(|edit| edit.sum_group() == group)
                && let Some(earlier) = edits.remove(at)
            {
                *by = by.saturating_add(earlier.increment().unwrap_or(0));
                self.bytes -= earlier.bytes();
            }
        }
        if edits.len() >= PAST_EDITS_MAX {
            self.bytes -= edits.pop_back().map_or(0, |oldest| oldest.bytes());
        }
        edits.reserve_exact(1);
        edits.push_front(new);
    }

    /// Keeps the edits for which `is_kept` is true. It also gets the number of newer edits of the same key.
    /// Returns the number of the others.
    pub(super) fn retain(&mut self, is_kept: impl Fn(usize, &Edit) -> bool) -> u64 {
        let mut dropped = 0;
        self.keys.retain(|_, edits| {
            let mut newer = 0;
            edits.retain(|edit| {
                let is_kept = is_kept(newer, edit);
                newer += 1;
                if !is_kept {
                    self.bytes -= edit.bytes();
                    dropped += 1;
                }
                is_kept
            });
            edits.shrink_to_fit();
            !edits.is_empty()
        });
        dropped
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn newest(&self, key: &Key) -> Option<&Edit> {
        self.keys.get(key)?.front()
    }

    /// Each edit with the number of newer ones of its key, in an order in which [`Edits::insert`] restores them.
    pub(super) fn all(&self) -> impl Iterator<Item = (usize, &Edit)> {
        self.keys.values().flat_map(|edits| edits.iter().enumerate().rev())
    }

    /// The keys and fields from `start` on that have edits.
    pub(super) fn keys(&self, start: Bound<&Key>) -> impl Iterator<Item = &Key> {
        self.keys.range::<Key, _>((start, Bound::Unbounded)).map(|(key, _)| key)
    }

    /// The edits of `key`, newest first.
    pub(super) fn writes(
        &self,
        key: &Key,
        now: WallTime,
        name: impl Fn(&NodeId) -> String,
    ) -> Vec<TimedWrite> {
        let describe = |edit: &Edit| {
            let write = PastWrite {
                back: None,
                what: edit.what.to_op(),
                origin: edit.writer.as_ref().map(&name),
                at_unix_ms: edit.written.millis(),
                current: false,
                concurrent: false,
                transferred: edit.is_transferred,
                gap_after: false,
            };
            TimedWrite { hlc: edit.written, writer: edit.writer, write }
        };
        let edits = self.keys.get(key).into_iter().flatten();
        edits.filter(|edit| !has_expired(edit.recorded, now)).map(describe).collect()
    }
}
