//! The backlog: past events, for `chinwag logs`.
//!
//! The log itself goes to standard error, which may be a terminal, a pipe or a service manager's journal. So
//! the daemon keeps the latest events on its own, and those from `info` up also in a file with one JSON
//! object a line. The file is never synced, and the daemon works without it.
//!
//! The last event that a queue has dropped becomes a `log.truncated`, with its time and level. So a reader
//! meets that line exactly if its request reaches further back than the backlog.
//!
//! The file outlasts `leave`. So each event has the number of the membership in which it happened, and other
//! members get only those of the current one.

mod order;

use crate::events::bus::EncodedEvent;
use crate::events::open_warnings::{OpenWarnings, Warning};
use crate::events::{LogEvent, LogLine, shared};
use chinwag_api::NodeEvent;
use chinwag_api::event::{EventKind, EventRule, Level};
use chinwag_base::WallTime;
use chinwag_base::limits::{
    BACKLOG_BYTES_MAX, BACKLOG_DEBUG_BYTES_MAX, BACKLOG_WARNING_BYTES_MAX, LOG_PAGE_BYTES_MAX,
};
use chinwag_node::queries::{Cursor, EventPage, PageStart};
use chinwag_store::plain_file;
use order::{in_order, moved_to};
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

/// The size at which the file is rewritten from the events in memory.
const FILE_BYTES_MAX: usize = BACKLOG_BYTES_MAX + BACKLOG_WARNING_BYTES_MAX + BACKLOG_BYTES_MAX / 8;
/// The size up to which the file is read. It has a margin, because the file grows until it is rewritten.
const READ_BYTES_MAX: usize = 2 * BACKLOG_BYTES_MAX;
/// The start of a line in the file whose event has a membership.
const MEMBERSHIP_PREFIX: &str = "{\"membership\":";

/// The latest events. Debug events have a separate budget, so that they don't displace events of higher
/// levels.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    recent: Queue,
    /// The warnings and errors that `recent` has no room for, the ends of their states, and the absences of members.
    older_warnings: Queue,
    debug: Queue,
    open_warnings: OpenWarnings,
    /// The serial number of the next event.
    next: u64,
    /// The membership of the next event; `None` outside an overlay.
    membership: Option<u32>,
}

#[derive(Debug, Default)]
struct Queue {
    events: VecDeque<Entry>,
    bytes: usize,
    truncation: Option<Entry>,
}

impl Queue {
    /// Adds an entry, and returns those that it displaces.
    fn push(&mut self, entry: Entry, bytes_max: usize) -> Vec<Entry> {
        self.bytes += entry.encoded.frame().len();
        self.events.push_back(entry);
        let mut displaced = Vec::new();
        while self.bytes > bytes_max
            && let Some(oldest) = self.events.pop_front()
        {
            self.bytes -= oldest.encoded.frame().len();
            displaced.push(oldest);
        }
        displaced
    }

    fn push_and_truncate(&mut self, entry: Entry, bytes_max: usize) {
        self.push(entry, bytes_max).into_iter().for_each(|dropped| self.note_dropped(dropped));
    }

