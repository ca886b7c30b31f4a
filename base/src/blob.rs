//! Blobs, and the content hashes that identify them.

use crate::hex::{self, HexError};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::ops::Deref;
use std::str::FromStr;
use std::sync::Arc;

/// Immutable bytes with their hash. Cheap to clone.
///
/// Every way to create a `Blob` hashes the bytes, decoding included. So the type proves that its hash is
/// right, and a process hashes each byte once: where it enters, from a client, a peer or the disk.
#[derive(Clone, derive_more::Debug)]
#[debug("Blob({} bytes)", self.len())]
pub struct Blob {
    hash: BlobHash,
    bytes: Arc<Vec<u8>>,
}

impl Blob {
    /// Hashes the bytes, and keeps them without a copy.
    /// The largest blob takes 0.1 to 2 ms, depending on the processor.
    pub fn new(bytes: Vec<u8>) -> Self {
        Blob { hash: BlobHash::of(&bytes), bytes: Arc::new(bytes) }
    }

    pub fn hash(&self) -> BlobHash {
        self.hash
    }
}

impl From<Vec<u8>> for Blob {
    fn from(bytes: Vec<u8>) -> Self {
        Blob::new(bytes)
    }
}

impl From<&[u8]> for Blob {
    fn from(bytes: &[u8]) -> Self {
        Blob::new(bytes.to_vec())
    }
}

impl<const N: usize> From<[u8; N]> for Blob {
    fn from(bytes: [u8; N]) -> Self {
        Blob::new(bytes.to_vec())
    }
}

impl Deref for Blob {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

impl AsRef<[u8]> for Blob {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Compares the hashes, not the bytes.
impl PartialEq for Blob {
    fn eq(&self, other: &Self) -> bool {
        self.hash == other.hash
    }
}

impl Eq for Blob {}

/// Encodes only the bytes.
impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        d.deserialize_bytes(BlobVisitor)
    }
}

struct BlobVisitor;

impl Visitor<'_> for BlobVisitor {
    type Value = Blob;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Blob, E> {
        Ok(bytes.into())
    }
}

/// The BLAKE3 hash of a blob's bytes, which is its name. As JSON, 64 lower-case hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Debug)]
#[debug("{self:#}")]
pub struct BlobHash([u8; 32]);

impl BlobHash {
    pub fn of(bytes: &[u8]) -> Self {
        BlobHash(blake3::hash(bytes).into())
    }

    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        BlobHash(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

/// Prints all 64 digits. `{:#}` prints the first eight, for comparison by people: `9c1fa07e…`.
impl fmt::Display for BlobHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if f.alternate() {
            hex::write(f, &self.0[..4])?;
            return f.write_str("…");
        }
        hex::write(f, &self.0)
    }
}

impl FromStr for BlobHash {
    type Err = HexError;
    fn from_str(s: &str) -> Result<Self, HexError> {
        hex::parse(s).map(BlobHash)
    }
}

impl Serialize for BlobHash {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        hex::serialize(s, self, &self.0)
    }
}

impl<'de> Deserialize<'de> for BlobHash {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        hex::deserialize(d, BlobHash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn a_decoded_blob_has_the_hash_of_the_received_bytes() {
        let mut encoded = codec::encode(&Blob::from(*b"hello"));
        assert_eq!(encoded, b"\x05hello");
        encoded[5] = b'p';
        let blob = codec::decode::<16, Blob>(&encoded).unwrap();
        assert_eq!((&*blob, blob.hash()), (&b"hellp"[..], BlobHash::of(b"hellp")));
    }

    #[test]
    fn a_blob_hash_prints_and_parses_as_64_hex_digits() {
        let hash = BlobHash::of(b"hello");
        let text = hash.to_string();
        assert_eq!(text, "ea8f163db38682925e4491c5e58d4bb3506ef8c14eb78a86e908c5624a67200f");
        assert_eq!(text.parse(), Ok(hash));
        assert_eq!(text.to_uppercase().parse(), Ok(hash), "as people may paste it");
        assert_eq!(format!("{hash:#}"), "ea8f163d…");
        for bad in ["", &text[1..], &format!("+{}", &text[1..]), &"ä".repeat(32), &format!("{text}0")] {
            assert!(bad.parse::<BlobHash>().is_err(), "{bad}");
        }
    }
}
