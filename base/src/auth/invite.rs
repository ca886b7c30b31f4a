//! Invites: the token that one person sends, and another pastes or types.
//!
//! ```text
//! cw2home-7QX4-M2KD-9ZTA-8FJ2-C0A8-0114-0G3B-N5WR
//! ```
//!
//! `cw2`, the overlay's name, and 32 characters or more in Crockford's base 32, which has no I, L, O or U.
//! They hold a one-time secret of 80 bits, 16 bits of the overlay's id, the inviter's addresses, and a
//! checksum of 20 bits. Case, spaces and the dashes between groups do not matter.
//! If the inviter has a DNS name, it follows the addresses. A token that also names a relay server begins with
//! `cw3`.
//!
//! The token has neither the inviter's key nor its own expiry. The inviter knows the expiry, and the secret
//! authenticates the inviter: both sides of a join send a keyed hash over their two public keys
//! ([`InviteKey`]), and the transport has authenticated these keys. A node that answers in the inviter's
//! place has another key. It cannot make the inviter's proof, and the joiner's proof that it gets is not
//! accepted by the inviter.

use crate::address::{Address, Transport};
use crate::codec;
use crate::host::HostAddress;
use crate::identity::{NodeId, OverlayId};
use crate::limits::ADDRESSES_MAX;
use crate::name::OverlayName;
use crate::relay::RelayAddress;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use data_encoding::{Encoding, Specification};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

const PREFIX: &str = "cw2";
const PREFIX_WITH_RELAY: &str = "cw3";
/// The command that `chinwag invite` prints before the token.
/// People may paste the command along with the token.
const COMMAND: &str = "chinwagjoin";
const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
pub(super) const CHECKSUM_CHARS: usize = 4;
/// A token with every address that an inviter may list is shorter than this many bytes;
/// longer texts are refused unread.
const TOKEN_BYTES_MAX: usize = 2_048;
/// The port that the shortest tokens leave out. It is part of the token format, so it stays fixed if the
/// default port changes.
const USUAL_PORT: u16 = 7171;

/// The one-time secret of an invite: 80 random bits, too many to guess before the invite expires,
/// online or offline.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, derive_more::Debug)]
#[debug("Secret(…)")]
pub struct Secret([u8; 10]);

impl Secret {
    /// A secret of these bytes, which must come from a cryptographically secure source.
    pub const fn from_bytes(bytes: [u8; 10]) -> Self {
        Secret(bytes)
    }

    /// Derives the key with which joiner and inviter compute their proofs.
    pub fn key(&self) -> InviteKey {
        InviteKey(blake3::derive_key("chinwag 2026 invite secret", &self.0))
    }
}

/// The key derived from an invite's secret. The inviter stores it, and both sides prove that they know it.
#[derive(Clone, Copy, PartialEq, Eq, derive_more::Debug)]
#[debug("InviteKey(…)")]
pub struct InviteKey([u8; 32]);

impl InviteKey {
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        InviteKey(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The proof that `joiner` sends to `inviter`.
    pub fn joiner_proof(&self, joiner: &NodeId, inviter: &NodeId) -> InviteProof {
        self.proof(b"joiner", joiner, inviter)
    }

    /// The proof that `inviter` returns to `joiner`.
    pub fn inviter_proof(&self, joiner: &NodeId, inviter: &NodeId) -> InviteProof {
        self.proof(b"inviter", joiner, inviter)
    }

    /// The proof that a joiner shows a relay server, to be connected to the inviter. It redeems nothing.
    pub fn relay_proof(&self) -> InviteProof {
        InviteProof(*blake3::keyed_hash(&self.0, b"relay").as_bytes())
    }

    fn proof(&self, side: &[u8], joiner: &NodeId, inviter: &NodeId) -> InviteProof {
        let text = [joiner.as_bytes(), inviter.as_bytes(), side].concat();
        InviteProof(*blake3::keyed_hash(&self.0, &text).as_bytes())
    }
}

/// Proof, for one peer, that the sender knows an invite's secret.
#[derive(Debug, Clone, Copy, Eq, Serialize, Deserialize)]
pub struct InviteProof([u8; 32]);

/// Compares in constant time, because a peer could otherwise guess a proof byte by byte.
impl PartialEq for InviteProof {
    fn eq(&self, other: &Self) -> bool {
        blake3::Hash::from(self.0) == blake3::Hash::from(other.0)
    }
}

/// The first 16 bits of an overlay's id. They detect an invite to the wrong overlay, but provide no security.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverlayHint([u8; 2]);

impl OverlayHint {
    /// Returns the first 16 bits of `overlay`.
    pub const fn of(overlay: OverlayId) -> Self {
        let bytes = overlay.as_bytes();
        OverlayHint([bytes[0], bytes[1]])
    }
}

/// Everything that a joiner needs to reach its inviter and be admitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invite {
    /// The inviter's name for the overlay.
    pub overlay_name: OverlayName,
    /// The start of the overlay's id.
    pub overlay: OverlayHint,
    /// The invite's secret, valid for as many joins as the inviter allows.
    pub secret: Secret,
    /// The inviter's addresses.
    pub addresses: Vec<Address>,
    /// The inviter's DNS name, which the joiner resolves.
    pub host: Option<HostAddress>,
    /// A relay server to which the inviter stays connected.
    pub relay: Option<RelayAddress>,
}

