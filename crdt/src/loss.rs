//! Known losses: which reads a replica can't answer after damage to its disk.
//!
//! For example, ada's daemon starts and can't read one row of its log. It doesn't know which key that row has
//! changed, so it can't trust any key until her peers have sent her what she lacks.
//!
//! A replica is *incomplete* from the start that notices a loss until it has caught up with its peers, which
//! `gossip` decides, or an operator accepts the loss. Meanwhile an absent key may be a lost one, and a
//! present one may be a fragment or an older value.
//!
//! A member that has just joined is incomplete too, because an absent key may still be on its way. But such a
//! *newcomer* has lost nothing, so no trace remains once it has caught up.

use crate::{Bundle, Dot, Replica, Row, Staged};
use chinwag_base::{Generation, NodeId, ReplicaId, WallTime};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What a replica knows of its own losses. It is part of the [`Checkpoint`](crate::Checkpoint), which also
/// replaces the evidence of lost rows, so no crash can separate the two.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Loss {
    /// Whether writes to any key may be missing.
    pub is_incomplete: bool,
    /// The generation that noticed the last loss. It outlasts the incomplete state, because the write that
    /// finished an earlier upload may be lost for good.
    pub noticed_by: Option<Generation>,
    /// The members that have been in sync since the loss; `None` once that is all of them.
    pub synced: Option<BTreeSet<NodeId>>,
}

impl Loss {
    /// The state with which a join begins.
    pub const NEWCOMER: Loss = Loss { is_incomplete: true, noticed_by: None, synced: None };

    /// Whether the replica is incomplete only because it has just joined.
    pub fn is_newcomer(&self) -> bool {
        *self == Loss::NEWCOMER
    }

    /// Whether the replica is incomplete because of damage.
    pub fn has_lost_writes(&self) -> bool {
        self.is_incomplete && !self.is_newcomer()
    }

    /// Whether each member has returned what it had, so that a write which is still missing is lost for good.
    pub fn is_final(&self) -> bool {
        !self.is_incomplete && self.synced.is_none()
    }

    /// Whether the write `dot` is older than the last loss, so that a later write to its key may be lost.
    pub fn follows(&self, dot: Dot) -> bool {
        self.noticed_by.is_some_and(|generation| dot.replica.generation < generation)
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
