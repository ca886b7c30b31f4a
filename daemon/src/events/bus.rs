//! Fan-out of key changes and log events to clients. Each item is stored once.
//!
//! A [`Ring`] holds the latest items, bounded in number and in bytes. A [`Subscription`] is an offset into
//! it, so a client that doesn't read costs no memory. If the ring overtakes a subscription, the subscription
//! returns the number of missed items.
//!
//! An item is normally stored as a server-sent event, so that all HTTP clients share one encoding. A change
//! keeps its type instead if it has no subscriber, or while the library watches ([`TypedChanges`]). An HTTP
//! client then encodes the changes that it reads.
//!
//! Each change has a *position*: the id of this run of the daemon, and a counter. A client that reconnects
//! with a position resumes after that position if the ring still has the later changes,
//! and otherwise starts over.

use crate::events::members::MemberChannel;
use bytes::Bytes;
use chinwag_api::event::{CHANGE, EVENT, EventKind, EventRule, Level, Position};
use chinwag_api::schema::{Schema, to_printable_json};
use chinwag_api::{Change, Failure, Kind, NodeEvent, from_json};
use chinwag_base::limits::{
    EVENTS_KEPT_BYTES_MAX, EVENTS_KEPT_MAX, HOOK_QUEUE_MAX, WATCH_KEPT_BYTES_MAX, WATCH_KEPT_MAX,
};
use chinwag_os::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::watch;

/// Encodes a server-sent event with this name, data and id.
pub(crate) fn encode<T: Schema>(name: &str, data: &T, id: Option<&Position>) -> String {
    let id = id.map_or_else(String::new, |id| format!("id: {}\n", id.0));
    // The data must be one line, also for Python's clients, which end a line at U+0085, U+2028 and U+2029.
    format!("event: {name}\ndata: {}\n{id}\n", to_printable_json(data))
}

/// A change or an event, encoded as a server-sent event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EncodedEvent {
    subject: Arc<str>,
    frame: Bytes,
}

impl EncodedEvent {
    fn new(subject: &str, frame: &str) -> Self {
        // The string's spare capacity would stay in memory, and no limit counts it.
        EncodedEvent { subject: subject.into(), frame: Bytes::copy_from_slice(frame.as_bytes()) }
    }

    /// The key of a change, or the name of an event.
    pub(crate) fn subject(&self) -> &str {
        &self.subject
    }

    /// The JSON object: a [`Change`] or a [`NodeEvent`].
    pub(crate) fn json(&self) -> &str {
        let text = std::str::from_utf8(&self.frame).unwrap_or_default();
        text.lines().find_map(|line| line.strip_prefix("data: ")).unwrap_or_default()
    }

    /// The complete server-sent event. It shares the ring's memory.
    pub(crate) fn frame(&self) -> Bytes {
        self.frame.clone()
    }

    /// The server-sent event of a change, without its watch position.
    pub(crate) fn frame_without_position(&self) -> Bytes {
        match from_json::<Change>(self.json().as_bytes()) {
            Ok(change) => encode(CHANGE, &Change { position: None, ..change }, None).into(),
            Err(_) => self.frame(),
        }
    }

    pub(crate) fn from_event(event: &NodeEvent) -> Self {
        EncodedEvent::new(&event.event, &encode(EVENT, event, None))
    }

    fn from_change(change: &Change) -> Self {
        EncodedEvent::new(&change.key, &encode(CHANGE, change, change.position.as_ref()))
    }
}

/// A change or an event, in the form in which its ring stores it.
#[derive(Debug, Clone)]
pub(crate) enum BufferedEvent {
    Encoded(EncodedEvent),
    /// A change that has kept its type, with the parts of its position.
    Unencoded {
        change: Arc<Change>,
        run_id: u64,
        count: u64,
    },
}

impl BufferedEvent {
    /// The key of a change, or the name of an event.
    pub(crate) fn subject(&self) -> &str {
        match self {
            BufferedEvent::Encoded(item) => item.subject(),
            BufferedEvent::Unencoded { change, .. } => &change.key,
        }
    }

