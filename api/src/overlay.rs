//! Making, inviting to, joining and leaving an overlay.

use chinwag_base::{Address, NodeId, OverlayId, OverlayName, Role};
use serde::{Deserialize, Serialize};

/// An overlay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlay {
    /// What its members call it.
    pub name: OverlayName,
    /// The hash of its root key.
    pub id: OverlayId,
}

/// `POST /v1/init`: makes an overlay with this daemon as its first admin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitRequest {
    /// What to call it.
    pub name: OverlayName,
    /// Keep the overlay's root key on the daemon's disk. Without this, only the reply has it.
    #[serde(default)]
    pub keep_root: bool,
}

/// `POST /v1/init`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitReply {
    /// The new overlay.
    pub overlay: Overlay,
    /// The member's name.
    pub name: String,
    /// The node.
    pub id: NodeId,
    /// The root code. It evicts any member.
    pub root: String,
}

/// `POST /v1/invite`. What is left out has the daemon's default: one use, ten minutes, role `member`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InviteRequest {
    /// How many nodes may join by it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uses: Option<u32>,
    /// For how long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_s: Option<u64>,
    /// As what they join.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// For how long each is a member after the invite has ended; for ever if this is left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_s: Option<u64>,
}

/// `POST /v1/invite`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteReply {
    /// The token for `chinwag join`. It is a secret until it is used up.
    pub token: String,
    /// The overlay.
    pub overlay: Overlay,
    /// How many nodes may join by it.
    pub uses: u32,
    /// As what they join.
    pub role: Role,
    /// For how long each is a member after that; left out if for ever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_s: Option<u64>,
    /// When it ends.
    pub expires_unix_ms: u64,
    /// How long that is from now.
    pub expires_in_s: u64,
    /// Where the token says that the inviter listens.
    pub addresses: Vec<Address>,
    /// Live admins with a public address, whose invites work from anywhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_admins: Vec<String>,
}

/// `POST /v1/join`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinRequest {
    /// The invite.
    pub token: String,
    /// Has no effect: without `leave_keys`, a daemon that holds keys refuses with `has_keys`. `chinwag join --merge` compares
    /// them with the overlay's and writes those that are new.
    #[serde(default)]
    pub merge: bool,
    /// Forget the keys that this daemon holds, once the inviter has admitted it. Save them first: `chinwag join` does.
    #[serde(default)]
    pub leave_keys: bool,
    /// How long to try.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

/// `POST /v1/join`, answered once the daemon is a member and has met its inviter's state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinReply {
    /// The overlay.
    pub overlay: Overlay,
    /// The inviter.
    pub through: Through,
    /// How long it took.
    pub after_ms: u64,
    /// All members, online or not, including this one.
    pub members: u64,
    /// Live keys.
    pub keys: u64,
    /// Of a former member that has joined again: its writes that the overlay lacks. Left out if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsent: Option<Unsent>,
}

/// Keys with writes that a former member never sent. They are not in the overlay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unsent {
    /// Their number.
    pub keys: u64,
    /// The path of the file that has them, for `chinwag import`.
    pub file: String,
}

/// The inviter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Through {
    /// Its name.
    pub name: String,
    /// Where it was reached.
    pub address: Option<Address>,
}

/// `POST /v1/stop`: ends the daemon's process. The node stays a member of its overlay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StopRequest {
    /// Start again with the same program, flags and environment.
    #[serde(default)]
    pub restart: bool,
}

/// `POST /v1/stop`: answered before the daemon ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopReply {
    /// The member's name.
    pub name: String,
    /// The process. After a restart it is the same one.
    pub pid: u32,
}
