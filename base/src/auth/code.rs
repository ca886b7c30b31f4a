//! Bytes as a code that a person can copy: a prefix, then groups of four characters in Crockford's base 32,
//! which end with a checksum. Case, spaces and dashes don't matter.

use super::invite::{CHECKSUM_CHARS, base32, checksum, normalize, unbase32};
use std::fmt;

pub(crate) enum CodeError {
    /// The text lacks the prefix, or has nothing after it.
    NotACode,
    Mistyped,
}

pub(crate) fn write(f: &mut fmt::Formatter<'_>, prefix: &str, bytes: &[u8]) -> fmt::Result {
    let mut text = base32(bytes);
    text.push_str(&checksum(prefix, &text));
    f.write_str(prefix)?;
    text.as_bytes()
        .chunks(4)
        .try_for_each(|group| write!(f, "-{}", std::str::from_utf8(group).unwrap_or_default()))
}

pub(crate) fn parse(prefix: &str, code: &str) -> Result<Vec<u8>, CodeError> {
    let text: String = code.chars().filter(|c| !c.is_whitespace() && *c != '-').collect();
    let (head, body) = text.split_at_checked(prefix.len()).ok_or(CodeError::NotACode)?;
    if !head.eq_ignore_ascii_case(prefix) || !body.is_ascii() || body.len() <= CHECKSUM_CHARS {
        return Err(CodeError::NotACode);
    }
    let body: String = body.chars().map(normalize).collect();
    let (digits, sum) = body.split_at(body.len() - CHECKSUM_CHARS);
    if checksum(prefix, digits) != sum {
        return Err(CodeError::Mistyped);
    }
    unbase32(digits).ok_or(CodeError::Mistyped)
}
