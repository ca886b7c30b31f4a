//! What a reader gets for a key.
//!
//! For example, if ada and bob have set a key at the same time, a read returns a [`KeyContent::Register`]
//! with the later value, and with both values as its *siblings*.

use crate::{Dot, Dots, Expiry, Hlc, Kind};
use chinwag_base::{Digest, Value};
use std::collections::{BTreeMap, BTreeSet};

/// A key's content, with its [version](crate::Replica::version), its [expiries](crate::Replica::expiries)
/// and its [increments](crate::Replica::increments).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRead {
    pub content: KeyContent,
    pub version: Option<Digest>,
    pub expiries: Vec<Expiry>,
    pub increments: Option<Dots>,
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
    Counter {
        /// The exact total.
        total: i128,
        /// If concurrent imports have given the counter different bases: the total under each, in decimal
        /// digits, the winner first. Otherwise empty.
        siblings: Vec<Sibling>,
    },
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
    /// A counter without a conflict.
    pub fn counter(total: i128) -> Self {
        KeyContent::Counter { total, siblings: Vec::new() }
    }

    /// Number of values in this result; each element of a set and each field of a map counts.
    pub fn values(&self) -> usize {
        match self {
            KeyContent::Register { .. } | KeyContent::Counter { .. } | KeyContent::Flag => 1,
            KeyContent::Set(elements) => elements.len(),
            KeyContent::Map(fields) => fields.values().map(KeyContent::values).sum(),
            KeyContent::Conflict(reads) => reads.iter().map(KeyContent::values).sum(),
        }
    }

    /// The kind of the value; `None` for a conflict.
    pub fn kind(&self) -> Option<Kind> {
        match self {
            KeyContent::Register { .. } => Some(Kind::Register),
            KeyContent::Counter { .. } => Some(Kind::Counter),
            KeyContent::Set(_) => Some(Kind::Set),
            KeyContent::Flag => Some(Kind::Flag),
            KeyContent::Map(_) => Some(Kind::Map),
            KeyContent::Conflict(_) => None,
        }
    }
}

/// One of the concurrent values of a register or a counter.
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
