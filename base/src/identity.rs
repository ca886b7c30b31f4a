//! Identities: the Ed25519 key of a node, and the ids derived from it.
//!
//! A [`NodeId`] *is* the public key. The `PeerId` of an Ed25519 key consists of the same bytes after a fixed
//! prefix, so both print alike (`12D3KooW…`) and can be converted into each other.

use crate::hex::{self, HexError};
use crate::time::WallTime;
use ed25519_dalek::{Signer, SigningKey, Verifier as _, VerifyingKey};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

/// The "identity" multihash of a `PeerId` (code 0, 36 bytes) of the protobuf {Type: Ed25519, Data: 32 bytes}.
const PEER_ID_PREFIX: [u8; 6] = [0x00, 0x24, 0x08, 0x01, 0x12, 0x20];

/// A node's Ed25519 public key. Ordered by its bytes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, derive_more::Debug)]
#[debug("{}", self.short())]
pub struct NodeId([u8; 32]);

/// Compares like byte arrays, but avoids a `memcmp` call at each step of a search.
impl Ord for NodeId {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        // Keys are random, so two ids nearly always differ in their first byte or not at all.
        if self.0[0] != other.0[0] {
            self.0[0].cmp(&other.0[0])
        } else if self.0 == other.0 {
            Ordering::Equal
        } else {
            self.0.cmp(&other.0)
        }
    }
}

impl PartialOrd for NodeId {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl NodeId {
    /// The id with these public key bytes. Invalid curve points are detected when a signature is verified.
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        NodeId(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The binary `PeerId` of this key, whose hash is the node's position in Kademlia.
    pub fn to_peer_id_bytes(&self) -> [u8; 38] {
        let mut bytes = [0; 38];
        bytes[..6].copy_from_slice(&PEER_ID_PREFIX);
        bytes[6..].copy_from_slice(&self.0);
        bytes
    }

    /// A short form that distinguishes the members of one overlay: `12D3…q7Vf`.
    pub fn short(&self) -> String {
        // A list of keys has a short id in each row, and the whole text takes microseconds. All ids begin alike,
        // and the last four digits are the remainder of a division by 58^4. The added 58^4 keeps leading zeros.
        const MODULUS: u32 = 58_u32.pow(4);
        let remainder =
            self.to_peer_id_bytes().iter().fold(0, |rest, byte| (rest << 8 | u32::from(*byte)) % MODULUS);
        let digits = bs58::encode((MODULUS + remainder).to_be_bytes()).into_string();
        ["12D3…", &digits[digits.len() - 4..]].concat()
    }

    /// Whether `signature` over `message` was made with this id's secret key.
    /// Keys of small order, for which signatures can be made without a secret, are refused.
    pub fn verify(&self, message: &[u8], signature: &Signature) -> bool {
        let signature = ed25519_dalek::Signature::from_bytes(&signature.0);
        VerifyingKey::from_bytes(&self.0)
            .is_ok_and(|key| !key.is_weak() && key.verify(message, &signature).is_ok())
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = [0; 38];
        bytes[..6].copy_from_slice(&PEER_ID_PREFIX);
        bytes[6..].copy_from_slice(&self.0);
        f.write_str(&bs58::encode(bytes).into_string())
    }
}

/// The text is not a valid node id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a node id: expected the PeerId of an Ed25519 key, 12D3KooW…")]
pub struct ParseNodeIdError;

impl FromStr for NodeId {
    type Err = ParseNodeIdError;
    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let mut bytes = [0; 38];
        let n = bs58::decode(s).onto(&mut bytes[..]).map_err(|_| ParseNodeIdError)?;
        if n != 38 || bytes[..6] != PEER_ID_PREFIX {
            return Err(ParseNodeIdError);
        }
        let mut id = [0; 32];
        id.copy_from_slice(&bytes[6..]);
        Ok(NodeId(id))
    }
}

impl Serialize for NodeId {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        hex::serialize(s, self, &self.0)
    }
}

impl<'de> Deserialize<'de> for NodeId {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        hex::deserialize(d, NodeId)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Debug)]
#[debug("Signature({:02x}{:02x}…)", _0[0], _0[1])]
pub struct Signature([u8; 64]);

