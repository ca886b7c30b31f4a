//! The methods by which a [`Replica`] gives access to its [log](super) of recent writes.
//!
//! For example, a peer lacks ada's writes 5 to 9. [`Replica::first_unlogged`] shows whether the log still has
//! all of them. If so, the peer can be sent their bundles, and otherwise it needs a [state
//! transfer](crate::transfer).

use crate::{Bundle, Clock, Dot, Entry, Replica};
use chinwag_base::ReplicaId;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Reading the log.
impl Replica {
    /// The applied entry with this dot, if it is still in the log.
    pub fn entry(&self, dot: Dot) -> Option<&Arc<Entry>> {
        self.log().get(dot)
    }

    /// The bundle of an applied entry, if it is still in the log.
    pub fn bundle(&self, dot: Dot) -> Option<&Arc<Bundle>> {
        self.log().bundle(dot)
    }

    /// The applied entries of one replica within a range of counters, ascending,
    /// as far as they are still in the log.
    pub fn entries(
        &self,
        replica: ReplicaId,
        counters: RangeInclusive<u64>,
    ) -> impl Iterator<Item = &Arc<Entry>> {
        self.log().range(replica, counters)
    }

    /// The position of the latest log row; 0 before the first.
    pub fn position(&self) -> u64 {
        self.log().last()
    }

    /// Number of entries and state-transfer steps applied since the checkpoint from which this process
    /// started.
    pub fn logged(&self) -> u64 {
        self.log().logged()
    }

    /// The log entries after a position, in order, each with the position of its row.
    pub fn logged_after(&self, position: u64) -> impl Iterator<Item = (u64, Dot)> + '_ {
        self.log().after(position)
    }

    /// The logged bundles after a position, in the order in which they were applied, each with its position.
    pub fn bundles_after(&self, position: u64) -> impl DoubleEndedIterator<Item = (u64, &Arc<Bundle>)> {
        self.log().bundles_after(position)
    }

    /// A write that this replica has and `theirs` lacks, but that isn't in the log. Either the log was cut
    /// after it, or it came by a state transfer.
    pub fn first_unlogged(&self, theirs: &Clock) -> Option<Dot> {
        self.clock().minus(theirs).find_map(|(writer, counters)| {
            let counter = self.log().first_absent(writer, counters)?;
            Some(Dot::new(writer, counter))
        })
    }

    /// The position up to which the log has been truncated.
    pub fn log_floor(&self) -> u64 {
        self.log().floor()
    }

    /// Number of entries in the log.
    pub fn log_len(&self) -> usize {
        self.log().len()
    }

    /// Estimated memory of the log in bytes. It shares values with the cells.
    pub fn log_bytes(&self) -> usize {
        self.log().bytes()
    }
}
