//! Builds the [`DiskError`]s with which the storage threads report a failed job to the node.

use crate::error::{ErrorKind, StoreError};
use chinwag_base::{DiskError, DiskErrorKind};
use std::fmt::Display;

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
