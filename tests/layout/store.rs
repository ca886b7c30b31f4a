//! The crate `store` keeps a small interface, and leaves exit codes and hints to the daemon.

use crate::scan::Source;
use crate::{repo_relative_path, repo_root, tree};

const PUBLIC_ITEMS_MAX: usize = 90;

/// What `store` may use of `api`: the format of exports, the values that it reports, and sizes as text.
const ALLOWED_FROM_API: [&str; 10] = [
    "export",
    "convert",
    "Cell",
    "Unsent",
    "UnsentOrigin",
    "CheckedStore",
    "CheckedRecords",
    "PastWrite",
    "AppliedOp",
    "human",
];

/// Counts public types, traits, constants, functions and methods.
fn public_items(text: &str) -> usize {
    const KEYWORDS: [&str; 8] = ["async", "const", "enum", "fn", "static", "struct", "trait", "type"];
    let is_item = |line: &&str| {
        let mut words = line.split_whitespace();
        words.next() == Some("pub") && words.next().is_some_and(|word| KEYWORDS.contains(&word))
    };
    text.lines().filter(is_item).count()
}

/// The lines outside tests that use more of `api`, or the hints of `os`.
fn forbidden_uses(text: &str) -> Vec<usize> {
    let source = Source::read(text).expect("a source is valid Rust");
    let mut lines = Vec::new();
    for usage in source.usages.iter().filter(|usage| !usage.is_test) {
        let item = usage.path.get(1).map_or("", String::as_str);
        let is_forbidden = match usage.path[0].as_str() {
            "chinwag_api" => !ALLOWED_FROM_API.contains(&item),
            "chinwag_os" => item == "hints",
            _ => false,
        };
        if is_forbidden {
            lines.push(usage.line);
        }
    }
    lines
}

#[test]
fn the_store_has_few_public_items() {
    assert_eq!(public_items("pub struct A {\n pub a: u8 }\n pub async fn b() {}\n pub(crate) fn c() {}"), 2);
    let sources = tree::sources(&repo_root().join("lib/store/src"));
    let count: usize = sources.iter().map(|(_, text)| public_items(text)).sum();
    assert!(count <= PUBLIC_ITEMS_MAX, "the store has {count} public items");
}

#[test]
fn the_store_uses_neither_failures_nor_hints() {
    for text in [
        "use chinwag_api::{Cell, Failure};",
        "fn f() { chinwag_api::Kind::Storage; }",
        "use chinwag_os::hints::quote;",
    ] {
        assert!(!forbidden_uses(text).is_empty(), "{text}");
    }
    for (path, text) in tree::sources(&repo_root().join("lib/store/src")) {
        let lines = forbidden_uses(&text);
        assert!(lines.is_empty(), "{}, lines {lines:?}", repo_relative_path(&path));
    }
}
