//! A real replica as a value that the checker can copy and compare.

use chinwag_base::{Generation, Key, NodeId, ReplicaId, WallTime};
use chinwag_crdt::{Bundle, Checkpoint, Clock, Dot, Op, Part, Replica, UNSIGNED};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

pub(super) fn node_of(member: usize) -> NodeId {
    NodeId::from_bytes([member as u8 + 1; 32])
}

/// A replica as its disk has it: all cells, and the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StoredReplica {
    me: ReplicaId,
    state: Arc<Checkpoint>,
    log: Vec<Arc<Bundle>>,
}

impl Hash for StoredReplica {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.me, self.state.digest, self.state.clock.digest()).hash(hasher);
        // The digest leaves out the reset baselines of counters.
        for part in self.state.cells.iter().flat_map(|(_, parts)| parts) {
            part.newest().hash(hasher);
        }
        for entry in self.log.iter().flat_map(|bundle| bundle.entries()) {
            (entry.dot, entry.hlc, std::mem::discriminant(&entry.effect)).hash(hasher);
            entry.removed.iter().for_each(|dot| dot.hash(hasher));
        }
    }
}

impl StoredReplica {
    pub(super) fn new(member: usize) -> Self {
        let me = ReplicaId { node: node_of(member), generation: Generation::new(1) };
        StoredReplica { me, state: Arc::new(Replica::new(me).full_checkpoint()), log: Vec::new() }
    }

    pub(super) fn load(&self) -> Replica {
        self.load_from(Checkpoint::clone(&self.state))
    }

    /// The replica, with a clock that covers `clock` too.
    pub(super) fn load_covering(&self, clock: &Clock) -> Replica {
        let mut state = Checkpoint::clone(&self.state);
        state.clock.merge(clock);
        self.load_from(state)
    }

    /// The replica, without any trace of the values that it has removed.
    pub(super) fn load_without_removals(&self) -> Replica {
        let mut cells = self.state.cells.clone();
        for (_, parts) in &mut cells {
            parts.retain(|part| !matches!(part, Part::Share { run: None, .. }));
        }
        self.load_from(Checkpoint { cells, ..Checkpoint::default() })
    }

    fn load_from(&self, state: Checkpoint) -> Replica {
        let mut replica = Replica::new(self.me);
        replica.recover_checkpoint(state);
        // Only the process after a damage makes ephemeral writes.
        (0..2).for_each(|member| replica.set_present(node_of(member), Some(Generation::new(2))));
        replica
    }

    fn store(&mut self, replica: &Replica) {
        // The position would make equal states differ.
        self.state = Arc::new(Checkpoint { position: 0, ..replica.full_checkpoint() });
    }

    pub(super) fn has_cell(&self, key: &Key) -> bool {
        self.state.cells.iter().any(|(stored, _)| stored == key)
    }

    /// The number of writes of the running process.
    pub(super) fn own_writes(&self) -> u64 {
        self.state.clock.last(self.me)
    }

    pub(super) fn agrees_with(&self, other: &StoredReplica) -> bool {
        self.state.clock == other.state.clock && self.state.digest == other.state.digest
    }

    /// Returns the first dot; `None` if the operations are refused, or change nothing.
    pub(super) fn write(&mut self, ops: &[Op], wall: WallTime) -> Option<Dot> {
        let mut replica = self.load();
        let (dots, _) = replica.stage_local(ops, wall).ok()?;
        self.log.push(Arc::new(Bundle::new(replica.staged().to_vec(), UNSIGNED).ok()?));
        replica.commit();
        self.store(&replica);
        dots.first().copied()
    }

    /// `None` if `peer` has no write that this replica lacks.
    pub(super) fn sync_from(&mut self, peer: &StoredReplica) -> Option<()> {
        if self.state.clock.contains_all(&peer.state.clock) {
            return None;
        }
        let mut replica = self.load();
        for bundle in &peer.log {
            if replica.recover(bundle.clone()) {
                self.log.push(bundle.clone());
            }
        }
        if !replica.clock().contains_all(&peer.state.clock) {
            let source = peer.load();
            replica.begin_transfer(source.transfer_context());
            replica.join(&source.slice_after(None, usize::MAX));
            replica.complete_transfer();
        }
        self.store(&replica);
        Some(())
    }

    /// The store that replaces this one, and has its last `kept` rows of the log.
    pub(super) fn replaced(&self, kept: usize) -> StoredReplica {
        let me = ReplicaId { generation: Generation::new(2), ..self.me };
        let log = self.log[self.log.len().saturating_sub(kept)..].to_vec();
        let mut replica = Replica::new(me);
        log.iter().for_each(|bundle| _ = replica.recover(bundle.clone()));
        let mut replaced = StoredReplica { me, state: Arc::default(), log };
        replaced.store(&replica);
        replaced
    }
}
