//! Read barriers: a client that decides by the local state first waits for the writes that are one round trip
//! away.
//!
//! Suppose that ada sets `theme` while bob sleeps. Just after waking, bob sets it `--if absent`. His replica
//! (see the [terms](crate#terms)) has no such key, although ada was online all the time. So his client passes
//! a barrier first, like a `sync` before a read in ZooKeeper. A removal passes one too, because it takes away
//! only what it has seen. The barrier waits for each other member from which this node may have missed writes:
//!
//! 1. **A connected member**, until an exchange has fetched the writes that it reports. That is needed once
//!    for each connection, and again after a pause of this process or a doubt about the member. Otherwise its
//!    writes arrive as pushes, so the barrier costs no message. A member that falls silent isn't awaited.
//! 2. **A member that may be about to connect**, for three seconds after a start or a pause.
//! 3. **A member that has just connected and still counts as offline**, because a connection precedes the news
//!    that its member is alive.
//! 4. **A member whose letters aren't applied yet**, and each member while a carrier of mail is being listed.
//!
//! The rest depends on the [`BarrierPurpose`]:
//!
//! 5. **A decision** also waits for the entries that have arrived before it, and are on their way to the local
//!    disk. If no member is connected, it asks for a search ([`Output::Search`]), and waits for its end.
//! 6. **A removal** waits for three seconds at most, and then learns which connected members and senders it has
//!    waited for in vain. Later removals learn that at once, so a long state transfer delays a script only once.
//!
//! So a node that reaches no member passes the barrier, and decides alone. A barrier is no lock: it doesn't
//! see a write that another member makes at the same moment.

use crate::context::Context;
use crate::spans::Spans;
use crate::state::State;
use crate::{BarrierError, BarrierPurpose, Member, Output, Reply, RequestId, UnreadMail};
use chinwag_base::limits::{MEMBER_WAIT_MS, WAITS_MAX};
use chinwag_base::{MemberState, Moment, NodeId};
use chinwag_crdt::Dot;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const MEMBER_WAIT: Duration = Duration::from_millis(MEMBER_WAIT_MS);

#[derive(Debug)]
enum Client {
    Decision(Decision),
    Removal(Removal),
}

#[derive(Debug)]
struct Decision {
    until: Moment,
    /// The last dot of each run of entries that were received before the barrier, and aren't durable yet.
    queued: Vec<Dot>,
    search: Search,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Search {
    NotAsked,
    Running,
    Ended,
}

#[derive(Debug)]
struct Removal {
    until: Moment,
    /// Whether the client's timeout ends the wait before the members have had their three seconds.
    is_hurried: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Barriers {
    waiting: BTreeMap<RequestId, Client>,
    /// The members that they wait for.
    awaited: Vec<NodeId>,
    /// The awaited members for which a removal has waited in vain.
    overdue: BTreeSet<NodeId>,
    /// Until this time, a member may be reconnecting after a pause of this process. Membership shows that as
    /// `Connecting` only after a sleep, but peers also close their connections during a shorter pause.
    reconnects_until: Option<Moment>,
    /// Until this time, rule 3 applies.
    returns_until: Option<Moment>,
    mail: UnreadMail,
}

impl Barriers {
    pub(crate) fn add(
        &mut self,
        cx: &mut Context,
        request: RequestId,
        purpose: BarrierPurpose,
        until: Moment,
        backlog: &Spans,
    ) {
        if self.waiting.len() >= WAITS_MAX {
            return cx.reply(request, Reply::Barrier(Err(BarrierError::TooManyWaits)));
        }
        let client = match purpose {
            BarrierPurpose::Decision => {
                let queued = backlog.iter().map(|(replica, _, last)| Dot::new(replica, last)).collect();
                Client::Decision(Decision { until, queued, search: Search::NotAsked })
            }
            BarrierPurpose::Removal => {
                let latest = cx.now() + MEMBER_WAIT;
                Client::Removal(Removal { until: until.min(latest), is_hurried: until < latest })
            }
        };
        self.waiting.insert(request, client);
    }

    pub(crate) fn cancel(&mut self, request: RequestId) {
        self.waiting.remove(&request);
    }

    pub(crate) fn on_resumed(&mut self, now: Moment) {
        self.reconnects_until = Some(now + MEMBER_WAIT);
        self.overdue.clear();
    }

    pub(crate) fn on_peer_connected(&mut self, now: Moment, peer: NodeId) {
        self.returns_until = Some(now + MEMBER_WAIT);
        self.overdue.remove(&peer);
    }

    pub(crate) fn set_unread_mail(&mut self, mail: UnreadMail) {
        self.mail = mail;
    }

    pub(crate) fn on_search_ended(&mut self) {
        for client in self.waiting.values_mut() {
            if let Client::Decision(Decision { search: search @ Search::Running, .. }) = client {
                *search = Search::Ended;
            }
        }
    }

