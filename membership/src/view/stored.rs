//! The member list in the form in which it is stored on disk.
//!
//! It leaves this crate in [`Output::Store`](crate::Output::Store), and returns in
//! [`Membership::new`](crate::Membership::new) at the next start. So a laptop that starts without a network
//! still knows how many members its overlay has, and which nodes were evicted. Suspicions and verdicts aren't
//! stored. [`snapshots`](super::snapshots) decides when the list is written.

use crate::view::record::Record;
use chinwag_base::AccessChange;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// A snapshot of the members and the access list. The default is that of a node that has stored nothing.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct StoredMembers {
    /// The records of the other members and of former members. The access list and the wall clock decide
    /// which are still members.
    pub members: Vec<StoredMember>,
    /// The changes that make up the access list.
    pub access_changes: Vec<Arc<AccessChange>>,
    /// Whether members may be missing, because no peer has sent its view yet.
    pub is_partial: bool,
    /// This node's own leave, once its data is handed over.
    /// It isn't among the access changes before a peer has stored it.
    pub own_leave: Option<Arc<AccessChange>>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredMember {
    /// The member's newest record.
    pub record: Arc<Record>,
    /// As [`Member::offline_for`](crate::Member::offline_for); zero if the member was online.
    pub offline_for: Duration,
}
