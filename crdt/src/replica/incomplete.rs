//! A replica that knows of a [loss](crate::loss): which reads it can trust.
//!
//! For example, ada's store was damaged, and the new one has only the writes that could be read in the old
//! log. If `motto` is absent now, it may be lost. Once she has set `motto` again, she can answer reads of
//! that key.

use super::Replica;
use crate::{Clock, Dot, Integrity, KeyContent, Loss};
use chinwag_base::Key;

/// How far the replica can be trusted. (The modules `integrity` and `loss` explain it.)
impl Replica {
    pub fn loss(&self) -> &Loss {
        self.integrity.loss()
    }

    pub fn integrity(&self) -> &Integrity {
        &self.integrity
    }

    pub fn integrity_mut(&mut self) -> &mut Integrity {
        &mut self.integrity
    }

    /// Whether a loss may affect what a read of this key or field returns.
    pub fn may_have_lost(&self, key: &Key) -> bool {
        !self.integrity.may_read_all() && !self.is_set_since_loss(key)
    }

    /// Whether this node has made the write `dot` since it noticed its last loss.
    pub fn is_written_since_loss(&self, dot: Dot) -> bool {
        dot.replica.node == self.me.node && !self.loss().follows(dot)
    }

    /// The writes that this replica has applied, and those that it knows to be replaced or deleted. An export
    /// of lost values leaves them all out.
    pub fn applied_or_removed(&self) -> Clock {
        let mut clock = self.clock.clone();
        for (dot, _) in self.cells.pending_removals().to_vec() {
            clock.insert(dot);
        }
        clock
    }

    /// Only a register counts: its value replaces the lost ones, while a set or a counter adds to them.
    fn is_set_since_loss(&self, key: &Key) -> bool {
        let Some(KeyContent::Register { siblings, .. }) = self.get(key) else { return false };
        siblings.iter().any(|sibling| self.is_written_since_loss(sibling.dot))
    }
}
