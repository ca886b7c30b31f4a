//! Matches a whole file name against a pattern, in which one word in capitals stands for a variable part.
//!
//! | word | example |
//! |---|---|
//! | `N` | `2` |
//! | `DATE`, `SECONDS`, `MICROS` | `2027-01-15`, `2027-01-15-093000`, `2027-01-15-093000-123456` |
//! | `DIGEST`, `HASH` | 8 and 64 hexadecimal digits |
//! | `NODE`, `OVERLAY` | the id of a node, and of an overlay |
//! | `ID` | the last characters of a node's id |

use chinwag_api::convert::ID_SUFFIX_CHARS;
use chinwag_base::{NodeId, OverlayId};

pub(super) fn matches(pattern: &str, name: &str) -> bool {
    let Some(start) = pattern.find(|c: char| c.is_ascii_uppercase()) else { return pattern == name };
    let (prefix, rest) = pattern.split_at(start);
    let suffix = rest.trim_start_matches(|c: char| c.is_ascii_uppercase());
    let Some(part) = name.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix)) else {
        return false;
    };

    let is_hex = part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let is_base58 = part.chars().all(|c| c.is_ascii_alphanumeric() && !"0OIl".contains(c));
    match &rest[..rest.len() - suffix.len()] {
        "N" => has_numbers(part, &[part.len().max(1)]),
        "DATE" => has_numbers(part, &[4, 2, 2]),
        "SECONDS" => has_numbers(part, &[4, 2, 2, 6]),
        "MICROS" => has_numbers(part, &[4, 2, 2, 6, 6]),
        "DIGEST" => is_hex && part.len() == 8,
        "HASH" => is_hex && part.len() == 64,
        "NODE" => part.parse::<NodeId>().is_ok(),
        "OVERLAY" => part.parse::<OverlayId>().is_ok(),
        "ID" => is_base58 && part.len() == ID_SUFFIX_CHARS,
        word => unreachable!("no pattern has the word {word}"),
    }
}

/// Whether `text` consists of numbers with so many digits, and hyphens between them.
fn has_numbers(text: &str, digits: &[usize]) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-')
        && text.split('-').map(str::len).eq(digits.iter().copied())
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Keypair;

    #[test]
    fn only_a_whole_name_matches() {
        let node = Keypair::from_secret([1; 32]).id();
        let identity = format!("identity-{node}.key");
        let root = format!("root-{}.key", OverlayId::of_root(&node));
        let hash = "0a".repeat(32);
        for (pattern, ours, other) in [
            ("past", "past", "pasta"),
            ("store-damaged-N.redb", "store-damaged-12.redb", "store-damaged-.redb"),
            ("chinwag.log.N", "chinwag.log.1", "chinwag.log.1-2"),
            ("replaced-DATE.jsonl", "replaced-2027-01-15.jsonl", "replaced-2027-01.jsonl"),
            ("SECONDS.jsonl", "2027-01-15-093000.jsonl", "2027-01-15-backup.jsonl"),
            ("x-MICROS.jsonl", "x-2027-01-15-093000-000001.jsonl", "x-2027-01-15-093000.jsonl"),
            ("unsent-DIGEST.jsonl", "unsent-0a1b2c3d.jsonl", "unsent-invoices.jsonl"),
            ("HASH", &hash, "0a1b2c3d"),
            ("identity-NODE.key", &identity, "identity-card.key"),
            ("root-OVERLAY.key", &root, "root-ca.key"),
            ("left-ID", "left-9xTg", "left-behind"),
        ] {
            assert!(matches(pattern, ours), "{ours}");
            for name in [other, &format!("{ours}.bak"), &format!("my-{ours}"), ""] {
                assert!(!matches(pattern, name), "{name}");
            }
        }
    }
}
