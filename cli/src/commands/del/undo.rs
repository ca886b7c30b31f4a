//! Reads the daemon's undo files for display, and builds the command that undoes a delete.

use crate::daemon::undo;
use crate::render::output::Output;
use chinwag_api::{Cell, from_json};
use chinwag_base::limits::UNDO_FILES_RECENT;
use chinwag_os::hints::quote;
use serde::Serialize;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;
use std::time::UNIX_EPOCH;

/// The number of deletes that are listed.
const LISTED_MAX: usize = UNDO_FILES_RECENT;
/// The number of keys that are named for each listed delete.
const NAMED_MAX: usize = 3;
/// How much of each file is read for the list.
const READ_BYTES_MAX: u64 = 1 << 20;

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

/// Returns the latest deletes that are saved in the data directory `data`, newest first,
/// and the number of older ones.
pub(crate) fn recent_deletes(data: &Path, out: &Output) -> (Vec<SavedDelete>, usize) {
    let files = undo::list(data, undo::DELETE_PREFIX);
    let describe = |file: &undo::UndoFile| {
        let (keys, complete) = read_keys(&file.path, READ_BYTES_MAX);
        let since_epoch = file.modified.duration_since(UNIX_EPOCH).ok();
        SavedDelete {
            at_unix_ms: since_epoch.map(|time| time.as_millis() as u64),
            first_keys: keys.iter().take(NAMED_MAX).cloned().collect(),
            keys: keys.len() as u64,
            complete,
            undo: format_command(out, &file.path),
        }
    };
    (files.iter().take(LISTED_MAX).map(describe).collect(), files.len().saturating_sub(LISTED_MAX))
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

/// The first `count` cells of an undo file, as far as they can be read.
pub(super) fn first_cells(path: &Path, count: usize) -> Vec<Cell> {
    let lines = fs::File::open(path).into_iter().flat_map(|file| BufReader::new(file).split(b'\n'));
    lines.take(count).map_while(|line| from_json(&line.ok()?).ok()).collect()
}

/// Whether the name of `file` begins with `prefix`. The undo files of keys and of records differ only in that.
pub(in crate::commands) fn has_prefix(file: &Path, prefix: &str) -> bool {
    file.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix))
}

/// The command that restores the keys in `file`.
pub(in crate::commands) fn format_command(out: &Output, file: &Path) -> String {
    let existing = if undo::is_one_type(file) { "add-type" } else { "skip" };
    format_import(out, file, existing)
}

/// The command that imports `file` with this value of `--existing`.
pub(in crate::commands) fn format_import(out: &Output, file: &Path, existing: &str) -> String {
    format!("{} {} --existing {existing}", out.localize_hint("chinwag data import"), quote(file))
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::{Content, export};

    #[test]
    fn keys_are_read_up_to_the_limit_even_from_a_cut_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("saved.jsonl");
        let large = Content::Set { elements: vec!["x".into(); 1_000] };
        fs::write(
            &path,
            export::encode(&[Cell::new("a", large), Cell::new("b", Content::Flag { on: true })]),
        )
        .unwrap();
        assert_eq!(read_keys(&path, 200), (vec!["a".to_owned()], false));
        assert_eq!(read_keys(&path, READ_BYTES_MAX), (vec!["a".to_owned(), "b".to_owned()], true));
    }
}
