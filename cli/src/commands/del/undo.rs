//! Saves the keys that `del` is about to delete, and builds the command that restores them.
//!
//! A snapshot copies all keys, which is too much work for the delete of a few. Those are saved in a small export instead.

use super::selection::Selection;
use crate::render::output::Output;
use chinwag_api::{Cell, CellQuery, Client, Content, Failure, Kind, Pattern, export};
use chinwag_os::fs::private_options;
use chinwag_os::hints::quote;
use jiff::Timestamp;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// The most keys that are saved in a file. Before more are deleted, the daemon takes a snapshot.
const FILE_KEYS_MAX: usize = 10;
/// The number of files that are kept, so that a script that deletes keys all day doesn't fill the data directory.
const FILES_MAX: usize = 100;
/// The daemon deletes each `replaced-*.jsonl` after thirty days.
const FILE_PREFIX: &str = "replaced-by-del-";

/// The saved keys of one `del`. The default has saved nothing.
#[derive(Debug, Default)]
pub(super) struct Undo {
    /// The subcommand of `chinwag data` that restores the keys, and its arguments.
    command: Option<(&'static str, Vec<String>)>,
    file: Option<PathBuf>,
    /// The keys before the delete, if they are saved in `file`.
    cells: Vec<Cell>,
    /// The daemon's suggestions for named keys that don't exist.
    similar_keys: Vec<String>,
}

impl Undo {
    /// Saves the selected keys durably. Only `field` will be deleted if it is not empty, and only one type if `is_one_type`.
    ///
    /// # Errors
    /// `storage` if the file or the snapshot can't be written.
    pub(super) async fn prepare(
        client: &Client,
        selection: &Selection,
        args: &[Pattern],
        field: &[String],
        is_one_type: bool,
    ) -> Result<Self, Failure> {
        let mut undo = Undo::default();
        if selection.keys().len() > FILE_KEYS_MAX {
            let mut words = vec!["--existing".to_owned(), "skip".to_owned(), client.snapshot().await?.name];
            words.extend(args.iter().any(|arg| arg.as_str().starts_with('-')).then(|| "--".to_owned()));
            words.extend(args.iter().map(Pattern::to_string));
            undo.command = Some(("restore", words));
            return Ok(undo);
        }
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
            let only_field = if field.is_empty() || is_one_type {
                None
            } else {
                client.field(&undo.cells[0].key, field, &CellQuery::default()).await.ok()
            };
            let saved = if only_field.is_some() { only_field.as_slice() } else { undo.cells.as_slice() };
            save(&file, saved).map_err(|error| {
                Failure::new(Kind::Storage, "cannot save the values for an undo")
                    .because(format!("{}: {error}", file.display()))
            })?;
            // If a part of what was saved stays, `skip` would restore nothing.
            let is_rest_left = is_one_type || (!field.is_empty() && only_field.is_none());
            let words = import_arguments(&file, if is_rest_left { "overwrite" } else { "skip" });
            (undo.command, undo.file) = (Some(("import", words)), Some(file));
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
        let (subcommand, words) = self.command.as_ref().filter(|_| is_changed)?;
        Some(format_command(out, subcommand, words))
    }

    /// The saved content of a key or of one of its fields; `None` if it is in a snapshot.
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

/// Returns the command that undoes the last `del` that saved its keys in a file in the data directory `data`.
pub(crate) fn newest_file_command(data: &Path, out: &Output) -> Option<String> {
    let newest = list_files(data).pop()?;
    Some(format_command(out, "import", &import_arguments(&newest, "skip")))
}

fn import_arguments(file: &Path, existing: &str) -> Vec<String> {
    vec![file.display().to_string(), "--existing".to_owned(), existing.to_owned()]
}

fn format_command(out: &Output, subcommand: &str, words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(quote).collect();
    format!("{} {}", out.localize_hint(&format!("chinwag data {subcommand}")), words.join(" "))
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
