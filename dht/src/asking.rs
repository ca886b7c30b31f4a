//! Starting operations, and asking the owners.

use crate::Dht;
use crate::cell::{Cell, Edit};
use crate::commit::Waiter;
use crate::distance::Id;
use crate::io::{Attempt, DhtError, RecordOp, Verdict};
use crate::load::Load;
use crate::message::{GetResult, Message, PutResult, Refusal, Text};
use crate::operation::{Answer, Inquiry, LINGER, Operation, Origin, Put, Work};
use crate::record::{Record, RecordKey};
use chinwag_base::limits::{
    DHT_OPERATION_BYTES_MAX, DHT_OPERATIONS_MAX, LOADS_MAX, OWNERS_MAX, RECORD_OVERHEAD_BYTES,
};
use chinwag_base::{Key, Moment, NodeId, WallTime};
use chinwag_crdt::Dot;
use std::time::Duration;

/// Members after the owners that are asked in place of owners that don't answer.
const STAND_INS_MAX: usize = 4;
/// Members after the owners that a search asks too, because they may have been owners recently.
const FIND_BEYOND: usize = 2;
/// How long a search waits for late answers. Short, because a person waits for it.
const FIND_WITHIN: Duration = Duration::from_secs(1);

impl Operation {
    /// Number of members that a search asks.
    pub(crate) fn to_find(&self) -> usize {
        (self.owners + FIND_BEYOND).min(self.ranking.len())
    }
}

impl Dht {
    /// Starts an operation.
    pub(crate) fn begin(&mut self, origin: Origin, op: RecordOp, until: Moment) -> Result<(), DhtError> {
        let is_write = matches!(op, RecordOp::Put { .. } | RecordOp::PutBlob { .. });
        if is_write && self.is_reader(&self.me) {
            return Err(DhtError::Reader);
        }
        let (work, key, quorum) = match op {
            RecordOp::Put { key, edit, expires, quorum } => {
                (self.plan_put(&key, edit, expires)?, RecordKey::Cell(key), quorum)
            }
            RecordOp::PutBlob { bytes, expires, quorum } => {
                let record = Record::blob(bytes, self.me, self.wall())
                    .until(expires, self.wall())
                    .validate(self.wall())?;
                let record = record.into_record();
                let key = record.key.clone();
                (Work::Put(Put { record, again: None, beside: Cell::new() }), key, quorum)
            }
            RecordOp::Get { key, quorum } => {
                (Work::Get { key: key.clone(), then: None, found: None }, key, quorum)
            }
            RecordOp::Find { key } => (Work::Find { key: key.clone() }, key, None),
        };
        let until = if let Work::Find { .. } = work { until.min(self.now + FIND_WITHIN) } else { until };
        let id = key.id();
        let ranking = self.placement.nearest(&id, OWNERS_MAX);
        let owners = self.config.owners.clamp(1, ranking.len().max(1));
        if let Some(asked) = quorum.filter(|quorum| *quorum > owners || *quorum == 0) {
            return Err(DhtError::Quorum { asked, owners });
        }
        let bytes = RECORD_OVERHEAD_BYTES
            + match &work {
                Work::Put(put) => put.record.content.len(),
                Work::Get { .. } | Work::Find { .. } => 0,
            };
        // Operations that are answered and only wait for late owners make room for new ones.
        if self.operations.open.len() >= DHT_OPERATIONS_MAX
            && let Some(oldest) = self.operations.oldest_answered()
        {
            self.close(oldest);
        }
        let operations = &mut self.operations;
        let open = operations.open.len();
        if open >= DHT_OPERATIONS_MAX || operations.bytes + bytes > DHT_OPERATION_BYTES_MAX {
            return Err(DhtError::Busy { open });
        }
        operations.next += 1;
        operations.bytes += bytes;
        let number = operations.next;
        if let Origin::Client(request) = origin {
            operations.requests.insert(request, number);
        }
        operations.timers.insert((until, number));
        let (is_majority, quorum) = (quorum.is_none(), quorum.unwrap_or(owners / 2 + 1));
        let operation = Operation {
            origin: Some(origin),
            work,
            id,
            began: self.now,
            until,
            ranking,
            owners,
            quorum,
            is_majority,
            asked: Vec::new(),
            round: 0,
            close_at: None,
            bytes,
        };
        operations.open.insert(number, operation);
        self.ask_owners(number);
        self.go_on(number);
        Ok(())
    }

