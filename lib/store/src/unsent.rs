//! The keys of an earlier membership, or of a damaged store, that the overlay lacks.
//!
//! A node that creates or joins an overlay starts with an empty store: its old entries are signed for another
//! overlay, or may have been written with a stolen key. The old keys are saved to `unsent-DIGEST.jsonl`, for
//! a person to review and import.
//!
//! Only the overlay's clock shows which writes it lacks. So all keys are saved before the join, and the file
//! is reduced after it. An interrupted join leaves a file with more keys than necessary, never with fewer.
//! The file's name depends only on the old store, so the next start or join finds the file, and reduces it.
//!
//! The keys of a damaged store are in `unsent-DIGEST.pending.jsonl` (`state/salvaged.rs`).

use crate::error::{ErrorKind, StoreError};
use crate::layout::FileGroup;
use chinwag_api::convert::exported_cell;
use chinwag_api::export::{encode, is_copy_of};
use chinwag_api::{Cell, Unsent, UnsentOrigin};
use chinwag_base::{Key, ReservedPrefix};
use chinwag_crdt::{Clock, Replica};
use chinwag_os::fs::{rename, sync_dir};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};

pub(crate) const PREFIX: &str = "unsent-";
const SUFFIX: &str = ".jsonl";
/// The extension of a file that has been imported.
const IMPORTED_EXTENSION: &str = "imported";

fn suffix(origin: UnsentOrigin) -> &'static str {
    match origin {
        UnsentOrigin::Salvaged => ".pending.jsonl",
        _ => SUFFIX,
    }
}

/// The part of a file's name that identifies the state `old`.
pub(crate) fn digest_of(old: &Replica) -> String {
    format!("{:.8}", (old.clock_digest() + old.digest()).to_string())
}

/// The file in the data directory `dir` for the keys of `old`.
pub(crate) fn path(dir: &Path, old: &Replica, origin: UnsentOrigin) -> PathBuf {
    dir.join(format!("{PREFIX}{}{}", digest_of(old), suffix(origin)))
}

/// Durably saves all keys of `old`.
pub(super) fn save(dir: &Path, old: &Replica, origin: UnsentOrigin) -> Result<(), StoreError> {
    write(&path(dir, old, origin), &cells(old, &Clock::default()))
}

/// Removes the keys whose writes `overlay` covers from the file that [`save`] has written, unless a person
/// has edited it.
pub(super) fn reduce(
    dir: &Path,
    old: &Replica,
    overlay: &Clock,
    origin: UnsentOrigin,
) -> Result<(), StoreError> {
    let file = path(dir, old, origin);
    let Ok(text) = fs::read_to_string(&file) else { return Ok(()) };
    let listed = keys_in(&text);
    let listed_cells = |known: &Clock| {
        Vec::from_iter(cells(old, known).into_iter().filter(|cell| listed.contains(&cell.key)))
    };
    if text != encode(&listed_cells(&Clock::default())) {
        return Ok(());
    }
    let unsent = listed_cells(overlay);
    if unsent.len() < listed.len() { write(&file, &unsent) } else { Ok(()) }
}

fn keys_in(export: &str) -> BTreeSet<String> {
    export.lines().flat_map(serde_json::from_str::<Cell>).map(|cell| cell.key).collect()
}

/// The keys of `old` that contain a write which `known` doesn't cover.
fn cells(old: &Replica, known: &Clock) -> Vec<Cell> {
    let is_unsent = |key: &Key| {
        ReservedPrefix::of(key.as_str()).is_none() && old.writes_in(key).any(|dot| !known.covers(dot))
    };
    old.keys().filter(is_unsent).filter_map(|key| exported_cell(old, &key)).collect()
}

/// Replaces the file, or removes it if there are no cells.
fn write(path: &Path, cells: &[Cell]) -> Result<(), StoreError> {
    let written = match cells {
        [] if !path.exists() => Ok(()),
        [] => fs::remove_file(path),
        _ => replace(path, cells),
    };
    written.map_err(|error| {
        StoreError::new(ErrorKind::Other, format!("cannot save this machine's keys to {}", path.display()))
            .caused_by(error)
    })
}

/// Replaces the `.jsonl` file at `path` by an export of `cells`, atomically and durably.
fn replace(path: &Path, cells: &[Cell]) -> io::Result<()> {
    // A full disk leaves the temporary file behind.
    chinwag_os::fs::replace(path, encode(cells).as_bytes())
        .inspect_err(|_| drop(fs::remove_file(path.with_extension("jsonl.new"))))?;
    path.parent().map_or(Ok(()), sync_dir)
}

/// The files of unsent keys in the data directory `dir` that have not been imported.
pub fn files(dir: &Path) -> Vec<(PathBuf, UnsentOrigin)> {
    let with_origin = |path: PathBuf| {
        let name = path.to_string_lossy();
        // Earlier builds have also left `.salvaged.jsonl` files.
        let is_salvaged = name.ends_with(suffix(UnsentOrigin::Salvaged)) || name.ends_with(".salvaged.jsonl");
        (path, if is_salvaged { UnsentOrigin::Salvaged } else { UnsentOrigin::Join })
    };
    FileGroup::Unsent.paths_in(dir).into_iter().map(with_origin).collect()
}

/// Like [`files`], and counts the keys. It reads each file, which may have the whole state, so it blocks.
pub fn list(dir: &Path) -> Vec<Unsent> {
    let count = |file| BufReader::new(file).split(b'\n').map_while(Result::ok).count() as u64;
    let describe = |(path, origin): (PathBuf, UnsentOrigin)| Unsent {
        keys: File::open(&path).map_or(0, count),
        file: path.display().to_string(),
        origin,
    };
    files(dir).into_iter().map(describe).collect()
}

/// Renames the file of unsent keys that has the same bytes as `imported`, so that [`list`] omits it.
pub fn mark_imported(dir: &Path, imported: &File) -> io::Result<()> {
    for path in FileGroup::Unsent.paths_in(dir) {
        if is_copy_of(&path, imported)? {
            rename(&path, path.with_extension(IMPORTED_EXTENSION))?;
            sync_dir(dir)?;
        }
    }
    Ok(())
}
