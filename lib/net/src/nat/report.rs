//! This machine's reachability as text: a line for `status`, and a finding for `doctor`.

use super::external_addresses::{ExternalAddresses, Mapping};
use crate::PORT;
use chinwag_api::english;
use chinwag_api::english::by_number;
use chinwag_api::{Finding, ReachKind, Reachability};
use chinwag_base::address::{self, Network};
use chinwag_base::{Address, MemberState, Moment, NodeId};
use chinwag_membership::{RelayState, Route};
use chinwag_node::Node;
use std::collections::BTreeMap;

/// Maximum number of names in one list.
const LISTED_NAMES_MAX: usize = 3;
const SERVER_HINT: &str = "let the members meet at a server with a public address: chinwag relay add HOST";
const STRANDED_HINT: &str = "meet at a server with a public address, by this command here and on another member: chinwag relay add HOST";
const LAN_HINT: &str =
    "for direct connections, check the Wi-Fi's client isolation, the firewalls and the VPN";

/// This machine's external addresses, and the members without a direct connection.
pub struct NatReport {
    external_addresses: ExternalAddresses,
    /// The names of relayed members, by the name of their relay.
    relayed: BTreeMap<String, Vec<String>>,
    /// Live members that a dial has failed to reach, and that no relay has connected.
    unconnected: Vec<String>,
    /// Whether one of these is in another network.
    has_remote_unconnected: bool,
    /// The members in other networks that are down.
    remote_down: Vec<String>,
    /// The addresses of the relay servers whose last dial has failed.
    unreachable_relays: Vec<String>,
    /// Whether a live member has a public address that needs no hole punching, or the overlay has a relay server.
    has_open_member: bool,
    /// Whether a member, online or not, has such an address or a DNS name, or the overlay has a relay server.
    has_fixed_address: bool,
    /// The offline members that have no address in a subnet of this machine.
    elsewhere: Vec<String>,
    /// Whether a member on another machine is down, and none is connected.
    is_alone: bool,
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
            unconnected: Vec::new(),
            has_remote_unconnected: false,
            remote_down: Vec::new(),
            unreachable_relays: Vec::new(),
            has_open_member: false,
            has_fixed_address: false,
            elsewhere: Vec::new(),
            is_alone: false,
        };

        let membership = node.membership();
        for relay in membership.relays() {
            report.has_open_member = true;
            report.has_fixed_address = true;
            // A removed relay is still dialled for some seconds.
            if relay.state == RelayState::Unreachable && node.remembered_relays().contains(&relay.address) {
                report.unreachable_relays.push(relay.address.to_string());
            }
        }

        let mut is_any_down = false;
        let mut is_any_connected = false;
        for member in membership.members(now).filter(|member| member.id != membership.me()) {
            let name = name_of(&member.id);
            let is_open = member.addresses.iter().any(Address::is_open);
            report.has_open_member |= member.state.is_online() && is_open;
            report.has_fixed_address |= is_open || member.host.is_some();

            let listening = report.external_addresses.listening();
            if !address::is_here(&member.addresses, listening) {
                is_any_down |= member.state == MemberState::Down;
                is_any_connected |= member.connected && member.state.is_online();
                let is_offline = matches!(member.state, MemberState::Down | MemberState::Stopped);
                if is_offline && !shares_subnet(&member.addresses, listening) {
                    report.elsewhere.push(name.clone());
                }
            }

            let is_remote = report.external_addresses.is_remote(&member.addresses);
            // A mesh fills lazily, and a partial one never does, so a missing connection alone is no fault.
            let has_failed =
                membership.should_dial(&member.id) && membership.has_direct_path_failed(&member.id);

            match (membership.route(&member.id), member.state) {
                (Some(Route::Relay(relay)), _) => {
                    report.relayed.entry(name_of(&relay)).or_default().push(name)
                }
                (None, MemberState::Alive) if has_failed => {
                    report.unconnected.push(name);
                    report.has_remote_unconnected |= is_remote;
                }
                (None, MemberState::Down) if is_remote => report.remote_down.push(name),
                _ => {}
            }
        }
        report.is_alone = is_any_down && !is_any_connected;
        report
    }

    /// What is missing if offline members may be awake in another network, where no dial reaches them.
    fn missing_meeting_point(&self) -> Option<String> {
        // A machine without a network has another problem.
        let has_network = self.external_addresses.listening().iter().any(|at| at.network() < Network::Bridge);
        if !has_network || self.has_fixed_address || self.external_addresses.kind() != ReachKind::Local {
            return None;
        }
        if !self.elsewhere.is_empty() {
            let seem = by_number(self.elsewhere.len(), "seems", "seem");
            let names = format_names(&self.elsewhere);
            return Some(format!(
                "{names} {seem} to be in another network, and no member has a public address"
            ));
        }
        // Many homes have the same subnet, so the addresses don't prove that the members are here.
        self.is_alone.then(|| "no member answers in it, and none has a public address".to_owned())
    }

    /// Describes how other members can reach this machine. `None` for a daemon that has no address but
    /// loopback, unless it lacks a connection.
    pub fn reachability(&self) -> Option<Reachability> {
        if !self.unreachable_relays.is_empty() {
            // This comes first, because it is the likely cause of all that follows.
            let relays = by_number(self.unreachable_relays.len(), "relay", "relays");
            let are = by_number(self.unreachable_relays.len(), "is", "are");
            let mut message =
                format!("the {relays} {} {are} unreachable", format_names(&self.unreachable_relays));
            message.extend(self.describe().map(|rest| format!(" · {}", rest.message)));
            return Some(Reachability { kind: self.external_addresses.kind(), message });
        }
        let mut reachability = self.describe()?;
        if self.missing_meeting_point().is_some() {
            reachability.message += "; `chinwag relay add HOST` connects different networks";
        }
        Some(reachability)
    }

    fn describe(&self) -> Option<Reachability> {
        if self.external_addresses.listening().iter().all(Address::is_loopback) && self.unconnected.is_empty()
        {
            return None;
        }
        let mut parts = vec![self.describe_kind()];
        parts.extend(match self.external_addresses.mapping() {
            Mapping::NotRequested => None,
            Mapping::Refused => Some("the router maps no port".into()),
            Mapping::Granted(..) if self.external_addresses.mapped_addresses().next().is_none() => {
                Some("the router maps a port, but seems to be behind a second NAT".into())
            }
            Mapping::Granted(protocol, _) => Some(format!("port mapped by {protocol}")),
        });
        parts.extend(
            self.relayed.iter().map(|(relay, names)| format!("{} through {relay}", format_names(names))),
        );
        if !self.unconnected.is_empty() {
            parts.push(format!("no connection to {}", format_names(&self.unconnected)));
        }
        parts.extend(self.missing_meeting_point());
        Some(Reachability { kind: self.external_addresses.kind(), message: parts.join(" · ") })
    }

    /// The members report only the address at which they see this machine. That shows how a NAT maps ports,
    /// but not what it lets in, or at which end UDP is blocked.
    fn describe_kind(&self) -> String {
        let open = self.external_addresses.open_address().map(|at| at.to_string()).unwrap_or_default();
        let observers = self.external_addresses.nat_observers();
        match self.external_addresses.kind() {
            ReachKind::Open => format!("open: others connect to {open}"),
            ReachKind::Public => {
                format!("public address {open}; no member has connected to it from the internet yet")
            }
            ReachKind::EasyNat if observers == 0 => {
                "no NAT was seen: members see this machine's address".into()
            }
            ReachKind::EasyNat => "behind a NAT that should open when both sides dial".into(),
            ReachKind::HardNat if observers == 1 => {
                "behind a NAT that changes ports, maybe a hard one".into()
            }
            ReachKind::HardNat => "behind a hard NAT, which changes ports".into(),
            ReachKind::NoUdp => "TCP only: UDP may be blocked here or at the other end".into(),
            ReachKind::Local if self.is_lan_enough() => {
                "local network, which is enough for members in it".into()
            }
            ReachKind::Local => "local network".into(),
        }
    }

    /// Whether nothing suggests that a member is outside this machine's network.
    fn is_lan_enough(&self) -> bool {
        self.relayed.is_empty() && self.unconnected.is_empty() && self.elsewhere.is_empty() && !self.is_alone
    }

    pub fn finding(&self) -> Option<Finding> {
        let Reachability { kind, message } = self.describe()?;
        let has_open_address = self.has_open_member || self.external_addresses.open_address().is_some();
        let finding = if !self.unconnected.is_empty() {
            self.unconnected_finding(&message)
        } else if self.missing_meeting_point().is_some() {
            let finding = Finding::info("reach", message, STRANDED_HINT);
            return Some(
                finding.hint("if a VPN or a forwarded port leads to a member: chinwag connect ADDRESS"),
            );
        } else if !self.remote_down.is_empty() && !has_open_address {
            // Such a member is far more often asleep than awake behind a NAT.
            let down = format_names(&self.remote_down);
            let message = format!("{message} · no live member has a public address, which {down} may need");
            Finding::info("reach", message, SERVER_HINT)
        } else if self.relayed.is_empty() {
            return Some(Finding::good("reach", message));
        } else {
            // Relayed connections work, only more slowly.
            Finding::good("reach", message)
        };
        Some(self.direct_connection_hints(kind).into_iter().fold(finding, Finding::hint))
    }

    /// The warning about live members without a connection. `message` names them.
    fn unconnected_finding(&self, message: &str) -> Finding {
        let they_are = by_number(self.unconnected.len(), "it is", "they are");
        let message = format!("{message}: {they_are} alive, but neither a dial nor a relay has got through");
        let hint = match self.has_remote_unconnected {
            true => SERVER_HINT,
            false => "run a member that reaches both machines, without --relay off",
        };
        Finding::warning("reach", message, hint)
    }

    fn direct_connection_hints(&self, kind: ReachKind) -> Vec<String> {
        let port = self.external_addresses.quic_port(true).unwrap_or(PORT);
        let is_only_local = !self.has_remote_unconnected && !self.unconnected.is_empty();
        let lacks_remote = self.has_remote_unconnected || !self.remote_down.is_empty();
        if is_only_local || kind == ReachKind::Local && !lacks_remote {
            return vec![LAN_HINT.into()];
        }
        match kind {
            ReachKind::Open | ReachKind::NoUdp => Vec::new(),
            ReachKind::Public => vec![format!("allow UDP and TCP port {port} in this machine's firewall")],
            ReachKind::EasyNat | ReachKind::HardNat | ReachKind::Local => vec![
                "for direct connections, switch on PCP or NAT-PMP in the router".into(),
                format!(
                    "forward UDP and TCP port {port} to this machine, then: chinwag config set announce ROUTER_IP_OR_NAME:{port}"
                ),
            ],
        }
    }
}