impl Invite {
    /// Whether `text` begins like an invite of any version.
    pub fn begins(text: &str) -> bool {
        has_version(text)
    }

    /// Whether this invite is for `overlay`. One in 65,536 invites to other overlays passes this check; the
    /// inviter then refuses the join.
    pub fn is_to(&self, overlay: OverlayId) -> bool {
        self.overlay == OverlayHint::of(overlay)
    }

    /// The addresses at which to dial the inviter once it has `answered` at one,
    /// which may be an address of its DNS name; `None` if it has answered through the relay.
    pub fn addresses_with(&self, answered: Option<Address>) -> Vec<Address> {
        let new = answered.filter(|address| !self.addresses.contains(address));
        new.into_iter().chain(self.addresses.iter().copied()).collect()
    }
}

#[derive(Serialize, Deserialize)]
struct Payload {
    secret: Secret,
    overlay: OverlayHint,
    endpoints: Endpoints,
}

/// The inviter's addresses in their shortest encoding, because a person may have to type them.
#[derive(Serialize, Deserialize)]
enum Endpoints {
    /// One IPv4 address, both transports on [`USUAL_PORT`].
    Usual(Ipv4Addr),
    /// IP addresses that all offer TCP and QUIC on the same port (big-endian).
    OnePort([u8; 2], Vec<IpAddr>),
    /// Any other combination of addresses, ports and transports.
    Any(Vec<Endpoint>),
}

#[derive(Serialize, Deserialize)]
struct Endpoint {
    socket: SocketAddr,
    tcp: bool,
    quic: bool,
}

impl Endpoints {
    fn of(addresses: &[Address]) -> Self {
        let mut endpoints: Vec<Endpoint> = Vec::new();
        for address in addresses.iter().take(ADDRESSES_MAX) {
            let tcp = address.transport == Transport::Tcp;
            let quic = address.transport == Transport::Quic;
            match endpoints.iter_mut().find(|endpoint| endpoint.socket == address.socket) {
                Some(endpoint) => {
                    endpoint.tcp |= tcp;
                    endpoint.quic |= quic;
                }
                None => endpoints.push(Endpoint { socket: address.socket, tcp, quic }),
            }
        }

        let Some(port) = endpoints.first().map(|endpoint| endpoint.socket.port()) else {
            return Endpoints::Any(endpoints);
        };
        if endpoints.iter().any(|endpoint| !endpoint.tcp || !endpoint.quic || endpoint.socket.port() != port)
        {
            return Endpoints::Any(endpoints);
        }

        let ips: Vec<IpAddr> = endpoints.iter().map(|endpoint| endpoint.socket.ip()).collect();
        match ips[..] {
            [IpAddr::V4(ip)] if port == USUAL_PORT => Endpoints::Usual(ip),
            _ => Endpoints::OnePort(port.to_be_bytes(), ips),
        }
    }

