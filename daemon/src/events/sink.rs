//! The single path of all events.

use crate::events::LogEvent;
use crate::events::backlog::{Backlog, BacklogFile};
use crate::events::bus::{EncodedEvent, EventBus, Subscription};
use chinwag_api::NodeEvent;
use chinwag_api::event::Level;
use chinwag_base::WallTime;
use chinwag_os::{clock, lock};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// Warnings of one name that are logged within a second. The next one has the number of the others.
const WARNINGS_PER_SECOND: u64 = 5;

/// Where a daemon's events go. Clones share everything.
#[derive(Debug, Clone)]
pub(crate) struct EventSink {
    listeners: EventBus,
    state: Arc<Mutex<State>>,
    /// Has a lock of its own, because a disk may hang.
    file: Option<Arc<Mutex<BacklogFile>>>,
}

#[derive(Debug, Default)]
struct State {
    /// How often each event has happened, logged or not.
    counts: BTreeMap<&'static str, u64>,
    /// Recent warnings by name: a peer must not be able to fill the log.
    warnings: BTreeMap<&'static str, Warnings>,
    backlog: Backlog,
}

/// Warnings of one name within the present second.
#[derive(Debug, Default)]
struct Warnings {
    since: WallTime,
    count: u64,
    suppressed: u64,
}

impl EventSink {
    /// Continues the backlog in the file at `path`. A file that is missing or damaged loses only past events.
    pub(crate) fn open(listeners: EventBus, path: PathBuf) -> Self {
        let (file, backlog) = BacklogFile::open(path);
        let state = Arc::new(Mutex::new(State { backlog, ..State::default() }));
        EventSink { listeners, state, file: Some(Arc::new(Mutex::new(file))) }
    }

    pub(crate) fn bus(&self) -> &EventBus {
        &self.listeners
    }

    /// Publishes an event that happens now.
    pub(crate) fn emit(&self, row: LogEvent) {
        self.emit_at(clock::wall(), row);
    }

    pub(crate) fn emit_at(&self, at: WallTime, row: LogEvent) {
        self.count(row.name());
        self.publish(at, row);
    }

    /// Counts an event without publishing it.
    pub(crate) fn count(&self, name: &'static str) {
        *lock(&self.state).counts.entry(name).or_default() += 1;
    }

    /// Publishes an event that has been counted.
    pub(crate) fn publish(&self, at: WallTime, row: LogEvent) {
        let mut state = lock(&self.state);
        let Some(row) = state.limit(at, row) else { return };
        let event = row.into_event(at);
        // Under the lock, so that a new reader finds each event either in the backlog or in its stream.
        if event.level > Level::Trace || self.listeners.has_event_readers(event.level) {
            let told = EncodedEvent::of_event(&event);
            self.listeners.tell(event.level, &told);
            state.backlog.push(&event, told);
        }
        drop(state);
        trace(&event);
    }

    /// Whether the log or a client reads this level at present. Events of every write or request are built only then.
    pub(crate) fn is_enabled(&self, level: Level) -> bool {
        is_logged(level) || self.listeners.has_event_readers(level)
    }

    /// How often each event has happened since the start.
    pub(crate) fn counts(&self) -> BTreeMap<&'static str, u64> {
        lock(&self.state).counts.clone()
    }

    /// The events from `level` up: the kept ones since a time, oldest first, and a reader of all later ones.
    pub(crate) fn read(&self, level: Level, since: Option<WallTime>) -> (Vec<EncodedEvent>, Subscription) {
        let state = lock(&self.state);
        let past = since.map_or_else(Vec::new, |since| state.backlog.since(level, since));
        (past, self.listeners.events(level))
    }

    /// Writes new events to the backlog's file. It blocks.
    pub(crate) fn save(&self) {
        if let Some(file) = &self.file {
            lock(file).save(|first| lock(&self.state).backlog.lasting_from(first));
        }
    }

    /// Keeps the backlog's file up to date. Runs as long as the daemon.
    pub(crate) async fn keep(self) {
        let mut events = self.listeners.events(Level::Info);
        loop {
            let log = self.clone();
            let _ = tokio::task::spawn_blocking(move || log.save()).await;
            events.next().await;
            while events.try_next().is_some() {}
        }
    }
}

impl State {
    /// Drops warnings beyond [`WARNINGS_PER_SECOND`].
    fn limit(&mut self, at: WallTime, row: LogEvent) -> Option<LogEvent> {
        let is_limited = match row.name() {
            // A peer chooses its tags, and how often it changes them.
            "member.tagged" => true,
            // A partition takes many members at once, and `--on-member` must run for each.
            "member.suspect" | "member.down" | "member.unreachable" => false,
            _ => row.level() == Level::Warn,
        };
        if !is_limited {
            return Some(row);
        }
        let seen = self.warnings.entry(row.name()).or_default();
        if at < seen.since || at >= seen.since.plus_ms(1_000) {
            seen.since = at;
            seen.count = 0;
        }
        seen.count += 1;
        if seen.count > WARNINGS_PER_SECOND {
            seen.suppressed += row.events();
            return None;
        }
        Some(row.with_suppressed(std::mem::take(&mut seen.suppressed)))
    }
}

