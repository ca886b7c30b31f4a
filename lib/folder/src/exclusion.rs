//! The entries that are no part of a folder: those of `--exclude`, and chinwag's own.

mod pattern;

use super::{DEPTH_MAX, Entry};
use crate::tree::Tree;
use chinwag_os::fs::{OpenDir, real_path};
use pattern::Pattern;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The patterns of a command's `--exclude`. They remember whether they have matched.
#[derive(Debug, Default)]
pub struct Exclusions {
    rules: Vec<Rule>,
}

#[derive(Debug)]
struct Rule {
    typed: String,
    pattern: Pattern,
    has_matched: Cell<bool>,
}

/// A file or a folder that a command puts or gets.
#[derive(Debug, Default)]
pub struct Root {
    name: PathBuf,
    /// False for an argument such as `.`.
    is_name_typed: bool,
    /// Its local path. A symbolic link has that of its target too.
    real_paths: Vec<PathBuf>,
}

/// The [`Exclusions`] for one [`Root`].
#[derive(Debug)]
pub struct Filter<'a> {
    exclusions: &'a Exclusions,
    root: Root,
}

impl Exclusions {
    pub fn new(patterns: &[String]) -> Self {
        let rule = |typed: &String| Rule {
            typed: typed.clone(),
            pattern: Pattern::new(typed),
            has_matched: Cell::new(false),
        };
        Exclusions { rules: patterns.iter().map(rule).collect() }
    }

    pub fn filter(&self, root: Root) -> Filter<'_> {
        Filter { exclusions: self, root }
    }

    /// The patterns that have matched nothing so far.
    pub fn unmatched(&self) -> Vec<&str> {
        self.rules.iter().filter(|rule| !rule.has_matched.get()).map(|rule| rule.typed.as_str()).collect()
    }
}

impl Root {
    /// The argument `path` of a put.
    pub fn read_from(path: &Path) -> Self {
        let real_paths = real_paths(path);
        let name = path.file_name().or(real_paths.last().and_then(|real| real.file_name()));
        Root { name: name.unwrap_or_default().into(), is_name_typed: path.file_name().is_some(), real_paths }
    }

    /// The shared file `name`, which a get writes to `path`.
    pub fn written_to(path: &Path, name: &str) -> Self {
        Root { name: name.into(), is_name_typed: true, real_paths: real_paths(path) }
    }
}

fn real_paths(path: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    if let (Some(parent), Some(name)) = (path.parent(), path.file_name()) {
        paths.extend(real_path(Path::new(".").join(parent)).map(|dir| dir.join(name)));
    }
    paths.extend(real_path(path));
    paths.dedup();
    paths
}

impl Filter<'_> {
    /// Whether the argument itself is excluded.
    pub fn excludes_root(&self, is_dir: bool) -> bool {
        self.excludes(Path::new(""), || is_dir)
    }

    pub(super) fn excludes(&self, inner: &Path, mut is_dir: impl FnMut() -> bool) -> bool {
        let mut is_excluded = false;
        // Each pattern is tried, because one that overlaps with another has matched too.
        for rule in &self.exclusions.rules {
            if rule.pattern.matches(&self.root, inner, &mut is_dir) {
                rule.has_matched.set(true);
                is_excluded = true;
            }
        }
        is_excluded
    }

    /// Tries the patterns on the entries of a folder, so that [`Exclusions::unmatched`] is known before a put
    /// sends its first byte. Errors are left to that put.
    pub fn survey(&self, folder: OpenDir) {
        let mut tree = Tree::new(folder);
        let mut dirs = vec![PathBuf::new()];
        while let Some(dir) = dirs.pop() {
            if self.exclusions.unmatched().is_empty() {
                return;
            }
            for name in tree.open_dir(&dir).and_then(|dir| dir.names()).unwrap_or_default() {
                let inner = dir.join(name);
                let is_dir = tree.is_dir(&inner);
                if !self.excludes(&inner, || is_dir) && is_dir && inner.components().count() < DEPTH_MAX {
                    dirs.push(inner);
                }
            }
        }
    }
}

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

/// The entries of an archive that a get writes. The folder itself is always among them.
pub(super) fn wanted<'a>(entries: &'a [Entry], filter: &Filter<'_>) -> Vec<&'a Entry> {
    let mut skipped = BTreeSet::new();
    let is_wanted = |entry: &&'a Entry| {
        let path = entry.path.as_path();
        let Some(dir) = path.parent() else { return true };
        let is_skipped =
            skipped.contains(dir) || is_own_name(path) || filter.excludes(path, || entry.is_dir());
        skipped.extend(is_skipped.then_some(path));
        !is_skipped
    };
    entries.iter().filter(is_wanted).collect()
}