    pub(crate) fn into_encoded(self) -> EncodedEvent {
        match self {
            BufferedEvent::Encoded(item) => item,
            BufferedEvent::Unencoded { change, run_id, count } => EncodedEvent::from_change(&Change {
                position: Some(position(run_id, count)),
                ..Arc::unwrap_or_clone(change)
            }),
        }
    }

    /// The item's approximate memory use in bytes.
    fn bytes(&self) -> usize {
        match self {
            BufferedEvent::Encoded(item) => size_of::<EncodedEvent>() + item.subject.len() + item.frame.len(),
            BufferedEvent::Unencoded { change, .. } => {
                let names = change.field.iter().chain([&change.key]).map(String::len);
                let values = change.was.iter().chain(change.what.value()).map(|value| value.as_bytes().len());
                size_of::<Change>() + names.chain(values).map(|len| size_of::<String>() + len).sum::<usize>()
            }
        }
    }
}

/// A guard that makes the bus store each new change with its type, until it is dropped.
#[derive(Debug)]
pub(crate) struct TypedChanges {
    _reader: Weak<()>,
}

impl TypedChanges {
    /// Returns the change in `item`, without its position.
    /// `item` must come from a call of [`EventBus::changes`] after the creation of this guard.
    pub(crate) fn read(&self, item: BufferedEvent) -> Change {
        match item {
            BufferedEvent::Unencoded { change, .. } => Arc::unwrap_or_clone(change),
            BufferedEvent::Encoded(_) => unreachable!("the bus encodes no change while this guard exists"),
        }
    }
}

/// A bounded buffer of the latest changes or events. Clones share it.
#[derive(Debug, Clone)]
struct Ring {
    buffer: Arc<Mutex<Buffer>>,
    wakeup: watch::Sender<()>,
}

#[derive(Debug)]
struct Buffer {
    /// The number of items ever pushed, which is the offset of the next one.
    count: u64,
    /// The items before this offset belong to an earlier membership.
    discarded_to: u64,
    items: VecDeque<BufferedEvent>,
    bytes: usize,
    items_max: usize,
    bytes_max: usize,
}

/// A stream of changes or events. A slow subscriber misses items, and never delays the daemon.
#[derive(Debug)]
pub(crate) struct Subscription {
    buffer: Arc<Mutex<Buffer>>,
    wakeup: watch::Receiver<()>,
    next: u64,
}

/// The number of items that were dropped before the subscriber read them.
/// Reading continues at the oldest remaining item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this client reads too slowly, and has missed {0} events")]
pub(crate) struct Missed(pub(crate) u64);

/// The reason why a watch starts over after [`EventBus::discard_changes`].
pub(crate) const MEMBERSHIP_ENDED: &str = "this daemon's membership has ended, and its keys are replaced";

impl Ring {
    fn new(items_max: usize, bytes_max: usize) -> Self {
        let buffer =
            Buffer { count: 0, discarded_to: 0, items: VecDeque::new(), bytes: 0, items_max, bytes_max };
        Ring { buffer: Arc::new(Mutex::new(buffer)), wakeup: watch::Sender::new(()) }
    }

    /// Appends an item, which `item_at` builds from the number of items ever pushed, including this one.
    fn push(&self, item_at: impl FnOnce(u64) -> BufferedEvent) {
        let mut buffer = lock(&self.buffer);
        buffer.count += 1;
        let item = item_at(buffer.count);
        buffer.bytes += item.bytes();
        buffer.items.push_back(item);
        while buffer.items.len() > buffer.items_max || buffer.bytes > buffer.bytes_max {
            let Some(oldest) = buffer.items.pop_front() else { break };
            buffer.bytes -= oldest.bytes();
        }
        drop(buffer);
        // Unlike `send_replace`, this does no work without subscribers.
        let _unsubscribed = self.wakeup.send(());
    }

    fn subscribe_at(&self, offset: u64) -> Subscription {
        Subscription { buffer: self.buffer.clone(), wakeup: self.wakeup.subscribe(), next: offset }
    }