impl Signature {
    pub const fn from_bytes(bytes: [u8; 64]) -> Self {
        Signature(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 64] {
        &self.0
    }
}

impl Serialize for Signature {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        let (a, b) = self.0.split_at(32);
        let halves: (&[u8; 32], &[u8; 32]) = (
            a.try_into().expect("32 bytes, because 64 split at 32"),
            b.try_into().expect("32 bytes, as above"),
        );
        halves.serialize(s)
    }
}

impl<'de> Deserialize<'de> for Signature {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let (a, b) = <([u8; 32], [u8; 32])>::deserialize(d)?;
        let mut bytes = [0; 64];
        bytes[..32].copy_from_slice(&a);
        bytes[32..].copy_from_slice(&b);
        Ok(Signature(bytes))
    }
}

/// A node's secret key. Its `Debug` shows the public half only.
#[derive(Clone, derive_more::Debug)]
#[debug("Keypair({:?})", self.id())]
pub struct Keypair(SigningKey);

impl Keypair {
    /// The key pair with this secret: 32 bytes from a cryptographically secure source.
    pub fn from_secret(secret: [u8; 32]) -> Self {
        Keypair(SigningKey::from_bytes(&secret))
    }

    /// The secret, for storing it or passing it to the transport.
    pub fn secret(&self) -> [u8; 32] {
        self.0.to_bytes()
    }

    /// The public key, which is the node's id.
    pub fn id(&self) -> NodeId {
        NodeId(self.0.verifying_key().to_bytes())
    }

    /// Signs `message`. Deterministic (RFC 8032).
    pub fn sign(&self, message: &[u8]) -> Signature {
        Signature(self.0.sign(message).to_bytes())
    }
}

/// Identifies one run of a node's process. At each start, the process durably stores a higher generation
/// before its first write.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Serialize,
    Deserialize,
    derive_more::Display,
)]
#[serde(transparent)]
#[display("{_0:x}")]
pub struct Generation(u64);

impl Generation {
    pub const fn new(number: u64) -> Self {
        Generation(number)
    }

    pub const fn get(self) -> u64 {
        self.0
    }

    /// When the generation started, by the node's wall clock. If the clock had been set back, the result is
    /// later than the clock's reading.
    pub const fn opened(self) -> WallTime {
        WallTime::from_unix_ms(self.0 >> Self::RANDOM_BITS)
    }

    const RANDOM_BITS: u32 = 20;

    /// The generation after `previous`: higher than it, higher than all earlier ones by the wall clock, and
    /// with 20 random bits. So a rolled-back disk, a clock that was set back, or a copied data directory
    /// doesn't reuse a generation.
    pub fn next(previous: Option<Generation>, wall: WallTime, entropy: u32) -> Self {
        let after = previous.map_or(0, |g| g.opened().unix_ms() + 1);
        let base = wall.unix_ms().max(after) & (u64::MAX >> Self::RANDOM_BITS);
        Generation(base << Self::RANDOM_BITS | u64::from(entropy) & ((1 << Self::RANDOM_BITS) - 1))
    }
}

/// A member's version number within one generation. Only the member itself increases it, for example to
/// refute a suspicion.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Serialize,
    Deserialize,
    derive_more::Display,
)]
#[serde(transparent)]
pub struct Incarnation(u64);

impl Incarnation {
    pub const fn new(number: u64) -> Self {
        Incarnation(number)
    }

    pub const fn get(self) -> u64 {
        self.0
    }

    pub const fn next(self) -> Self {
        Incarnation(self.0.saturating_add(1))
    }
}

/// The author of dots: one generation of one node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, derive_more::Debug)]
#[debug("{node:?}.{generation}")]
pub struct ReplicaId {
    pub node: NodeId,
    /// The run of the node's process.
    pub generation: Generation,
}

impl ReplicaId {
    /// Sorts before every other replica id; no real node has this id.
    pub const ZERO: ReplicaId =
        ReplicaId { node: NodeId::from_bytes([0; 32]), generation: Generation::new(0) };
}

