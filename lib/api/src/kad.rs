//! Kademlia's routing, as clients see it: the members' positions, the k-buckets, and a lookup's steps.

use chinwag_base::{MemberState, NodeId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The reply to `GET /v1/dht/positions`: the members in Kademlia's id space.
///
/// The XOR of a member's position and a record's is their distance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhtPositions {
    /// All members, also the offline ones, in the order of their positions.
    pub members: Vec<DhtPosition>,
}

/// A member in Kademlia's id space.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhtPosition {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The member's state.
    pub state: MemberState,
    /// The SHA-256 of the binary id, as 64 hexadecimal digits.
    pub position: String,
}

/// The reply to `GET /v1/dht/buckets`: the daemon's routing table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhtBuckets {
    /// The k-buckets that aren't empty, the farthest first.
    pub buckets: Vec<DhtBucket>,
}

/// A k-bucket: up to twenty live members that can own records, at a similar XOR distance from the daemon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhtBucket {
    /// From 0 to 255. The distances are at least 2^`index`, and less than twice that.
    pub index: u32,
    /// The members, by name.
    pub members: Vec<DhtBucketMember>,
}

/// A member in a k-bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhtBucketMember {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// Whether the daemon has a connection to the member.
    pub connected: bool,
}

/// An iterative lookup of a record's owners, by Kademlia's `FIND_NODE`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhtLookup {
    /// Why the lookup ran.
    pub cause: LookupCause,
    /// The members that were asked, in the order of their answers.
    pub steps: Vec<DhtLookupStep>,
    /// The names of the owners that the lookup found, the nearest first.
    pub found_owners: Vec<String>,
    /// The names of the owners by the member list before the lookup, the nearest first.
    pub list_owners: Vec<String>,
}

/// The `FIND_NODE` request to one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhtLookupStep {
    /// The member's name, or a short id if it is unknown.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The binary logarithm of the member's XOR distance from the record, rounded down.
    pub distance_log2: u32,
    /// The time from the lookup's start until the answer or the failure.
    pub after_us: u64,
    /// Whether the member wasn't connected, so that the lookup asked for a dial.
    pub dialled: bool,
    /// Whether the member answered.
    pub answered: bool,
}

/// Why a lookup ran.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LookupCause {
    /// The request set `lookup`.
    Requested,
    /// No exchange of member lists has finished since the daemon's start.
    IncompleteList,
    /// The record wasn't found, and not all members are connected.
    Miss,
}

impl LookupCause {
    /// The causes that this build knows.
    pub const ALL: [LookupCause; 3] =
        [LookupCause::Requested, LookupCause::IncompleteList, LookupCause::Miss];
}

/// Writes the variant's name as it appears in JSON.
impl fmt::Display for LookupCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
