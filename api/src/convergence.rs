//! The request that waits until the members have the same state.

use chinwag_base::Digest;
use serde::{Deserialize, Serialize};

/// The query of `GET /v1/convergence`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConvergenceQuery {
    /// Don't wait for members that are down or stopped.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub online: bool,
    /// The timeout; [`CONVERGENCE_WAIT_MS`] if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

/// The default timeout of a convergence request. It is longer than a daemon needs to start, connect and declare a silent
/// member down.
pub const CONVERGENCE_WAIT_MS: u64 = 60_000;

/// The reply to `GET /v1/convergence`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Convergence {
    /// Whether the awaited members have this daemon's state, and have confirmed that since the request began.
    pub met: bool,
    /// Number of members with this daemon's state, including this daemon.
    pub members: u64,
    /// Number of all members, online or not.
    pub of: u64,
    /// Online members that have a different state or haven't answered.
    pub differing: Vec<String>,
    /// Members that are down or stopped.
    pub missing: Vec<String>,
    /// Number of live keys on this daemon.
    pub keys: u64,
    /// The digest of this daemon's state.
    pub digest: Digest,
    /// The duration of the wait.
    pub after_ms: u64,
}
