//! Opening and reading redb databases that may be damaged. Wrong bytes give [`Kind::Damaged`], and all other
//! errors [`Kind::Storage`].

mod copy_on_write;
mod system_pages;

use super::rows::checked_body;
use crate::disk;
use crate::format::mismatch_failure;
use crate::missing::is_missing_or_empty;
use chinwag_api::{Failure, Kind};
use chinwag_base::DiskError;
use chinwag_os::fs::{drop_from_cache, open_private, real_path, rename, sync_dir};
use chinwag_os::hints::quote;
use copy_on_write::CopyOnWrite;
use redb::backends::FileBackend;
use redb::{Database, Key, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTable as _};
use redb::{TableDefinition, TableError, TableHandle as _, Value};
use std::cell::RefCell;
use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::ops::{Deref, DerefMut};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::sync::Once;

/// Metadata of the database; `format` is the version of its tables.
pub(crate) const META: TableDefinition<&str, u64> = TableDefinition::new("meta");

/// The extension of the marker beside a database that has aborted a process.
const ABORTED: &str = "aborted";

/// A database whose close writes nothing, so that it can be dropped whatever its pages contain.
///
/// redb's own close commits. On damaged pages that changes the evidence, or panics twice, which aborts the
/// process. Our commits are durable without that one, so only [`verify_and_trim`] makes it.
#[derive(Debug)]
pub(crate) struct GuardedDatabase {
    db: Option<Database>,
    path: PathBuf,
}

const OPEN: &str = "an open database, because it is not used after `close`";

impl GuardedDatabase {
    pub(crate) fn new(db: Database, path: &Path) -> Self {
        GuardedDatabase { db: Some(db), path: path.to_owned() }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn is_open(&self) -> bool {
        self.db.is_some()
    }

    /// Closes and unlocks the file, which can then be opened again.
    pub(crate) fn close(&mut self) {
        if let Some(db) = self.db.take() {
            let _unwound = catch_damage(&self.path, || drop_without_commit(db));
        }
    }
}

/// redb has no call for this, but skips its commit while the thread unwinds. The caller must catch that.
fn drop_without_commit(db: Database) {
    struct Guard(Option<Database>);
    impl Drop for Guard {
        fn drop(&mut self) {
            // After an earlier panic, redb panics at its poisoned locks. That must not leave a destructor.
            let _ = catch_unwind(AssertUnwindSafe(|| drop(self.0.take())));
        }
    }
    let _guard = Guard(Some(db));
    // A program that embeds the daemon may be built without unwinding.
    if cfg!(panic = "unwind") {
        resume_unwind(Box::new(()));
    }
}

impl Deref for GuardedDatabase {
    type Target = Database;
    fn deref(&self) -> &Database {
        self.db.as_ref().expect(OPEN)
    }
}

impl DerefMut for GuardedDatabase {
    fn deref_mut(&mut self) -> &mut Database {
        self.db.as_mut().expect(OPEN)
    }
}

impl Drop for GuardedDatabase {
    fn drop(&mut self) {
        self.close();
    }
}

/// Opens or creates the database at `path`, and returns whether it is new.
/// `cache_bytes` bounds the memory of redb.
///
/// # Errors
/// If the file is unreadable, is not such a database, has damaged [`system_pages`], or has another format
/// than `format`. The file is left unchanged.
pub(crate) fn open_database(
    path: &Path,
    cache_bytes: usize,
    format: u64,
) -> Result<(GuardedDatabase, bool), Failure> {
    let open = || open_private(path).map_err(|e| unusable_database_failure(path, &e.to_string()));
    let is_new = open()?.metadata().is_ok_and(|m| m.len() == 0);
    if is_new {
        read_guarded(path, || create_database(&real_path(path)?))?;
    }
    let file = open()?;
    let check = |found: Option<u64>| match found {
        Some(found) if found != format => Err(mismatch_failure(path, found, format)),
        _ => Ok(()),
    };
    check(file_format(path))?;
    read_guarded(path, || system_pages::verify(path))?;
    verify_after_abort(path)?;
    let create = || -> Result<Database, redb::DatabaseError> {
        redb::Builder::new().set_cache_size(cache_bytes).create_with_backend(FileBackend::new(file)?)
    };
    let db = GuardedDatabase::new(read_guarded(path, || Ok(create()?))?, path);
    check(read_format(&*db, path)?)?;
    read_guarded(path, || read_table_definitions(&db))?;
    Ok((db, is_new))
}

/// Verifies all pages if the database has aborted the last process, which a start's other checks would
/// repeat. The caller then replaces a damaged database, and an intact one is kept.
fn verify_after_abort(path: &Path) -> Result<(), Failure> {
    let marker = path.with_extension(ABORTED);
    if marker.exists() {
        verify(path)?;
        // A marker that stays only costs another check.
        let _ = std::fs::remove_file(marker);
    }
    Ok(())
}

/// Creates the database under another name, because redb can't open a file whose creation was interrupted.
fn create_database(path: &Path) -> Result<(), ReadError> {
    let temporary = path.with_extension("redb.new");
    let file = open_private(&temporary)?;
    file.set_len(0)?;
    drop(redb::Builder::new().create_with_backend(FileBackend::new(file)?)?);
    rename(&temporary, path)?;
    Ok(sync_dir(&path.with_file_name("."))?)
}

/// Reads the format of a database without opening it for writing, which would change it.
/// `None` if the file is missing, in use, unreadable or damaged.
pub(crate) fn file_format(path: &Path) -> Option<u64> {
    match catch_damage(path, || redb::ReadOnlyDatabase::open(path)).ok()? {
        Ok(db) => read_format(&db, path).ok()?,
        // After a crash, or a close without a commit, redb reads a database only once it has repaired it.
        Err(redb::DatabaseError::RepairAborted) => {
            read_format(&*read_guarded(path, || open_unchanged(path)).ok()?, path).ok()?
        }
        Err(_) => None,
    }
}

/// Opens the database at `path` so that all writes stay in memory. Call it within [`read_guarded`].
pub(crate) fn open_unchanged(path: &Path) -> Result<GuardedDatabase, ReadError> {
    /// Each page is read once or twice, so a cache would only take memory.
    const CACHE_BYTES: usize = 1024 * 1024;
    let db =
        redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(CopyOnWrite::open(path)?)?;
    Ok(GuardedDatabase::new(db, path))
}

/// A view of a database whose pages may be damaged.
pub(crate) struct UncheckedView(GuardedDatabase);

impl UncheckedView {
    pub(crate) fn open(path: &Path) -> Result<Self, Failure> {
        read_guarded(path, || open_unchanged(path)).map(UncheckedView)
    }

