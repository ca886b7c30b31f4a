//! The types that the library exports are `#[non_exhaustive]`, so a release can add a variant or a field.

use crate::{repo_root, tree};

/// The formats of grants and member records never change, so these gain no variant and no field.
const CLOSED: [&str; 3] = ["Address", "Role", "Transport"];

/// The folders in which exported types are defined, each with the start of the paths that lead there.
const FOLDERS: [(&str, &str); 4] = [
    ("lib/api/src", "chinwag_api::"),
    ("base/src", "chinwag_"),
    ("daemon/src/events", "crate::events::"),
    ("daemon/src/library", ""),
];

/// The names in those `pub use` items of `source` whose path starts with `prefix`.
fn exported_names<'a>(source: &'a str, prefix: &str) -> Vec<&'a str> {
    let items = source.split("\npub use ").skip(1).filter_map(|rest| rest.split(';').next());
    let items = items.filter(|item| item.starts_with(prefix));
    items.flat_map(|item| item.split(|c: char| !c.is_alphanumeric())).collect()
}

/// The public enums of `source`, and its structs with a public field, that are not `#[non_exhaustive]`.
fn exhaustive_types(source: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut is_marked = false;
    let mut open_struct = None;
    for line in source.lines() {
        let unmarked =
            |keyword: &str| line.strip_prefix(keyword)?.split([' ', '<', '(']).next().filter(|_| !is_marked);
        names.extend(unmarked("pub enum "));
        names.extend(unmarked("pub struct ").filter(|_| line.contains("(pub ")));

        if !line.starts_with(' ') && !line.is_empty() {
            open_struct = unmarked("pub struct ");
        } else if line.starts_with("    pub ") {
            names.extend(open_struct.take());
        }
        is_marked = line == "#[non_exhaustive]" || is_marked && line.starts_with("#[");
    }
    names
}

#[test]
fn exported_types_are_non_exhaustive() {
    let library =
        std::fs::read_to_string(repo_root().join("daemon/src/library.rs")).expect("a source is text");

    let mut exhaustive = Vec::new();
    for (folder, prefix) in FOLDERS {
        let exported = exported_names(&library, prefix);
        for (_, source) in tree::sources(&repo_root().join(folder)) {
            let names = exhaustive_types(&source).into_iter().filter(|name| exported.contains(name));
            exhaustive.extend(names.map(str::to_owned));
        }
    }
    exhaustive.sort_unstable();
    assert_eq!(exhaustive, CLOSED);
}