/// Writes an event to `tracing`, under the target `chinwag`, with its fields as JSON. The log's own formatters take them apart
/// again.
fn trace(event: &NodeEvent) {
    // Levels of `tracing` are static, hence a macro.
    macro_rules! at {
        ($level:ident) => {
            tracing::event!(
                target: "chinwag",
                tracing::Level::$level,
                event = event.event.as_str(),
                at_unix_ms = event.at_unix_ms,
                fields = %json!(event.fields)
            )
        };
    }
    match event.level {
        Level::Trace => at!(TRACE),
        Level::Debug => at!(DEBUG),
        Level::Info => at!(INFO),
        Level::Warn => at!(WARN),
        Level::Error => at!(ERROR),
    }
}

/// Whether the log may want events of this level.
fn is_logged(level: Level) -> bool {
    let level = match level {
        Level::Trace => tracing::Level::TRACE,
        Level::Debug => tracing::Level::DEBUG,
        Level::Info => tracing::Level::INFO,
        Level::Warn => tracing::Level::WARN,
        Level::Error => tracing::Level::ERROR,
    };
    level <= tracing::level_filters::LevelFilter::current()
}

#[cfg(test)]
impl EventSink {
    pub(crate) fn in_memory() -> Self {
        EventSink { listeners: EventBus::new(1), state: Arc::default(), file: None }
    }

    /// The kept events from `level` up.
    pub(crate) fn kept(&self, level: Level) -> Vec<NodeEvent> {
        let (past, _) = self.read(level, Some(WallTime::default()));
        past.iter().map(|told| serde_json::from_str(told.json()).unwrap()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::backlog;
    use chinwag_base::limits::BACKLOG_BYTES_MAX;

    const AT: WallTime = WallTime::from_unix_ms(1_000_000);

    fn names(events: Vec<NodeEvent>) -> Vec<String> {
        events.into_iter().map(|event| event.event).collect()
    }

    #[test]
    fn a_flood_of_warnings_is_counted_and_not_logged() {
        let log = EventSink::in_memory();
        let warn = || LogEvent::new(Level::Warn, "grant.refused");
        (0..100).for_each(|_| log.emit_at(AT, warn()));
        (0..20).for_each(|_| log.emit_at(AT, LogEvent::new(Level::Warn, "member.down")));
        log.emit_at(AT.plus_ms(1_000), warn());
        let events = log.kept(Level::Info);
        assert_eq!(events.len() as u64, WARNINGS_PER_SECOND + 20 + 1);
        assert_eq!(events.last().unwrap().fields["suppressed"], 95);
        assert_eq!(log.counts()["grant.refused"], 101);
    }

    #[test]
    fn a_reader_gets_each_event_of_its_level_once_and_in_order() {
        let log = EventSink::in_memory();
        log.emit_at(AT, LogEvent::new(Level::Info, "old"));
        for (level, name) in
            [(Level::Debug, "a"), (Level::Warn, "b"), (Level::Trace, "c"), (Level::Debug, "d")]
        {
            log.emit_at(AT.plus_ms(10), LogEvent::new(level, name));
        }
        assert_eq!(names(log.kept(Level::Trace)), ["old", "a", "b", "d"]);
        let (past, mut later) = log.read(Level::Info, Some(AT.plus_ms(10)));
        assert_eq!(past.iter().map(EncodedEvent::subject).collect::<Vec<_>>(), ["b"]);
        log.emit(LogEvent::new(Level::Debug, "e"));
        log.emit(LogEvent::new(Level::Info, "f"));
        assert_eq!(later.try_next().unwrap().unwrap().subject(), "f");
        assert_eq!(later.try_next(), None);
    }

    #[test]
    fn the_backlog_survives_a_restart_and_a_torn_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.jsonl");
        let start = |name| {
            let log = EventSink::open(EventBus::new(1), path.clone());
            log.emit(LogEvent::new(Level::Info, name));
            log.emit(LogEvent::new(Level::Debug, "detail"));
            log.save();
            log.save();
        };
        start("first");
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text + r#"{"schema":"chinwag.ev"#).unwrap();
        start("second");
        start("third");
        assert_eq!(names(backlog::read(&path).unwrap()), ["first", "second", "third"]);
    }

    #[test]
    fn the_backlog_and_its_file_stay_small_and_keep_the_newest_events() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.jsonl");
        let log = EventSink::open(EventBus::new(1), path.clone());
        for n in 0..100 {
            log.emit(
                LogEvent::new(Level::Info, "large")
                    .with("n", n)
                    .with("text", "x".repeat(BACKLOG_BYTES_MAX / 10)),
            );
            log.save();
            assert!(std::fs::metadata(&path).unwrap().len() <= 2 * BACKLOG_BYTES_MAX as u64);
        }
        let numbers =
            |events: Vec<NodeEvent>| events.iter().map(|e| e.fields["n"].clone()).collect::<Vec<_>>();
        assert_eq!(numbers(log.kept(Level::Info)), (91..100).collect::<Vec<_>>());
        assert_eq!(
            numbers(EventSink::open(EventBus::new(1), path).kept(Level::Info)),
            (91..100).collect::<Vec<_>>()
        );
    }
}
