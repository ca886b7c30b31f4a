//! Key patterns, compared with their definition. The input is a line with the pattern, followed by the key.
#![no_main]

use chinwag_base::Pattern;
use chinwag_fuzz::{parse_and_check, text};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let Some((pattern, key)) = text(bytes).and_then(|text| text.split_once('\n')) else { return };
    let Some(parsed) = parse_and_check::<Pattern>(pattern) else { return };
    let matches = parsed.matches(key);
    assert_eq!(matches, matches_by_definition(pattern, key));
    assert!(!matches || key.starts_with(parsed.prefix()), "a scan begins at the prefix");
});

/// Reference matcher, by dynamic programming: which prefixes of the key each prefix of the pattern matches.
fn matches_by_definition(pattern: &str, key: &str) -> bool {
    let key: Vec<char> = key.chars().collect();
    let mut matched = vec![false; key.len() + 1];
    matched[0] = true;
    let pattern = if pattern.ends_with('/') { format!("{pattern}*") } else { pattern.to_owned() };
    let mut pattern = pattern.chars().peekable();
    while let Some(first) = pattern.next() {
        let escaped = pattern.next_if(|next| first == '\\' && matches!(next, '*' | '?'));
        let wanted = escaped.unwrap_or(first);
        let mut next = vec![false; key.len() + 1];
        if first == '*' {
            next[0] = matched[0];
            for n in 0..key.len() {
                next[n + 1] = next[n] || matched[n + 1];
            }
        } else {
            for n in 0..key.len() {
                next[n + 1] = matched[n] && (first == '?' || wanted == key[n]);
            }
        }
        matched = next;
    }
    matched[key.len()]
}
