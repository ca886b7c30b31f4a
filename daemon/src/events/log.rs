//! The log: lines such as `2026-12-18T14:03:22.118Z INFO  member.suspect name=gamma phi=1.2 by=alpha`,
//! or JSON objects. On a terminal, everyday events are sentences.
//!
//! The log is written to standard error. For a background daemon that is a file, which is rotated by copying
//! it to `chinwag.log.1` and truncating it. The file is opened by its path for each line, because a person or
//! logrotate may have moved or removed it.
//!
//! `Log` is a layer of the process's `tracing` subscriber, behind the filter of `--log`. It gets the events
//! of the table whole, through `Log::write`, because the fields of `tracing` can't hold their lists. All
//! other events, such as those of libp2p, arrive through `tracing`, and are named after their target.

use crate::config::{Config, LogFormat};
use crate::events::backlog;
use chinwag_api::event::Level;
use chinwag_api::log::{Layout, Reporters, Style, line};
use chinwag_api::{Failure, Kind, NodeEvent};
use chinwag_os::clock;
use chinwag_os::fs::private_options;
use chinwag_store::{DataDir, DataFile};
use serde_json::{Map, Value, json};
use std::fmt;
use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use terminal_size::{Width, terminal_size_of};
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::{Registry, reload};

/// Maximum number of lines buffered for a slow reader, such as a paused terminal. Further lines are dropped:
/// a daemon that waited for its log would look dead to the other members.
const BUFFERED_LINES_MAX: usize = 8_192;
/// The size at which the log file is rotated: weeks of a quiet daemon, or an hour of `--log debug`.
const FILE_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// The number of rotated log files that are kept, so that a log takes 32 MiB at most.
const OLD_FILES_MAX: u32 = 3;

/// Reads the events from `info` up that are stored in the data directory `data`, oldest first.
///
/// # Errors
/// If the file `events.jsonl` can't be read.
pub fn stored_events(data: &Path) -> io::Result<Vec<NodeEvent>> {
    backlog::read(&DataDir::unlocked(data).file(DataFile::Events))
}

/// Flushes the log when it is dropped.
#[must_use = "the last lines are written when it is dropped"]
pub struct Guard {
    #[expect(dead_code, reason = "held for its Drop")]
    writer: WorkerGuard,
}

/// The filter of the process's log, once [`install`] has run.
static FILTER: OnceLock<reload::Handle<Targets, Registry>> = OnceLock::new();

/// Replaces the log's filter.
///
/// # Errors
/// If the filter doesn't parse, or the embedding program has installed its own subscriber.
/// The old filter stays.
pub(crate) fn set_filter(config: &Config) -> Result<(), Failure> {
    let filter = filter_of(config)?;
    let replaced = FILTER.get().and_then(|handle| handle.reload(filter).ok());
    replaced.ok_or_else(|| Failure::new(Kind::Refused, "the embedding program sets the log filter"))
}

fn filter_of(config: &Config) -> Result<Targets, Failure> {
    let (filter, _) = config.log_filter().map_err(|why| Failure::new(Kind::BadRequest, why))?;
    Ok(filter)
}

/// Sends the log to standard error, through a separate thread. `file` is the path of standard error, if that
/// is a file. Later calls in the same process change nothing.
///
/// # Errors
/// If the filter doesn't parse.
pub(crate) fn install(config: &Config, file: Option<PathBuf>) -> Result<Guard, Failure> {
    Ok(install_with(filter_of(config)?, config.log_format, file))
}

/// Like [`install`], for a process without a daemon's settings.
pub(crate) fn install_with(filter: Targets, format: LogFormat, file: Option<PathBuf>) -> Guard {
    let (writer, guard) = NonBlockingBuilder::default()
        .buffered_lines_limit(BUFFERED_LINES_MAX)
        .lossy(true)
        .thread_name("log")
        .finish(Stderr(file));
    let log = Log { writer, format: Format::new(format) };

    let (filter, handle) = reload::Layer::new(filter);
    // A program that embeds a daemon may have a subscriber of its own, which then stays.
    let _ = tracing::subscriber::set_global_default(Registry::default().with(filter).with(log));
    let _ = FILTER.set(handle);
    Guard { writer: guard }
}

