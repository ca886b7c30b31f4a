//! Saves the keys that `del` is about to delete, and builds the command that restores them.
//!
//! The keys are saved in an export of their own. A snapshot would not do, because it may be pruned after two days.
//! Each key is deleted only if it still has the saved version, so the undo lacks no write that the delete has removed.

use crate::render::output::Output;
use chinwag_api::{Cell, CellKind, CellQuery, Client, Condition, Content, Failure, Kind, export};
use chinwag_base::ReservedPrefix;
use chinwag_os::fs::{replace, sync_dir};
use chinwag_os::hints::quote;
use jiff::Timestamp;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// The number of files that are kept, so that a script that deletes keys all day doesn't fill the data directory.
const FILES_MAX: usize = 100;
/// The daemon deletes each `replaced-*.jsonl` after thirty days.
pub(crate) const FILE_PREFIX: &str = "replaced-by-del-";
/// The end of the name of a file from `del --kind`. The key's other types stay, so its undo must not skip an existing key.
const ONE_TYPE_SUFFIX: &str = "-type.jsonl";
/// The number of deletes that are listed.
const LISTED_MAX: usize = 10;
/// The number of keys that are named for each listed delete.
const NAMED_MAX: usize = 3;
/// How much of each file is read for the list.
const READ_BYTES_MAX: u64 = 1 << 20;

/// The saved keys of one `del`.
#[derive(Debug)]
pub(super) struct Undo {
    /// The only field that is deleted, unless it is empty.
    field: Vec<String>,
    /// The only type that is deleted.
    kind: Option<CellKind>,
    /// The keys, or their `field`, before the delete.
    cells: BTreeMap<String, Cell>,
    file: Option<PathBuf>,
    /// The daemon's suggestions for named keys that don't exist.
    similar_keys: Vec<String>,
}

impl Undo {
    /// An undo that has saved nothing yet.
    pub(super) fn new(field: &[String], kind: Option<CellKind>) -> Self {
        Undo { field: field.to_vec(), kind, cells: BTreeMap::new(), file: None, similar_keys: Vec::new() }
    }

    /// Saves `keys` durably. A key that was saved before is read again.
    ///
    /// # Errors
    /// `storage` if the file can't be written. It keeps its earlier content then.
    pub(super) async fn save(&mut self, client: &Client, keys: &[&str]) -> Result<(), Failure> {
        // An import can't write reserved keys.
        for &key in keys.iter().filter(|key| ReservedPrefix::of(key).is_none()) {
            // A field is saved without its map, so that the undo leaves the other fields alone.
            match client.field(key, &self.field, &CellQuery::default()).await {
                Ok(cell) => drop(self.cells.insert(key.to_owned(), cell)),
                Err(failure) if failure.kind == Kind::NoSuchKey => {
                    self.cells.remove(key);
                    self.similar_keys.extend(failure.tries);
                }
                Err(failure) => return Err(failure),
            }
        }
        let file = match &self.file {
            Some(file) => file.clone(),
            None if self.cells.is_empty() => return Ok(()),
            None => {
                let now = Timestamp::now().strftime("%Y-%m-%d-%H%M%S-%6f").to_string();
                let suffix = if self.kind.is_some() { ONE_TYPE_SUFFIX } else { ".jsonl" };
                client.status().await?.data.join(format!("{FILE_PREFIX}{now}{suffix}"))
            }
        };
        let part = self.one_type();
        let written = match &part {
            Some(part) => write_export(&file, [part]),
            None => write_export(&file, self.cells.values()),
        };
        written.map_err(|error| {
            Failure::new(Kind::Storage, "cannot save the values for an undo")
                .because(format!("{}: {error}", file.display()))
                .hint("add --no-undo to delete without saving")
        })?;
        self.file = Some(file);
        Ok(())
    }

    /// The content of the deleted type, if the key has other types too.
    pub(super) fn one_type(&self) -> Option<Cell> {
        one_type_of_conflict(self.cells.values().next()?, self.kind?)
    }

    /// The condition that `key` is as it was saved.
    pub(super) fn condition(&self, key: &str) -> Option<Condition> {
        let unsaved = ReservedPrefix::of(key).is_none().then_some(Condition::Absent);
        self.cells.get(key).map_or(unsaved, |cell| cell.version.map(Condition::Version))
    }

    /// Returns the command that undoes the delete. If nothing has changed, removes the file instead.
    pub(super) fn finish(&self, out: &Output, is_changed: bool) -> Option<String> {
        let file = self.file.as_ref()?;
        if !is_changed {
            // If this fails, the daemon deletes the file later.
            let _ = fs::remove_file(file);
            return None;
        }
        remove_old_files(file);
        Some(format_command(out, file))
    }

    /// The saved content of a key or of its field; `None` if it was not saved.
    pub(super) fn content(&self, key: &str) -> Option<&Content> {
        self.cells.get(key).map(|cell| &cell.content)
    }

    /// Commands that read a key which resembles a named key that doesn't exist.
    pub(super) fn similar_keys(&self) -> &[String] {
        &self.similar_keys
    }
}

/// An earlier `del` whose keys are still saved.
#[derive(Debug, Serialize)]
pub(crate) struct SavedDelete {
    /// When the keys were saved, if that is known.
    pub(crate) at_unix_ms: Option<u64>,
    /// The first few keys, not escaped.
    pub(crate) first_keys: Vec<String>,
    /// The number of keys that were read from the file.
    pub(crate) keys: u64,
    /// Whether the whole file was read. If not, it may have more keys.
    pub(crate) complete: bool,
    /// The command that restores the keys.
    pub(crate) undo: String,
}

