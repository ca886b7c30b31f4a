//! Turning the edits of clients into signed changes of cells.
//!
//! For example, ada puts "green" under a key that has the value "red". The change has the new value under a
//! new id (a *dot*), and a removal of the dot of "red" (`cell.rs`).
//!
//! # Putting a cell in one round trip
//! A put names the values that it replaces, so it must have seen them. It uses the state that this node holds
//! as an owner or saw last. If owners report an older value that the put hadn't seen, it is repeated as a
//! *new* write that has seen that value. So a put of a new or recently seen key takes one round trip, any
//! other takes two. A value put within a quarter of a second after it started, by the writers' clocks, isn't
//! replaced: both are kept. A delete needs the current state, so it reads first.

use super::cell_cache::CellCache;
use super::work::{RoundKind, TimedEdit};
use crate::cell::{Cell, Edit};
use crate::context::Context;
use crate::distance::Id;
use crate::io::{DhtError, RecordOp};
use crate::owner::Store;
use crate::quorum::Quorum;
use crate::record::{Record, RecordKey};
use chinwag_base::Key;
use chinwag_crdt::{Dot, HlcClock};

pub(super) struct CellWriter {
    hlc: HlcClock,
    cache: CellCache,
}

impl Default for CellWriter {
    fn default() -> Self {
        CellWriter { hlc: HlcClock::new(), cache: CellCache::default() }
    }
}

impl CellWriter {
    /// Returns the first round of a client's operation, and the quorum that the client has chosen.
    pub(super) fn plan(
        &mut self,
        cx: &Context,
        store: &Store,
        op: RecordOp,
    ) -> Result<(RoundKind, Option<Quorum>), DhtError> {
        Ok(match op {
            RecordOp::Put { key, edit, expires, quorum } => {
                (self.plan_put(cx, store, key, (edit, expires))?, quorum)
            }
            RecordOp::PutBlob { bytes, expires, quorum } => {
                let wall = cx.wall();
                let record = Record::blob(bytes, cx.me(), wall).until(expires, wall).validate(wall)?;
                (RoundKind::put(record.into_record(), None), quorum)
            }
            RecordOp::PutChunk { bytes, pin, may_be_stored, quorum } => {
                let record =
                    Record::blob(bytes, cx.me(), cx.wall()).pinned(pin).validate(cx.wall())?.into_record();
                if may_be_stored || store.held(&record.key.id()).is_some() {
                    (RoundKind::pin(record), quorum)
                } else {
                    (RoundKind::put(record, None), quorum)
                }
            }
            RecordOp::Get { key, quorum } => (RoundKind::Get { key, then: None, found: None }, quorum),
            RecordOp::GetChunk { hash } => {
                (RoundKind::Get { key: RecordKey::Blob(hash), then: None, found: None }, None)
            }
            RecordOp::Find { key } => (RoundKind::Find { key }, None),
        })
    }

    fn plan_put(
        &mut self,
        cx: &Context,
        store: &Store,
        key: Key,
        edit: TimedEdit,
    ) -> Result<RoundKind, DhtError> {
        if edit.0 == Edit::Delete {
            return Ok(RoundKind::Get { key: RecordKey::Cell(key), then: Some(edit), found: None });
        }
        let id = RecordKey::Cell(key.clone()).id();
        let stored = store.newest(&id, cx.wall()).and_then(|entry| entry.cell());
        let known = stored.or(self.cache.get(&id)).cloned().unwrap_or_default();
        let record = self.write(cx, &key, &known, &edit)?;
        Ok(RoundKind::put(record, Some(edit)))
    }

    /// Builds the signed record that applies `edit` to the cell `key`, whose last known state is `known`.
    pub(super) fn write(
        &mut self,
        cx: &Context,
        key: &Key,
        known: &Cell,
        (edit, expires): &TimedEdit,
    ) -> Result<Record, DhtError> {
        let id = RecordKey::Cell(key.clone()).id();
        let wall = cx.wall();
        self.observe(cx, known);
        let dot = Dot::new(cx.replica(), self.cache.next_counter(&id));
        let mut delta = known.plan(edit, dot, self.hlc.tick(wall), *expires)?;
        delta.sign(key, cx.signer());
        let record = Record::cell(key.clone(), delta.clone(), wall).validate(wall)?.into_record();
        // A delete adds no value, so it hasn't used its dot.
        if !delta.is_deleted() {
            self.cache.consume_counter(&id);
        }
        let mut after = known.clone();
        if after.join(&delta).is_ok() {
            self.cache.insert(id, &after);
        }
        Ok(record)
    }

    /// Advances the hybrid clock past the cell's values.
    pub(super) fn observe(&mut self, cx: &Context, cell: &Cell) {
        if let Some(latest) = cell.latest() {
            self.hlc.observe(latest, cx.wall());
        }
    }

    /// Caches the result of a get.
    pub(super) fn remember(&mut self, id: Id, cell: &Cell) {
        self.cache.insert(id, cell);
    }
}
