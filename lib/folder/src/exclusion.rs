//! The entries that are no part of a folder: those of `--exclude`, and chinwag's own.

use super::Entry;
use chinwag_api::Pattern;
use chinwag_api::file::normalize_name;
use std::collections::BTreeSet;
use std::path::Path;

/// Whether chinwag gives the last name of `path` to what it keeps beside a user's files: an unfinished file,
/// or a watch's copy. Case is ignored, as by some file systems.
///
/// `.NAME.replaced` counts too. Earlier builds moved a user's edits there, which a put must not share.
pub fn is_own_name(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    let Some((stem, extension)) = name.strip_prefix('.').and_then(|name| name.rsplit_once('.')) else {
        return false;
    };
    let is_hex = |text: &str, len| text.len() == len && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    matches!(extension, "replaced" | "previous~")
        || extension.strip_suffix('~').is_some_and(|label| is_hex(label, 8))
        || stem.strip_prefix("chinwag-").is_some_and(|label| is_hex(label, 16))
}

/// A pattern matches a name at any depth, or the path in the folder if it has a slash before its end.
/// A final slash restricts it to directories.
pub(super) fn is_excluded(patterns: &[Pattern], inner: &Path, mut is_dir: impl FnMut() -> bool) -> bool {
    inner.file_name().is_some()
        && patterns.iter().any(|pattern| {
            let is_path = pattern.as_str().trim_end_matches('/').contains('/');
            let names = inner.iter().skip(if is_path { 0 } else { inner.iter().count() - 1 });
            let names: Vec<_> = names.map(|name| normalize_name(&name.to_string_lossy())).collect();
            let start = if pattern.as_str().starts_with('/') { "/" } else { "" };
            let is_for_dir = pattern.as_str().ends_with('/') && is_dir();
            pattern.matches(&format!("{start}{}{}", names.join("/"), if is_for_dir { "/" } else { "" }))
        })
}

/// The entries of an archive that a get writes.
pub(super) fn wanted<'a>(entries: &'a [Entry], patterns: &[Pattern]) -> Vec<&'a Entry> {
    let mut skipped = BTreeSet::new();
    let is_wanted = |entry: &&'a Entry| {
        let path = entry.path.as_path();
        let is_skipped = path.parent().is_some_and(|dir| skipped.contains(dir))
            || is_own_name(path)
            || is_excluded(patterns, path, || entry.is_dir());
        skipped.extend(is_skipped.then_some(path));
        !is_skipped
    };
    entries.iter().filter(is_wanted).collect()
}
