//! Conversion between our addresses and ids and libp2p's.

use chinwag_base::address::{self, Network, Transport};
use chinwag_base::{Address, NodeId};
use libp2p::identity::{PublicKey, ed25519};
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Where Linux lists the IPv6 addresses of this machine. Under `self`, because a service may see its own process alone.
const INTERFACES_V6: &str = "/proc/self/net/if_inet6";
/// An address that the kernel made for outgoing connections and replaces every day (`IFA_F_TEMPORARY`, RFC 8981).
const FLAG_TEMPORARY: u32 = 0x01;

/// An IPv6 address of this machine, the number of its interface, and its flags.
type InterfaceV6 = (Ipv6Addr, u32, u32);

/// What to tell other members of the addresses on which this node listens: the most useful first, both transports of an IP
/// address together, because lists are cut at their end. A temporary IPv6 address is left out where a lasting one is
/// on the same network: a laptop has up to eight of them, and each would change what others remember.
pub(super) fn to_announce(listening: &[Address], interfaces: &[InterfaceV6]) -> Vec<Address> {
    let is_temporary = |address: &Address| {
        let ip = address.socket.ip();
        interfaces.iter().any(|(found, _, flags)| ip == *found && flags & FLAG_TEMPORARY != 0)
    };
    let has_lasting = listening.iter().any(|a| a.network() == Network::Public6 && !is_temporary(a));
    let wanted = listening.iter().filter(|a| a.is_usable() && !(has_lasting && is_temporary(a)));
    let mut told: Vec<Address> = wanted.copied().collect();
    told.sort_by_key(|address| (address.socket, address.transport));
    address::sort(&mut told, &[]);
    told
}

/// The IPv6 addresses of this machine; none where the system does not list them.
pub(crate) fn interfaces_v6() -> Vec<InterfaceV6> {
    std::fs::read_to_string(INTERFACES_V6).map(|lines| interfaces_in(&lines)).unwrap_or_default()
}

/// Lines of address, interface, prefix, scope, flags and name.
fn interfaces_in(lines: &str) -> Vec<InterfaceV6> {
    let interface = |line: &str| {
        let mut words = line.split_whitespace();
        let ip = u128::from_str_radix(words.next()?, 16).ok()?;
        let number = u32::from_str_radix(words.next()?, 16).ok()?;
        Some((Ipv6Addr::from(ip), number, u32::from_str_radix(words.nth(2)?, 16).ok()?))
    };
    lines.lines().filter_map(interface).collect()
}

/// The multiaddr of `address`.
pub(crate) fn to_multiaddr(address: &Address) -> Multiaddr {
    let ip = match address.socket.ip() {
        IpAddr::V4(ip) => Protocol::Ip4(ip),
        IpAddr::V6(ip) => Protocol::Ip6(ip),
    };
    let port = address.socket.port();
    let base = Multiaddr::empty().with(ip);
    match address.transport {
        Transport::Tcp => base.with(Protocol::Tcp(port)),
        Transport::Quic => base.with(Protocol::Udp(port)).with(Protocol::QuicV1),
    }
}

/// The address in a multiaddr, without a trailing `/p2p/…`. `None` if it is neither TCP nor QUIC.
pub(crate) fn from_multiaddr(multiaddr: &Multiaddr) -> Option<Address> {
    let mut parts = multiaddr.iter();
    let ip = match parts.next()? {
        Protocol::Ip4(ip) => IpAddr::V4(ip),
        Protocol::Ip6(ip) => IpAddr::V6(ip),
        _ => return None,
    };
    match (parts.next()?, parts.next()) {
        (Protocol::Tcp(port), None | Some(Protocol::P2p(_))) => {
            Some(Address::new(Transport::Tcp, SocketAddr::new(ip, port)))
        }
        (Protocol::Udp(port), Some(Protocol::QuicV1)) => {
            Some(Address::new(Transport::Quic, SocketAddr::new(ip, port)))
        }
        _ => None,
    }
}

/// The multiaddr of circuits through `relay`.
pub(super) fn through(relay: &NodeId) -> Multiaddr {
    to_peer(relay).map(Protocol::P2p).into_iter().chain([Protocol::P2pCircuit]).collect()
}

