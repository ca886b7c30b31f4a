//! Opens redb databases. A database is either intact, or nothing writes to it again.
//!
//! redb verifies no checksum when it reads a page, and a commit on damaged pages can overwrite intact ones or
//! abort the process. So a file is first opened as a *view*, whose writes stay in memory. redb verifies all
//! pages of that view, and then the checksum of each row is verified. Only a file that passes is opened for
//! writing. The caller replaces any other one (`crate::repair`).
//!
//! Wrong bytes and bad [`blocks`] give [`ErrorKind::Damaged`], a full disk [`ErrorKind::DiskFull`], and all
//! other errors [`ErrorKind::DatabaseUnusable`].

pub(crate) mod blocks;
mod copy_on_write;
#[cfg(test)]
pub(crate) mod faulty;
mod file_version;
mod handle;
pub(crate) mod scan;
pub(crate) mod schema;

pub(crate) use handle::DatabaseHandle;

use crate::disk;
use crate::error::{ErrorKind, StoreError, disk_full, format_mismatch, is_disk_full};
use crate::layout::{dir_of, is_missing_or_empty};
use crate::rows::checked_body;
use blocks::BadBlocks;
use chinwag_base::DiskError;
use chinwag_os::fs::{drop_from_cache, open_private, real_path, rename, sync_dir};
use copy_on_write::CopyOnWrite;
use redb::backends::FileBackend;
use redb::{Database, Key, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTable as _};
use redb::{TableDefinition, TableError, TableHandle as _, Value};
use std::fs::File;
use std::io;
use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

/// Metadata of the database; `format` is the version of its tables.
pub(crate) const META: TableDefinition<&str, u64> = TableDefinition::new("meta");

/// The cache of a view. It reads the pages in order, so it only needs the inner pages of a tree.
const VIEW_CACHE_BYTES: usize = 1024 * 1024;

/// Verifies the database at `path` and opens it for writing, or creates it. `cache_bytes` bounds the memory
/// of redb.
///
/// # Errors
/// If the file is unreadable or damaged, or has another format than `format`. The file is left unchanged.
pub(crate) fn open_database(path: &Path, cache_bytes: usize, format: u64) -> Result<Database, StoreError> {
    let file = open_private(path).map_err(|error| access_failed(path, error.into()))?;
    let is_new = file.metadata().is_ok_and(|meta| meta.len() == 0);
    // Windows may refuse to replace a file that is open.
    drop(file);
    if is_new {
        read_guarded(path, || create_database(&real_path(path)?))?;
    } else {
        open_view(path, format)?;
    }
    reopen_database(path, cache_bytes)
}

/// Opens a database for writing that this process has verified before.
pub(crate) fn reopen_database(path: &Path, cache_bytes: usize) -> Result<Database, StoreError> {
    read_guarded(path, || {
        #[cfg(test)]
        faulty::check_room_to_open(path)?;
        let file = FileBackend::new(open_private(path)?);
        Ok(redb::Builder::new().set_cache_size(cache_bytes).create_with_backend(file)?)
    })
}

/// Verifies the database at `path`, and returns a view of it. The file is never changed.
///
/// # Errors
/// As [`open_database`], or if a daemon has the file open.
pub(crate) fn open_view(path: &Path, format: u64) -> Result<Database, StoreError> {
    let view = read_guarded(path, || verify_pages(path))
        .map_err(|error| file_version::mismatch(path).unwrap_or(error))?;
    // The rows of another format may have another shape.
    if let Some(found) = read_guarded(path, || read_format(&view.begin_read()?))?
        && found != format
    {
        return Err(format_mismatch(path, found, format));
    }
    // A write beside a row that was damaged under the running daemon gives their page a right checksum again.
    read_guarded(path, || {
        let txn = view.begin_read()?;
        verify_rows(&txn, schema::ROWS)?;
        verify_rows(&txn, schema::CELLS)?;
        verify_rows(&txn, schema::CHECKPOINT)?;
        verify_rows(&txn, schema::INVITES)?;
        verify_rows(&txn, schema::ACKNOWLEDGED)?;
        verify_rows(&txn, schema::INDEX)?;
        verify_rows(&txn, schema::LOST)
    })?;
    Ok(view)
}

/// Verifies the closed database at `path` as it is on the disk.
///
/// # Errors
/// [`ErrorKind::Damaged`] also if the file is missing.
pub(crate) fn verify(path: &Path, format: u64) -> Result<(), StoreError> {
    if is_missing_or_empty(path) {
        return Err(damaged_database(path, "it was deleted or emptied"));
    }
    // The system's cache may have good pages where the disk has bad ones.
    let file = File::open(path).map_err(|e| unusable_database(path, &e.to_string()))?;
    drop_from_cache(&file);
    open_view(path, format).map(drop)
}

