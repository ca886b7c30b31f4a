//! Undo files: exports of the values that a client's request deletes or overwrites.
//!
//! `replaced-by-del-TIME.jsonl` and `replaced-by-restore-TIME.jsonl` age like the other `replaced-*.jsonl`
//! files, but have limits of their own, so that they never keep a state transfer from saving its values.
//! The oldest files make room for a new one.

use chinwag_api::export::{ExportFile, UNDO_PREFIX};
use chinwag_api::{Cell, Failure, Kind, human};
use chinwag_base::limits::{UNDO_BYTES_MAX, UNDO_FILES_MAX};
use chinwag_os::fs::{open_private, try_lock};
use chinwag_os::task::spawn_blocking;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The start of the name of a delete's undo file.
pub const DELETE_PREFIX: &str = "replaced-by-del-";
const RESTORE_PREFIX: &str = "replaced-by-restore-";
const SUFFIX: &str = ".jsonl";
const ONE_TYPE_SUFFIX: &str = "-type.jsonl";

/// The file in which values are saved.
#[derive(Debug, Clone)]
pub(crate) enum UndoTarget {
    /// A new file. `is_one_type`: a key keeps other types.
    Delete { is_one_type: bool },
    /// A new file.
    Restore,
    /// The file of an earlier request. Its path may come from a client.
    Earlier(PathBuf),
}

/// An undo file on the disk.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UndoFile {
    /// The time of the last append.
    pub modified: SystemTime,
    pub path: PathBuf,
    bytes: u64,
}

/// Lists the undo files in the data directory `dir` whose names begin with `prefix`, newest first.
pub fn list(dir: &Path, prefix: &str) -> Vec<UndoFile> {
    let describe = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let meta = entry.metadata().ok()?;
        let file = UndoFile { modified: meta.modified().ok()?, path: entry.path(), bytes: meta.len() };
        (name.starts_with(prefix) && name.ends_with(SUFFIX) && meta.is_file()).then_some(file)
    };
    let mut files: Vec<UndoFile> =
        fs::read_dir(dir).into_iter().flatten().flatten().filter_map(describe).collect();
    files.sort_by(|a, b| b.cmp(a));
    files
}

/// Whether the file is from a delete of one of a key's types.
/// The key still exists, so its undo must not skip existing keys.
pub fn is_one_type(path: &Path) -> bool {
    path.to_string_lossy().ends_with(ONE_TYPE_SUFFIX)
}

/// Durably appends `cells` to an undo file in `dir`. The result locks the file against other requests, and
/// against its removal.
///
/// # Errors
/// `storage` if the disk or [`UNDO_BYTES_MAX`] has no room; `bad_request` if an earlier file is not an undo
/// file in `dir`. The file is unchanged then.
pub(crate) async fn save(dir: &Path, target: UndoTarget, cells: Vec<Cell>) -> Result<ExportFile, Failure> {
    let dir = dir.to_owned();
    let saved = spawn_blocking(move || save_within(&dir, target, &cells, UNDO_BYTES_MAX));
    saved.await.map_err(|error| Failure::new(Kind::Internal, error.to_string()))?
}

fn save_within(
    dir: &Path,
    target: UndoTarget,
    cells: &[Cell],
    bytes_max: u64,
) -> Result<ExportFile, Failure> {
    let new = |prefix, suffix| {
        dir.join(format!("{prefix}{}{suffix}", jiff::Timestamp::now().strftime("%Y-%m-%d-%H%M%S-%6f")))
    };
    let path = match target {
        UndoTarget::Delete { is_one_type } => {
            new(DELETE_PREFIX, if is_one_type { ONE_TYPE_SUFFIX } else { SUFFIX })
        }
        UndoTarget::Restore => new(RESTORE_PREFIX, SUFFIX),
        UndoTarget::Earlier(path) if list(dir, UNDO_PREFIX).iter().any(|file| file.path == path) => path,
        UndoTarget::Earlier(path) => {
            return Err(Failure::new(Kind::BadRequest, format!("there is no undo file {}", path.display())));
        }
    };

    let failed = |error: io::Error| {
        Failure::new(Kind::Storage, "cannot save the values for an undo")
            .because(format!("{}: {error}", path.display()))
    };
    let file = open_private(&path).map_err(failed)?;
    try_lock(&file).map_err(|error| failed(error.into()))?;
    let mut file = ExportFile::from_file(&path, file).map_err(failed)?;

    let saved = file.append(cells, true, bytes_max).and_then(|fits| match fits {
        true => file.sync(),
        false => Err(io::Error::other(format!("it would exceed {}", human::size(bytes_max)))),
    });
    if let Err(error) = saved {
        file.roll_back();
        return Err(failed(error));
    }

    remove_oldest(dir, &file, bytes_max);
    Ok(file)
}

