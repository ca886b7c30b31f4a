//! The bytes of blobs: one plain file each, named by the record's id, in one directory.
//!
//! A file counts only once its index row is committed. So a batch writes and syncs its files *before* the
//! commit, and removes files *after* it. Meanwhile a *marker*, `ID.pending`, stands beside each of these
//! files, and the next start removes a marked file that has no row. Any other file without a row is
//! *unindexed*: its index is lost, outdated or from an earlier membership.
//! It may be the only copy of a chunk, so it stays.
//!
//! The directory may be a mount or a link. `presence.rs` decides whether its disk is there.
//!
//! The files of a batch and their directory are synced together, by [`sync_files`].
//!
//! A blob leaves the page cache once it is read, and one that this node has put once it is synced. A large
//! file then displaces little, and its next chunks reuse the same pages. A blob from another member stays,
//! because a get often follows. Any blob of up to 4 KiB stays too, because each count of copies reads the
//! manifests of all files.

use super::verified::VerifiedBlobs;
use crate::disk;
use chinwag_base::limits::BLOB_BYTES_MAX;
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_dht::{Blob, Id, RecordKey};
use chinwag_os::fs::{create_private_dir, drop_from_cache, private_options, rename, sync_dir, sync_files};
use chinwag_os::{clock, lock};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Files that are open and synced at a time. A batch of large blobs has half as many.
pub(super) const CONCURRENT_SYNCS_MAX: usize = 64;
/// A blob up to this size stays in the page cache.
const CACHED_BYTES_MAX: usize = 4_096;
const MARKER_SUFFIX: &str = ".pending";
/// The mtime of a file that is known to be damaged, in 1990. This mark outlasts a restart, needs no room,
/// and ends when the file is written again or has the right hash.
const DAMAGED_MTIME: Duration = Duration::from_secs(631_152_000);

/// The directory of the blobs. It is created with the first one.
#[derive(Debug, Clone)]
pub(super) struct BlobFiles {
    dir: PathBuf,
    data_dir: PathBuf,
    verified: Arc<Mutex<VerifiedBlobs>>,
}

impl BlobFiles {
    /// The blobs whose index is the database at `records`.
    pub(super) fn beside(records: &Path) -> Self {
        let data_dir = records.parent().unwrap_or(records).to_owned();
        BlobFiles { dir: data_dir.join("blobs"), data_dir, verified: Arc::default() }
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The directory whose free space limits the blobs. That of the blobs may be a link to another disk.
    pub(super) fn existing_dir(&self) -> &Path {
        if self.dir.is_dir() { &self.dir } else { &self.data_dir }
    }

    pub(super) fn path(&self, id: &Id) -> PathBuf {
        self.dir.join(id.to_string())
    }

    pub(super) fn create_dir(&self) -> io::Result<()> {
        if !self.dir.is_dir() {
            create_private_dir(&self.dir)?;
            sync_dir(&self.data_dir)?;
        }
        Ok(())
    }

    /// Writes and removes a file of the largest blob's size, also beside the index, which may be on another
    /// disk.
    pub(super) fn probe(&self) -> io::Result<()> {
        self.create_dir()?;
        disk::probe(&self.dir.join(".probe"), BLOB_BYTES_MAX)?;
        disk::probe(&self.data_dir.join(".probe"), BLOB_BYTES_MAX)
    }

    /// Continues without the absent disk, in the directory that is there now.
    pub(super) fn give_up_disk(&self) -> io::Result<()> {
        if self.dir.is_symlink() && !self.dir.is_dir() {
            rename(&self.dir, self.dir.with_extension("absent"))?;
        }
        self.create_dir()
    }

    /// Reads and hashes a file. A wrong hash, and `None` for a missing file, are damage, which another owner
    /// repairs. So they are returned only by a second attempt.
    ///
    /// # Errors
    /// If the file can't be opened, which says nothing about the bytes.
    pub(super) fn read(&self, id: &Id) -> io::Result<Option<Blob>> {
        lock(&self.verified).remove(id);
        let mut blob = None;
        for _ in 0..2 {
            blob = self.read_once(id)?;
            if blob.as_ref().is_some_and(|blob| RecordKey::Blob(blob.hash()).id() == *id) {
                if self.is_marked_as_damaged(id) {
                    self.set_modified(id, SystemTime::now());
                }
                self.mark_verified(id);
                return Ok(blob);
            }
        }
        self.set_modified(id, UNIX_EPOCH + DAMAGED_MTIME);
        Ok(blob)
    }

    /// Errors are ignored, because a read-only disk must still serve its blobs.
    fn set_modified(&self, id: &Id, time: SystemTime) {
        let file = File::options().write(true).open(self.path(id));
        let _ = file.and_then(|file| file.set_modified(time));
    }

    pub(super) fn is_marked_as_damaged(&self, id: &Id) -> bool {
        let modified = fs::metadata(self.path(id)).and_then(|about| about.modified());
        modified.is_ok_and(|time| time == UNIX_EPOCH + DAMAGED_MTIME)
    }

    /// The length of a file that has the right hash. It is read unless that is known (`verified.rs`).
    pub(super) fn intact_len(&self, id: &Id) -> Option<usize> {
        let about = File::open(self.path(id)).ok()?.metadata().ok()?;
        if lock(&self.verified).contains(id, about.modified().ok()?, clock::now()) {
            return Some(about.len() as usize);
        }
        let blob = self.read(id).ok()??;
        (RecordKey::Blob(blob.hash()).id() == *id).then(|| blob.len())
    }

    fn mark_verified(&self, id: &Id) {
        if let Ok(modified) = fs::metadata(self.path(id)).and_then(|about| about.modified()) {
            lock(&self.verified).insert(*id, modified, clock::now());
        }
    }

    fn read_once(&self, id: &Id) -> io::Result<Option<Blob>> {
        let Some(file) = if_exists(File::open(self.path(id)))? else { return Ok(None) };
        // One byte too many is enough to give an overlong file the wrong hash.
        let len_max = BLOB_BYTES_MAX as u64 + 1;
        // The length is only a hint: a FUSE file system may report 0 for a new file.
        let mut bytes = Vec::with_capacity(file.metadata()?.len().min(len_max) as usize);
        // A bad sector is damage like any other: the bytes before it have the wrong hash.
        if let Err(error) = (&file).take(len_max).read_to_end(&mut bytes) {
            tracing::debug!(target: "chinwag::store", %id, %error, "cannot read a blob");
        }
        if bytes.len() > CACHED_BYTES_MAX {
            drop_from_cache(&file);
        }
        Ok(Some(Blob::new(bytes)))
    }

    /// Makes at most [`CONCURRENT_SYNCS_MAX`] blobs durable. Marks the files that it creates, and appends
    /// their ids to `created`, also if it fails. Each blob comes with whether it stays in the page cache.
    pub(super) fn write(&self, blobs: &[(Id, &Blob, bool)], created: &mut Vec<Id>) -> io::Result<()> {
        let write = |&(id, blob, _): &(Id, &Blob, bool)| {
            let (mut file, missing) = self.open_for_write(&id, blob, created)?;
            file.write_all(missing)?;
            Ok(file)
        };
        let files = sync_files(&self.dir, blobs.iter().map(write))?;
        for (file, (id, blob, stays_cached)) in files.iter().zip(blobs) {
            self.mark_verified(id);
            if !stays_cached && blob.len() > CACHED_BYTES_MAX {
                drop_from_cache(file);
            }
        }
        Ok(())
    }

    /// Returns the file of a blob, and the bytes that it lacks: all or none.
    fn open_for_write<'a>(
        &self,
        id: &Id,
        blob: &'a Blob,
        created: &mut Vec<Id>,
    ) -> io::Result<(File, &'a [u8])> {
        let path = self.path(id);
        if path.try_exists()? {
            // The file may be the only copy, and a crash while rewriting it would lose the blob.
            if self.read(id)?.as_ref() == Some(blob) {
                return Ok((private_options().write(true).open(&path)?, &[]));
            }
            fs::remove_file(&path)?;
        }
        created.push(*id);
        // The marker is a second name of the file, because an inode of its own costs as much as the write.
        // FAT has no links.
        self.unmark(id);
        self.mark(id)?;
        let is_linked = fs::hard_link(self.marker_path(id), &path).is_ok();
        // A FUSE file system may cache the length of each name,
        // and show a write only under the name that made it.
        Ok((private_options().write(true).create_new(!is_linked).open(&path)?, blob))
    }

