//! Read barriers: a client that decides by the local state first waits for the writes that are one round trip
//! away.
//!
//! Suppose that ada sets `theme` while bob sleeps. Just after waking, bob sets it `--if absent`. His replica
//! (see the [terms](crate#terms)) has no such key, although ada was online all the time. So his client passes
//! a barrier first, like a `sync` before a read in ZooKeeper. The barrier waits for each other member from
//! which this node may have missed writes:
//!
//! 1. **A connected member**, until an exchange has fetched the writes that it reports. That is needed once
//!    for each connection, and again after a pause of this process or a doubt about the member. Otherwise its
//!    writes arrive as pushes, so the barrier costs no message. A member that falls silent isn't awaited.
//! 2. **A member that may be about to connect**, for three seconds after a start or a pause.
//!
//! It also waits for the entries that have arrived before it, and are on their way to the local disk.
//!
//! So a node that reaches no member passes the barrier, and decides alone. A barrier is no lock: it doesn't
//! see a write that another member makes at the same moment.

use crate::context::Context;
use crate::spans::Spans;
use crate::state::State;
use crate::{BarrierError, Member, Reply, RequestId};
use chinwag_base::limits::{MEMBER_WAIT_MS, WAITS_MAX};
use chinwag_base::{MemberState, Moment, NodeId};
use chinwag_crdt::Dot;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Debug)]
struct Client {
    until: Moment,
    /// The last dot of each run of entries that were received before the barrier, and aren't durable yet.
    queued: Vec<Dot>,
}

#[derive(Debug, Default)]
pub(crate) struct Barriers {
    waiting: BTreeMap<RequestId, Client>,
    /// The members that they wait for.
    awaited: Vec<NodeId>,
    /// Until this time, a member may be reconnecting after a pause of this process. Membership shows that as
    /// `Connecting` only after a sleep, but peers also close their connections during a shorter pause.
    reconnects_until: Option<Moment>,
}

impl Barriers {
    pub(crate) fn add(&mut self, cx: &mut Context, request: RequestId, until: Moment, backlog: &Spans) {
        if self.waiting.len() >= WAITS_MAX {
            return cx.reply(request, Reply::Barrier(Err(BarrierError::TooManyWaits)));
        }
        let queued = backlog.iter().map(|(replica, _, last)| Dot::new(replica, last)).collect();
        self.waiting.insert(request, Client { until, queued });
    }

    pub(crate) fn cancel(&mut self, request: RequestId) {
        self.waiting.remove(&request);
    }

    pub(crate) fn on_resumed(&mut self, now: Moment) {
        self.reconnects_until = Some(now + Duration::from_millis(MEMBER_WAIT_MS));
    }

    /// The members that keep a client waiting.
    pub(crate) fn awaited(&self) -> &[NodeId] {
        &self.awaited
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        let until = self.waiting.values().map(|client| client.until).min()?;
        Moment::earliest(&[Some(until), self.reconnects_until])
    }

    /// Answers the clients whose wait is over. `is_current` says whether this node has fetched the writes of
    /// a member since it could last miss any.
    pub(crate) fn update(
        &mut self,
        cx: &mut Context,
        state: &State,
        backlog: &Spans,
        is_current: impl Fn(NodeId) -> bool,
    ) {
        let now = cx.now();
        self.reconnects_until.take_if(|until| *until <= now);
        self.awaited.clear();
        if self.waiting.is_empty() {
            return;
        }

        for member in state.members().others() {
            if !is_current(member.node) && self.may_answer(state, member) {
                self.awaited.push(member.node);
            }
        }

        self.waiting.retain(|request, Client { until, queued }| {
            queued.retain(|dot| backlog.contains(*dot));
            let result = if self.awaited.is_empty() && queued.is_empty() {
                Ok(())
            } else if *until <= now {
                let writers = queued.iter().map(|dot| dot.replica.node);
                let awaited = BTreeSet::from_iter(self.awaited.iter().copied().chain(writers));
                Err(BarrierError::TimedOut { awaited: awaited.into_iter().collect() })
            } else {
                return true;
            };
            cx.reply(*request, Reply::Barrier(result));
            false
        });
    }

    fn may_answer(&self, state: &State, member: &Member) -> bool {
        // Rule 2.
        if member.state == MemberState::Connecting || self.reconnects_until.is_some() {
            return member.state.is_online();
        }
        // Rule 1.
        state.peers().contains_key(&member.node) && state.members().is_awaited(member.node)
    }
}
