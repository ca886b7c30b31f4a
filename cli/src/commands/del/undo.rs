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
    /// The contents of `file`.
    cells: Vec<Cell>,
    /// The daemon's suggestions for named keys that don't exist.
    similar_keys: Vec<String>,
}

impl Undo {
    /// Saves the selected keys durably. `is_partial` means that only a field or one type of the key will be deleted.
    ///
    /// # Errors
    /// `storage` if the file or the snapshot can't be written.
    pub(super) async fn prepare(
        client: &Client,
        selection: &Selection,
        args: &[Pattern],
        is_partial: bool,
    ) -> Result<Self, Failure> {
        let mut undo = Undo::default();
        if selection.keys().len() > FILE_KEYS_MAX {
            let mut words = vec![client.snapshot().await?.name];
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
            save(&file, &undo.cells).map_err(|error| {
                Failure::new(Kind::Storage, "cannot save the values for an undo")
                    .because(format!("{}: {error}", file.display()))
            })?;
            let mut words = vec![file.display().to_string()];
            if is_partial {
                words.extend(["--existing", "overwrite"].map(String::from));
            }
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
        let words: Vec<String> = words.iter().map(quote).collect();
        Some(format!("{} {}", out.localize_hint(&format!("chinwag data {subcommand}")), words.join(" ")))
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

fn save(path: &Path, cells: &[Cell]) -> io::Result<()> {
    let mut file = private_options().write(true).create_new(true).open(path)?;
    let saved = file.write_all(export::encode(cells).as_bytes()).and_then(|()| file.sync_all());
    drop(file);
    saved.inspect_err(|_| drop(fs::remove_file(path)))
}

/// Keeps `newest` and the files before it, [`FILES_MAX`] in all. A file that can't be removed is left to the daemon.
fn remove_old_files(newest: &Path) {
    let entries = newest.parent().and_then(|dir| fs::read_dir(dir).ok()).into_iter().flatten().flatten();
    let is_ours = |entry: &fs::DirEntry| entry.file_name().to_string_lossy().starts_with(FILE_PREFIX);
    let mut files: Vec<PathBuf> =
        entries.filter(is_ours).map(|entry| entry.path()).filter(|path| path != newest).collect();
    files.sort();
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
