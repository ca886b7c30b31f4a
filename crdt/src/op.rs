//! Client operations, and how they become entries.
//!
//! An [`Op`] says what a client wants, such as "remove milk from the set". Other replicas may hold other
//! values, so the operation itself isn't sent. It is *planned* against this replica's cell, which gives an
//! [`Effect`] and the ids (*dots*) of the writes to remove: here, those that have added "milk". These two
//! become the [`Entry`](crate::Entry) that all replicas apply.

mod error;

pub use error::OpError;

use crate::lease::Shown;
use crate::types::counter::Counter;
use crate::{Condition, CounterBase, Dot, Dots, Effect, KeyContent, Kind, LeaseDuration, Sibling};
use chinwag_base::limits::{ELEMENT_BYTES_MAX, RESTORED_VALUES_MAX, SET_ELEMENTS_MAX};
use chinwag_base::{Key, Value};
use serde::{Deserialize, Serialize};

/// One operation on one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Writes a value to a register, replacing all values that this replica has.
    Set { key: Key, value: Value },
    /// Deletes a register, a set, a flag or a map, or resets a counter. Removes only the writes that this
    /// replica has seen.
    Delete {
        /// The key that the operation changes.
        key: Key,
        /// The kind. Needed only to resolve a conflict of several kinds.
        kind: Option<Kind>,
    },
    /// Adds to a counter, which starts at 0.
    Increment {
        key: Key,
        /// The amount; negative to subtract.
        by: i64,
    },
    /// Adds an element to a set. Adding an existing element is still a write,
    /// and wins over a concurrent remove.
    Add { key: Key, element: Value },
    /// Removes an element from a set.
    Remove { key: Key, element: Value },
    /// Enables a flag. Enabling an enabled flag is still a write, and wins over a concurrent disable.
    Enable { key: Key },
    /// Disables a flag. A disabled flag doesn't exist.
    Disable { key: Key },
    /// Writes a value, an element or a flag with a lease.
    Leased { term: LeaseDuration, op: Box<Op> },
    /// Performs an operation only if a condition is true.
    /// The condition sees the effects of all earlier staged writes.
    If {
        /// The condition on the key's current content.
        condition: Condition,
        op: Box<Op>,
    },
    /// Performs a delete, remove or disable.
    /// If its target is absent, it writes nothing instead of failing its batch.
    IfPresent {
        /// The wrapped operation. Its conditions are checked in either case.
        op: Box<Op>,
    },
    /// Performs an operation as if its writer had seen neither the key's values nor its other
    /// kinds, which therefore stay. This restores a conflict: the entries are those that concurrent writers
    /// would have made.
    Concurrent { op: Box<Op> },
    /// Gives a counter a value: resets what this replica has of it, and writes a base.
    Base { key: Key, base: CounterBase },
}

impl Op {
    /// The key that the operation changes.
    pub fn key(&self) -> &Key {
        match self {
            Op::Set { key, .. }
            | Op::Delete { key, .. }
            | Op::Increment { key, .. }
            | Op::Base { key, .. }
            | Op::Add { key, .. }
            | Op::Remove { key, .. }
            | Op::Enable { key }
            | Op::Disable { key } => key,
            Op::If { op, .. } | Op::IfPresent { op } | Op::Leased { op, .. } | Op::Concurrent { op } => {
                op.key()
            }
        }
    }

    /// The operation without conditions and lease.
    pub fn bare(&self) -> &Op {
        let (_, _, bare) = self.split_conditions_and_lease();
        bare
    }

    pub fn has_condition(&self) -> bool {
        let (conditions, _, _) = self.split_conditions_and_lease();
        !conditions.is_empty()
    }

    /// Whether an absent target is not an error.
    pub(crate) fn allows_absent(&self) -> bool {
        match self {
            Op::If { op, .. } | Op::Leased { op, .. } | Op::Concurrent { op } => op.allows_absent(),
            op => matches!(op, Op::IfPresent { .. }),
        }
    }