/// Returns the latest deletes that are saved in the data directory `data`, newest first, and the number of older ones.
pub(crate) fn recent_deletes(data: &Path, out: &Output) -> (Vec<SavedDelete>, usize) {
    let files = list_files(data);
    let describe = |file: &PathBuf| {
        let (keys, complete) = read_keys(file, READ_BYTES_MAX);
        let saved = fs::metadata(file).and_then(|metadata| metadata.modified()).ok();
        let since_epoch = saved.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        SavedDelete {
            at_unix_ms: since_epoch.map(|time| time.as_millis() as u64),
            first_keys: keys.iter().take(NAMED_MAX).cloned().collect(),
            keys: keys.len() as u64,
            complete,
            undo: format_command(out, file),
        }
    };
    (files.iter().rev().take(LISTED_MAX).map(describe).collect(), files.len().saturating_sub(LISTED_MAX))
}

/// Returns the keys in the first `bytes_max` bytes of an export, and whether that was the whole file.
fn read_keys(path: &Path, bytes_max: u64) -> (Vec<String>, bool) {
    let mut start = Vec::new();
    let read = fs::File::open(path).and_then(|file| file.take(bytes_max).read_to_end(&mut start));
    // Only the key is parsed, because the limit may cut off a large value.
    let key_of = |line: &str| -> Option<String> {
        let (_, rest) = line.split_once("\"key\":")?;
        serde_json::Deserializer::from_str(rest).into_iter::<String>().next()?.ok()
    };
    let keys: Vec<String> = String::from_utf8_lossy(&start).lines().filter_map(key_of).collect();
    (keys, read.is_ok_and(|bytes| (bytes as u64) < bytes_max))
}

/// Returns `cell` with only its content of the type `kind`; `None` unless that is one of several types.
fn one_type_of_conflict(cell: &Cell, kind: CellKind) -> Option<Cell> {
    let Content::Conflict { contents } = &cell.content else { return None };
    let content = contents.iter().find(|content| content.kind() == kind)?.clone();
    Some(Cell { content, ..cell.clone() })
}

/// The command that restores the keys in `file`.
fn format_command(out: &Output, file: &Path) -> String {
    let existing = if file.to_string_lossy().ends_with(ONE_TYPE_SUFFIX) { "add-type" } else { "skip" };
    format!("{} {} --existing {existing}", out.localize_hint("chinwag data import"), quote(file))
}

/// Lists the files that `del` has saved in `dir`, oldest first.
fn list_files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let is_ours = |entry: &fs::DirEntry| entry.file_name().to_string_lossy().starts_with(FILE_PREFIX);
    let mut files: Vec<PathBuf> = entries.filter(is_ours).map(|entry| entry.path()).collect();
    files.sort();
    files
}

fn write_export<'a>(path: &Path, cells: impl IntoIterator<Item = &'a Cell>) -> io::Result<()> {
    // `replace` leaves its temporary file behind on a full disk.
    replace(path, export::encode(cells).as_bytes())
        .inspect_err(|_| drop(fs::remove_file(path.with_extension("jsonl.new"))))?;
    path.parent().map_or(Ok(()), sync_dir)
}

/// Keeps `newest` and the files before it, [`FILES_MAX`] in all. A file that can't be removed is left to the daemon.
fn remove_old_files(newest: &Path) {
    let mut files = newest.parent().map(list_files).unwrap_or_default();
    files.retain(|path| path != newest);
    for old in files.iter().rev().skip(FILES_MAX - 1) {
        let _ = fs::remove_file(old);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_deleted_type_of_a_conflict_is_saved() {
        let flag = Content::Flag { on: true };
        let contents = vec![Content::Set { elements: vec!["a".into()] }, flag.clone()];
        let conflict = Cell::new("k", Content::Conflict { contents });
        let saved = one_type_of_conflict(&conflict, CellKind::Flag).unwrap();
        assert_eq!(saved.content, flag);
        assert!(one_type_of_conflict(&saved, CellKind::Flag).is_none());
    }

    #[test]
    fn keys_are_read_up_to_the_limit_even_from_a_cut_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("saved.jsonl");
        let large = Content::Set { elements: vec!["x".into(); 1_000] };
        write_export(&path, &[Cell::new("a", large), Cell::new("b", Content::Flag { on: true })]).unwrap();
        assert_eq!(read_keys(&path, 200), (vec!["a".to_owned()], false));
        assert_eq!(read_keys(&path, READ_BYTES_MAX), (vec!["a".to_owned(), "b".to_owned()], true));
    }

    #[test]
    fn the_oldest_files_are_removed_but_never_the_new_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = |n: usize| dir.path().join(format!("{FILE_PREFIX}{n:03}.jsonl"));
        let other = dir.path().join("replaced-2026-12-18.jsonl");
        (0..=FILES_MAX).map(path).chain([other.clone()]).for_each(|path| fs::write(path, "").unwrap());
        // The clock was set back, so the new file sorts first.
        remove_old_files(&path(0));
        assert_eq!([0, 1, 2].map(|n| path(n).exists()), [true, false, true]);
        assert!(other.exists());
    }
}