/// Standard error, with rotation if it is a file.
/// Write errors are ignored, so that the daemon survives a closed pipe.
struct Stderr(Option<PathBuf>);

impl Write for Stderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _ = match self.0.as_ref().map(|path| open_for(path, bytes.len() as u64, FILE_BYTES_MAX)) {
            Some(Ok(mut file)) => {
                // A panic's message and the error at an exit belong in the same file.
                chinwag_os::stdio::redirect_output(&file);
                file.write_all(bytes)
            }
            _ => io::stderr().write_all(bytes),
        };
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Opens the log file to append `more` bytes. Rotates it first if it would reach `max` bytes.
fn open_for(path: &Path, more: u64, max: u64) -> io::Result<File> {
    let file = private_options().read(true).append(true).create(true).open(path)?;
    // A failed rotation is retried after another `max` bytes, not for each line.
    if file.metadata()?.len() % max + more >= max {
        let _ = rotate(path);
    }
    Ok(file)
}

/// Moves the file's content to `PATH.1`, the content of that to `PATH.2`, and so on.
fn rotate(path: &Path) -> io::Result<()> {
    let old = |number: u32| {
        let mut old = path.as_os_str().to_owned();
        old.push(format!(".{number}"));
        PathBuf::from(old)
    };
    for number in (1..OLD_FILES_MAX).rev() {
        let _ = chinwag_os::fs::rename(old(number), old(number + 1));
    }
    let mut log = private_options().read(true).write(true).open(path)?;
    let copy = private_options().write(true).create(true).truncate(true).open(old(1));
    if copy.and_then(|mut copy| io::copy(&mut log, &mut copy)).is_err() {
        // Most likely the disk is full, and a log matters less than the store.
        let _ = fs::remove_file(old(1));
    }
    log.set_len(0)
}

enum Format {
    Json,
    Text(Style),
}

impl Format {
    fn new(format: LogFormat) -> Self {
        let is_terminal = io::stderr().is_terminal();
        let wants_color = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        match format {
            LogFormat::Json => Format::Json,
            LogFormat::Text => Format::Text(Style {
                for_terminal: is_terminal,
                color: is_terminal && wants_color,
                ..Style::default()
            }),
        }
    }
}

/// Formats events as lines, and queues them for the thread that writes them.
pub(super) struct Log {
    writer: NonBlocking,
    format: Format,
}

impl Log {
    /// Writes an event that has passed the filter. `member` is this daemon's name, once it has one.
    pub(super) fn write(&self, member: Option<&str>, event: &NodeEvent) {
        let mut line = match self.format {
            Format::Json => json!(event).to_string(),
            Format::Text(style) if style.for_terminal => {
                let columns = terminal_size_of(io::stderr()).map(|(Width(columns), _)| usize::from(columns));
                Layout { style, columns, has_all_keys: false }.line("", event, &Reporters::of_log(member))
            }
            Format::Text(style) => line(event, style),
        };
        line.push('\n');

        // The writer drops a line that doesn't fit into its queue, and never fails.
        let _ = self.writer.clone().write_all(line.as_bytes());
    }
}

impl<S: Subscriber> Layer<S> for Log {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = FieldVisitor::default();
        event.record(&mut fields);
        let event = NodeEvent {
            at_unix_ms: clock::wall().unix_ms(),
            level: match *event.metadata().level() {
                tracing::Level::TRACE => Level::Trace,
                tracing::Level::DEBUG => Level::Debug,
                tracing::Level::INFO => Level::Info,
                tracing::Level::WARN => Level::Warn,
                tracing::Level::ERROR => Level::Error,
            },
            event: event.metadata().target().to_owned(),
            fields: fields.0,
        };
        self.write(None, &event);
    }
}

/// Collects the fields of a `tracing` event.
#[derive(Default)]
struct FieldVisitor(Map<String, Value>);

impl Visit for FieldVisitor {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::log_filter::parse;
    use crate::events::{EventSink, LogEvent};
    use chinwag_base::WallTime;