fn verify_pages(path: &Path) -> Result<Database, ReadError> {
    let mut builder = redb::Builder::new();
    builder.set_cache_size(VIEW_CACHE_BYTES).set_check_integrity_on_open(true);
    builder.create_with_backend(CopyOnWrite::open(path, BadBlocks::Fail)?).map_err(|error| {
        match error.into() {
            redb::Error::Corrupted(why) => {
                ReadError::Damaged(format!("its length or a page's checksum is wrong (redb: {why})"))
            }
            error => ReadError::Disk(error),
        }
    })
}

fn verify_rows<K: Key + 'static>(
    txn: &ReadTransaction,
    rows: TableDefinition<K, &[u8]>,
) -> Result<(), ReadError> {
    let Some(rows) = table(txn, rows)? else { return Ok(()) };
    rows.iter()?.try_for_each(|row| checked_body(row?.1.value()).map(drop).map_err(ReadError::Damaged))
}

/// A view of a database whose pages may be damaged.
pub(crate) struct UncheckedView {
    /// It is never dropped, because redb's close commits, and on damaged pages that can abort the process.
    /// This leaks its cache.
    db: ManuallyDrop<Database>,
    file: CopyOnWrite,
    path: PathBuf,
}

impl UncheckedView {
    pub(crate) fn open(path: &Path) -> Result<Self, StoreError> {
        const CACHE_BYTES: usize = 64 * 1024;
        read_guarded(path, || {
            let file = CopyOnWrite::open(path, BadBlocks::AsZeros)?;
            let db = redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(file.clone())?;
            Ok(UncheckedView { db: ManuallyDrop::new(db), file, path: path.to_owned() })
        })
    }

    pub(crate) fn read<T>(
        &self,
        read: impl FnOnce(&ReadTransaction) -> Result<T, ReadError>,
    ) -> Result<T, StoreError> {
        read_guarded(&self.path, || read(&self.db.begin_read()?))
    }
}

impl Drop for UncheckedView {
    fn drop(&mut self) {
        self.file.release();
    }
}

/// Reads the format of a database, which takes only a few pages if that is `expected`. `None` if the file is
/// missing, in use or unreadable, or if damage has changed the number.
pub(crate) fn file_format(path: &Path, expected: u64) -> Option<u64> {
    let found = match catch_damage(path, || redb::ReadOnlyDatabase::open(path)).ok()? {
        Ok(db) => read_guarded(path, move || read_format(&db.begin_read()?)),
        // After a crash, redb reads a database only once it has repaired it.
        Err(redb::DatabaseError::RepairAborted) => UncheckedView::open(path).ok()?.read(read_format),
        Err(_) => return None,
    };
    found.ok()?.filter(|found| *found == expected || read_guarded(path, || verify_pages(path)).is_ok())
}

/// The format of a database; `None` before its first commit. A database that states none is damaged.
fn read_format(txn: &ReadTransaction) -> Result<Option<u64>, ReadError> {
    let Some(meta) = table(txn, META)? else { return Ok(None) };
    let format = meta.get("format")?.ok_or_else(|| ReadError::Damaged("it states no format".to_owned()))?;
    Ok(Some(format.value()))
}

/// Creates the database under another name, because redb can't open a file whose creation was interrupted.
fn create_database(path: &Path) -> Result<(), ReadError> {
    let temporary = path.with_extension("redb.new");
    let file = open_private(&temporary)?;
    file.set_len(0)?;
    drop(redb::Builder::new().create_with_backend(FileBackend::new(file))?);
    rename(&temporary, path)?;
    Ok(sync_dir(&path.with_file_name("."))?)
}

/// Checks that the database has each of these tables, or is new. A table whose name is damaged would be
/// created again, and look empty.
pub(crate) fn check_tables(db: &Database, names: &[&str]) -> Result<(), ReadError> {
    let found: Vec<String> = db.begin_read()?.list_tables()?.map(|table| table.name().to_owned()).collect();
    match names.iter().find(|name| !found.is_empty() && found.iter().all(|found| found != *name)) {
        Some(name) => Err(corrupted(&format!("the table `{name}` is missing")).into()),
        None => Ok(()),
    }
}

/// Creates a database at `path`, in place of any other, with the rows that `fill` writes.
pub(crate) fn create_filled(
    path: &Path,
    fill: impl FnOnce(&redb::WriteTransaction) -> Result<(), redb::Error>,
) -> Result<(), StoreError> {
    const CACHE_BYTES: usize = 8 * 1024 * 1024;
    read_guarded(path, || {
        let file = open_private(path)?;
        file.set_len(0)?;
        let db =
            redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(FileBackend::new(file))?;
        let mut txn = db.begin_write()?;
        txn.set_quick_repair(true);
        fill(&txn)?;
        Ok(txn.commit()?)
    })
}

