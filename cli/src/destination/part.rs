//! The hidden file that receives the bytes for a destination.
//!
//! Its name is predictable, so another user may have put anything there: a link, a file of their own, or a
//! hard link to one of ours. Such an entry loses the name, and is not changed.

use chinwag_api::BlobHash;
use chinwag_os::fs::{EntryKind, Location, set_attributes, staging_location, starts_private, try_lock};
use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::Path;

pub(super) struct Part {
    location: Location,
    /// Whether no other user may read the bytes before they are complete.
    is_private: bool,
}

impl Part {
    /// `mode` is the one that the file gets in the end.
    pub(super) fn of(target: &Location, mode: u32) -> io::Result<Self> {
        // A hash, because the destination's name may have the maximum length already.
        let name_hash = BlobHash::of(target.name().as_encoded_bytes()).to_string();
        let location = staging_location(target, format!(".chinwag-{}.part", &name_hash[..16]))?;
        Ok(Part { location, is_private: starts_private(mode) })
    }

    pub(super) fn location(&self) -> &Location {
        &self.location
    }

    /// The place of the directory in which a folder is unpacked.
    pub(super) fn folder_location(&self) -> Location {
        self.location.dir().at(Path::new(self.location.name()).with_extension("folder"))
    }

    /// Opens and locks the file of an earlier attempt if that has bytes, and otherwise a new file.
    pub(super) fn open(&self) -> io::Result<File> {
        let mut found = match self.location.kind() {
            Err(_) => return self.create(),
            Ok(EntryKind::File) => self.location.open_to_read_and_write().ok(),
            Ok(_) => None,
        };
        if let Some(found) = &found {
            // This may be another user's file too: a process that finishes gives it the destination's owner.
            self.lock(found)?;
        }
        if let Some(earlier) = found.take_if(|found| self.can_continue(found)) {
            return Ok(earlier);
        }

        self.location.remove_file().map_err(|error| {
            io::Error::new(error.kind(), format!("{} is in the way: {error}", self.location.path().display()))
        })?;
        // Windows may free the name only when the file is closed.
        drop(found);
        self.create()
    }

    /// Takes away the access that the file of an earlier attempt had for another version.
    pub(super) fn restrict(&self, file: &File) -> io::Result<()> {
        set_attributes(file, self.is_private.then_some(0o600), None)
    }

    fn can_continue(&self, file: &File) -> bool {
        let has_bytes = file.metadata().is_ok_and(|about| about.len() > 0);
        has_bytes && self.location.is_own_file(file).unwrap_or(false)
    }

    fn create(&self) -> io::Result<File> {
        let file = match self.location.create_file(if self.is_private { 0o600 } else { 0o666 }) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Err(in_use()),
            created => created?,
        };
        self.lock(&file)?;
        Ok(file)
    }

    fn lock(&self, file: &File) -> io::Result<()> {
        // A file system without locks still gets its file.
        let is_locked = matches!(try_lock(file), Err(TryLockError::WouldBlock));
        // The process that held the lock may have renamed the file since it was opened.
        if is_locked || !self.location.holds(file) { Err(in_use()) } else { Ok(()) }
    }
}

pub(super) fn in_use() -> io::Error {
    io::Error::other("another process is fetching a file to this path")
}
