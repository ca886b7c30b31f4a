//! Reads a file of which the disk may refuse some blocks.
//!
//! For example, one bit flips on btrfs, which then fails each read of that block, as a drive does with a bad
//! sector. That is damage like any other. A loose cable gives the same error, but the file is intact and must
//! stay in its place. So a block counts as *bad* only if another block of the file can be read, and the first
//! one then fails again.

use chinwag_os::fs::{drop_from_cache, is_device_error};
use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::path::Path;

/// The unit in which drives and file systems lose data.
const BLOCK_BYTES: u64 = 4_096;

/// The result of reading a bad block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BadBlocks {
    /// An error of the kind `InvalidData`.
    Fail,
    /// Zeros, so that the rest of the file can be read.
    AsZeros,
}

#[derive(Debug)]
pub(crate) struct BlockReader {
    file: File,
    len: u64,
    /// The offset at which [`Read`] continues.
    position: u64,
    bad_blocks: BadBlocks,
    /// A hole is read without the disk, so zeros in such a file don't show that the disk works.
    may_have_holes: bool,
    /// The search for a readable block begins at this offset, because each failure can take seconds.
    last_readable: u64,
    #[cfg(test)]
    path: std::path::PathBuf,
}

impl BlockReader {
    pub(crate) fn open(path: &Path, bad_blocks: BadBlocks) -> io::Result<Self> {
        let file = File::open(path)?;
        Ok(BlockReader {
            len: file.metadata()?.len(),
            file,
            position: 0,
            bad_blocks,
            may_have_holes: true,
            last_readable: 0,
            #[cfg(test)]
            path: path.to_owned(),
        })
    }

    /// Reads a whole file that has no holes, with zeros for its bad blocks.
    pub(crate) fn read_filled(path: &Path) -> io::Result<Vec<u8>> {
        let mut reader =
            BlockReader { may_have_holes: false, ..BlockReader::open(path, BadBlocks::AsZeros)? };
        let mut bytes = vec![0; reader.len as usize];
        reader.read_at(0, &mut bytes)?;
        Ok(bytes)
    }

    /// Fills `out` with the bytes at `offset`.
    pub(crate) fn read_at(&mut self, mut offset: u64, mut out: &mut [u8]) -> io::Result<()> {
        if self.try_read(offset, out)?.is_ok() {
            return Ok(());
        }
        while !out.is_empty() {
            let len = out.len().min((BLOCK_BYTES - offset % BLOCK_BYTES) as usize);
            let (block, rest) = out.split_at_mut(len);
            self.read_block(offset, block)?;
            offset += len as u64;
            out = rest;
        }
        Ok(())
    }

    fn read_block(&mut self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let Err(error) = self.try_read(offset, out)? else { return Ok(()) };
        if !self.has_readable_block()? {
            return Err(error);
        }

        // The disk may have returned only now.
        let Err(error) = self.try_read(offset, out)? else { return Ok(()) };
        if self.bad_blocks == BadBlocks::Fail {
            let why = format!("the block at byte {offset} cannot be read: {error}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        out.fill(0);
        Ok(())
    }

    fn has_readable_block(&mut self) -> io::Result<bool> {
        // The system's cache also answers for a disk that is gone.
        drop_from_cache(&self.file);
        for offset in (self.last_readable..self.len).step_by(BLOCK_BYTES as usize) {
            let mut block = vec![0; BLOCK_BYTES.min(self.len - offset) as usize];
            if self.try_read(offset, &mut block)?.is_err() {
                continue;
            }
            if !self.may_have_holes || block.iter().any(|byte| *byte != 0) {
                self.last_readable = offset;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The inner error is one of the device, and the outer error is any other.
    fn try_read(&mut self, offset: u64, out: &mut [u8]) -> io::Result<io::Result<()>> {
        #[cfg(test)]
        if super::faulty::is_unreadable(&self.path, offset..offset + out.len() as u64) {
            return Ok(Err(io::Error::other("the sector cannot be read")));
        }
        self.file.seek(SeekFrom::Start(offset))?;
        match self.file.read_exact(out) {
            Err(error) if !is_device_error(&error) => Err(error),
            result => Ok(result),
        }
    }
}

impl Read for BlockReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let len = (self.len - self.position).min(out.len() as u64);
        self.read_at(self.position, &mut out[..len as usize])?;
        self.position += len;
        Ok(len as usize)
    }
}
