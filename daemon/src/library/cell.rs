//! The results of reads: a key's content, and its earlier values.

use super::time::from_unix_ms;
use super::{AppliedOp, Bytes, CellKind, Digest};
use chinwag_api as api;
use std::collections::BTreeMap;
use std::time::SystemTime;

/// A key with its content; see [`Node::cell`](super::Node::cell).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cell {
    /// The key.
    pub key: String,
    /// The type and the value.
    pub content: Content,
    /// The earliest expiry of any value in the cell.
    pub expires_at: Option<SystemTime>,
    /// Whether any value in the cell is [ephemeral](super::Write::ephemeral).
    pub is_ephemeral: bool,
    /// The version for [`Condition::Version`](super::Condition::Version). Every write to the key changes it.
    pub version: Option<Digest>,
}

impl Cell {
    pub(super) fn new(cell: api::Cell) -> Self {
        Cell {
            key: cell.key,
            content: Content::new(cell.content),
            expires_at: cell.expires_unix_ms.map(from_unix_ms),
            is_ephemeral: cell.ephemeral,
            version: cell.version,
        }
    }
}

/// The type and the value of a key, or of a field of a map.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Content {
    /// One value, as [`Node::set`](super::Node::set) writes it.
    #[non_exhaustive]
    Register {
        /// The value. Of concurrently written values, all members choose the same.
        value: Bytes,
        /// The other values that were written concurrently, which the next write replaces too.
        /// [`Node::past`](super::Node::past) has their writers.
        concurrent: Vec<Bytes>,
    },
    /// A counter's sum.
    Counter(i128),
    /// A set's elements, sorted.
    Set(Vec<Bytes>),
    /// A flag that is on. A flag that is off doesn't exist.
    Flag,
    /// A map's fields, by name.
    Map(BTreeMap<String, Content>),
    /// Contents of several types, written concurrently to one key.
    /// [`Write::only_kind`](super::Write::only_kind) resolves the conflict.
    Conflict(Vec<Content>),
}

impl Content {
    /// A register's value; `None` for another type.
    pub fn value(&self) -> Option<&Bytes> {
        if let Content::Register { value, .. } = self { Some(value) } else { None }
    }

    /// A register's value as text; `None` for another type, or if the value is not UTF-8.
    pub fn text(&self) -> Option<&str> {
        self.value()?.as_text()
    }

    /// A counter's sum; `None` for another type.
    pub fn count(&self) -> Option<i128> {
        if let Content::Counter(count) = self { Some(*count) } else { None }
    }

    /// A set's elements, sorted; `None` for another type.
    pub fn elements(&self) -> Option<&[Bytes]> {
        if let Content::Set(elements) = self { Some(elements) } else { None }
    }

    /// The type of the content.
    pub fn kind(&self) -> CellKind {
        match self {
            Content::Register { .. } => CellKind::Register,
            Content::Counter(_) => CellKind::Counter,
            Content::Set(_) => CellKind::Set,
            Content::Flag => CellKind::Flag,
            Content::Map(_) => CellKind::Map,
            Content::Conflict(_) => CellKind::Conflict,
        }
    }

    #[warn(clippy::wildcard_enum_match_arm)]
    pub(super) fn new(content: api::Content) -> Self {
        match content {
            api::Content::Register { value, siblings } => {
                let values = siblings.into_iter().map(|sibling| sibling.value);
                let concurrent = values.filter(|other| *other != value).collect();
                Content::Register { value, concurrent }
            }
            api::Content::Counter { count, .. } => Content::Counter(count.0),
            api::Content::Set { elements } => Content::Set(elements),
            api::Content::Flag { .. } => Content::Flag,
            api::Content::Map { fields } => {
                Content::Map(fields.into_iter().map(|(name, field)| (name, Content::new(field))).collect())
            }
            api::Content::Conflict { contents } => {
                Content::Conflict(contents.into_iter().map(Content::new).collect())
            }
            _ => unreachable!("the lint above requires an arm for each variant"),
        }
    }
}

/// A current or an earlier write; see [`Node::past`](super::Node::past).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PastWrite {
    /// The operation. One increment is the sum of a member's increments within an hour.
    pub what: AppliedOp,
    /// The writer's name; `None` for a deletion that a state transfer has brought.
    pub origin: Option<String>,
    /// The time of the write, by the writer's clock. Without a writer, the time of its arrival.
    pub at: SystemTime,
    /// Whether the key still has this value.
    pub is_current: bool,
    /// Whether the key has, or had, a concurrently written value beside this one.
    pub is_concurrent: bool,
    /// Whether the key may have had values between this write and the next newer one, which this node has not
    /// kept. So this is not known to be the write before that one.
    pub has_gap_after: bool,
}

impl PastWrite {
    pub(super) fn new(write: api::PastWrite) -> Self {
        PastWrite {
            what: AppliedOp::new(write.what),
            origin: write.origin,
            at: from_unix_ms(write.at_unix_ms),
            is_current: write.current,
            is_concurrent: write.concurrent,
            has_gap_after: write.gap_after,
        }
    }
}
