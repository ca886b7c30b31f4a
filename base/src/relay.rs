//! The identity of a *relay server*: a process that forwards the encrypted connections of an overlay's
//! members, and is no member itself.
//!
//! The server has no disk, so its key is derived from the overlay's id and from its [`RelayAddress`]. Each
//! member therefore knows the key without asking, and the [`RelayCode`] that starts the server is the same on
//! all members. The key grants nothing, and proves only that its holder knows the overlay's id.

use crate::auth::code::{self, CodeError};
use crate::{Digest, HostAddress, InviteProof, Keypair, OverlayId, address, codec};
use core::net::{IpAddr, SocketAddr};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The port of an address that names none. It is part of the derivation of keys, so it never changes.
const DEFAULT_PORT: u16 = 7171;
const CODE_PREFIX: &str = "cwrelay";
/// More than an overlay's id and the longest address take.
const CODE_BYTES_MAX: usize = 512;

/// Where a relay server accepts TCP and QUIC. Each address has one text: `relay.example.org`,
/// `203.0.113.10:443` or `[2001:db8::1]:443`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RelayAddress {
    Ip(SocketAddr),
    Host(HostAddress),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected a DNS name or an IP address, with an optional port, such as relay.example.org or 203.0.113.10:443"
)]
pub struct RelayAddressError;

impl RelayAddress {
    pub fn port(&self) -> u16 {
        match self {
            RelayAddress::Ip(socket) => socket.port(),
            RelayAddress::Host(host) => host.port,
        }
    }

    /// The key of the server that relays for `overlay` at this address.
    pub fn keypair(&self, overlay: OverlayId) -> Keypair {
        let material = [overlay.as_bytes(), self.to_string().as_bytes()].concat();
        Keypair::from_secret(blake3::derive_key("chinwag 2027 relay key", &material))
    }

    fn parse_socket(text: &str) -> Option<SocketAddr> {
        if let Ok(socket) = text.parse() {
            return Some(socket);
        }
        let bare = text.strip_circumfix('[', ']').unwrap_or(text);
        Some(SocketAddr::new(bare.parse().ok()?, DEFAULT_PORT))
    }

    fn parse_host(text: &str) -> Option<HostAddress> {
        let (name, port) = match text.split_once(':') {
            Some((name, port)) => (name, port.parse().ok()?),
            None => (text, DEFAULT_PORT),
        };
        let name = name.trim_suffix('.');
        if name.ends_with('.') {
            return None;
        }
        Some(HostAddress { name: name.parse().ok()?, port })
    }
}

impl FromStr for RelayAddress {
    type Err = RelayAddressError;
    fn from_str(text: &str) -> Result<Self, RelayAddressError> {
        let address = match Self::parse_socket(text) {
            Some(socket) if address::Network::of(socket.ip()) == address::Network::Unusable => None,
            Some(socket) => Some(Self::Ip(SocketAddr::new(socket.ip().to_canonical(), socket.port()))),
            None => Self::parse_host(text).map(Self::Host),
        };
        address.filter(|address| address.port() != 0).ok_or(RelayAddressError)
    }
}

impl fmt::Display for RelayAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RelayAddress::Ip(socket) if socket.port() == DEFAULT_PORT => IpAddr::fmt(&socket.ip(), f),
            RelayAddress::Ip(socket) => socket.fmt(f),
            RelayAddress::Host(host) if host.port == DEFAULT_PORT => host.name.fmt(f),
            RelayAddress::Host(host) => host.fmt(f),
        }
    }
}

/// The argument of `chinwag relay serve`: all that a relay server knows at its start. It is no secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayCode {
    pub overlay: OverlayId,
    pub address: RelayAddress,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RelayCodeError {
    #[error("not the code of a relay: it starts with {CODE_PREFIX}, and `chinwag relay add` prints it")]
    NotACode,
    #[error("the code is mistyped or incomplete: its checksum does not match")]
    Mistyped,
}

impl fmt::Display for RelayCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        code::write(f, CODE_PREFIX, &codec::encode(self))
    }
}