    fn subscribe(&self) -> Subscription {
        // Subscribe before reading the count: a ring without subscribers drops its items.
        let mut subscription = self.subscribe_at(0);
        subscription.next = lock(&self.buffer).count;
        subscription
    }

    fn has_subscribers(&self) -> bool {
        self.wakeup.receiver_count() > 0
    }
}

impl Buffer {
    fn clear(&mut self) {
        self.items = VecDeque::new();
        self.bytes = 0;
    }

    fn oldest_offset(&self) -> u64 {
        self.count - self.items.len() as u64
    }
}

impl Subscription {
    /// Waits for the next item; `None` after the daemon has stopped. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Result<EncodedEvent, Missed>> {
        Some(self.next_buffered().await?.map(BufferedEvent::into_encoded))
    }

    /// Returns the next item without waiting.
    pub(crate) fn try_next(&mut self) -> Option<Result<EncodedEvent, Missed>> {
        Some(self.try_next_buffered()?.map(BufferedEvent::into_encoded))
    }

    /// Like [`Subscription::next`], but encodes nothing.
    pub(crate) async fn next_buffered(&mut self) -> Option<Result<BufferedEvent, Missed>> {
        loop {
            self.wakeup.mark_unchanged();
            if let Some(next) = self.try_next_buffered() {
                return Some(next);
            }
            if self.wakeup.changed().await.is_err() {
                return self.try_next_buffered();
            }
        }
    }

    /// Like [`Subscription::try_next`], but encodes nothing.
    pub(crate) fn try_next_buffered(&mut self) -> Option<Result<BufferedEvent, Missed>> {
        let buffer = lock(&self.buffer);
        let oldest = buffer.oldest_offset();
        if self.next < oldest {
            let missed = Missed(oldest - self.next);
            self.next = oldest;
            return Some(Err(missed));
        }
        let item = buffer.items.get(usize::try_from(self.next - oldest).ok()?)?.clone();
        self.next += 1;
        Some(Ok(item))
    }

    /// Whether [`EventBus::discard_changes`] has dropped any of the items that were just `missed`.
    pub(crate) fn was_discarded(&self, missed: Missed) -> bool {
        self.next - missed.0 < lock(&self.buffer).discarded_to
    }

    /// The offset of the next item.
    pub(crate) fn offset(&self) -> u64 {
        self.next
    }
}

/// The rings of changes and events. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct EventBus {
    run_id: u64,
    changes: Ring,
    /// Has one weak reference for each [`TypedChanges`].
    typed_readers: Arc<()>,
    /// One ring for each minimum level, so that debug events don't make a subscriber of warnings miss any.
    events: [Ring; Level::ALL.len()],
    /// The events that run `--on-member`, of all levels.
    member_events: Ring,
    member_channel: MemberChannel,
}

/// The subscription of a resumed watch, or the reason why it must start over.
pub(crate) type Resumption = Result<Subscription, String>;

impl EventBus {
    /// Creates an empty bus. `run_id` must differ at each start of the daemon, so that positions of an
    /// earlier run are detected.
    pub(crate) fn new(run_id: u64) -> Self {
        EventBus {
            run_id,
            changes: Ring::new(WATCH_KEPT_MAX, WATCH_KEPT_BYTES_MAX),
            typed_readers: Arc::new(()),
            events: Level::ALL.map(|_| Ring::new(EVENTS_KEPT_MAX, EVENTS_KEPT_BYTES_MAX)),
            member_events: Ring::new(HOOK_QUEUE_MAX, EVENTS_KEPT_BYTES_MAX),
            member_channel: MemberChannel::default(),
        }
    }

    /// Publishes an event to the current subscribers of its level.
    /// Only [`EventSink`](super::EventSink) calls it.
    pub(crate) fn publish(&self, level: Level, event: &EncodedEvent) {
        let runs_hook =
            EventKind::from_name(event.subject()).is_some_and(|kind| kind.has(EventRule::RunsHook));
        for ring in self.events[..=level as usize].iter().chain(runs_hook.then_some(&self.member_events)) {
            if ring.has_subscribers() {
                ring.push(|_| BufferedEvent::Encoded(event.clone()));
            } else {
                lock(&ring.buffer).clear();
            }
        }
    }

