//! The private decoders of stored rows, for the fuzz targets only.

use crate::past::PastRow;
use crate::rows::{Checksummed as _, row_at};
use crate::state::OpenInvite;
use crate::{dht, members};
use chinwag_base::Key;
use chinwag_crdt::{Part, Row};

#[derive(Debug, Clone, Copy)]
pub enum RowKind<'a> {
    Log,
    Cell,
    Invite,
    Past,
    /// The file `members` after its first line, which has the format of a row.
    Members,
    /// A row of the DHT's index that is stored under `id`.
    Record {
        id: &'a [u8],
    },
}

/// Decodes a row as a running daemon does, and encodes it again. `None` if it is refused.
pub fn reencode(kind: RowKind<'_>, row: &[u8]) -> Option<Vec<u8>> {
    Some(match kind {
        RowKind::Log => <(u64, Row)>::from_row(row).ok()?.to_row(),
        RowKind::Cell => <(Key, u32, Vec<Part>)>::from_row(row).ok()?.to_row(),
        RowKind::Invite => OpenInvite::from_row(row).ok()?.to_row(),
        RowKind::Past => row_at::<PastRow>(row)?.0.to_row(),
        RowKind::Members => members::decode(&[&members::header()[..], row].concat()).ok()?.to_row(),
        RowKind::Record { id } => dht::read_row(id, row).ok()?.to_row(),
    })
}
