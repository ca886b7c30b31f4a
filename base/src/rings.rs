//! The positions of the members on the hash rings.
//!
//! Each ring orders all members by another hash of their ids. Membership pings and dials a member's
//! successors on the rings, and gossip forwards writes to them. So both need the same order.

use crate::NodeId;

/// The number of rings.
pub const RINGS: usize = 8;

/// A member's position on each ring.
pub fn positions(id: &NodeId) -> [u64; RINGS] {
    let mut bytes = [0; 8 * RINGS];
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"chinwag rings 1");
    hasher.update(id.as_bytes());
    hasher.finalize_xof().fill(&mut bytes);
    let mut positions = [0; RINGS];
    let (chunks, _) = bytes.as_chunks::<8>();
    for (position, chunk) in positions.iter_mut().zip(chunks) {
        *position = u64::from_be_bytes(*chunk);
    }
    positions
}
