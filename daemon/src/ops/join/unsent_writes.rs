//! The writes of a removed member that never reached the overlay.
//!
//! A machine that joins again starts from the overlay's state, because its last writes may have been made with a stolen key. The
//! keys that contain such writes are saved in the format of `chinwag data export`, for a person to review and import. Which writes the
//! overlay lacks is known only after the join, when the old store is closed. So all keys that this node wrote are saved first,
//! and the file is reduced afterwards.

use crate::engine::Engine;
use crate::events::Reporter;
use crate::ops::read::cells_of;
use crate::store::export;
use chinwag_api::{Cell, CellsQuery, Failure, Kind, Unsent};
use chinwag_base::Key;
use chinwag_crdt::Dot;
use chinwag_node::Node;
use std::path::{Path, PathBuf};

/// The keys that contain writes of this node, each with the dots of these writes.
pub(super) struct UnsentWrites {
    file: PathBuf,
    keys: Vec<(Cell, Vec<Dot>)>,
}

impl UnsentWrites {
    /// Collects all keys that the removed member has written. `dir` is its data directory.
    pub(super) async fn collect(engine: &Engine, dir: &Path) -> Result<Self, Failure> {
        let me = engine.id();
        let (mut keys, mut after) = (Vec::new(), None);
        loop {
            let page = cells_of(engine, CellsQuery { cursor: after, ..CellsQuery::default() }).await?;
            after = page.next;
            let with_own_writes = move |node: &Node, _: &Reporter, _| {
                let with_dots = |cell: Cell| {
                    let key: Key = cell.key.parse().ok()?;
                    let writes = node.gossip().replica().writes_in(&key);
                    let own: Vec<Dot> = writes.filter(|dot| dot.replica.node == me).collect();
                    (!own.is_empty()).then_some((cell, own))
                };
                page.cells.into_iter().filter_map(with_dots).collect::<Vec<_>>()
            };
            keys.extend(engine.query(with_own_writes).await?);
            if after.is_none() {
                return Ok(UnsentWrites { file: dir.join(format!("unsent-{me}.jsonl")), keys });
            }
        }
    }

    /// Writes the file durably, unless there are no keys.
    pub(super) fn save(&self) -> Result<(), Failure> {
        if self.keys.is_empty() {
            return Ok(());
        }
        export::replace(&self.file, self.keys.iter().map(|(cell, _)| cell))
            .map_err(|error| self.failure(&error))
    }

    /// Drops the keys whose writes the overlay has, and rewrites the file. Returns `None` if no key is left.
    pub(super) async fn retain_missing(mut self, engine: &Engine) -> Result<Option<Unsent>, Failure> {
        if self.keys.is_empty() {
            return Ok(None);
        }
        let overlay_clock = |node: &Node, _: &Reporter, _| {
            let replica = node.gossip().replica();
            let mut clock = replica.clock().clone();
            // A state transfer may still be running, but it sends its vector clock first.
            replica.session().into_iter().for_each(|session| clock.merge(&session.clock));
            clock
        };
        let clock = engine.query(overlay_clock).await?;
        self.keys.retain(|(_, dots)| dots.iter().any(|dot| !clock.covers(*dot)));
        if self.keys.is_empty() {
            return std::fs::remove_file(&self.file).map(|()| None).map_err(|error| self.failure(&error));
        }
        self.save()?;
        Ok(Some(Unsent { keys: self.keys.len() as u64, file: self.file.display().to_string() }))
    }

    fn failure(&self, error: &std::io::Error) -> Failure {
        let message = format!("cannot save this machine's unsent writes to {}", self.file.display());
        Failure::new(Kind::Storage, message).because(error.to_string())
    }
}