/// The relay in the multiaddr of a circuit.
pub(super) fn relay_of(multiaddr: &Multiaddr) -> Option<NodeId> {
    let mut parts = multiaddr.iter();
    match (parts.next()?, parts.next()?) {
        (Protocol::P2p(relay), Protocol::P2pCircuit) => to_node(&relay),
        _ => None,
    }
}

/// The address from which this machine sends to `ip`. Nothing is sent to find out.
pub(crate) fn source_for(ip: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((ip, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// The peer id at the end of a multiaddr.
pub(super) fn peer_of(multiaddr: &Multiaddr) -> Option<PeerId> {
    match multiaddr.iter().last()? {
        Protocol::P2p(peer) => Some(peer),
        _ => None,
    }
}

/// The multiaddr without the peer id at its end.
pub(super) fn without_peer(multiaddr: &Multiaddr) -> Multiaddr {
    let mut rest = multiaddr.clone();
    if peer_of(multiaddr).is_some() {
        rest.pop();
    }
    rest
}

/// The node of a peer id. `None` if its key is not an Ed25519 key.
pub(crate) fn to_node(peer: &PeerId) -> Option<NodeId> {
    let multihash = peer.as_ref();
    let key = PublicKey::try_decode_protobuf(multihash.digest()).ok()?;
    Some(NodeId::from_bytes(key.try_into_ed25519().ok()?.to_bytes()))
}

/// The peer id of a node. `None` if the node's bytes are not a public key.
pub(crate) fn to_peer(node: &NodeId) -> Option<PeerId> {
    let key = ed25519::PublicKey::try_from_bytes(node.as_bytes()).ok()?;
    Some(PublicKey::from(key).to_peer_id())
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Keypair;

    #[test]
    fn the_best_addresses_are_announced_first_and_temporary_ones_not_at_all() {
        let parse = |texts: &[&str]| texts.iter().map(|t| t.parse().unwrap()).collect::<Vec<Address>>();
        let mut listening = parse(&[
            "/ip4/127.0.0.1/tcp/7",
            "/ip4/172.17.0.1/tcp/7",
            "/ip4/192.168.1.20/tcp/7",
            "/ip6/2001:db8::1/tcp/7",
            "/ip6/2001:db8::bad/tcp/7",
            "/ip6/fe80::1/tcp/7",
            "/ip4/192.168.1.20/udp/7/quic-v1",
        ]);
        let table = "20010db8000000000000000000000bad 02 40 00 01     eth0\n\
                     20010db8000000000000000000000001 1f 40 00 00     eth1\nzz\n";
        let interfaces = interfaces_in(table);
        assert_eq!(interfaces[1..], [("2001:db8::1".parse().unwrap(), 0x1f, 0)]);
        let best_first = parse(&[
            "/ip4/192.168.1.20/tcp/7",
            "/ip4/192.168.1.20/udp/7/quic-v1",
            "/ip6/2001:db8::1/tcp/7",
            "/ip4/172.17.0.1/tcp/7",
            "/ip4/127.0.0.1/tcp/7",
        ]);
        assert_eq!(to_announce(&listening, &interfaces), best_first);
        listening.retain(|address| address.socket.ip() != best_first[2].socket.ip());
        assert_eq!(to_announce(&listening, &interfaces).len(), 5, "better a temporary one than none");
    }

    #[test]
    fn addresses_and_ids_survive_the_way_to_libp2p_and_back() {
        for text in ["/ip4/127.0.0.1/tcp/7171", "/ip6/::1/udp/7171/quic-v1", "/ip4/10.0.0.1/udp/1/quic-v1"] {
            let address: Address = text.parse().unwrap();
            let multiaddr = to_multiaddr(&address);
            assert_eq!(multiaddr.to_string(), text);
            assert_eq!(from_multiaddr(&multiaddr), Some(address));
            let peer = to_peer(&Keypair::from_secret([3; 32]).id()).unwrap();
            let with = multiaddr.clone().with(Protocol::P2p(peer));
            assert_eq!(from_multiaddr(&with), Some(address));
            assert_eq!(peer_of(&with), Some(peer));
            assert_eq!(without_peer(&with), multiaddr);
        }
        assert_eq!(from_multiaddr(&"/ip4/1.2.3.4/tcp/1/ws".parse().unwrap()), None);
        let node = Keypair::from_secret([7; 32]).id();
        let peer = to_peer(&node).unwrap();
        assert_eq!(peer.to_string(), node.to_string());
        assert_eq!(to_node(&peer), Some(node));
    }
}
