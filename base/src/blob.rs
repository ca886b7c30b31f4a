//! Content hashes, which identify blobs.

use crate::hex::{self, HexError};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest as _, Sha256};
use std::fmt;
use std::str::FromStr;

/// The SHA-256 of a blob's bytes, which is its name. As JSON, 64 lower-case hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BlobHash([u8; 32]);

impl BlobHash {
    /// The hash of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        BlobHash(Sha256::digest(bytes).into())
    }

    /// The hash with this value.
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        BlobHash(bytes)
    }

    /// The value of the hash.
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

impl fmt::Debug for BlobHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:#}")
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

    #[test]
    fn a_blob_hash_prints_and_parses_as_64_hex_digits() {
        let hash = BlobHash::of(b"hello");
        let text = hash.to_string();
        assert_eq!(text, "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824");
        assert_eq!(text.parse(), Ok(hash));
        assert_eq!(text.to_uppercase().parse(), Ok(hash), "as people may paste it");
        assert_eq!(format!("{hash:#}"), "2cf24dba…");
        for bad in ["", &text[1..], &format!("+{}", &text[1..]), &"ä".repeat(32), &format!("{text}0")] {
            assert!(bad.parse::<BlobHash>().is_err(), "{bad}");
        }
    }
}
