//! The error of a disk. It keeps its kind on the way to a client, because each kind needs another remedy.

use std::fmt::Display;
use std::io;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct DiskError {
    kind: DiskErrorKind,
    message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskErrorKind {
    /// The disk or a quota is full.
    Full,
    ReadOnly,
    PermissionDenied,
    /// The disk of the chunks isn't mounted.
    Absent,
    /// A file is missing, or has wrong content.
    Damaged,
    Other,
}

impl DiskError {
    pub fn new(kind: DiskErrorKind, message: impl Display) -> Self {
        DiskError { kind, message: message.to_string() }
    }

    pub fn kind(&self) -> DiskErrorKind {
        self.kind
    }

    /// Puts the step that has failed before the message.
    #[must_use]
    pub fn context(self, step: impl Display) -> Self {
        DiskError::new(self.kind, format_args!("{step}: {self}"))
    }
}

impl From<io::Error> for DiskError {
    fn from(error: io::Error) -> Self {
        let kind = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => DiskErrorKind::Full,
            io::ErrorKind::ReadOnlyFilesystem => DiskErrorKind::ReadOnly,
            io::ErrorKind::PermissionDenied => DiskErrorKind::PermissionDenied,
            _ => DiskErrorKind::Other,
        };
        DiskError::new(kind, error)
    }
}
