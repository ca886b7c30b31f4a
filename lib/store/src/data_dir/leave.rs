//! Erases or archives a member's files after it has left its overlay.
//!
//! Each leave erases the files of the membership itself, such as the node's private key, its name and the
//! member list. [`Disposal`] decides about the overlay's data. The table in `layout.rs` says which file is
//! which. A file that has no row there is a user's, and stays where it is, also in `snapshots` and `blobs`.
//!
//! The files that are kept move to the *archive*, the directory `left-ID`. It stays even if it is empty,
//! because it shows later starts and commands that the member has left. It is created first, with an
//! extension that names the disposal, and gets its name last. So a start completes an interrupted leave.

use super::DataDir;
use crate::dht::read_entries;
use crate::error::{ErrorKind, StoreError};
use crate::layout::{ARCHIVE_PREFIX, AtLeave, DataFile, FileGroup, Kind, OwnFile, own_files};
use chinwag_base::NodeId;
use chinwag_os::fs::sync_dir;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// What a leave does with this machine's copy of the overlay's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disposal {
    /// Moves all of it to the archive.
    Keep,
    /// Erases it, because other members have it. [`DataDir::irreplaceable_files`] still move to the archive.
    Erase,
}

impl Disposal {
    /// The extension of the archive until the work is complete.
    fn extension(self) -> &'static str {
        match self {
            Disposal::Keep => "new",
            Disposal::Erase => "erasing",
        }
    }
}

impl DataDir {
    /// Disposes of the data of the member `id`, which has left its overlay, and erases its key, so that the
    /// daemon next starts as a new node. The store must be closed.
    ///
    /// # Errors
    /// If a file can't be moved or removed. All other steps are still taken, so that the key is erased
    /// whatever else fails.
    pub fn archive(&self, id: NodeId, disposal: Disposal) -> Result<(), StoreError> {
        let unfinished = self.archive_path(id).with_extension(disposal.extension());
        let mut created = self.create_dir(&unfinished);
        let erased = self.erase_data(disposal);
        // A full disk may have room after the erasure.
        created = created.or_else(|_| self.create_dir(&unfinished));
        created.and(self.fill_archive(&unfinished, erased))
    }

    /// Completes a [`DataDir::archive`] that a crash has interrupted.
    pub(super) fn finish_archive(&self) -> Result<(), StoreError> {
        let groups =
            [(FileGroup::FillingArchives, Disposal::Keep), (FileGroup::ErasingArchives, Disposal::Erase)];
        for (group, disposal) in groups {
            for unfinished in self.list(group) {
                let erased = self.erase_data(disposal);
                self.fill_archive(&unfinished, erased)?;
            }
        }
        Ok(())
    }

    /// The directory to which [`DataDir::archive`] moves the data of the member `id`.
    pub fn archive_path(&self, id: NodeId) -> PathBuf {
        self.path().join(format!("{ARCHIVE_PREFIX}{}", chinwag_api::convert::id_suffix(&id)))
    }

    /// Whether a leave has begun to erase the data, and has not finished.
    pub fn is_erasing(&self) -> bool {
        !self.list(FileGroup::ErasingArchives).is_empty()
    }

    /// The names of the files that no handoff covers, and that may be the only copy:
    /// root keys, unsent keys, and the files that a join or a repair has set aside.
    pub fn irreplaceable_files(&self) -> Vec<String> {
        self.files_that_are(AtLeave::Archived).into_iter().map(|file| file.name).collect()
    }

    /// The files that a leave with [`Disposal::Erase`] erases, except for the blobs.
    pub fn erasable_files(&self) -> Vec<PathBuf> {
        self.files_that_are(AtLeave::Disposed).into_iter().map(|file| file.path).collect()
    }

    /// The files that a leave with [`Disposal::Keep`] moves to the archive.
    pub fn archivable_files(&self) -> Vec<PathBuf> {
        own_files(self.path(), is_archivable).into_iter().map(|file| file.path).collect()
    }

    fn files_that_are(&self, rule: AtLeave) -> Vec<OwnFile> {
        own_files(self.path(), |kind| kind.at_leave() == rule)
    }

