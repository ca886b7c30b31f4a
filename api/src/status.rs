//! The state of a daemon.

use crate::dht::DhtStatus;
use crate::overlay::Overlay;
use chinwag_base::{Address, Digest, Generation, NodeId, Role};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// `GET /v1/version`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The release, such as `0.1.0`.
    pub version: String,
    /// The wire protocol that the daemon speaks.
    pub protocol: u16,
    /// The oldest wire protocol that it still speaks.
    pub protocol_min: u16,
}

/// Conflicts that a status counts: the daemon does nothing else meanwhile. `GET /v1/keys?conflicts` lists all.
pub const CONFLICTS_COUNTED_MAX: u64 = 1_000;

/// `GET /v1/status`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// The member's name.
    pub name: String,
    /// The node.
    pub id: NodeId,
    /// This process life, in hexadecimal.
    #[serde(with = "generation")]
    pub generation: Generation,
    /// The overlay, if it belongs to one.
    pub overlay: Option<Overlay>,
    /// The role that its grant gives it; null without an overlay.
    pub role: Option<Role>,
    /// The process.
    pub pid: u32,
    /// The release.
    pub version: String,
    /// The wire protocol.
    pub protocol: u16,
    /// How long the process has run.
    pub uptime_ms: u64,
    /// Whether there are no `problems`.
    pub healthy: bool,
    /// What is wrong, such as a full disk.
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
    /// How many of all members are known to have this state.
    pub in_step: InStep,
    /// Writes that no other member has acknowledged. Zero if there is no other member.
    #[serde(default)]
    pub only_here: u64,
    /// Progress of the transfer of whole cells, while this daemon is new or was away for long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coming: Option<Coming>,
    /// Anti-entropy and pushes.
    pub gossip: Gossip,
    /// Records of the DHT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dht: Option<DhtStatus>,
    /// Where it listens for members.
    pub addresses: Vec<Address>,
    /// How other networks reach it; left out if it listens on loopback only.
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

/// How a daemon is reached from other networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reachability {
    /// For programs.
    pub kind: ReachKind,
    /// For people, with the members that need a relay.
    pub message: String,
}

/// What is between a daemon and the internet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReachKind {
    /// It has a public or forwarded address, and a member has connected from the internet.
    Open,
    /// It has such an address, and no member has connected yet.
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
    /// Its libp2p peer id, which differs from the node's.
    pub peer: String,
    /// Where it listens: whole multiaddrs, with the peer id at their end.
    pub addresses: Vec<String>,
    /// Connections at this moment.
    #[serde(default)]
    pub connections: u64,
    /// The number of requests that were refused since the start, by reason.
    #[serde(default)]
    pub refused: BTreeMap<String, u64>,
}

/// A transfer of whole cells from another member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coming {
    /// The member that sends them.
    pub from: String,
    /// Cells that have arrived.
    pub cells: u64,
    /// All cells that will be sent, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of: Option<u64>,
}

/// Something that is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// Its stable name, such as `storage` or `clock_ahead`.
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
    /// Its phi.
    pub phi: f64,
    /// The phi at which it is declared down.
    pub down_at: f64,
}

/// How many members have the same state. Both numbers include this daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct InStep {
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
    /// How many may wait before writes are refused.
    pub queue_max: u64,
    /// Anti-entropy rounds a second, lately.
    #[serde(default)]
    pub rounds_per_s: Option<f64>,
    /// Bytes received a second, lately.
    #[serde(default)]
    pub in_bytes_per_s: Option<f64>,
    /// Bytes sent a second, lately.
    #[serde(default)]
    pub out_bytes_per_s: Option<f64>,
}

/// `GET /healthz` (the process answers and its disk takes writes) and `GET /readyz` (it can serve clients now).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// Whether all is well; also the HTTP status, 200 or 503.
    pub ok: bool,
    /// What is not.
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
