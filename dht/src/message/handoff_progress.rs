//! The messages by which a node learns whether the other members have copied their records to the owners.
//!
//! For example, a client runs `chinwag wait` on ada. She sends bob a [`HandoffQuery`], which says when the
//! wait began. bob answers at once with a [`HandoffReport`], and ada asks again until he reports that he has
//! finished. `handoff_check.rs` has the rules.

use chinwag_base::{Digest, Moment, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// Asks a member for its [`HandoffProgress`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoffQuery {
    /// The start of the wait, on the waiting node's monotonic clock. Repeated in the report.
    pub since_ns: u64,
    /// How long ago that was.
    pub age_ns: u64,
    /// The members that a flooded query has passed, from the waiting node to the sender.
    /// Empty if only the receiver is asked.
    pub path: Vec<NodeId>,
}

impl HandoffQuery {
    /// The start of the wait on this node's clock. The query's travel time makes it later than the true
    /// start, never earlier.
    pub(crate) fn since(&self, now: Moment) -> Moment {
        now - Duration::from_nanos(self.age_ns)
    }
}

/// A member's answer to a [`HandoffQuery`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoffReport {
    pub member: NodeId,
    pub since_ns: u64,
    /// A digest of the members that `member` sees online.
    pub view: Digest,
    pub progress: HandoffProgress,
    /// The members after the receiver that the report must pass, the next one last.
    pub path: Vec<NodeId>,
}

/// The progress of handoffs since the start of a wait, of one member or of all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoffProgress {
    /// The members that are not known to have finished.
    pub unfinished: BTreeSet<NodeId>,
    /// Number of records that their running sessions have handed off so far.
    pub records: u64,
    /// The online members that may lack records, because they are full or have refused some, and those that
    /// can't hand theirs off.
    pub full: BTreeSet<NodeId>,
}
