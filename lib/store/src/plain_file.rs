//! Reads a file up to a limit, appends to it, or replaces it through a new file.
//!
//! These writes are never synced. They are for the files that the daemon can do without: `events.jsonl`,
//! `history`, `last-seen`, `matrix` and `past-arrivals`. For example, each new event is appended, and a file
//! that has grown too large is replaced by one with the latest events. A power cut may lose or damage any
//! part of such a file, so its reader must skip damage.

use chinwag_os::fs::{private_options, rename};
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

/// Reads the first `bytes_max` bytes of a file.
pub fn read(path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(bytes_max as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Appends to an existing file.
///
/// # Errors
/// If the file is missing, or the write fails. The file may then end in a part of `bytes`, so the caller must
/// [`replace`] it.
pub fn append(path: &Path, bytes: &[u8]) -> io::Result<()> {
    private_options().append(true).open(path)?.write_all(bytes)
}

/// Writes `parts` to a new private file, and renames that to `path`.
///
/// # Errors
/// If the disk fails. The file at `path` is unchanged then.
pub fn replace(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    let new = temporary_path(path);
    let replaced = create(&new, parts).and_then(|()| rename(&new, path));
    if replaced.is_err() {
        // On a full disk the store needs the space of the partial file.
        let _ = fs::remove_file(&new);
    }
    replaced
}

/// The file that a process leaves behind if it is killed during [`replace`].
pub(crate) fn temporary_path(path: &Path) -> PathBuf {
    path.with_added_extension("new")
}

fn create(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    let mut file = private_options().write(true).create(true).truncate(true).open(path)?;
    for part in parts {
        file.write_all(part)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replacement_creates_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history");
        assert!(append(&path, b"row").is_err());
        replace(&path, &[b"header ", b"one "]).unwrap();
        append(&path, b"two three").unwrap();
        assert_eq!(read(&path, 14).unwrap(), b"header one two");
    }

    #[test]
    fn a_failed_replacement_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history");
        fs::create_dir_all(path.join("in the way")).unwrap();
        assert!(replace(&path, &[b"header"]).is_err());
        assert!(!temporary_path(&path).exists());
    }
}
