//! Pauses the handoff of blobs while a member needs its link for something more urgent.
//!
//! For example, bob returns behind a slow link, and lacks both keys and a file. Each answer with keys would
//! wait behind a chunk. So his node passes [`Input::PauseHandoff`](crate::Input::PauseHandoff) until the keys
//! have arrived. His own sessions then stop at their next blob, and he asks each peer that offers him records
//! to do the same ([`Message::PauseHandoff`]). That request precedes his answer to the offer, so a new
//! session sends no blob at all.
//!
//! bob repeats the request, and ada forgets it after [`REQUEST_TTL`]. So a lost message can't stop the
//! handoff for good. A leaving node never pauses, because its client waits.

use crate::context::Context;
use crate::io::PausedPeers;
use crate::message::Message;
use chinwag_base::limits::SLOW_REQUEST_MS_MAX;
use chinwag_base::{Moment, NodeId};
use std::time::Duration;

/// Interval of [`Message::PauseHandoff`].
const REPEAT_INTERVAL: Duration = Duration::from_secs(3);
/// The time after which a request that wasn't repeated is void. It restarts while a long frame is on the
/// link, because the repetition waits behind that, but for a minute at most.
const REQUEST_TTL: Duration = Duration::from_secs(10);

/// The requests to pause that this node and one connected peer have sent each other.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PauseRequests {
    /// Whether the peer has offered records since it was last in sync. Any other peer sends no blobs, so it
    /// gets no request.
    has_offered: bool,
    /// When to repeat this node's request; `None` if it has made none.
    repeat_at: Option<Moment>,
    /// When the peer has last made its request; `None` if that is withdrawn or void.
    received_at: Option<Moment>,
}

impl PauseRequests {
    pub(super) fn is_requested_by_peer(&self) -> bool {
        self.received_at.is_some()
    }

    pub(super) fn has_offered(&self) -> bool {
        self.has_offered
    }

    pub(super) fn next_deadline(&self, cx: &Context, peer: &NodeId) -> Option<Moment> {
        Moment::earliest(&[self.repeat_at, self.void_at(cx, peer)])
    }

    fn void_at(&self, cx: &Context, peer: &NodeId) -> Option<Moment> {
        let received_at = self.received_at?;
        let limit = received_at + Duration::from_millis(SLOW_REQUEST_MS_MAX);
        Some(cx.activity().deadline(peer, received_at, REQUEST_TTL).min(limit))
    }

    /// Call [`PauseRequests::update`] before the offer is answered.
    pub(super) fn on_offer(&mut self, now: Moment) {
        self.has_offered = true;
        // The last request may have been lost with a replaced connection.
        if self.repeat_at.is_some() {
            self.repeat_at = Some(now);
        }
    }

    pub(super) fn on_in_sync(&mut self) {
        self.has_offered = false;
    }

    pub(super) fn on_pause_requested(&mut self, now: Moment) {
        self.received_at = Some(now);
    }

    pub(super) fn on_resume_requested(&mut self) {
        self.received_at = None;
    }

    /// Makes, repeats or withdraws this node's request, and forgets that of the peer if it is void.
    pub(super) fn update(&mut self, cx: &mut Context, peer: NodeId, paused: &PausedPeers) {
        if self.void_at(cx, &peer).is_some_and(|at| at <= cx.now()) {
            self.received_at = None;
        }

        if self.has_offered && paused.contains(&peer) {
            if self.repeat_at.is_none_or(|at| at <= cx.now()) {
                self.repeat_at = Some(cx.now() + REPEAT_INTERVAL);
                cx.send(peer, Message::PauseHandoff);
            }
        } else if self.repeat_at.take().is_some() {
            cx.send(peer, Message::ResumeHandoff);
        }
    }
}
