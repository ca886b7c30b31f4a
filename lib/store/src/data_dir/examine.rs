//! Checks the two databases of a data directory on which no daemon runs.

use super::DataDir;
use crate::dht::{self, ExaminedRecords};
use crate::error::{ErrorKind, StoreError};
use crate::format;
use crate::layout::DataFile;
use crate::state::{self, ExaminedStore};

/// The result for one database: `None` if it doesn't exist, and an error if a start would replace it.
type Examined<T> = Option<Result<T, StoreError>>;

impl DataDir {
    /// Verifies each row of both databases, and the bytes of each blob if `reads_blobs`. Nothing is changed.
    /// The result for a database is `None` if it doesn't exist, and an error if it is damaged.
    ///
    /// # Errors
    /// If a database can't be examined, for example because of its format, or because a daemon uses it.
    pub fn examine(
        &self,
        reads_blobs: bool,
    ) -> Result<(Examined<ExaminedStore>, Examined<ExaminedRecords>), StoreError> {
        format::check(self.path())?;
        let records = allow_damage(dht::examine(&self.file(DataFile::Records), reads_blobs))?;
        let store = allow_damage(state::examine(&self.file(DataFile::Store)))?;
        Ok((store, records))
    }
}

fn allow_damage<T>(result: Result<Option<T>, StoreError>) -> Result<Examined<T>, StoreError> {
    match result {
        Err(error) if error.kind != ErrorKind::Damaged => Err(error),
        result => Ok(result.transpose()),
    }
}
