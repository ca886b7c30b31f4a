//! Erases or archives a member's files after it has left its overlay.
//!
//! Each leave erases the files of the membership itself, such as the node's private key, its name and the
//! member list. The secret of the HTTP tokens is among them, because a program with a token for one overlay
//! must not get into the next. [`Disposal`] decides about the overlay's data.
//!
//! The files that are kept move to the *archive*, the directory `left-ID`. It stays even if it is empty,
//! because it shows later starts and commands that the member has left. It is created first, with an
//! extension that names the disposal, and gets its name last. So a start completes an interrupted leave.

use super::archive::JOINED;
use super::{DataDir, http_secret, ports};
use crate::dht::read_entries;
use crate::error::{ErrorKind, StoreError};
use crate::layout::{
    ARCHIVE_PREFIX, ASIDE, DataFile, OLD_OVERLAY, REPLACED_PREFIX, SALVAGED_PREFIX, matching_paths,
};
use crate::unsent;
use chinwag_base::NodeId;
use chinwag_os::fs::sync_dir;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The files that a leave erases or archives, by the beginning of their names.
/// The store is first, so that a check of a half-moved directory finds no index without its blobs.
const DATA_FILES: [&str; 15] = [
    "store.redb",
    "records",
    "store",
    "history",
    "past",
    "ages",
    "scrub",
    "matrix",
    "services.json",
    "snapshots",
    REPLACED_PREFIX,
    OLD_OVERLAY,
    unsent::PREFIX,
    "root.key",
    "root-",
];
const BLOBS: &str = "blobs";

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
        for disposal in [Disposal::Keep, Disposal::Erase] {
            let suffix = format!(".{}", disposal.extension());
            for unfinished in matching_paths(self.path(), ARCHIVE_PREFIX, &suffix) {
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
        let suffix = format!(".{}", Disposal::Erase.extension());
        !matching_paths(self.path(), ARCHIVE_PREFIX, &suffix).is_empty()
    }

    /// The names of the files that no handoff covers, and that may be the only copy:
    /// root keys, unsent keys, and the files that a join or a repair has set aside.
    pub fn irreplaceable_files(&self) -> Vec<String> {
        let mut names = self.names_starting_with(&DATA_FILES);
        names.retain(|name| is_irreplaceable(name));
        names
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
        let blobs = self.path().join(BLOBS);
        let mut result = self.erase_blobs(&blobs).map_err(|error| failed(&blobs, error));
        let mut names = self.names_starting_with(&DATA_FILES);
        names.retain(|name| !is_irreplaceable(name));
        if result.is_err() {
            // The index stays with its blobs, and shows that the erasure has failed.
            names.retain(|name| *name != DataFile::Records.to_string());
        }
        for name in names {
            let path = self.path().join(name);
            result = result.and(erase(&path).map_err(|error| failed(&path, error)));
        }
        result.and(sync_dir(self.path()).map_err(|error| failed(self.path(), error)))
    }

    /// Erases the blobs in `dir` that the index has. The handoff has covered no other file there, and a store
    /// that was set aside may need its chunks.
    fn erase_blobs(&self, dir: &Path) -> io::Result<()> {
        if !dir.exists() {
            return Ok(());
        }
        let entries = read_entries(&self.file(DataFile::Records)).map_err(io::Error::other)?;
        let indexed: BTreeSet<String> = entries.iter().map(|entry| entry.key.id().to_string()).collect();

        for entry in dir.read_dir()? {
            let path = entry?.path();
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
        for file in self.names_starting_with(&DATA_FILES) {
            results.push(self.rename(&self.path().join(&file), &unfinished.join(&file)));
        }
        let blobs = self.path().join(BLOBS);
        if !blobs.is_symlink() {
            // A mount can't move. Like a link, it stays for the next membership.
            let _ = self.rename(&blobs, &unfinished.join(BLOBS));
        }
        results.extend(self.names_starting_with(&["identity-"]).iter().map(|old_key| self.remove(old_key)));
        results.push(self.erase_identity());
        results.into_iter().collect::<Result<(), StoreError>>()?;
        self.rename(unfinished, &unfinished.with_extension(""))?;
        erased
    }

    fn erase_identity(&self) -> Result<(), StoreError> {
        let exists = |file: &&str| self.path().join(file).exists();
        // The private key is removed last, because a daemon refuses to start with credentials but no key.
        let identity = [
            http_secret::FILE,
            ports::FILE,
            super::relays::FILE,
            "last-seen",
            JOINED,
            super::first_sync::FILE,
            "overlay.toml",
            "members",
            "name",
            "identity.key",
        ];
        let mut first_failure = None;
        for file in identity.into_iter().filter(exists) {
            // A file that can't be removed must not keep the key on the disk.
            if let Err(failure) = self.remove(file) {
                first_failure.get_or_insert(failure);
            }
        }
        first_failure.map_or(Ok(()), Err)
    }
}

fn is_irreplaceable(name: &str) -> bool {
    let is_database = name.starts_with("store") || name.starts_with("records");
    let is_set_aside = is_database && (name.contains("-before-join") || name.contains(ASIDE));
    let prefixes = [SALVAGED_PREFIX, OLD_OVERLAY, unsent::PREFIX, "root"];
    is_set_aside || prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// Erases a file or a directory. A link is refused, because its removal would only hide the data.
fn erase(path: &Path) -> io::Result<()> {
    let about = path.symlink_metadata()?;
    if about.is_symlink() {
        return Err(io::Error::other("it is a link"));
    }
    if about.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
}
