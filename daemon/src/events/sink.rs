//! The event sink, through which every event of the daemon passes on its way to the log and to clients.

use crate::events::backlog::{Backlog, BacklogFile};
use crate::events::bus::{EncodedEvent, EventBus, Subscription};
use crate::events::open_warnings::Warning;
use crate::events::rate_limit::RateLimit;
use crate::events::{LogLine, trace};
use chinwag_api::event::{EventKind, Level};
use chinwag_base::{Name, NodeId, OverlayId, WallTime, codec};
use chinwag_node::queries::{EventPage, PageStart};
use chinwag_os::task::spawn_blocking;
use chinwag_os::{clock, lock};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::Notify;
use tracing::Span;

/// Minimum time between two writes of the backlog's file.
const SAVE_SPACING: Duration = Duration::from_millis(100);

/// Counts, rate-limits, logs, stores and publishes a daemon's events. Clones share all state.
#[derive(Debug, Clone)]
pub(crate) struct EventSink {
    bus: EventBus,
    inner: Arc<Mutex<SinkState>>,
    /// Wakes [`EventSink::log_summaries`] when its deadline has changed.
    new_deadline: Arc<Notify>,
    /// The file of the backlog (past events). It has a lock of its own, because a write to the disk may hang.
    file: Option<Arc<Mutex<BacklogFile>>>,
    /// The node's span. It is kept here, because the tasks of an embedding program emit events too.
    span: Span,
    name: Arc<OnceLock<Name>>,
}

#[derive(Debug, Default)]
struct SinkState {
    /// Occurrences by name, including suppressed ones.
    counts: BTreeMap<EventKind, u64>,
    limit: RateLimit,
    backlog: Backlog,
}

impl EventSink {
    /// Loads the backlog from `path`. A missing or damaged file loses only past events.
    pub(crate) fn open(bus: EventBus, path: PathBuf) -> Self {
        let (file, backlog) = BacklogFile::open(path);
        let inner = Arc::new(Mutex::new(SinkState { backlog, ..SinkState::default() }));
        let file = Some(Arc::new(Mutex::new(file)));
        EventSink { bus, inner, new_deadline: Arc::default(), file, span: Span::none(), name: Arc::default() }
    }

    /// A sink that stores no events on disk.
    pub(crate) fn in_memory() -> Self {
        EventSink {
            bus: EventBus::new(1),
            inner: Arc::default(),
            new_deadline: Arc::default(),
            file: None,
            span: Span::none(),
            name: Arc::default(),
        }
    }

    /// Logs all events in `span`, which [`trace::node_span`] has opened.
    pub(crate) fn in_span(self, span: Span) -> Self {
        EventSink { span, ..self }
    }

    /// The node's span, for its tasks and threads.
    pub(crate) fn span(&self) -> &Span {
        &self.span
    }

    /// Records the node's name, for its span and for the log's sentences. Call it once.
    pub(crate) fn set_node_name(&self, name: &Name) {
        self.span.record(trace::NODE_NAME, name.as_str());
        self.name.get_or_init(|| name.clone());
    }

    pub(crate) fn bus(&self) -> &EventBus {
        &self.bus
    }

    /// Counts and publishes an event with the current time.
    pub(crate) fn emit(&self, event: impl Into<LogLine>) {
        self.emit_at(clock::wall(), event);
    }

    pub(crate) fn emit_at(&self, at: WallTime, event: impl Into<LogLine>) {
        let event = event.into();
        self.count(event.kind());
        self.publish(at, event);
    }

    /// Counts an event without publishing it.
    pub(crate) fn count(&self, kind: EventKind) {
        *lock(&self.inner).counts.entry(kind).or_default() += 1;
    }

    /// Adds a refusal to the next `peers.refused`.
    pub(crate) fn count_refusal(&self, why: &str) {
        let at = clock::wall();
        self.count(EventKind::PeersRefused);
        self.publish_from(at, |limit| limit.count_refusal(at, why));
    }

