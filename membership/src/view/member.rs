//! Public description of a member.

use crate::view::version::State;
use chinwag_base::{Address, Generation, Incarnation, Name, NodeId, Role, Tags};
use std::time::Duration;

/// A part of a [`Member`]: whether it is alive, and how sure this node is.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Liveness {
    /// Its id.
    pub id: NodeId,
    /// Its state.
    pub state: State,
    /// Whether it is only known from an earlier run of this node. It is down then, until it is heard.
    pub remembered: bool,
    /// As [`Member::phi`].
    pub phi: f64,
    /// Time since its last frame arrived here.
    pub heard: Option<Duration>,
    /// Whether a connection to it is open.
    pub connected: bool,
    /// Whether this node is one of its observers.
    pub observed: bool,
}

/// This node's belief about one member at one moment.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// Its id.
    pub id: NodeId,
    /// Its name.
    pub name: Name,
    /// Whether another live member has the same name.
    pub name_conflict: bool,
    /// Its state.
    pub state: State,
    /// Down by silence alone, or not heard since our start. This belief is not gossiped.
    pub unverified: bool,
    /// Time for which it has been stopped or down, by this node's monotonic clock and summed over this node's restarts; `None` if it
    /// is online.
    pub offline_for: Option<Duration>,
    /// Its generation.
    pub generation: Generation,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// Phi, -log10 of the probability that a live member is silent for this long; 0 for members that others observe.
    pub phi: f64,
    /// Silent for longer than a verdict takes, but too few indirect probers exist to reach one.
    pub overdue: bool,
    /// Smoothed round-trip time.
    pub rtt: Option<Duration>,
    /// Time since its last frame arrived here.
    pub heard: Option<Duration>,
    /// Its listen addresses.
    pub addresses: Vec<Address>,
    /// Timeout of a ping to it.
    pub rto: Duration,
    /// Its tags.
    pub tags: Tags,
    /// Its role now: see [`AccessList::rights`](chinwag_base::AccessList::rights). This node is a reader once it is no member.
    pub role: Role,
    /// The members that accuse it: this node, or the author of an accepted claim.
    pub suspected_by: Vec<NodeId>,
    /// Estimated time until it is declared down, if it stays silent.
    pub down_in: Option<Duration>,
    /// The mean stall that it advertises.
    pub stall_mean: Duration,
    /// Whether a connection to it is open.
    pub connected: bool,
    /// Whether this node is one of its observers.
    pub observed: bool,
}
