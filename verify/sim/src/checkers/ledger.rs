//! All client requests and their outcome: shared by the checkers that compare writes with reads.

use crate::observation::{Answer, Fact, Host, LostWrite, Observation, Request};
use chinwag_base::{Key, Moment, Value};
use chinwag_crdt::Op;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestStatus {
    /// The client got no answer, so the request may or may not have taken effect.
    Open,
    Written,
    /// The request was refused and had no effect.
    Refused,
}

/// Whether a write took effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Certainty {
    /// The write was refused.
    Not,
    /// The write got no answer, or the only disk that stored it was damaged.
    Maybe,
    /// The write was acknowledged, and not lost with a disk.
    Sure,
}

/// Identifies an operation: its request, and its index within the request.
pub(super) type OpId = (Request, usize);

/// A client's write request and its outcome.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) host: Host,
    pub(super) at: Moment,
    pub(super) ops: Arc<[Op]>,
    pub(super) status: RequestStatus,
    /// For each operation, whether it was lost with a damaged disk; empty if no operation was lost.
    lost: Vec<bool>,
}

/// All write requests for the keys of one namespace, with their outcomes.
#[derive(Debug)]
pub(super) struct Ledger {
    namespace: &'static str,
    requests: BTreeMap<Request, Entry>,
    by_key: BTreeMap<Key, Vec<OpId>>,
}

impl Ledger {
    pub(super) fn new(namespace: &'static str) -> Self {
        Ledger { namespace, requests: BTreeMap::new(), by_key: BTreeMap::new() }
    }

    pub(super) fn observe(&mut self, observation: &Observation) {
        match &observation.fact {
            Fact::WriteRequested { request, host, ops } => {
                self.add_request(*request, *host, ops, observation.at)
            }
            Fact::WriteAnswered { request, answer } => {
                if let Some(entry) = self.requests.get_mut(request) {
                    let is_refused = matches!(answer, Answer::Refused);
                    entry.status = if is_refused { RequestStatus::Refused } else { RequestStatus::Written };
                }
            }
            Fact::Damaged { lost, .. } => lost.iter().for_each(|lost| self.mark_lost(lost)),
            _ => {}
        }
    }

    fn add_request(&mut self, request: Request, host: Host, ops: &Arc<[Op]>, at: Moment) {
        let mut is_ours = false;
        for (index, op) in ops.iter().enumerate() {
            if op.key().namespace() == self.namespace {
                is_ours = true;
                self.by_key.entry(op.key().clone()).or_default().push((request, index));
            }
        }
        if is_ours {
            let entry = Entry { host, at, ops: ops.clone(), status: RequestStatus::Open, lost: Vec::new() };
            self.requests.insert(request, entry);
        }
    }

    /// Marks the operations behind `lost` as lost. Without a request id, any matching operation on the key
    /// may be the lost one.
    fn mark_lost(&mut self, lost: &LostWrite) {
        let ids = match (lost.request, self.by_key.get(&lost.key)) {
            (Some(request), _) => {
                let ops = self.requests.get(&request).map_or(0, |entry| entry.ops.len());
                (0..ops).map(|index| (request, index)).collect()
            }
            (None, Some(ids)) => ids.clone(),
            (None, None) => Vec::new(),
        };
        for (request, index) in ids {
            let Some(entry) = self.requests.get_mut(&request) else { continue };
            let Some(op) = entry.ops.get(index) else { continue };
            let fits = lost.value.is_none() || value_of(op).is_none() || value_of(op) == lost.value.as_ref();
            if op.key() == &lost.key && fits {
                entry.lost.resize(entry.ops.len(), false);
                entry.lost[index] = true;
            }
        }
    }

    /// The operations on a key, in request order.
    pub(super) fn of_key(&self, key: &Key) -> &[OpId] {
        self.by_key.get(key).map_or(&[], Vec::as_slice)
    }

    pub(super) fn get(&self, request: Request) -> Option<&Entry> {
        self.requests.get(&request)
    }

    /// Returns the operation `id`, stripped of its conditions, and the request that contains it.
    pub(super) fn op(&self, id: OpId) -> Option<(&Op, &Entry)> {
        let entry = self.requests.get(&id.0)?;
        Some((entry.ops.get(id.1)?.bare(), entry))
    }

    pub(super) fn is_lost(&self, id: OpId) -> bool {
        self.requests.get(&id.0).is_some_and(|entry| entry.lost.get(id.1) == Some(&true))
    }

    pub(super) fn certainty(&self, id: OpId) -> Certainty {
        match self.requests.get(&id.0).map(|entry| entry.status) {
            None | Some(RequestStatus::Refused) => Certainty::Not,
            Some(RequestStatus::Written) if !self.is_lost(id) => Certainty::Sure,
            Some(RequestStatus::Written | RequestStatus::Open) => Certainty::Maybe,
        }
    }
}

fn value_of(op: &Op) -> Option<&Value> {
    match op.bare() {
        Op::Set { value, .. } => Some(value),
        Op::Add { element, .. } | Op::Remove { element, .. } => Some(element),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    #[test]
    fn an_unanswered_or_lost_write_is_uncertain() {
        let mut ledger = Ledger::new("reg");
        let feed = |ledger: &mut Ledger, fact| ledger.observe(&observation_at(0, fact));
        feed(&mut ledger, write_requested(1, 0, [set("reg/a", "x"), add("set/a", "y"), set("reg/b", "z")]));
        feed(&mut ledger, write_requested(2, 0, [add("set/a", "w")]));
        assert!(ledger.get(Request(2)).is_none(), "no key of the namespace");
        let id = (Request(1), 0);
        assert_eq!(ledger.certainty(id), Certainty::Maybe);
        feed(&mut ledger, write_acknowledged(1));
        assert_eq!(ledger.certainty(id), Certainty::Sure);
        feed(&mut ledger, disk_damaged(0, [lost_write("reg/a", "x", None)]));
        assert_eq!(ledger.certainty(id), Certainty::Maybe);
        assert_eq!(ledger.certainty((Request(1), 2)), Certainty::Sure, "another key");
        feed(&mut ledger, write_refused(1));
        assert_eq!(ledger.certainty(id), Certainty::Not);
    }
}
