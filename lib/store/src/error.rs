//! The error of the data directory: what has failed, and why.
//!
//! An example is "store.redb is damaged", because "the checksum is wrong". An error names no remedy, because
//! that depends on the program. The daemon chooses one by the [`ErrorKind`].

use crate::layout::{DataFile, FIRST_FORMAT, dir_of};
use chinwag_base::{DiskError, DiskErrorKind, ErrorSource, copy_io_error};
use chinwag_os::fs::Access;
use std::fmt;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreError {
    pub kind: ErrorKind,
    pub message: String,
    /// The causes, and what became of the file.
    pub because: Vec<String>,
    pub source: ErrorSource,
}

/// The cases that need different remedies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ErrorKind {
    /// The data directory can't be created, opened or written.
    DirectoryUnusable,
    /// The directory is no data directory yet, and has a user's files with the names of ours.
    ForeignFiles,
    /// Another process has locked the data directory.
    Locked,
    /// A key or another small file can't be read.
    Unreadable,
    /// The disk has refused a read or a write.
    Disk(DiskErrorKind),
    /// The disk or a quota has no room for a file that a start needs.
    DiskFull,

    /// A member's directory has no `identity.key`.
    IdentityMissing,
    /// Other users can read this key.
    KeyShared {
        path: PathBuf,
        access: Box<Access>,
    },
    KeyDamaged(DataFile),
    HttpSecretShared,
    HttpSecretDamaged,
    CredentialsDamaged,
    MembersDamaged,

    /// A database has wrong bytes. The next start replaces it.
    Damaged,
    /// A database has wrong bytes, and the running node still has its content in memory.
    DamagedInUse,
    /// A database is damaged while the `marker` of its last repair exists.
    DamagedAgain {
        marker: PathBuf,
    },
    /// The state that was saved from a damaged store is damaged too.
    SalvagedDamaged,
    /// The disk has failed while a damaged database was replaced.
    NotReplaced,
    /// The disk, a permission or another process keeps this database from being used.
    DatabaseUnusable {
        path: PathBuf,
    },
    /// The directory of the blobs can't be used.
    BlobsUnusable,

    NewerFormat,
    /// A file has a format that a start converts.
    OlderFormat,
    /// A file has a format that is too old to convert.
    UnsupportedFormat,
    /// A file that needs a conversion is a link.
    LinkNotConverted,
    NoRoomToConvert,
    ConversionFailed,

    /// A thread has panicked.
    Internal,
    Other,
}

impl StoreError {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        StoreError { kind, message: message.into(), because: Vec::new(), source: ErrorSource::default() }
    }

    pub(crate) fn disk(message: impl Into<String>, error: impl Into<DiskError>) -> Self {
        let error = error.into();
        StoreError::new(ErrorKind::Disk(error.kind()), message).caused_by(error)
    }

    #[must_use]
    pub(crate) fn because(mut self, why: impl Into<String>) -> Self {
        self.because.push(why.into());
        self
    }

    /// Adds `error` as a cause, and keeps it as the source.
    #[must_use]
    pub(crate) fn caused_by(mut self, error: impl std::error::Error + Send + Sync + 'static) -> Self {
        self.because.push(error.to_string());
        self.source = ErrorSource::new(error);
        self
    }

    /// All causes in one line.
    pub(crate) fn why(&self) -> String {
        self.because.join("; ")
    }
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        for why in &self.because {
            write!(f, ": {why}")?;
        }
        Ok(())
    }
}

impl std::error::Error for StoreError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.source.get()
    }
}

pub(crate) fn is_disk_full(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded)
}

pub(crate) fn disk_full(dir: &Path, error: &std::io::Error) -> StoreError {
    StoreError::new(ErrorKind::DiskFull, format!("the disk of {} is full", dir.display()))
        .caused_by(copy_io_error(error))
}

pub(crate) fn write_failed(path: &Path, error: &std::io::Error) -> StoreError {
    if is_disk_full(error) {
        return disk_full(dir_of(path), error);
    }
    StoreError::new(ErrorKind::Other, format!("cannot write {}", path.display()))
        .caused_by(copy_io_error(error))
}

/// The error for a file whose format is `found`, where this build needs `ours`.
pub(crate) fn format_mismatch(file: &Path, found: u64, ours: u64) -> StoreError {
    let (kind, writer) = if found > ours {
        (ErrorKind::NewerFormat, "a newer chinwag")
    } else if found >= FIRST_FORMAT {
        (ErrorKind::OlderFormat, "an older chinwag")
    } else {
        (ErrorKind::UnsupportedFormat, "an older chinwag")
    };
    StoreError::new(kind, format!("{} was written by {writer}", file.display()))
        .because(format!("its format is {found}, this build has {ours}"))
        .because("it was not changed")
}
