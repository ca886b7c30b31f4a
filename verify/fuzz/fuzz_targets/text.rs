//! Typed text, and text in files and JSON: names, keys, addresses, ids, hashes, waits, patterns. Each input
//! is parsed as all types. Accepted values are printed as text that parses to the same value; errors contain
//! no terminal control sequences.
#![no_main]

use chinwag_api::{BlobHash, Bytes, Digest, Wait};
use chinwag_base::key::{is_unprintable, printable};
use chinwag_base::{Address, HostName, Key, Name, NodeId, OverlayName};
use chinwag_fuzz::{parse_and_check, text};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let _ = Bytes::from(bytes.to_vec()).to_string();
    let Some(text) = text(bytes) else { return };
    assert!(!printable(text).contains(is_unprintable));
    if let Some(name) = parse_and_check::<Name>(text) {
        assert_eq!(name.as_str(), text);
    }
    if let Some(name) = parse_and_check::<OverlayName>(text) {
        assert_eq!(name.as_str(), text);
    }
    if let Some(key) = parse_and_check::<Key>(text) {
        assert!(key.as_str() == text && text.starts_with(key.namespace()));
    }
    if let Some(id) = parse_and_check::<NodeId>(text) {
        assert_eq!(id.to_string(), text, "one node, one text");
        let _ = id.short();
    }
    if let Some(hash) = parse_and_check::<BlobHash>(text) {
        assert!(hash.to_string().eq_ignore_ascii_case(text));
    }
    if let Some(hex) = parse_and_check::<Digest>(text) {
        assert!(hex.to_string().eq_ignore_ascii_case(text));
    }
    parse_and_check::<Address>(text);
    parse_and_check::<HostName>(text);
    parse_and_check::<Wait>(text);
    let quoted = Bytes::from(text).to_string();
    assert!(!quoted.contains(is_unprintable));
    let escaped = chinwag_api::paths::escape(text);
    assert!(escaped.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._~%".contains(&b)));
});
