//! Known losses: which reads a replica can't answer after damage to its disk.
//!
//! A replica is *incomplete* from the start that notices a loss until it has caught up with its peers, which
//! `gossip` decides, or an operator accepts the loss. Meanwhile an absent key may be a lost one, and a
//! present one may be a fragment or an older value.

use crate::{Bundle, Checkpoint, Clock, Dot, KeyContent, Replica, Row, Staged};
use chinwag_base::{Generation, Key, NodeId, ReplicaId, ReservedPrefix, WallTime};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What a replica knows of its own losses. It is part of the [`Checkpoint`], which also replaces the evidence
/// of lost rows, so no crash can separate the two.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Loss {
    pub lost: Lost,
    /// The generation that noticed the last loss. It outlasts the incomplete state, because the write that
    /// finished an earlier upload may be lost for good.
    pub noticed_by: Option<Generation>,
    /// Whether a cell that names a file was quarantined. It outlasts the incomplete state too.
    pub has_lost_names: bool,
    /// After lost rows, the members that have been in sync since; `None` once that is all of them.
    pub synced: Option<BTreeSet<NodeId>>,
}

/// What an incomplete replica has lost.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub enum Lost {
    /// The replica is complete.
    #[default]
    Nothing,
    /// The cells of these keys were quarantined.
    Keys(BTreeSet<Key>),
    /// Rows of the log, which may have changed any key.
    Rows,
}

impl Loss {
    /// Records a quarantined cell. The next [`Replica::recovered`] counts as noticing it.
    pub fn add_key(&mut self, key: Key) {
        self.has_lost_names |= ReservedPrefix::of(key.as_str()) == Some(ReservedPrefix::Files);
        match &mut self.lost {
            Lost::Nothing => self.lost = Lost::Keys([key].into()),
            Lost::Keys(keys) => _ = keys.insert(key),
            Lost::Rows => {}
        }
        self.noticed_by = None;
    }

    /// Whether the write `dot` is older than the last loss, so that a later write to its key may be lost.
    pub fn follows(&self, dot: Dot) -> bool {
        self.noticed_by.is_some_and(|generation| dot.replica.generation < generation)
    }
}

impl<Cells> Checkpoint<Cells> {
    /// Marks the cell of `key` as damaged. The caller removes its parts.
    pub fn quarantine(&mut self, key: Key) {
        self.quarantined.insert(key.clone());
        self.loss.add_key(key);
    }
}

/// Reading an incomplete replica.
impl Replica {
    /// Whether a loss may affect what a read of this key or field returns.
    pub fn may_have_lost(&self, key: &Key) -> bool {
        !self.integrity().may_read(key) && !self.is_set_since_loss(key)
    }

    /// Whether a loss may affect a list of the keys for which `is_listed` returns true.
    pub fn may_have_lost_any(&self, is_listed: impl Fn(&str) -> bool) -> bool {
        let is_affected = |key: &Key| is_listed(key.root_str()) && self.may_have_lost(key);
        match &self.loss().lost {
            Lost::Nothing => false,
            Lost::Keys(keys) => keys.iter().any(is_affected),
            Lost::Rows => true,
        }
    }

    /// Whether this node has made the write `dot` since it noticed its last loss.
    pub fn is_written_since_loss(&self, dot: Dot) -> bool {
        dot.replica.node == self.me().node && !self.loss().follows(dot)
    }

    /// Only a register counts: its value replaces the lost ones, while a set or a counter adds to them.
    fn is_set_since_loss(&self, key: &Key) -> bool {
        let Some(KeyContent::Register { siblings, .. }) = self.get(key) else { return false };
        siblings.iter().any(|sibling| self.is_written_since_loss(sibling.dot))
    }
}

/// Whether the cell of a writer with the clock `source` may replace a quarantined one of the replica `me`,
/// whose clock is `ours`. A value that this cell lacks is then deleted on all members. So the writer must
/// cover each of our writes that another member can have.
///
/// `elsewhere` is the union of the clocks of all members that may have the cell; `None` unless all are known.
pub fn can_repair(me: ReplicaId, ours: &Clock, source: &Clock, elsewhere: Option<&Clock>) -> bool {
    // This process's own writes came after the damage, so they aren't lost.
    let lacking = |clock| ours.minus(clock).filter(|(writer, _)| *writer != me);
    match elsewhere {
        Some(elsewhere) => lacking(source).eq(lacking(elsewhere)),
        None => lacking(source).next().is_none(),
    }
}

/// The log of a store that replaces a lost one, from the bundles that could be read in that one's log.
///
/// The bundles are admitted as if a peer had sent them, so the clock covers exactly their dots. The first row
/// is [`Row::Lost`], which makes the replica incomplete.
pub fn salvage_log(bundles: impl IntoIterator<Item = Arc<Bundle>>, wall: WallTime) -> Vec<Row> {
    let mut replica = Replica::new(ReplicaId::ZERO);
    let mut rows = vec![Row::Lost];
    for bundle in bundles {
        if replica.stage_remote(bundle.clone(), wall) == Staged::New {
            replica.commit();
            rows.push(Row::Bundle(bundle));
        }
    }
    rows
}
