//! Opening and reading redb databases that may be damaged. A damaged file is reported, never deleted.

mod copy_on_write;

use crate::store::format::mismatch_failure;
use chinwag_api::{Failure, Kind};
use chinwag_os::fs::{open_private, real_path, rename, sync_dir};
use chinwag_os::hints::quote;
use copy_on_write::CopyOnWrite;
use redb::backends::FileBackend;
use redb::{Database, Key, ReadOnlyTable, ReadTransaction, ReadableDatabase};
use redb::{TableDefinition, TableError, Value};
use std::cell::{Cell, RefCell};
use std::io::Write as _;
use std::ops::{Deref, DerefMut};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Once;

/// Metadata of the database; `format` is the version of its tables.
pub(crate) const META: TableDefinition<&str, u64> = TableDefinition::new("meta");

const INCONSISTENT: &str = "its pages are inconsistent";

thread_local! {
    /// The database that [`read_guarded`] is reading on this thread.
    static GUARDED_PATH: RefCell<Option<PathBuf>> = const { RefCell::new(None) };
}

/// A database that can be dropped after redb has panicked at damaged pages: closing it panics again, and would end the
/// process without an error message.
#[derive(Debug)]
pub(crate) struct SafeDatabase(Option<Database>);

const OPEN: &str = "an open database, because it is not used after `close`";

impl SafeDatabase {
    /// Closes and unlocks the file, which can then be opened again.
    pub(crate) fn close(&mut self) {
        let _closed = catch_quietly(|| drop(self.0.take()));
    }
}

impl From<Database> for SafeDatabase {
    fn from(db: Database) -> Self {
        SafeDatabase(Some(db))
    }
}

impl Deref for SafeDatabase {
    type Target = Database;
    fn deref(&self) -> &Database {
        self.0.as_ref().expect(OPEN)
    }
}

impl DerefMut for SafeDatabase {
    fn deref_mut(&mut self) -> &mut Database {
        self.0.as_mut().expect(OPEN)
    }
}

impl Drop for SafeDatabase {
    fn drop(&mut self) {
        self.close();
    }
}

/// Opens or creates the database at `path`, and returns whether it is new. `cache_bytes` bounds the memory of redb.
///
/// # Errors
/// If the file is unreadable, is not such a database, or has another format than `format`. The file is left unchanged.
pub(crate) fn open_database(
    path: &Path,
    cache_bytes: usize,
    format: u64,
) -> Result<(SafeDatabase, bool), Failure> {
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
    check(file_format(path)?)?;
    let create = || -> Result<Database, redb::DatabaseError> {
        redb::Builder::new().set_cache_size(cache_bytes).create_with_backend(FileBackend::new(file)?)
    };
    let db = SafeDatabase::from(read_guarded(path, || Ok(create()?))?);
    check(read_format(&*db, path)?)?;
    read_guarded(path, || read_table_definitions(&db))?;
    Ok((db, is_new))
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

/// Reads the format of a database without opening it for writing, which would change it. `None` if the file is missing, in use or
/// unreadable.
pub(crate) fn file_format(path: &Path) -> Result<Option<u64>, Failure> {
    let repair_in_memory = || redb::Builder::new().create_with_backend(CopyOnWrite::open(path)?);
    match catch_quietly(|| redb::ReadOnlyDatabase::open(path)) {
        Ok(Ok(db)) => read_format(&db, path),
        // After a crash, redb reads a database only once it has repaired it.
        Ok(Err(redb::DatabaseError::RepairAborted)) => match catch_quietly(repair_in_memory) {
            Ok(Ok(db)) => read_format(&*SafeDatabase::from(db), path),
            _ => Ok(None),
        },
        _ => Ok(None),
    }
}

/// Changes the format number of a database.
pub(crate) fn set_format(path: &Path, from: u64, to: u64) -> Result<(), Failure> {
    let (db, _) = open_database(path, 0, from)?;
    read_guarded(path, || {
        let txn = db.begin_write()?;
        txn.open_table(META)?.insert("format", to)?;
        Ok(txn.commit()?)
    })
}

/// Makes redb panic now if a table's definition is damaged. In a write transaction that panic poisons a lock, the destructor
/// of each open table panics too, and the process aborts.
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
    /// Both copies of the checkpoint's metadata are damaged.
    Damaged(String),
}

