//! The only use of bincode: strict, bounded, whole input consumed.
//!
//! bincode is unmaintained (RUSTSEC-2025-0141), so no other module names it. Three rules make it safe: every
//! decode has a byte limit (without one, a message of 26 bytes can make a derived decoder allocate until the
//! process aborts), trailing bytes are an error, and each type validates its own values.

mod no_prealloc;

use self::no_prealloc::NoPrealloc;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// bincode's own limit, for the largest input of 4 MiB. It counts decoded bytes, and a number of eight bytes
/// may be encoded in one. A smaller input needs no smaller limit, because [`NoPrealloc`] allocates only for
/// bytes that it has read.
const MEMORY_MAX: usize = 8 * 4_194_304;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input exceeds the limit.
    #[error("{len} bytes are more than the {max} that are allowed here")]
    TooLong {
        /// Length of the input.
        len: usize,
        max: usize,
    },
    /// Truncated input, another type, or an invalid value.
    #[error("it does not decode: {0}")]
    Malformed(String),
    /// Bytes left after the value.
    #[error("{0} bytes follow the value")]
    Trailing(usize),
}

/// Encodes a value, in bincode's standard form (little-endian, variable-length integers).
///
/// # Panics
/// Only for a type whose own `Serialize` fails; no type of chinwag does.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    /// Initial capacity: most frames and rows fit without reallocation.
    const INITIAL_CAPACITY: usize = 256;
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    encode_into(value, &mut bytes);
    bytes.shrink_to(INITIAL_CAPACITY);
    bytes
}

/// Like [`encode`], but appends to `bytes`: for a large value whose size the caller knows.
pub fn encode_into<T: Serialize>(value: &T, bytes: &mut Vec<u8>) {
    bincode::serde::encode_into_writer(value, Appender(bytes), bincode::config::standard())
        .expect("a value encodes, because none of our types refuses to");
}

/// A writer that can't fail. Ids and signatures are encoded byte by byte, and through `io::Write` each byte
/// would cost a call and a check of its result.
struct Appender<'a>(&'a mut Vec<u8>);

impl bincode::enc::write::Writer for Appender<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), bincode::error::EncodeError> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

/// Decodes the value at the start of `bytes`, and returns it with its length. It is for a search in a damaged
/// file, where most offsets have no value, so it builds no error.
pub fn decode_prefix<T: DeserializeOwned>(bytes: &[u8]) -> Option<(T, usize)> {
    decode_with_memory_limit(bytes).ok()
}

/// Decodes a value that fills `bytes` exactly, which must not exceed `LIMIT`. Memory use is proportional to
/// the input (the size of the decoded values, up to doubled while a list grows),
/// regardless of encoded lengths.
///
/// # Errors
/// [`DecodeError`].
pub fn decode<const LIMIT: usize, T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    if bytes.len() > LIMIT {
        return Err(DecodeError::TooLong { len: bytes.len(), max: LIMIT });
    }
    let (value, read) = decode_with_memory_limit(bytes).map_err(malformed)?;
    if read != bytes.len() {
        return Err(DecodeError::Trailing(bytes.len() - read));
    }
    Ok(value)
}

/// All decoding uses this one configuration, because each further one compiles every decoder again.
fn decode_with_memory_limit<T: DeserializeOwned>(
    bytes: &[u8],
) -> Result<(T, usize), bincode::error::DecodeError> {
    let config = bincode::config::standard().with_limit::<MEMORY_MAX>();
    bincode::serde::borrow_decode_from_slice(bytes, config).map(|(NoPrealloc(value), read)| (value, read))
}

/// Truncates the error's text, so that a peer can't choose its length in the log.
fn malformed(error: bincode::error::DecodeError) -> DecodeError {
    const CHARS_MAX: usize = 120;
    DecodeError::Malformed(crate::escape::printable(&error.to_string()).chars().take(CHARS_MAX).collect())
}

/// Serializes bytes as one block instead of a sequence of numbers: the same encoding, but faster.
/// For `#[serde(with = "…")]` on an `Arc<[u8]>`.
pub mod bytes {
    use serde::de::{Deserializer, Error, SeqAccess, Visitor};
    use serde::ser::Serializer;
    use std::fmt;
    use std::sync::Arc;

    /// Maximum capacity allocated for an encoded length before the bytes are read.
    const PREALLOCATED_BYTES_MAX: usize = 4_096;

    /// Writes the bytes.
    ///
    /// # Errors
    /// Errors of the serializer.
    pub fn serialize<S: Serializer>(bytes: &Arc<[u8]>, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    /// Reads the bytes.
    ///
    /// # Errors
    /// Errors of the deserializer.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<[u8]>, D::Error> {
        deserializer.deserialize_byte_buf(Bytes)
    }

