//! The library's two streams: [`Watch`] has the changes of keys, and [`Events`] the node's log.
//!
//! Both implement [`Stream`]. Each also has a method `next` of its own, which does the same as that of
//! `StreamExt`, so that a loop such as `while let Some(item) = watch.next().await` needs no further crate.

use super::{BoxFuture, Change, Error, ErrorKind, Reset, Result, WatchItem};
use crate::engine::State;
use crate::events::bus::{EncodedEvent, Subscription};
use crate::ops::watch::{Watcher, WatcherOutput};
use chinwag_api::{NodeEvent, WatchQuery};
use futures::{Stream, StreamExt as _, stream};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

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
    /// No change is missed, but one that happens meanwhile may repeat a current value.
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
            let (sender, items) = mpsc::channel(1);
            tokio::spawn(forward(watcher, sender));
            Ok(Watch { items })
        })
    }
}

/// A [`Stream`] of the changes to the keys that match a pattern, as they become visible on this node.
///
/// A watch that falls more than 4,096 changes behind returns [`WatchItem::Reset`], then the current values,
/// then [`WatchItem::Ready`]. It never slows the node down.
///
/// The stream ends after its first error, such as `leaving` when the node stops, or `not_member` when it is
/// evicted.
#[derive(Debug)]
pub struct Watch {
    items: mpsc::Receiver<Result<WatchItem>>,
}

impl Watch {
    /// Waits for the next item; `None` after an error has ended the watch.
    /// Cancel safe, so it can be a branch of `tokio::select!`.
    pub async fn next(&mut self) -> Option<Result<WatchItem>> {
        self.items.recv().await
    }
}

impl Stream for Watch {
    type Item = Result<WatchItem>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.items.poll_recv(context)
    }
}

/// Sends the watcher's items to a [`Watch`], until the first error or until the `Watch` is dropped.
///
/// This is a task of its own, because a program may stop polling a stream at any moment. A read that was left
/// half done would keep the daemon's state alive, and could hold the lock that `Node::stop` waits for.
async fn forward(mut watcher: Watcher, sender: mpsc::Sender<Result<WatchItem>>) {
    while let Ok(slot) = sender.reserve().await {
        let item = tokio::select! {
            item = next_item(&mut watcher) => item,
            () = sender.closed() => return,
        };
        let is_last = item.is_err();
        slot.send(item);
        if is_last {
            return;
        }
    }
}

async fn next_item(watcher: &mut Watcher) -> Result<WatchItem> {
    loop {
        match watcher.next().await? {
            WatcherOutput::Ready(ready) => return Ok(WatchItem::Ready(ready)),
            WatcherOutput::Change { event, is_resumable } => {
                let mut change: Change = decode(&event)?;
                if !is_resumable {
                    change.position = None;
                }
                return Ok(WatchItem::Change(change));
            }
            WatcherOutput::Reset(message) => return Ok(WatchItem::Reset(Reset { message })),
            WatcherOutput::Cell(cell, _) => return Ok(WatchItem::Cell(cell)),
            // Only an HTTP client needs a keep-alive.
            WatcherOutput::Idle => {}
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

/// A [`Stream`] of the node's events from the level `info` up; see [`Node::events`](super::Node::events).
///
/// A reader that was too slow and has missed events gets the error `busy`, and the stream continues.
/// It ends when the node stops.
pub struct Events {
    events: Pin<Box<dyn Stream<Item = Result<Event>> + Send + Sync>>,
}

impl Events {
    pub(super) fn new(subscription: Subscription) -> Self {
        let events = stream::unfold(subscription, |mut subscription| async move {
            let event = match subscription.next().await? {
                Ok(encoded) => to_event(&encoded),
                Err(missed) => Err(Error::new(ErrorKind::Busy, missed.to_string())),
            };
            Some((event, subscription))
        });
        // Without `fuse`, a call after the end would panic.
        Events { events: Box::pin(events.fuse()) }
    }

    /// Waits for the next event; `None` after the node has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<Event>> {
        self.events.next().await
    }
}

impl Stream for Events {
    type Item = Result<Event>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.events.as_mut().poll_next(context)
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}

fn to_event(encoded: &EncodedEvent) -> Result<Event> {
    let event: NodeEvent = decode(encoded)?;
    let mut fields = BTreeMap::new();
    for (name, value) in event.fields {
        let text = match value {
            serde_json::Value::String(text) => text,
            other => other.to_string(),
        };
        fields.insert(name, text);
    }
    Ok(Event { name: event.event, fields })
}

fn decode<T: DeserializeOwned>(event: &EncodedEvent) -> Result<T> {
    serde_json::from_str(event.json())
        .map_err(|why| Error::new(ErrorKind::Internal, "cannot decode an event").because(why.to_string()))
}
