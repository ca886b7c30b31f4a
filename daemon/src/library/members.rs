//! The members of the overlay, and the stream of their changes.

use super::{Error, ErrorKind, MemberEvent, Result};
use crate::events::bus::Missed;
use futures::{Stream, StreamExt as _, stream};
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

/// A [`Stream`] of the members' changes; see [`Node::member_events`](super::Node::member_events).
///
/// A reader that falls more than 2,048 events behind gets the error `busy`, and the stream continues with the
/// oldest remaining event. Call [`Node::members`](super::Node::members) then. The stream ends when the node
/// stops.
pub struct MemberEvents {
    events: Pin<Box<dyn Stream<Item = Result<MemberEvent>> + Send + Sync>>,
}

impl MemberEvents {
    pub(super) fn new(receiver: Receiver<MemberEvent>) -> Self {
        let events = stream::unfold(receiver, |mut receiver| async move {
            let event = match receiver.recv().await {
                Ok(event) => Ok(event),
                Err(RecvError::Lagged(count)) => Err(Error::new(ErrorKind::Busy, Missed(count).to_string())),
                Err(RecvError::Closed) => return None,
            };
            Some((event, receiver))
        });
        // Without `fuse`, a call after the end would panic.
        MemberEvents { events: Box::pin(events.fuse()) }
    }

    /// Waits for the next event; `None` after the node has stopped.
    /// Cancel safe, so it can be a branch of `tokio::select!`.
    pub async fn next(&mut self) -> Option<Result<MemberEvent>> {
        self.events.next().await
    }
}

impl Stream for MemberEvents {
    type Item = Result<MemberEvent>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.events.as_mut().poll_next(context)
    }
}

impl fmt::Debug for MemberEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberEvents").finish_non_exhaustive()
    }
}