impl<E: Into<redb::Error>> From<E> for ReadError {
    fn from(error: E) -> Self {
        ReadError::Disk(error.into())
    }
}

/// Runs `read`, and converts errors and panics to a `Failure`. redb may panic on corrupt pages.
pub(crate) fn read_guarded<T>(
    path: &Path,
    read: impl FnOnce() -> Result<T, ReadError>,
) -> Result<T, Failure> {
    // After a panic the caller drops the whole store, so no inconsistent state is used.
    let outer = GUARDED_PATH.replace(Some(path.to_owned()));
    let result = catch_quietly(read);
    GUARDED_PATH.set(outer);
    let why = match result {
        Ok(Ok(found)) => return Ok(found),
        Ok(Err(ReadError::Disk(error))) => error.to_string(),
        Ok(Err(ReadError::Damaged(why))) => format!("it is damaged in two places at once: {why}"),
        Err(_panic) => INCONSISTENT.to_owned(),
    };
    Err(unusable_database_failure(path, &why))
}

/// Runs `work` and catches a panic. A panic inside redb isn't printed: it means a damaged file, which the caller reports.
fn catch_quietly<T>(work: impl FnOnce() -> T) -> std::thread::Result<T> {
    thread_local!(static IS_CAUGHT: Cell<bool> = const { Cell::new(false) });
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let is_redbs = panic.location().is_some_and(|at| at.file().contains("redb"));
            if !(IS_CAUGHT.get() && is_redbs) {
                print(panic);
            }
            // If redb panics again while it unwinds, the process aborts before the caller can report anything.
            if let Some(path) = GUARDED_PATH.with_borrow(Clone::clone)
                && panic.to_string().contains("panic in a destructor")
            {
                let _ =
                    writeln!(std::io::stderr(), "error: {}", unusable_database_failure(&path, INCONSISTENT));
            }
        }));
    });
    let was_caught = IS_CAUGHT.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    IS_CAUGHT.set(was_caught);
    result
}

/// The error for an unusable database, with hints.
pub(crate) fn unusable_database_failure(path: &Path, why: &str) -> Failure {
    Failure::new(Kind::Storage, format!("the store {} cannot be used", path.display()))
        .because(why)
        .because("it was not changed")
        .hint("if the disk is full, free some space and start again")
        .hint(format!(
            "if it is damaged, move it aside: mv {} {}; the other members will send the keys again",
            quote(path),
            quote(format!("{}.damaged", path.display()))
        ))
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

/// The format of a database; `None` before its first commit. Refuses a database of another program.
fn read_format(db: &impl ReadableDatabase, path: &Path) -> Result<Option<u64>, Failure> {
    let Some(meta) = read_guarded(path, || Ok(table(&db.begin_read()?, META)?))? else { return Ok(None) };
    match read_guarded(path, move || Ok(meta.get("format")?.map(|found| found.value())))? {
        None => Err(unusable_database_failure(path, "it is a redb database, but not one of chinwag's")),
        found => Ok(found),
    }
}

/// Whether a commit failed because the disk or the quota is full. Only then is it safe to reopen the database and
/// continue.
pub(crate) fn is_disk_full(error: &redb::Error) -> bool {
    use std::io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error, redb::Error::Io(e) if matches!(e.kind(), StorageFull | QuotaExceeded))
}

#[cfg(test)]
mod tests {
    use super::*;

    struct PanicsOnDrop;

    impl Drop for PanicsOnDrop {
        fn drop(&mut self) {
            panic!("the second panic");
        }
    }

    #[test]
    fn an_abort_during_a_guarded_read_names_the_damaged_store() {
        const IS_CHILD: &str = "CHINWAG_TEST_ABORT";
        if std::env::var_os(IS_CHILD).is_some() {
            let _ = read_guarded::<()>(Path::new("store.redb"), || {
                let _guard = PanicsOnDrop;
                panic!("the first panic");
            });
        }
        let mut child = std::process::Command::new(std::env::current_exe().unwrap());
        let output = child.arg("an_abort_during_a_guarded_read").env(IS_CHILD, "1").output().unwrap();
        assert!(!output.status.success());
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("move it aside: mv store.redb"),
            "{output:?}"
        );
    }
}