    /// Whether the operation is wrapped in [`Op::Concurrent`].
    pub(crate) fn is_concurrent(&self) -> bool {
        match self {
            Op::If { op, .. } | Op::IfPresent { op } | Op::Leased { op, .. } => op.is_concurrent(),
            op => matches!(op, Op::Concurrent { .. }),
        }
    }

    /// Splits the operation into its conditions, its lease duration and the innermost operation.
    pub(crate) fn split_conditions_and_lease(&self) -> (Vec<&Condition>, Option<LeaseDuration>, &Op) {
        let mut conditions = Vec::new();
        let mut term = None;
        let mut op = self;
        loop {
            op = match op {
                Op::If { condition, op } => {
                    conditions.push(condition);
                    op
                }
                Op::Leased { term: how_long, op } => {
                    term.get_or_insert(*how_long);
                    op
                }
                Op::IfPresent { op } | Op::Concurrent { op } => op,
                bare => return (conditions, term, bare),
            };
        }
    }

    /// The kind that the operation's key must have or will get; `None` if any kind is allowed.
    pub(crate) fn kind(&self) -> Option<Kind> {
        match self {
            Op::Set { .. } => Some(Kind::Register),
            Op::Increment { .. } | Op::Base { .. } => Some(Kind::Counter),
            Op::Add { .. } | Op::Remove { .. } => Some(Kind::Set),
            Op::Enable { .. } | Op::Disable { .. } => Some(Kind::Flag),
            Op::Delete { .. } => None,
            Op::If { op, .. } | Op::IfPresent { op } | Op::Leased { op, .. } | Op::Concurrent { op } => {
                op.kind()
            }
        }
    }

    /// The effect of this operation on `cell` when written as `dot`, and the dots that it removes.
    /// Not for deletes ([`plan_delete`]).
    pub(crate) fn plan(&self, cell: Shown<'_>, dot: Dot) -> Result<Plan, OpError> {
        let op = self.bare();
        let is_concurrent = self.is_concurrent();
        if !is_concurrent && let Some(wanted) = op.kind() {
            expect_kind(op.key(), cell, wanted)?;
        }

        let absent = Counter::default();
        let counter = cell.counter().unwrap_or(&absent);
        match op {
            Op::Set { key, .. } if is_concurrent && cell.values().count() >= RESTORED_VALUES_MAX => {
                Err(OpError::RegisterFull { key: key.clone() })
            }
            Op::Set { value, .. } => {
                let replaced = if is_concurrent { Dots::new() } else { cell.dots(Kind::Register) };
                Ok((Effect::Set { value: value.clone() }, replaced))
            }
            Op::Increment { key, by } => {
                let run = counter.run_after_increment(dot, *by);
                let run = run.ok_or_else(|| OpError::Overflow { key: key.clone() })?;
                Ok((Effect::Count { run }, Dots::new()))
            }
            Op::Base { key, .. } if is_concurrent && counter.bases.iter().count() >= RESTORED_VALUES_MAX => {
                Err(OpError::RegisterFull { key: key.clone() })
            }
            Op::Base { base, .. } => {
                let seen = if is_concurrent { &absent } else { counter };
                Ok((Effect::Base { base: *base, baselines: seen.baselines() }, seen.bases.dots().collect()))
            }
            Op::Add { key, element } => plan_add(key, element, cell),
            Op::Remove { key, element } => {
                let removed: Dots = cell.dots_of(element).collect();
                if removed.is_empty() {
                    return Err(OpError::NoSuchElement { key: key.clone(), element: element.clone() });
                }
                Ok((Effect::Remove, removed))
            }
            Op::Enable { .. } => Ok((Effect::Enable, cell.dots(Kind::Flag))),
            Op::Disable { key } => {
                let seen = cell.dots(Kind::Flag);
                if seen.is_empty() {
                    return Err(OpError::NoSuchKey { key: key.clone() });
                }
                Ok((Effect::Delete, seen))
            }
            Op::Delete { key, .. } => Err(OpError::NoSuchKey { key: key.clone() }),
            Op::If { op, .. } | Op::IfPresent { op } | Op::Leased { op, .. } | Op::Concurrent { op } => {
                op.plan(cell, dot)
            }
        }
    }

