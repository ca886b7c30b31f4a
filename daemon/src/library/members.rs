//! The members of the overlay, and the stream of their changes.

use super::time::{from_fractional_ms, from_unix_ms};
use super::{Address, Error, ErrorKind, MemberEvent, MemberState, NodeId, Result, Tags};
use crate::events::bus::Missed;
use futures::{Stream, StreamExt as _, stream};
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

/// A member as this node sees it; see [`Node::members`](super::Node::members).
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Member {
    /// The member's id, which is its public key.
    pub id: NodeId,
    /// The member's name. If several members share it, the end of the id follows: `pi~q7Vf`.
    pub name: String,
    /// Whether the member is this node.
    pub is_self: bool,
    /// The member's state.
    pub state: MemberState,
    /// The member's tags.
    pub tags: Tags,
    /// The addresses that the member announces, the most useful from this machine first.
    pub addresses: Vec<Address>,
    /// The name of the member that relays the connection, if it is relayed.
    pub relay: Option<String>,
    /// The suspicion level: -log10 of the probability that a live member is silent for this long.
    pub phi: Option<f64>,
    /// The smoothed round-trip time, once it has been measured.
    pub round_trip: Option<Duration>,
    /// For how long the member has been down or stopped, not counting the time in which this node didn't run.
    /// `None` if it is online.
    pub offline_for: Option<Duration>,
    /// When this node has last seen an offline member.
    pub last_seen_at: Option<SystemTime>,
}

impl Member {
    pub(super) fn new(member: chinwag_api::Member) -> Self {
        Member {
            id: member.id,
            name: member.name,
            is_self: member.is_self,
            state: member.state,
            tags: member.tags,
            addresses: member.addresses,
            relay: member.relay,
            phi: member.phi,
            round_trip: member.rtt_ms.map(from_fractional_ms),
            offline_for: member.offline_ms.map(Duration::from_millis),
            last_seen_at: member.last_seen_unix_ms.map(from_unix_ms),
        }
    }
}

/// A [`Stream`] of the members' changes; see [`Node::member_events`](super::Node::member_events).
///
/// A reader that falls more than 2,048 events behind gets the error [`ErrorKind::Busy`], and the stream
/// continues with the oldest remaining event. Call [`Node::members`](super::Node::members) then. The stream
/// ends when the node stops.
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
