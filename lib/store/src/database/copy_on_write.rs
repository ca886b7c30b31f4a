//! A redb backend that reads a file and keeps all writes in memory.

use super::blocks::{BadBlocks, BlockReader};
use chinwag_os::lock;
use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};
use std::fs::File;
use std::io;
use std::ops::Bound::Unbounded;
use std::path::Path;
use std::sync::{Arc, Mutex};

/// Lets redb check or repair a database without changing its file. That writes only a few pages.
/// Its clones share the file and the writes.
#[derive(Debug, Clone)]
pub(super) struct CopyOnWrite(Arc<Mutex<Option<Content>>>);

#[derive(Debug)]
struct Content {
    /// Holds the lock.
    file: FileBackend,
    reader: BlockReader,
    file_len: u64,
    /// The length that redb has set.
    len: u64,
    /// The offset and bytes of each write, oldest first.
    writes: Vec<(u64, Vec<u8>)>,
}

impl CopyOnWrite {
    /// Opens the file, and locks it against writers, because their commits would look like damage.
    pub(super) fn open(path: &Path, bad_blocks: BadBlocks) -> Result<Self, redb::Error> {
        let file = FileBackend::new(File::open(path)?);
        // Where the file system has no locks, redb's own open does without them too.
        if matches!(file.try_lock_shared_range(Unbounded, Unbounded), Ok(false)) {
            return Err(redb::Error::DatabaseAlreadyOpen);
        }
        let len = file.len()?;
        let reader = BlockReader::open(path, bad_blocks)?;
        let content = Content { file, reader, file_len: len, len, writes: Vec::new() };
        Ok(CopyOnWrite(Arc::new(Mutex::new(Some(content)))))
    }

    /// Closes and unlocks the file. All later calls fail.
    pub(super) fn release(&self) {
        if let Some(content) = lock(&self.0).take() {
            let _ = content.file.close();
        }
    }

    fn with<T>(&self, work: impl FnOnce(&mut Content) -> T) -> Result<T, BackendError> {
        Ok(lock(&self.0).as_mut().map(work).ok_or_else(|| io::Error::other("the view is closed"))?)
    }
}

impl Content {
    fn read(&mut self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        // A damaged page can point beyond the largest file that the file system allows. A read there fails,
        // which would look like a fault of the disk.
        let in_file = self.file_len.saturating_sub(offset).min(out.len() as u64) as usize;
        let (stored, beyond) = out.split_at_mut(in_file);
        if !stored.is_empty() {
            self.reader.read_at(offset, stored)?;
        }
        beyond.fill(0);
        for (at, bytes) in &self.writes {
            let written = bytes.get(offset.saturating_sub(*at) as usize..).unwrap_or_default();
            let target = out.get_mut(at.saturating_sub(offset) as usize..).unwrap_or_default();
            let len = written.len().min(target.len());
            target[..len].copy_from_slice(&written[..len]);
        }
        Ok(())
    }
}

impl StorageBackend for CopyOnWrite {
    fn len(&self) -> Result<u64, BackendError> {
        self.with(|content| content.len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.with(|content| content.read(offset, out))?
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.with(|content| content.len = len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.with(|content| content.writes.push((offset, data.to_vec())))
    }

    fn close(&self) -> Result<(), BackendError> {
        self.release();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_beyond_the_end_of_the_file_are_zeros_at_any_offset() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, [1, 2]).unwrap();
        let backend = CopyOnWrite::open(file.path(), BadBlocks::Fail).unwrap();
        for (offset, expected) in [(1, [2, 0]), (2, [0, 0]), (1 << 50, [0, 0]), (u64::MAX - 2, [0, 0])] {
            let mut read = [9; 2];
            backend.read(offset, &mut read).unwrap();
            assert_eq!(read, expected, "at {offset}");
        }
    }
}
