//! The keys of an earlier membership, or of a damaged store, that the overlay lacks.
//!
//! A node that creates or joins an overlay starts with an empty store: its old entries are signed for another
//! overlay, or may have been written with a stolen key. The old keys are saved to `unsent-DIGEST.jsonl`, for
//! a person to review and import.
//!
//! Only the overlay's clock shows which writes it lacks. So all keys are saved before the join, and the file
//! is reduced after it. An interrupted join leaves a file with more keys than necessary, never with fewer.
//! The file's name depends only on the old store, so the next start or join finds the file, and reduces it.

use crate::store::convert::{content, to_api_cell};
use crate::store::{export, matching_paths};
use chinwag_api::export::encode;
use chinwag_api::{Cell, Failure, Kind, Unsent};
use chinwag_base::{Key, ReservedPrefix};
use chinwag_crdt::{Clock, Replica};
use chinwag_os::fs::{rename, sync_dir};
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _};
use std::path::{Path, PathBuf};

const PREFIX: &str = "unsent-";
const SUFFIX: &str = ".jsonl";
/// The extension of a file that has been imported.
const IMPORTED_EXTENSION: &str = "imported";

/// The file in the data directory `dir` for the keys of `old`.
fn path(dir: &Path, old: &Replica) -> PathBuf {
    dir.join(format!("{PREFIX}{:.8}{SUFFIX}", old.clock_digest().to_string()))
}

/// Durably saves all keys of `old`.
pub(super) fn save(dir: &Path, old: &Replica) -> Result<(), Failure> {
    write(&path(dir, old), &cells(old, &Clock::default()))
}

/// Removes the keys whose writes `overlay` covers from the file that [`save`] has written.
/// A file that has changed since is left alone: a person may have removed lines from it.
pub(super) fn reduce(dir: &Path, old: &Replica, overlay: &Clock) -> Result<(), Failure> {
    let path = path(dir, old);
    match fs::read(&path) {
        Ok(bytes) if bytes == encode(&cells(old, &Clock::default())).as_bytes() => {
            write(&path, &cells(old, overlay))
        }
        _ => Ok(()),
    }
}

/// The keys of `old` that contain a write which `known` doesn't cover.
fn cells(old: &Replica, known: &Clock) -> Vec<Cell> {
    let is_unsent = |key: &Key| {
        ReservedPrefix::of(key.as_str()).is_none() && old.writes_in(key).any(|dot| !known.covers(dot))
    };
    let cell = |key: Key| {
        let content = content(&old.get(&key)?, false, &|dot| dot.replica.node.short());
        Some(to_api_cell(&key, content, &old.expiries(&key)))
    };
    old.keys().filter(is_unsent).filter_map(cell).collect()
}

/// Replaces the file, or removes it if there are no cells.
fn write(path: &Path, cells: &[Cell]) -> Result<(), Failure> {
    let written = match cells {
        [] if !path.exists() => Ok(()),
        [] => fs::remove_file(path),
        _ => export::replace(path, cells),
    };
    written.map_err(|error| {
        Failure::new(Kind::Storage, format!("cannot save this machine's keys to {}", path.display()))
            .because(error.to_string())
    })
}

/// The files of unsent keys in the data directory `dir` that have not been imported.
pub(crate) fn list(dir: &Path) -> Vec<Unsent> {
    let count = |file| BufReader::new(file).split(b'\n').map_while(Result::ok).count() as u64;
    let describe =
        |path: PathBuf| Unsent { keys: File::open(&path).map_or(0, count), file: path.display().to_string() };
    matching_paths(dir, PREFIX, SUFFIX).into_iter().map(describe).collect()
}

/// Renames the file of unsent keys that has the same bytes as `imported`, so that [`list`] omits it.
/// An import has no path: a client sends the bytes.
pub(crate) fn mark_imported(dir: &Path, mut imported: &File) -> io::Result<()> {
    let bytes = |file| BufReader::new(file).bytes().map_while(Result::ok);
    for path in matching_paths(dir, PREFIX, SUFFIX) {
        imported.rewind()?;
        if fs::metadata(&path)?.len() == imported.metadata()?.len()
            && bytes(File::open(&path)?).eq(bytes(imported.try_clone()?))
        {
            rename(&path, path.with_extension(IMPORTED_EXTENSION))?;
            sync_dir(dir)?;
        }
    }
    Ok(())
}
