//! Malicious input for every decoder of chinwag: code shared by the fuzz targets.
//!
//! A *decoder* is any code that turns bytes or text from outside into a value: frames of peers, packets on
//! the local network, rows on disk, requests and replies of the API, text typed by people. `fuzz_targets/`
//! has one target per group; each lists at its top what it checks besides the absence of panics.
//! A new decoder needs a place in a target, and a real value in `examples/seeds.rs`.
//!
//! `verify/fuzz/run` runs all targets for a while. Each starts with the small seeds, which are generated from
//! real values by `examples/seeds.rs`.
//!
//! - [`alloc`]: measures allocations of a decoder.
//! - [`samples`]: real values, for the seeds and for comparisons.
//! - [`script`]: a running node with frames from several peers, and passing time.

pub mod alloc;
pub mod samples;
pub mod script;

use chinwag_base::codec;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum allocation of a decoder per input byte. An eight-byte number may be encoded in one byte, lists
/// double as they grow, and a set of numbers is first decoded as a list. So this is more than the four that a
/// list of larger items needs, and far less than an unchecked length would cause.
pub const ALLOCATED_PER_BYTE_MAX: usize = 48;

/// Maximum allocation per input byte for frames, whose entries and cells are packed (`chinwag_crdt::packed`):
/// three bytes may be a part of a cell, which takes 128 bytes in memory,
/// and two or three times that while its list grows.
pub const FRAME_ALLOCATED_PER_BYTE_MAX: usize = 144;

/// The absolute maximum for frames: packed data is refused if it exceeds what an unpacked frame could
/// contain.
pub const FRAME_ALLOCATED_MAX: usize = ALLOCATED_PER_BYTE_MAX * chinwag_base::limits::BULK_FRAME_BYTES_MAX;

/// Allocation that is allowed for any input: error texts, and initial buffers.
pub const ALLOCATION_BASE_BYTES: usize = 8 * 1_024;

/// Decodes `bytes` as a `T`, and checks the rules for all types: allocation is proportional to the input, and
/// an accepted value survives encoding.
pub fn decode_and_check<const LIMIT: usize, T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(
    bytes: &[u8],
) -> Option<T> {
    let (value, peak) = alloc::peak(|| codec::decode::<LIMIT, T>(bytes));
    assert_allocation(bytes.len(), peak);
    let value = value.ok()?;
    assert!(bytes.len() <= LIMIT);
    let again = codec::encode(&value);
    assert_eq!(codec::decode::<LIMIT, T>(&again).as_ref(), Ok(&value), "it decodes to itself");
    Some(value)
}

/// Like [`decode_and_check`], for types with a single encoding per value (except for the lengths of
/// integers): the new encoding is never longer than the input.
pub fn decode_and_check_length<
    const LIMIT: usize,
    T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug,
>(
    bytes: &[u8],
) -> Option<T> {
    let value = decode_and_check::<LIMIT, T>(bytes)?;
    let again = codec::encode(&value);
    assert!(again.len() <= bytes.len(), "{} bytes became {}", bytes.len(), again.len());
    Some(value)
}

/// Checks the peak allocation against the length of the input.
pub fn assert_allocation(input_bytes: usize, peak: usize) {
    let allowed = ALLOCATION_BASE_BYTES + ALLOCATED_PER_BYTE_MAX * input_bytes;
    assert!(peak <= allowed, "{input_bytes} bytes made a decoder hold {peak}");
}

/// Checks the peak allocation of a frame's decoder against the length of the input.
pub fn assert_frame_allocation(input_bytes: usize, peak: usize) {
    let allowed =
        ALLOCATION_BASE_BYTES + (FRAME_ALLOCATED_PER_BYTE_MAX * input_bytes).min(FRAME_ALLOCATED_MAX);
    assert!(peak <= allowed, "{input_bytes} bytes made a frame hold {peak}");
}

/// The text in `bytes`, if they are valid UTF-8.
pub fn text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok()
}

/// Parses a text, and checks that an accepted value is printed as text that parses to the same value.
pub fn parse_and_check<T>(text: &str) -> Option<T>
where
    T: std::str::FromStr + std::fmt::Display + PartialEq + std::fmt::Debug,
    T::Err: std::fmt::Display,
{
    match text.parse::<T>() {
        Ok(value) => {
            let printed = value.to_string();
            match printed.parse::<T>() {
                Ok(again) => assert_eq!(again, value),
                Err(why) => panic!("{printed:?} does not parse: {why}"),
            }
            Some(value)
        }
        Err(why) => {
            assert_printable(&why.to_string());
            None
        }
    }
}

/// Checks that an error's text can't control a terminal.
pub fn assert_printable(message: &str) {
    assert!(!message.contains(chinwag_base::key::is_unprintable), "{message:?}");
}
