//! This machine's network interfaces, and the order in which its addresses are announced.
//!
//! The form of an address doesn't show whether other machines reach it: 10.89.1.1 may be an office's server or a bridge to
//! containers. So the addresses of the default routes come first, and those of bridges last. The lists are Linux's; another
//! system gives the default routes alone.

use super::address::source_for;
use chinwag_base::Address;
use chinwag_base::address::{self, Network};
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

/// The IPv6 addresses of this machine. Under `self`, because a service may see its own process alone.
const INTERFACES_V6: &str = "/proc/self/net/if_inet6";
/// The IPv4 routes.
pub(crate) const ROUTES: &str = "/proc/self/net/route";
/// A directory for each interface. That of a bridge contains `bridge`.
const DEVICES: &str = "/sys/class/net";
/// An address that the kernel made for outgoing connections and replaces every day (`IFA_F_TEMPORARY`, RFC 8981).
const FLAG_TEMPORARY: u32 = 0x01;
/// Addresses that no machine has (RFC 5737, RFC 3849), so the default routes lead there.
const PROBE_TARGETS: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1))];

/// An IPv6 address of this machine, the number of its interface, and its flags.
type InterfaceV6 = (Ipv6Addr, u32, u32);

/// This machine's network configuration at one moment.
#[derive(Debug, Default)]
pub(crate) struct Host {
    /// The source addresses of the default routes.
    defaults: Vec<IpAddr>,
    /// The IPv4 networks on bridges: address and mask.
    bridges: Vec<(Ipv4Addr, Ipv4Addr)>,
    interfaces: Vec<InterfaceV6>,
}

impl Host {
    /// Asks the system. Nothing is sent.
    pub(crate) fn read() -> Self {
        let is_bridge = |name: &str| Path::new(DEVICES).join(name).join("bridge").exists();
        Host {
            defaults: PROBE_TARGETS.into_iter().filter_map(source_for).collect(),
            bridges: networks_in(&fs::read_to_string(ROUTES).unwrap_or_default(), is_bridge),
            interfaces: interfaces_v6(),
        }
    }

    /// A host with these default routes, and nothing else known.
    #[cfg(test)]
    pub(crate) fn with_defaults(defaults: Vec<IpAddr>) -> Self {
        Host { defaults, ..Host::default() }
    }

    /// Whether `ip` is on the network of a default route. The source of an IPv6 route is often a temporary address, so its
    /// prefix counts.
    pub(crate) fn is_default(&self, ip: IpAddr) -> bool {
        self.defaults.iter().any(|default| match (default, ip) {
            (IpAddr::V6(default), IpAddr::V6(ip)) => default.segments()[..4] == ip.segments()[..4],
            _ => *default == ip,
        })
    }

    fn is_bridge(&self, ip: IpAddr) -> bool {
        let IpAddr::V4(v4) = ip else { return false };
        Network::of(ip) == Network::Bridge || self.bridges.iter().any(|(network, mask)| v4 & mask == *network)
    }

    fn is_temporary(&self, ip: IpAddr) -> bool {
        self.interfaces.iter().any(|(found, _, flags)| ip == *found && flags & FLAG_TEMPORARY != 0)
    }

    /// The listening addresses for other members: the most useful first, and both transports of an IP address together, because
    /// lists are cut at their end. A temporary IPv6 address is left out if there is a stable one: a laptop has up to eight,
    /// and each would change this node's record.
    pub(crate) fn to_announce(&self, listening: &[Address]) -> Vec<Address> {
        let is_temporary = |address: &Address| self.is_temporary(address.socket.ip());
        let has_stable = listening.iter().any(|a| a.network() == Network::Public6 && !is_temporary(a));
        let wanted = listening.iter().filter(|a| a.is_usable() && !(has_stable && is_temporary(a)));
        let mut announced: Vec<Address> = wanted.copied().collect();
        announced.sort_by_key(|address| (address.socket, address.transport));
        address::sort(&mut announced, &[]);
        announced.sort_by_key(|address| {
            let ip = address.socket.ip();
            (address.is_loopback(), !self.is_default(ip), self.is_bridge(ip) && !self.is_default(ip))
        });
        announced
    }
}

/// The networks that are directly on the interfaces whose names are `wanted`. A line of `routes` has the interface, destination,
/// gateway, four other columns, and the mask.
fn networks_in(routes: &str, wanted: impl Fn(&str) -> bool) -> Vec<(Ipv4Addr, Ipv4Addr)> {
    let ip = |hex: &str| Some(Ipv4Addr::from(u32::from_str_radix(hex, 16).ok()?.to_ne_bytes()));
    let network = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [name, network, "00000000", _, _, _, _, mask, ..] if mask != "00000000" && wanted(name) => {
            ip(network).zip(ip(mask))
        }
        _ => None,
    };
    routes.lines().filter_map(network).collect()
}

/// The IPv6 addresses of this machine; none where the system does not list them.
pub(crate) fn interfaces_v6() -> Vec<InterfaceV6> {
    interfaces_in(&fs::read_to_string(INTERFACES_V6).unwrap_or_default())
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

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::address::Transport;

    fn announced(host: &Host, ips: &[&str]) -> Vec<String> {
        let both = |ip: &&str| {
            let socket = (ip.parse::<IpAddr>().unwrap(), 7).into();
            [Transport::Quic, Transport::Tcp].map(|transport| Address::new(transport, socket))
        };
        let announced = host.to_announce(&ips.iter().flat_map(both).collect::<Vec<_>>());
        assert!(announced.chunks(2).all(|pair| pair[0].socket == pair[1].socket), "{announced:?}");
        announced.iter().step_by(2).map(|address| address.socket.ip().to_string()).collect()
    }

    #[test]
    fn temporary_addresses_are_announced_only_without_a_stable_one() {
        let table = "20010db8000000000000000000000bad 02 40 00 01     eth0\n\
                     20010db8000000000000000000000001 1f 40 00 00     eth1\nzz\n";
        let host = Host { interfaces: interfaces_in(table), ..Host::default() };
        assert_eq!(host.interfaces[1..], [("2001:db8::1".parse().unwrap(), 0x1f, 0)]);
        let ips = ["127.0.0.1", "172.17.0.1", "192.168.1.20", "fe80::1", "2001:db8::bad", "2001:db8::1"];
        assert_eq!(announced(&host, &ips), ["192.168.1.20", "2001:db8::1", "172.17.0.1", "127.0.0.1"]);
        assert_eq!(announced(&host, &ips[..5]), ["192.168.1.20", "2001:db8::bad", "172.17.0.1", "127.0.0.1"]);
    }

    #[test]
    fn default_routes_come_first_and_bridges_after_a_vpn() {
        let hex = |ip: [u8; 4]| format!("{:08X}", u32::from_ne_bytes(ip));
        let route =
            |name, ip| format!("{name} {} 00000000 0001 0 0 0 {} 0\n", hex(ip), hex([255, 255, 255, 0]));
        let routes =
            [route("br0", [192, 168, 122, 0]), route("br1", [10, 89, 1, 0]), route("wg0", [10, 99, 0, 0])];
        let host = Host {
            defaults: ["192.168.122.1", "2001:db8:7::bad"].map(|ip| ip.parse().unwrap()).into(),
            bridges: networks_in(&routes.concat(), |name| name.starts_with("br")),
            ..Host::default()
        };
        let best_first =
            ["2001:db8:7::1", "192.168.122.1", "10.99.0.1", "100.64.0.3", "10.89.1.1", "127.0.0.1"];
        let mut ips = best_first;
        ips.reverse();
        assert_eq!(announced(&host, &ips), best_first);
    }
}
