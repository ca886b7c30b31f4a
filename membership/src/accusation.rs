//! An accusation: the finding that a member is suspect or down, before the view has stored it.
//!
//! It comes from this node's own probes ([`swim`](crate::detector::swim)) or from a peer's
//! [`Claim`](crate::Claim), and always ends in [`verdict::apply`](crate::view::verdict::apply). For example,
//! "ada finds bob down at phi 8, and other members couldn't reach him either" has bob as `id`, ada as `by`,
//! and is [`Basis::Verified`].

use crate::message::Verdict;
use chinwag_base::NodeId;
use std::time::Duration;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Accusation {
    /// The accused member.
    pub(crate) id: NodeId,
    pub(crate) verdict: Verdict,
    /// The accuser, which may be this node.
    pub(crate) by: NodeId,
    /// The [`phi`](crate::detector::phi) that the accuser has computed.
    pub(crate) phi: f64,
    pub(crate) basis: Basis,
}

/// Whether other members support an accusation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Basis {
    /// The accuser's indirect probes have failed too. The accusation is gossiped, and only a refutation by
    /// the accused ends it.
    Verified,
    /// This node has missed the accused for `silent`, but too few members confirm that. This node may be the
    /// one that is cut off, so it doesn't gossip the accusation, and drops it at any sign of life.
    Unverified { silent: Duration },
}
