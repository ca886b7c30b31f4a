//! An event on its way through the rate limits.

use chinwag_api::NodeEvent;
use chinwag_api::event::{EventKind, Field, FieldRole, Level, LogEvent};
use chinwag_base::WallTime;
use chinwag_base::limits::LOG_NAMES_MAX;

/// An event with its level, and the further occurrences that it stands for.
#[derive(Debug)]
pub(crate) struct LogLine {
    event: LogEvent,
    level: Level,
    /// The number of further occurrences of this event that were not logged separately.
    suppressed: u64,
    /// The subjects of those occurrences.
    more: Subjects,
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
        LogLine { event, level, suppressed: 0, more: Subjects::default() }
    }

    pub(crate) fn with_level(self, level: Level) -> Self {
        LogLine { level, ..self }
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

    /// The key, file or member by which a summary names this line.
    fn subject(&self) -> Option<String> {
        let event = self.event.to_node_event(WallTime::default());
        Some(event.fields.get(event.summarized_field()?.name())?.as_str()?.to_owned())
    }

    /// The id of the member that this line is about, if the event has one.
    pub(super) fn member_id(&self) -> Option<String> {
        self.event.to_node_event(WallTime::default()).text(FieldRole::Id).map(str::to_owned)
    }

    /// The number of occurrences that this line stands for: itself and the suppressed ones.
    pub(crate) fn occurrences(&self) -> u64 {
        1 + self.suppressed
    }

    /// Adds `events` to the count of occurrences that this line stands for.
    pub(crate) fn with_suppressed(self, events: u64) -> Self {
        LogLine { suppressed: self.suppressed + events, ..self }
    }

    /// Makes this line stand for a `later` one of its kind too.
    pub(crate) fn absorb(&mut self, later: LogLine) {
        if let LogEvent::ServiceChanged { status, .. } | LogEvent::ServiceChecked { status, .. } =
            &mut self.event
            && let LogEvent::ServiceChanged { status: next, .. }
            | LogEvent::ServiceChecked { status: next, .. } = &later.event
            && status != next
        {
            *status = "various";
        }
        // A state transfer has a line for each of its slices, and any of them may be the one with deletions.
        if let LogEvent::StateReplaced { peer, keys, overwritten, .. } = &mut self.event
            && let LogEvent::StateReplaced { peer: next, keys: more_keys, overwritten: more, .. } =
                &later.event
        {
            *keys += more_keys;
            *overwritten += more;
            if peer != next {
                "various".clone_into(peer);
            }
        }
        self.level = self.level.max(later.level);
        self.suppressed += later.occurrences();
        for subject in later.subject().iter().chain(&later.more.0) {
            self.more.add(subject);
        }
    }

    pub(crate) fn into_event(self, at: WallTime) -> NodeEvent {
        let mut event = NodeEvent { level: self.level, ..self.event.to_node_event(at) };
        if !self.more.0.is_empty() {
            event.set(&Field::MORE, self.more.into_list());
        }
        if self.suppressed > 0 {
            event.set(&Field::SUPPRESSED, self.suppressed);
        }
        event
    }
}

/// Distinct names of keys, files or members. After [`LOG_NAMES_MAX`] names, `…` stands for the rest.
#[derive(Debug, Default)]
pub(crate) struct Subjects(Vec<String>);

impl Subjects {
    pub(crate) fn add(&mut self, name: &str) {
        if self.0.len() <= LOG_NAMES_MAX && self.0.iter().all(|known| known != name) {
            self.0.push(if self.0.len() < LOG_NAMES_MAX { name } else { "…" }.to_owned());
        }
    }

    pub(crate) fn into_list(self) -> Vec<String> {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_of_replaced_keys_has_their_totals_and_the_highest_level() {
        let line = |level, keys, overwritten| {
            let event = LogEvent::StateReplaced { peer: "ada".into(), keys, overwritten, file: "f".into() };
            LogLine::at(level, event)
        };
        let mut summary = line(Level::Info, 0, 402);
        summary.absorb(line(Level::Warn, 600, 10));
        summary.absorb(line(Level::Info, 0, 8));
        assert_eq!(summary.level(), Level::Warn);
        assert!(matches!(summary.event(), LogEvent::StateReplaced { keys: 600, overwritten: 420, .. }));
    }
}
