//! Invites: as text, and as a payload with a valid checksum, so that the fuzzer reaches the content.
//! An accepted token is printed as an equal one.
#![no_main]

use chinwag_base::Invite;
use chinwag_fuzz::{alloc, assert_allocation, parse_and_check, text};
use libfuzzer_sys::fuzz_target;

const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

fuzz_target!(|bytes: &[u8]| {
    if let Some(text) = text(bytes) {
        let (_, peak) = alloc::peak(|| text.parse::<Invite>());
        assert_allocation(text.len(), peak);
        parse_and_check::<Invite>(text);
    }
    let token = token("home", bytes);
    if let Some(invite) = parse_and_check::<Invite>(&token) {
        assert_eq!(invite.overlay_name.as_str(), "home");
        assert_eq!(parse_and_check::<Invite>(&token.to_lowercase()), Some(invite));
    }
});

/// The token with this payload, valid or not.
fn token(name: &str, payload: &[u8]) -> String {
    let mut digits = String::new();
    let mut buffer = 0_u32;
    let mut bits = 0;
    for byte in payload {
        buffer = buffer << 8 | u32::from(*byte);
        bits += 8;
        while bits >= 5 {
            bits -= 5;
            digits.push(ALPHABET[(buffer >> bits & 31) as usize] as char);
        }
    }
    if bits > 0 {
        digits.push(ALPHABET[(buffer << (5 - bits) & 31) as usize] as char);
    }
    let sum = crc32fast::hash(format!("{name}-{digits}").as_bytes());
    let sum: String = (0..4).map(|i| ALPHABET[(sum >> (5 * i) & 31) as usize] as char).collect();
    format!("cw2{name}-{digits}{sum}")
}
