//! The state of a member, as one node sees it. Waits, the DHT, the catalog and clients all use this one.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A member's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MemberState {
    /// This node has just started or woken up, and its first dial of the member hasn't ended.
    /// That takes three seconds at most.
    Connecting,
    /// The member answers pings.
    Alive,
    /// The member doesn't answer, and can still refute the suspicion.
    Suspect,
    /// The member has not answered for so long that it is probably gone.
    Down,
    /// The member's daemon was shut down. The node is still a member.
    Stopped,
}

impl MemberState {
    /// Whether the member owns records, and is asked by requests.
    pub const fn is_online(self) -> bool {
        matches!(self, MemberState::Connecting | MemberState::Alive | MemberState::Suspect)
    }
}

/// Writes the variant's name as it appears in JSON.
impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