    /// Erases the data that other members have, if the `disposal` says so. It continues after an error.
    fn erase_data(&self, disposal: Disposal) -> Result<(), StoreError> {
        if disposal == Disposal::Keep {
            return Ok(());
        }
        let failed = |path: &Path, error: io::Error| {
            StoreError::new(ErrorKind::Other, format!("cannot erase {}", path.display())).caused_by(error)
        };

        // The blobs are first, because that step reads their index.
        let blobs = self.file(DataFile::Blobs);
        let mut result = self.erase_blobs(&blobs).map_err(|error| failed(&blobs, error));
        let mut files = self.files_that_are(AtLeave::Disposed);
        if result.is_err() {
            // The index stays with its blobs, and shows that the erasure has failed.
            files.retain(|file| file.kind != Kind::File(DataFile::Records));
        }
        for file in files {
            result = result.and(erase(&file).map_err(|error| failed(&file.path, error)));
        }
        result.and(sync_dir(self.path()).map_err(|error| failed(self.path(), error)))
    }

    /// Erases the blobs in `dir` that the index has. The handoff has covered no other file there, and a store
    /// that was set aside may need its chunks.
    fn erase_blobs(&self, dir: &Path) -> io::Result<()> {
        if !dir.is_dir() {
            return Ok(());
        }
        let entries = read_entries(&self.file(DataFile::Records)).map_err(io::Error::other)?;
        let indexed: BTreeSet<String> = entries.iter().map(|entry| entry.key.id().to_string()).collect();

        for name in Kind::File(DataFile::Blobs).entries_in(dir)?.own {
            let path = dir.join(name);
            // The marker of a pending blob is a second name of its file, with an extension.
            if indexed.contains(&*path.file_stem().unwrap_or_default().to_string_lossy()) {
                fs::remove_file(&path)?;
            }
        }
        sync_dir(dir)?;
        if !dir.is_symlink() {
            // This fails for a mount, and if files remain.
            let _ = fs::remove_dir(dir);
        }
        Ok(())
    }

    /// Moves the remaining data to the directory `unfinished`, erases the key, and gives the directory its
    /// name. `erased` is the result of the erasure. The files that it has left are archived, so that they
    /// don't keep the daemon from starting.
    fn fill_archive(&self, unfinished: &Path, erased: Result<(), StoreError>) -> Result<(), StoreError> {
        let mut results = Vec::new();
        for file in own_files(self.path(), is_archivable) {
            if file.kind.at_leave() != AtLeave::DisposedByIndex {
                results.push(self.move_into(&file, unfinished));
            } else if !file.path.is_symlink() {
                // A mount can't move. Like a link, it stays for the next membership.
                let _ = self.move_into(&file, unfinished);
            }
        }

        // The private key is removed last, because a daemon refuses to start with credentials but no key.
        let mut files = self.files_that_are(AtLeave::Erased);
        files.sort_by_key(|file| file.kind == Kind::File(DataFile::IdentityKey));
        // A file that can't be removed must not keep the key on the disk, so no error ends this loop.
        results.extend(files.iter().map(|file| self.remove(&file.name)));

        results.into_iter().collect::<Result<(), StoreError>>()?;
        self.rename(unfinished, &unfinished.with_extension(""))?;
        erased
    }
}

fn is_archivable(kind: Kind) -> bool {
    match kind.at_leave() {
        AtLeave::Disposed | AtLeave::DisposedByIndex | AtLeave::Archived => true,
        AtLeave::Stays | AtLeave::Erased => false,
    }
}

/// Erases a file, or our files in a directory. A link is refused, because its removal would only hide the data.
fn erase(file: &OwnFile) -> io::Result<()> {
    if file.path.is_symlink() {
        return Err(io::Error::other("it is a link"));
    }
    if !file.kind.is_dir() {
        return fs::remove_file(&file.path);
    }
    let entries = file.kind.entries_in(&file.path)?;
    for name in &entries.own {
        fs::remove_file(file.path.join(name))?;
    }
    if entries.has_foreign { sync_dir(&file.path) } else { fs::remove_dir(&file.path) }
}
