//! The bytes of blobs: one plain file each, named by the record's id, in one directory.
//!
//! A file counts only once its index row is committed. So a batch writes and syncs its files *before* the commit, and removes
//! files *after* it. A crash in between leaves an *orphan*, a file without a row, which the next start removes. No file needs a
//! temporary name, and the space of a deleted blob returns at once, without a compaction.
//!
//! The files of a batch and their directory are synced concurrently. The file system then joins the fsyncs into a few commits of
//! its journal, which is about as fast as appending to one file, and three times faster than one fsync after the other.
//!
//! A blob leaves the page cache once it is synced or read. A large file then displaces nothing that the user works with, and its
//! next chunks reuse the same pages.

use chinwag_base::limits::BLOB_BYTES_MAX;
use chinwag_dht::{Blob, Id};
use chinwag_os::fs::{create_private_dir, drop_from_cache, private_options, rename, sync_dir};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::thread::{self, Builder};

/// Files that are synced at a time, each by a thread. A batch of large blobs has fewer.
pub(super) const CONCURRENT_SYNCS_MAX: usize = 16;
/// The most orphans that a start takes for the remains of a crash: about one batch.
const CRASH_ORPHANS_MAX: usize = CONCURRENT_SYNCS_MAX;

/// The directory of the blobs. It is created with the first one.
#[derive(Debug, Clone)]
pub(crate) struct BlobFiles {
    dir: PathBuf,
    data_dir: PathBuf,
}

impl BlobFiles {
    /// The blobs whose index is the database at `records`.
    pub(crate) fn beside(records: &Path) -> Self {
        let data_dir = records.parent().unwrap_or(records).to_owned();
        BlobFiles { dir: data_dir.join("blobs"), data_dir }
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

    /// Reads and hashes a file; `None` if it is missing, or if reading it fails twice, as on a bad sector. The blob is then
    /// repaired from another owner. A failure to open the file is an error, because it says nothing about the bytes.
    pub(super) fn read(&self, id: &Id) -> io::Result<Option<Blob>> {
        let Some(mut file) = if_exists(File::open(self.path(id)))? else { return Ok(None) };
        // One byte too many is enough to give an overlong file the wrong hash.
        let mut bytes = vec![0; file.metadata()?.len().min(BLOB_BYTES_MAX as u64 + 1) as usize];
        let is_read = file.read_exact(&mut bytes).is_ok()
            || file.rewind().is_ok() && file.read_exact(&mut bytes).is_ok();
        drop_from_cache(&file);
        Ok(is_read.then(|| Blob::new(bytes)))
    }

    /// Makes at most [`CONCURRENT_SYNCS_MAX`] blobs durable. Appends the ids of the files that it creates to `created`, also if
    /// it fails.
    pub(super) fn write(&self, blobs: &[(Id, &Blob)], created: &mut Vec<Id>) -> io::Result<()> {
        if !self.dir.is_dir() {
            create_private_dir(&self.dir)?;
            sync_dir(&self.data_dir)?;
        }
        thread::scope(|scope| {
            let mut syncs = Vec::new();
            for (id, blob) in blobs {
                let file = self.write_unsynced(id, blob, created)?;
                syncs.push(
                    Builder::new()
                        .name("blob-sync".into())
                        .spawn_scoped(scope, move || file.sync_data().inspect(|()| drop_from_cache(&file)))?,
                );
            }
            sync_dir(&self.dir)?;
            syncs
                .into_iter()
                .try_for_each(|sync| sync.join().expect("a result, because an fsync doesn't panic"))
        })
    }

    fn write_unsynced(&self, id: &Id, blob: &Blob, created: &mut Vec<Id>) -> io::Result<File> {
        let path = self.path(id);
        let create = || private_options().write(true).create_new(true).open(&path);
        let mut file = match create() {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                // An earlier batch may have acknowledged this file, and a crash while rewriting it would lose the blob.
                if self.read(id)?.as_ref() == Some(blob) {
                    return private_options().write(true).open(&path);
                }
                fs::remove_file(&path)?;
                create()?
            }
            file => file?,
        };
        created.push(*id);
        file.write_all(blob)?;
        Ok(file)
    }

    /// Removes a file, if it exists. Errors are ignored: the file is an orphan then, and the next start tries again.
    pub(super) fn remove(&self, id: &Id) {
        let _ = fs::remove_file(self.path(id));
    }

    /// Where orphans are kept. It is inside the directory of the blobs, which may be on another disk.
    pub(crate) fn orphans_dir(&self) -> PathBuf {
        self.dir.join("orphans")
    }

    /// Removes the few orphans that a crash leaves. More of them mean an outdated index, and may be the only copies, so they move
    /// to [`BlobFiles::orphans_dir`]. Returns how many have moved. A file that can't be moved stays for the next start.
    pub(super) fn clear_orphans(&self, orphans: &BTreeSet<Id>) -> usize {
        let aside = self.orphans_dir();
        // If the directory exists, these may be the rest of an interrupted move.
        if orphans.len() <= CRASH_ORPHANS_MAX && !aside.exists() {
            orphans.iter().for_each(|id| self.remove(id));
            return 0;
        }
        let _ = create_private_dir(&aside);
        let len = |path: &Path| fs::metadata(path).map_or(0, |meta| meta.len());
        let mut moved = 0;
        for id in orphans {
            let (from, to) = (self.path(id), aside.join(id.to_string()));
            // A half-written file must not replace a whole one.
            if len(&from) < len(&to) {
                self.remove(id);
            } else if rename(&from, &to).is_ok() {
                moved += 1;
            }
        }
        moved
    }

    /// The ids of all files. Files with other names are not ours, and are ignored.
    pub(super) fn ids(&self) -> io::Result<BTreeSet<Id>> {
        // The link's disk may not be mounted. A start without the files would report them all as lost.
        if self.dir.is_symlink() {
            fs::metadata(&self.dir)?;
        }
        let mut ids = BTreeSet::new();
        for entry in if_exists(fs::read_dir(&self.dir))?.into_iter().flatten() {
            let name = entry?.file_name();
            let bytes = name.to_str().and_then(chinwag_base::hex::decode);
            ids.extend(bytes.and_then(|bytes| <[u8; 32]>::try_from(bytes).ok()).map(Id::from_bytes));
        }
        Ok(ids)
    }

    /// `name`, with a number appended if the data directory has an entry of that name.
    fn unused_name(&self, name: &str) -> String {
        let (mut unused, mut number) = (name.to_owned(), 1);
        while self.data_dir.join(&unused).symlink_metadata().is_ok() {
            number += 1;
            unused = format!("{name}.{number}");
        }
        unused
    }

    /// Renames the directory to `name`, if it exists. If that name is taken, a number is appended.
    pub(crate) fn set_aside(&self, name: &str) -> io::Result<()> {
        if !self.dir.exists() {
            return Ok(());
        }
        let aside = self.dir.with_file_name(self.unused_name(name));
        rename(&self.dir, &aside)?;
        sync_dir(&self.data_dir)
    }
}

fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
