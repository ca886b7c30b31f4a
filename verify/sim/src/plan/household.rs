//! The network of a household: which hosts can dial which.

use crate::observation::Host;
use serde::{Deserialize, Serialize};

/// The obstacles between the hosts of a household. Unlike cuts they aren't faults, so they last until the end
/// of the run.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HouseholdPlan {
    /// Whether each host is at another place and has a public address. Otherwise all share a LAN.
    pub is_across_internet: bool,
    /// The clients of a Wi-Fi that passes no packet from one of them to another.
    pub isolated: Vec<Host>,
    /// The hosts behind a NAT or a firewall, which admits only answers. Over QUIC a dial counts as an answer
    /// while the host dials its sender, so two such hosts can punch a hole.
    pub firewalled: Vec<Host>,
    /// Whether the laptops are awake in turn. The world then reports each sync, which takes time.
    pub is_in_shifts: bool,
    /// The number of relay servers. Each host can dial them, and the founder adds them at its start.
    pub relays: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mail: Option<super::MailCarrier>,
}

/// How a relay server behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RelayMode {
    Sound,
    /// Its process has closed its connections and ended. It starts without any knowledge.
    Stopped,
    /// The same after kill -9, which QUIC doesn't notice.
    Killed,
    /// Its process is paused.
    Frozen,
    /// It answers pings, but forwards nothing.
    Dropping,
    /// It sends forged evictions, pongs without a ping, and frames of members.
    Forging,
}

impl HouseholdPlan {
    pub fn are_isolated(&self, one: Host, other: Host) -> bool {
        self.isolated.contains(&one) && self.isolated.contains(&other)
    }

    /// Whether a dial that `to` doesn't expect gets no answer.
    pub fn blocks_dial(&self, from: Host, to: Host) -> bool {
        self.are_isolated(from, to) || self.firewalled.contains(&to)
    }

    /// Removes all entries for hosts numbered `hosts` or higher.
    pub fn retain_hosts_below(&mut self, hosts: u32) {
        self.isolated.retain(|host| host.0 < hosts);
        self.firewalled.retain(|host| host.0 < hosts);
    }
}
