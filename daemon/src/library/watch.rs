//! The stream of the changes of keys.
//!
//! [`Watch`] implements [`Stream`]. It also has a method `next` of its own, which does the same as that of
//! `StreamExt`, so that a loop such as `while let Some(item) = watch.next().await` needs no further crate.

#[allow(unused_imports, reason = "the docs link to it")]
use super::ErrorKind;
use super::{BoxFuture, Cell, Change, Result};
use crate::engine::State;
use crate::events::bus::TypedChanges;
use crate::ops::keys::watch::{Watcher, WatcherOutput};
use chinwag_api::WatchQuery;
use chinwag_os::task::spawn_detached;
use futures::Stream;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

/// A watch that starts when it is awaited; see [`Node::watch`](super::Node::watch).
///
/// # Errors
/// [`ErrorKind::BadRequest`] if the pattern is too long.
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
            // The guard must exist before the watcher subscribes.
            let typed = self.state.bus().keep_changes_typed();
            let mut watcher = Watcher::open(self.state, self.query, None).await?;
            if !is_current {
                // The first item is `Ready`, which the return from this call already implies.
                watcher.next().await?;
            }
            let (sender, items) = mpsc::channel(1);
            spawn_detached(forward(watcher, typed, sender));
            Ok(Watch { items })
        })
    }
}

/// A [`Stream`] of the changes to the keys that match a pattern, as they become visible on this node.
///
/// A watch that falls more than 4,096 changes behind returns [`WatchItem::Reset`], then the current values,
/// then [`WatchItem::Ready`]. It never slows the node down.
///
/// The stream ends after its first error, such as [`ErrorKind::Leaving`] when the node stops, or
/// [`ErrorKind::NotMember`] when it is evicted.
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

/// An item of a [`Watch`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchItem {
    /// A key has changed.
    Change(Change),
    /// The current content of a key, after [`WatchBuilder::current`] or after `Reset`.
    Cell(Cell),
    /// All current contents have been returned, and only changes follow.
    Ready,
    /// The watch has missed changes, so the program must discard what it knows of the keys.
    /// Their current contents follow, and then `Ready`.
    Reset,
}

/// Sends the watcher's items to a [`Watch`], until the first error or until the `Watch` is dropped.
///
/// This is a task of its own, because a program may stop polling a stream at any moment. A read that was left
/// half done would keep the daemon's state alive, and could hold the lock that `Node::stop` waits for.
async fn forward(mut watcher: Watcher, typed: TypedChanges, sender: mpsc::Sender<Result<WatchItem>>) {
    while let Ok(slot) = sender.reserve().await {
        let item = tokio::select! {
            item = next_item(&mut watcher, &typed) => item,
            () = sender.closed() => return,
        };
        let is_last = item.is_err();
        slot.send(item);
        if is_last {
            return;
        }
    }
}

async fn next_item(watcher: &mut Watcher, typed: &TypedChanges) -> Result<WatchItem> {
    loop {
        match watcher.next().await? {
            WatcherOutput::Ready(_) => return Ok(WatchItem::Ready),
            WatcherOutput::Change { event, .. } => {
                return Ok(WatchItem::Change(Change::new(typed.read(event))));
            }
            WatcherOutput::Reset(_) => return Ok(WatchItem::Reset),
            WatcherOutput::Cell(cell, _) => return Ok(WatchItem::Cell(Cell::new(cell))),
            // Only an HTTP client needs a keep-alive.
            WatcherOutput::Idle => {}
        }
    }
}