    /// Publishes an event without counting it.
    pub(crate) fn publish(&self, at: WallTime, event: LogLine) {
        self.publish_from(at, |limit| limit.offer(at, event));
    }

    /// Publishes the lines that `take` gets from the rate limit.
    fn publish_from(&self, at: WallTime, take: impl FnOnce(&mut RateLimit) -> Vec<LogLine>) {
        let mut inner = lock(&self.inner);
        let deadline = inner.limit.next_deadline();
        let events = Vec::from_iter(take(&mut inner.limit).into_iter().map(|line| line.into_event(at)));
        if inner.limit.next_deadline() != deadline {
            self.new_deadline.notify_one();
        }
        // Published under the lock, so that a new subscriber gets each event once:
        // from the backlog or from the bus.
        for event in &events {
            if event.level > Level::Trace || self.bus.has_event_subscribers(event.level) {
                let encoded = EncodedEvent::from_event(event);
                self.bus.publish(event.level, &encoded);
                inner.backlog.push(event, encoded);
            }
        }
        drop(inner);

        for event in events {
            trace::emit(&self.span, self.name.get().map(Name::as_str), event);
        }
    }

    /// Logs the summary of the warnings beyond the rate limit, when their second ends. Never returns.
    pub(crate) async fn log_summaries(self) {
        loop {
            let now = clock::wall();
            self.publish_from(now, |limit| limit.take_due(now));
            let deadline = lock(&self.inner).limit.next_deadline();
            let changed = self.new_deadline.notified();
            match deadline.map(|due| due.unix_ms().saturating_sub(now.unix_ms())) {
                Some(ms) => _ = tokio::time::timeout(Duration::from_millis(ms), changed).await,
                None => changed.await,
            }
        }
    }

    /// Logs those summaries now.
    pub(crate) fn flush(&self) {
        self.publish_from(clock::wall(), RateLimit::take_all);
    }

    /// Whether the log or a subscriber wants this event at its usual level. Check it before building an event
    /// on a hot path.
    pub(crate) fn is_enabled(&self, kind: EventKind) -> bool {
        trace::is_enabled(&self.span, kind, kind.level()) || self.bus.has_event_subscribers(kind.level())
    }

    /// Occurrences of each event since the start.
    pub(crate) fn counts(&self) -> BTreeMap<EventKind, u64> {
        lock(&self.inner).counts.clone()
    }

    /// Returns the backlog from `level` up and from `since` on, oldest first,
    /// and a subscription to all later events.
    pub(crate) fn subscribe(
        &self,
        level: Level,
        since: Option<WallTime>,
    ) -> (Vec<EncodedEvent>, Subscription) {
        let inner = lock(&self.inner);
        let past = since.map_or_else(Vec::new, |since| inner.backlog.since(level, since));
        (past, self.bus.events(level))
    }

    /// Sets the membership to which later events belong: the overlay, and this node's id in it.
    pub(crate) fn set_membership(&self, membership: Option<(OverlayId, NodeId)>) {
        // A summary must not show the keys of one overlay to the next.
        self.flush();
        let number = membership.map(|membership| crc32fast::hash(&codec::encode(&membership)));
        lock(&self.inner).backlog.set_membership(number);
    }

    /// The states that the log has warned of, also before this start, without their end.
    pub(crate) fn open_warnings(&self) -> Vec<Warning> {
        lock(&self.inner).backlog.open_warnings()
    }

    /// A page of the events of the current membership that other members may read.
    pub(crate) fn page(&self, start: PageStart) -> EventPage {
        lock(&self.inner).backlog.page(start, clock::wall())
    }

    /// Appends new events to the backlog's file. Blocks.
    pub(crate) fn save(&self) {
        if let Some(file) = &self.file {
            let _entered = self.span.enter();
            lock(file).save(|first| lock(&self.inner).backlog.events_to_save_from(first));
        }
    }

