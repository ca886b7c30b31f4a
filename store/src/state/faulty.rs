//! Fault injection for tests: a file that fails on demand, and direct changes to a database.

use super::database::GuardedDatabase;
use redb::backends::FileBackend;
use redb::{Database, StorageBackend, WriteTransaction};
use std::fs::OpenOptions;
use std::io;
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

/// Runs the calling test again in a process of its own, where `abort` must abort it with the hint to move
/// `file` aside. `file` must be in a temporary directory, and get the marker of an abort.
pub(crate) async fn assert_abort_names(file: &str, abort: impl AsyncFnOnce()) {
    const IS_CHILD: &str = "CHINWAG_TEST_ABORT";
    if std::env::var_os(IS_CHILD).is_some() {
        return abort().await;
    }
    let dir = tempfile::tempdir().unwrap();
    let test = std::thread::current();
    let mut child = std::process::Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", test.name().unwrap()]).env(IS_CHILD, "1");
    // Unix reads the first variable, and Windows the second.
    child.env("TMPDIR", dir.path()).env("TMP", dir.path());
    let output = child.output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{output:?}");
    assert!(stderr.contains("move it aside") && stderr.contains(&format!("{file}.damaged")), "{output:?}");
    let mut dirs = dir.path().read_dir().unwrap().map(|entry| entry.unwrap().path());
    assert!(dirs.any(|dir| dir.join(file).with_extension("aborted").exists()), "no marker: {output:?}");
}

/// Panics, and again while unwinding, as redb does on some damaged pages. That aborts the process.
pub(super) fn panic_twice() {
    struct PanicsOnDrop;
    impl Drop for PanicsOnDrop {
        fn drop(&mut self) {
            panic!("the second panic");
        }
    }
    let _guard = PanicsOnDrop;
    panic!("the first panic");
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
    /// While set, a write calls [`panic_twice`].
    pub(crate) aborts: AtomicBool,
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
    pub(crate) fn open(self: &Arc<Self>, path: &Path) -> Result<GuardedDatabase, String> {
        self.opened.fetch_add(1, SeqCst);
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path);
        let file = FileBackend::new(file.map_err(|e| e.to_string())?).map_err(|e| e.to_string())?;
        let backend = self.wrap(Box::new(file));
        // Without a cache, so that every read reaches the file.
        redb::Builder::new()
            .set_cache_size(0)
            .create_with_backend(backend)
            .map(|db| GuardedDatabase::new(db, path))
            .map_err(|e| e.to_string())
    }

    /// Wraps a file so that it has these faults.
    pub(super) fn wrap(self: &Arc<Self>, file: Box<dyn StorageBackend>) -> impl StorageBackend + use<> {
        FaultyFile { file, faults: self.clone() }
    }

    /// The number of reads that will still fail.
    pub(crate) fn reads_left(&self) -> usize {
        self.reads.load(SeqCst)
    }
}

impl FaultyFile {
    fn check_writable(&self) -> io::Result<()> {
        if self.faults.aborts.load(SeqCst) {
            panic_twice();
        }
        assert!(!self.faults.panics.load(SeqCst), "the pages are inconsistent");
        if self.faults.is_full.load(SeqCst) { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

impl StorageBackend for FaultyFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        if self.faults.reads.fetch_update(SeqCst, SeqCst, |left| left.checked_sub(1)).is_ok() {
            return Err(io::Error::other("the sector cannot be read"));
        }
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.faults.syncs.fetch_add(1, SeqCst);
        if self.faults.is_full_at_sync.load(SeqCst) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        drop(self.faults.hangs.lock().unwrap());
        if std::thread::current().name() == Some("checkpoint") {
            drop(self.faults.checkpoint_hangs.lock().unwrap());
        }
        self.check_writable()?;
        self.file.write(offset, data)
    }

    fn close(&self) -> io::Result<()> {
        self.file.close()
    }
}
