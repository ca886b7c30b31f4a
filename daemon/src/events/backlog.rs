//! The backlog: past events, for `chinwag logs`.
//!
//! The log itself goes to standard error, which may be a terminal, a pipe or a service manager's journal. So
//! the daemon keeps the latest events on its own, and those from `info` up also in a file with one JSON
//! object a line. The file is never synced, and the daemon works without it.

use crate::events::bus::EncodedEvent;
use chinwag_api::NodeEvent;
use chinwag_api::event::Level;
use chinwag_base::WallTime;
use chinwag_base::limits::{BACKLOG_BYTES_MAX, BACKLOG_DEBUG_BYTES_MAX};
use chinwag_os::fs::private_options;
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

/// The size at which the file is rewritten from the events in memory.
const FILE_BYTES_MAX: usize = 2 * BACKLOG_BYTES_MAX;

/// The latest events. Debug events have a separate budget, so that they don't displace events of higher
/// levels.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    persistent: Queue,
    debug: Queue,
    /// The serial number of the next event.
    next: u64,
}

#[derive(Debug, Default)]
struct Queue {
    events: VecDeque<Entry>,
    bytes: usize,
}

#[derive(Debug, Clone)]
pub(super) struct Entry {
    serial: u64,
    at_unix_ms: u64,
    level: Level,
    encoded: EncodedEvent,
}

impl Backlog {
    /// Stores an event, unless its level is `trace`.
    pub(super) fn push(&mut self, event: &NodeEvent, encoded: EncodedEvent) {
        let (queue, bytes_max) = match event.level {
            Level::Trace => return,
            Level::Debug => (&mut self.debug, BACKLOG_DEBUG_BYTES_MAX),
            Level::Info | Level::Warn | Level::Error => (&mut self.persistent, BACKLOG_BYTES_MAX),
        };
        queue.bytes += encoded.frame().len();
        queue.events.push_back(Entry {
            serial: self.next,
            at_unix_ms: event.at_unix_ms,
            level: event.level,
            encoded,
        });
        self.next += 1;
        while queue.bytes > bytes_max
            && let Some(oldest) = queue.events.pop_front()
        {
            queue.bytes -= oldest.encoded.frame().len();
        }
    }

    /// The events of `level` or higher that happened at or after `since`, oldest first.
    pub(super) fn since(&self, level: Level, since: WallTime) -> Vec<EncodedEvent> {
        let all = self.persistent.events.iter().chain(&self.debug.events);
        let mut found: Vec<&Entry> =
            all.filter(|entry| entry.level >= level && entry.at_unix_ms >= since.unix_ms()).collect();
        found.sort_by_key(|entry| entry.serial);
        found.into_iter().map(|entry| entry.encoded.clone()).collect()
    }

    /// The events that belong in the file (`info` and higher) whose serial number is at least `first`.
    pub(super) fn events_to_save_from(&self, first: u64) -> Vec<Entry> {
        let events = &self.persistent.events;
        events.range(events.partition_point(|entry| entry.serial < first)..).cloned().collect()
    }
}

#[derive(Debug)]
pub(super) struct BacklogFile {
    path: PathBuf,
    /// The serial number of the first unsaved event.
    next: u64,
    /// The file's size; `None` if its last line may be torn, so that it must be rewritten.
    bytes: Option<usize>,
}

impl BacklogFile {
    /// Opens the file at `path`, and loads its events.
    pub(super) fn open(path: PathBuf) -> (Self, Backlog) {
        let text = read_bytes(&path).unwrap_or_default();
        let mut backlog = Backlog::default();
        parse(&text).for_each(|event| backlog.push(&event, EncodedEvent::from_event(&event)));
        let bytes = text.ends_with(b"\n").then_some(text.len());
        (BacklogFile { path, next: backlog.next, bytes }, backlog)
    }

    /// Appends the unsaved events to the file; `events_from(n)` must return the events from serial number `n`
    /// on. After a failure the next call rewrites the file.
    pub(super) fn save(&mut self, events_from: impl Fn(u64) -> Vec<Entry>) {
        let new = events_from(self.next);
        if new.is_empty() {
            return;
        }
        let text = to_json_lines(&new);
        let grown = self.bytes.map(|bytes| bytes + text.len()).filter(|bytes| *bytes <= FILE_BYTES_MAX);
        let append = || private_options().append(true).open(&self.path)?.write_all(text.as_bytes());
        let (written, bytes) = match grown {
            Some(bytes) if append().is_ok() => (new, Some(bytes)),
            _ => {
                let all = events_from(0);
                let text = to_json_lines(&all);
                (all, self.replace(&text).ok().map(|()| text.len()))
            }
        };
        self.bytes = bytes;
        self.next = written.last().map_or(self.next, |last| last.serial + 1);
    }

    fn replace(&self, text: &str) -> io::Result<()> {
        let new = self.path.with_extension("new");
        let file = private_options().write(true).create(true).truncate(true).open(&new);
        let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
        // After a failure the partial file is removed: on a full disk the store needs the space.
        written
            .and_then(|()| chinwag_os::fs::rename(&new, &self.path))
            .inspect_err(|_| drop(fs::remove_file(&new)))
    }
}

fn to_json_lines(events: &[Entry]) -> String {
    events.iter().flat_map(|entry| [entry.encoded.json(), "\n"]).collect()
}

fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Parses one event per line, and skips damaged lines.
fn parse(text: &[u8]) -> impl Iterator<Item = NodeEvent> {
    text.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok())
}

/// The events in a backlog's file, oldest first.
pub(crate) fn read(path: &Path) -> io::Result<Vec<NodeEvent>> {
    Ok(parse(&read_bytes(path)?).collect())
}
