//! A daemon's data directory: its keys, its credentials and its databases.
//!
//! `layout.rs` has the table of its files. All are private to their user, except perhaps `config.toml`.
//!
//! Each file is written under a temporary name, synced and renamed, so a crash leaves either the old or the
//! new content. `store.end` and the files that [`crate::plain_file`] writes are never synced: damaged parts
//! are ignored, and the daemon does without them.

mod archive;
mod credentials;
mod examine;
mod first_sync;
mod foreign;
mod group_access;
mod http_secret;
mod keys;
mod leave;
mod locking;
pub(crate) mod missing;
mod ports;
mod relays;

pub use credentials::Credentials;
pub use group_access::restrict_to_owner;
pub use leave::Disposal;
pub use locking::LockHolder;

use crate::error::{ErrorKind, StoreError, disk_full, is_disk_full, write_failed};
use crate::format::{self, FORMAT};
use crate::layout::{DataFile, FileGroup, Kind, names_in};
use crate::{dht, disk, members, repair, state};
use chinwag_base::limits::FREE_BYTES_MIN;
use chinwag_base::{Generation, OverlayId};
use chinwag_membership::StoredMembers;
use chinwag_os::fs::{create_private_dir_all, open_private, real_path, replace, sync_dir};
use chinwag_os::lock;
use serde::Serialize;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// The size limit of key files and `overlay.toml`.
/// A grant takes less than a kilobyte, so a larger file is damaged.
const SMALL_FILE_BYTES_MAX: u64 = 64 * 1024;

/// A data directory, locked by this process.
#[derive(Debug)]
pub struct DataDir {
    dir: PathBuf,
    /// The locked file `lock`. The system releases the lock when the process ends, even after a crash.
    lock: Mutex<Option<File>>,
}

impl DataDir {
    /// Opens and locks `dir`. Creates it with mode 0700 if it is missing,
    /// and converts the files of an older release.
    ///
    /// # Errors
    /// If another process holds the lock (the message contains its pid), the directory can't be created or
    /// written, or one of its files is newer, too old, or can't be converted. Also as
    /// [`check_not_foreign`](Self::check_not_foreign).
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        let failed = |what: &str, error: std::io::Error| {
            if is_disk_full(&error) {
                return disk_full(dir, &error);
            }
            StoreError::new(ErrorKind::DirectoryUnusable, format!("cannot {what} {}", dir.display()))
                .caused_by(error)
        };

        DataDir::unlocked(dir).check_not_foreign()?;
        format::check_supported(dir)?;
        create_private_dir_all(dir).map_err(|e| failed("create", e))?;
        let dir = real_path(dir).map_err(|e| failed("open", e))?;

