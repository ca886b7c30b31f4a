//! Clients that wait until other members hold their write durably.

use crate::members::Members;
use crate::queue::{StagedWrite, Write};
use crate::{RequestId, Wait, Written};
use chinwag_base::limits::WAITS_MAX;
use chinwag_base::{Moment, NodeId};
use chinwag_crdt::{Clock, Dot, Outcome};
use std::collections::{BTreeMap, BTreeSet};

/// All open waits, and their deadlines in order.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    open: BTreeMap<RequestId, OpenWait>,
    deadlines: BTreeSet<(Moment, RequestId)>,
}

/// A write that is durable here and waits for other members.
#[derive(Debug)]
struct OpenWait {
    token: Vec<Dot>,
    outcomes: Vec<Outcome>,
    goal: Goal,
    holders: BTreeSet<NodeId>,
    asked: Moment,
    until: Option<Moment>,
}

/// The condition of a wait, given the membership when the write became durable here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Goal {
    pub(crate) needed: usize,
    pub(crate) of: usize,
    /// With [`Wait::All`], the members whose confirmation counts. Otherwise any member's does.
    pub(crate) targets: Option<BTreeSet<NodeId>>,
}

impl Goal {
    pub(crate) fn new(wait: Wait, me: NodeId, members: &Members) -> Self {
        let of = members.others().count() + 1;
        let any = |needed| Goal { needed, of, targets: None };
        match wait {
            Wait::Local => any(1),
            Wait::Count(n) => any(n),
            Wait::Majority => any(of / 2 + 1),
            Wait::All => {
                let alive = members.others().filter(|member| member.alive).map(|member| member.node);
                let targets: BTreeSet<NodeId> = alive.chain([me]).collect();
                Goal { needed: targets.len(), of: targets.len(), targets: Some(targets) }
            }
        }
    }

    fn counts(&self, node: NodeId) -> bool {
        self.targets.as_ref().is_none_or(|targets| targets.contains(&node))
    }
}

impl Waits {
    /// Number of open waits.
    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// Whether another wait may be opened, given that `queued` more are coming.
    pub(crate) fn has_room(&self, queued: usize) -> bool {
        self.open.len() + queued < WAITS_MAX
    }

    /// The first deadline.
    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Opens a wait for a write that is durable here (at `me`). Returns the answer if the condition already holds.
    pub(crate) fn open(
        &mut self,
        write: &Write,
        (token, outcomes): StagedWrite,
        goal: Goal,
        me: NodeId,
        now: Moment,
    ) -> Option<Written> {
        let (request, until) = (write.request, write.until);
        let holders = BTreeSet::from([me]);
        let wait = OpenWait { token, outcomes, goal, holders, asked: write.asked, until };
        if wait.is_met() || until.is_some_and(|until| until <= now) {
            return Some(wait.close(now));
        }
        if let Some(until) = until {
            self.deadlines.insert((until, request));
        }
        self.open.insert(request, wait);
        None
    }

    /// `node` is known to hold `known` durably. Returns the waits that this completes.
    pub(crate) fn learn(&mut self, node: NodeId, known: &Clock, now: Moment) -> Vec<(RequestId, Written)> {
        let mut met = Vec::new();
        for (request, wait) in &mut self.open {
            if !wait.goal.counts(node) || wait.holders.contains(&node) || !wait.is_covered_by(known) {
                continue;
            }
            wait.holders.insert(node);
            if wait.is_met() {
                met.push(*request);
            }
        }
        met.into_iter().filter_map(|request| Some((request, self.take(request)?.close(now)))).collect()
    }

    /// Removes and returns the waits that have timed out.
    pub(crate) fn expire(&mut self, now: Moment) -> Vec<(RequestId, Written)> {
        let mut over = Vec::new();
        while let Some((at, request)) = self.deadlines.first().copied()
            && at <= now
        {
            self.deadlines.pop_first();
            over.extend(self.take(request).map(|wait| (request, wait.close(now))));
        }
        over
    }

    /// Removes the wait of a disconnected client.
    pub(crate) fn cancel(&mut self, request: RequestId) -> bool {
        self.take(request).is_some()
    }

    fn take(&mut self, request: RequestId) -> Option<OpenWait> {
        let wait = self.open.remove(&request)?;
        if let Some(until) = wait.until {
            self.deadlines.remove(&(until, request));
        }
        Some(wait)
    }
}

impl OpenWait {
    fn is_met(&self) -> bool {
        self.holders.len() >= self.goal.needed
    }

    fn is_covered_by(&self, known: &Clock) -> bool {
        // The dots of a write are consecutive, so comparing the last one with the base is usually enough.
        let by_base = self.token.last().is_some_and(|dot| known.base(dot.replica) >= dot.counter);
        by_base || self.token.iter().all(|dot| known.covers(*dot))
    }

    fn close(self, now: Moment) -> Written {
        let met = self.is_met();
        Written {
            token: self.token,
            outcomes: self.outcomes,
            holders: self.holders.len(),
            needed: self.goal.needed,
            of: self.goal.of,
            met,
            after: now.since(self.asked),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Member;
    use chinwag_base::{Generation, Role};

    fn node(n: u8) -> NodeId {
        NodeId::from_bytes([n; 32])
    }

    #[test]
    fn a_majority_includes_down_members_and_all_does_not() {
        let mut members = Members::new(node(1));
        for (n, alive) in [(1, true), (2, true), (3, false), (4, false)] {
            members.insert(Member {
                stopped: false,
                node: node(n),
                alive,
                generation: Generation::new(1),
                role: Role::Member,
            });
        }
        let goal = |wait| {
            let goal = Goal::new(wait, node(1), &members);
            (goal.needed, goal.of)
        };
        assert_eq!(goal(Wait::Local), (1, 4));
        assert_eq!(goal(Wait::Count(2)), (2, 4));
        assert_eq!(goal(Wait::Majority), (3, 4));
        assert_eq!(goal(Wait::All), (2, 2));
        // Alone, before any view is known, this node is a majority of one.
        let alone = Goal::new(Wait::Majority, node(1), &Members::new(node(1)));
        assert_eq!((alone.needed, alone.of), (1, 1));
    }
}
