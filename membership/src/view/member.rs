//! Public description of a member.
//!
//! A [`Member`] is a copy for clients, such as one row of `chinwag members`. It combines the member's signed
//! record with this node's own measurements, so two nodes may describe the same member differently. Its
//! *generation* rises at each start of its process, and its *incarnation* with each new record of that
//! process.

use chinwag_base::{Address, Generation, HostAddress, Incarnation, MemberState, Name, NodeId, Role, Tags};
use std::time::Duration;

/// The liveness fields of a [`Member`]: whether the member is alive, and how sure this node is.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Liveness {
    pub id: NodeId,
    pub state: MemberState,
    /// As [`Member::phi`].
    pub phi: f64,
    /// Time since the member's last frame arrived here.
    pub heard: Option<Duration>,
    pub connected: bool,
    /// Whether this node is one of the member's observers, which ping it regularly.
    pub observed: bool,
}

/// One member as this node sees it at one moment.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    pub id: NodeId,
    pub name: Name,
    /// Whether another live member has the same name.
    pub name_conflict: bool,
    pub state: MemberState,
    /// Whether the member is suspect and has been silent for
    /// [`MEMBER_WAIT_MS`](chinwag_base::limits::MEMBER_WAIT_MS).
    /// Requests still ask it, but no longer wait for it.
    pub is_silent: bool,
    /// Whether the member is suspect or down by our own phi alone, or wasn't heard since this node started.
    /// Such a state is not gossiped.
    pub unverified: bool,
    /// Time for which the member has been stopped or down, by this node's monotonic clock and summed over
    /// this node's restarts. If this node has missed the beginning, it may be a peer's figure.
    /// `None` if the member is online, or was before it became connecting.
    pub offline_for: Option<Duration>,
    pub generation: Generation,
    pub incarnation: Incarnation,
    /// Phi, -log10 of the probability that a live member is silent for this long; 0 while no probe
    /// has failed.
    pub phi: f64,
    /// Smoothed round-trip time.
    pub rtt: Option<Duration>,
    /// Time since the member's last frame arrived here.
    pub heard: Option<Duration>,
    /// The member's listen addresses.
    pub addresses: Vec<Address>,
    /// The member's DNS name.
    pub host: Option<HostAddress>,
    /// Timeout of a ping to the member.
    pub rto: Duration,
    pub tags: Tags,
    /// The member's current role: see [`AccessList::grant`](chinwag_base::AccessList::grant).
    /// Only this node can be without a role: after its removal, or if it has no overlay.
    pub role: Option<Role>,
    /// The accusers of the member: this node, or the author of an accepted claim.
    pub suspected_by: Vec<NodeId>,
    /// Estimated time until the member is declared down, if it stays silent.
    pub down_in: Option<Duration>,
    /// The mean length of its process's stalls (pauses) that the member advertises.
    pub stall_mean: Duration,
    pub connected: bool,
    /// Whether this node is one of the member's observers, which ping it regularly.
    pub observed: bool,
}
