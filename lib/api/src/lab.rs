//! Network faults that `chinwag lab` injects into its local test daemons.

use chinwag_base::NodeId;
use serde::{Deserialize, Serialize};

/// The request and reply of `POST /v1/lab/cut`: the daemon drops all packets to and from these members, and
/// an empty list restores all traffic. To partition a network,
/// send each daemon the members on the other side.
///
/// Only the daemons of `chinwag lab` accept this request. The error of all others is `refused`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LabCut {
    /// The members to cut off.
    pub ids: Vec<NodeId>,
}

impl LabCut {
    /// The file in a data directory from which a lab's daemon reads its cut when it starts.
    pub const FILE: &str = "lab-cut.json";
}
