//! The state of a daemon.

use crate::dht::DhtStatus;
use crate::overlay::Overlay;
use chinwag_base::{Address, Digest, Generation, NodeId, Role};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The reply to `GET /v1/version`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The release, such as `0.3.0`.
    pub release: String,
    /// The wire protocol that the daemon speaks.
    pub protocol: u16,
    /// The same as `protocol`, because a daemon speaks only one version.
    pub protocol_min: u16,
}

/// The maximum number of conflicts that a status counts, because counting blocks the daemon.
/// `GET /v1/keys?conflicts` lists all conflicts.
pub const CONFLICTS_COUNTED_MAX: u64 = 1_000;

/// The kind of the [`Problem`] of a daemon that has lost keys, and refuses to read them.
pub const INCOMPLETE_PROBLEM: &str = "incomplete";
/// The kind of the [`Problem`] of a new member that refuses reads until the overlay's keys have arrived. It
/// is healthy, but not ready.
pub const JOINING_PROBLEM: &str = "joining";
/// The kind of the [`Problem`] of a daemon that may not know all members.
pub const MEMBERS_PROBLEM: &str = "members";
/// The kind of the [`Problem`] of a daemon that serves its keys, while a member may have some that it has
/// lost.
pub const AWAITED_PROBLEM: &str = "awaited";
/// The kind of the [`Problem`] that an offline member seems to be the old identity of a reinstalled machine.
pub const NAMESAKE_PROBLEM: &str = "namesake";

/// The reply to `GET /v1/status`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The process's generation, in hexadecimal.
    #[serde(with = "generation")]
    pub generation: Generation,
    /// The daemon's overlay; null if the daemon belongs to no overlay.
    pub overlay: Option<Overlay>,
    /// The daemon's role according to its grant; null without an overlay.
    pub role: Option<Role>,
    /// The daemon's process id.
    pub pid: u32,
    /// The release of chinwag that the daemon runs, such as `0.3.0`.
    pub release: String,
    /// The version of the wire protocol that the daemon speaks.
    pub protocol: u16,
    /// The time since the process started.
    pub uptime_ms: u64,
    /// Whether this daemon works, as in `GET /healthz`.
    pub healthy: bool,
    /// Current problems, such as a full disk. Problems of the network leave the daemon `healthy`.
    #[serde(default)]
    pub problems: Vec<Problem>,
    /// Number of members in each state, including this daemon.
    pub members: Counts,
    /// The member with the highest suspicion level (phi).
    #[serde(default)]
    pub phi_highest: Option<Phi>,
    /// The members that are down or stopped, the most recently seen first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub offline: Vec<OfflineMember>,
    /// The latest eviction, while some members aren't known to have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconfirmed_eviction: Option<UnconfirmedEviction>,
    /// Number of live keys.
    pub keys: u64,
    /// Keys on which concurrent writes have left several values or types, counted up to
    /// [`CONFLICTS_COUNTED_MAX`].
    #[serde(default)]
    pub conflicts: u64,
    /// The digest of the whole replicated state. Equal digests mean equal state.
    pub digest: Digest,
    /// The number of members that are known to have this state.
    pub in_sync: SyncCount,
    /// Writes that no other member has acknowledged. Zero if there is no other member.
    #[serde(default)]
    pub only_here: u64,
    /// The files that aren't known to have a second copy. Absent if there is no other member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreplicated_files: Option<UnreplicatedFiles>,
    /// Writes that a connected member has and this daemon lacks. That doesn't affect `healthy`.
    #[serde(default)]
    pub behind: u64,
    /// The progress of an incoming state transfer, as after a join or a long absence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<StateTransfer>,
    /// This daemon and the connected members that are receiving the chunks of a file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub receiving: Vec<Receiving>,
    /// What waits for absent members; absent without a relay or a folder for mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mail: Option<crate::Mail>,
    /// Whether the setting `metered` is on: this daemon accepts no chunks, and starts no handoff.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub metered: bool,
    /// The online members that take no chunks, including this one.
    #[serde(default, skip_serializing_if = "crate::NoRoom::is_empty")]
    pub no_room: crate::NoRoom,
    /// Replication's traffic rates, and its in-memory queue of entries that wait to be written to disk.
    pub gossip: Gossip,
    /// Counts of the DHT records on this daemon.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dht: Option<DhtStatus>,
    /// The addresses on which the daemon listens for members.
    pub addresses: Vec<Address>,
    /// Reachability from other networks; absent if the daemon listens on loopback only, and lacks no
    /// connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reach: Option<Reachability>,
    /// The status of the Kademlia gateway; absent unless the daemon runs with `--open`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<KadGatewayStatus>,
    /// The address of the HTTP server for other programs; absent unless the daemon runs with `--http`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<SocketAddr>,
    /// The address of the DNS server; absent unless the daemon runs with `--dns`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<SocketAddr>,
    /// The socket of this API.
    pub socket: PathBuf,
    /// The data directory.
    pub data: PathBuf,
}

impl Status {
    /// Whether the daemon is a new member that refuses reads until the overlay's keys have arrived.
    pub fn is_joining(&self) -> bool {
        self.problems.iter().any(|problem| problem.kind == JOINING_PROBLEM)
    }
}

