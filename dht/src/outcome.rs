//! Completing operations: quorums, replies, and repair.

use crate::Dht;
use crate::cell::{Cell, CellError};
use crate::commit::Waiter;
use crate::event::Event;
use crate::index_entry::IndexEntry;
use crate::io::{DhtError, Outcome, Output, Reply, Verdict};
use crate::message::Message;
use crate::operation::{Holds, Inquiry, LINGER, Operation, Origin, Put, Work};
use crate::record::{Content, Record, RecordKey};
use chinwag_base::{NodeId, WallTime};
use std::collections::BTreeSet;

impl Dht {
    /// Checks whether the operation can proceed.
    pub(crate) fn go_on(&mut self, number: u64) {
        let Some(operation) = self.operations.open.get(&number) else { return };
        if operation.close_at.is_some() {
            if !operation.may_answer() {
                self.close(number);
            }
            return;
        }
        match &operation.work {
            Work::Put(_) => self.go_on_with_put(number),
            Work::Get { key: RecordKey::Blob(_), .. } => self.go_on_with_blob(number),
            Work::Get { .. } => self.go_on_with_get(number),
            // This node answers itself at once, before the others were asked.
            Work::Find { .. } if operation.asked.len() < operation.to_find() => {}
            // Late members have one second to answer.
            Work::Find { .. } if !operation.may_answer() => self.resolve(number, Ok(Outcome::Traced)),
            Work::Find { .. } => {}
        }
    }

    /// Lowers the default quorums of open operations if fewer members are online than they had owners. They would otherwise
    /// time out, although the same request would succeed now.
    pub(crate) fn lower_quorums(&mut self) {
        let majority = self.config.owners.min(self.placement.len()) / 2 + 1;
        let mut lowered = Vec::new();
        for (number, operation) in &mut self.operations.open {
            if operation.is_majority && operation.close_at.is_none() && operation.quorum > majority {
                operation.quorum = majority;
                lowered.push(*number);
            }
        }
        lowered.into_iter().for_each(|number| self.go_on(number));
    }

    fn go_on_with_put(&mut self, number: u64) {
        let Some(operation) = self.operations.open.get_mut(&number) else { return };
        let (owners, quorum) = (operation.owners, operation.quorum);
        let holders = operation.with(|verdict| *verdict == Verdict::Stored);
        let Work::Put(put) = &mut operation.work else { return };
        if holders < quorum {
            return self.give_up_if_hopeless(number);
        }
        let key = put.record.key.clone();
        let (beside, again) = (std::mem::take(&mut put.beside), put.again.take());
        let change = put.record.content.cell().cloned().unwrap_or_default();
        if let Some(latest) = beside.latest() {
            let wall = self.wall();
            self.hlc.observe(latest, wall);
        }
        // The owners had a value that this put hadn't seen: a new write with a higher timestamp replaces the older values
        // and is the one shown.
        if let (Some((edit, expires)), RecordKey::Cell(name)) = (again, &key)
            && beside.has_unseen_by(&change)
            && let Ok(record) = self.write(name, &beside.older_than(&change), &edit, expires)
        {
            return self.put_next(number, record);
        }
        self.resolve(number, Ok(Outcome::Stored { key, holders, owners }));
    }

    /// Begins the next round of an operation: puts this record.
    fn put_next(&mut self, number: u64, record: Record) {
        let Some(operation) = self.operations.open.get_mut(&number) else { return };
        operation.round = operation.asked.len();
        operation.work = Work::Put(Put { record, again: None, beside: Cell::new() });
        self.ask_owners(number);
        self.go_on(number);
    }

    fn go_on_with_get(&mut self, number: u64) {
        let Some(operation) = self.operations.open.get_mut(&number) else { return };
        let (votes, waiting) = (operation.votes(), operation.is_waiting());
        if votes < operation.quorum {
            return self.give_up_if_hopeless(number);
        }
        let Work::Get { found, then, key } = &mut operation.work else { return };
        // "Not found" is final only once all members that are on time have answered.
        if found.is_none() && waiting {
            return;
        }
        let cell = found.as_ref().and_then(|record| record.content.cell()).cloned().unwrap_or_default();
        let id = operation.id;
        self.seen.note(id, &cell);
        if let (Some((edit, expires)), RecordKey::Cell(name)) = (then.take(), key.clone()) {
            // The second half of a delete or a removal.
            return match self.write(&name, &cell, &edit, expires) {
                Ok(record) => self.put_next(number, record),
                Err(why) => self.resolve(number, Err(why)),
            };
        }
        let found = found.clone().filter(|record| !record.is_tombstone());
        self.resolve(number, Ok(Outcome::Found(found)));
    }