    /// The latest state of a cell known to this node.
    fn known(&self, id: &Id) -> Cell {
        let entry = self.store.newest(id, self.wall()).and_then(|entry| entry.cell());
        entry.or(self.seen.cell(id)).cloned().unwrap_or_default()
    }

    fn plan_put(&mut self, key: &Key, edit: Edit, expires: Option<WallTime>) -> Result<Work, DhtError> {
        let id = RecordKey::Cell(key.clone()).id();
        let known = self.known(&id);
        // An element that is already present is confirmed instead of added twice.
        let is_unseen = known.is_empty();
        if matches!(edit, Edit::Delete | Edit::Remove(_)) || is_unseen && matches!(edit, Edit::Add(_)) {
            let key = RecordKey::Cell(key.clone());
            return Ok(Work::Get { key, then: Some((edit, expires)), found: None });
        }
        let record = self.write(key, &known, &edit, expires)?;
        let again = matches!(edit, Edit::Set(_)).then_some((edit, expires));
        Ok(Work::Put(Put { record, again, beside: Cell::new() }))
    }

    /// A new write of `edit` to a cell, given its state `known`.
    pub(crate) fn write(
        &mut self,
        key: &Key,
        known: &Cell,
        edit: &Edit,
        expires: Option<WallTime>,
    ) -> Result<Record, DhtError> {
        let id = RecordKey::Cell(key.clone()).id();
        let wall = self.wall();
        if let Some(latest) = known.latest() {
            self.hlc.observe(latest, wall);
        }
        let dot = Dot::new(self.replica, self.seen.next_counter(&id));
        let mut change = known.plan(edit, dot, self.hlc.tick(wall), expires)?;
        change.sign(key, &self.signer);
        let record = Record::cell(key.clone(), change.clone(), wall).validate(wall)?.into_record();
        if !change.is_deleted() {
            self.seen.used(&id);
        }
        let mut seen = known.clone();
        if seen.join(&change).is_ok() {
            self.seen.note(id, &seen);
        }
        Ok(record)
    }

    /// Asks the first members of a round.
    pub(crate) fn ask_owners(&mut self, number: u64) {
        let Some(operation) = self.operations.open.get(&number) else { return };
        let is_blob = matches!(&operation.work, Work::Get { key: RecordKey::Blob(_), .. });
        let first = match &operation.work {
            // One is enough. Others follow if it has nothing, or is late.
            Work::Get { .. } if is_blob => 1,
            Work::Find { .. } => operation.to_find(),
            Work::Get { .. } | Work::Put(_) => operation.owners,
        };
        if is_blob {
            let order = self.nearest_first(&operation.ranking[..operation.owners]);
            if let Some(operation) = self.operations.open.get_mut(&number) {
                operation.ranking[..order.len()].clone_from_slice(&order);
            }
        }
        for _ in 0..first {
            self.ask_next(number);
        }
    }

    /// The owners in the order in which they are asked for a blob: this node first, then by round-trip time.
    fn nearest_first(&self, owners: &[NodeId]) -> Vec<NodeId> {
        let mut order = owners.to_vec();
        let trip = |node: &NodeId| self.peers.get(node).and_then(|peer| peer.gets.smoothed());
        order.sort_by_key(|node| {
            (*node != self.me, !self.peers.contains_key(node), trip(node).unwrap_or(Duration::MAX))
        });
        order
    }

    /// Asks the next member in the ranking, and another one if that one is unreachable or suspected.
    pub(crate) fn ask_next(&mut self, number: u64) -> bool {
        let Some(operation) = self.operations.open.get(&number) else { return false };
        let next = operation.this_round().len();
        let beyond = match &operation.work {
            Work::Find { .. } => FIND_BEYOND,
            Work::Get { .. } | Work::Put(_) => STAND_INS_MAX,
        };
        if next >= operation.ranking.len().min(operation.owners + beyond) {
            return false;
        }
        let node = operation.ranking[next];
        let in_doubt = self.members.get(&node).is_some_and(|member| member.suspect);
        let reached = self.ask_one(number, node);
        let is_find =
            self.operations.open.get(&number).is_some_and(|op| matches!(op.work, Work::Find { .. }));
        if (!reached || in_doubt) && !is_find {
            self.ask_next(number);
        }
        true
    }

