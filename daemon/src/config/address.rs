//! Settings that are network addresses.

use chinwag_base::address::Network;
use chinwag_base::{Address, HostAddress};
use chinwag_net::PORT;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

/// The default port of the Kademlia gateway (`--open`).
pub const GATEWAY_PORT: u16 = 7172;

/// A listen address, as a user writes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(into = "String")]
pub enum Listen {
    /// TCP and QUIC on every IPv4 and IPv6 interface.
    Port(u16),
    /// TCP and QUIC at one IP address and port.
    Socket(SocketAddr),
    /// One transport at one IP address and port.
    Multiaddr(Address),
}

impl Listen {
    /// Parses a value of `--open`. A port alone is refused,
    /// so that no gateway listens on every interface by accident.
    ///
    /// # Errors
    /// A message with the expected format, if `text` doesn't parse.
    pub fn parse_gateway(text: &str) -> Result<Self, String> {
        Listen::parse_with_ip(text, GATEWAY_PORT)
            .ok_or_else(|| "expected IP, IP:PORT or a multiaddr such as /ip4/127.0.0.1/tcp/7172".into())
    }

    fn parse_with_ip(text: &str, default_port: u16) -> Option<Self> {
        if let Ok(multiaddr) = text.parse() {
            return Some(Listen::Multiaddr(multiaddr));
        }
        if let Ok(socket) = text.parse() {
            return Some(Listen::Socket(socket));
        }
        // An IPv6 address may have its brackets even without a port.
        let ip: IpAddr = text.trim_start_matches('[').trim_end_matches(']').parse().ok()?;
        Some(Listen::Socket(SocketAddr::new(ip, default_port)))
    }

    fn socket(self) -> SocketAddr {
        match self {
            Listen::Port(port) => SocketAddr::from(([0, 0, 0, 0], port)),
            Listen::Socket(socket) | Listen::Multiaddr(Address { socket, .. }) => socket,
        }
    }
}

impl FromStr for Listen {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        Listen::parse_with_ip(text, PORT)
            .or_else(|| text.trim_start_matches(':').parse().ok().map(Listen::Port))
            .ok_or_else(|| "expected PORT, IP, IP:PORT or a multiaddr such as /ip4/127.0.0.1/tcp/7171".into())
    }
}

/// A port may be written without quotes.
impl<'de> Deserialize<'de> for Listen {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        super::amount::number_or_string(d)?.parse().map_err(serde::de::Error::custom)
    }
}

impl From<Listen> for String {
    fn from(listen: Listen) -> String {
        match listen {
            Listen::Port(port) => port.to_string(),
            Listen::Socket(socket) => socket.to_string(),
            Listen::Multiaddr(address) => address.to_string(),
        }
    }
}

pub(super) fn deserialize_gateway<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<Listen>, D::Error> {
    Vec::<String>::deserialize(d)?
        .iter()
        .map(|text| Listen::parse_gateway(text).map_err(D::Error::custom))
        .collect()
}

/// A value of `--announce`. A missing port is 0 until [`Config::from_args`](super::Config::from_args) has
/// chosen one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Announce {
    Ip(Listen),
    /// A DNS name.
    Host(HostAddress),
}

impl Announce {
    /// The DNS name, if this is one.
    pub(super) fn host(&self) -> Option<&HostAddress> {
        if let Announce::Host(host) = self { Some(host) } else { None }
    }

    /// Replaces port 0 with the first fixed port in `listen`, or else with [`PORT`].
    pub(super) fn default_port_from(&mut self, listen: &[Listen]) {
        let default =
            listen.iter().map(|address| address.socket().port()).find(|port| *port != 0).unwrap_or(PORT);
        match self {
            Announce::Ip(Listen::Socket(socket) | Listen::Multiaddr(Address { socket, .. }))
                if socket.port() == 0 =>
            {
                socket.set_port(default);
            }
            Announce::Host(host) if host.port == 0 => host.port = default,
            _ => {}
        }
    }
}

impl FromStr for Announce {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let ip =
            Listen::parse_with_ip(text, 0).filter(|at| Network::of(at.socket().ip()) < Network::Loopback);
        let host = || {
            let (name, port) = text.split_once(':').unwrap_or((text, "0"));
            Some(Announce::Host(HostAddress { name: name.parse().ok()?, port: port.parse().ok()? }))
        };
        ip.map(Announce::Ip).or_else(host).ok_or_else(|| {
            "expected an IP address or a DNS name that other machines can dial, such as 203.0.113.10 or home.example.org:7171"
                .into()
        })
    }
}

impl TryFrom<String> for Announce {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Announce> for String {
    fn from(announce: Announce) -> String {
        match announce {
            Announce::Ip(address) => address.into(),
            Announce::Host(host) => host.to_string(),
        }
    }
}

/// Checks that at most one of the values is a DNS name, because a member record has room for one.
pub(super) fn check_announce(values: &[Announce]) -> Result<(), &'static str> {
    match values.iter().filter_map(Announce::host).count() {
        0 | 1 => Ok(()),
        _ => Err("expected at most one DNS name"),
    }
}

pub(super) fn deserialize_announce<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<Announce>, D::Error> {
    let values = Vec::deserialize(d)?;
    check_announce(&values).map(|()| values).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn socket(text: &str) -> Result<Listen, String> {
        Ok(Listen::Socket(text.parse().unwrap()))
    }

    #[test]
    fn a_listen_address_is_a_port_an_ip_both_or_a_multiaddr() {
        assert_eq!("127.0.0.1:0".parse(), socket("127.0.0.1:0"));
        assert_eq!("127.0.0.1".parse(), socket("127.0.0.1:7171"));
        assert_eq!("::1".parse(), socket("[::1]:7171"));
        assert_eq!("[::1]".parse(), socket("[::1]:7171"));
        assert_eq!("9000".parse(), Ok(Listen::Port(9000)));
        assert_matches!("/ip4/127.0.0.1/udp/1/quic-v1".parse(), Ok(Listen::Multiaddr(_)));
        assert!("x".parse::<Listen>().is_err());
        assert!("127.0.0.1:99999".parse::<Listen>().is_err());
    }

    #[test]
    fn a_gateway_address_needs_an_ip_and_has_its_own_default_port() {
        assert_eq!(Listen::parse_gateway("127.0.0.1:0"), socket("127.0.0.1:0"));
        assert_eq!(Listen::parse_gateway("[::1]"), socket("[::1]:7172"));
        assert_matches!(Listen::parse_gateway("/ip4/0.0.0.0/tcp/1"), Ok(Listen::Multiaddr(_)));
        assert!(Listen::parse_gateway("7172").is_err(), "a port alone would mean every interface");
    }

    #[test]
    fn an_announced_address_defaults_to_the_listen_port() {
        let with_port = |announce: &str, listen: &str| {
            let mut address: Announce = announce.parse().unwrap();
            address.default_port_from(&[listen.parse().unwrap()]);
            String::from(address)
        };
        assert_eq!(with_port("203.0.113.10", "443"), "203.0.113.10:443");
        assert_eq!(with_port("203.0.113.10:80", "443"), "203.0.113.10:80");
        assert_eq!(with_port("203.0.113.10", "0"), "203.0.113.10:7171");
        assert_eq!(with_port("Home.example.org", "443"), "home.example.org:443");
        assert_eq!(with_port("home.example.org:80", "443"), "home.example.org:80");
        for bad in
            ["0.0.0.0", "127.0.0.1", "127.0.0.1:1", "::1", "7171", "example.org:", "http://example.org"]
        {
            assert!(bad.parse::<Announce>().is_err(), "{bad}");
        }
    }
}
