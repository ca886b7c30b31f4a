//! Tells a database with another file version of redb from a damaged one.
//!
//! redb reports both as corrupted. But a damaged database is set aside and replaced, while the other one is
//! intact, and must stay for the program that can read it.
//!
//! This file assumes redb's header (`tree_store/page_store/header.rs`): it has two commit slots, and each
//! begins with the file version. Damage is unlikely to write the same small number to both.

use super::unusable_database;
use crate::error::StoreError;
use std::fs::File;
use std::io::Read as _;
use std::ops::RangeInclusive;
use std::path::Path;

/// The file version that this build's redb reads and writes.
const FILE_VERSION: u8 = 3;
const PLAUSIBLE_VERSIONS: RangeInclusive<u8> = 1..=31;
const SLOT_OFFSETS: [usize; 2] = [64, 192];

/// The error for the database at `path`, if it has another file version.
pub(super) fn mismatch(path: &Path) -> Option<StoreError> {
    let found = stated_version(path).filter(|found| *found != FILE_VERSION)?;
    Some(unusable_database(
        path,
        &format!("it has version {found} of redb's files, and this build reads {FILE_VERSION}"),
    ))
}

fn stated_version(path: &Path) -> Option<u8> {
    let mut header = [0; SLOT_OFFSETS[1] + 1];
    File::open(path).ok()?.read_exact(&mut header).ok()?;
    let [first, second] = SLOT_OFFSETS.map(|offset| header[offset]);
    let is_stated = header.starts_with(b"redb") && first == second && PLAUSIBLE_VERSIONS.contains(&first);
    is_stated.then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::open_database;
    use crate::error::ErrorKind;
    use std::fs;

    #[test]
    fn another_file_version_is_refused_unchanged_and_one_wrong_byte_is_damage() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("store.redb");
        drop(open_database(&path, 0, 1).unwrap());
        assert_eq!(stated_version(&path), Some(FILE_VERSION), "a new file version needs a conversion");

        let unusable = ErrorKind::DatabaseUnusable { path: path.clone() };
        let mut bytes = fs::read(&path).unwrap();
        for (versions, kind) in [
            ([2, 2], &unusable),
            ([4, 4], &unusable),
            ([4, 3], &ErrorKind::Damaged),
            ([0, 0], &ErrorKind::Damaged),
        ] {
            for (offset, version) in SLOT_OFFSETS.into_iter().zip(versions) {
                bytes[offset] = version;
            }
            fs::write(&path, &bytes).unwrap();
            assert_eq!(open_database(&path, 0, 1).unwrap_err().kind, *kind, "{versions:?}");
            assert!(fs::read(&path).unwrap() == bytes);
        }
    }
}