    /// Asks one member. Returns false if it is unreachable.
    fn ask_one(&mut self, number: u64, node: NodeId) -> bool {
        let rpc = self.rpc();
        let (now, me) = (self.now, self.me);
        let Some(operation) = self.operations.open.get_mut(&number) else { return false };
        let rank = operation.rank(&node, &self.placement);
        let timeout = self.peers.get(&node).map(|peer| peer.timeout(operation.is_put()));
        let reachable = node == me || timeout.is_some();
        let verdict = if reachable { Verdict::Waiting } else { Verdict::Unreachable };
        let shown = Attempt { node, rank, after: now.since(operation.began), took: None, verdict };
        let late_at = now + timeout.unwrap_or(LINGER);
        let asks = reachable && node != me;
        operation.asked.push(Inquiry { shown, at: now, late_at, rpc: asks.then_some(rpc), holds: None });
        let asked = operation.asked.len() - 1;
        let id = operation.id;
        let message = operation.work.rpc(rpc);
        if asks {
            self.operations.questions.insert(rpc, (number, asked));
            self.operations.timers.insert((late_at, number));
            self.send(node, message);
        } else if node != me {
            self.reach(node);
        } else {
            self.ask_ourselves(number, asked, id, message);
        }
        reachable
    }

    /// Asks a member that was unreachable and has just connected, if its answer is still needed.
    pub(crate) fn ask_again(&mut self, peer: NodeId) {
        let waiting = self.operations.open.iter().filter(|(_, operation)| operation.close_at.is_none());
        let waiting = waiting.filter_map(|(number, operation)| {
            let is_it = |one: &Inquiry| one.shown.node == peer && one.shown.verdict == Verdict::Unreachable;
            Some((*number, operation.round + operation.this_round().iter().position(is_it)?))
        });
        for (number, asked) in waiting.collect::<Vec<_>>() {
            self.ask_one_again(number, asked);
        }
    }

    /// Repeats an operation's questions that a full lane refused.
    pub(crate) fn ask_the_refused(&mut self, number: u64) {
        let Some(operation) = self.operations.open.get(&number) else { return };
        let one = |(_, one): &(usize, &Inquiry)| {
            one.shown.verdict == Verdict::Unreachable && self.peers.contains_key(&one.shown.node)
        };
        let refused = operation.asked.iter().enumerate().skip(operation.round).filter(one);
        for asked in refused.map(|(asked, _)| asked).collect::<Vec<_>>() {
            self.ask_one_again(number, asked);
        }
    }

    fn ask_one_again(&mut self, number: u64, asked: usize) {
        let now = self.now;
        let rpc = self.rpc();
        let Some(operation) = self.operations.open.get_mut(&number) else { return };
        let node = operation.asked[asked].shown.node;
        let Some(known) = self.peers.get(&node) else { return };
        let timeout = known.timeout(operation.is_put());
        let one = &mut operation.asked[asked];
        one.shown.verdict = Verdict::Waiting;
        one.shown.after = now.since(operation.began);
        (one.at, one.late_at, one.rpc) = (now, now + timeout, Some(rpc));
        self.operations.timers.insert((one.late_at, number));
        self.operations.questions.insert(rpc, (number, asked));
        let message = operation.work.rpc(rpc);
        self.send(node, message);
    }

    fn ask_ourselves(&mut self, number: u64, asked: usize, id: Id, message: Message) {
        match message {
            Message::Put { record, .. } => {
                let change = record.content.cell().cloned();
                match record.validate(self.wall()) {
                    Ok(record) => self.stage(record, Waiter::Own { operation: number, asked, change }),
                    Err(why) => {
                        let why = Refusal::Record(Text::new(why.to_string()));
                        self.answered(number, asked, Answer::Stored(PutResult::Refused(why)));
                    }
                }
            }
            Message::Get { want, .. } => match self.look_up(&id, want) {
                Ok(found) => self.answered(number, asked, Answer::Got(found)),
                Err(()) if self.loads.len() >= LOADS_MAX => {
                    self.answered(number, asked, Answer::Got(GetResult::Refused(Refusal::Busy)));
                }
                Err(()) => self.load(id, Load::Own { operation: number, asked }),
            },
            _ => {}
        }
    }
}
