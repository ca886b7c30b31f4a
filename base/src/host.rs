//! DNS names as addresses, for a member whose IP address changes.
//!
//! The protocol state machines only carry a name. The daemon resolves it at each dial.

use crate::address::{Address, Transport};
use crate::limits::{HOST_NAME_BYTES_MAX, RESOLVED_IPS_PER_FAMILY_MAX};
use core::net::{IpAddr, SocketAddr};
use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// Length of one label of a name (RFC 1035, section 2.3.4).
const LABEL_BYTES_MAX: usize = 63;

/// The text is not a valid host name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a DNS name: expected ASCII letters, digits, '-' and '_' between dots, such as home.example.org")]
pub struct HostNameError;

/// A DNS name in lower case. It is safe to print, and a resolver can't mistake it for an IP address.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, derive_more::Display,
)]
#[serde(try_from = "String")]
pub struct HostName(String);

impl HostName {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for HostName {
    type Err = HostNameError;
    fn from_str(text: &str) -> Result<Self, HostNameError> {
        if text.len() > HOST_NAME_BYTES_MAX {
            return Err(HostNameError);
        }
        let name = text.to_ascii_lowercase();
        // Container names may have underscores.
        let is_label = |label: &str| {
            (1..=LABEL_BYTES_MAX).contains(&label.len())
                && !label.starts_with('-')
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        // Resolvers read `127.1` and `0x7f000001` as IPv4 addresses.
        let is_number =
            |label: &str| label.starts_with("0x") || label.bytes().all(|byte| byte.is_ascii_digit());
        let labels = || name.trim_suffix('.').rsplit('.');
        let is_valid = labels().all(is_label) && !labels().next().is_some_and(is_number);
        if is_valid { Ok(HostName(name)) } else { Err(HostNameError) }
    }
}

impl TryFrom<String> for HostName {
    type Error = HostNameError;
    fn try_from(text: String) -> Result<Self, HostNameError> {
        text.parse()
    }
}

/// A DNS name and a port at which a daemon accepts TCP and QUIC. Printed as `home.example.org:7171`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("{name}:{port}")]
pub struct HostAddress {
    pub name: HostName,
    pub port: u16,
}

impl HostAddress {
    /// The usable addresses, if the name resolves to `ips`: at most [`RESOLVED_IPS_PER_FAMILY_MAX`] of each
    /// IP family, with both transports. The result doesn't depend on the order of `ips`,
    /// which DNS servers rotate.
    pub fn addresses(&self, ips: &[IpAddr]) -> Vec<Address> {
        let tcp = |ip: &IpAddr| Address::new(Transport::Tcp, SocketAddr::new(ip.to_canonical(), self.port));
        let mut usable: Vec<Address> = ips.iter().map(tcp).filter(Address::is_usable).collect();
        usable.sort_by_key(|address| (address.network(), *address));
        usable.dedup();
        let of_family = |is_v4: bool| {
            usable.iter().filter(move |at| at.socket.is_ipv4() == is_v4).take(RESOLVED_IPS_PER_FAMILY_MAX)
        };
        let chosen = of_family(true).chain(of_family(false));
        chosen.flat_map(|tcp| [*tcp, Address::new(Transport::Quic, tcp.socket)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn a_host_name_is_validated_when_it_is_parsed_and_when_it_is_decoded() {
        let decode = |text: &str| codec::decode::<1_024, HostName>(&codec::encode(&text.to_owned())).ok();
        for good in ["localhost", "Home.Example.org.", "app_ada_1", "3com.example", "xn--bcher-kva.example"] {
            let name: HostName = good.parse().unwrap();
            assert_eq!(name.as_str(), good.to_ascii_lowercase());
            assert_eq!(decode(good), Some(name));
        }
        let long_label = "a".repeat(64);
        let long_name = "a.".repeat(127) + "a";
        let numbers = ["127.1", "10.0.0.1.", "10.0.0.256", "2130706433", "0X7f000001", "::1"];
        let malformed =
            ["", ".", "a..b", "-a", "a b", "a\0b", "\u{1b}[2J", "bücher.example", "a:1", "a%eth0"];
        for bad in numbers.into_iter().chain(malformed).chain([&*long_label, &*long_name]) {
            assert_eq!(bad.parse::<HostName>(), Err(HostNameError), "{bad}");
            assert_eq!(decode(bad), None, "{bad}");
        }
    }

    #[test]
    fn only_a_few_usable_addresses_of_a_name_are_kept() {
        let sockets = |port, ips: &str| {
            let ips: Vec<IpAddr> = ips.split(' ').map(|ip| ip.parse().unwrap()).collect();
            let addresses = HostAddress { name: "home".parse().unwrap(), port }.addresses(&ips);
            addresses.iter().step_by(2).map(|at| at.socket.to_string()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            sockets(1, "2001:db8::1 127.0.0.1 10.0.0.1 ::ffff:10.0.0.1 203.0.113.9"),
            "203.0.113.9:1 10.0.0.1:1 [2001:db8::1]:1"
        );
        assert_eq!(sockets(1, "0.0.0.0 224.0.0.251 255.255.255.255 fe80::1 ::"), "");
        assert_eq!(sockets(0, "203.0.113.9"), "");
    }
}
