//! A redb backend that reads a file and keeps all writes in memory.

use chinwag_os::lock;
use redb::StorageBackend;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;
use std::sync::Mutex;

/// Lets redb repair a database after a crash without changing its file. A repair writes only a few pages.
#[derive(Debug)]
pub(super) struct CopyOnWrite(Mutex<Content>);

#[derive(Debug)]
struct Content {
    file: File,
    len: u64,
    /// The offset and bytes of each write, oldest first.
    writes: Vec<(u64, Vec<u8>)>,
}

impl CopyOnWrite {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        Ok(CopyOnWrite(Mutex::new(Content { len: file.metadata()?.len(), file, writes: Vec::new() })))
    }
}

impl StorageBackend for CopyOnWrite {
    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.0).len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let Content { file, writes, .. } = &mut *lock(&self.0);
        out.fill(0);
        // A damaged page can point beyond the largest file that the file system allows. A seek there fails,
        // which would look like a fault of the disk.
        if offset < file.metadata()?.len() {
            file.seek(SeekFrom::Start(offset))?;
            io::copy(&mut file.take(out.len() as u64), &mut &mut *out)?;
        }
        for (at, bytes) in writes.iter() {
            let written = bytes.iter().skip(offset.saturating_sub(*at) as usize);
            out.iter_mut()
                .skip(at.saturating_sub(offset) as usize)
                .zip(written)
                .for_each(|(to, byte)| *to = *byte);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        lock(&self.0).len = len;
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        lock(&self.0).writes.push((offset, data.to_vec()));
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
        let backend = CopyOnWrite::open(file.path()).unwrap();
        for (offset, expected) in [(1, [2, 0]), (2, [0, 0]), (1 << 50, [0, 0]), (u64::MAX - 2, [0, 0])] {
            let mut read = [9; 2];
            backend.read(offset, &mut read).unwrap();
            assert_eq!(read, expected, "at {offset}");
        }
    }
}
