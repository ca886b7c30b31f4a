//! Replaces a damaged database by a new one. The damaged files are set aside, and never deleted.
//!
//! | file | content |
//! |---|---|
//! | `store-damaged-N.building` | the new database while it is written; a crash leaves the old one in place |
//! | `store-damaged-N.next` | the complete new database; this name commits the replacement |
//! | `store-damaged-N.redb`, `.journal`, `.end` | the damaged files |
//! | `store.repairing` | exists until the peers have returned what was lost |
//!
//! `records.redb` has the same files. A start fills the new database with what it can read in the old one. A
//! daemon that stops has everything in memory, and loses nothing.

use crate::error::{ErrorKind, StoreError};
use crate::layout::{ASIDE, FileGroup, REPAIRING, dir_of, journal_path};
use chinwag_os::fs::{open_private, rename, sync_dir};
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

/// The extensions of a database and of the files that belong to it.
const EXTENSIONS: [&str; 3] = ["redb", "journal", "end"];
const COMMITTED: &str = "next";

/// Calls `build` with the path for the new database, and then swaps the databases. Returns the path to which
/// the old one has moved.
pub(crate) fn replace(
    path: &Path,
    build: impl FnOnce(&Path) -> Result<(), StoreError>,
) -> Result<PathBuf, StoreError> {
    let stem = path.file_stem().unwrap_or_default().display();
    let paths = (1..).map(|number: u32| path.with_file_name(format!("{stem}{ASIDE}{number}.redb")));
    let aside = paths
        .into_iter()
        .find(|aside| EXTENSIONS.iter().all(|extension| !aside.with_extension(extension).exists()))
        .expect("a path, because the numbers don't end");

    let new = aside.with_extension("building");
    if let Err(error) = build(&new) {
        // A part of the new file would keep a full disk full.
        let _ = fs::remove_file(&new);
        // The error must not send the user to the file that was just removed.
        let names_new_file = error.kind == ErrorKind::DatabaseUnusable { path: new };
        return Err(if names_new_file || error.kind == ErrorKind::DiskFull {
            not_replaced(path, &error.why())
        } else {
            error
        });
    }

    rename(&new, aside.with_extension(COMMITTED)).map_err(|error| not_replaced(path, &error))?;
    finish(dir_of(path))?;
    Ok(aside)
}

/// Completes the committed replacements in the data directory `dir`, also after a crash.
pub(super) fn finish(dir: &Path) -> Result<(), StoreError> {
    for new in FileGroup::Replacements.paths_in(dir) {
        let name = new.file_name().unwrap_or_default().to_string_lossy();
        let Some((stem, _)) = name.split_once(ASIDE) else { continue };
        let path = dir.join(stem).with_extension("redb");
        let swap = || {
            sync_dir(dir)?;
            for extension in EXTENSIONS.into_iter().filter(|it| path.with_extension(it).exists()) {
                rename(path.with_extension(extension), new.with_extension(extension))?;
            }
            // Otherwise a power cut could keep the next rename alone, which overwrites the damaged file.
            sync_dir(dir)?;
            rename(&new, &path)?;
            sync_dir(dir)
        };
        swap().map_err(|error| not_replaced(&path, &error))?;
        if stem == "store" {
            // A start would warn of a missing journal.
            let _ = open_private(&journal_path(&path));
        }
    }
    Ok(())
}

/// Without the marker, new damage is only repaired instead of refused, so an error is ignored.
pub(crate) fn begin_repair(path: &Path) {
    if let Err(error) = open_private(&path.with_extension(REPAIRING)).and_then(|_| sync_dir(dir_of(path))) {
        tracing::debug!(target: "chinwag::store", %error, "cannot save the marker of a repair");
    }
}

/// Refuses to repair the `damage` of the database at `path` while its last repair is unfinished.
/// Such a disk is failing, and each round would lose more.
pub(crate) fn check_not_repairing(path: &Path, damage: &str) -> Result<(), StoreError> {
    let marker = path.with_extension(REPAIRING);
    if !marker.exists() {
        return Ok(());
    }
    let message = format!("{} is damaged again, before its last damage was repaired", path.display());
    Err(StoreError::new(ErrorKind::DamagedAgain { marker }, message)
        .because(damage)
        .because("it was not changed"))
}

fn not_replaced(path: &Path, error: &impl Display) -> StoreError {
    StoreError::new(ErrorKind::NotReplaced, format!("cannot replace the damaged {}", path.display()))
        .because(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::unusable_database;

    #[test]
    fn a_replacement_that_fails_names_the_damaged_file_and_leaves_no_new_one() {
        let dir = tempfile::tempdir().unwrap();
        let fill_the_disk = |new: &Path| {
            fs::write(new, "half").unwrap();
            Err(unusable_database(new, "no space"))
        };
        let error = replace(&dir.path().join("store.redb"), fill_the_disk).unwrap_err();
        assert_eq!(error.kind, ErrorKind::NotReplaced);
        assert!(error.to_string().contains("store.redb: no space"), "{error}");
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }
}