    /// Assigns each change its watch position, and publishes it.
    pub(crate) fn publish_changes(&self, changes: impl IntoIterator<Item = Change>) {
        for mut change in changes {
            self.changes.push(|count| {
                // This runs under the ring's lock, which a new subscription takes too. So it sees the guard
                // of each typed reader that will get the change.
                let has_typed_readers = Arc::weak_count(&self.typed_readers) > 0;
                if self.changes.has_subscribers() && !has_typed_readers {
                    change.position = Some(self.position(count));
                    BufferedEvent::Encoded(EncodedEvent::from_change(&change))
                } else {
                    BufferedEvent::Unencoded { change: Arc::new(change), run_id: self.run_id, count }
                }
            });
        }
    }

    /// Drops the kept changes, and makes each watch and each earlier position start over.
    pub(crate) fn discard_changes(&self) {
        let mut buffer = lock(&self.changes.buffer);
        // The extra offset makes even a client that has read all changes miss one.
        buffer.count += 1;
        buffer.discarded_to = buffer.count;
        buffer.clear();
        drop(buffer);
        let _unsubscribed = self.changes.wakeup.send(());
    }

    pub(crate) fn has_event_subscribers(&self, level: Level) -> bool {
        self.events[..=level as usize].iter().any(Ring::has_subscribers)
    }

    /// Subscribes to future events from `level` up.
    pub(crate) fn events(&self, level: Level) -> Subscription {
        self.events[level as usize].subscribe()
    }

    pub(crate) fn member_events(&self) -> Subscription {
        self.member_events.subscribe()
    }

    /// The typed events about members, for the library.
    pub(crate) fn member_channel(&self) -> &MemberChannel {
        &self.member_channel
    }

    pub(crate) fn changes(&self) -> Subscription {
        self.changes.subscribe()
    }

    /// The number of changes that were ever published, which is the offset of the next one.
    pub(crate) fn change_count(&self) -> u64 {
        lock(&self.changes.buffer).count
    }

    pub(crate) fn keep_changes_typed(&self) -> TypedChanges {
        TypedChanges { _reader: Arc::downgrade(&self.typed_readers) }
    }

    /// Subscribes to the changes after `position`.
    ///
    /// # Errors
    /// `bad_request` if the position is malformed.
    pub(crate) fn changes_after(&self, position: &Position) -> Result<Resumption, Failure> {
        let bad = || Failure::new(Kind::BadRequest, "that is not a valid watch position");
        let (run_id, count) = position.0.split_once('.').ok_or_else(bad)?;
        let is_plain = |text: &str| !text.starts_with('+');
        let run_id = Some(run_id)
            .filter(|l| l.len() == 16 && is_plain(l))
            .and_then(|l| u64::from_str_radix(l, 16).ok());
        let count = Some(count).filter(|count| is_plain(count)).and_then(|count| count.parse::<u64>().ok());
        let (run_id, count) = run_id.zip(count).ok_or_else(bad)?;
        let buffer = lock(&self.changes.buffer);
        let now = buffer.count;
        let oldest = buffer.oldest_offset();
        let discarded_to = buffer.discarded_to;
        drop(buffer);
        Ok(if run_id != self.run_id || count > now {
            Err("the daemon has restarted, or the position is from another daemon".into())
        } else if count < discarded_to {
            Err(MEMBERSHIP_ENDED.into())
        } else if count < oldest {
            Err(format!("there have been {} changes since, and only {} are kept", now - count, now - oldest))
        } else {
            Ok(self.changes.subscribe_at(count))
        })
    }

    /// The watch position, from which a client can resume, after `count` changes.
    pub(crate) fn position(&self, count: u64) -> Position {
        position(self.run_id, count)
    }
}

