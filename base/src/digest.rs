//! Incremental digests of sets: a sum of hashes.
//!
//! A *sum* instead of an exclusive or, so that an item added twice doesn't cancel out.
//! Adding and removing an item take one hash and one addition each, in any order.

use crate::hex::{self, HexError};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::str::FromStr;

/// A 128-bit digest of a set of items. Equal digests mean equal sets (up to a collision of 128-bit hashes).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
// Each cell has a digest, and the alignment of a `u128` would pad it by another eight bytes.
#[repr(Rust, packed(8))]
pub struct Digest(u128);

impl Digest {
    pub const EMPTY: Digest = Digest(0);

    /// The digest of one item. `domain` separates different kinds of items.
    pub fn of(domain: &'static str, item: &[u8]) -> Self {
        let mut bytes = Self::prefix(domain, item.len());
        bytes.extend_from_slice(item);
        Self::of_prefixed(&bytes)
    }

    /// The prefix for an item of this domain, with space for `capacity` more bytes: for
    /// [`Digest::of_prefixed`].
    pub fn prefix(domain: &'static str, capacity: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(8 + domain.len() + capacity);
        bytes.extend_from_slice(&(domain.len() as u64).to_le_bytes());
        bytes.extend_from_slice(domain.as_bytes());
        bytes
    }

    /// The digest of an item appended to the prefix from [`Digest::prefix`].
    /// A single buffer is hashed faster.
    pub fn of_prefixed(bytes: &[u8]) -> Self {
        let hash = blake3::hash(bytes);
        let (first, _) = hash.as_bytes().split_first_chunk().expect("16 bytes, because a hash has 32");
        Digest(u128::from_le_bytes(*first))
    }

    /// The digest with these bytes, most significant first.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Digest(u128::from_be_bytes(bytes))
    }

    /// The digest's bytes, most significant first.
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }
}

impl Add for Digest {
    type Output = Digest;
    fn add(self, other: Digest) -> Digest {
        Digest(self.0.wrapping_add(other.0))
    }
}

impl Sub for Digest {
    type Output = Digest;
    fn sub(self, other: Digest) -> Digest {
        Digest(self.0.wrapping_sub(other.0))
    }
}

impl AddAssign for Digest {
    fn add_assign(&mut self, other: Digest) {
        *self = *self + other;
    }
}

impl SubAssign for Digest {
    fn sub_assign(&mut self, other: Digest) {
        *self = *self - other;
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Digest({self:#})")
    }
}

/// All 32 hexadecimal digits. `{:#}` prints the first eight, the one short form that people see: `9c1fa07e`.
impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if f.alternate() { write!(f, "{:08x}", self.0 >> 96) } else { write!(f, "{:032x}", { self.0 }) }
    }
}

impl FromStr for Digest {
    type Err = HexError;
    fn from_str(s: &str) -> Result<Self, HexError> {
        hex::parse(s).map(Digest::from_bytes)
    }
}

impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        hex::serialize(s, self, &{ self.0 })
    }
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        hex::deserialize(d, Digest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_ignores_item_order_and_duplicate_items_do_not_cancel() {
        let a = Digest::of("t", b"a");
        let b = Digest::of("t", b"b");
        assert_eq!(a + b, b + a);
        assert_eq!(a + b - a, b);
        assert_ne!(a + a, Digest::EMPTY);
        let mut bytes = Digest::prefix("t", 1);
        bytes.push(b'a');
        assert_eq!(Digest::of_prefixed(&bytes), a);
        assert_eq!(a.to_string(), "16d9bb1a50a24cef0dc5a70fafebbca5");
        assert_eq!(a.to_string().parse(), Ok(a));
        assert_ne!(Digest::of("t", b"a"), Digest::of("u", b"a"));
        assert_eq!(format!("{:#}", Digest(0x9c1f_a07e << 96)), "9c1fa07e");
    }
}
