//! The builder of a named event.

use crate::events::names::Names;
use chinwag_api::NodeEvent;
use chinwag_api::event::Level;
use chinwag_base::{NodeId, WallTime};
use serde_json::{Map, Value};

/// Maximum number of members that one field names. The field `others` has the number of the rest.
const LISTED_MEMBERS_MAX: usize = 8;

/// An event with a level, a stable name and fields. Durations are milliseconds, in fields whose names end in
/// `_ms`: see [`line`](super::log::line).
#[derive(Debug)]
pub(crate) struct LogEvent {
    level: Level,
    name: &'static str,
    fields: Map<String, Value>,
    /// The number of further occurrences of this event that were not logged separately.
    suppressed: u64,
}

impl LogEvent {
    pub(crate) fn new(level: Level, name: &'static str) -> Self {
        LogEvent { level, name, fields: Map::new(), suppressed: 0 }
    }

    /// An event about a member, with its name and id.
    pub(crate) fn about(level: Level, name: &'static str, id: &NodeId, names: &Names) -> Self {
        LogEvent::new(level, name).with("name", names.label(id)).with("id", id.to_string())
    }

    pub(crate) fn level(&self) -> Level {
        self.level
    }

    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    /// The value of the field `name`, if it is text.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.fields.get(name)?.as_str()
    }

    /// The number of occurrences that this event stands for: itself and the suppressed ones.
    pub(crate) fn occurrences(&self) -> u64 {
        1 + self.suppressed
    }

    pub(crate) fn at_level(self, level: Level) -> Self {
        LogEvent { level, ..self }
    }

    pub(crate) fn renamed(self, name: &'static str) -> Self {
        LogEvent { name, ..self }
    }

    pub(crate) fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.fields.insert(name.to_owned(), value.into());
        self
    }

    /// Inserts a field directly after the field `earlier`.
    pub(crate) fn with_after(mut self, earlier: &str, name: &str, value: impl Into<Value>) -> Self {
        let at = self.fields.keys().position(|field| field == earlier).map_or(self.fields.len(), |at| at + 1);
        self.fields.shift_insert(at, name.to_owned(), value.into());
        self
    }

    pub(crate) fn with_some(self, name: &str, value: Option<impl Into<Value>>) -> Self {
        value.into_iter().fold(self, |event, value| event.with(name, value))
    }

    /// Adds a sorted list of members' names, unless it is empty.
    pub(crate) fn with_names<'a>(
        self,
        name: &str,
        ids: impl IntoIterator<Item = &'a NodeId>,
        names: &Names,
    ) -> Self {
        let mut labels: Vec<String> = ids.into_iter().map(|id| names.label(id)).collect();
        labels.sort();
        labels.dedup();
        let others = labels.len().checked_sub(LISTED_MEMBERS_MAX).filter(|others| *others > 0);
        labels.truncate(LISTED_MEMBERS_MAX);
        self.with_some(name, Some(labels).filter(|labels| !labels.is_empty())).with_some("others", others)
    }

    /// Adds `events` to the count of occurrences that this event stands for but that aren't logged
    /// separately.
    pub(crate) fn with_suppressed(self, events: u64) -> Self {
        LogEvent { suppressed: self.suppressed + events, ..self }
    }

    pub(crate) fn into_event(self, at: WallTime) -> NodeEvent {
        let suppressed = Some(self.suppressed).filter(|events| *events > 0);
        let LogEvent { level, name, fields, .. } = self.with_some("suppressed", suppressed);
        NodeEvent { at_unix_ms: at.unix_ms(), level, event: name.to_owned(), fields }
    }
}
