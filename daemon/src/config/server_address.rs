//! The addresses of the servers for other programs: `--http` and `--dns`.

use super::amount::number_or_string;
use chinwag_base::address::Network;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::net::{Ipv4Addr, SocketAddr};
use std::str::FromStr;

/// `IP:PORT`, or a port alone, which is on 127.0.0.1. Port 0 is any free one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServerAddress(SocketAddr);

impl ServerAddress {
    pub fn socket(self) -> SocketAddr {
        self.0
    }

    /// Parses a value of `--dns`. DNS has no tokens, and an open server amplifies attacks,
    /// so the IP must not be public.
    pub(super) fn parse_dns(text: &str) -> Result<Self, String> {
        let address: ServerAddress = text.parse()?;
        match Network::of(address.0.ip()) {
            Network::Public | Network::Public6 | Network::Unusable => {
                Err("expected PORT, or IP:PORT with one loopback or private IP, because DNS answers without a token"
                    .into())
            }
            _ => Ok(address),
        }
    }
}

impl FromStr for ServerAddress {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let on_loopback = |_| text.parse().map(|port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let socket = text.parse::<SocketAddr>().or_else(on_loopback);
        socket.map(ServerAddress).map_err(|_| "expected PORT or IP:PORT, such as 8500 or [::1]:8500".into())
    }
}

impl Serialize for ServerAddress {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for ServerAddress {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        number_or_string(d)?.parse().map_err(D::Error::custom)
    }
}

pub(super) fn deserialize_dns<'de, D: Deserializer<'de>>(d: D) -> Result<Option<ServerAddress>, D::Error> {
    ServerAddress::parse_dns(&number_or_string(d)?).map(Some).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_alone_is_on_loopback() {
        let parse = |text: &str| text.parse().map(|address: ServerAddress| address.socket().to_string());
        assert_eq!(parse("8500").as_deref(), Ok("127.0.0.1:8500"));
        assert_eq!(parse("[::]:0").as_deref(), Ok("[::]:0"));
        for bad in ["", ":8500", "127.0.0.1", "localhost:8500", "65536"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn dns_refuses_public_and_unspecified_addresses() {
        for good in ["8600", "[::1]:53", "192.168.1.5:53", "172.17.0.1:53", "100.64.0.1:53"] {
            assert!(ServerAddress::parse_dns(good).is_ok(), "{good}");
        }
        for bad in ["0.0.0.0:53", "[::]:53", "203.0.113.10:53", "[2001:db8::1]:53"] {
            assert!(ServerAddress::parse_dns(bad).is_err(), "{bad}");
        }
    }
}