    /// What a log with this format and filter writes while `run` runs.
    fn logged(format: Format, filter: &str, run: impl FnOnce()) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (writer, guard) = tracing_appender::non_blocking(file.reopen().unwrap());
        let subscriber = Registry::default().with(parse(filter).unwrap()).with(Log { writer, format });
        tracing::subscriber::with_default(subscriber, run);
        drop(guard);
        fs::read_to_string(file.path()).unwrap()
    }

    #[test]
    fn a_line_has_the_time_and_the_lists_of_its_event() {
        let emit = || {
            let sink = EventSink::in_memory();
            let at = WallTime::from_unix_ms(1_500);
            let missing = ["bob".to_owned(), "cleo".to_owned()].into_iter().collect();
            sink.emit_at(at, LogEvent::MemberUnreached { missing });
            // The filter hides this one.
            sink.emit_at(at, LogEvent::SyncBegan);
        };
        assert_eq!(
            logged(Format::Text(Style::default()), "info", emit),
            "1970-01-01T00:00:01.500Z INFO  member.unreached missing=bob,cleo\n"
        );
        assert_eq!(
            logged(Format::Json, "info", emit).trim_end(),
            concat!(
                r#"{"at_unix_ms":1500,"level":"info","event":"member.unreached","#,
                r#""fields":{"missing":["bob","cleo"]}}"#
            )
        );
    }

    #[test]
    fn a_terminal_gets_sentences_with_the_name_of_the_daemon() {
        let emit = || {
            let sink = EventSink::in_memory();
            sink.emit(LogEvent::SelfSlept { lasted_ms: 54_000 });
            sink.set_node_name(&"cleo".parse().unwrap());
            sink.emit(LogEvent::SelfSlept { lasted_ms: 54_000 });
        };
        let log = logged(Format::Text(Style { for_terminal: true, ..Style::default() }), "info", emit);
        // The terminal in which the test runs may be narrow.
        let log = Vec::from_iter(log.split_whitespace()).join(" ");
        assert!(log.contains("self.slept this member wakes after sleeping for 54 s "), "{log}");
        assert!(log.ends_with("self.slept cleo wakes after sleeping for 54 s"), "{log}");
    }

    #[test]
    fn an_event_outside_the_table_is_named_after_its_target() {
        let emit = || tracing::debug!(target: "chinwag::net", port = 7171_u16, to = "bob", "no circuit");
        let event: NodeEvent = serde_json::from_str(&logged(Format::Json, "debug", emit)).unwrap();
        assert_eq!(event.event, "chinwag::net");
        assert_eq!(json!(event.fields), json!({"message": "no circuit", "port": 7171, "to": "bob"}));
    }

    #[test]
    fn rotation_bounds_the_log_and_keeps_the_newest_lines() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("chinwag.log");
        fs::write(&path, "before\n").unwrap();
        for number in 0..100 {
            let line = format!("line {number:02}\n");
            open_for(&path, line.len() as u64, 80).unwrap().write_all(line.as_bytes()).unwrap();
        }
        let lines = |file: &str| fs::read_to_string(dir.path().join(file)).unwrap();
        let kept = lines("chinwag.log.3")
            + &lines("chinwag.log.2")
            + &lines("chinwag.log.1")
            + &lines("chinwag.log");
        let expected: String = (100 - kept.lines().count()..100).map(|n| format!("line {n:02}\n")).collect();
        assert_eq!(kept, expected, "no gap");
        assert!(kept.len() > 3 * 70 && kept.len() <= 4 * 80, "{}", kept.len());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 4);
    }

    #[test]
    fn a_log_filter_that_does_not_parse_is_refused() {
        for filter in ["chinwag=loud", "inof", "warn,chinwag", "a=b=c", "Ⱥ<Ⱥ"] {
            assert!(parse(filter).unwrap_err().contains("not a log filter"), "{filter}");
        }
        for filter in ["info", "WARN", "off", "info, chinwag=debug"] {
            assert!(parse(filter).is_ok(), "{filter}");
        }
    }
}
