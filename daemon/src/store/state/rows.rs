//! A row: CRC-32 of the encoded value, little-endian, and the encoded value.

use chinwag_base::codec;
use chinwag_base::limits::ROW_BYTES_MAX;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A value that is stored with a checksum.
pub(crate) trait Checksummed: Serialize + DeserializeOwned {
    fn to_row(&self) -> Vec<u8> {
        to_row(self)
    }

    fn from_row(row: &[u8]) -> Result<Self, String> {
        let Some((sum, body)) = row.split_first_chunk::<4>() else {
            return Err("the row is truncated".into());
        };
        if crc32fast::hash(body) != u32::from_le_bytes(*sum) {
            return Err("the checksum is wrong".into());
        }
        codec::decode::<ROW_BYTES_MAX, Self>(body).map_err(|e| e.to_string())
    }
}

impl<T: Serialize + DeserializeOwned> Checksummed for T {}

/// Whether the value in `row` starts with `field`, whatever its checksum.
pub(crate) fn starts_with(row: &[u8], field: &impl Serialize) -> bool {
    row.get(4..).is_some_and(|body| body.starts_with(&codec::encode(field)))
}

/// Encodes a value with its checksum.
pub(crate) fn to_row(value: &impl Serialize) -> Vec<u8> {
    let body = codec::encode(value);
    let mut row = Vec::with_capacity(4 + body.len());
    row.extend_from_slice(&crc32fast::hash(&body).to_le_bytes());
    row.extend_from_slice(&body);
    row
}
