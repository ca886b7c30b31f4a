//! The file with a member's [`FirstSync`]: its encoding, after a checksum of four bytes.

use super::DataDir;
use crate::error::StoreError;
use crate::layout::DataFile;
use crate::plain_file;
use chinwag_base::codec;
use chinwag_node::files::FirstSync;

const FILE: &str = DataFile::FirstSync.name();
/// Enough for a million removed versions.
const FILE_BYTES_MAX: usize = 64 << 20;

impl DataDir {
    /// `None` if the file is missing or damaged.
    pub fn first_sync(&self) -> Option<FirstSync> {
        let bytes = plain_file::read(&self.path().join(FILE), FILE_BYTES_MAX).ok()?;
        let (sum, encoded) = bytes.split_first_chunk()?;
        if u32::from_le_bytes(*sum) != crc32fast::hash(encoded) {
            return None;
        }
        codec::decode::<FILE_BYTES_MAX, _>(encoded).ok()
    }

    /// # Errors
    /// If the file can't be written.
    pub fn save_first_sync(&self, first_sync: &FirstSync) -> Result<(), StoreError> {
        let encoded = codec::encode(first_sync);
        self.write(FILE, &[&crc32fast::hash(&encoded).to_le_bytes()[..], &encoded].concat())
    }
}
