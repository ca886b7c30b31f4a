//! The effect of a write, as fields of its log event.
//!
//! A log has more readers than the store and lives longer, so it has only the operation. Even a hash would
//! reveal a short value. Only `--log-private`, with which tests check histories, adds the values.

use chinwag_api::Count;
use chinwag_api::event::{LoggedEffect, LoggedOp};
use chinwag_base::Value;
use chinwag_crdt::{Change, ChangeKind, Kind, Replica, WriteKind};

/// Maximum number of values in one event. A deleted set can have any number of elements.
const VALUES_MAX: usize = 16;

/// The operation behind a change, also if a read shows no difference.
pub(super) fn op(change: &Change) -> Option<LoggedOp> {
    Some(match change.what {
        ChangeKind::Set { .. } => LoggedOp::Set,
        // A state transfer shows only that a set has lost several of its elements.
        ChangeKind::Deleted { kind: Kind::Set, survives: true, .. } if change.dot.is_none() => LoggedOp::Srem,
        ChangeKind::Deleted { .. } => LoggedOp::Del,
        ChangeKind::Incremented { .. } if change.operation == Some(WriteKind::Base) => LoggedOp::Set,
        ChangeKind::Incremented { .. } => LoggedOp::Incr,
        ChangeKind::Reset { .. } => LoggedOp::Reset,
        ChangeKind::Added { .. } => LoggedOp::Sadd,
        ChangeKind::Removed { .. } => LoggedOp::Srem,
        ChangeKind::Enabled => LoggedOp::Enable,
        ChangeKind::NoEffect => match change.operation? {
            WriteKind::Set | WriteKind::Base => LoggedOp::Set,
            WriteKind::Delete => LoggedOp::Del,
            WriteKind::Count => LoggedOp::Incr,
            WriteKind::Reset => LoggedOp::Reset,
            WriteKind::Add => LoggedOp::Sadd,
            WriteKind::Remove => LoggedOp::Srem,
            WriteKind::Enable => LoggedOp::Enable,
        },
    })
}

/// Whether a change is a delete that has left content which its writer had not seen.
///
/// A key with several types is deleted by one write for each, and an expired value is still stored. So the
/// content must also be visible in `replica`, which has the rest of the commit.
pub(super) fn survives(change: &Change, replica: &Replica) -> bool {
    let remains = |kind: Kind| change.kinds.contains(&kind) && replica.kinds(&change.key).contains(&kind);
    match (&change.what, change.operation) {
        (ChangeKind::Deleted { kind, survives, .. }, _) => *survives && remains(*kind),
        (ChangeKind::Reset { .. }, _) | (ChangeKind::NoEffect, Some(WriteKind::Reset)) => {
            remains(Kind::Counter)
        }
        // A concurrent write has already replaced all that the writer had seen.
        (ChangeKind::NoEffect, Some(WriteKind::Delete)) => {
            [Kind::Register, Kind::Set, Kind::Flag].into_iter().any(remains)
        }
        _ => false,
    }
}

/// The values that a write has changed.
pub(super) fn effect(what: &ChangeKind) -> LoggedEffect {
    let none = LoggedEffect::default();
    let texts = |values: &[Value]| values.iter().take(VALUES_MAX).map(value_text).collect();
    match what {
        ChangeKind::Set { value, was, concurrent, shown } => LoggedEffect {
            value: Some(value_text(value)),
            was: texts(was),
            concurrent: *concurrent,
            hidden: !shown,
            ..none
        },
        ChangeKind::Deleted { kind, was, survives } => {
            LoggedEffect { kind: Some(kind.as_str()), was: texts(was), survives: *survives, ..none }
        }
        ChangeKind::Incremented { by, total } => {
            LoggedEffect { by: Some(Count(*by)), total: Some(Count(*total)), ..none }
        }
        ChangeKind::Reset { taken, total } => {
            LoggedEffect { taken: Some(Count(*taken)), total: Some(Count(*total)), ..none }
        }
        ChangeKind::Added { element } | ChangeKind::Removed { element } => {
            LoggedEffect { value: Some(value_text(element)), ..none }
        }
        ChangeKind::Enabled | ChangeKind::NoEffect => none,
    }
}

fn value_text(value: &Value) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}