    pub(crate) fn read<T>(
        &self,
        read: impl FnOnce(&ReadTransaction) -> Result<T, ReadError>,
    ) -> Result<T, Failure> {
        read_guarded(self.0.path(), || read(&self.0.begin_read()?))
    }
}

/// Reads all pages of the closed database at `path` from the disk, and verifies redb's checksums of them, and
/// those of the rows that memory can replace.
///
/// # Errors
/// [`Kind::Damaged`] also if the file is missing.
pub(crate) fn verify(path: &Path) -> Result<(), Failure> {
    if is_missing_or_empty(path) {
        return Err(damage_failure(path, "it was deleted or emptied"));
    }
    read_guarded(path, || {
        // The system's cache may have good pages where the disk has bad ones.
        drop_from_cache(&File::open(path)?);
        let mut db = open_unchanged(path)?;
        if !db.check_integrity()? {
            return Err(corrupted("its pages do not match their checksums").into());
        }
        // A write to a neighbour of a damaged row gives their page a right checksum again.
        let txn = db.begin_read()?;
        verify_rows(&txn, super::ROWS)?;
        verify_rows(&txn, super::CELLS)?;
        verify_rows(&txn, super::CHECKPOINT)?;
        verify_rows(&txn, crate::dht::INDEX)
    })
}

/// Like `verify`, and lets redb close an intact database in its own way. That commit shrinks the file, and
/// gives both slots of the header the same rows: the bit that selects a slot has no checksum.
pub fn verify_and_trim(path: &Path) -> Result<(), Failure> {
    verify(path)?;
    // After a failure, as on a full disk, the database is as after a crash.
    let _ = read_guarded(path, || {
        let file = FileBackend::new(open_private(path)?)?;
        Ok(redb::Builder::new().create_with_backend(file).map(drop)?)
    });
    Ok(())
}

fn verify_rows<K: Key + 'static>(
    txn: &ReadTransaction,
    rows: TableDefinition<K, &[u8]>,
) -> Result<(), ReadError> {
    let Some(rows) = table(txn, rows)? else { return Ok(()) };
    rows.iter()?.try_for_each(|row| checked_body(row?.1.value()).map(drop).map_err(ReadError::Damaged))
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
) -> Result<(), Failure> {
    const CACHE_BYTES: usize = 8 * 1024 * 1024;
    read_guarded(path, || {
        let file = open_private(path)?;
        file.set_len(0)?;
        let db =
            redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(FileBackend::new(file)?)?;
        let mut txn = db.begin_write()?;
        txn.set_quick_repair(true);
        fill(&txn)?;
        Ok(txn.commit()?)
    })
}

/// Changes the format number of a database.
pub(crate) fn set_format(path: &Path, from: u64, to: u64) -> Result<(), Failure> {
    let (db, _) = open_database(path, 0, from)?;
    read_guarded(path, || {
        let mut txn = db.begin_write()?;
        txn.set_quick_repair(true);
        txn.open_table(META)?.insert("format", to)?;
        Ok(txn.commit()?)
    })
}

/// Makes redb panic now if a table's definition is damaged. In a write transaction that panic poisons a lock,
/// the destructor of each open table panics too, and the process aborts.
fn read_table_definitions(db: &Database) -> Result<(), ReadError> {
    let txn = db.begin_read()?;
    for table in txn.list_tables()? {
        txn.open_untyped_table(table)?;
    }
    Ok(())
}

