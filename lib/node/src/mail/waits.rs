//! The clients that wait until a write is on each other member's disk, or left for it.

use super::context::Context;
use chinwag_base::limits::{WAIT_DEFAULT_MS, WAITS_MAX};
use chinwag_base::{Moment, NodeId, RequestId};
use chinwag_crdt::Clock;
use std::time::Duration;

/// The time for which a shutdown waits.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Waits(Vec<Wait>);

#[derive(Debug)]
pub(super) struct Wait {
    /// `None` for the shutdown, which also waits for the notes and the chunks.
    pub(super) request: Option<RequestId>,
    pub(super) writes: Clock,
    pub(super) until: Moment,
    /// Whether the wait ends as soon as nothing is on its way any more.
    pub(super) ends_early: bool,
    asked: Moment,
}

impl Wait {
    pub(super) fn of_client(now: Moment, request: RequestId, writes: Clock, until: Option<Moment>) -> Self {
        let default = now + Duration::from_millis(WAIT_DEFAULT_MS);
        Wait {
            request: Some(request),
            writes,
            until: until.unwrap_or(default),
            ends_early: until.is_none(),
            asked: now,
        }
    }

    pub(super) fn of_shutdown(now: Moment, writes: Clock) -> Self {
        Wait { request: None, writes, until: now + SHUTDOWN_WAIT, ends_early: true, asked: now }
    }
}

impl Waits {
    /// A wait beyond the limit ends at once.
    pub(super) fn add(&mut self, mut wait: Wait) {
        if self.0.len() >= WAITS_MAX {
            wait.until = wait.asked;
        }
        self.0.push(wait);
    }

    pub(super) fn cancel(&mut self, request: RequestId) {
        self.0.retain(|wait| wait.request != Some(request));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn take_if(&mut self, mut is_over: impl FnMut(&Wait) -> bool) -> Vec<Wait> {
        self.0.extract_if(.., |wait| is_over(wait)).collect()
    }

    /// Since when a client waits for a write that `member` hasn't confirmed.
    pub(super) fn unconfirmed_since(&self, cx: &Context<'_>, member: NodeId) -> Option<Moment> {
        self.0.first()?;
        let confirmed = cx.gossip.kept(member).clock();
        self.0.iter().find(|wait| !confirmed.contains_all(&wait.writes)).map(|wait| wait.asked)
    }
}
