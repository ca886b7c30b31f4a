//! Ids and digests as text: two lower-case hexadecimal digits for each byte.

use data_encoding::HEXLOWER_PERMISSIVE;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt::{self, Display};
use std::str::FromStr;

/// A text that isn't the right number of hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected {digits} hexadecimal digits")]
pub struct HexError {
    digits: usize,
}

/// Encodes bytes as lower-case hexadecimal digits.
pub fn encode(bytes: &[u8]) -> String {
    HEXLOWER_PERMISSIVE.encode(bytes)
}

/// Decodes hexadecimal digits. Capital letters are accepted, because people paste them.
pub fn decode(text: &str) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()
}

/// Writes bytes as [`encode`] does.
pub fn write(f: &mut fmt::Formatter<'_>, bytes: &[u8]) -> fmt::Result {
    HEXLOWER_PERMISSIVE.encode_write(bytes, f)
}

/// Decodes exactly `N` bytes.
pub(crate) fn parse<const N: usize>(text: &str) -> Result<[u8; N], HexError> {
    decode(text).and_then(|bytes| bytes.try_into().ok()).ok_or(HexError { digits: 2 * N })
}

/// Serializes `text` in human-readable formats such as JSON, and `plain` in binary formats.
pub(crate) fn serialize<S: Serializer>(
    s: S,
    text: &impl Display,
    plain: &impl Serialize,
) -> Result<S::Ok, S::Error> {
    if s.is_human_readable() { s.collect_str(text) } else { plain.serialize(s) }
}

/// The inverse of [`serialize`].
pub(crate) fn deserialize<'de, D, T, P>(d: D, of: impl FnOnce(P) -> T) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr<Err: Display>,
    P: Deserialize<'de>,
{
    if d.is_human_readable() {
        String::deserialize(d)?.parse().map_err(D::Error::custom)
    } else {
        P::deserialize(d).map(of)
    }
}