/// Keeps `newest`, and the files before it that fit the limits. Deletes and restores are counted apart, so
/// that a script that deletes keys all day doesn't displace the file of a restore.
fn remove_oldest(dir: &Path, newest: &ExportFile, bytes_max: u64) {
    let is_delete =
        |path: &Path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(DELETE_PREFIX));
    let mut bytes = newest.bytes();
    let mut count = 1;
    for old in list(dir, UNDO_PREFIX).iter().filter(|old| old.path != newest.path()) {
        let is_counted = is_delete(&old.path) == is_delete(newest.path());
        if bytes + old.bytes <= bytes_max && !(is_counted && count == UNDO_FILES_MAX) {
            bytes += old.bytes;
            count += usize::from(is_counted);
        } else if File::open(&old.path).is_ok_and(|file| try_lock(&file).is_ok()) {
            // If this fails, the next save tries again.
            if let Err(error) = fs::remove_file(&old.path) {
                tracing::debug!(target: "chinwag::daemon", %error, "cannot delete an old undo file");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::Content;

    const DELETE: UndoTarget = UndoTarget::Delete { is_one_type: false };

    fn flags(count: usize) -> Vec<Cell> {
        (0..count).map(|n| Cell::new(n.to_string(), Content::Flag { on: true })).collect()
    }

    #[test]
    fn the_oldest_files_are_removed_but_never_the_new_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = |n: usize| dir.path().join(format!("{DELETE_PREFIX}{n:03}.jsonl"));
        let others =
            ["replaced-2026-12-18.jsonl", "replaced-by-restore-1.jsonl"].map(|name| dir.path().join(name));
        // The clock was set back, so the new file looks oldest.
        let tomorrow = SystemTime::now() + std::time::Duration::from_secs(24 * 3_600);
        others.iter().for_each(|path| fs::write(path, "").unwrap());
        (0..UNDO_FILES_MAX).for_each(|n| File::create(path(n)).unwrap().set_modified(tomorrow).unwrap());
        let new = save_within(dir.path(), DELETE, &flags(1), UNDO_BYTES_MAX).unwrap();
        assert_eq!([&path(0), &path(1), new.path()].map(Path::exists), [false, true, true]);
        assert!(others.iter().all(|path| path.exists()));
    }

    #[test]
    fn old_files_make_room_unless_they_are_in_use_and_one_file_never_exceeds_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        let save = |target, count| save_within(dir.path(), target, &flags(count), 1_000);
        let in_use = save(UndoTarget::Restore, 8).unwrap();
        let second = save(DELETE, 8).unwrap().path().to_owned();
        assert!(in_use.path().exists());
        drop(in_use);
        let bytes = save(UndoTarget::Earlier(second.clone()), 1).unwrap().bytes();
        for target in [UndoTarget::Earlier(second.clone()), DELETE] {
            assert_eq!(save(target, 20).unwrap_err().kind, Kind::Storage);
        }
        let left: Vec<_> =
            list(dir.path(), UNDO_PREFIX).into_iter().map(|file| (file.path, file.bytes)).collect();
        assert_eq!(left, [(second, bytes)]);
    }
}
