//! Incremental bookkeeping: how a change to a cell affects the digest and the memory in use.
//!
//! For example, a write replaces "red" by "green". The register subtracts the hash and the size of "red" from
//! a [`CellDelta`], and adds those of "green". The store then applies that delta to its totals.
//!
//! The digest of the state is the sum of one hash (a *term*) per live dot, per replica's share of a counter,
//! and per pending removal. A change adds and subtracts terms,
//! so its cost does not depend on how large the state is.

use crate::compact_dot::{CompactDot, Writer, Writers};
use crate::lease::LeaseChange;
use crate::{Dot, IncrementRun};
use chinwag_base::{Digest, Key, ReplicaId, Value};
use std::collections::BTreeMap;

/// Builds the bytes that are hashed into one term of a digest. Variable-length fields are length-prefixed, so
/// different items never have the same bytes.
pub(crate) struct TermBuilder(Vec<u8>);

/// Initial capacity: enough for a key and a value of usual length without reallocation.
const TERM_CAPACITY_BYTES: usize = 320;

impl TermBuilder {
    /// Starts the bytes of a digest term. The string `domain` separates the hashes of different kinds of
    /// items.
    pub(crate) fn new(domain: &'static str) -> Self {
        TermBuilder(Digest::prefix(domain, TERM_CAPACITY_BYTES))
    }

    pub(crate) fn of_key(domain: &'static str, key: &Key) -> Self {
        TermBuilder::new(domain).bytes(key.as_str().as_bytes())
    }

    pub(crate) fn bytes(mut self, bytes: &[u8]) -> Self {
        self = self.number(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
        self
    }

    pub(crate) fn number(mut self, n: u64) -> Self {
        self.0.extend_from_slice(&n.to_le_bytes());
        self
    }

    pub(crate) fn replica(mut self, replica: ReplicaId) -> Self {
        self.0.extend_from_slice(replica.node.as_bytes());
        self.number(replica.generation.get())
    }

    pub(crate) fn dot(self, dot: Dot) -> Self {
        self.replica(dot.replica).number(dot.counter)
    }

    pub(crate) fn run(self, run: IncrementRun) -> Self {
        self.number(run.start).number(run.last).number(run.plus).number(run.minus)
    }

    pub(crate) fn digest(self) -> Digest {
        Digest::of_prefixed(&self.0)
    }
}

/// The effect of one change on the digest and the size of its key's cell.
pub(crate) struct CellDelta<'a> {
    pub(crate) key: &'a Key,
    /// The cell's digest before the change; `None` if the digest isn't needed.
    before: Option<Digest>,
    /// The shared writer ids; `None` for a copy that isn't kept.
    writers: Option<&'a mut Writers>,
    /// The amount to add to the digests of the cell and the state. Sums wrap, so it may represent a decrease.
    pub(crate) digest: Digest,
    /// Bytes of metadata added.
    pub(crate) bytes_more: usize,
    /// Bytes of metadata removed.
    pub(crate) bytes_less: usize,
    /// Leases added or removed.
    pub(crate) leases: Vec<LeaseChange>,
    /// The elements whose dots have changed, and whether watchers saw each of them before. `None` unless they
    /// are needed (`lease/marks.rs`).
    pub(crate) were_shown: Option<BTreeMap<Value, bool>>,
}

impl<'a> CellDelta<'a> {
    /// Creates an empty delta for a stored cell whose digest is `before`.
    pub(crate) fn new(key: &'a Key, before: Digest, writers: &'a mut Writers) -> Self {
        CellDelta { before: Some(before), writers: Some(writers), ..CellDelta::of_copy(key) }
    }

    /// Creates a delta for a temporary copy of a cell. It computes no digest terms.
    pub(crate) fn of_copy(key: &'a Key) -> Self {
        CellDelta {
            key,
            before: None,
            writers: None,
            digest: Digest::EMPTY,
            bytes_more: 0,
            bytes_less: 0,
            leases: Vec::new(),
            were_shown: None,
        }
    }

    /// The shared id of a writer.
    pub(crate) fn writer(&mut self, id: ReplicaId) -> Writer {
        match &mut self.writers {
            Some(writers) => writers.writer(id),
            None => id.into(),
        }
    }

    pub(crate) fn compact(&mut self, dot: Dot) -> CompactDot {
        CompactDot::new(self.writer(dot.replica), dot.counter)
    }

    pub(crate) fn add(&mut self, term: impl FnOnce(&Key) -> Digest, bytes: usize) {
        if self.before.is_some() {
            self.digest += term(self.key);
        }
        self.bytes_more += bytes;
    }

    pub(crate) fn subtract(&mut self, term: impl FnOnce(&Key) -> Digest, bytes: usize) {
        if self.before.is_some() {
            self.digest -= term(self.key);
        }
        self.bytes_less += bytes;
    }

    /// Records the removal of all of a cell's content. Subtracts the cell's known digest instead of hashing
    /// the content again.
    pub(crate) fn subtract_all(&mut self, bytes: usize) {
        if let Some(before) = self.before {
            self.digest = Digest::EMPTY - before;
        }
        self.bytes_less += bytes;
    }
}
