//! Admission: the exchange that decides whether two peers may connect.
//!
//! It is a step of the *transport*: it runs on the connection's first substream, after encryption and
//! multiplexing and before the swarm learns of the connection.
//!
//! ```text
//! dialler                               listener
//!    | -- Hello {versions, overlay, proof} --> |   checks the proof: a grant, or an invite's secret
//!    | <-- Welcome {version, its own grant} -- |   or Refused {why} or Evicted {proof},
//!                                                  and lingers until it is read
//! checks the listener's grant
//! ```
//!
//! The transport has proved both keys, so a stolen grant is useless. A joiner has no grant yet, and knows
//! neither the overlay's id nor the inviter's key. Both sides prove that they know the invite's secret
//! instead ([`chinwag_base::auth::invite`]).
//!
//! `auth` adds admission to a base transport, and [`exchange`] has its messages. Until then `queue` and `budget`
//! limit a connection by its `source`. `redeem` is the joiner's side, `guest` its way through a relay server,
//! and `clocks` keeps the time that a peer has stated.

pub(super) mod auth;
pub(super) mod budget;
pub(super) mod clocks;
pub mod exchange;
pub(super) mod guest;
pub(super) mod queue;
pub(super) mod redeem;
pub(super) mod source;

use chinwag_base::{Grant, GrantError, InviteProof, NodeId, OverlayId, PROTOCOL_VERSION, Removal, WallTime};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

/// The dialler's credential.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdmissionProof {
    Grant(Grant),
    /// A joiner's proof that it knows an invite's secret, to be exchanged for a grant.
    Invite(InviteProof),
}

/// The result of a successful admission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admitted {
    /// A member, with the grant that it has shown.
    Member(Box<Grant>),
    /// A joiner, and the inviter's answer with the joiner's new grant. Such a connection ends after the
    /// exchange: the joiner connects again with its grant.
    Joiner(Box<Issued>),
    /// On a relay server: a joiner that is connected to this inviter, and never to the swarm.
    Guest(NodeId),
}

/// The inviter's answer to a joiner that redeems an invite.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    /// The joiner's grant.
    pub grant: Grant,
    /// The proof that the inviter knows the invite's secret.
    pub proof: InviteProof,
}

/// Why a peer is refused. The reason is sent to the refused peer, so that its user can fix the cause.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, thiserror::Error,
)]
pub enum RefusalReason {
    /// The peer belongs to another overlay.
    #[error("it belongs to another overlay")]
    Foreign,
    /// The node has been evicted, or an admin in its grant's chain of signers has been evicted.
    #[error("the member was evicted from the overlay")]
    Revoked,
    /// The grant names another node, or its signature is not valid in this overlay.
    #[error("the grant is not valid for this node")]
    NotGranted,
    /// Other keys have redeemed the invite.
    #[error("the invite has been used")]
    InviteUsed,
    #[error("the invite has expired")]
    InviteExpired,
    /// This node has no such invite.
    #[error("the invite is unknown here")]
    InviteUnknown,
    /// Too many peers are connecting at once. A later attempt may succeed.
    #[error("too many peers are connecting at once")]
    Busy,
    /// The two nodes have no protocol version in common.
    #[error("{}", describe_versions(*min, *max))]
    Version {
        /// The oldest version that the refusing node supports.
        min: u16,
        /// The newest version that the refusing node supports.
        max: u16,
    },
    /// The peer's message is not a valid message of the admission exchange.
    #[error("it does not speak chinwag's protocol")]
    Malformed,
    /// The peer sent no complete message in time.
    #[error("it took too long to show its grant")]
    TooSlow,
}

/// Explains that a peer with these protocol versions has none in common with this node, and what to do.
fn describe_versions(min: u16, max: u16) -> String {
    let machine = if min > PROTOCOL_VERSION { "on this machine" } else { "there" };
    format!("it only supports protocol versions {min} to {max}: upgrade chinwag {machine}")
}

impl RefusalReason {
    /// Whether the refusal says nothing about the peer's grant, so that its next attempt may succeed.
    pub fn is_temporary(self) -> bool {
        matches!(self, RefusalReason::Busy | RefusalReason::TooSlow)
    }
}

impl From<GrantError> for RefusalReason {
    fn from(error: GrantError) -> Self {
        match error {
            GrantError::Foreign => RefusalReason::Foreign,
            GrantError::Borrowed | GrantError::Forged | GrantError::TooDeep => RefusalReason::NotGranted,
        }
    }
}

/// Decides which peers may connect. Many tasks call these methods at once, so they must not block.
pub trait Admission: Send + Sync + 'static {
    /// This node's overlay.
    fn overlay(&self) -> OverlayId;
    /// This node's grant.
    fn grant(&self) -> Grant;
    fn now(&self) -> WallTime;
    /// The signed eviction that invalidates the grant `shown`, which is sent to the refused peer as proof.
    fn eviction(&self, shown: &Grant) -> Option<Box<Removal>>;
    /// Checks the credential of `peer`, whose key the transport has proved. Listeners check diallers, and
    /// diallers check listeners, which always show a grant.
    /// An invite is durably redeemed before this resolves.
    fn admit(
        &self,
        peer: NodeId,
        proof: AdmissionProof,
    ) -> BoxFuture<'static, Result<Admitted, RefusalReason>>;
    /// Whether an admitted peer may be an end of a circuit through this node. A member has no reason to refuse,
    /// because it closes the connections of an evicted node.
    fn may_relay_for(&self, _peer: &NodeId) -> bool {
        true
    }
}
