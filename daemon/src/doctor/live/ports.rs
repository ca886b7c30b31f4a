//! Checks that the daemon's ports accept connections, and that UDP reaches its peers.

use super::Peer;
use crate::config::{Config, PORT};
use crate::doctor::quic;
use crate::engine::gauges::Gauges;
use crate::engine::{unusual_port, usual_port_hint};
use chinwag_api::{Finding, human, on_member};
use chinwag_base::address::Transport;
use chinwag_base::limits::ADDRESSES_MAX;
use chinwag_base::{Address, MemberState, NodeId};
use chinwag_os::hints;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The maximum number of peers whose UDP port is probed: enough to distinguish a local firewall from a remote
/// firewall.
const PROBED_PEERS_MAX: usize = 8;
/// Timeout for a connection from this machine to itself.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(700);
/// A peer with a longer round trip isn't probed, because `chinwag doctor` would time out first.
const PROBED_ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// Connects to each listen address from this machine.
pub(super) async fn listener_findings(addresses: &[Address]) -> Vec<Finding> {
    if addresses.is_empty() {
        return vec![Finding::unknown("listen", "it has no address, so it can only dial other members")];
    }

    let probed = join_all(
        addresses
            .iter()
            .take(ADDRESSES_MAX)
            .map(async |address| (address, accepts_connections(address).await)),
    )
    .await;

    let closed: Vec<String> =
        probed.iter().filter(|(_, accepts)| !accepts).map(|(a, _)| a.to_string()).collect();
    // Both transports share a port.
    let sockets: BTreeSet<SocketAddr> = probed.iter().map(|(address, _)| address.socket).collect();
    let sockets: Vec<String> = sockets.iter().map(ToString::to_string).collect();
    vec![match closed.is_empty() {
        true => Finding::good("listen", format!("{} answer on this machine", sockets.join(", "))),
        false => Finding::bad(
            "listen",
            format!("{} gave no answer to a connection from this machine", closed.join(", ")),
            format!("check the packet filter of this machine: {}", hints::SHOW_FIREWALL),
        ),
    }]
}

async fn accepts_connections(address: &Address) -> bool {
    match address.transport {
        Transport::Tcp => {
            matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(address.socket)).await, Ok(Ok(_)))
        }
        Transport::Quic => matches!(quic::probe(address.socket, Duration::ZERO).await, Ok(Some(_))),
    }
}

/// Notes another port than the default. That is no fault: a second daemon on a machine needs one.
pub(super) fn unusual_port_finding(config: &Config, addresses: &[Address]) -> Option<Finding> {
    let port = unusual_port(config, addresses)?;
    Some(Finding::info("listen", format!("it listens on port {port}, and not on {PORT}"), usual_port_hint()))
}

/// Reports that the daemon listens by TCP alone, because of `fault`.
pub(super) fn udp_fault_finding(fault: &str) -> Finding {
    Finding::warning(
        "udp",
        format!("{fault}; members connect by TCP, which passes fewer NATs"),
        "free the UDP port or allow UDP, and then: chinwag restart",
    )
}

/// Names the permission for the local network, on a system that has one.
/// A denial looks like unreachable hosts.
pub(super) fn local_network_finding() -> Option<Finding> {
    let message = "this system blocks the local network for a daemon that starts at login, until you allow it; \
                   and it may block one that was started over SSH, once that session ends";
    let finding = Finding::unknown("privacy", message).hint(hints::ALLOW_LOCAL_NETWORK?);
    Some(finding.hint("chinwag autostart on    runs the daemon apart from any SSH session"))
}

/// Looks for an inbound connection from another machine, the only sign that the port is reachable. It proves
/// nothing about other machines, because a firewall may have let it in as the answer to a dial.
pub(super) fn inbound_connection_finding(
    addresses: &[Address],
    gauges: &Gauges,
    names: &BTreeMap<NodeId, String>,
) -> Finding {
    let is_local = |ip: IpAddr| ip.is_loopback() || addresses.iter().any(|own| own.socket.ip() == ip);
    let inbound = gauges.connections.iter().filter(|(_, path)| !path.dialled);
    let mut inbound = inbound.filter_map(|(id, path)| Some((id, path.address?.socket.ip())));
    if let Some((id, ip)) = inbound.find(|(_, ip)| !is_local(*ip)) {
        let name = names.get(id).cloned().unwrap_or_else(|| id.short());
        return Finding::good("port", format!("{name} has connected to this machine from {ip}"));
    }
    if addresses.iter().all(Address::is_loopback) {
        return Finding::unknown("port", "it listens on no address that other machines can connect to");
    }
    let message = "not checked: no other machine has dialled one of the direct connections";
    Finding::unknown("port", message)
        .hint(on_member("a member that shows this one as down", "chinwag doctor"))
}

