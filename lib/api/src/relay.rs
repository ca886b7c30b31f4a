//! The overlay's relays: servers that forward the members' encrypted connections, and are no members.

use chinwag_base::Address;
use serde::{Deserialize, Serialize};

/// The reply to `GET /v1/relays`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relays {
    /// The relays, in the order of their addresses.
    pub relays: Vec<Relay>,
}

/// One relay, as this daemon sees it. It is also the reply to `PUT` and `DELETE /v1/relays/ADDRESS`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relay {
    /// A DNS name or an IP address, with the port unless that is 7171.
    pub address: String,
    /// The argument of `chinwag relay serve`. It is no secret.
    pub code: String,
    /// The members that have added the relay. Empty while this daemon lacks the overlay's keys.
    pub added_by: Vec<String>,
    /// Whether one of them has been evicted since, so that the relay may be a thief's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub added_by_evicted: bool,
    /// Whether members leave mail there.
    #[serde(default)]
    pub mail: bool,
    /// This daemon's connection to the relay.
    pub state: RelayState,
    /// The IP address and the transport of that connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connected_at: Option<Address>,
    /// The round trip to the relay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rtt_ms: Option<u64>,
    /// The members to which this daemon is connected through the relay.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub carries: Vec<String>,
    /// Why the last dial has failed, if the relay is `unreachable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// The query of `PUT /v1/relays/ADDRESS`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RelayQuery {
    /// Whether members leave mail there. If absent, a new relay gets mail, and a known one stays as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mail: Option<bool>,
}

/// The state of the connection to a relay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RelayState {
    /// The connection is open.
    Connected,
    /// The first dial is running.
    Connecting,
    /// The last dial has failed. The daemon keeps trying.
    Unreachable,
    /// The daemon doesn't dial this relay, because it is removed, or is not among the first four.
    Unused,
}

impl Relay {
    /// The state in words: `connected by QUIC, 31 ms`, or `unreachable: no answer in time`.
    pub fn describe(&self) -> String {
        match self.state {
            RelayState::Connected => {
                let transport = self.connected_at.map(|at| match at.transport {
                    chinwag_base::address::Transport::Tcp => " by TCP",
                    chinwag_base::address::Transport::Quic => " by QUIC",
                });
                let rtt = self.rtt_ms.map(|ms| format!(", {ms} ms"));
                format!("connected{}{}", transport.unwrap_or_default(), rtt.unwrap_or_default())
            }
            RelayState::Connecting => "connecting".to_owned(),
            RelayState::Unreachable => match &self.why {
                Some(why) => format!("unreachable: {why}"),
                None => "unreachable".to_owned(),
            },
            RelayState::Unused => "unused: members use only the first four".to_owned(),
        }
    }
}
