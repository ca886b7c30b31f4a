//! The changes of an update, for its user.

use super::copies::split_edits;
use super::index::Index;
use super::plan::Plan;
use crate::target::Target;
use crate::{below, is_own_name};
use chinwag_api::FileUpdate;
use std::io;
use std::path::{Path, PathBuf};

/// The changes that `plan` would make. `removed` are the leaves of the paths to delete.
pub(super) fn planned(target: &Target, plan: &Plan, removed: &[PathBuf], index: &Index) -> FileUpdate {
    let written = index.hashes();
    let (_, edited) =
        split_edits(target, plan.replaced.iter().chain(removed), |copy| written.contains(&copy.hash()));
    FileUpdate {
        added: labels(target, &plan.added),
        replaced: labels(target, &plan.replaced),
        removed: labels(target, removed),
        mode_changed: labels(target, plan.modes.keys()),
        edited: labels(target, &edited),
        ..FileUpdate::default()
    }
}

/// The changes that `plan` has made, without the edits. They are read from the directory `moved_to`, because
/// the user may have created or removed files since the comparison.
pub(super) fn done(
    target: &Target,
    plan: &Plan,
    deleted: &[PathBuf],
    moved_to: Option<&Path>,
) -> io::Result<FileUpdate> {
    let moved = match moved_to {
        Some(dir) if dir.exists() => Some(Target::open(&dir.join(target.name()))?),
        _ => None,
    };
    let moved_leaves = |path: &Path| match &moved {
        Some(moved) if matches!(moved.metadata(path), Ok(Some(_))) => moved.leaves(path),
        _ => Vec::new(),
    };
    let mut added = Vec::new();
    for tree in plan.changed.values() {
        for (number, entry) in tree.iter().enumerate() {
            // A directory's content follows it directly, so the next entry shows whether it has any.
            let is_leaf = tree.get(number + 1).is_none_or(|next| !next.path.starts_with(&entry.path));
            if is_leaf && moved_leaves(&entry.path).is_empty() {
                added.push(&entry.path);
            }
        }
    }
    // A file that has vanished before its replacement is new, and had no mode to change.
    let has_vanished = |path: &Path| plan.changed.contains_key(path) && moved_leaves(path).is_empty();
    Ok(FileUpdate {
        added: labels(target, added),
        replaced: labels(target, plan.changed.keys().flat_map(|path| moved_leaves(path))),
        removed: labels(target, deleted.iter().flat_map(|path| moved_leaves(path))),
        mode_changed: labels(target, plan.modes.keys().filter(|path| !has_vanished(path))),
        ..FileUpdate::default()
    })
}

/// The user's files, links and empty directories at and below `paths`.
pub(super) fn leaves(target: &Target, paths: &[PathBuf]) -> Vec<PathBuf> {
    let leaves = paths.iter().flat_map(|path| target.leaves(path));
    leaves.filter(|leaf| !leaf.ancestors().any(is_own_name)).collect()
}

/// The paths after the name of the target.
pub(super) fn labels(target: &Target, paths: impl IntoIterator<Item = impl AsRef<Path>>) -> Vec<String> {
    paths.into_iter().map(|path| below(target.name(), path.as_ref()).display().to_string()).collect()
}
