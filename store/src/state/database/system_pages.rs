//! Verifies the pages that redb keeps for itself: the allocator's state and the lists of freed pages.
//!
//! Each commit trusts them. Damage there makes it overwrite pages that are in use, or abort the process.
//!
//! redb verifies only a whole file. That takes as long as reading all keys, and fails for one damaged row,
//! which the quarantine can repair. So redb gets a view of the file whose header has none of our tables.
//! The offsets are those of its file format 3 (redb's `docs/design.md`, "Transaction slot 0").

use super::copy_on_write::CopyOnWrite;
use super::{GuardedDatabase, ReadError};
use redb::StorageBackend as _;
use std::path::Path;
use twox_hash::XxHash3_128;

/// The header has a slot for each of the last two commits.
const SLOT_OFFSETS: [u64; 2] = [64, 192];
const SLOT_BYTES: usize = 128;
/// Offsets within a slot.
const HAS_TABLES: usize = 1;
const CHECKSUM: usize = 112;

/// Verifies these pages of the closed database at `path`, and changes nothing.
pub(super) fn verify(path: &Path) -> Result<(), ReadError> {
    let view = CopyOnWrite::open(path)?;
    for offset in SLOT_OFFSETS {
        let mut slot = [0; SLOT_BYTES];
        view.read(offset, &mut slot)?;
        hide_tables(&mut slot);
        view.write(offset, &slot)?;
    }
    let db = redb::Builder::new().set_check_integrity_on_open(true).create_with_backend(view)?;
    GuardedDatabase::new(db, path).close();
    Ok(())
}

fn hide_tables(slot: &mut [u8; SLOT_BYTES]) {
    let checksum_of = |fields: &[u8]| XxHash3_128::oneshot(fields).to_le_bytes();
    let (fields, checksum) = slot.split_at_mut(CHECKSUM);
    // A new checksum would make a damaged slot look intact.
    if *checksum == checksum_of(fields) {
        fields[HAS_TABLES] = 0;
        checksum.copy_from_slice(&checksum_of(fields));
    }
}