/// Changes the format number of a database whose pages are intact. A damaged row is left to the start, which
/// salvages the others.
pub(crate) fn set_format(path: &Path, to: u64) -> Result<(), StoreError> {
    read_guarded(path, || verify_pages(path).map(drop))?;
    let db = reopen_database(path, 0)?;
    read_guarded(path, || {
        let mut txn = db.begin_write()?;
        txn.set_quick_repair(true);
        txn.open_table(META)?.insert("format", to)?;
        Ok(txn.commit()?)
    })
}

#[derive(Debug)]
pub(crate) enum ReadError {
    Disk(redb::Error),
    /// A row has a wrong checksum, or is missing.
    Damaged(String),
}

impl<E: Into<redb::Error>> From<E> for ReadError {
    fn from(error: E) -> Self {
        ReadError::Disk(error.into())
    }
}

/// The error for rows that contradict each other, although their pages are intact.
pub(crate) fn corrupted(why: &str) -> redb::Error {
    redb::Error::Corrupted(why.to_owned())
}

/// Runs `read`, and converts errors and panics to a `StoreError`.
pub(crate) fn read_guarded<T>(
    path: &Path,
    read: impl FnOnce() -> Result<T, ReadError>,
) -> Result<T, StoreError> {
    match catch_damage(path, read) {
        Ok(Ok(found)) => Ok(found),
        Ok(Err(error)) => Err(read_failed(path, error)),
        Err(_panic) => Err(damaged_database(path, "its pages are inconsistent")),
    }
}

fn read_failed(path: &Path, error: ReadError) -> StoreError {
    match error {
        ReadError::Disk(error) if is_damage(&error) => damaged_database(path, &error.to_string()),
        ReadError::Disk(error) => access_failed(path, error),
        ReadError::Damaged(why) => damaged_database(path, &why),
    }
}

/// Whether the bytes of the file cause this error, and not the disk, a permission or another process.
fn is_damage(error: &redb::Error) -> bool {
    use redb::Error;
    match error {
        // redb makes these up for a file that is too short or has no header. A bad block gives the first.
        Error::Io(error) => matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof),
        Error::Corrupted(_) | Error::UpgradeRequired(_) | Error::LockPoisoned(_) => true,
        Error::TableDoesNotExist(_) | Error::TableIsMultimap(_) | Error::TableTypeMismatch(_) => true,
        Error::TypeDefinitionChanged(_) => true,
        _ => false,
    }
}

fn damaged_database(path: &Path, why: &str) -> StoreError {
    StoreError::new(ErrorKind::Damaged, format!("{} is damaged", path.display())).because(why)
}

/// Runs `work` on the database at `path`, and converts a panic to an error, because redb panics on pages that
/// were damaged after the start's check. If redb panics again while it unwinds, the process aborts. The next
/// start then finds the damage.
pub(crate) fn catch_damage<T>(path: &Path, work: impl FnOnce() -> T) -> Result<T, DiskError> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|_panic| inconsistent_pages(path))
}

fn inconsistent_pages(path: &Path) -> DiskError {
    let path = path.display();
    disk::damaged(format!(
        "the pages of {path} are inconsistent; the next start replaces it if it is damaged"
    ))
}

/// Closes a database whose pages may have been damaged since its check. redb's close commits, so it can
/// panic.
pub(crate) fn close_database(path: &Path, db: Option<DatabaseHandle>) {
    // The commits before this one are durable, and a check of the file follows.
    let _ = catch_damage(path, || drop(db));
}

/// The error for a file of a database that can't be read or written, although its bytes may be right.
pub(crate) fn access_failed(path: &Path, error: redb::Error) -> StoreError {
    match error {
        redb::Error::Io(error) if is_disk_full(&error) => disk_full(dir_of(path), &error),
        redb::Error::Io(error) => unusable_database(path, &error.to_string()),
        error => unusable_database(path, &error.to_string()),
    }
}

pub(crate) fn unusable_database(path: &Path, why: &str) -> StoreError {
    StoreError::new(
        ErrorKind::DatabaseUnusable { path: path.to_owned() },
        format!("the store {} cannot be used", path.display()),
    )
    .because(why)
    .because("it was not changed")
}

/// Opens a table if it exists. After a crash before the first commit, none does.
pub(crate) fn table<K: Key + 'static, V: Value + 'static>(
    txn: &ReadTransaction,
    definition: TableDefinition<K, V>,
) -> Result<Option<ReadOnlyTable<K, V>>, redb::Error> {
    match txn.open_table(definition) {
        Ok(table) => Ok(Some(table)),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
