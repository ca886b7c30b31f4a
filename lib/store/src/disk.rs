//! Builds the [`DiskError`]s with which the storage threads report a failed job to the node, and tests
//! whether a disk takes writes again.

use crate::error::{ErrorKind, StoreError};
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_os::fs::private_options;
use std::fmt::Display;
use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

/// Writes `bytes` bytes to a file at `path`, and removes it. The free space can't replace that, because it
/// doesn't show a quota, nor the room that btrfs needs for itself.
pub(super) fn probe(path: &Path, bytes: usize) -> io::Result<()> {
    let mut file = private_options().write(true).create(true).open(path)?;
    let written = file.write_all(&vec![1; bytes]).and_then(|()| file.sync_data());
    drop(file);
    written.and(fs::remove_file(path))
}

pub(super) fn damaged(message: impl Display) -> DiskError {
    DiskError::new(DiskErrorKind::Damaged, message)
}

pub(super) fn other(message: impl Display) -> DiskError {
    DiskError::new(DiskErrorKind::Other, message)
}

pub(super) fn from_redb(error: redb::Error) -> DiskError {
    match error {
        redb::Error::Io(error) => error.into(),
        redb::Error::Corrupted(_) => damaged(error),
        _ => other(error),
    }
}

/// The error of a database that can't be opened.
pub(super) fn from_store(error: StoreError) -> DiskError {
    if error.kind == ErrorKind::Damaged { damaged(error) } else { other(error) }
}
