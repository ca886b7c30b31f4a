//! An event on its way through the rate limits.

use chinwag_api::NodeEvent;
use chinwag_api::event::{EventKind, Field, Level, LogEvent};
use chinwag_base::WallTime;

/// An event with its level, and the further occurrences that it stands for.
#[derive(Debug)]
pub(crate) struct LogLine {
    event: LogEvent,
    level: Level,
    /// The number of further occurrences of this event that were not logged separately.
    suppressed: u64,
    /// The subjects of those occurrences.
    more: Vec<String>,
}

impl From<LogEvent> for LogLine {
    fn from(event: LogEvent) -> Self {
        LogLine::at(event.kind().level(), event)
    }
}

impl LogLine {
    /// An event at any of the levels that the table gives it.
    pub(crate) fn at(level: Level, event: LogEvent) -> Self {
        debug_assert!(event.kind().declaration().levels.contains(&level), "{event:?} at {level:?}");
        LogLine { event, level, suppressed: 0, more: Vec::new() }
    }

    pub(crate) fn level(&self) -> Level {
        self.level
    }

    pub(crate) fn kind(&self) -> EventKind {
        self.event.kind()
    }

    pub(crate) fn event(&self) -> &LogEvent {
        &self.event
    }

    pub(crate) fn event_mut(&mut self) -> &mut LogEvent {
        &mut self.event
    }

    /// The key, file or member by which a summary names this line.
    pub(crate) fn subject(&self) -> Option<String> {
        let event = self.event.to_node_event(WallTime::default());
        Some(event.fields.get(event.summarized_field()?.name())?.as_str()?.to_owned())
    }

    /// The number of occurrences that this line stands for: itself and the suppressed ones.
    pub(crate) fn occurrences(&self) -> u64 {
        1 + self.suppressed
    }

    /// Adds `events` to the count of occurrences that this line stands for.
    pub(crate) fn with_suppressed(self, events: u64) -> Self {
        LogLine { suppressed: self.suppressed + events, ..self }
    }

    pub(crate) fn with_more(self, more: Vec<String>) -> Self {
        LogLine { more, ..self }
    }

    pub(crate) fn into_event(self, at: WallTime) -> NodeEvent {
        let mut event = NodeEvent { level: self.level, ..self.event.to_node_event(at) };
        if !self.more.is_empty() {
            event.set(&Field::MORE, self.more);
        }
        if self.suppressed > 0 {
            event.set(&Field::SUPPRESSED, self.suppressed);
        }
        event
    }
}
