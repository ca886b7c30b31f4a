//! Streams of changes and of events.

use super::{BoxFuture, Change, Error, ErrorKind, Reset, Result, WatchItem};
use crate::engine::{State, stopping};
use crate::events::bus::{EncodedEvent, Subscription};
use crate::ops::watch::{Watcher, WatcherOutput};
use chinwag_api::{NodeEvent, WatchQuery};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A watch that starts when it is awaited; see [`Node::watch`](super::Node::watch).
///
/// # Errors
/// `bad_request` if the pattern is too long.
#[must_use = "a watch doesn't start until it is awaited"]
pub struct WatchBuilder<'a> {
    state: &'a Arc<State>,
    query: WatchQuery,
}

impl<'a> WatchBuilder<'a> {
    pub(super) fn new(state: &'a Arc<State>, pattern: &str) -> Self {
        WatchBuilder {
            state,
            query: WatchQuery { pattern: Some(pattern.to_owned()), ..WatchQuery::default() },
        }
    }

    /// Begins with a [`WatchItem::Cell`] for each matching key, and then [`WatchItem::Ready`].
    /// No change is missed, but one that happens meanwhile may repeat what a cell already shows.
    pub fn current(mut self) -> Self {
        self.query.current = true;
        self
    }
}

impl<'a> IntoFuture for WatchBuilder<'a> {
    type Output = Result<Watch>;
    type IntoFuture = BoxFuture<'a, Watch>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let is_current = self.query.current;
            let mut watcher = Watcher::open(self.state, self.query, None).await?;
            if !is_current {
                // The first item is `Ready`, which the return from this call already implies.
                watcher.next().await?;
            }
            Ok(Watch { watcher })
        })
    }
}

/// The changes to the keys that match a pattern, as they become visible on this node.
///
/// A watch that falls more than 4,096 changes behind returns [`WatchItem::Reset`], then the current cells,
/// then [`WatchItem::Ready`]. It never slows the node down.
pub struct Watch {
    watcher: Watcher,
}

impl Watch {
    /// Waits for the next item. Cancel safe, so it can be a branch of `tokio::select!`.
    ///
    /// # Errors
    /// `leaving` after the node has stopped, `not_member` after it was evicted.
    pub async fn next(&mut self) -> Result<WatchItem> {
        loop {
            return Ok(match self.watcher.next().await? {
                WatcherOutput::Ready(ready) => WatchItem::Ready(ready),
                WatcherOutput::Change { event, is_resumable } => {
                    let change: Change = decode(&event)?;
                    WatchItem::Change(Change { position: change.position.filter(|_| is_resumable), ..change })
                }
                WatcherOutput::Reset(message) => WatchItem::Reset(Reset { message }),
                WatcherOutput::Cell(cell, _) => WatchItem::Cell(cell),
                WatcherOutput::Idle => continue,
            });
        }
    }
}

/// An event of the node's log. The book's page "Monitoring" lists all names and fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The event's stable name, such as `member.down`.
    pub name: String,
    /// The event's fields as text, such as the member's `name`.
    pub fields: BTreeMap<String, String>,
}

/// The node's events from the level `info` up; see [`Node::events`](super::Node::events).
#[derive(Debug)]
pub struct Events {
    events: Subscription,
}

impl Events {
    pub(super) fn new(events: Subscription) -> Self {
        Events { events }
    }

    /// Waits for the next event. Cancel safe.
    ///
    /// # Errors
    /// `busy` if the caller was too slow and has missed events; the next call continues.
    /// `leaving` after the node has stopped.
    pub async fn next(&mut self) -> Result<Event> {
        let event = self.events.next().await.ok_or_else(stopping)?;
        let event: NodeEvent =
            decode(&event.map_err(|missed| Error::new(ErrorKind::Busy, missed.to_string()))?)?;
        let text = |value: serde_json::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let fields = event.fields.into_iter().map(|(name, value)| (name, text(value))).collect();
        Ok(Event { name: event.event, fields })
    }
}

fn decode<T: DeserializeOwned>(event: &EncodedEvent) -> Result<T> {
    serde_json::from_str(event.json())
        .map_err(|why| Error::new(ErrorKind::Internal, "cannot decode an event").because(why.to_string()))
}