    fn note_dropped(&mut self, dropped: Entry) {
        let level =
            self.truncation.as_ref().map_or(dropped.level, |earlier| earlier.level.max(dropped.level));
        let lost = format!("older events up to level {}", level.as_str());
        let event = LogLine::at(level, LogEvent::LogTruncated { lost });
        let encoded = EncodedEvent::from_event(&event.into_event(dropped.cursor.at));
        self.truncation = Some(Entry { level, encoded, ..dropped });
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.truncation.iter().chain(&self.events)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Entry {
    serial: u64,
    cursor: Cursor,
    membership: Option<u32>,
    level: Level,
    encoded: EncodedEvent,
}

impl Backlog {
    /// Stores an event, unless its level is `trace`.
    pub(super) fn push(&mut self, event: &NodeEvent, encoded: EncodedEvent) {
        let at = WallTime::from_unix_ms(event.at_unix_ms);
        let rank = self
            .recent
            .events
            .back()
            .filter(|last| last.cursor.at == at)
            .map_or(0, |last| last.cursor.rank + 1);
        let entry = Entry {
            serial: self.next,
            cursor: Cursor { at, rank },
            membership: self.membership,
            level: event.level,
            encoded,
        };
        self.next += 1;

        self.open_warnings.on_event(event, self.membership);
        match event.level {
            Level::Trace => {}
            Level::Debug => self.debug.push_and_truncate(entry, BACKLOG_DEBUG_BYTES_MAX),
            Level::Info | Level::Warn | Level::Error => self.push_recent(entry),
        }
    }

    /// Adds an event from `info` up. If it displaces a warning or a lasting event, that is kept longer.
    fn push_recent(&mut self, entry: Entry) {
        for old in self.recent.push(entry, BACKLOG_BYTES_MAX) {
            let name = old.encoded.subject();
            // A private warning is about an outside client, which can repeat it at will.
            let is_warning = old.level >= Level::Warn && shared::is_shared(old.level, name);
            let is_lasting = |kind: EventKind| kind.has(EventRule::Lasting) || kind.ends().next().is_some();
            if is_warning || EventKind::from_name(name).is_some_and(is_lasting) {
                self.older_warnings.push_and_truncate(old, BACKLOG_WARNING_BYTES_MAX);
            } else {
                self.recent.note_dropped(old);
            }
        }
    }

    /// The events from `info` up whose serial number is at least `first`, oldest first.
    fn persistent(&self, first: u64) -> Vec<&Entry> {
        let mut entries = Vec::from_iter(
            self.older_warnings.entries().chain(self.recent.entries()).filter(|entry| entry.serial >= first),
        );
        entries.sort_by_key(|entry| entry.serial);
        entries
    }

    /// The events of `level` or higher that happened at or after `since`, oldest first.
    pub(super) fn since(&self, level: Level, since: WallTime) -> Vec<EncodedEvent> {
        let all = self.persistent(0).into_iter().chain(self.debug.entries());
        let mut found: Vec<&Entry> =
            all.filter(|entry| entry.level >= level && entry.cursor.at >= since).collect();
        found.sort_by_key(|entry| entry.serial);
        found.into_iter().map(|entry| entry.encoded.clone()).collect()
    }

    pub(super) fn open_warnings(&self) -> Vec<Warning> {
        self.open_warnings.of(self.membership)
    }

    pub(super) fn set_membership(&mut self, membership: Option<u32>) {
        self.membership = membership;
    }

    /// A page of the events that other members may read.
    pub(super) fn page(&self, start: PageStart, now: WallTime) -> EventPage {
        // A follower asks twice a second, and mostly finds nothing.
        if let PageStart::After(cursor) = start
            && self.recent.events.back().is_some_and(|last| last.cursor == cursor)
        {
            return EventPage { cursor, read_at: now, ..EventPage::default() };
        }

        let events = self.persistent(0);
        let times = in_order(&Vec::from_iter(events.iter().map(|entry| entry.cursor.at)), now);
        let (first, has_gap) = self.find(&events, &times, start, now);
        let cursor = first.checked_sub(1).map(|last| events[last].cursor).unwrap_or_default();

        let mut page = EventPage { cursor, has_gap, read_at: now, ..EventPage::default() };
        for (entry, at) in events.iter().zip(times).skip(first) {
            let event = self.is_shared(entry).then(|| shared::parse(entry.encoded.json())).flatten();
            let line = event
                .and_then(|event| serde_json::to_string(&moved_to(event, at)).ok())
                .map(|json| json + "\n");
            let line = line.unwrap_or_default();
            if line.len() > LOG_PAGE_BYTES_MAX {
                page.has_gap = true;
            } else if page.events.len() + line.len() > LOG_PAGE_BYTES_MAX {
                page.has_more = true;
                break;
            } else {
                page.events += &line;
            }
            page.cursor = entry.cursor;
        }
        page
    }

    /// The index of the first event of a page, and whether events before it may be missing.
    fn find(&self, events: &[&Entry], times: &[WallTime], start: PageStart, now: WallTime) -> (usize, bool) {
        let after_last = |is_it: &dyn Fn(Cursor) -> bool| {
            events.iter().rposition(|entry| is_it(entry.cursor)).map(|last| last + 1)
        };
        match start {
            PageStart::After(cursor) => match after_last(&|it| it == cursor) {
                Some(first) => (first, false),
                // The event was displaced, or lost in a crash. Only then do times decide, because the clock
                // may have been set back.
                None => (after_last(&|it| it.at <= cursor.at).unwrap_or(0), cursor != Cursor::default()),
            },
            PageStart::Past { age_ms_max, tail, tail_age_ms } => {
                let age_ms = |at: &WallTime| now.unix_ms().saturating_sub(at.unix_ms());
                let young = times.partition_point(|at| age_ms(at) > age_ms_max);
                let tail_end = times.partition_point(|at| age_ms(at) >= tail_age_ms);
                let left_out =
                    (0..tail_end).rev().filter(|at| self.is_shared(events[*at])).nth(tail as usize);
                (young.max(left_out.map_or(0, |last| last + 1)), false)
            }
        }
    }

    fn is_shared(&self, entry: &Entry) -> bool {
        entry.membership.is_some()
            && entry.membership == self.membership
            && shared::is_shared(entry.level, entry.encoded.subject())
    }

    /// The events that belong in the file (`info` and higher) whose serial number is at least `first`.
    pub(super) fn events_to_save_from(&self, first: u64) -> Vec<Entry> {
        self.persistent(first).into_iter().cloned().collect()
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
        let text = plain_file::read(&path, READ_BYTES_MAX).unwrap_or_default();
        let mut backlog = Backlog::default();
        for (event, membership) in parse(&text) {
            backlog.set_membership(membership);
            backlog.push(&event, EncodedEvent::from_event(&event));
        }
        backlog.set_membership(None);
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
        let append = || plain_file::append(&self.path, text.as_bytes());
        let (written, bytes) = match grown {
            Some(bytes) if append().is_ok() => (new, Some(bytes)),
            _ => {
                let all = events_from(0);
                let text = to_json_lines(&all);
                let replaced = plain_file::replace(&self.path, &[text.as_bytes()]);
                if let Err(error) = &replaced {
                    tracing::debug!(target: "chinwag::store", %error, "cannot save the past events");
                }
                (all, replaced.ok().map(|()| text.len()))
            }
        };
        self.bytes = bytes;
        self.next = written.last().map_or(self.next, |last| last.serial + 1);
    }
}

fn to_json_lines(events: &[Entry]) -> String {
    let line = |entry: &Entry| match entry.membership.zip(entry.encoded.json().strip_prefix('{')) {
        Some((membership, fields)) => format!("{MEMBERSHIP_PREFIX}{membership},{fields}\n"),
        None => format!("{}\n", entry.encoded.json()),
    };
    events.iter().map(line).collect()
}

/// Parses one event per line, with its membership, and skips damaged lines.
fn parse(text: &[u8]) -> impl Iterator<Item = (NodeEvent, Option<u32>)> {
    text.split(|byte| *byte == b'\n').filter_map(|line| {
        let line = str::from_utf8(line).ok()?;
        let membership =
            line.strip_prefix(MEMBERSHIP_PREFIX).and_then(|rest| rest.split_once(',')?.0.parse().ok());
        Some((serde_json::from_str(line).ok()?, membership))
    })
}

/// The events in a backlog's file, oldest first.
pub(crate) fn read(path: &Path) -> io::Result<Vec<NodeEvent>> {
    Ok(parse(&plain_file::read(path, READ_BYTES_MAX)?).map(|(event, _)| event).collect())
}
