//! Creating and joining an overlay, invites, and stopping a daemon.

use chinwag_base::{Address, BlobHash, NodeId, OverlayId, OverlayName, Role};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// An overlay's name and id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlay {
    /// The overlay's name.
    pub name: OverlayName,
    /// The hash of the overlay's root key.
    pub id: OverlayId,
}

/// `POST /v1/init`: creates an overlay with this daemon as its first admin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitRequest {
    /// The new overlay's name.
    pub name: OverlayName,
    /// Keep the overlay's root key on the daemon's disk. Otherwise the root key exists only in the reply.
    #[serde(default)]
    pub keep_root: bool,
    /// Create nothing, but fail as the request would, or reply with a new root code. A client can then show
    /// that code before an overlay depends on it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// The `root` of a dry run. Without it, the daemon generates one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root: Option<String>,
}

impl InitRequest {
    /// A request for an overlay whose root key exists only in the reply.
    pub fn new(name: OverlayName) -> Self {
        InitRequest { name, keep_root: false, dry_run: false, root: None }
    }
}

/// The reply to `POST /v1/init`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitReply {
    /// The new overlay.
    pub overlay: Overlay,
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The overlay's root key as text, a secret that authorises evicting any member.
    pub root: String,
    /// The files with keys from before an `init` or `join`, until they are imported or deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unsent: Vec<Unsent>,
    /// The directories with the services, snapshots and undo files of other overlays, until they are deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_aside: Vec<PathBuf>,
}

/// `POST /v1/invite`. The defaults are one use, ten minutes and the role `member`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InviteRequest {
    /// The number of nodes that may join with the invite.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uses: Option<u32>,
    /// The invite's ttl.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_s: Option<u64>,
    /// The role of the joining nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
}

/// The reply to `POST /v1/invite`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteReply {
    /// The token for `chinwag join`. Keep the token secret until the invite has no uses left.
    pub token: String,
    /// The overlay.
    pub overlay: Overlay,
    /// The number of nodes that may join with the invite.
    pub uses: u32,
    /// The role of the joining nodes.
    pub role: Role,
    /// The invite's expiry time.
    pub expires_unix_ms: u64,
    /// The time until the invite expires.
    pub expires_in_s: u64,
    /// The inviter's addresses in the token.
    pub addresses: Vec<Address>,
    /// The inviter's DNS name and port in the token, as `home.example.org:7171`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// Live admins with a public address, whose invites work from anywhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_admins: Vec<String>,
    /// The relay in the token, through which the invite works from anywhere while it is connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay: Option<crate::Relay>,
    /// What the mail loses when the invite is used up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mail_note: Option<String>,
}

/// `POST /v1/join`: joins an overlay with an invite.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinRequest {
    /// The invite.
    pub token: String,
    /// The timeout of the join.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

/// The reply to `POST /v1/join`, sent once the daemon is a member and has exchanged state with the inviter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinReply {
    /// The overlay.
    pub overlay: Overlay,
    /// The inviter.
    pub inviter: Inviter,
    /// The duration of the join.
    pub after_ms: u64,
    /// Number of all members, online or not, including this daemon.
    pub members: u64,
    /// Number of live keys after the join.
    pub keys: u64,
    /// The files with keys from before an `init` or `join`, until they are imported or deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unsent: Vec<Unsent>,
    /// What an earlier membership has deleted, and the overlay still has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unsent_deletions: Vec<UnsentDeletion>,
    /// The files of an earlier membership that the overlay lacks: their hashes, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unsent_files: BTreeMap<String, BlobHash>,
    /// The keys or hashes of the DHT records of an earlier membership that no owner has returned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unsent_records: Vec<String>,
    /// The path of an export with the values of those records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsent_records_file: Option<PathBuf>,
    /// The directories with the services, snapshots and undo files of other overlays, until they are deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_aside: Vec<PathBuf>,
}

/// A file with keys that a node stored before it created or joined its overlay,
/// and that the overlay lacked then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unsent {
    /// The number of keys.
    pub keys: u64,
    /// The path of the file in which these keys were saved, for `chinwag data import`.
    pub file: String,
    /// Why the keys were saved.
    pub origin: UnsentOrigin,
}

/// A deletion from before a join that has reached no member.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnsentDeletion {
    /// Of this key, or of some of its elements or fields.
    Key(String),
    /// Of the file with this name.
    File(String),
    /// Of the DHT record with this key.
    Record(String),
}

impl UnsentDeletion {
    /// The word for what was deleted, and its name.
    pub fn parts(&self) -> (&'static str, &str) {
        match self {
            UnsentDeletion::Key(key) => ("key", key),
            UnsentDeletion::File(name) => ("file", name),
            UnsentDeletion::Record(key) => ("record", key),
        }
    }
}

/// The source of the keys in a file of unsent keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum UnsentOrigin {
    /// An earlier membership.
    #[default]
    Join,
    /// A damaged store. An import is refused while another member may still have these writes.
    Salvaged,
}

impl Unsent {
    /// The next step for these keys.
    pub fn command(&self) -> String {
        let import = format!("chinwag data import {}", chinwag_os::hints::quote(&self.file));
        match self.origin {
            UnsentOrigin::Join => import,
            // An import would undo later writes, so the person sees those first.
            UnsentOrigin::Salvaged => import + " --existing overwrite --dry-run",
        }
    }
}

/// The member that admitted this daemon to the overlay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inviter {
    /// The inviter's name.
    pub name: String,
    /// The address at which the inviter was reached.
    pub address: Option<Address>,
    /// The relay through which the inviter was reached instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay: Option<String>,
}

/// `POST /v1/connect`: dials a member at an address that the daemon doesn't know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConnectRequest {
    /// An IP address or a DNS name, with or without a port; or a multiaddr.
    pub address: String,
}

/// The reply to `POST /v1/connect`, sent once the member has answered on a direct connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectReply {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The address at which the member was found.
    pub address: Address,
    /// Whether the member announces that address. If not, the daemon won't dial it again by itself.
    pub announced: bool,
}

/// `POST /v1/stop`: ends the daemon's process. The node stays a member of its overlay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StopRequest {
    /// Restart the daemon with the same program, flags and environment. The daemon keeps running if the
    /// program that is installed now would not start.
    #[serde(default)]
    pub restart: bool,
    /// Only check that; the daemon keeps running.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The reply to `POST /v1/stop`, sent before the daemon ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopReply {
    /// The member's name.
    pub name: String,
    /// The daemon's process id, which a restart keeps.
    pub pid: u32,
}