    /// Saves the backlog after each new event, or burst of events. Never returns.
    pub(crate) async fn persist(self) {
        let mut events = self.bus.events(Level::Info);
        loop {
            let sink = self.clone();
            let _ = spawn_blocking(move || sink.save()).await;
            tokio::time::sleep(SAVE_SPACING).await;
            events.next().await;
            while events.try_next().is_some() {}
        }
    }
}

#[cfg(test)]
impl EventSink {
    /// The backlog from `level` up.
    pub(crate) fn backlog(&self, level: Level) -> Vec<chinwag_api::NodeEvent> {
        let (past, _) = self.subscribe(level, Some(WallTime::default()));
        past.iter().map(|encoded| serde_json::from_str(encoded.json()).unwrap()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::rate_limit::WARNINGS_PER_SECOND;
    use crate::events::rate_limit::refusals::REFUSAL_INTERVAL_MS;
    use crate::events::{LogEvent, backlog};
    use chinwag_api::NodeEvent;
    use chinwag_api::event::LoggedOp;
    use chinwag_base::limits::{BACKLOG_BYTES_MAX, BACKLOG_WARNING_BYTES_MAX};
    use serde_json::json;

    const EVENT_TIME: WallTime = WallTime::from_unix_ms(1_000_000);

    const BOB: NodeId = NodeId::from_bytes([1; 32]);

    fn outage(name: &str, id: NodeId) -> [LogEvent; 2] {
        [
            LogEvent::MemberDown {
                name: name.into(),
                id,
                incarnation: None,
                generation: None,
                phi: Some(8.0),
                silent_ms: None,
                by: Some("ada".into()),
                before_start: false,
                unverified: false,
                connection: None,
                time: None,
            },
            LogEvent::MemberAlive {
                name: name.into(),
                id,
                incarnation: None,
                generation: None,
                unstable: false,
                away_ms: None,
            },
        ]
    }

    fn names(events: Vec<NodeEvent>) -> Vec<String> {
        events.into_iter().map(|event| event.event).collect()
    }

    /// Emits a hundred warnings about the files 0 to 7.
    fn flood(sink: &EventSink, at: WallTime) {
        for name in (0..100).map(|n| n.min(7).to_string()) {
            sink.emit_at(at, LogEvent::FileConflict { name, shown: "ada".into(), also: Default::default() });
        }
    }

    #[tokio::test]
    async fn warnings_above_the_rate_limit_are_summarized_without_a_further_event() {
        let sink = EventSink::in_memory();
        tokio::spawn(sink.clone().log_summaries());
        tokio::task::yield_now().await;
        flood(&sink, WallTime::from_unix_ms(clock::wall().unix_ms() - 900));
        let (logged, mut later) = sink.subscribe(Level::Warn, Some(EVENT_TIME));
        assert_eq!(logged.len() as u64, WARNINGS_PER_SECOND);
        let summary: NodeEvent = serde_json::from_str(later.next().await.unwrap().unwrap().json()).unwrap();
        assert_eq!(
            json!(summary.fields),
            json!({"name": "5", "shown": "ada", "more": ["6", "7"], "suppressed": 94})
        );
        assert_eq!(sink.counts()[&EventKind::FileConflict], 100);
    }

    #[test]
    fn a_summary_precedes_the_end_of_its_warning() {
        let sink = EventSink::in_memory();
        flood(&sink, EVENT_TIME);
        sink.emit_at(EVENT_TIME, LogEvent::FileResolved { name: "5".into() });
        assert_eq!(names(sink.backlog(Level::Info))[5..], ["file.conflict", "file.resolved"]);
    }

    #[test]
    fn the_hook_gets_each_event_of_many_members() {
        let sink = EventSink::in_memory();
        let mut hook = sink.bus().member_events();
        for number in 0..20 {
            let name = format!("job{number}");
            let id = NodeId::from_bytes([number; 32]);
            outage(&name, id).into_iter().for_each(|event| sink.emit_at(EVENT_TIME, event));
            sink.emit_at(EVENT_TIME, LogEvent::MemberTagged { name: name.clone(), tags: "a=b".into(), id });
            sink.emit_at(EVENT_TIME, LogEvent::MemberEvicted { name, by: "ada".into() });
        }
        assert_eq!(sink.backlog(Level::Info).len(), 80);
        assert_eq!(std::iter::from_fn(|| hook.try_next()).count(), 80);
    }

    #[test]
    fn a_flood_about_one_member_ends_with_its_newest_state() {
        let removal = LogEvent::MemberLeft { name: "bob99".into() };
        for (after_ms, next) in [(1_000, LogEvent::DaemonStopped), (0, removal)] {
            let sink = EventSink::in_memory();
            for number in 0..100 {
                let name = format!("bob{number}");
                outage(&name, BOB).into_iter().for_each(|event| sink.emit_at(EVENT_TIME, event));
                sink.emit_at(
                    EVENT_TIME,
                    LogEvent::MemberTagged { name, tags: format!("n={number}"), id: BOB },
                );
            }
            assert_eq!(lock(&sink.inner).limit.next_deadline(), Some(EVENT_TIME.plus_ms(1_000)));
            let last = next.kind().name();
            sink.emit_at(EVENT_TIME.plus_ms(after_ms), next);
            let events = sink.backlog(Level::Info);
            let tagged = &events[12].fields;
            assert_eq!(json!([tagged["tags"], tagged["suppressed"]]), json!(["n=99", 96]));
            assert_eq!(names(events)[10..], ["member.down", "member.alive", "member.tagged", last]);
        }
    }

    #[test]
    fn each_unsent_file_is_logged_with_its_hash() {
        let sink = EventSink::in_memory();
        for number in 0..20 {
            sink.emit_at(EVENT_TIME, LogEvent::FileUnsent { name: "notes".into(), hash: number.to_string() });
        }
        assert_eq!(sink.backlog(Level::Warn).len(), 20);
    }

    #[test]
    fn a_summary_of_failed_checks_names_their_services() {
        let sink = EventSink::in_memory();
        let statuses = ["critical"; 6].into_iter().chain(["warning"]);
        for (number, status) in statuses.enumerate() {
            let service = format!("web{number}");
            let event =
                LogEvent::ServiceChecked { service, check: "tcp".into(), status, output: String::new() };
            sink.emit_at(EVENT_TIME, LogLine::at(Level::Warn, event));
        }
        sink.emit_at(EVENT_TIME.plus_ms(1_000), LogEvent::FileResolved { name: "later".into() });
        let summary = sink.backlog(Level::Warn).pop().unwrap().fields;
        assert_eq!(
            json!([summary["service"], summary["more"], summary["status"]]),
            json!(["web5", ["web6"], "various"])
        );
    }

    #[test]
    fn a_repeated_refusal_is_counted_but_logged_once_per_interval() {
        let sink = EventSink::in_memory();
        let refuse = |after_ms: u64, peer: &str, why: &str| {
            let event = LogEvent::GrantRefused { peer: peer.into(), why: why.into(), address: None };
            sink.emit_at(EVENT_TIME.plus_ms(after_ms), event);
            sink.backlog(Level::Info).len()
        };
        assert_eq!(refuse(0, "cleo", "evicted"), 1);
        assert_eq!(refuse(1_000, "bob", "evicted"), 2);
        assert_eq!(refuse(2_000, "cleo", "expired"), 3);
        assert_eq!(refuse(REFUSAL_INTERVAL_MS - 1, "cleo", "evicted"), 3);
        assert_eq!(refuse(REFUSAL_INTERVAL_MS, "cleo", "evicted"), 4);
        assert_eq!(sink.counts()[&EventKind::GrantRefused], 5);
    }

    #[test]
    fn a_subscriber_gets_each_event_of_its_level_once_and_in_order() {
        let sink = EventSink::in_memory();
        sink.emit_at(EVENT_TIME, LogEvent::DaemonHealthy);
        for event in
            [LogEvent::SyncBegan, LogEvent::HookDropped, LogEvent::ChunkReceived, LogEvent::SyncBegan]
        {
            sink.emit_at(EVENT_TIME.plus_ms(10), event);
        }
        assert_eq!(
            names(sink.backlog(Level::Trace)),
            ["daemon.healthy", "sync.began", "hook.dropped", "sync.began"]
        );
        let (past, mut later) = sink.subscribe(Level::Info, Some(EVENT_TIME.plus_ms(10)));
        assert_eq!(past.iter().map(EncodedEvent::subject).collect::<Vec<_>>(), ["hook.dropped"]);
        sink.emit(LogEvent::SyncBegan);
        sink.emit(LogEvent::DaemonStopped);
        assert_eq!(later.try_next().unwrap().unwrap().subject(), "daemon.stopped");
        assert_eq!(later.try_next(), None);
    }

    #[test]
    fn the_backlog_survives_a_restart_and_a_torn_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.jsonl");
        let start = |name| {
            let sink = EventSink::open(EventBus::new(1), path.clone());
            log_write(&sink, EVENT_TIME, name);
            sink.emit(LogEvent::SyncBegan);
            sink.save();
            sink.save();
        };
        start("first");
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text + r#"{"schema":"chinwag.ev"#).unwrap();
        start("second");
        start("third");
        let events = backlog::read(&path).unwrap();
        assert_eq!(
            Vec::from_iter(events.iter().map(|event| &event.fields["key"])),
            ["first", "second", "third"]
        );
    }

    const WHOLE_LOG: PageStart = PageStart::Past { age_ms_max: u64::MAX, tail: u32::MAX, tail_age_ms: 0 };

    fn open_member(dir: &tempfile::TempDir, overlay: u8) -> EventSink {
        let sink = EventSink::open(EventBus::new(1), dir.path().join("events.jsonl"));
        let id = |n| NodeId::from_bytes([n; 32]);
        sink.set_membership(Some((OverlayId::of_root(&id(overlay)), id(9))));
        sink
    }

    fn log_write(sink: &EventSink, at: WallTime, key: &str) {
        sink.emit_at(
            at,
            LogEvent::WriteLocal {
                key: key.into(),
                field: Vec::new(),
                op: Some(LoggedOp::Set),
                unchanged: false,
            },
        );
    }

    fn keys(page: &EventPage) -> Vec<String> {
        let events = page.events.lines().map(|line| serde_json::from_str::<NodeEvent>(line).unwrap());
        events
            .map(|event| {
                event.fields.get("key").map_or(&*event.event, |key| key.as_str().unwrap()).to_owned()
            })
            .collect()
    }

    #[test]
    fn a_page_has_only_the_shared_events_and_fields_of_the_current_membership() {
        let dir = tempfile::tempdir().unwrap();
        let earlier = open_member(&dir, 1);
        log_write(&earlier, EVENT_TIME, "secret");
        earlier.save();
        let sink = open_member(&dir, 2);
        let secret = || "secret".to_owned();
        let [mut first, second] =
            [secret(), secret()].map(|key| LogLine::from(LogEvent::RecordUnsent { key }));
        first.absorb(second);
        sink.emit(first);
        sink.emit(LogLine::at(Level::Debug, LogEvent::LogTruncated { lost: secret() }));
        sink.emit(LogEvent::ConfigReloaded { log: secret() });
        sink.emit(LogEvent::RecordDamaged { key: "shown".into(), why: secret() });
        sink.save();
        for sink in [sink, open_member(&dir, 2)] {
            let page = sink.page(WHOLE_LOG);
            assert!(keys(&page) == ["record.unsent", "shown"] && !page.events.contains("secret"), "{page:?}");
        }
    }

    #[test]
    fn a_cursor_gives_each_event_once_across_pages_restarts_and_a_clock_that_is_set_back() {
        let dir = tempfile::tempdir().unwrap();
        let mut sink = open_member(&dir, 1);
        let mut cursor = sink.page(WHOLE_LOG).cursor;
        let mut written = Vec::new();
        let mut read = Vec::new();
        for round in 0..8 {
            for n in 0..100 {
                written.push(format!("{round}/{n:0>400}"));
                log_write(&sink, EVENT_TIME.plus_ms(1_000 - round), written.last().unwrap());
            }
            let page = sink.page(PageStart::After(cursor));
            assert!(page.has_more && !page.has_gap);
            read.extend(keys(&page));
            cursor = page.cursor;
            sink.save();
            sink = open_member(&dir, 1);
        }
        assert!(read.len() > 400 && read == written[..read.len()]);
    }

    #[test]
    fn a_lost_cursor_is_a_gap_and_repeats_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let sink = open_member(&dir, 1);
        log_write(&sink, EVENT_TIME, "saved");
        sink.save();
        log_write(&sink, EVENT_TIME.plus_ms(1), "lost in a crash");
        let cursor = sink.page(WHOLE_LOG).cursor;
        let sink = open_member(&dir, 1);
        log_write(&sink, EVENT_TIME.plus_ms(2), "new");
        let page = sink.page(PageStart::After(cursor));
        assert!(page.has_gap && keys(&page) == ["new"], "{page:?}");
        assert!(!sink.page(PageStart::After(page.cursor)).has_gap);

        log_write(&sink, EVENT_TIME.plus_ms(3), &"x".repeat(BACKLOG_BYTES_MAX));
        log_write(&sink, EVENT_TIME.plus_ms(4), "last");
        let page = sink.page(PageStart::After(page.cursor));
        assert!(page.has_gap && keys(&page) == ["log.truncated", "last"], "{page:?}");
    }