/// The id of an overlay: the hash of its root public key. 128 bits are enough, because an attacker would have
/// to find a second key with the same hash.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Debug)]
#[debug("OverlayId({:02x}{:02x}…)", _0[0], _0[1])]
pub struct OverlayId([u8; 16]);

impl OverlayId {
    /// The overlay that this root key founds.
    pub fn of_root(root: &NodeId) -> Self {
        let hash = blake3::derive_key("chinwag 2026 overlay id of a root key", root.as_bytes());
        let mut id = [0; 16];
        id.copy_from_slice(&hash[..16]);
        OverlayId(id)
    }

    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        OverlayId(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl fmt::Display for OverlayId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        hex::write(f, &self.0)
    }
}

impl FromStr for OverlayId {
    type Err = HexError;
    fn from_str(s: &str) -> Result<Self, HexError> {
        hex::parse(s).map(OverlayId)
    }
}

impl Serialize for OverlayId {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        hex::serialize(s, self, &self.0)
    }
}

impl<'de> Deserialize<'de> for OverlayId {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        hex::deserialize(d, OverlayId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_id_has_the_two_ends_of_the_whole_one() {
        let random = (0..10_000_u32).map(|n| *blake3::hash(&n.to_le_bytes()).as_bytes());
        for id in random.chain([[0; 32], [255; 32]]).map(NodeId::from_bytes) {
            let whole = id.to_string();
            assert_eq!(id.short(), format!("{}…{}", &whole[..4], &whole[whole.len() - 4..]));
        }
    }

    #[test]
    fn ids_are_ordered_by_their_bytes() {
        let mut keys = Vec::new();
        for position in [0, 1, 16, 31] {
            for byte in [0, 7, 255] {
                let mut key = [7; 32];
                key[position] = byte;
                keys.push(key);
            }
        }
        for a in &keys {
            for b in &keys {
                assert_eq!(NodeId(*a).cmp(&NodeId(*b)), a.cmp(b), "{a:?} and {b:?}");
            }
        }
    }

    #[test]
    fn a_node_id_prints_as_the_peer_id_of_the_same_key() {
        let id = Keypair::from_secret([7; 32]).id();
        let text = id.to_string();
        assert!(text.starts_with("12D3KooW"), "{text}");
        assert_eq!(text.parse(), Ok(id));
        assert_eq!("12D3".parse::<NodeId>(), Err(ParseNodeIdError));
        assert_eq!(id.short().chars().count(), 9);
    }

    #[test]
    fn a_signature_verifies_only_under_its_key() {
        let a = Keypair::from_secret([1; 32]);
        let b = Keypair::from_secret([2; 32]);
        let signature = a.sign(b"hello");
        assert!(a.id().verify(b"hello", &signature));
        assert!(!a.id().verify(b"hellp", &signature));
        assert!(!b.id().verify(b"hello", &signature));
        assert!(!NodeId::from_bytes([0xff; 32]).verify(b"hello", &signature));
    }

    /// If the public key is the curve's neutral element, one forged signature matches every message.
    #[test]
    fn no_signature_verifies_under_a_small_order_key() {
        let mut neutral = [0; 32];
        neutral[0] = 1;
        let mut signature = [0; 64];
        signature[..32].copy_from_slice(&neutral);
        let lax = VerifyingKey::from_bytes(&neutral).unwrap();
        let forged = ed25519_dalek::Signature::from_bytes(&signature);
        assert!(lax.verify(b"anything", &forged).is_ok(), "it would pass otherwise");
        assert!(!NodeId::from_bytes(neutral).verify(b"anything", &Signature::from_bytes(signature)));
    }

    #[test]
    fn generations_rise_even_when_the_clock_goes_back() {
        let first = Generation::next(None, WallTime::from_unix_ms(1_000_000), 5);
        let second = Generation::next(Some(first), WallTime::from_unix_ms(10), 0);
        assert!(second > first);
        let other = Generation::next(Some(first), WallTime::from_unix_ms(10), 1);
        assert_ne!(second, other, "two processes from one copied disk differ by their entropy");
    }
}