    /// Removes a file, if it exists. Errors are ignored: the next start finds the file unindexed.
    pub(super) fn remove(&self, id: &Id) {
        if let Err(error) = if_exists(fs::remove_file(self.path(id))) {
            tracing::debug!(target: "chinwag::store", %id, %error, "cannot delete a blob");
        }
    }

    fn marker_path(&self, id: &Id) -> PathBuf {
        self.dir.join(format!("{id}{MARKER_SUFFIX}"))
    }

    fn mark(&self, id: &Id) -> io::Result<File> {
        private_options().write(true).create(true).open(self.marker_path(id))
    }

    /// Durably marks files whose rows are about to be deleted.
    ///
    /// # Errors
    /// If the directory can't be changed, so that the files would outlast their rows. A full disk is no
    /// error, because it must not prevent a deletion.
    pub(super) fn mark_for_removal(&self, ids: &[Id]) -> Result<(), DiskError> {
        if ids.is_empty() {
            return Ok(());
        }
        let marked = ids.iter().try_for_each(|id| self.mark(id).map(drop)).and_then(|()| sync_dir(&self.dir));
        match marked.map_err(DiskError::from) {
            Err(error) if error.kind() == DiskErrorKind::Full => Ok(()),
            result => result,
        }
    }

    pub(super) fn unmark(&self, id: &Id) {
        let _ = fs::remove_file(self.marker_path(id));
    }

    /// Removes the markers that a crash has left, and the marked files among `without_row` unless the index
    /// is new. Returns the sizes of the remaining files.
    pub(super) fn recover(
        &self,
        mut without_row: BTreeSet<Id>,
        is_index_new: bool,
    ) -> io::Result<BTreeMap<Id, usize>> {
        for id in self.ids_before(MARKER_SUFFIX)? {
            if !is_index_new && without_row.remove(&id) {
                self.remove(&id);
            }
            self.unmark(&id);
        }
        let len = |id: &Id| fs::metadata(self.path(id)).map_or(0, |meta| meta.len() as usize);
        Ok(without_row.iter().map(|id| (*id, len(id))).collect())
    }

    /// The ids of all files. Files with other names are not ours, and are ignored.
    pub(super) fn ids(&self) -> io::Result<BTreeSet<Id>> {
        self.ids_before("")
    }

    fn ids_before(&self, suffix: &str) -> io::Result<BTreeSet<Id>> {
        // The link's disk may not be mounted. A start without the files would report them all as lost.
        if self.dir.is_symlink() {
            fs::metadata(&self.dir)?;
        }
        let mut ids = BTreeSet::new();
        for entry in if_exists(fs::read_dir(&self.dir))?.into_iter().flatten() {
            let name = entry?.file_name();
            let bytes = name.to_str().and_then(|name| chinwag_base::hex::decode(name.strip_suffix(suffix)?));
            ids.extend(bytes.and_then(|bytes| <[u8; 32]>::try_from(bytes).ok()).map(Id::from_bytes));
        }
        Ok(ids)
    }
}

fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
