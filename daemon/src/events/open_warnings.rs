//! The warnings about a state whose end the log doesn't have yet.
//!
//! They are derived from the logged events alone. So they outlast a restart with the backlog, and a warning
//! that a rate limit has suppressed gets no end.

use chinwag_api::NodeEvent;
use chinwag_api::event::Level;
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
        let text = |name| event.fields.get(name).and_then(Value::as_str);
        let id = || text("id")?.parse().ok();
        let key = || {
            let mut fields = event.fields.get("field").and_then(Value::as_array).into_iter().flatten();
            fields.try_fold(text("key")?.parse::<Key>().ok()?, |key, field| key.field(field.as_str()?).ok())
        };
        Some(match event.event.as_str() {
            "conflict" | "conflict.resolved" => Self::Conflict(key()?),
            "record.conflict" | "record.resolved" => Self::RecordConflict(key()?),
            "file.conflict" | "file.resolved" => Self::FileConflict(text("name")?.parse().ok()?),
            "member.name_conflict" | "names.distinct" => Self::NameConflict { name: text("name")?.into() },
            "clock.ahead" | "clock.corrected" => Self::ClockAhead(id()?),
            "sync.stuck" | "sync.resumed" => Self::StuckSync(id()?),
            "eviction.unsettled" | "eviction.settled" => Self::UnsettledEviction(id()?),
            "daemon.unhealthy" | "daemon.healthy" => Self::Unhealthy,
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
