//! What a reader gets for a key.

use crate::{Dot, Hlc, Kind};
use chinwag_base::Value;
use std::collections::BTreeMap;

/// The visible content of a key, as a read returns it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Read {
    /// A register.
    Register {
        /// The value shown among concurrent ones: the highest timestamp, then the highest replica id.
        value: Value,
        /// All concurrent values, the winner first.
        siblings: Vec<Sibling>,
    },
    /// A counter's total, exact.
    Counter(i128),
    /// A set's elements, sorted.
    Set(Vec<Value>),
    /// A flag that is on.
    Flag,
    /// A map's fields, by name.
    Map(BTreeMap<String, Read>),
    /// Values of several kinds, written concurrently, until one kind is deleted.
    Conflict(Vec<Read>),
}

impl Read {
    /// Number of values in this result; each element of a set and each field of a map counts.
    pub fn values(&self) -> usize {
        match self {
            Read::Register { .. } | Read::Counter(_) | Read::Flag => 1,
            Read::Set(elements) => elements.len(),
            Read::Map(fields) => fields.values().map(Read::values).sum(),
            Read::Conflict(reads) => reads.iter().map(Read::values).sum(),
        }
    }

    /// The kind of the value; `None` for a conflict.
    pub fn kind(&self) -> Option<Kind> {
        match self {
            Read::Register { .. } => Some(Kind::Register),
            Read::Counter(_) => Some(Kind::Counter),
            Read::Set(_) => Some(Kind::Set),
            Read::Flag => Some(Kind::Flag),
            Read::Map(_) => Some(Kind::Map),
            Read::Conflict(_) => None,
        }
    }
}

/// One of a register's concurrent values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sibling {
    /// The value.
    pub value: Value,
    /// When the value was written, by the writer's clock.
    pub hlc: Hlc,
    /// The dot of the write.
    pub dot: Dot,
}
