//! Converts a write request to CRDT operations, and their outcomes to the reply.

use super::replaced::Replaced;
use crate::engine::State;
use crate::ops::keys::barrier;
use crate::ops::keys::key::parse_field;
use chinwag_api::convert::cell_kind;
use chinwag_api::{
    Bytes, CellKind, Condition, Count, Failure, Kind, Operation, Outcome as OperationResult, ReplacedValue,
    WriteOp, WriteRequest,
};
use chinwag_base::{Key, Value};
use chinwag_crdt::{CounterBase, LeaseDuration, Op, Outcome};
use chinwag_os::clock;
use std::path::PathBuf;
use std::time::Duration;

/// A write request, converted to CRDT operations.
pub(crate) struct Batch {
    pub(super) ops: Vec<Op>,
    pub(super) wait: Option<chinwag_api::Wait>,
    pub(super) timeout: Option<Duration>,
    pub(super) has_undo: bool,
    /// The undo file to continue.
    pub(super) undo_file: Option<PathBuf>,
    pub(super) requested: RequestedOps,
    /// Once the batch has passed its barrier, the members whose writes a removal has waited for in vain.
    pub(super) behind: Option<Vec<String>>,
}

impl Batch {
    /// Converts `request`. It needs no node, so the caller can run a large conversion on another thread.
    pub(crate) fn new(request: WriteRequest) -> Result<Self, Failure> {
        // Counted first, because the elements that fit one request would take 400 MB as CRDT operations.
        super::check_op_count(request.ops.iter().map(op_count).sum())?;

        let mut ops = Vec::with_capacity(request.ops.len());
        let mut requested = Vec::with_capacity(request.ops.len());
        for (index, operation) in request.ops.into_iter().enumerate() {
            ops.extend(convert(&operation).map_err(|failure| failure.at(index))?);
            requested.push((operation.op, ops.len()));
        }
        let timeout = request.timeout_ms.map(Duration::from_millis);
        let has_undo = request.undo || request.undo_file.is_some();
        let undo_file = request.undo_file;
        Ok(Batch {
            ops,
            wait: request.wait,
            timeout,
            has_undo,
            undo_file,
            requested: RequestedOps(requested),
            behind: None,
        })
    }

    pub(crate) fn ops(&self) -> &[Op] {
        &self.ops
    }

    /// Whether the batch has a condition or a removal, and hasn't passed its barrier yet.
    pub(crate) fn needs_barrier(&self) -> bool {
        let is_removal =
            |op: &Op| matches!(op.bare(), Op::Delete { .. } | Op::Remove { .. } | Op::Disable { .. });
        self.behind.is_none() && self.ops.iter().any(|op| op.has_condition() || is_removal(op))
    }

    /// If the batch [needs it](Batch::needs_barrier), waits for the writes that this member has missed. That
    /// uses up a part of its timeout.
    pub(crate) async fn pass_barrier(&mut self, state: &State) -> Result<(), Failure> {
        if !self.needs_barrier() {
            return Ok(());
        }
        let began = clock::now();
        if self.ops.iter().any(Op::has_condition) {
            barrier::pass(state, self.timeout).await?;
            self.behind = Some(Vec::new());
        } else {
            self.behind = Some(barrier::pass_for_removal(state, self.timeout).await?.behind);
        }
        self.timeout = self.timeout.map(|timeout| timeout.saturating_sub(clock::now().since(began)));
        Ok(())
    }

    /// Whether the request has `undo` or `undo_file`.
    pub(crate) fn has_undo(&self) -> bool {
        self.has_undo
    }

    /// The index in the request of the CRDT operation `op`; `None` if the request has only one operation.
    pub(crate) fn requested_index(&self, op: usize) -> Option<usize> {
        self.requested.index_of(op)
    }
}

/// The operations of a request, each with the end of its range in [`Batch::ops`].
/// An `sadd` or `srem` becomes one CRDT operation per element.
pub(super) struct RequestedOps(Vec<(WriteOp, usize)>);

impl RequestedOps {
    /// Makes a failure name the request's operation, instead of the CRDT operation.
    pub(super) fn locate(&self, mut failure: Failure) -> Failure {
        failure.op = failure.op.and_then(|op| self.index_of(op));
        failure
    }

    /// Maps the index of a CRDT operation to its index in the request.
    /// `None` if the request has only one operation.
    pub(super) fn index_of(&self, op: usize) -> Option<usize> {
        self.0.iter().position(|(_, end)| op < *end).filter(|_| self.0.len() > 1)
    }

    /// Returns one result for each requested operation.
    pub(super) fn into_results(self, outcomes: &[Outcome], mut replaced: Replaced) -> Vec<OperationResult> {
        let mut start = 0;
        let results = self.0.into_iter().map(|(op, end)| {
            let range = std::mem::replace(&mut start, end)..end;
            let replaced = replaced.remove(&range.start).unwrap_or_default();
            operation_result(op, outcomes.get(range).unwrap_or_default(), replaced)
        });
        results.collect()
    }
}

/// The number of CRDT operations that `operation` becomes.
fn op_count(operation: &Operation) -> usize {
    match &operation.op {
        WriteOp::Add { elements, .. } | WriteOp::Rm { elements, .. } => elements.len().max(1),
        _ => 1,
    }
}

