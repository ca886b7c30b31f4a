//! Which of its addresses a daemon puts into an invite. A person may have to type them, and one that works is enough: members
//! learn all the others once they are connected.
//!
//! The address of the default route comes first, then the others in the order of [`Network`]. Those of bridges to containers are left
//! out, since no other machine reaches them. IPv6 addresses are 26 characters long in a token, so they are listed only where
//! there is no IPv4 address.

use crate::network::source_for;
use chinwag_base::Address;
use chinwag_base::address::Network;
use std::net::{IpAddr, Ipv4Addr};

/// IP addresses in one invite.
const IPS_MAX: usize = 3;
/// An address that is no machine's (RFC 5737). Only the system's choice of a source address for it matters.
const ELSEWHERE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

/// The addresses for an invite, of those that the daemon listens on.
pub(crate) fn addresses_to_print(listening: &[Address]) -> Vec<Address> {
    choose(listening, source_for(ELSEWHERE.into()))
}

fn choose(listening: &[Address], default: Option<IpAddr>) -> Vec<Address> {
    let mut ips: Vec<IpAddr> = Vec::new();
    for address in listening.iter().filter(|address| address.is_usable()) {
        if !ips.contains(&address.socket.ip()) {
            ips.push(address.socket.ip());
        }
    }
    // Each rule applies only if it leaves an address.
    let rules: [&dyn Fn(&IpAddr) -> bool; 3] = [
        // Only this machine reaches its loopback.
        &|ip| !ip.is_loopback(),
        &|ip| ip.is_ipv4(),
        &|ip| Some(*ip) == default || Network::of(*ip) < Network::Bridge,
    ];
    for rule in rules {
        if ips.iter().any(rule) {
            ips.retain(rule);
        }
    }
    ips.sort_by_key(|ip| (Some(*ip) != default, Network::of(*ip)));
    ips.truncate(IPS_MAX);
    ips.iter()
        .flat_map(|ip| listening.iter().filter(move |address| address.socket.ip() == *ip))
        .copied()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(listening: &[&str], default: &str) -> Vec<String> {
        let listening: Vec<Address> = listening
            .iter()
            .flat_map(|ip| {
                let family = if ip.contains(':') { "ip6" } else { "ip4" };
                [format!("/{family}/{ip}/tcp/7171"), format!("/{family}/{ip}/udp/7171/quic-v1")]
            })
            .map(|address| address.parse().unwrap())
            .collect();
        let chosen = choose(&listening, default.parse().ok());
        assert!(chosen.len().is_multiple_of(2), "both transports of each: {chosen:?}");
        chosen.iter().step_by(2).map(|address| address.socket.ip().to_string()).collect()
    }

    #[test]
    fn an_invite_lists_few_addresses_that_other_machines_reach() {
        let laptop = ["127.0.0.1", "172.17.0.1", "192.168.1.20", "::1", "2001:db8::5", "fe80::1"];
        assert_eq!(chosen(&laptop, "192.168.1.20"), ["192.168.1.20"]);
        let with_a_vpn = ["10.8.0.3", "172.17.0.1", "192.168.1.20"];
        assert_eq!(chosen(&with_a_vpn, "192.168.1.20"), ["192.168.1.20", "10.8.0.3"]);
        assert_eq!(chosen(&["10.0.0.1", "172.16.0.9"], "172.16.0.9"), ["172.16.0.9", "10.0.0.1"]);
        assert_eq!(chosen(&["172.17.0.2"], ""), ["172.17.0.2"], "a container has no other");
        assert_eq!(chosen(&["::1", "2001:db8::5"], ""), ["2001:db8::5"]);
        assert_eq!(chosen(&["127.0.0.1", "::1"], "192.168.1.20"), ["127.0.0.1"]);
        let many = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.5"];
        assert_eq!(chosen(&many, "10.0.0.4"), ["10.0.0.4", "10.0.0.1", "10.0.0.2"]);
        assert!(choose(&[], None).is_empty());
    }
}
