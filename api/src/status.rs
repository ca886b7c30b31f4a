//! The state of a daemon.

use crate::dht::DhtStatus;
use crate::overlay::Overlay;
use chinwag_base::{Address, Digest, Generation, NodeId, Role};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The reply to `GET /v1/version`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The release, such as `0.1.0`.
    pub version: String,
    /// The wire protocol that the daemon speaks.
    pub protocol: u16,
    /// The oldest wire protocol that it still speaks.
    pub protocol_min: u16,
}

/// The most conflicts that a status counts, because counting blocks the daemon. `GET /v1/keys?conflicts` lists all.
pub const CONFLICTS_COUNTED_MAX: u64 = 1_000;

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
    /// The overlay, if it belongs to one.
    pub overlay: Option<Overlay>,
    /// The role that its grant gives it; null without an overlay.
    pub role: Option<Role>,
    /// The daemon's process id.
    pub pid: u32,
    /// The release.
    pub version: String,
    /// The wire protocol.
    pub protocol: u16,
    /// The time since the process started.
    pub uptime_ms: u64,
    /// Whether there are no `problems`.
    pub healthy: bool,
    /// Current problems, such as a full disk.
    #[serde(default)]
    pub problems: Vec<Problem>,
    /// Members by state, this one among them.
    pub members: Counts,
    /// The highest suspicion of any member.
    #[serde(default)]
    pub phi_highest: Option<Phi>,
    /// Live keys.
    pub keys: u64,
    /// Keys on which concurrent writes have left several values or types, counted up to [`CONFLICTS_COUNTED_MAX`].
    #[serde(default)]
    pub conflicts: u64,
    /// The digest of the whole replicated state. Equal digests mean equal state.
    pub digest: Digest,
    /// The number of members that are known to have this state.
    pub in_sync: SyncCount,
    /// Writes that no other member has acknowledged. Zero if there is no other member.
    #[serde(default)]
    pub only_here: u64,
    /// The progress of an incoming state transfer, as after a join or a long absence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<StateTransfer>,
    /// Anti-entropy and pushes.
    pub gossip: Gossip,
    /// Records of the DHT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dht: Option<DhtStatus>,
    /// The addresses on which the daemon listens for members.
    pub addresses: Vec<Address>,
    /// Reachability from other networks; absent if the daemon listens on loopback only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reach: Option<Reachability>,
    /// The Kademlia gateway; left out without `--open`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<KadGatewayStatus>,
    /// The socket of this API.
    pub socket: PathBuf,
    /// The data directory.
    pub data: PathBuf,
}

/// A daemon's reachability from other networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reachability {
    /// The classification.
    pub kind: ReachKind,
    /// A description, which names the members that need a relay.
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
    /// A NAT or firewall that opens when both members dial.
    EasyNat,
    /// A NAT that changes ports.
    HardNat,
    /// All its connections across the internet use TCP.
    NoUdp,
    /// Unknown: no member is connected across the internet.
    Local,
}

/// The Kademlia gateway, where libp2p programs that are not members get blobs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct KadGatewayStatus {
    /// The gateway's libp2p peer id, which differs from the node's.
    pub peer: String,
    /// The gateway's multiaddrs, each ending with the peer id.
    pub addresses: Vec<String>,
    /// Connections at this moment.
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
    /// Cells that have arrived.
    pub cells: u64,
    /// All cells that will be sent, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of: Option<u64>,
}

/// A health problem.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The problem's stable name, such as `storage` or `clock_ahead`.
    pub kind: String,
    /// The problem, in a sentence.
    pub message: String,
}

/// Members by state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Counts {
    /// Alive, this one among them.
    pub alive: u64,
    /// Suspected.
    pub suspect: u64,
    /// Down.
    pub down: u64,
    /// Shut down.
    pub stopped: u64,
}

impl Counts {
    /// The members that are alive or suspected.
    pub const fn online(&self) -> u64 {
        self.alive + self.suspect
    }
}

/// A member's suspicion.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Phi {
    /// The name of the member.
    pub name: String,
    /// The member's current phi.
    pub phi: f64,
    /// The phi at which it is declared down.
    pub down_at: f64,
}

/// The number of members that are in sync. Both counts include this daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SyncCount {
    /// Online members whose last known digest is that of this daemon.
    pub members: u64,
    /// All members, online or not.
    pub of: u64,
}

/// Anti-entropy and pushes.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Gossip {
    /// Writes and received entries that wait for the disk.
    pub queue: u64,
    /// The queue's capacity; further writes are refused.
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

/// `GET /healthz` (the process answers and its disk takes writes) and `GET /readyz` (it can serve clients now).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// Whether there are no problems. The HTTP status is 200 then, and 503 otherwise.
    pub ok: bool,
    /// The problems that make the check fail.
    #[serde(default)]
    pub problems: Vec<Problem>,
}

/// A generation as the hexadecimal text that logs show: it has more digits than a JSON number keeps.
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
