//! Which register write replaced which: the observed happened-before relation among writes.
//!
//! A write replaces what its origin had seen (Almeida et al. 2018, section 7.3), as reported by the origin's
//! event. Events of other hosts aren't used: a host with a bug in replacing values would hide its own bug.

use super::ledger::{Certainty, Entry, Ledger, OpId, RequestStatus};
use crate::observation::{Fact, Host, Observation};
use chinwag_base::{Key, Moment, Value};
use chinwag_crdt::{ChangeKind, Kind, Op};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct Registers {
    pub(super) ledger: Ledger,
    writes: BTreeMap<Value, Write>,
    /// Deletes that took effect, with their host.
    deletes: Vec<(Key, Host)>,
    deleted: BTreeSet<(Key, Host)>,
    lost_deletes: BTreeSet<(Key, Host)>,
    /// For each host, the times at which its processes ended.
    ends: Vec<Vec<Moment>>,
}

#[derive(Debug)]
struct Write {
    key: Key,
    id: OpId,
    /// Whether the writing node applied the write. If so, the write was durable there and the values that it
    /// replaced are known.
    is_applied: bool,
    replaced_by: Vec<Replacer>,
}

#[derive(Debug)]
enum Replacer {
    Write(Value),
    Delete(usize),
}

/// A write whose replaced values are unknown, because its process ended after the commit but before the event
/// that reports the write.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnobservedWrite {
    /// The value written; `None` for a delete.
    value: Option<Value>,
    /// When the writing process ended, if it did.
    /// The write can't have replaced a value that was requested later.
    until: Option<Moment>,
}

impl Registers {
    pub(super) fn new() -> Self {
        Registers {
            ledger: Ledger::new("reg"),
            writes: BTreeMap::new(),
            deletes: Vec::new(),
            deleted: BTreeSet::new(),
            lost_deletes: BTreeSet::new(),
            ends: Vec::new(),
        }
    }

    pub(super) fn observe(&mut self, observation: &Observation) {
        self.ledger.observe(observation);
        match &observation.fact {
            Fact::WriteRequested { request, ops, .. } => {
                for (index, op) in ops.iter().enumerate() {
                    if let Op::Set { key, value } = op.bare()
                        && key.namespace() == "reg"
                    {
                        let id = (*request, index);
                        let write =
                            Write { key: key.clone(), id, is_applied: false, replaced_by: Vec::new() };
                        self.writes.entry(value.clone()).or_insert(write);
                    }
                }
            }
            Fact::Applied { host, key, what, local: true } if key.namespace() == "reg" => {
                self.apply(*host, key, what);
            }
            Fact::Stopped { host, .. } => {
                if self.ends.len() <= host.index() {
                    self.ends.resize(host.index() + 1, Vec::new());
                }
                self.ends[host.index()].push(observation.at);
            }
            Fact::Damaged { lost, .. } => {
                for lost in lost.iter().filter(|lost| lost.key.namespace() == "reg") {
                    self.lose_deletes(&lost.key);
                }
            }
            _ => {}
        }
    }

    fn apply(&mut self, host: Host, key: &Key, what: &ChangeKind) {
        match what {
            ChangeKind::Set { value, was, .. } => {
                if let Some(write) = self.writes.get_mut(value) {
                    write.is_applied = true;
                }
                for was in was {
                    if let Some(write) = self.writes.get_mut(was) {
                        write.replaced_by.push(Replacer::Write(value.clone()));
                    }
                }
            }
            ChangeKind::Deleted { kind: Kind::Register, was, .. } => {
                self.deletes.push((key.clone(), host));
                self.deleted.insert((key.clone(), host));
                for was in was {
                    if let Some(write) = self.writes.get_mut(was) {
                        write.replaced_by.push(Replacer::Delete(self.deletes.len() - 1));
                    }
                }
            }
            _ => {}
        }
    }

