//! Fault injection for tests: a file that fails on demand, and direct changes to a database.

use chinwag_os::fs::{FileId, id_and_len};
use redb::backends::FileBackend;
use redb::{BackendError, Database, StorageBackend, WriteTransaction};
use std::cell::RefCell;
use std::fs::OpenOptions;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

/// Changes a closed database, and creates it if it is missing.
pub(crate) fn alter(path: &Path, change: impl FnOnce(&WriteTransaction)) {
    let db = Database::create(path).unwrap();
    let txn = db.begin_write().unwrap();
    change(&txn);
    txn.commit().unwrap();
}

thread_local! {
    /// A file, its unreadable bytes, and the number of reads that will still fail.
    static UNREADABLE: RefCell<Option<(FileId, Range<u64>, usize)>> = const { RefCell::new(None) };
}

/// Makes this thread's next `failures` reads of these `bytes` by a `BlockReader` fail. The fault follows the
/// file through a rename, and replaces any earlier one.
pub(crate) fn make_unreadable(path: &Path, bytes: Range<u64>, failures: usize) {
    UNREADABLE.set(Some((id_and_len(path).unwrap().0, bytes, failures)));
}

pub(super) fn is_unreadable(path: &Path, read: Range<u64>) -> bool {
    UNREADABLE.with_borrow_mut(|fault| {
        let Some((file, bytes, failures @ 1..)) = fault else { return false };
        let overlaps = read.start < bytes.end && bytes.start < read.end;
        let fails = overlaps && id_and_len(path).is_ok_and(|(id, _)| id == *file);
        *failures -= usize::from(fails);
        fails
    })
}

/// Makes the database at `path` need room to open, as on btrfs, and takes or returns that room.
pub(crate) fn set_room_to_open(path: &Path, has_room: bool) {
    let marker = path.with_extension("full");
    if has_room { std::fs::remove_file(marker) } else { std::fs::write(marker, "") }.unwrap();
}

pub(super) fn check_room_to_open(path: &Path) -> io::Result<()> {
    if path.with_extension("full").exists() { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
}

/// The active faults, shared with every database that was opened with them.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    /// The number of upcoming reads that fail.
    pub(crate) reads: AtomicUsize,
    /// While set, writes fail with `StorageFull`.
    pub(crate) is_full: AtomicBool,
    /// While set, an fsync fails with `StorageFull`.
    pub(crate) is_full_at_sync: AtomicBool,
    /// The number of fsyncs so far.
    pub(crate) syncs: AtomicUsize,
    /// While set, a write panics, as redb does on corrupt pages.
    pub(crate) panics: AtomicBool,
    /// Writes block while a test holds this lock.
    pub(crate) hangs: Mutex<()>,
    /// Only the writes of checkpoints block while a test holds this lock.
    pub(crate) checkpoint_hangs: Mutex<()>,
    /// The number of times that the file was opened.
    pub(crate) opened: AtomicUsize,
}

#[derive(Debug)]
struct FaultyFile {
    file: Box<dyn StorageBackend>,
    faults: Arc<Faults>,
}

impl Faults {
    /// Opens the database at `path` on a file that has these faults.
    pub(crate) fn open(self: &Arc<Self>, path: &Path) -> Result<Database, String> {
        self.opened.fetch_add(1, SeqCst);
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path);
        let file = FileBackend::new(file.map_err(|e| e.to_string())?);
        let backend = self.wrap(Box::new(file));
        // Without a cache, so that every read reaches the file.
        redb::Builder::new().set_cache_size(0).create_with_backend(backend).map_err(|e| e.to_string())
    }

    /// Wraps a file so that it has these faults.
    pub(crate) fn wrap(self: &Arc<Self>, file: Box<dyn StorageBackend>) -> impl StorageBackend + use<> {
        FaultyFile { file, faults: self.clone() }
    }

    /// The number of reads that will still fail.
    pub(crate) fn reads_left(&self) -> usize {
        self.reads.load(SeqCst)
    }
}

impl FaultyFile {
    fn check_writable(&self) -> io::Result<()> {
        assert!(!self.faults.panics.load(SeqCst), "the pages are inconsistent");
        if self.faults.is_full.load(SeqCst) { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

impl StorageBackend for FaultyFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        if self.faults.reads.try_update(SeqCst, SeqCst, |left| left.checked_sub(1)).is_ok() {
            return Err(io::Error::other("the sector cannot be read").into());
        }
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.check_writable()?;
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.faults.syncs.fetch_add(1, SeqCst);
        if self.faults.is_full_at_sync.load(SeqCst) {
            return Err(io::Error::from(io::ErrorKind::StorageFull).into());
        }
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        drop(self.faults.hangs.lock().unwrap());
        if std::thread::current().name() == Some("checkpoint") {
            drop(self.faults.checkpoint_hangs.lock().unwrap());
        }
        self.check_writable()?;
        self.file.write(offset, data)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }
}
