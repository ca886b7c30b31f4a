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
        codec::decode::<ROW_BYTES_MAX, Self>(checked_body(row)?).map_err(|e| e.to_string())
    }
}

impl<T: Serialize + DeserializeOwned> Checksummed for T {}

/// The encoded value of a row, if its checksum is right.
pub(crate) fn checked_body(row: &[u8]) -> Result<&[u8], String> {
    let (sum, body) = row.split_first_chunk::<4>().ok_or("the row is truncated")?;
    if crc32fast::hash(body) == u32::from_le_bytes(*sum) {
        Ok(body)
    } else {
        Err("the checksum is wrong".into())
    }
}

/// The row at the start of `bytes` and its length, if there is one with a right checksum.
pub(crate) fn row_at<T: Checksummed>(bytes: &[u8]) -> Option<(T, usize)> {
    // Most of a file's free space is zeros, and needs no attempt to decode it.
    let (sum, rest) = bytes.split_first_chunk::<4>().filter(|(sum, _)| **sum != [0; 4])?;
    let (value, len) = codec::decode_prefix(&rest[..rest.len().min(ROW_BYTES_MAX)])?;
    (crc32fast::hash(&rest[..len]) == u32::from_le_bytes(*sum)).then_some((value, sum.len() + len))
}

/// Encodes a value with its checksum.
pub(crate) fn to_row(value: &impl Serialize) -> Vec<u8> {
    /// Most rows fit without reallocation.
    const CAPACITY_BYTES: usize = 256;
    let mut row = Vec::with_capacity(CAPACITY_BYTES);
    row.extend_from_slice(&[0; 4]);
    codec::encode_into(value, &mut row);
    let (sum, body) = row.split_at_mut(4);
    sum.copy_from_slice(&crc32fast::hash(body).to_le_bytes());
    row
}