    /// Marks deletes of `key` as possibly lost. Events don't name the deleting request, so one lost delete
    /// casts doubt on every delete of that key by the same host.
    fn lose_deletes(&mut self, key: &Key) {
        for &id in self.ledger.of_key(key) {
            if let Some((Op::Delete { .. }, entry)) = self.ledger.op(id)
                && self.ledger.is_lost(id)
            {
                self.lost_deletes.insert((key.clone(), entry.host));
            }
        }
    }

    /// How certain it is that `value` was written to `key`.
    pub(super) fn certainty(&self, key: &Key, value: &Value) -> Certainty {
        let Some(write) = self.writes.get(value).filter(|write| &write.key == key) else {
            return Certainty::Not;
        };
        match self.ledger.certainty(write.id) {
            // Writes are durable before they are applied, so a write that the writing node applied survives
            // even if the client got no answer.
            Certainty::Maybe if write.is_applied && !self.ledger.is_lost(write.id) => Certainty::Sure,
            certainty => certainty,
        }
    }

    /// How certain it is that a later write or delete replaced `value`.
    pub(super) fn certainty_of_replacement(&self, key: &Key, value: &Value) -> Certainty {
        let Some(write) = self.writes.get(value) else { return Certainty::Not };
        let by = write.replaced_by.iter().map(|replacer| match replacer {
            Replacer::Write(by) => self.certainty(key, by),
            Replacer::Delete(index) if self.lost_deletes.contains(&self.deletes[*index]) => Certainty::Maybe,
            Replacer::Delete(_) => Certainty::Sure,
        });
        by.max().unwrap_or(Certainty::Not)
    }

    /// The writes to a key whose replaced values are unknown.
    pub(super) fn unobserved_writes(&self, key: &Key) -> Vec<UnobservedWrite> {
        let mut unobserved = Vec::new();
        for &id in self.ledger.of_key(key) {
            let Some((op, entry)) = self.ledger.op(id) else { continue };
            let value = match op {
                _ if entry.status == RequestStatus::Refused => continue,
                Op::Set { value, .. } if self.writes.get(value).is_some_and(|it| it.is_applied) => continue,
                Op::Set { value, .. } => Some(value.clone()),
                Op::Delete { .. }
                    if entry.status == RequestStatus::Written
                        && self.deleted.contains(&(key.clone(), entry.host)) =>
                {
                    continue;
                }
                Op::Delete { .. } => None,
                _ => continue,
            };
            unobserved.push(UnobservedWrite { value, until: self.process_end_time(entry) });
        }
        unobserved
    }

    /// Whether any of the `unobserved` writes may have replaced the value.
    pub(super) fn may_have_replaced(
        &self,
        unobserved: &[UnobservedWrite],
        value: &Value,
        shown: &BTreeSet<&Value>,
    ) -> bool {
        let asked = self.writes.get(value).and_then(|write| self.ledger.get(write.id.0)).map(|it| it.at);
        unobserved.iter().any(|by| {
            let is_later = by.until.is_none_or(|until| asked.is_none_or(|asked| asked <= until));
            // A write that took effect is in the final read, unless another write replaced it.
            let took_effect = by.value.as_ref().is_none_or(|by| {
                let is_replaced = self.writes.get(by).is_some_and(|write| !write.replaced_by.is_empty());
                shown.contains(by) || is_replaced || unobserved.len() > 1
            });
            is_later && took_effect && by.value.as_ref() != Some(value)
        })
    }

    /// When the process that received this request ended, if it did.
    fn process_end_time(&self, entry: &Entry) -> Option<Moment> {
        let ends = self.ends.get(entry.host.index())?;
        ends.get(ends.partition_point(|&end| end < entry.at)).copied()
    }

    /// The values written to a key, in request order.
    pub(super) fn values<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a Value> {
        self.ledger.of_key(key).iter().filter_map(|&id| match self.ledger.op(id)?.0 {
            Op::Set { value, .. } => Some(value),
            _ => None,
        })
    }
}