    /// The addresses; `None` if there are more than an inviter may list.
    fn addresses(self) -> Option<Vec<Address>> {
        let both = |ip, port| Endpoint { socket: SocketAddr::new(ip, port), tcp: true, quic: true };
        let endpoints = match self {
            Endpoints::Usual(ip) => vec![both(ip.into(), USUAL_PORT)],
            Endpoints::OnePort(port, ips) => {
                ips.into_iter().map(|ip| both(ip, u16::from_be_bytes(port))).collect()
            }
            Endpoints::Any(endpoints) => endpoints,
        };
        let mut addresses = Vec::new();
        for Endpoint { socket, tcp, quic } in endpoints {
            addresses.extend(tcp.then(|| Address::new(Transport::Tcp, socket)));
            addresses.extend(quic.then(|| Address::new(Transport::Quic, socket)));
        }
        (addresses.len() <= ADDRESSES_MAX).then_some(addresses)
    }
}

/// Why a text is not an invite.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InviteError {
    /// The text does not look like an invite token.
    #[error("not an invite: a token starts with {PREFIX} or {PREFIX_WITH_RELAY}, and the overlay's name")]
    NotAToken,
    /// The token has a format version that this build can't read.
    #[error("this invite was made by another version of chinwag, and this one cannot read it")]
    Version,
    /// The text looks like a token, but its checksum is wrong.
    #[error("the invite is mistyped or incomplete: its checksum does not match")]
    Mistyped,
}

impl fmt::Display for Invite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let payload =
            Payload { secret: self.secret, overlay: self.overlay, endpoints: Endpoints::of(&self.addresses) };
        // An `Option` would make every token longer.
        let mut bytes = codec::encode(&payload);
        match &self.relay {
            Some(relay) => codec::encode_into(&(&self.host, relay), &mut bytes),
            None => bytes.extend(self.host.iter().flat_map(codec::encode)),
        }
        let prefix = if self.relay.is_some() { PREFIX_WITH_RELAY } else { PREFIX };
        let mut text = base32(&bytes);
        text.push_str(&checksum(self.overlay_name.as_str(), &text));
        write!(f, "{prefix}{}", self.overlay_name)?;
        text.as_bytes()
            .chunks(4)
            .try_for_each(|group| write!(f, "-{}", std::str::from_utf8(group).unwrap_or_default()))
    }
}

impl FromStr for Invite {
    type Err = InviteError;
    fn from_str(s: &str) -> Result<Self, InviteError> {
        if s.len() > TOKEN_BYTES_MAX {
            return Err(InviteError::NotAToken);
        }

        let text = clean_up(s);
        // Dashes are ignored, except the first, which ends the overlay's name.
        let (head, body) = text.split_once('-').unwrap_or((&text, ""));
        let Some(name) = head.strip_prefix(PREFIX).or(head.strip_prefix(PREFIX_WITH_RELAY)) else {
            return Err(if has_version(head) { InviteError::Version } else { InviteError::NotAToken });
        };
        if body.is_empty() {
            return Err(InviteError::Mistyped);
        }
        let overlay_name: OverlayName = name.parse().map_err(|_| InviteError::NotAToken)?;

        let text: String = body.chars().filter(|c| *c != '-').map(normalize).collect();
        // `split_at` below would panic inside a multi-byte character.
        if !text.is_ascii() || text.len() <= CHECKSUM_CHARS {
            return Err(InviteError::Mistyped);
        }
        let (text, sum) = text.split_at(text.len() - CHECKSUM_CHARS);
        if checksum(overlay_name.as_str(), text) != sum {
            return Err(InviteError::Mistyped);
        }

        let bytes = unbase32(text).ok_or(InviteError::Mistyped)?;
        let (Payload { secret, overlay, endpoints }, host, relay) =
            decode(&bytes, head.starts_with(PREFIX_WITH_RELAY)).ok_or(InviteError::Mistyped)?;

        // A token may list a socket twice. Merging them, as `Display` does,
        // makes the invite equal to its printed form.
        let addresses = endpoints.addresses().and_then(|listed| Endpoints::of(&listed).addresses());
        let addresses = addresses.ok_or(InviteError::Mistyped)?;
        Ok(Invite { overlay_name, overlay, secret, addresses, host, relay })
    }
}

