//! The members' room for blobs, and when this node announces its own.
//!
//! Each member sends its [`Space`] to its peers. For example, once bob has announced that he has no room,
//! ada's puts don't send him bytes that he would refuse.
//!
//! A *full* member keeps the blobs that it has, and stays their owner. If it left the placement instead, it
//! would hand all of them off, have room again, and receive them back. So only new blobs skip it: the
//! coordinator asks the next member in its place, which keeps the blob as a stray until the owner has room.
//!
//! A member that may store no blobs at all, and holds none, is not in the placement of blobs.

use chinwag_base::Moment;
use chinwag_base::limits::BLOB_BYTES_MAX;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Minimum interval between two announcements of a shrinking space.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// The state of the disk of the blobs. Unless it works, the node accepts no new blob.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BlobDisk {
    #[default]
    Working,
    /// It has refused a write for lack of space, whatever its measurement says.
    Full,
    /// It refuses writes, but may still serve blobs.
    Failing,
    /// It isn't mounted. The node keeps its index.
    Absent,
}

impl BlobDisk {
    /// Whether the node deletes blobs, and changes their pins.
    pub(crate) fn allows_changes(self) -> bool {
        matches!(self, BlobDisk::Working | BlobDisk::Full)
    }

    /// The value of the tag [`DISK`](chinwag_base::tag::DISK).
    pub fn tag(self) -> Option<&'static str> {
        match self {
            BlobDisk::Working | BlobDisk::Full => None,
            BlobDisk::Failing => Some("failing"),
            BlobDisk::Absent => Some("absent"),
        }
    }
}

/// A member's room for blobs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Space {
    /// Bytes of further blobs that the member accepts.
    pub free_bytes: u64,
    /// False if the member holds no blobs, and its limit for them is zero.
    pub stores_blobs: bool,
}

impl Space {
    /// Whether the largest blob doesn't fit.
    pub fn is_full(self) -> bool {
        self.free_bytes < BLOB_BYTES_MAX as u64
    }
}

/// The last announcement of this node's space.
#[derive(Debug, Default)]
pub(crate) struct SpaceAnnouncer {
    last: Option<(Space, Moment)>,
}

impl SpaceAnnouncer {
    /// Returns whether peers need to learn `space` now, and if so records it as announced.
    /// Outdated news of too little room makes peers refuse files, so more room is announced at once.
    pub(crate) fn announce_if_due(&mut self, space: Space, now: Moment) -> bool {
        let is_due = self.is_due(space, now);
        if is_due {
            self.last = Some((space, now));
        }
        is_due
    }

    fn is_due(&self, space: Space, now: Moment) -> bool {
        let Some((last, announced_at)) = self.last else { return true };
        if space.is_full() != last.is_full() || space.stores_blobs != last.stores_blobs {
            return true;
        }
        // A small change matters only on a full member, where it decides whether a small blob still fits.
        let is_large_change = space.free_bytes.abs_diff(last.free_bytes) >= BLOB_BYTES_MAX as u64;
        let matters = is_large_change || (space.is_full() && space != last);
        let has_grown = space.free_bytes > last.free_bytes;
        matters && (has_grown || now >= announced_at + ANNOUNCE_INTERVAL)
    }
}