/// Whether one of a member's addresses is in a subnet of this machine. All machines share their bridges' one.
fn shares_subnet(addresses: &[Address], listening: &[Address]) -> bool {
    let mut own =
        listening.iter().filter(|own| !matches!(own.network(), Network::Loopback | Network::Bridge));
    own.any(|own| addresses.iter().any(|at| address::is_same_subnet(own.socket.ip(), at.socket.ip())))
}

fn format_names(names: &[String]) -> String {
    let mut names = names.to_vec();
    names.sort();
    english::list_first(&names, LISTED_NAMES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::CheckStatus;

    /// The report of a machine in a LAN, which members on the internet see at these addresses.
    fn seen_at(observations: &[&str]) -> NatReport {
        let mut external_addresses = ExternalAddresses::default();
        let listening = ["/ip4/192.168.1.2/udp/7171/quic-v1", "/ip6/2001:db8::2/udp/7171/quic-v1"];
        external_addresses.set_listening(listening.map(|at| at.parse().unwrap()).to_vec());
        for (by, at) in (1..).zip(observations) {
            external_addresses.observe(Moment::ZERO, NodeId::from_bytes([by; 32]), at.parse().unwrap());
        }
        NatReport {
            external_addresses,
            relayed: BTreeMap::new(),
            unconnected: Vec::new(),
            has_remote_unconnected: false,
            remote_down: Vec::new(),
            unreachable_relays: Vec::new(),
            has_open_member: false,
            has_fixed_address: false,
            elsewhere: Vec::new(),
            is_alone: false,
        }
    }

    #[test]
    fn a_laptop_that_may_have_left_its_members_is_told_how_to_meet_them() {
        for (report, expected) in [
            (NatReport { elsewhere: vec!["pi".into()], ..seen_at(&[]) }, "pi seems to be in another network"),
            (NatReport { is_alone: true, ..seen_at(&[]) }, "no member answers in it"),
        ] {
            let message = report.reachability().unwrap().message;
            assert!(message.starts_with(&format!("local network · {expected}")), "{message}");
            assert!(message.contains("chinwag relay add HOST"), "{message}");
            let tries = report.finding().unwrap().tries;
            assert!(
                tries[0].ends_with("relay add HOST") && tries[1].ends_with("connect ADDRESS"),
                "{tries:?}"
            );

            let with_a_server = NatReport { has_fixed_address: true, ..report };
            assert_eq!(with_a_server.reachability().unwrap().message, "local network");
        }
    }

    #[test]
    fn status_begins_with_the_unreachable_relays_and_doctor_leaves_them_to_their_own_check() {
        let report =
            NatReport { unreachable_relays: vec!["a.example".into(), "b.example".into()], ..seen_at(&[]) };
        let message = report.reachability().unwrap().message;
        assert!(
            message.starts_with("the relays a.example and b.example are unreachable · local"),
            "{message}"
        );
        assert!(!report.finding().unwrap().message.contains("unreachable"));
    }

    #[test]
    fn a_live_member_without_a_connection_is_a_warning_on_a_lan() {
        let finding = NatReport { unconnected: vec!["cleo".into()], ..seen_at(&[]) }.finding().unwrap();
        assert_eq!(finding.status, CheckStatus::Warning);
        assert!(finding.message.starts_with("local network · no connection to cleo: it is"), "{finding:?}");
        assert_eq!(finding.tries[1..], [LAN_HINT]);
    }

    #[test]
    fn a_member_that_is_down_in_another_network_needs_no_action() {
        let finding = NatReport { remote_down: vec!["cleo".into()], ..seen_at(&[]) }.finding().unwrap();
        assert_eq!(finding.status, CheckStatus::Info);
        assert!(finding.message.ends_with("which cleo may need"), "{finding:?}");
    }

    #[test]
    fn a_nat_is_described_by_what_the_members_have_seen() {
        let one = "/ip4/203.0.113.9/udp/40001/quic-v1";
        let other = "/ip4/203.0.113.9/udp/40002/quic-v1";
        for (observations, expected) in [
            (&[one][..], "maybe a hard one"),
            (&[one, other], "behind a hard NAT"),
            (&[one, one], "should open when both sides dial"),
            (&["/ip6/2001:db8::2/udp/7171/quic-v1"], "no NAT was seen"),
            (&["/ip4/203.0.113.9/tcp/40001"], "here or at the other end"),
        ] {
            let message = seen_at(observations).reachability().unwrap().message;
            assert!(message.contains(expected), "{observations:?}: {message}");
        }
    }
}