    #[test]
    fn a_page_starts_by_age_and_by_tail() {
        let dir = tempfile::tempdir().unwrap();
        let sink = open_member(&dir, 1);
        const HOUR_MS: u64 = 3_600_000;
        for hours in [9, 7, 5, 3, 1] {
            log_write(
                &sink,
                WallTime::from_unix_ms(clock::wall().unix_ms() - hours * HOUR_MS),
                &hours.to_string(),
            );
            sink.emit_at(EVENT_TIME, LogEvent::SyncBegan);
        }
        let past = |hours, tail, tail_hours| {
            let start =
                PageStart::Past { age_ms_max: hours * HOUR_MS, tail, tail_age_ms: tail_hours * HOUR_MS };
            keys(&sink.page(start)).concat()
        };
        assert_eq!([past(6, 9, 0), past(24, 2, 0), past(24, 1, 4), past(24, 0, 0)], ["531", "31", "531", ""]);
    }

    #[test]
    fn the_backlog_and_its_file_stay_small_and_keep_the_newest_events() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.jsonl");
        let sink = EventSink::open(EventBus::new(1), path.clone());
        for n in 0..100 {
            sink.emit(LogEvent::FileReceived { name: "x".repeat(BACKLOG_BYTES_MAX / 10), bytes: n });
            sink.save();
            assert!(
                std::fs::metadata(&path).unwrap().len()
                    <= (BACKLOG_BYTES_MAX * 9 / 8 + BACKLOG_WARNING_BYTES_MAX) as u64
            );
        }
        let numbers = |events: Vec<NodeEvent>| {
            events[1..].iter().map(|e| e.fields["bytes"].clone()).collect::<Vec<_>>()
        };
        assert_eq!(numbers(sink.backlog(Level::Info)), (91..100).collect::<Vec<_>>());
        assert_eq!(
            numbers(EventSink::open(EventBus::new(1), path).backlog(Level::Info)),
            (91..100).collect::<Vec<_>>()
        );
    }

    #[test]
    fn writes_displace_no_outage_and_leave_one_mark_also_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let sink = open_member(&dir, 1);
        outage("bob", BOB).into_iter().for_each(|event| sink.emit_at(EVENT_TIME, event));
        let key = "k".repeat(1_000);
        (0..3_000).for_each(|n| log_write(&sink, EVENT_TIME.plus_ms(n), &key));
        sink.save();
        for sink in [sink, open_member(&dir, 1)] {
            assert_eq!(sink.backlog(Level::Warn), []);
            assert_eq!(
                names(sink.backlog(Level::Info))[..4],
                ["member.down", "member.alive", "log.truncated", "write.local"]
            );
            assert!(sink.page(WHOLE_LOG).events.contains("log.truncated"));
            let (recent, _) = sink.subscribe(Level::Info, Some(EVENT_TIME.plus_ms(2_000)));
            assert_eq!(recent.len(), 1_000);
            (0..3_000)
                .for_each(|_| sink.emit(LogEvent::RecordDamaged { key: key.clone(), why: String::new() }));
            assert_eq!(sink.backlog(Level::Error)[0].event, "log.truncated");
        }
    }

    #[test]
    fn any_error_is_shared_without_its_text() {
        let dir = tempfile::tempdir().unwrap();
        let sink = open_member(&dir, 1);
        sink.emit(LogEvent::StorageFailed { entries: None, why: "/home/bob is full".to_owned() });
        let received = crate::events::shared::parse(sink.page(WHOLE_LOG).events.trim_end()).unwrap();
        assert_eq!(json!([received.event, received.fields]), json!(["storage.failed", {"private": ["why"]}]));
    }

    #[test]
    fn a_name_conflict_is_shared_with_its_members() {
        let dir = tempfile::tempdir().unwrap();
        let sink = open_member(&dir, 1);
        sink.emit(LogEvent::MemberNameConflict {
            name: "pi".to_owned(),
            first: "q7Vf".to_owned(),
            second: "8Gyt".to_owned(),
            id: BOB,
        });
        let received = crate::events::shared::parse(sink.page(WHOLE_LOG).events.trim_end()).unwrap();
        assert_eq!(json!(received.fields), json!({"name": "pi", "first": "q7Vf", "second": "8Gyt"}));
    }

    #[test]
    fn an_event_from_the_future_makes_no_later_one_recent() {
        let dir = tempfile::tempdir().unwrap();
        let sink = open_member(&dir, 1);
        log_write(&sink, clock::wall().plus_ms(7_200_000), "early");
        log_write(&sink, EVENT_TIME, "old");
        log_write(&sink, clock::wall(), "new");
        assert_eq!(
            keys(&sink.page(PageStart::Past { age_ms_max: 3_600_000, tail: u32::MAX, tail_age_ms: 0 })),
            ["new"]
        );
        assert_eq!(sink.page(WHOLE_LOG).events.matches("guessed").count(), 1);
    }

    #[test]
    fn a_warning_stays_open_across_restarts_and_only_in_its_overlay() {
        let dir = tempfile::tempdir().unwrap();
        let log = |event: LogEvent| {
            let sink = open_member(&dir, 1);
            sink.emit(event);
            sink.save();
        };
        log(LogEvent::Conflict {
            key: "user".into(),
            field: vec!["city".into()],
            shown: None,
            also: Default::default(),
            types: Vec::new(),
            r#try: String::new(),
        });
        let key = "user".parse::<chinwag_base::Key>().unwrap().field("city").unwrap();
        assert_eq!(open_member(&dir, 1).open_warnings(), [Warning::Conflict(key)]);
        assert_eq!(open_member(&dir, 2).open_warnings(), []);
        log(LogEvent::ConflictResolved { key: "user".into(), field: vec!["city".into()] });
        assert_eq!(open_member(&dir, 1).open_warnings(), []);
    }
}
