//! Kademlia's id space: 256-bit ids (section 2 of Maymounkov and Mazières, 2002). Their distance is the XOR
//! of two ids, read as a number (section 2.1). [`Placement`](crate::placement::Placement) doesn't compute it,
//! but compares ids bit by bit.
//!
//! For example, with ids of four bits, 0110 has the distance 1 from 0111, and 8 from 1110. So the longer the
//! common prefix of two ids is, the nearer they are.

use chinwag_base::{NodeId, hex};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fmt;

pub(crate) const ID_BITS: u32 = 256;

/// A position in Kademlia's id space: the SHA-256 of a key or node id. Ordered as a big-endian number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Id([u8; 32]);

impl Id {
    /// Hashes `preimage` to its position in the id space.
    pub fn hash(preimage: &[u8]) -> Self {
        Id(Sha256::digest(preimage).into())
    }

    /// A member's position in the id space: the hash of its binary `PeerId`, as in other Kademlia
    /// implementations.
    pub fn of_node(node: &NodeId) -> Self {
        Id::hash(&node.to_peer_id_bytes())
    }

    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Id(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// The first eight bytes, which stand for the id where it would take too much room.
    pub(crate) fn prefix(&self) -> u64 {
        u64::from_be_bytes(*self.0.first_chunk().expect("eight bytes, because an id has 32"))
    }

    /// The lowest id with this [`Id::prefix`].
    pub(crate) fn first_with_prefix(prefix: u64) -> Self {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&prefix.to_be_bytes());
        Id(bytes)
    }

    /// The XOR distance, as a big-endian number.
    pub(crate) fn distance(&self, other: &Id) -> [u8; 32] {
        std::array::from_fn(|at| self.0[at] ^ other.0[at])
    }

    /// The bit at `depth`, counted from the highest; zero beyond the last bit.
    pub(crate) fn bit(&self, depth: u32) -> bool {
        let byte = self.0.get(depth as usize / 8).copied().unwrap_or(0);
        let shift = 7 - depth % 8;
        (byte >> shift) & 1 == 1
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        hex::write(f, &self.0)
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        hex::write(f, &self.0[..4])?;
        f.write_str("…")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    #[test]
    fn a_nodes_kademlia_id_matches_other_implementations() {
        // SHA-256 of the 38 bytes of a PeerId, by another implementation (Python's hashlib).
        let node = NodeId::from_bytes([7; 32]);
        assert_eq!(
            Id::of_node(&node).to_string(),
            "4379227c8206dfb9a069d64b5aa8f98261ca7de8c1bfb344dff38998c0f37186"
        );
        assert_eq!(
            Id::hash(b"abc").to_string(),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
    }
}
