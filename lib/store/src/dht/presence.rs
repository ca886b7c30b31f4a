//! Whether the disk of the blobs is there.
//!
//! An unmounted disk looks like a directory that has lost all its files. So a missing file counts as damage
//! only beside a *witness*: the file of another indexed or lost blob. A marker of its own could stay in the
//! mount point when the blobs are moved.

use super::{LOST, RecordReader};
use chinwag_base::{DiskError, DiskErrorKind};
use chinwag_dht::Id;
use chinwag_os::lock;
use redb::ReadableTable as _;
use std::io;

impl RecordReader {
    /// # Errors
    /// If none of the indexed blobs is found. Without any, if the directory is a link that leads nowhere.
    pub(super) fn check_disk_present(&self) -> Result<(), DiskError> {
        let mut witness = lock(&self.witness);
        let is_present = match *witness {
            None => self.files.ids().map(|_| true),
            Some(id) if self.files.path(&id).exists() => Ok(true),
            Some(_) => self.find_witness().map(|found| found.inspect(|id| *witness = Some(*id)).is_some()),
        };
        match is_present {
            Ok(true) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error.into()),
            _ => Err(DiskError::new(DiskErrorKind::Absent, "its disk is absent")),
        }
    }

    /// Call this after a commit, while the files of its `deleted` rows still exist.
    pub(super) fn update_witness(&self, written: Option<Id>, deleted: &[Id]) {
        let mut witness = lock(&self.witness);
        if let Some(old) = witness.filter(|id| deleted.contains(id)) {
            let found = self.find_witness();
            // Otherwise the disk has gone during the search.
            if let Ok(found) = found
                && self.files.path(&old).exists()
            {
                *witness = found;
            }
        }
        *witness = witness.or(written);
    }

    /// Takes the highest id, because the collection deletes that one last.
    fn find_witness(&self) -> io::Result<Option<Id>> {
        Ok(self
            .files
            .ids()?
            .into_iter()
            .rfind(|id| self.has_row(id) == Ok(true) || self.is_lost(id) == Ok(true)))
    }

    fn is_lost(&self, id: &Id) -> Result<bool, DiskError> {
        self.db.read(|txn| Ok(txn.open_table(LOST)?.get(id.as_bytes().as_slice())?.is_some()))
    }
}