/// A member that is down or stopped, with those fields of [`Member`](crate::Member).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfflineMember {
    /// The member's name.
    pub name: String,
    /// The member's state.
    pub state: crate::MemberState,
    /// Whether no other member has confirmed that it is down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unverified: bool,
    /// The time at which any member is known to have last seen it.
    pub last_seen_unix_ms: Option<u64>,
    /// The name of the member that has reported that time, unless this daemon has seen it itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen_by: Option<String>,
    /// The writes that it isn't known to have.
    pub behind: Option<u64>,
}

/// The files that aren't known to have a second copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreplicatedFiles {
    /// Their number, which is at least 1.
    pub count: u64,
    /// The names of the newest ones, up to [`UnreplicatedFiles::NAMES_MAX`].
    pub names: Vec<String>,
}

impl UnreplicatedFiles {
    /// The most files that are named.
    pub const NAMES_MAX: usize = 5;
}

/// An eviction, and the members that may still exchange writes with the evicted machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnconfirmedEviction {
    /// The name of the evicted machine.
    pub name: String,
    /// The names of the members that aren't known to have stored the eviction. They may lack earlier ones too.
    pub members: Vec<String>,
}

/// A daemon's reachability from other networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reachability {
    /// The kind of NAT or firewall that the daemon is behind.
    pub kind: ReachKind,
    /// A description, which names the live members that are relayed or have no connection.
    pub message: String,
}

/// The kind of NAT or firewall between a daemon and the internet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReachKind {
    /// The daemon has a public or forwarded address, and a member has connected from the internet.
    Open,
    /// The daemon has a public or forwarded address, but no member has connected to it yet.
    Public,
    /// The daemon is behind a NAT or firewall that hole punching can traverse.
    EasyNat,
    /// The daemon is behind a NAT that changes ports, which defeats hole punching.
    HardNat,
    /// All of the daemon's connections across the internet use TCP, so UDP may be blocked at one end.
    NoUdp,
    /// Unknown: no member is connected across the internet.
    Local,
}

/// The Kademlia gateway, through which libp2p programs outside the overlay fetch blobs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KadGatewayStatus {
    /// The gateway's libp2p peer id, which differs from the node's.
    pub peer: String,
    /// The gateway's multiaddrs, each ending with the peer id.
    pub addresses: Vec<String>,
    /// Number of open connections to the gateway.
    #[serde(default)]
    pub connections: u64,
    /// The number of requests that were refused since the start, by reason.
    #[serde(default)]
    pub refused: BTreeMap<String, u64>,
}

/// The progress of a state transfer from another member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateTransfer {
    /// The sender's name.
    pub from: String,
    /// Number of cells that have arrived.
    pub cells: u64,
    /// The total number of cells expected, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of: Option<u64>,
}

/// A member's progress with the chunks of one file that it stores.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiving {
    /// The member's name.
    pub member: String,
    /// The file's name.
    pub file: String,
    /// The size of the chunks that the member has.
    pub bytes: u64,
    /// The size of all that it must store.
    pub of_bytes: u64,
}

/// A health problem.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The problem's stable name, such as `storage` or `clock_ahead`.
    pub kind: String,
    /// The problem, in a sentence.
    pub message: String,
    /// What to do about it, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
}

/// Number of members in each state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Counts {
    /// Number of members whose first dial, after this daemon's start or wake-up, hasn't ended.
    #[serde(default)]
    pub connecting: u64,
    /// Number of alive members, including this daemon.
    pub alive: u64,
    /// Number of suspected members.
    pub suspect: u64,
    /// Number of members that are declared down.
    pub down: u64,
    /// Number of members whose daemon was shut down.
    pub stopped: u64,
}

impl Counts {
    /// The members that are connecting, alive or suspected.
    pub const fn online(&self) -> u64 {
        self.connecting + self.alive + self.suspect
    }
}

/// A member's suspicion level in the phi accrual failure detector.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Phi {
    /// The name of the member.
    pub name: String,
    /// The member's current phi.
    pub phi: f64,
    /// The phi at which the member is declared down.
    pub down_at: f64,
}

/// The number of members that are in sync. Both counts include this daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SyncCount {
    /// Online members whose last known digest is that of this daemon.
    pub members: u64,
    /// Number of all members, online or not.
    pub of: u64,
}

/// Replication's traffic rates, and its in-memory queue of entries that wait to be written to disk.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Gossip {
    /// Local writes and received entries that wait to be written to disk.
    pub queue: u64,
    /// The maximum number of entries that may wait to be written to disk; further writes are refused.
    pub queue_max: u64,
    /// The recent rate of anti-entropy rounds.
    #[serde(default)]
    pub rounds_per_s: Option<f64>,
    /// The recent rate of received bytes.
    #[serde(default)]
    pub in_bytes_per_s: Option<f64>,
    /// The recent rate of sent bytes.
    #[serde(default)]
    pub out_bytes_per_s: Option<f64>,
}

/// The reply to `GET /healthz` (the process answers and its disk accepts writes) and `GET /readyz` (the
/// daemon can serve clients now).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// Whether there are no problems. The HTTP status is 200 then, and 503 otherwise.
    pub ok: bool,
    /// The problems that make the check fail.
    #[serde(default)]
    pub problems: Vec<Problem>,
}

/// Encodes a generation as hexadecimal text, as logs show it, because a generation has more digits than a
/// JSON number keeps.
pub(crate) mod generation {
    use chinwag_base::Generation;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(generation: &Generation, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(generation)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Generation, D::Error> {
        let text = String::deserialize(d)?;
        u64::from_str_radix(&text, 16).map(Generation::new).map_err(serde::de::Error::custom)
    }
}