    struct Bytes;

    impl<'de> Visitor<'de> for Bytes {
        type Value = Arc<[u8]>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("bytes")
        }

        fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Arc<[u8]>, E> {
            Ok(bytes.into())
        }

        fn visit_byte_buf<E: Error>(self, bytes: Vec<u8>) -> Result<Arc<[u8]>, E> {
            Ok(bytes.into())
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Arc<[u8]>, A::Error> {
            let mut bytes = Vec::with_capacity(seq.size_hint().unwrap_or(0).min(PREALLOCATED_BYTES_MAX));
            while let Some(byte) = seq.next_element()? {
                bytes.push(byte);
            }
            Ok(bytes.into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::assert_matches;
    use std::collections::BTreeMap;

    type Nested = Vec<BTreeMap<String, Option<Vec<u64>>>>;

    fn nested_collections() -> impl Strategy<Value = Nested> {
        use prop::collection::{btree_map, vec};
        vec(btree_map(".{0,20}", prop::option::of(vec(any::<u64>(), 0..20)), 0..5), 0..5)
    }

    #[test]
    fn length_prefixes_beyond_the_input_and_trailing_bytes_are_refused() {
        // A length of 2^63 without any bytes.
        let claim = [&[253u8][..], &(1u64 << 63).to_le_bytes()].concat();
        assert_matches!(decode::<1_024, Vec<u8>>(&claim), Err(DecodeError::Malformed(_)));
        assert_matches!(decode::<1_024, String>(&claim), Err(DecodeError::Malformed(_)));
        assert_matches!(decode::<1_024, Nested>(&claim), Err(DecodeError::Malformed(_)));
        assert_eq!(decode::<4, u8>(&[1, 2]), Err(DecodeError::Trailing(1)));
        assert_eq!(decode::<1, u8>(&[1, 2]), Err(DecodeError::TooLong { len: 2, max: 1 }));
    }

    /// Records the size hint of a list, and reads no elements.
    #[derive(Debug, PartialEq)]
    struct Hint(Option<usize>);

    impl<'de> serde::Deserialize<'de> for Hint {
        fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            struct HintVisitor;
            impl<'de> serde::de::Visitor<'de> for HintVisitor {
                type Value = Hint;
                fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    f.write_str("a list")
                }
                fn visit_seq<A: serde::de::SeqAccess<'de>>(self, seq: A) -> Result<Hint, A::Error> {
                    Ok(Hint(seq.size_hint()))
                }
            }
            deserializer.deserialize_seq(HintVisitor)
        }
    }

    /// serde allocates memory for the size hint, up to a megabyte per open list.
    #[test]
    fn the_encoded_length_of_a_list_is_not_used_to_preallocate() {
        let claim = encode(&1_000_000_u32);
        let hint = bincode::serde::decode_from_slice::<Hint, _>(&claim, bincode::config::standard());
        assert_eq!(hint.unwrap().0, Hint(Some(1_000_000)), "bincode passes the length on");
        assert_eq!(decode::<64, Hint>(&claim), Ok(Hint(None)));
        // The size hint is also withheld for a nested list: here inside a tuple,
        // an option and an enum variant.
        let deep = encode(&(7_u8, Some(Ok::<u32, u8>(1_000_000))));
        let deep = decode::<64, (u8, Option<Result<Hint, u8>>)>(&deep);
        assert_eq!(deep, Ok((7, Some(Ok(Hint(None))))));
    }

    /// Small numbers and short texts take more memory than encoded bytes:
    /// a full frame of them must still be accepted.
    #[test]
    fn a_full_frame_of_small_values_decodes() {
        let numbers = vec![1u64; 1_190];
        assert_eq!(decode::<1_200, Vec<u64>>(&encode(&numbers)), Ok(numbers));
        let texts: Vec<(String, Option<u64>)> = vec![(String::new(), Some(7)); 390];
        assert_eq!(decode::<1_200, _>(&encode(&texts)), Ok(texts));
        let many = vec![3u64; 1_000_000];
        assert_eq!(decode::<1_048_576, Vec<u64>>(&encode(&many)), Ok(many));
    }

    proptest! {
        #[test]
        fn nested_collections_round_trip(value in nested_collections()) {
            prop_assert_eq!(decode::<65_536, Nested>(&encode(&value)), Ok(value));
        }

        #[test]
        fn any_bytes_decode_or_are_refused(bytes: Vec<u8>) {
            let _ = decode::<4_096, Nested>(&bytes);
        }
    }
}