fn decode(bytes: &[u8], has_relay: bool) -> Option<(Payload, Option<HostAddress>, Option<RelayAddress>)> {
    if has_relay {
        let (payload, host, relay) = codec::decode::<TOKEN_BYTES_MAX, _>(bytes).ok()?;
        return Some((payload, host, Some(relay)));
    }
    if let Ok(payload) = codec::decode::<TOKEN_BYTES_MAX, _>(bytes) {
        return Some((payload, None, None));
    }
    let (payload, host) = codec::decode::<TOKEN_BYTES_MAX, _>(bytes).ok()?;
    Some((payload, Some(host), None))
}

/// The token in lower case, without the additions of terminals, mail programs and chats: line breaks,
/// quotation marks of either kind, invisible characters, dashes of other lengths,
/// and the command before the token.
fn clean_up(text: &str) -> String {
    let is_dash = |c: char| c == '-' || ('\u{2010}'..='\u{2015}').contains(&c) || "−﹣－".contains(c);
    let kept = text.chars().filter_map(|c| match c {
        dash if is_dash(dash) => Some('-'),
        c => c.is_alphanumeric().then(|| c.to_ascii_lowercase()),
    });
    let kept: String = kept.collect();
    match kept.split_once(COMMAND) {
        Some((before, token)) if !has_version(before) => token.to_owned(),
        _ => kept,
    }
}

/// Whether the text starts with `cw` and a digit, as tokens of every version do.
fn has_version(text: &str) -> bool {
    text.strip_prefix("cw").is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
}

/// Maps a typed character to the alphabet: upper case, and O, I and L as digits.
pub(super) fn normalize(c: char) -> char {
    match c.to_ascii_uppercase() {
        'O' => '0',
        'I' | 'L' => '1',
        other => other,
    }
}

pub(super) fn checksum(name: &str, text: &str) -> String {
    let sum = crc32fast::hash(format!("{name}-{text}").as_bytes());
    (0..CHECKSUM_CHARS).map(|i| ALPHABET[(sum >> (5 * i) & 31) as usize] as char).collect()
}

/// Crockford's base32 without padding. Trailing bits must be zero, or two texts would mean one token.
fn crockford() -> Encoding {
    let symbols = ALPHABET.iter().copied().map(char::from).collect();
    Specification { symbols, ..Specification::new() }.encoding().expect("32 distinct ASCII symbols")
}

pub(super) fn base32(bytes: &[u8]) -> String {
    crockford().encode(bytes)
}