    /// The members that keep a client waiting.
    pub(crate) fn awaited(&self) -> &[NodeId] {
        &self.awaited
    }

    /// Those of [`Barriers::awaited`] that should be probed or dialled. A removal starts no dial.
    pub(crate) fn members_to_probe(&self, state: &State) -> Vec<NodeId> {
        let has_decision = self.waiting.values().any(|client| matches!(client, Client::Decision(_)));
        self.awaited.iter().copied().filter(|id| has_decision || state.peers().contains_key(id)).collect()
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        let until_of = |client: &Client| match client {
            Client::Decision(Decision { until, .. }) | Client::Removal(Removal { until, .. }) => *until,
        };
        let until = self.waiting.values().map(until_of).min()?;
        Moment::earliest(&[Some(until), self.reconnects_until, self.returns_until])
    }

    /// The members for which a barrier waits. `is_current` says whether this node has fetched the writes of
    /// a member since it could last miss any.
    pub(crate) fn members_to_await(
        &self,
        state: &State,
        is_current: impl Fn(NodeId) -> bool,
    ) -> impl Iterator<Item = NodeId> {
        let is_awaited = move |member: &&Member| !is_current(member.node) && self.may_answer(state, member);
        state.members().others().filter(is_awaited).map(|member| member.node)
    }

    /// Answers the clients whose wait is over.
    pub(crate) fn update(
        &mut self,
        cx: &mut Context,
        state: &State,
        backlog: &Spans,
        is_current: impl Fn(NodeId) -> bool,
    ) {
        let now = cx.now();
        self.reconnects_until.take_if(|until| *until <= now);
        self.returns_until.take_if(|until| *until <= now);
        let is_within_reach = |id: &NodeId| state.peers().contains_key(id) || self.mail.senders.contains(id);
        self.overdue.retain(|id| !is_current(*id) && is_within_reach(id));
        self.awaited.clear();
        if self.waiting.is_empty() {
            return;
        }

        self.awaited = self.members_to_await(state, is_current).collect();
        let is_alone = !state.peers().keys().any(|id| state.members().is_awaited(*id));
        self.waiting.retain(|request, client| {
            let result = match client {
                Client::Decision(decision) => decision.advance(cx, state, backlog, &self.awaited, is_alone),
                Client::Removal(removal) => {
                    removal.advance(now, is_within_reach, &self.awaited, &mut self.overdue)
                }
            };
            let Some(result) = result else { return true };
            cx.reply(*request, Reply::Barrier(result));
            false
        });
    }

    fn may_answer(&self, state: &State, member: &Member) -> bool {
        let is_connected = state.peers().contains_key(&member.node);
        // Rule 4.
        if self.mail.is_unlisted || self.mail.senders.contains(&member.node) {
            return true;
        }
        // Rule 3.
        if !member.state.is_online() {
            return is_connected && self.returns_until.is_some();
        }
        // Rule 2.
        if member.state == MemberState::Connecting || self.reconnects_until.is_some() {
            return true;
        }
        // Rule 1.
        is_connected && !member.is_silent
    }
}

impl Decision {
    /// Applies rule 5. Returns the answer once the wait is over.
    fn advance(
        &mut self,
        cx: &mut Context,
        state: &State,
        backlog: &Spans,
        awaited: &[NodeId],
        is_alone: bool,
    ) -> Option<Result<(), BarrierError>> {
        self.queued.retain(|dot| backlog.contains(*dot));
        if is_alone && self.search == Search::NotAsked && state.members().count() > 1 {
            self.search = Search::Running;
            cx.output(Output::Search);
        }

        let is_searching = self.search == Search::Running;
        if awaited.is_empty() && self.queued.is_empty() && !is_searching {
            return Some(Ok(()));
        }
        if cx.now() < self.until {
            return None;
        }

        let mut members = BTreeSet::from_iter(awaited.iter().copied());
        members.extend(self.queued.iter().map(|dot| dot.replica.node));
        if members.is_empty() {
            members.extend(state.members().others().map(|member| member.node));
        }
        Some(Err(BarrierError::TimedOut { awaited: members.into_iter().collect() }))
    }
}

impl Removal {
    /// Applies rule 6. Returns the answer once the wait is over.
    fn advance(
        &self,
        now: Moment,
        is_within_reach: impl Fn(&NodeId) -> bool,
        awaited: &[NodeId],
        overdue: &mut BTreeSet<NodeId>,
    ) -> Option<Result<(), BarrierError>> {
        if now < self.until && !awaited.iter().all(|id| overdue.contains(id)) {
            return None;
        }
        let mut behind = awaited.to_vec();
        if !self.is_hurried {
            // A member that hasn't connected in that time is out of reach.
            behind.retain(is_within_reach);
            overdue.extend(&behind);
        }
        Some(if behind.is_empty() { Ok(()) } else { Err(BarrierError::TimedOut { awaited: behind }) })
    }
}
