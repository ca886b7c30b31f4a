//! How much of the disk blobs may take.

use super::BlobFiles;
use chinwag_base::limits::BLOB_STORE_BYTES_DEFAULT;
use chinwag_os::fs::{DiskSpace, disk_space};
use std::path::Path;

/// The default of the setting `storage_max` for the blobs of the database at `records`:
/// a tenth of their disk.
pub(crate) fn default_storage_max(records: &Path) -> usize {
    measure(&BlobFiles::beside(records))
        .map_or(BLOB_STORE_BYTES_DEFAULT, |disk| (disk.total_bytes / 10) as usize)
}

/// The bytes that further blobs may take without using the reserve, negative if it is in use; `None` if the
/// file system doesn't report its size.
pub(super) fn usable_bytes(files: &BlobFiles) -> Option<i64> {
    measure(files).map(above_reserve)
}

fn measure(files: &BlobFiles) -> Option<DiskSpace> {
    // Some network and user-space file systems report a size of zero.
    disk_space(files.existing_dir()).ok().filter(|disk| disk.total_bytes > 0)
}

fn above_reserve(disk: DiskSpace) -> i64 {
    i64::try_from(disk.free_bytes).unwrap_or(i64::MAX) - disk.reserve_bytes() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_a_gibibyte_or_a_quarter_of_a_small_disk() {
        let usable_mib = |free: u64, total: u64| {
            above_reserve(DiskSpace { free_bytes: free << 20, total_bytes: total << 20 }) >> 20
        };
        assert_eq!([usable_mib(1_500, 100_000), usable_mib(1_000, 100_000)], [476, -24]);
        assert_eq!([usable_mib(5, 8), usable_mib(1, 8)], [3, -1]);
    }
}
