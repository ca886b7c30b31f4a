//! Undo files: exports of the values that a client's request deletes or overwrites.
//!
//! The files `replaced-by-COMMAND-TIME.jsonl` age like the other `replaced-*.jsonl` files, but have limits of
//! their own, so that they never keep a state transfer from saving its values.
//! A new file displaces one whose values `chinwag history` also has, so that routine deletes leave the only
//! copy of a set or a counter alone. If there is no such file, it displaces the oldest.

mod history;

use crate::engine::State;
use chinwag_api::export::{ExportFile, UNDO_PREFIX};
use chinwag_api::{Cell, Failure, Kind, human};
use chinwag_base::limits::{UNDO_BYTES_MAX, UNDO_FILES_MAX, UNDO_FILES_RECENT};
use chinwag_os::fs::{open_private, try_lock};
use chinwag_os::task::spawn_blocking;
use chinwag_store::FileGroup;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The start of the name of a delete's undo file.
pub const DELETE_PREFIX: &str = "replaced-by-del-";
/// The same for a delete in the DHT.
pub const RECORD_PREFIX: &str = "replaced-by-dht-del-";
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
    /// A new file, for a DHT record.
    Record,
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
        (name.starts_with(prefix) && FileGroup::Undo.has_name(&name) && meta.is_file()).then_some(file)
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

/// Like [`append`], on another thread, and then [removes old files](remove_old).
pub(crate) async fn save(state: &State, target: UndoTarget, cells: Vec<Cell>) -> Result<ExportFile, Failure> {
    let dir = state.data_dir().path().to_owned();
    let saved = spawn_blocking(move || append(&dir, target, &cells)).await;
    let file = saved.map_err(|error| Failure::new(Kind::Internal, error.to_string()))??;
    remove_old(state, file.path()).await;
    Ok(file)
}

/// Durably appends `cells` to an undo file in the data directory `dir`. It blocks. The result locks the file
/// against other requests, and against its removal.
///
/// # Errors
/// `storage` if the disk or [`UNDO_BYTES_MAX`] has no room; `bad_request` if an earlier file is not an undo
/// file of this daemon. The file is unchanged then.
pub(crate) fn append(dir: &Path, target: UndoTarget, cells: &[Cell]) -> Result<ExportFile, Failure> {
    append_within(dir, target, cells, UNDO_BYTES_MAX)
}

/// Removes the undo files for which `newest` has left no room.
pub(crate) async fn remove_old(state: &State, newest: &Path) {
    let Ok(engine) = state.engine().await else { return };
    let dir = state.data_dir().path().to_owned();
    let newest = newest.to_owned();
    let past = engine.past().clone();
    // After a failure, the next save tries again.
    let _ = spawn_blocking(move || {
        limit_count(&dir, &newest, |file| history::has_all_values(&past, file));
        limit_bytes(&dir, &newest, UNDO_BYTES_MAX);
    })
    .await;
}

