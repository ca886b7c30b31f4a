//! Streams of a daemon's changes and events.

use super::request::{connection_lost, parse};
use super::{Client, sse};
use crate::cell::Cell;
use crate::event::{self, Change, EventsQuery, NodeEvent, Ready, Reset, WatchItem, WatchQuery};
use crate::failure::{Failure, Kind};
use crate::paths;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use std::collections::VecDeque;
use std::marker::PhantomData;

/// An item that can be decoded from a server-sent event.
pub trait StreamItem: Sized {
    /// Decodes the server-sent event `name`; `None` for a name that this build does not know.
    ///
    /// # Errors
    /// If `data` doesn't match the schema of the event `name`.
    fn read(name: &str, data: &str) -> Result<Option<Self>, Failure>;
}

impl StreamItem for WatchItem {
    fn read(name: &str, data: &str) -> Result<Option<Self>, Failure> {
        Ok(Some(match name {
            event::READY => WatchItem::Ready(parse::<Ready>(data.as_bytes())?),
            event::CHANGE => WatchItem::Change(parse::<Change>(data.as_bytes())?),
            event::RESET => WatchItem::Reset(parse::<Reset>(data.as_bytes())?),
            event::CELL => WatchItem::Cell(parse::<Cell>(data.as_bytes())?),
            _ => return Ok(None),
        }))
    }
}

/// An item of the stream `GET /v1/events`.
#[derive(Debug, Clone, PartialEq)]
pub enum EventItem {
    /// The subscription is active, and every later event will be sent.
    Ready(Ready),
    /// An event of the log.
    Event(NodeEvent),
    /// Events were dropped, because the client fell behind.
    Reset(Reset),
}

impl StreamItem for EventItem {
    fn read(name: &str, data: &str) -> Result<Option<Self>, Failure> {
        Ok(Some(match name {
            event::READY => EventItem::Ready(parse::<Ready>(data.as_bytes())?),
            event::EVENT => EventItem::Event(parse::<NodeEvent>(data.as_bytes())?),
            event::RESET => EventItem::Reset(parse::<Reset>(data.as_bytes())?),
            _ => return Ok(None),
        }))
    }
}

/// A stream of server-sent events. Dropping the stream closes its connection.
#[derive(Debug)]
pub struct Stream<T> {
    body: Incoming,
    parser: sse::Parser,
    pending: VecDeque<sse::Event>,
    item: PhantomData<fn() -> T>,
}

/// A stream of changes to the watched keys.
pub type Watch = Stream<WatchItem>;
/// A stream of a daemon's log events.
pub type Events = Stream<EventItem>;

impl Client {
    /// Watches the keys that match `pattern`, or all keys if `pattern` is `None`.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn watch(&self, pattern: Option<&str>) -> Result<Watch, Failure> {
        self.watch_with_query(&WatchQuery { pattern: pattern.map(str::to_owned), ..WatchQuery::default() })
            .await
    }

    /// Like [`Client::watch`], but `query` can resume at a position, or begin with the current values.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn watch_with_query(&self, query: &WatchQuery) -> Result<Watch, Failure> {
        let path = paths::WATCH.to_owned() + &paths::query(query);
        Ok(Stream::of(self.open(&path).await?))
    }

    /// Subscribes to the daemon's events.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn events(&self) -> Result<Events, Failure> {
        self.events_with_query(EventsQuery::default()).await
    }

    /// Like [`Client::events`], but `query` can set a minimum level and request past events.
    /// Past events precede [`EventItem::Ready`].
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn events_with_query(&self, query: EventsQuery) -> Result<Events, Failure> {
        Ok(Stream::of(self.open(&(paths::EVENTS.to_owned() + &paths::query(&query))).await?))
    }
}

impl<T: StreamItem> Stream<T> {
    fn of(body: Incoming) -> Self {
        Stream { body, parser: sse::Parser::new(), pending: VecDeque::new(), item: PhantomData }
    }

    /// Returns the next item. This method is cancel-safe.
    ///
    /// # Errors
    /// `connection_lost` when the stream ends, because a running daemon never ends a stream.
    pub async fn next(&mut self) -> Result<T, Failure> {
        loop {
            while let Some(event) = self.pending.pop_front() {
                if let Some(item) = T::read(&event.name, &event.data)? {
                    return Ok(item);
                }
            }
            let frame = match self.body.frame().await {
                Some(Ok(frame)) => frame,
                Some(Err(error)) => return Err(connection_lost(&error)),
                None => return Err(connection_lost(&"it closed the stream")),
            };
            if let Some(bytes) = frame.data_ref() {
                let events = self.parser.feed(bytes).map_err(|e| {
                    Failure::new(Kind::Incompatible, "the stream does not come from a chinwag daemon")
                        .because(e.to_string())
                })?;
                self.pending.extend(events);
            }
        }
    }
}