        let lock_path = dir.join(DataFile::Lock.to_string());
        let lock = open_private(&lock_path).map_err(|e| failed("write to", e))?;
        match locking::acquire(&lock, &lock_path) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(locking::in_use(&dir, &lock_path)),
            Err(TryLockError::Error(error)) => return Err(failed("lock", error)),
        }

        let data_dir = DataDir { dir, lock: Mutex::new(Some(lock)) };
        repair::finish(data_dir.path())?;
        format::migrate(data_dir.path())?;
        data_dir.finish_archive()?;
        Ok(data_dir)
    }

    /// Refers to `dir` without creating, locking or converting it. A daemon may be using it.
    pub fn unlocked(dir: &Path) -> Self {
        DataDir { dir: dir.to_owned(), lock: Mutex::new(None) }
    }

    /// The process that holds the directory's lock, if one does. The call makes no concurrent
    /// [`open`](Self::open) fail.
    pub fn lock_holder(&self) -> Option<LockHolder> {
        locking::holder(&self.file(DataFile::Lock))
    }

    /// Releases the lock. This process must not write to the directory afterwards.
    pub fn release(&self) {
        lock(&self.lock).take();
    }

    /// Whether the directory was deleted under the running daemon.
    pub(crate) fn is_deleted(&self) -> bool {
        let lock = lock(&self.lock);
        lock.as_ref().is_some_and(chinwag_os::fs::is_deleted)
    }

    pub fn path(&self) -> &Path {
        &self.dir
    }

    pub fn file(&self, file: DataFile) -> PathBuf {
        self.dir.join(file.name())
    }

    /// The existing files of a group. The list is empty if the directory can't be read.
    pub fn list(&self, group: FileGroup) -> Vec<PathBuf> {
        group.paths_in(&self.dir)
    }

    /// The files that may have a secret key, also those of earlier memberships and a user's copies.
    pub fn key_files(&self) -> Vec<PathBuf> {
        names_in(&self.dir).filter(|name| name.ends_with(".key")).map(|name| self.dir.join(name)).collect()
    }

    fn remove(&self, file: &str) -> Result<(), StoreError> {
        let path = self.dir.join(file);
        fs::remove_file(&path).and_then(|()| sync_dir(&self.dir)).map_err(|e| {
            StoreError::new(ErrorKind::Other, format!("cannot remove {}", path.display())).caused_by(e)
        })
    }

    /// Reads the members of `overlay`. `None` if the file is missing, or is left from another overlay.
    ///
    /// # Errors
    /// If the file can't be read, has another format or is damaged.
    pub fn members(&self, overlay: OverlayId) -> Result<Option<StoredMembers>, StoreError> {
        members::read(&self.file(DataFile::Members), overlay)
    }

    /// Durably replaces `services.json` by an object with the fields `format` and `services`.
    pub fn save_services(&self, services: &impl Serialize) -> io::Result<()> {
        #[derive(Serialize)]
        struct ServicesFile<S> {
            format: u64,
            services: S,
        }
        let json = serde_json::to_vec_pretty(&ServicesFile { format: FORMAT, services })?;
        self.replace_durably(&self.file(DataFile::Services), &json)
    }

    /// Makes the generation of the next start higher than `floor`. The databases must be closed.
    pub fn raise_generation(&self, floor: Generation) -> Result<(), StoreError> {
        state::raise_generation(&self.file(DataFile::Store), floor)
    }

    /// Whether the disk takes a test write of [`FREE_BYTES_MIN`] bytes.
    pub fn has_room(&self) -> bool {
        disk::probe(&self.path().join(".probe-room"), FREE_BYTES_MIN as usize).is_ok()
    }

    /// Treats the blobs of an absent disk as lost. The databases must be closed.
    pub fn give_up_blob_disk(&self) -> Result<(), StoreError> {
        dht::give_up_disk(&self.file(DataFile::Records))
    }

    /// Records that the peers have returned what a damaged database had lost. Until then a start refuses to
    /// repair that database again.
    pub fn end_repairs(&self) {
        for marker in self.list(FileGroup::Repairs) {
            // If the marker stays, the next start ends its repair again.
            if let Err(error) = fs::remove_file(marker) {
                tracing::debug!(target: "chinwag::store", %error, "cannot delete the marker of a repair");
            }
        }
    }

    fn write(&self, file: &str, bytes: &[u8]) -> Result<(), StoreError> {
        debug_assert!(Kind::of(file).is_some(), "{file} needs a row in the table of `layout.rs`");
        let path = self.dir.join(file);
        self.replace_durably(&path, bytes).map_err(|error| write_failed(&path, &error))
    }

    fn replace_durably(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        replace(path, bytes)?;
        sync_dir(&self.dir)
    }
}

/// Reads a small text file; `None` if it is missing. Invalid UTF-8 is replaced, so that the file's parser
/// reports it like other damage, with the steps for that file.
fn read_small(path: &Path) -> Result<Option<String>, StoreError> {
    let unreadable = |why: String| {
        let message = format!("cannot read {}", path.display());
        StoreError::new(ErrorKind::Unreadable, message).because(why)
    };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(unreadable(e.to_string())),
    };
    let mut bytes = Vec::new();
    file.take(SMALL_FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|e| unreadable(e.to_string()))?;
    if bytes.len() as u64 > SMALL_FILE_BYTES_MAX {
        return Err(unreadable(format!("the file is larger than {SMALL_FILE_BYTES_MAX} bytes")));
    }
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

#[cfg(test)]
mod tests;
