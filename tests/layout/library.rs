//! The enums that the library exports are `#[non_exhaustive]`, so that a release can add a variant.

use crate::{repo_root, tree};

/// The formats of grants and member records never change, so these gain no variant.
const CLOSED: [&str; 2] = ["Role", "Transport"];

/// The names in the `pub use` items of `source`.
fn exported_names(source: &str) -> Vec<&str> {
    let items = source.split("\npub use ").skip(1).filter_map(|rest| rest.split(';').next());
    items.flat_map(|item| item.split(|c: char| !c.is_alphanumeric())).collect()
}

/// The public enums of `source` that are not `#[non_exhaustive]`.
fn exhaustive_enums(source: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut is_marked = false;
    for line in source.lines() {
        if let Some(rest) = line.strip_prefix("pub enum ").filter(|_| !is_marked) {
            names.extend(rest.split([' ', '<']).next());
        }
        is_marked = line == "#[non_exhaustive]" || is_marked && line.starts_with("#[");
    }
    names
}

#[test]
fn exported_enums_are_non_exhaustive() {
    let library =
        std::fs::read_to_string(repo_root().join("daemon/src/library.rs")).expect("a source is text");
    let exported = exported_names(&library);
    let folders = ["lib/api/src", "base/src", "daemon/src/events", "daemon/src/library"];
    let sources: Vec<_> =
        folders.iter().flat_map(|folder| tree::sources(&repo_root().join(folder))).collect();
    let mut exhaustive: Vec<&str> = sources.iter().flat_map(|(_, source)| exhaustive_enums(source)).collect();
    exhaustive.retain(|name| exported.contains(name));
    exhaustive.sort_unstable();
    assert_eq!(exhaustive, CLOSED);
}
