//! The warnings about a state whose end the log doesn't have yet.
//!
//! They are derived from the logged events alone. So they outlast a restart with the backlog, and a warning
//! that a rate limit has suppressed gets no end.

use chinwag_api::NodeEvent;
use chinwag_api::event::{EventKind, FieldRole, Level};
use chinwag_base::limits::LOG_PENDING_MAX;
use chinwag_base::{FileName, Key, NodeId};
use serde_json::Value;
use std::collections::BTreeSet;

/// A state that the log warns of. The kinds that can be numerous sort first, and are dropped first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Warning {
    Conflict(Key),
    RecordConflict(Key),
    FileConflict(FileName),
    NameConflict { name: String },
    ClockAhead(NodeId),
    StuckSync(NodeId),
    UnsettledEviction(NodeId),
    Unhealthy,
}

impl Warning {
    /// The state that `event` begins or ends.
    fn of(event: &NodeEvent) -> Option<Self> {
        let kind = event.kind()?;
        let subject = || event.text(FieldRole::Subject);
        let id = || event.text(FieldRole::Id)?.parse().ok();
        let key = || {
            let mut fields = event.get(FieldRole::KeyPath).and_then(Value::as_array).into_iter().flatten();
            fields.try_fold(subject()?.parse::<Key>().ok()?, |key, field| key.field(field.as_str()?).ok())
        };
        Some(match kind.ends().next().unwrap_or(kind) {
            EventKind::Conflict => Self::Conflict(key()?),
            EventKind::RecordConflict => Self::RecordConflict(key()?),
            EventKind::FileConflict => Self::FileConflict(subject()?.parse().ok()?),
            EventKind::MemberNameConflict => Self::NameConflict { name: subject()?.into() },
            EventKind::ClockAhead => Self::ClockAhead(id()?),
            EventKind::SyncStuck => Self::StuckSync(id()?),
            EventKind::EvictionUnsettled => Self::UnsettledEviction(id()?),
            EventKind::DaemonUnhealthy => Self::Unhealthy,
            _ => return None,
        })
    }
}

/// At most [`LOG_PENDING_MAX`] warnings, each with the membership in which it was logged.
#[derive(Debug, Default)]
pub(super) struct OpenWarnings(BTreeSet<(Warning, Option<u32>)>);

impl OpenWarnings {
    pub(super) fn on_event(&mut self, event: &NodeEvent, membership: Option<u32>) {
        let Some(warning) = Warning::of(event) else { return };
        if event.level >= Level::Warn {
            self.0.insert((warning, membership));
        } else {
            self.0.remove(&(warning, membership));
        }
        if self.0.len() > LOG_PENDING_MAX {
            self.0.pop_first();
        }
    }

    /// The warnings of one membership. The end of another's would show its keys to the wrong overlay.
    pub(super) fn of(&self, membership: Option<u32>) -> Vec<Warning> {
        self.0.iter().filter(|(_, of)| *of == membership).map(|(warning, _)| warning.clone()).collect()
    }
}
