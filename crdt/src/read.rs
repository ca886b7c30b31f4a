//! What a reader gets for a key.
//!
//! For example, if ada and bob have set a key at the same time, a read returns a [`KeyContent::Register`]
//! with the later value, and with both values as its *siblings*.

use crate::{Dot, Expiry, Hlc, Kind};
use chinwag_base::{Digest, Value};
use std::collections::{BTreeMap, BTreeSet};

/// A key's content, with its [version](crate::Replica::version) and its
/// [expiries](crate::Replica::expiries).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRead {
    pub content: KeyContent,
    pub version: Option<Digest>,
    pub expiries: Vec<Expiry>,
}

/// The visible content of a key, as a read returns it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyContent {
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
    Map(BTreeMap<String, KeyContent>),
    /// Values of several kinds, written concurrently, until one kind is deleted.
    Conflict(Vec<KeyContent>),
}

impl KeyContent {
    /// Number of values in this result; each element of a set and each field of a map counts.
    pub fn values(&self) -> usize {
        match self {
            KeyContent::Register { .. } | KeyContent::Counter(_) | KeyContent::Flag => 1,
            KeyContent::Set(elements) => elements.len(),
            KeyContent::Map(fields) => fields.values().map(KeyContent::values).sum(),
            KeyContent::Conflict(reads) => reads.iter().map(KeyContent::values).sum(),
        }
    }

    /// The kind of the value; `None` for a conflict.
    pub fn kind(&self) -> Option<Kind> {
        match self {
            KeyContent::Register { .. } => Some(Kind::Register),
            KeyContent::Counter(_) => Some(Kind::Counter),
            KeyContent::Set(_) => Some(Kind::Set),
            KeyContent::Flag => Some(Kind::Flag),
            KeyContent::Map(_) => Some(Kind::Map),
            KeyContent::Conflict(_) => None,
        }
    }
}

/// One of a register's concurrent values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sibling {
    pub value: Value,
    /// When the value was written, by the writer's clock.
    pub hlc: Hlc,
    pub dot: Dot,
}

impl Sibling {
    /// The first sibling with each value. A register is in conflict if there are several.
    ///
    /// Siblings with equal values all stay stored, because each has its own lease, and a delete may have seen
    /// only one of them.
    pub fn distinct(siblings: &[Sibling]) -> Vec<&Sibling> {
        let mut seen = BTreeSet::new();
        siblings.iter().filter(|sibling| seen.insert(&sibling.value)).collect()
    }
}