fn append_within(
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
        UndoTarget::Record => new(RECORD_PREFIX, SUFFIX),
        UndoTarget::Earlier(path) if list(dir, UNDO_PREFIX).iter().any(|file| file.path == path) => path,
        UndoTarget::Earlier(_) => {
            return Err(Failure::new(Kind::BadRequest, "there is no undo file to continue at this path"));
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
    Ok(file)
}

/// Removes files of the kind of `newest` until [`UNDO_FILES_MAX`] are left. Deletes and restores are counted
/// apart, so that a script that deletes keys all day doesn't displace the file of a restore.
fn limit_count(dir: &Path, newest: &Path, is_in_history: impl Fn(&UndoFile) -> bool) {
    let name = newest.file_name().unwrap_or_default().to_string_lossy();
    let prefix = [DELETE_PREFIX, RECORD_PREFIX].into_iter().find(|prefix| name.starts_with(prefix));
    let prefix = prefix.unwrap_or(RESTORE_PREFIX);
    let mut others = list(dir, prefix);
    others.retain(|file| file.path != newest);
    let mut excess = (others.len() + 1).saturating_sub(UNDO_FILES_MAX);

    let oldest_first: Vec<&UndoFile> = others.iter().skip(UNDO_FILES_RECENT - 1).rev().collect();
    // The history returns one value at a time, so the undo of many keys is worth more than that of one.
    let mut smallest_first = oldest_first.clone();
    smallest_first.sort_by_key(|file| file.bytes.checked_ilog2());

    // The filter reads a file only when the next candidate is needed.
    let mut candidates = smallest_first.into_iter().filter(|file| is_in_history(file)).chain(oldest_first);
    while excess > 0
        && let Some(file) = candidates.next()
    {
        excess -= usize::from(remove_unless_in_use(file));
    }
}

/// Keeps `newest`, and the files before it that fit into `bytes_max`.
fn limit_bytes(dir: &Path, newest: &Path, bytes_max: u64) {
    let mut bytes = newest.metadata().map_or(0, |meta| meta.len());
    for old in list(dir, UNDO_PREFIX).iter().filter(|old| old.path != newest) {
        if bytes + old.bytes <= bytes_max {
            bytes += old.bytes;
        } else {
            remove_unless_in_use(old);
        }
    }
}

/// Returns whether the file was removed. If it wasn't, the next save tries again.
fn remove_unless_in_use(file: &UndoFile) -> bool {
    if !File::open(&file.path).is_ok_and(|file| try_lock(&file).is_ok()) {
        return false;
    }
    let removed = fs::remove_file(&file.path);
    if let Err(error) = &removed {
        tracing::debug!(target: "chinwag::daemon", %error, "cannot delete an old undo file");
    }
    removed.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::Content;

    const DELETE: UndoTarget = UndoTarget::Delete { is_one_type: false };

    fn save_within(
        dir: &Path,
        target: UndoTarget,
        cells: &[Cell],
        bytes_max: u64,
        is_in_history: impl Fn(&UndoFile) -> bool,
    ) -> Result<ExportFile, Failure> {
        let file = append_within(dir, target, cells, bytes_max)?;
        limit_count(dir, file.path(), is_in_history);
        limit_bytes(dir, file.path(), bytes_max);
        Ok(file)
    }

    fn flags(count: usize) -> Vec<Cell> {
        (0..count).map(|n| Cell::new(n.to_string(), Content::Flag { on: true })).collect()
    }

    #[test]
    fn the_oldest_files_are_removed_but_never_the_new_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = |n: usize| dir.path().join(format!("{DELETE_PREFIX}2026-12-18-093000-{n:06}.jsonl"));
        let others = [
            "replaced-2026-12-18.jsonl",
            "replaced-by-restore-2026-12-18-093000-000001.jsonl",
            "replaced-by-del-mine.jsonl",
        ]
        .map(|name| dir.path().join(name));
        // The clock was set back, so the new file looks oldest.
        let tomorrow = SystemTime::now() + std::time::Duration::from_hours(24);
        others.iter().for_each(|path| fs::write(path, "").unwrap());
        (0..UNDO_FILES_MAX).for_each(|n| File::create(path(n)).unwrap().set_modified(tomorrow).unwrap());
        let new = save_within(dir.path(), DELETE, &flags(1), UNDO_BYTES_MAX, |_| false).unwrap();
        assert_eq!([&path(0), &path(1), new.path()].map(Path::exists), [false, true, true]);
        assert!(others.iter().all(|path| path.exists()));
    }

    #[test]
    fn small_files_that_the_history_has_are_removed_first_but_not_the_latest() {
        let dir = tempfile::tempdir().unwrap();
        let path = |n: usize| dir.path().join(format!("{DELETE_PREFIX}2026-12-18-093000-{n:06}.jsonl"));
        for n in 0..UNDO_FILES_MAX {
            let file = File::create(path(n)).unwrap();
            file.set_len(if n == 1 { 10_000 } else { 100 }).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        let latest = UNDO_FILES_MAX - 1;
        let in_history = [1, 2, 3, latest].map(path);
        let mut removed = Vec::new();
        for _ in 0..4 {
            save_within(dir.path(), DELETE, &flags(1), UNDO_BYTES_MAX, |file| {
                in_history.contains(&file.path)
            })
            .unwrap();
            let gone = (0..UNDO_FILES_MAX).find(|n| !removed.contains(n) && !path(*n).exists());
            removed.extend(gone);
            assert_eq!(list(dir.path(), DELETE_PREFIX).len(), UNDO_FILES_MAX);
        }
        assert_eq!(removed, [2, 3, 1, 0]);
    }

    #[test]
    fn old_files_make_room_unless_they_are_in_use_and_one_file_never_exceeds_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        let save = |target, count| save_within(dir.path(), target, &flags(count), 1_000, |_| false);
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