    fn go_on_with_blob(&mut self, number: u64) {
        let Some(operation) = self.operations.open.get(&number) else { return };
        let Work::Get { found, .. } = &operation.work else { return };
        if found.is_some() {
            let found = found.clone();
            return self.resolve(number, Ok(Outcome::Found(found)));
        }
        if operation.is_waiting() || self.ask_next(number) {
            return;
        }
        let Some(operation) = self.operations.open.get(&number) else { return };
        // The last member asked may be this node, which answers at once.
        if operation.close_at.is_some() || operation.is_waiting() {
            return;
        }
        let all_answered = operation.answers() == operation.this_round().len();
        if all_answered || operation.answers() > 0 && !operation.may_answer() {
            self.resolve(number, Ok(Outcome::Found(None)));
        } else {
            self.give_up_if_hopeless(number);
        }
    }

    /// Ends the operation if no member can answer any more and none is left to ask.
    fn give_up_if_hopeless(&mut self, number: u64) {
        let Some(operation) = self.operations.open.get(&number) else { return };
        if operation.may_answer() || self.ask_next(number) {
            return;
        }
        let Some(operation) = self.operations.open.get(&number) else { return };
        if operation.close_at.is_some() || operation.may_answer() {
            return;
        }
        let refusals = operation.this_round().iter().filter_map(|asked| match &asked.shown.verdict {
            Verdict::Refused(why) => Some(why.clone()),
            _ => None,
        });
        let refused = refusals.into_iter().next();
        // An unreachable member may still connect within the time limit.
        if let Some(why) = refused {
            self.resolve(number, Err(DhtError::Refused { why }));
        }
    }

    pub(crate) fn too_late(&mut self, number: u64) {
        let Some(operation) = self.operations.open.get(&number) else { return };
        let answered = match &operation.work {
            Work::Put(_) => operation.with(|verdict| *verdict == Verdict::Stored),
            Work::Get { key: RecordKey::Cell(_), .. } => operation.votes(),
            Work::Get { .. } | Work::Find { .. } => operation.answers(),
        };
        let is_find = matches!(operation.work, Work::Find { .. });
        let is_blob = matches!(operation.work, Work::Get { key: RecordKey::Blob(_), .. });
        let needed = if is_blob { operation.this_round().len() } else { operation.quorum };
        let result = if is_find { Ok(Outcome::Traced) } else { Err(DhtError::Timeout { answered, needed }) };
        self.resolve(number, result);
    }

    /// Answers the client. The operation stays open for the remaining answers.
    fn resolve(&mut self, number: u64, result: Result<Outcome, DhtError>) {
        let (now, unasked) = (self.now, self.unasked(number, &result));
        let Some(operation) = self.operations.open.get_mut(&number) else { return };
        let close_at = now + LINGER;
        operation.close_at = Some(close_at);
        if let Work::Put(put) = &mut operation.work {
            // Late answers only matter for the round-trip times.
            put.record.content = Content::Cell(Cell::new());
            self.operations.bytes -= std::mem::take(&mut operation.bytes);
        }
        mark_stale(operation);
        let trace = operation.asked.iter().map(|asked| asked.shown.clone()).collect();
        let origin = operation.origin.take();
        let is_done = !operation.may_answer();
        self.operations.timers.insert((close_at, number));
        match origin {
            Some(Origin::Client(request)) => {
                self.operations.requests.remove(&request);
                self.output(Output::Reply { request, reply: Reply { result, trace, unasked } });
            }
            Some(Origin::Repair(expires)) => self.repaired(number, result, expires),
            None => {}
        }
        if is_done {
            self.close(number);
        } else {
            self.operations.answered.push_back(number);
        }
    }