#[derive(Debug)]
pub(crate) enum ReadError {
    Disk(redb::Error),
    /// A row has a wrong checksum, and no other row can take its place.
    Damaged(String),
}

impl<E: Into<redb::Error>> From<E> for ReadError {
    fn from(error: E) -> Self {
        ReadError::Disk(error.into())
    }
}

/// The error for damage that redb itself doesn't notice: it verifies no checksum when it reads a page.
pub(crate) fn corrupted(why: &str) -> redb::Error {
    redb::Error::Corrupted(why.to_owned())
}

/// Runs `read`, and converts errors and panics to a `Failure`.
pub(crate) fn read_guarded<T>(
    path: &Path,
    read: impl FnOnce() -> Result<T, ReadError>,
) -> Result<T, Failure> {
    let why = match catch_damage(path, read) {
        Ok(Ok(found)) => return Ok(found),
        Ok(Err(ReadError::Disk(error))) if is_damage(&error) => error.to_string(),
        Ok(Err(ReadError::Disk(error))) => return Err(unusable_database_failure(path, &error.to_string())),
        Ok(Err(ReadError::Damaged(why))) => why,
        Err(_panic) => "its pages are inconsistent".to_owned(),
    };
    Err(damage_failure(path, &why))
}

/// Whether the bytes of the file cause this error, and not the disk, a permission or another process.
fn is_damage(error: &redb::Error) -> bool {
    use redb::Error;
    match error {
        // redb makes these up for a file that is too short or has no header.
        Error::Io(error) => matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof),
        Error::Corrupted(_) | Error::UpgradeRequired(_) | Error::LockPoisoned(_) => true,
        Error::TableDoesNotExist(_) | Error::TableIsMultimap(_) | Error::TableTypeMismatch { .. } => true,
        Error::TypeDefinitionChanged { .. } => true,
        _ => false,
    }
}

fn damage_failure(path: &Path, why: &str) -> Failure {
    Failure::new(Kind::Damaged, format!("{} is damaged", path.display()))
        .because(why)
        .hint("start its daemon, which sets the file aside, saves what is intact, and fetches the rest")
}

/// Runs `work` on the database at `path`, and converts a panic to an error: redb panics on damaged pages.
/// Each write must run in here, on any thread, because redb may panic again while it unwinds.
/// The process then aborts, with an error that names `path`, and leaves a marker for the next start.
pub(crate) fn catch_damage<T>(path: &Path, work: impl FnOnce() -> T) -> Result<T, DiskError> {
    thread_local!(static GUARDED_PATH: RefCell<Option<PathBuf>> = const { RefCell::new(None) });
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let Some(path) = GUARDED_PATH.with_borrow(Clone::clone) else { return print(panic) };
            if panic.location().is_some_and(|at| at.file().contains("redb")) {
                tracing::debug!(%panic, "redb panicked");
            } else {
                print(panic);
            }
            if panic.to_string().contains("panic in a destructor") {
                report_abort(&path);
            }
        }));
    });
    let outer = GUARDED_PATH.replace(Some(path.to_owned()));
    let result = catch_unwind(AssertUnwindSafe(work));
    GUARDED_PATH.set(outer);
    result.map_err(|_panic| disk::damaged(damage_error(path)))
}

fn report_abort(path: &Path) {
    let _ = open_private(&path.with_extension(ABORTED));
    let _ = writeln!(
        std::io::stderr(),
        "error: the pages of {} are inconsistent\n  \
         try: start the daemon again; it checks and repairs the file\n  \
         try: should that fail too: {}",
        path.display(),
        move_aside_hint(path)
    );
}

/// The error for an unusable database, with hints.
pub(crate) fn unusable_database_failure(path: &Path, why: &str) -> Failure {
    Failure::new(Kind::Storage, format!("the store {} cannot be used", path.display()))
        .because(why)
        .because("it was not changed")
        .hint("if the disk is full, free some space and start again")
        .hint(move_aside_hint(path))
}

/// The error for a panic of redb. It has the hint, because a start doesn't read all pages.
fn damage_error(path: &Path) -> String {
    format!("the pages of {} are inconsistent; try: {}", path.display(), move_aside_hint(path))
}

fn move_aside_hint(path: &Path) -> String {
    let from = quote(path);
    let to = quote(format!("{}.damaged", path.display()));
    format!("if it is damaged, move it aside: mv {from} {to}; the other members will send its content again")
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

/// The format of a database; `None` before its first commit. A database that states none is damaged.
fn read_format(db: &impl ReadableDatabase, path: &Path) -> Result<Option<u64>, Failure> {
    let Some(meta) = read_guarded(path, || Ok(table(&db.begin_read()?, META)?))? else { return Ok(None) };
    match read_guarded(path, move || Ok(meta.get("format")?.map(|found| found.value())))? {
        None => Err(damage_failure(path, "it states no format")),
        found => Ok(found),
    }
}
