//! The minimum cost of a durable write: a bare file, and a bare redb.

use anyhow::{Context as _, Result};
use redb::{Database, TableDefinition};
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::Mutex;

const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");

/// A file that grows by one row at a time.
#[derive(Debug)]
pub struct AppendFile(Mutex<File>);

impl AppendFile {
    /// An empty file in `dir`.
    ///
    /// # Errors
    /// If the file can't be created.
    pub fn create(dir: &Path) -> Result<Self> {
        let path = dir.join("appended");
        let file = File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(AppendFile(Mutex::new(file)))
    }

    /// Appends a row, durably: `write`, then `fdatasync`.
    ///
    /// # Errors
    /// If writing or syncing the file fails.
    pub fn append(&self, row: &[u8]) -> Result<()> {
        let mut file = self.0.lock().expect("nothing panics while it holds the file");
        file.write_all(row).and_then(|()| file.sync_data()).context("cannot append")
    }
}

/// A redb that grows by one row at a time.
#[derive(Debug)]
pub struct BareRedb(Database);

impl BareRedb {
    /// An empty database in `dir`.
    ///
    /// # Errors
    /// If the database can't be created.
    pub fn create(dir: &Path) -> Result<Self> {
        Ok(BareRedb(Database::create(dir.join("stored.redb")).context("cannot create a database")?))
    }

    /// Inserts a row and commits, with the settings of the daemon's own log: durable at once, quick repair.
    ///
    /// # Errors
    /// If the redb transaction fails.
    pub fn insert(&self, number: u64, row: &[u8]) -> Result<()> {
        let mut transaction = self.0.begin_write()?;
        transaction.set_quick_repair(true);
        transaction.open_table(LOG)?.insert(number, row)?;
        transaction.commit().context("cannot commit")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redb::{ReadableDatabase as _, ReadableTableMetadata as _};

    #[test]
    fn append_file_and_bare_redb_store_every_row() {
        let dir = tempfile::tempdir().unwrap();
        let (file, db) = (AppendFile::create(dir.path()).unwrap(), BareRedb::create(dir.path()).unwrap());
        for number in 0..3 {
            file.append(b"1234").unwrap();
            db.insert(number, b"1234").unwrap();
        }
        assert_eq!(std::fs::metadata(dir.path().join("appended")).unwrap().len(), 12);
        let rows = db.0.begin_read().unwrap().open_table(LOG).unwrap().len().unwrap();
        assert_eq!(rows, 3);
    }
}