fn position(run_id: u64, count: u64) -> Position {
    Position(format!("{run_id:016x}.{count}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::AppliedOp;

    fn event() -> NodeEvent {
        let fields = serde_json::Map::new();
        NodeEvent { at_unix_ms: 1, level: Level::Info, event: "write.applied".into(), fields }
    }

    fn publish_set(bus: &EventBus, value: &str) {
        let change = Change {
            at_unix_ms: 1,
            key: "k".into(),
            field: Vec::new(),
            what: AppliedOp::Set { value: value.into() },
            origin: "alpha".into(),
            transferred_from: None,
            age_ms: 0,
            was: Vec::new(),
            concurrent: false,
            other_kinds: Vec::new(),
            position: None,
        };
        bus.publish_changes(Some(change));
        bus.publish(Level::Info, &EncodedEvent::from_event(&event()));
        // An event without a change has no position.
        bus.publish(Level::Info, &EncodedEvent::from_event(&event()));
    }

    /// Drains a subscription: the values, and the numbers of missed changes.
    fn read(subscription: &mut Subscription) -> Vec<String> {
        let item = std::iter::from_fn(|| subscription.try_next());
        let text = |item: Result<EncodedEvent, Missed>| match item {
            Ok(item) => match serde_json::from_str::<Change>(item.json()).unwrap().what {
                AppliedOp::Set { value } => value.as_text().unwrap().to_owned(),
                other => panic!("{other:?}"),
            },
            Err(Missed(count)) => format!("missed {count}"),
        };
        item.map(text).collect()
    }

    fn values_after(bus: &EventBus, position: &Position) -> Result<Vec<String>, String> {
        bus.changes_after(position).unwrap().map(|mut subscription| read(&mut subscription))
    }

    #[test]
    fn a_resumed_watch_gets_each_later_change_once() {
        let bus = EventBus::new(0xabc);
        let mut start = bus.changes();
        let position = bus.position(start.offset());
        assert_eq!(position.0, "0000000000000abc.0");
        ["a", "b", "c"].iter().for_each(|value| publish_set(&bus, value));
        assert_eq!(values_after(&bus, &position), Ok(vec!["a".into(), "b".into(), "c".into()]));
        let first = start.try_next().unwrap().unwrap();
        let change: Change = serde_json::from_str(first.json()).unwrap();
        assert_eq!(values_after(&bus, &change.position.unwrap()), Ok(vec!["b".into(), "c".into()]));
        assert!(first.frame().ends_with(b"\nid: 0000000000000abc.1\n\n"));
        let bare = String::from_utf8(first.frame_without_position().to_vec()).unwrap();
        assert!(bare.contains(r#""value":"a""#) && !bare.contains("abc.1"), "{bare}");
        let last = bus.position(3);
        let mut here = bus.changes_after(&last).unwrap().unwrap();
        assert_eq!(read(&mut here), [""; 0]);
        publish_set(&bus, "d");
        assert_eq!(read(&mut here), ["d"]);
    }

    #[test]
    fn changes_keep_their_type_only_while_the_library_watches() {
        let bus = EventBus::new(7);
        let mut client = bus.changes();
        let typed = bus.keep_changes_typed();
        let mut library = bus.changes();

        publish_set(&bus, "a");
        let change = typed.read(library.try_next_buffered().unwrap().unwrap());
        assert_eq!(change.what, AppliedOp::Set { value: "a".into() });
        let expected = Change { position: Some(bus.position(1)), ..change };
        assert_eq!(client.try_next(), Some(Ok(EncodedEvent::from_change(&expected))));

        drop(typed);
        publish_set(&bus, "b");
        assert!(matches!(client.try_next_buffered(), Some(Ok(BufferedEvent::Encoded(_)))));
    }

    #[test]
    fn a_slow_subscriber_gets_the_number_of_missed_changes() {
        let bus = EventBus::new(7);
        let mut slow = bus.changes();
        let start = bus.position(0);
        for n in 0..WATCH_KEPT_MAX {
            publish_set(&bus, &n.to_string());
        }
        assert_eq!(values_after(&bus, &start).unwrap().len(), WATCH_KEPT_MAX);
        publish_set(&bus, "one more");
        let why = values_after(&bus, &start).unwrap_err();
        assert_eq!(
            why,
            format!(
                "there have been {} changes since, and only {WATCH_KEPT_MAX} are kept",
                WATCH_KEPT_MAX + 1
            )
        );
        assert_eq!(read(&mut slow)[..2], ["missed 1", "1"]);
    }

    #[test]
    #[ignore = "slow"]
    fn stalled_subscribers_share_one_bounded_ring() {
        let bus = EventBus::new(7);
        let mut watchers = Vec::new();
        let large = "v".repeat(64 * 1024);
        for _ in 0..1_000 {
            watchers.push((bus.changes(), bus.events(Level::Trace)));
            publish_set(&bus, &large);
        }
        let (count, bytes) = {
            let buffer = lock(&bus.changes.buffer);
            (buffer.items.len(), buffer.items.iter().map(BufferedEvent::bytes).sum::<usize>())
        };
        assert!(bytes <= WATCH_KEPT_BYTES_MAX && count > 200, "{count} changes of {bytes} bytes");
        let first = |at: usize| {
            let offset = watchers[at].0.offset();
            bus.changes.subscribe_at(offset).try_next().unwrap().map(|item| item.frame().as_ptr())
        };
        assert!(first(0).is_err(), "the slowest has missed some");
        assert_eq!(first(999), first(999), "and the others are given the same memory, not copies");
    }

    #[tokio::test]
    async fn events_are_buffered_only_while_they_have_a_subscriber() {
        let bus = EventBus::new(7);
        publish_set(&bus, "a");
        let mut events = bus.events(Level::Trace);
        publish_set(&bus, "b");
        assert_eq!(events.next().await.unwrap().unwrap().subject(), "write.applied");
        assert_eq!(
            serde_json::from_str::<NodeEvent>(events.next().await.unwrap().unwrap().json()).unwrap(),
            event()
        );
        assert_eq!(events.try_next(), None);
        let waiting = tokio::spawn(async move { (events.next().await.is_some(), events.next().await) });
        tokio::task::yield_now().await;
        bus.publish(Level::Info, &EncodedEvent::from_event(&event()));
        drop(bus);
        assert_eq!(waiting.await.unwrap(), (true, None), "and end with the daemon");
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_of_a_membership_wakes_subscribers_and_is_not_taken_for_slow_reading() {
        let bus = EventBus::new(7);
        let mut changes = bus.changes();
        let waiting = tokio::spawn(async move { (changes.next().await, changes) });
        tokio::task::yield_now().await;
        bus.discard_changes();
        let woken = tokio::time::timeout(std::time::Duration::from_secs(1), waiting).await;
        let (next, mut changes) = woken.unwrap().unwrap();
        assert!(changes.was_discarded(next.unwrap().unwrap_err()));
        assert_eq!(values_after(&bus, &bus.position(0)).unwrap_err(), MEMBERSHIP_ENDED);

        for _ in 0..=WATCH_KEPT_MAX {
            publish_set(&bus, "v");
        }
        let missed = changes.try_next().unwrap().unwrap_err();
        assert!(!changes.was_discarded(missed));
    }

    #[test]
    fn a_watch_position_from_another_run_restarts_the_watch_and_a_malformed_one_is_refused() {
        let bus = EventBus::new(7);
        publish_set(&bus, "a");
        for foreign in ["0000000000000008.1", "0000000000000007.2", "0000000000000007.18446744073709551615"] {
            assert!(
                values_after(&bus, &Position(foreign.into())).unwrap_err().contains("has restarted"),
                "{foreign}"
            );
        }
        for bad in [
            "",
            ".",
            "7.1",
            "0000000000000007",
            "0000000000000007.",
            "0000000000000007.-1",
            "+000000000000007.1",
        ] {
            assert_eq!(bus.changes_after(&Position(bad.into())).unwrap_err().kind, Kind::BadRequest, "{bad}");
        }
    }
}
