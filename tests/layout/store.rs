//! The crate `store` leaves exit codes and hints to the daemon.

use crate::scan::Source;
use crate::{repo_relative_path, repo_root, tree};

/// What `store` may use of `api`: the format of exports, the values that it reports, and sizes as text.
const ALLOWED_FROM_API: [&str; 11] = [
    "export",
    "convert",
    "Cell",
    "Unsent",
    "UnsentOrigin",
    "CheckedStore",
    "CheckedRecords",
    "PastWrite",
    "AppliedOp",
    "Count",
    "human",
];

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
