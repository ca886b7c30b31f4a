//! Faults that a lab injects.

use chinwag_base::NodeId;
use serde::{Deserialize, Serialize};

/// `POST /v1/lab/cut`, and its reply: the daemon exchanges nothing with these members, as if each packet between them was
/// lost. An empty list heals all cuts. To cut a network in two, each daemon gets the members on the other side.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LabCut {
    /// The members to cut off.
    pub ids: Vec<NodeId>,
}