/// Probes the QUIC ports of connected members.
pub(super) async fn udp_findings(peers: &[Peer], gauges: &Gauges) -> Vec<Finding> {
    let targets = udp_targets(peers, gauges);
    if targets.is_empty() {
        let message = "not checked: no connected member has an open QUIC port and answers within a second";
        return vec![Finding::unknown("udp", message)];
    }

    let probes = targets.iter().map(|(peer, _, to)| quic::probe(*to, peer.rtt.unwrap_or_default()));
    let answers = join_all(probes).await;

    let mut reached = Vec::new();
    let mut findings = Vec::new();
    for ((peer, connected, to), answer) in targets.iter().zip(answers) {
        let name = &peer.name;
        let result = match answer {
            Ok(Some(rtt)) => {
                reached.push((name.as_str(), *to, rtt));
                continue;
            }
            // The connection shows that UDP works. A firewall that admits only answers drops the probe.
            _ if connected.transport == Transport::Quic => {
                findings.push(Finding::good("udp", format!("{name} is connected by QUIC")));
                continue;
            }
            Ok(None) => "gave no answer".to_owned(),
            Err(error) => format!("could not be probed ({error})"),
        };
        findings.push(Finding::info(
            "udp",
            format!("{name} is connected by TCP; its UDP port {to} {result}"),
            format!("for QUIC, allow UDP port {} in the packet filters of both machines", to.port()),
        ));
    }

    if let Some((.., slowest)) = reached.iter().max_by_key(|(.., rtt)| *rtt) {
        let names = reached.iter().map(|(name, ..)| *name).collect::<Vec<_>>().join(", ");
        findings.insert(
            0,
            Finding::good("udp", format!("{names} answered within {}", human::duration(*slowest))),
        );
    }
    findings.extend(large_packets_finding(&reached).await);
    findings
}

/// The peers to probe, each with the address of its connection and with its QUIC port.
fn udp_targets<'a>(peers: &'a [Peer], gauges: &Gauges) -> Vec<(&'a Peer, Address, SocketAddr)> {
    peers
        .iter()
        // The connection to a killed process, or to a closed laptop, outlives it for some seconds.
        .filter(|peer| peer.state == MemberState::Alive && peer.rtt <= Some(PROBED_ROUND_TRIP_MAX))
        .filter_map(|peer| {
            let connected = gauges.connections.get(&peer.id)?.address?;
            // A NAT drops the probe, because its source port differs from the connection's.
            if connected.is_public() && !peer.addresses.iter().any(Address::is_open) {
                return None;
            }
            Some((peer, connected, quic_port(peer, &connected)?))
        })
        .take(PROBED_PEERS_MAX)
        .collect()
}

/// Finds MTU black holes. The finding needs no action, because chinwag's own packets are small enough.
async fn large_packets_finding(reached: &[(&str, SocketAddr, Duration)]) -> Option<Finding> {
    let reached: Vec<_> = reached.iter().filter(|(.., rtt)| *rtt <= PROBED_ROUND_TRIP_MAX).collect();
    let answers = join_all(reached.iter().map(|(_, to, rtt)| quic::probe_full_size(*to, *rtt))).await;
    let lost = reached.iter().zip(answers).filter(|(_, answer)| matches!(answer, Ok(None)));
    let names: Vec<&str> = lost.map(|((name, ..), _)| *name).collect();
    (!names.is_empty()).then(|| {
        let message = format!(
            "packets of 1500 bytes are lost on the way to {}, as over some VPN and PPPoE links; chinwag sends smaller ones",
            names.join(", ")
        );
        Finding::unknown("mtu", message).hint(format!("{}, if other programs hang there", hints::LOWER_MTU))
    })
}

/// Selects a QUIC address of the peer, preferably on the IP address of its connection.
fn quic_port(peer: &Peer, connected: &Address) -> Option<SocketAddr> {
    let quic = || peer.addresses.iter().filter(|a| a.transport == Transport::Quic && a.is_usable());
    let same = quic().find(|a| a.socket.ip() == connected.socket.ip());
    let same_scope = || quic().find(|a| a.is_loopback() == connected.is_loopback());
    same.or_else(same_scope).map(|address| address.socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::CheckStatus;
    use chinwag_membership::Route;
    use chinwag_net::transport::Path;

    #[tokio::test]
    async fn an_unanswered_probe_is_no_fault_of_a_connection_that_works() {
        let closed = std::net::UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        for (transport, state, rtt_ms, expected) in [
            (Transport::Quic, MemberState::Alive, 1, CheckStatus::Good),
            (Transport::Tcp, MemberState::Alive, 1, CheckStatus::Info),
            (Transport::Tcp, MemberState::Alive, 3_000, CheckStatus::Unknown),
            (Transport::Tcp, MemberState::Suspect, 1, CheckStatus::Unknown),
        ] {
            let bob = Peer {
                addresses: vec![Address::new(Transport::Quic, closed)],
                rtt: Some(Duration::from_millis(rtt_ms)),
                ..Peer::example("bob", state)
            };
            let address = Some(Address::new(transport, closed));
            let mut gauges = Gauges::default();
            gauges.connections.insert(bob.id, Path { route: Route::Local, address, dialled: true });
            let findings = udp_findings(&[bob], &gauges).await;
            assert!(matches!(&findings[..], [one] if one.status == expected), "{findings:?}");
        }
    }

    #[tokio::test]
    async fn a_closed_listen_port_is_reported() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = Address::new(Transport::Tcp, listener.local_addr().unwrap());
        assert_eq!(listener_findings(&[address]).await[0].status, CheckStatus::Good);
        drop(listener);
        let found = listener_findings(&[address, Address::new(Transport::Quic, address.socket)]).await;
        assert_eq!(found[0].status, CheckStatus::Bad);
        assert!(found[0].message.contains("quic-v1") && found[0].message.contains("/tcp/"), "{found:?}");
        assert_eq!(listener_findings(&[]).await[0].status, CheckStatus::Unknown);
    }
}
