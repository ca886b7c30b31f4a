//! Saves the keys that `del` is about to delete, and builds the command that restores them.
//!
//! The keys are saved in an export of their own. A snapshot would not do, because it may be pruned after two days.

use super::selection::Selection;
use crate::render::output::Output;
use chinwag_api::{Cell, CellKind, CellQuery, Client, Content, Failure, Kind, export};
use chinwag_os::fs::private_options;
use chinwag_os::hints::quote;
use jiff::Timestamp;
use serde::Serialize;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// The number of files that are kept, so that a script that deletes keys all day doesn't fill the data directory.
const FILES_MAX: usize = 100;
/// The daemon deletes each `replaced-*.jsonl` after thirty days.
pub(crate) const FILE_PREFIX: &str = "replaced-by-del-";
/// The number of deletes that are listed.
const LISTED_MAX: usize = 10;
/// The number of keys that are named for each listed delete.
const NAMED_MAX: usize = 3;
/// How much of each file is read for the list.
const READ_BYTES_MAX: u64 = 1 << 20;

/// The saved keys of one `del`. The default has saved nothing.
#[derive(Debug, Default)]
pub(super) struct Undo {
    /// The arguments of the `chinwag data import` that restores the keys.
    arguments: Vec<String>,
    file: Option<PathBuf>,
    /// The keys before the delete.
    cells: Vec<Cell>,
    /// The daemon's suggestions for named keys that don't exist.
    similar_keys: Vec<String>,
}

impl Undo {
    /// Saves the selected keys durably. Only `field` will be deleted if it is not empty, and only the type `kind` if it is given.
    ///
    /// # Errors
    /// `storage` if the file can't be written.
    pub(super) async fn prepare(
        client: &Client,
        selection: &Selection,
        field: &[String],
        kind: Option<CellKind>,
    ) -> Result<Self, Failure> {
        let mut undo = Undo::default();
        for (key, _) in selection.keys() {
            match client.cell(key, &CellQuery::default()).await {
                Ok(cell) => undo.cells.push(cell),
                Err(failure) if failure.kind == Kind::NoSuchKey => undo.similar_keys.extend(failure.tries),
                Err(failure) => return Err(failure),
            }
        }
        if !undo.cells.is_empty() {
            let data = client.status().await?.data;
            let file =
                data.join(format!("{FILE_PREFIX}{}.jsonl", Timestamp::now().strftime("%Y-%m-%d-%H%M%S-%6f")));
            // A field is saved without its map, so that the undo leaves the other fields alone.
            let only_field = if field.is_empty() {
                None
            } else {
                client.field(&undo.cells[0].key, field, &CellQuery::default()).await.ok()
            };
            let target = only_field.as_ref().unwrap_or(&undo.cells[0]);
            let only_type = kind.and_then(|kind| one_type_of_conflict(target, kind));
            // If a part of the key stays, `skip` would report success and restore nothing, and `overwrite` would destroy that
            // part. `fail` leaves the choice to the user.
            let is_rest_left = only_type.is_some() || (!field.is_empty() && only_field.is_none());
            let part = only_type.or(only_field);
            let saved = if part.is_some() { part.as_slice() } else { undo.cells.as_slice() };
            save(&file, saved).map_err(|error| {
                Failure::new(Kind::Storage, "cannot save the values for an undo")
                    .because(format!("{}: {error}", file.display()))
            })?;
            undo.arguments = import_arguments(&file, if is_rest_left { "fail" } else { "skip" });
            undo.file = Some(file);
        }
        Ok(undo)
    }

    /// Returns the command that undoes the delete. If nothing has changed, removes the file instead.
    pub(super) fn finish(&self, out: &Output, is_changed: bool) -> Option<String> {
        match &self.file {
            Some(file) if is_changed => remove_old_files(file),
            // If this fails, the daemon deletes the file later.
            Some(file) => drop(fs::remove_file(file)),
            None => {}
        }
        (is_changed && self.file.is_some()).then(|| format_command(out, &self.arguments))
    }

    /// The saved content of a key or of one of its fields; `None` if it was not saved.
    pub(super) fn content(&self, key: &str, field: &[String]) -> Option<&Content> {
        let cell = self.cells.iter().find(|cell| cell.key == key)?;
        field.iter().try_fold(&cell.content, |content, name| match content {
            Content::Map { fields } => fields.get(name),
            _ => None,
        })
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
            undo: format_command(out, &import_arguments(file, "skip")),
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

fn import_arguments(file: &Path, existing: &str) -> Vec<String> {
    vec![file.display().to_string(), "--existing".to_owned(), existing.to_owned()]
}

fn format_command(out: &Output, words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(quote).collect();
    format!("{} {}", out.localize_hint("chinwag data import"), words.join(" "))
}

/// Lists the files that `del` has saved in `dir`, oldest first.
fn list_files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let is_ours = |entry: &fs::DirEntry| entry.file_name().to_string_lossy().starts_with(FILE_PREFIX);
    let mut files: Vec<PathBuf> = entries.filter(is_ours).map(|entry| entry.path()).collect();
    files.sort();
    files
}

fn save(path: &Path, cells: &[Cell]) -> io::Result<()> {
    let mut file = private_options().write(true).create_new(true).open(path)?;
    let saved = file.write_all(export::encode(cells).as_bytes()).and_then(|()| file.sync_all());
    drop(file);
    saved.inspect_err(|_| drop(fs::remove_file(path)))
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
        save(&path, &[Cell::new("a", large), Cell::new("b", Content::Flag { on: true })]).unwrap();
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