impl FromStr for RelayCode {
    type Err = RelayCodeError;
    fn from_str(text: &str) -> Result<Self, RelayCodeError> {
        let bytes = code::parse(CODE_PREFIX, text).map_err(|error| match error {
            CodeError::NotACode => RelayCodeError::NotACode,
            CodeError::Mistyped => RelayCodeError::Mistyped,
        })?;
        codec::decode::<CODE_BYTES_MAX, _>(&bytes).map_err(|_| RelayCodeError::Mistyped)
    }
}

/// What an inviter leaves with a relay server, so that the server connects a joiner to it. It is a hash of the
/// [proof](crate::auth::invite::InviteKey::relay_proof) that the joiner shows, and neither redeems the invite.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ticket(Digest);

impl Ticket {
    pub fn of(proof: &InviteProof) -> Self {
        Ticket(Digest::of("chinwag relay ticket", &codec::encode(proof)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OVERLAY: OverlayId = OverlayId::from_bytes([7; 16]);

    fn address(text: &str) -> RelayAddress {
        text.parse().unwrap()
    }

    #[test]
    fn all_spellings_of_an_address_have_one_text_and_one_key() {
        for (spellings, text) in [
            (&["Relay.Example.org", "relay.example.org.", "relay.example.org:7171"][..], "relay.example.org"),
            (&["203.0.113.10:7171", "::ffff:203.0.113.10"], "203.0.113.10"),
            (&["[2001:DB8:0::1]", "[2001:db8::1]:7171"], "2001:db8::1"),
            (&["[2001:db8::1]:0443"], "[2001:db8::1]:443"),
        ] {
            for spelling in spellings {
                assert_eq!(address(spelling).to_string(), text);
                assert_eq!(address(spelling).keypair(OVERLAY).id(), address(text).keypair(OVERLAY).id());
            }
        }
    }

    #[test]
    fn an_address_that_cannot_be_dialled_is_refused() {
        for text in ["", "a..", "a:", "a:0", "a:65536", "0.0.0.0", "fe80::1", "https://a", "a b", "127.1"] {
            assert_eq!(text.parse::<RelayAddress>(), Err(RelayAddressError), "{text}");
        }
    }

    #[test]
    fn each_overlay_and_each_port_has_its_own_key() {
        let id = |text, overlay| address(text).keypair(overlay).id();
        assert_ne!(id("a", OVERLAY), id("a:443", OVERLAY));
        assert_ne!(id("a", OVERLAY), id("a", OverlayId::from_bytes([8; 16])));
    }

    /// Servers are started with saved codes, and members of later releases must derive the same key.
    #[test]
    fn the_code_and_the_key_never_change() {
        let code = RelayCode { overlay: OVERLAY, address: address("relay.example.org") };
        assert_eq!(
            code.to_string(),
            "cwrelay-0W3G-E1R7-0W3G-E1R7-0W3G-E1R7-0W0H-2WK5-DHGQ-JBK5-F1GP-TW3C-CMQ6-YWK7-ZC1H-RE2Y-F"
        );
        assert_eq!(
            code.address.keypair(OVERLAY).id().to_string(),
            "12D3KooWQa85TpbPNpoNpELrbSk5ALuHhwLUQGobUCNiwbY2PQ7F"
        );
    }

    #[test]
    fn a_code_survives_typing_and_a_wrong_character_is_noticed() {
        let longest = format!("{}.example.org:443", vec!["a".repeat(59); 4].join("."));
        for text in ["203.0.113.10", "[2001:db8::1]:443", &longest] {
            let code = RelayCode { overlay: OVERLAY, address: address(text) };
            let typed = code.to_string().to_lowercase().replace('-', " ");
            assert_eq!(typed.parse(), Ok(code));
            assert_eq!(typed[..typed.len() - 1].parse::<RelayCode>(), Err(RelayCodeError::Mistyped));
        }
        assert_eq!("relay.example.org".parse::<RelayCode>(), Err(RelayCodeError::NotACode));
    }
}