    /// The outcome of this operation on `cell`, provided that [`Op::plan`] allows it.
    pub(crate) fn outcome(&self, cell: Shown<'_>) -> Outcome {
        match self {
            Op::Increment { by, .. } => {
                let total = cell.counter().map_or(0, |counter| counter.total());
                Outcome::Count(total.saturating_add(i128::from(*by)))
            }
            Op::Add { element, .. } => {
                let changed = !cell.contains(element);
                Outcome::Elements { changed, len: cell.set_len() + usize::from(changed) }
            }
            Op::Remove { .. } => Outcome::Elements { changed: true, len: cell.set_len().saturating_sub(1) },
            Op::Set { key, value } if cell.values().count() > 1 => outcome_of_set(key, value, cell),
            Op::Concurrent { op } if matches!(op.bare(), Op::Set { .. }) => Outcome::Done,
            Op::Set { .. } | Op::Base { .. } | Op::Delete { .. } | Op::Enable { .. } | Op::Disable { .. } => {
                Outcome::Done
            }
            Op::If { op, .. } | Op::IfPresent { op } | Op::Leased { op, .. } | Op::Concurrent { op } => {
                op.outcome(cell)
            }
        }
    }
}

/// The result of one operation, as it will be after the commit. Staging already fixes the state that the
/// entry is applied to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The operation has no further result.
    Done,
    /// The target of an [`Op::IfPresent`] is absent, so the operation wrote nothing.
    Absent,
    /// An [`Op::Set`] has ended a conflict.
    Resolved {
        key: Key,
        /// The values of the conflict other than the written one, the winner first.
        replaced: Vec<Sibling>,
    },
    /// The counter has this sum.
    Count(i128),
    /// The set has `len` elements. `changed` is false if an added element was in the set before,
    /// or a removed one wasn't.
    Elements {
        /// Whether the operation changed which elements there are.
        changed: bool,
        /// The number of elements.
        len: usize,
    },
}

/// A planned write: its effect, and the dots that it removes.
pub(crate) type Plan = (Effect, Dots);

/// The write that deletes a cell's content of one kind.
pub(crate) fn plan_delete(kind: Kind, cell: Shown<'_>) -> Plan {
    let effect = match (kind, cell.counter()) {
        (Kind::Counter, Some(counter)) => Effect::Reset { baselines: counter.baselines() },
        _ => Effect::Delete,
    };
    (effect, cell.dots(kind))
}

/// The outcome of writing `value` to a register with several siblings.
fn outcome_of_set(key: &Key, value: &Value, cell: Shown<'_>) -> Outcome {
    let Some(KeyContent::Register { siblings, .. }) = cell.read_kind(Kind::Register) else {
        return Outcome::Done;
    };
    let conflict = Sibling::distinct(&siblings);
    if conflict.len() < 2 {
        return Outcome::Done;
    }
    let replaced = conflict.into_iter().filter(|sibling| sibling.value != *value).cloned().collect();
    Outcome::Resolved { key: key.clone(), replaced }
}

fn plan_add(key: &Key, element: &Value, cell: Shown<'_>) -> Result<Plan, OpError> {
    let len = element.as_bytes().len();
    if len > ELEMENT_BYTES_MAX {
        return Err(OpError::ElementTooLong { key: key.clone(), len });
    }
    let removed: Dots = cell.dots_of(element).collect();
    if removed.is_empty() && cell.set_len() >= SET_ELEMENTS_MAX {
        return Err(OpError::SetFull { key: key.clone() });
    }
    Ok((Effect::Add { element: element.clone() }, removed))
}

/// Checks that the cell is of the `wanted` kind or has no live value.
fn expect_kind(key: &Key, cell: Shown<'_>, wanted: Kind) -> Result<(), OpError> {
    let kinds: Vec<Kind> = cell.kinds().collect();
    match kinds[..] {
        [] => Ok(()),
        [is] if is == wanted => Ok(()),
        [is] => Err(OpError::WrongKind { key: key.clone(), is, wanted }),
        _ => Err(OpError::Conflict { key: key.clone(), kinds }),
    }
}