pub(super) fn unbase32(text: &str) -> Option<Vec<u8>> {
    crockford().decode(text.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Keypair;
    use proptest::prelude::*;

    fn invite() -> Invite {
        Invite {
            overlay_name: "home".parse().unwrap(),
            overlay: OverlayHint::of(OverlayId::of_root(&id(9))),
            secret: Secret::from_bytes([5; 10]),
            addresses: parse_addresses(&["/ip4/192.168.1.20/tcp/7171", "/ip4/192.168.1.20/udp/7171/quic-v1"]),
            host: None,
            relay: None,
        }
    }

    fn id(seed: u8) -> NodeId {
        Keypair::from_secret([seed; 32]).id()
    }

    fn parse_addresses(addresses: &[&str]) -> Vec<Address> {
        addresses.iter().map(|address| address.parse().unwrap()).collect()
    }

    #[test]
    fn a_token_with_a_relay_has_its_own_prefix() {
        let host = Some(HostAddress { name: "ada.example.org".parse().unwrap(), port: 7171 });
        for (relay, host) in [("203.0.113.10", None), ("relay.example.org:443", host)] {
            let invite = Invite { relay: relay.parse().ok(), host, ..invite() };
            let token = invite.to_string();
            assert!(token.starts_with("cw3home-"), "{token}");
            assert_eq!(token.parse(), Ok(invite));
            assert_eq!(token.replacen("cw3", "cw2", 1).parse::<Invite>(), Err(InviteError::Mistyped));
        }
    }

    #[test]
    fn a_token_parses_despite_case_spaces_and_lookalike_characters() {
        let token = invite().to_string();
        assert!(token.starts_with("cw2home-"), "{token}");
        assert_eq!(token.parse(), Ok(invite()));
        assert_eq!(token.to_lowercase().parse(), Ok(invite()));
        assert_eq!(format!(" {}\n", token.replace('0', "o")).parse(), Ok(invite()));
    }

    #[test]
    fn a_token_with_one_ipv4_address_has_eight_groups_of_four_characters() {
        assert_eq!(invite().to_string().len(), "cw2home".len() + 8 * "-XXXX".len(), "{}", invite());
    }

    #[test]
    fn a_token_parses_after_reformatting_by_terminals_mail_and_chats() {
        let token = invite().to_string();
        let (start, end) = token.split_at(23);
        for sent in [
            format!("chinwag join {token}"),
            format!("bob$ chinwag join {token}\n"),
            format!("cwilson$ chinwag join {token}"),
            format!("`chinwag join {token}`."),
            format!("{start}\n{end}"),
            format!("> {start}\r\n> {end}"),
            format!("“{start}\u{ad}\u{200b} {end}”"),
            token.replace('-', "–"),
            token.replace('-', " - "),
            token.to_uppercase(),
        ] {
            assert_eq!(sent.parse(), Ok(invite()), "{sent:?}");
        }
        let odd = Invite { overlay_name: "chinwagjoin".parse().unwrap(), ..invite() };
        assert_eq!(odd.to_string().parse(), Ok(odd));
    }

    #[test]
    fn a_token_round_trips_any_addresses() {
        for addresses in [
            parse_addresses(&[]),
            parse_addresses(&["/ip4/10.0.0.1/tcp/9"]),
            parse_addresses(&["/ip4/10.0.0.1/tcp/9", "/ip4/10.0.0.1/udp/9/quic-v1"]),
            parse_addresses(&[
                "/ip4/10.0.0.1/tcp/9",
                "/ip4/10.0.0.1/udp/9/quic-v1",
                "/ip6/fd00::2/udp/9/quic-v1",
            ]),
            parse_addresses(&["/ip4/10.0.0.1/tcp/9", "/ip4/10.0.0.1/udp/8/quic-v1"]),
        ] {
            let invite = Invite { addresses, ..invite() };
            assert_eq!(invite.to_string().parse(), Ok(invite));
        }
        let both = |n: u8| {
            parse_addresses(&[&format!("/ip4/10.0.0.{n}/tcp/9"), &format!("/ip4/10.0.0.{n}/udp/9/quic-v1")])
        };
        let full = Invite { addresses: (0..ADDRESSES_MAX as u8 / 2).flat_map(both).collect(), ..invite() };
        assert_eq!(full.to_string().parse(), Ok(full));
    }

    #[test]
    fn an_address_that_a_token_lists_twice_is_parsed_once() {
        let Invite { secret, overlay, .. } = invite();
        let endpoints = Endpoints::OnePort(USUAL_PORT.to_be_bytes(), vec![[192, 168, 1, 20].into(); 2]);
        let text = base32(&codec::encode(&Payload { secret, overlay, endpoints }));
        assert_eq!(format!("cw2home-{text}{}", checksum("home", &text)).parse(), Ok(invite()));
    }

    #[test]
    fn a_token_carries_the_longest_dns_name_beside_the_most_addresses() {
        let host = Some(HostAddress { name: ("a.".repeat(126) + "a").parse().unwrap(), port: 443 });
        let ipv6 = |n| format!("/ip6/2001:db8::{n}/tcp/{}", 60_000 + n).parse().unwrap();
        for addresses in [Vec::new(), invite().addresses, (0..ADDRESSES_MAX).map(ipv6).collect()] {
            let invite = Invite { addresses, host: host.clone(), ..invite() };
            assert_eq!(invite.to_string().parse(), Ok(invite));
        }
    }

    #[test]
    fn an_invite_proof_is_valid_between_two_nodes_in_one_direction() {
        let key = Secret::from_bytes([5; 10]).key();
        let joiner = id(1);
        let inviter = id(2);
        let other = id(3);
        let shown = key.joiner_proof(&joiner, &inviter);
        assert_eq!(shown, Secret::from_bytes([5; 10]).key().joiner_proof(&joiner, &inviter));
        for wrong in [
            key.inviter_proof(&joiner, &inviter),
            key.joiner_proof(&inviter, &joiner),
            key.joiner_proof(&joiner, &other),
            key.joiner_proof(&other, &inviter),
            Secret::from_bytes([6; 10]).key().joiner_proof(&joiner, &inviter),
        ] {
            assert_ne!(shown, wrong);
        }
    }

    #[test]
    fn an_invite_matches_only_its_own_overlay() {
        assert!(invite().is_to(OverlayId::of_root(&id(9))));
        assert!(!invite().is_to(OverlayId::of_root(&id(8))));
    }

    #[test]
    fn errors_distinguish_other_text_from_a_mistyped_token() {
        let token = invite().to_string();
        assert_eq!("hello".parse::<Invite>(), Err(InviteError::NotAToken));
        assert_eq!("".parse::<Invite>(), Err(InviteError::NotAToken));
        assert_eq!(token.replace('-', "").parse::<Invite>(), Err(InviteError::Mistyped));
        assert_eq!("CW2".parse::<Invite>(), Err(InviteError::Mistyped));
        assert_eq!(token.replacen("cw2", "cw4", 1).parse::<Invite>(), Err(InviteError::Version));
        assert_eq!(token[..token.len() - 1].parse::<Invite>(), Err(InviteError::Mistyped));
        assert_eq!("cw2home-ÄÖÜÄÖÜ".parse::<Invite>(), Err(InviteError::Mistyped));
        assert_eq!(token.replacen("home", "hone", 1).parse::<Invite>(), Err(InviteError::Mistyped));
    }

    proptest! {
        #[test]
        fn one_wrong_character_fails_the_checksum(at in 8usize..47, to in 0usize..32) {
            let token = invite().to_string();
            let at = at % token.len();
            prop_assume!(at > 8 && token.as_bytes()[at] != b'-' && token.as_bytes()[at] != ALPHABET[to]);
            let mut bytes = token.into_bytes();
            bytes[at] = ALPHABET[to];
            prop_assert_eq!(String::from_utf8(bytes).unwrap().parse::<Invite>(), Err(InviteError::Mistyped));
        }

        #[test]
        fn any_text_is_parsed_or_refused(text in ".{0,300}") {
            let _ = text.parse::<Invite>();
            let _ = format!("cw2home-{text}").parse::<Invite>();
        }
    }

    #[test]
    fn each_form_of_addresses_has_its_token_of_the_first_release() {
        let one_port = parse_addresses(&["/ip6/2001:db8::1/tcp/9", "/ip6/2001:db8::1/udp/9/quic-v1"]);
        let any = parse_addresses(&["/ip4/10.0.0.1/tcp/9", "/ip6/2001:db8::1/udp/443/quic-v1"]);
        let host = Some(HostAddress { name: "ada.example".parse().unwrap(), port: 443 });
        let invites = [
            Invite { addresses: one_port, ..invite() },
            Invite { addresses: any, ..invite() },
            Invite { host, ..invite() },
        ];
        let tokens = [
            "cw2home-0M2G-A185-0M2G-A185-H9Y0-2009-040J-008D-Q000-0000-0000-0000-0000-2T0Z-1",
            "cw2home-0M2G-A185-0M2G-A185-H9Y0-40G0-1800-0089-0400-2801-1PW0-0000-0000-0000-0000-00FV-QC0G-008Q-VZ0",
            "cw2home-0M2G-A185-0M2G-A185-H9Y0-1G58-04A0-PRB4-C4Q6-AY31-DNR6-RSFV-QC0G-BWFH",
        ];
        assert_eq!(invites.each_ref().map(Invite::to_string), tokens);
        assert_eq!(tokens.map(|token| token.parse::<Invite>().unwrap()), invites);
    }

    #[test]
    fn token_and_proofs_are_those_of_the_first_release() {
        assert_eq!(invite().to_string(), "cw2home-0M2G-A185-0M2G-A185-H9Y0-1G58-04A0-R03E");
        let key = invite().secret.key();
        let proofs = [key.joiner_proof(&id(1), &id(2)).0, key.inviter_proof(&id(1), &id(2)).0];
        assert_eq!(
            crate::Digest::of("test", &proofs.concat()).to_string(),
            "d9a9a99bef330584d4e3185e8b883801"
        );
    }
}
