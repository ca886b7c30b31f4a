//! Read-your-writes: reads that wait until a write is visible in the local replica.
//!
//! Suppose that a client writes at ada, and then reads at bob, whom the write hasn't reached yet. ada's reply
//! has a *token*, the dots of the write (see the [terms](crate#terms)). The client passes it to bob, and its
//! read waits here until bob's clock covers these dots, or until its deadline.

use crate::io::{Output, Reply};
use chinwag_base::limits::WAITS_MAX;
use chinwag_base::{Digest, Moment, NodeId, RequestId};
use chinwag_crdt::{Dot, Replica};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct PendingReads {
    reads: BTreeMap<RequestId, PendingRead>,
    /// The digest of the replica's clock when the reads were last compared with it.
    clock: Digest,
}

#[derive(Debug)]
struct PendingRead {
    token: Vec<Dot>,
    until: Moment,
}

impl PendingReads {
    /// Registers a read that waits for the write `token`. Returns the reply at once if the write is already
    /// visible, or if too many reads wait.
    pub(crate) fn add(
        &mut self,
        replica: &Replica,
        request: RequestId,
        token: Vec<Dot>,
        until: Moment,
    ) -> Option<Output> {
        if is_visible(replica, &token) {
            return Some(reply(request, Some(true)));
        }
        if self.reads.len() >= WAITS_MAX {
            return Some(reply(request, None));
        }
        self.reads.insert(request, PendingRead { token, until });
        None
    }

    pub(crate) fn cancel(&mut self, request: RequestId) {
        self.reads.remove(&request);
    }

    /// Answers the reads whose writes have become visible.
    pub(crate) fn resolve(&mut self, replica: &Replica) -> Vec<Output> {
        let clock = replica.clock_digest();
        if self.clock == clock {
            return Vec::new();
        }
        self.clock = clock;
        self.answer(true, |read| is_visible(replica, &read.token))
    }

    /// Answers the reads that have timed out.
    pub(crate) fn expire(&mut self, now: Moment) -> Vec<Output> {
        self.answer(false, |read| read.until <= now)
    }

    /// The writers of the writes that the reads wait for.
    pub(crate) fn awaited_writers(&self, replica: &Replica) -> impl Iterator<Item = NodeId> {
        let dots = self.reads.values().flat_map(|read| &read.token);
        dots.filter(|dot| !replica.clock().covers(**dot)).map(|dot| dot.replica.node)
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.reads.values().map(|read| read.until).min()
    }

    /// Removes the reads for which `is_due` is true, and returns a reply with `is_visible` for each.
    fn answer(&mut self, is_visible: bool, is_due: impl Fn(&PendingRead) -> bool) -> Vec<Output> {
        let mut replies = Vec::new();
        self.reads.retain(|request, read| {
            let is_due = is_due(read);
            if is_due {
                replies.push(reply(*request, Some(is_visible)));
            }
            !is_due
        });
        replies
    }
}

fn is_visible(replica: &Replica, token: &[Dot]) -> bool {
    token.iter().all(|dot| replica.clock().covers(*dot))
}

fn reply(request: RequestId, is_visible: Option<bool>) -> Output {
    Output::Reply { request, reply: Reply::Visible(is_visible) }
}
