//! The file `store.confirmed`: the clock of the writes that another member has made or acknowledged.
//!
//! It outlasts a lost store, so that a peer which never had these writes doesn't end the repair. It is
//! optional: a missing, damaged or outdated file only covers fewer writes.

use super::rows::{row_at, to_row};
use chinwag_crdt::Clock;
use chinwag_os::fs::replace;
use std::path::Path;

pub(crate) const FILE_NAME: &str = "store.confirmed";

/// Reads the file beside the store at `store`, up to its first damaged row.
pub(super) fn read(store: &Path) -> Clock {
    let bytes = std::fs::read(store.with_file_name(FILE_NAME)).unwrap_or_default();
    let mut rest = bytes.as_slice();
    let mut clock = Clock::new();
    while let Some((piece, len)) = row_at(rest) {
        clock.merge(&piece);
        rest = &rest[len..];
    }
    clock
}

pub(super) fn write(store: &Path, clock: &Clock) {
    if read(store) != *clock {
        let rows: Vec<u8> = clock.pieces().flat_map(|piece| to_row(&piece)).collect();
        // The store reports a disk that refuses writes, and the next save tries again.
        let _ = replace(&store.with_file_name(FILE_NAME), &rows);
    }
}