    /// If `result` is a miss: the members that may hold the record and haven't answered.
    fn unasked(&self, number: u64, result: &Result<Outcome, DhtError>) -> Vec<NodeId> {
        let Some(operation) = self.operations.open.get(&number) else { return Vec::new() };
        let is_miss = match result {
            Ok(Outcome::Found(found)) => found.is_none(),
            Ok(Outcome::Traced) => operation.with(|verdict| *verdict == Verdict::Holds) == 0,
            Err(DhtError::Cell(CellError::NoSuchRecord | CellError::NoSuchElement)) => true,
            _ => false,
        };
        if !is_miss {
            return Vec::new();
        }
        // An owner that is on time wasn't needed: a quorum has already returned a tombstone.
        let is_silent =
            |verdict: &Verdict| matches!(verdict, Verdict::Late | Verdict::Unreachable | Verdict::Refused(_));
        let asked = operation.this_round().iter().map(|asked| &asked.shown);
        let silent = asked.filter(|asked| asked.rank < operation.owners && is_silent(&asked.verdict));
        let unasked: BTreeSet<NodeId> = silent.map(|asked| asked.node).chain(self.absent_holders()).collect();
        unasked.into_iter().collect()
    }

    fn repaired(&mut self, number: u64, result: Result<Outcome, DhtError>, expires: Option<WallTime>) {
        let key = self.operations.open.get(&number).and_then(|op| match &op.work {
            Work::Get { key, .. } => Some(key.clone()),
            _ => None,
        });
        match result {
            Ok(Outcome::Found(Some(record))) => {
                if let Ok(record) = (Record { expires, ..record }).validate(self.wall()) {
                    self.stage(record, Waiter::Repair);
                }
            }
            _ => {
                if let Some(key) = key {
                    self.event(Event::Irreparable { key });
                }
            }
        }
    }

    /// Closes the operation. Owners with outdated records are sent the merged one.
    pub(crate) fn close(&mut self, number: u64) {
        let Some(mut operation) = self.operations.open.remove(&number) else { return };
        self.operations.bytes -= operation.bytes;
        for asked in &operation.asked {
            if let Some(rpc) = asked.rpc {
                self.operations.questions.remove(&rpc);
            }
        }
        let timers = operation.asked.iter().map(|asked| asked.late_at);
        for at in timers.chain([operation.until]).chain(operation.close_at) {
            self.operations.timers.remove(&(at, number));
        }
        while self
            .operations
            .answered
            .front()
            .is_some_and(|number| !self.operations.open.contains_key(number))
        {
            self.operations.answered.pop_front();
        }
        mark_stale(&mut operation);
        let owners = operation.owners;
        let stale = |asked: &&Inquiry| asked.shown.rank < owners && asked.shown.verdict == Verdict::Stale;
        let stale: Vec<NodeId> = operation.asked.iter().filter(stale).map(|asked| asked.shown.node).collect();
        let Work::Get { found: Some(record), key, .. } = operation.work else { return };
        for node in &stale {
            if *node != self.me {
                let rpc = self.rpc();
                self.send(*node, Message::Put { rpc, record: record.clone(), forwarded: true });
            } else if let Ok(record) = record.clone().validate(self.wall()) {
                self.stage(record, Waiter::ReadRepair);
            }
        }
        if !stale.is_empty() {
            self.event(Event::ReadRepaired { key, owners: stale.len() });
        }
    }
}

/// Joins an owner's record with the result so far.
pub(crate) fn merge(found: &mut Option<Record>, record: Record, wall: WallTime) {
    let Some(before) = found.take() else {
        *found = Some(record);
        return;
    };
    let joined = match (before.clone().validate(wall), record.validate(wall)) {
        (Ok(mine), Ok(theirs)) => {
            let ((mut mine, blob), (theirs, _)) = (IndexEntry::of(mine), IndexEntry::of(theirs));
            match mine.join(&theirs) {
                Ok(()) => mine.to_record(blob),
                Err(_) => None,
            }
        }
        _ => None,
    };
    *found = Some(joined.unwrap_or(before));
}

/// Marks the members whose answer was outdated.
fn mark_stale(operation: &mut Operation) {
    let Work::Get { found: Some(found), .. } = &operation.work else { return };
    let whole = match &found.content {
        Content::Cell(cell) => Holds::Cell(cell.clone()),
        Content::Blob(_) => Holds::Blob,
    };
    let owners = operation.owners;
    for asked in &mut operation.asked {
        if asked.shown.rank < owners && asked.holds.as_ref().is_some_and(|holds| *holds != whole) {
            asked.shown.verdict = Verdict::Stale;
        }
    }
}