fn convert(operation: &Operation) -> Result<Vec<Op>, Failure> {
    let Operation { op, field, ttl_ms, ephemeral, concurrent, condition } = operation;
    let mut ops = plain_ops(parse_field(op.key(), field)?, op)?;
    if ops.is_empty() {
        return Err(Failure::new(Kind::BadRequest, "`sadd` and `srem` need at least one element"));
    }
    if *concurrent {
        ops = ops.into_iter().map(|op| Op::Concurrent { op: Box::new(op) }).collect();
    }
    if let Some(term) = term_of(*ttl_ms, *ephemeral)? {
        ops = ops.into_iter().map(|op| Op::Leased { term, op: Box::new(op) }).collect();
    }
    if let Some(condition) = condition.as_ref().map(condition_of).transpose()? {
        // Only the first CRDT operation gets the condition,
        // because later operations would see the first one's effect.
        ops[0] = Op::If { condition, op: Box::new(ops[0].clone()) };
    }
    Ok(ops)
}

fn term_of(ttl_ms: Option<u64>, ephemeral: bool) -> Result<Option<LeaseDuration>, Failure> {
    match (ttl_ms, ephemeral) {
        (None, false) => Ok(None),
        (None, true) => Ok(Some(LeaseDuration::Ephemeral)),
        (Some(ms), false) => Ok(Some(LeaseDuration::Ms(ms))),
        (Some(_), true) => {
            Err(Failure::new(Kind::BadRequest, "an operation has `ttl_ms` or `ephemeral`, not both"))
        }
    }
}

/// Converts `op` without its lease and its condition.
fn plain_ops(key: Key, op: &WriteOp) -> Result<Vec<Op>, Failure> {
    let each = |elements: &[Bytes], op: fn(Key, Value) -> Op| {
        elements.iter().map(|element| Ok(op(key.clone(), value_of(element)?))).collect()
    };
    Ok(vec![match op {
        WriteOp::Set { value, .. } => Op::Set { key, value: value_of(value)? },
        WriteOp::Del { kind, .. } => if_present(Op::Delete { key, kind: kind.map(kind_of).transpose()? }),
        WriteOp::Incr { by, .. } => Op::Increment { key, by: *by },
        WriteOp::Base { count, default, .. } => {
            let too_large = || Failure::new(Kind::Overflow, "the size of a counter's base is below 2^64");
            Op::Base { key, base: CounterBase::new(count.0, *default).ok_or_else(too_large)? }
        }
        WriteOp::Add { elements, .. } => return each(elements, |key, element| Op::Add { key, element }),
        WriteOp::Rm { elements, .. } => {
            return each(elements, |key, element| if_present(Op::Remove { key, element }));
        }
        WriteOp::Enable { .. } => Op::Enable { key },
        WriteOp::Disable { .. } => if_present(Op::Disable { key }),
    }])
}

/// Makes the removal of something absent succeed, so that a client can repeat a request whose reply it has
/// missed.
fn if_present(removal: Op) -> Op {
    Op::IfPresent { op: Box::new(removal) }
}

#[warn(clippy::wildcard_enum_match_arm)]
fn condition_of(condition: &Condition) -> Result<chinwag_crdt::Condition, Failure> {
    Ok(match condition {
        Condition::Absent => chinwag_crdt::Condition::Absent,
        Condition::Value(bytes) => chinwag_crdt::Condition::Value(value_of(bytes)?),
        Condition::Version(version) => chinwag_crdt::Condition::Version(*version),
        _ => return Err(Failure::new(Kind::BadRequest, "this daemon can't check such a condition")),
    })
}

fn value_of(bytes: &Bytes) -> Result<Value, Failure> {
    bytes.to_value().map_err(|e| Failure::new(Kind::TooLarge, e.to_string()).hint("chinwag file put PATH"))
}

fn kind_of(kind: CellKind) -> Result<chinwag_crdt::Kind, Failure> {
    let kinds = chinwag_crdt::Kind::ALL;
    kinds.into_iter().find(|known| cell_kind(*known) == kind).ok_or_else(|| {
        let kinds = kinds.map(chinwag_crdt::Kind::as_str).join(", ");
        Failure::new(Kind::BadRequest, format!("delete one type at a time: {kinds}"))
    })
}

/// Combines the outcomes of one requested operation.
fn operation_result(op: WriteOp, outcomes: &[Outcome], replaced: Vec<ReplacedValue>) -> OperationResult {
    let changed = || {
        let is_changed = |outcome: &&Outcome| matches!(outcome, Outcome::Elements { changed: true, .. });
        outcomes.iter().filter(is_changed).count() as u64
    };
    let size = || match outcomes.last() {
        Some(Outcome::Elements { len, .. }) => *len as u64,
        _ => 0,
    };
    match op {
        WriteOp::Set { key, value } => OperationResult::Set { key, value, replaced },
        WriteOp::Del { key, .. } => OperationResult::Del { key, changed: outcomes != [Outcome::Absent] },
        WriteOp::Incr { key, by } => {
            let sum = if let Some(Outcome::Count(sum)) = outcomes.last() { *sum } else { 0 };
            OperationResult::Incr { key, by, count: Count(sum) }
        }
        WriteOp::Base { key, count, .. } => OperationResult::Base { key, count },
        WriteOp::Add { key, .. } => OperationResult::Add { key, added: changed(), size: size() },
        WriteOp::Rm { key, .. } => OperationResult::Rm { key, removed: changed(), size: size() },
        WriteOp::Enable { key } => OperationResult::Enable { key },
        WriteOp::Disable { key } => OperationResult::Disable { key, changed: outcomes != [Outcome::Absent] },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::limits::BATCH_OPS_MAX;

    #[test]
    fn too_many_elements_are_refused_before_they_are_converted() {
        let add = |count| {
            let op = WriteOp::Add { key: "s".into(), elements: vec![Bytes::default(); count] };
            Batch::new(WriteRequest { ops: vec![op.into()], ..WriteRequest::default() })
        };
        assert!(add(BATCH_OPS_MAX).is_ok());
        assert_eq!(add(BATCH_OPS_MAX + 1).err().map(|why| why.kind), Some(Kind::TooLarge));
    }
}
