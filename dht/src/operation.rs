//! Operations: a client's request, from the first question to the last answer.
//!
//! An operation asks the owners, all at once or, for a blob, one after the other. For each one that exceeds its RTO, is
//! suspected or can't be reached, the next member in the ranking is asked as well. The client is answered as soon as
//! there is a quorum. The operation stays open a little longer, so that a read can repair owners with outdated records.
//!
//! # Putting a cell in one round trip
//! A put names the values that it replaces, so it must have seen them. It uses the state that this node holds as an
//! owner or saw last. If owners report an older value that the put hadn't seen, it is repeated as a *new* write that
//! has seen that value. So a put of a new or recently seen key takes one round trip, any other takes two. A value put
//! within a quarter of a second after it started, by the writers' clocks, isn't replaced: both are kept. Deletes and
//! removals need the current state, and read first.

use crate::cell::{Cell, Edit};
use crate::distance::Id;
use crate::io::{Attempt, RequestId, Verdict};
use crate::message::{GetResult, Message, PutResult, RpcId, Want};
use crate::placement::Placement;
use crate::record::{Record, RecordKey};
use chinwag_base::{Moment, NodeId, WallTime};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// How long an operation waits for late owners after its client was answered.
pub(crate) const LINGER: Duration = Duration::from_secs(3);

/// The origin of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A client's request.
    Client(RequestId),
    /// The repair of a damaged blob of this node, with its expiry.
    Repair(Option<WallTime>),
}

/// The open operations.
#[derive(Debug, Default)]
pub(crate) struct Operations {
    pub(crate) open: BTreeMap<u64, Operation>,
    pub(crate) requests: BTreeMap<RequestId, u64>,
    pub(crate) questions: BTreeMap<RpcId, (u64, usize)>,
    pub(crate) timers: BTreeSet<(Moment, u64)>,
    /// Answered operations that wait for late owners, oldest first; some may already be closed.
    pub(crate) answered: VecDeque<u64>,
    pub(crate) next: u64,
    pub(crate) bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Operation {
    /// The receiver of the outcome, until it is answered.
    pub(crate) origin: Option<Origin>,
    pub(crate) work: Work,
    pub(crate) id: Id,
    pub(crate) began: Moment,
    pub(crate) until: Moment,
    /// All members that may be asked, nearest first.
    pub(crate) ranking: Vec<NodeId>,
    pub(crate) owners: usize,
    pub(crate) quorum: usize,
    /// Whether the quorum is the default, a majority of the owners that are online.
    pub(crate) is_majority: bool,
    pub(crate) asked: Vec<Inquiry>,
    /// Index of this round's first entry in `asked`.
    pub(crate) round: usize,
    /// When to close, once the client was answered.
    pub(crate) close_at: Option<Moment>,
    pub(crate) bytes: usize,
}

/// The kind of operation.
#[derive(Debug)]
pub(crate) enum Work {
    Put(Put),
    Get {
        key: RecordKey,
        /// The edit that follows once the current state is known.
        then: Option<(Edit, Option<WallTime>)>,
        found: Option<Record>,
    },
    Find {
        key: RecordKey,
    },
}

#[derive(Debug)]
pub(crate) struct Put {
    pub(crate) record: Record,
    /// The value and expiry of a register, in case the put must be repeated.
    pub(crate) again: Option<(Edit, Option<WallTime>)>,
    /// Other values that the owners reported.
    pub(crate) beside: Cell,
}

/// A member that was asked.
#[derive(Debug)]
pub(crate) struct Inquiry {
    pub(crate) shown: Attempt,
    pub(crate) at: Moment,
    pub(crate) late_at: Moment,
    pub(crate) rpc: Option<RpcId>,
    /// Its record.
    pub(crate) holds: Option<Holds>,
}

/// The record of a member that was asked.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Holds {
    Nothing,
    Cell(Cell),
    Blob,
}

/// A member's answer.
#[derive(Debug)]
pub(crate) enum Answer {
    Stored(PutResult),
    Got(GetResult),
}

impl Operations {
    pub(crate) fn open(&self) -> usize {
        self.requests.len()
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Removes the open operation that was answered first.
    pub(crate) fn oldest_answered(&mut self) -> Option<u64> {
        while let Some(number) = self.answered.pop_front() {
            if self.open.contains_key(&number) {
                return Some(number);
            }
        }
        None
    }

    /// Handles a disconnected client: the operation continues, because owners may already hold the record, but there is
    /// no reply.
    pub(crate) fn cancel(&mut self, request: RequestId) {
        if let Some(operation) = self.requests.remove(&request).and_then(|number| self.open.get_mut(&number))
        {
            operation.origin = None;
        }
    }
}

impl Work {
    /// The message for the members to ask.
    pub(crate) fn rpc(&self, rpc: RpcId) -> Message {
        match self {
            Work::Put(put) => Message::Put { rpc, record: put.record.clone(), forwarded: false },
            Work::Get { key, .. } => Message::Get { rpc, key: key.clone(), want: Want::Record },
            Work::Find { key } => Message::Get { rpc, key: key.clone(), want: Want::Digest },
        }
    }
}

impl Operation {
    pub(crate) fn this_round(&self) -> &[Inquiry] {
        &self.asked[self.round..]
    }

    pub(crate) fn with(&self, verdict: impl Fn(&Verdict) -> bool) -> usize {
        self.this_round().iter().filter(|asked| verdict(&asked.shown.verdict)).count()
    }

    /// Number of members that have answered.
    pub(crate) fn answers(&self) -> usize {
        self.this_round().iter().filter(|asked| asked.holds.is_some()).count()
    }

    /// Number of answers that count towards a read quorum. A stand-in without the record doesn't count: otherwise late
    /// or unreachable owners could be outvoted by members that never received the record.
    pub(crate) fn votes(&self) -> usize {
        let counts = |asked: &&Inquiry| match &asked.holds {
            None => false,
            Some(Holds::Nothing) => asked.shown.rank < self.owners,
            Some(Holds::Cell(_) | Holds::Blob) => true,
        };
        self.this_round().iter().filter(counts).count()
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.with(|verdict| *verdict == Verdict::Waiting) > 0
    }

    /// Whether members asked in this round may still answer.
    pub(crate) fn may_answer(&self) -> bool {
        self.this_round().iter().any(|asked| asked.rpc.is_some() || asked.shown.verdict == Verdict::Waiting)
    }

    pub(crate) fn is_put(&self) -> bool {
        matches!(self.work, Work::Put(_))
    }

    /// The rank of a member. A blob's owners aren't asked in ranking order.
    pub(crate) fn rank(&self, node: &NodeId, placement: &Placement) -> usize {
        placement.rank(&self.id, node).unwrap_or(self.ranking.len())
    }
}
