//! Tracing writes: each replica records how and when its latest writes arrived,
//! and answers requests for these records.
//!
//! For `GET /v1/trace/color`, this node looks up the dot of the last write to `color` (see the
//! [terms](crate#terms)), and asks each peer for its record of that dot. It replies when all have answered,
//! or after two seconds.
//!
//! All times are by the clock of the member that reports them. Clocks differ, so the times of two members
//! aren't directly comparable.

use crate::context::Context;
use crate::state::State;
use crate::{Arrival, Message, Path, Reply, RequestId, Trace, TraceError, TraceStatus};
use chinwag_base::limits::{TRACED_WRITES_MAX, TRACES_OPEN_MAX};
use chinwag_base::{Key, Moment, NodeId, ReplicaId, WallTime};
use chinwag_crdt::{Change, Dot, Hlc};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Timeout for the peers' answers to a trace. It is short, because peers answer from memory.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// A dot with its counter first, so that a search seldom compares the long ids of replicas.
type CounterFirstDot = (u64, ReplicaId);

fn counter_first(dot: Dot) -> CounterFirstDot {
    (dot.counter, dot.replica)
}

#[derive(Debug)]
struct Record {
    arrival: Arrival,
    /// Key and time of the write, once known.
    write: Option<(Key, Hlc)>,
}

#[derive(Debug)]
struct OpenTrace {
    request: RequestId,
    trace: Trace,
    until: Moment,
}

impl OpenTrace {
    /// Whether a peer hasn't answered yet, and is still connected.
    fn awaits_answer(&self, state: &State) -> bool {
        let mut members = self.trace.members.iter();
        members.any(|(id, status)| *status == TraceStatus::Silent && state.peers().contains_key(id))
    }
}

/// Recorded arrivals of writes, and open traces.
/// They serve diagnosis only, and replication doesn't depend on them.
#[derive(Debug, Default)]
pub(crate) struct Traces {
    records: BTreeMap<CounterFirstDot, Record>,
    /// The dots in `records`, oldest first.
    order: VecDeque<Dot>,
    open: BTreeMap<u32, OpenTrace>,
    number: u32,
}

/// Recording the arrival of writes.
impl Traces {
    /// Records the arrival of a write. An earlier record of the same dot is replaced only if the write never
    /// became durable.
    pub(crate) fn record_arrival(&mut self, dot: Dot, path: Path, arrived: WallTime) {
        let new = Arrival { path, arrived, durable: None };
        let arrival = &mut self.record_or_insert(dot, new).arrival;
        if arrival.durable.is_none() {
            *arrival = new;
        }
    }

    /// Records that a write has become durable and visible.
    pub(crate) fn record_applied(&mut self, change: &Change, path: Path, now: WallTime) {
        let (Some(dot), Some(hlc)) = (change.dot, change.hlc) else { return };
        let record = self.record_or_insert(dot, Arrival { path, arrived: now, durable: None });
        if record.arrival.durable.is_none() {
            record.arrival.durable = Some(now);
            record.write = Some((change.key.clone(), hlc));
        }
    }

    fn record_or_insert(&mut self, dot: Dot, arrival: Arrival) -> &mut Record {
        // The oldest record is dropped one call late, so that a single search finds or inserts the new one.
        if self.order.len() > TRACED_WRITES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.records.remove(&counter_first(oldest));
        }
        self.records.entry(counter_first(dot)).or_insert_with(|| {
            self.order.push_back(dot);
            Record { arrival, write: None }
        })
    }

    /// The latest write to a key or to any field of it, by the writers' clocks.
    fn latest_write_to(&self, key: &Key) -> Option<(Hlc, Dot, &Key)> {
        let writes = self.records.iter().filter_map(|(&(counter, replica), record)| {
            let (written, hlc) = record.write.as_ref()?;
            let is_meant = written == key || (written.has_fields() && written.root() == *key);
            is_meant.then_some((*hlc, Dot::new(replica, counter), written))
        });
        writes.max()
    }

    fn arrival(&self, dot: Dot) -> Option<Arrival> {
        self.records.get(&counter_first(dot)).map(|record| record.arrival)
    }
}

/// Trace requests of clients and peers.
impl Traces {
    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.open.values().map(|open| open.until).min()
    }

    /// Starts a trace of the last write to a key. Answered by [`Reply::Traced`].
    pub(crate) fn start(&mut self, cx: &mut Context, state: &State, request: RequestId, key: &Key) {
        if self.open.len() >= TRACES_OPEN_MAX {
            return cx.reply(request, Reply::Traced(Err(TraceError::Busy)));
        }
        let Some((hlc, dot, key)) = self.latest_write_to(key) else {
            return cx.reply(request, Reply::Traced(Err(TraceError::Unknown)));
        };
        let key = key.clone();

        let mut members = BTreeMap::new();
        for id in state.members().online() {
            members.insert(id, TraceStatus::Unconnected);
        }
        for id in state.members().offline() {
            members.insert(id, TraceStatus::Offline { holds: state.holds(id, dot) });
        }

        self.number = self.number.wrapping_add(1);
        let is_offline = |id: NodeId| state.members().get(id).is_some_and(|member| !member.state.is_online());
        for peer in state.peers().keys().filter(|id| !is_offline(**id)) {
            // A peer counts as silent until its answer arrives.
            members.insert(*peer, TraceStatus::Silent);
            cx.send(*peer, Message::Trace { number: self.number, dot });
        }

        members.insert(cx.me().node, status(state.replica().clock().covers(dot), self.arrival(dot)));
        let trace = Trace { key, dot, hlc, members };
        self.open.insert(self.number, OpenTrace { request, trace, until: cx.now() + REPLY_TIMEOUT });
    }

    /// Asks the peer again in the traces that it hasn't answered.
    pub(crate) fn on_connection_replaced(&self, cx: &mut Context, peer: NodeId) {
        for (&number, open) in &self.open {
            if open.trace.members.get(&peer) == Some(&TraceStatus::Silent) {
                cx.send(peer, Message::Trace { number, dot: open.trace.dot });
            }
        }
    }

    /// Builds the reply to a peer's `Trace` request about the write `dot`.
    pub(crate) fn answer(&self, state: &State, number: u32, dot: Dot) -> Message {
        Message::Traced { number, holds: state.replica().clock().covers(dot), arrival: self.arrival(dot) }
    }

    /// Records a peer's answer to a trace. Only the first answer of each asked peer counts.
    pub(crate) fn on_traced(&mut self, from: NodeId, number: u32, holds: bool, arrival: Option<Arrival>) {
        let Some(open) = self.open.get_mut(&number) else { return };
        let Some(known) = open.trace.members.get_mut(&from) else { return };
        if *known == TraceStatus::Silent {
            *known = status(holds, arrival);
        }
    }

    /// Answers clients whose trace is complete or has timed out.
    pub(crate) fn answer_finished_traces(&mut self, cx: &mut Context, state: &State) {
        self.open.retain(|_, open| {
            let is_done = open.until <= cx.now() || !open.awaits_answer(state);
            if is_done {
                cx.reply(open.request, Reply::Traced(Ok(open.trace.clone())));
            }
            !is_done
        });
    }
}

fn status(holds: bool, arrival: Option<Arrival>) -> TraceStatus {
    match arrival {
        Some(arrival) => TraceStatus::Arrived(arrival),
        None if holds => TraceStatus::Forgotten,
        None => TraceStatus::Lacks,
    }
}
