//! This machine's reachability as text: a line for `status`, and a finding for `doctor`.

use super::external_addresses::{ExternalAddresses, Mapping};
use crate::PORT;
use chinwag_api::{Finding, ReachKind, Reachability};
use chinwag_base::{Address, MemberState, Moment, NodeId};
use chinwag_membership::Route;
use chinwag_node::Node;
use std::collections::BTreeMap;

/// Maximum number of names in one list.
const LISTED_NAMES_MAX: usize = 3;

/// This machine's external addresses, and the members without a direct connection.
pub struct NatReport {
    external_addresses: ExternalAddresses,
    /// The names of relayed members, by the name of their relay.
    relayed: BTreeMap<String, Vec<String>>,
    /// Live members in other networks that no dial reaches.
    unreachable: Vec<String>,
    /// Whether a member in another network is down.
    has_down_member: bool,
    /// Whether a live member has a public address that needs no hole punching.
    has_open_member: bool,
}

impl NatReport {
    pub fn new(
        external_addresses: ExternalAddresses,
        node: &Node,
        name_of: impl Fn(&NodeId) -> String,
        now: Moment,
    ) -> Self {
        let mut report = NatReport {
            external_addresses,
            relayed: BTreeMap::new(),
            unreachable: Vec::new(),
            has_down_member: false,
            has_open_member: false,
        };
        let membership = node.membership();
        for member in membership.members(now).filter(|member| member.id != membership.me()) {
            let name = name_of(&member.id);
            report.has_open_member |=
                member.state.is_online() && member.addresses.iter().any(Address::is_open);
            match membership.route(&member.id) {
                Some(Route::Relay(relay)) => report.relayed.entry(name_of(&relay)).or_default().push(name),
                None if report.external_addresses.is_remote(&member.addresses) => match member.state {
                    MemberState::Alive if membership.should_dial(&member.id) => report.unreachable.push(name),
                    state => report.has_down_member |= state == MemberState::Down,
                },
                _ => {}
            }
        }
        report
    }

    /// Describes how other members can reach this machine. `None` for a daemon that listens on loopback only.
    pub fn reachability(&self) -> Option<Reachability> {
        if self.external_addresses.listening().iter().all(Address::is_loopback) {
            return None;
        }
        let kind = self.external_addresses.kind();
        let open = self.external_addresses.open_address().map(|at| at.to_string()).unwrap_or_default();
        let mut parts = vec![match kind {
            ReachKind::Open => format!("open: others connect to {open}"),
            ReachKind::Public => format!("public address {open}; no member has connected to it yet"),
            ReachKind::EasyNat => "behind a NAT that opens when both sides dial".into(),
            ReachKind::HardNat => "behind a hard NAT, which changes ports".into(),
            ReachKind::NoUdp => "TCP only: UDP seems to be blocked here".into(),
            ReachKind::Local => "local network, which is enough for members in it".into(),
        }];
        parts.extend(match self.external_addresses.mapping() {
            Mapping::NotRequested => None,
            Mapping::Refused => Some("the router maps no port".into()),
            Mapping::Granted(..) if self.external_addresses.mapped_addresses().next().is_none() => {
                Some("the router maps a port, but is behind a second NAT".into())
            }
            Mapping::Granted(protocol, _) => Some(format!("port mapped by {protocol}")),
        });
        parts.extend(
            self.relayed.iter().map(|(relay, names)| format!("{} through {relay}", format_names(names))),
        );
        if !self.unreachable.is_empty() {
            parts.push(format!("no connection to {}", format_names(&self.unreachable)));
        }
        Some(Reachability { kind, message: parts.join(" · ") })
    }

    pub fn finding(&self) -> Option<Finding> {
        let Reachability { kind, message } = self.reachability()?;
        let port = self.external_addresses.quic_port(true).unwrap_or(PORT);
        let server = "run one member on a host with a public address, without --relay off";
        let is_open = self.external_addresses.open_address().is_some();
        let finding =
            if !self.unreachable.is_empty() || self.has_down_member && !self.has_open_member && !is_open {
                Finding::warning("reach", format!("{message} · no member relays"), server)
            } else if self.relayed.is_empty() {
                return Some(Finding::good("reach", message));
            } else {
                // Relayed connections work, only more slowly.
                Finding::good("reach", message)
            };
        Some(match kind {
            ReachKind::Open | ReachKind::NoUdp => finding,
            ReachKind::Public => finding.hint(format!("allow UDP and TCP port {port} in this machine's firewall")),
            ReachKind::Local if self.unreachable.is_empty() && !self.has_down_member => finding
                .hint("for direct connections, check the Wi-Fi's client isolation, the firewalls and the VPN"),
            ReachKind::EasyNat | ReachKind::HardNat | ReachKind::Local => finding
                .hint("for direct connections, switch on PCP or UPnP in the router")
                .hint(format!("forward UDP and TCP port {port} to this machine, then: chinwag config set announce ROUTER_IP_OR_NAME:{port}")),
        })
    }
}

fn format_names(names: &[String]) -> String {
    let mut names = names.to_vec();
    names.sort();
    let more = names.split_off(LISTED_NAMES_MAX.min(names.len())).len();
    if more == 0 { names.join(", ") } else { format!("{} and {more} more", names.join(", ")) }
}
