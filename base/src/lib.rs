//! Shared types: identities, time as a value, addresses, grants, invites and limits.
//!
//! This crate depends on no other crate of the project and does no I/O. Time is a [`Moment`] or a
//! [`WallTime`] passed in by the caller, and so are seeded random generators.

pub mod address;
pub mod auth;
pub mod blob;
mod bulk_activity;
pub mod codec;
pub mod digest;
pub mod disk;
mod error_source;
mod escape;
mod file_attributes;
pub mod file_name;
pub mod hex;
pub mod host;
pub mod identity;
pub mod key;
pub mod limits;
pub mod mail;
pub mod member_health;
pub mod member_state;
pub mod name;
pub mod pattern;
pub mod relay;
pub mod reserved;
pub mod rings;
pub mod rtt;
pub mod tag;
pub mod time;
pub mod version;
pub mod zip215;

pub use address::Address;
pub use auth::access_list::{AccessChange, AccessList};
pub use auth::grant::{Grant, GrantError};
pub use auth::invite::{Invite, InviteError, InviteProof};
pub use auth::removal::Removal;
pub use auth::role::Role;
pub use auth::root_code::{RootCode, RootCodeError};
pub use blob::{Blob, BlobHash};
pub use bulk_activity::BulkActivity;
pub use digest::Digest;
pub use disk::{DiskError, DiskErrorKind};
pub use error_source::{ErrorSource, copy_io_error};
pub use file_attributes::FileAttributes;
pub use file_name::{FileName, FileNameError};
pub use host::{HostAddress, HostName};
pub use identity::{Generation, Incarnation, Keypair, NodeId, OverlayId, ReplicaId, Signature};
pub use key::{Key, Value};
pub use member_health::{HealthKind, MemberHealth};
pub use member_state::MemberState;
pub use name::{Name, OverlayName};
pub use pattern::{Pattern, PatternError};
pub use reserved::ReservedPrefix;
pub use rtt::RttEstimator;
pub use tag::{Tag, TagError, Tags};
pub use time::{Moment, Uptime, UptimeClock, WallTime};
pub use version::{PROTOCOL_VERSION, Release};

/// The priority class of a frame. Each lane is one long-lived substream per connection, so a probe takes one
/// round trip and never waits behind data or a protocol negotiation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Small frames of the failure detector. For a slow peer, only the newest frame of each kind is kept.
    Probe,
    /// Membership updates and log entries. A bounded queue that drops its oldest frame; vector clocks reveal
    /// the gap, and anti-entropy fills it.
    Gossip,
    /// Requests and replies: member list exchange, reconciliation, anti-entropy.
    /// Flow-controlled, bounded, never dropped silently.
    Bulk,
}

impl Lane {
    /// All lanes, the most urgent first.
    pub const ALL: [Lane; 3] = [Lane::Probe, Lane::Gossip, Lane::Bulk];

    /// Maximum size of a frame on this lane in bytes, without the length prefix.
    pub const fn frame_bytes_max(self) -> usize {
        match self {
            Lane::Probe => limits::PROBE_FRAME_BYTES_MAX,
            Lane::Gossip => limits::GOSSIP_FRAME_BYTES_MAX,
            Lane::Bulk => limits::BULK_FRAME_BYTES_MAX,
        }
    }
}

/// A protocol as a state machine without I/O. Time, frames and finished writes are its inputs.
///
/// The *driver*, the task that does the I/O, calls [`Core::handle`], then [`Core::poll_output`] until it
/// returns `None`, and sleeps until [`Core::next_deadline`] or the next input.
pub trait Core {
    /// The events that the driver passes in.
    type Input;
    /// The actions that the driver carries out.
    type Output;
    /// The input that the driver passes in when the deadline has expired.
    const TICK: Self::Input;

    /// Handles an input. `now` never decreases.
    fn handle(&mut self, now: Moment, input: Self::Input);

    /// The next output, in order; `None` once there are no more.
    fn poll_output(&mut self) -> Option<Self::Output>;

    /// When to call [`Core::handle`] with [`Core::TICK`], unless another input arrives earlier.
    fn next_deadline(&self) -> Option<Moment>;
}

/// Identifies a client's request. The driver assigns the number, which is unique among open requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);
