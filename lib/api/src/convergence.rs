//! The request that waits until the members have the same keys, and the owners have their records and files.

use chinwag_base::Digest;
use serde::{Deserialize, Serialize};

/// The query of `GET /v1/convergence`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConvergenceQuery {
    /// Don't wait for members that are down or stopped.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub online: bool,
    /// Don't wait for DHT records and files.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub keys: bool,
    /// [`Convergence::began`] of an earlier reply, to continue that wait.
    /// The timeout then counts from its start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began: Option<u64>,
    /// The timeout; [`CONVERGENCE_WAIT_MS`] if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

/// The default timeout of a convergence request. It is longer than a daemon needs to start, connect and
/// declare a silent member down.
pub const CONVERGENCE_WAIT_MS: u64 = 60_000;

/// The reply to `GET /v1/convergence`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Convergence {
    /// Whether the awaited members have this daemon's keys and have handed off their records, and have
    /// confirmed that since the wait began, and no [copies are missing](Convergence::lacks_copies).
    pub met: bool,
    /// Number of members with this daemon's keys, including this daemon.
    pub members: u64,
    /// Number of all members, online or not.
    pub of: u64,
    /// Online members that have a different state or haven't answered.
    pub differing: Vec<String>,
    /// Members that are down or stopped.
    pub missing: Vec<String>,
    /// Writes that a connected member has and this daemon lacks.
    #[serde(default)]
    pub behind: u64,
    /// Online members that may still hold a DHT record or a chunk that an online owner lacks and has room
    /// for.
    pub handing_off: Vec<String>,
    /// Number of records and chunks that their running handoffs have sent so far.
    pub handed_off: u64,
    /// Online members that may lack records and chunks, because they are full or have refused some.
    /// They aren't awaited.
    pub full: Vec<String>,
    /// Online members on a metered network. They neither accept chunks nor hand off theirs.
    /// They count as `full` too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metered: Vec<String>,
    /// The reason of each member of `full`.
    #[serde(default, skip_serializing_if = "crate::NoRoom::is_empty")]
    pub no_room: crate::NoRoom,
    /// The members of `full` that keep the wait from being met: they lack a copy that they should store,
    /// their disk fails, or they are metered while a file or record isn't known to be on two members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocking: Vec<String>,
    /// The files that have no copy on the online members, by the estimate of
    /// [`FileInfo::copies`](crate::FileInfo::copies). Set only once the handoffs have ended.
    pub unavailable: Vec<String>,
    /// Number of files whose copies could not be counted in time.
    pub unchecked: u64,
    /// Number of live keys on this daemon.
    pub keys: u64,
    /// The digest of this daemon's state.
    pub digest: Digest,
    /// The start of the wait, in microseconds on the daemon's monotonic clock.
    pub began: u64,
    /// The duration of the wait.
    pub after_ms: u64,
}

impl Convergence {
    /// Whether the keys are in sync and the handoffs have ended, but copies of records or files are missing
    /// or could not be counted.
    pub fn lacks_copies(&self) -> bool {
        !self.blocking.is_empty() || !self.unavailable.is_empty() || self.unchecked > 0
    }
}
