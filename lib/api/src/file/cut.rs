//! Cuts the bytes of a file into chunks.
//!
//! A plain file is cut every [`CHUNK_BYTES`]. In a folder's tar archive, one added entry would move all later
//! cuts, so that every chunk changes. [`Cuts::AtEntries`] therefore cuts before entries that their own names
//! and sizes select: content-defined chunking (Muthitacharoen, Chen, Mazières, "A Low-bandwidth Network File
//! System", SOSP 2001, section 3.1), with entries in place of a rolling hash.
//!
//! Each entry has a pseudo-random *score*, which is lower for a larger entry. A chunk ends before the entry
//! with the lowest score in its last part. That keeps chunks large, since each costs a file and an fsync, and
//! mostly selects the same entry after a change. A chunk also ends before each *anchor*, a rare entry with a
//! very low score, so no change alters the chunks behind the next anchor.
//!
//! The rule is part of the format: with another one, the next put of each folder would send all of it.

use super::CHUNK_BYTES;
use chinwag_base::{Blob, BlobHash};

/// The unit of a tar archive. Each cut is at a multiple of it.
pub const BLOCK_BYTES: usize = 512;
/// Where the last part of a chunk begins.
const PREFERRED_BYTES_MIN: usize = 320 * 1024;
/// The mean distance between anchors.
const ANCHOR_DISTANCE_BYTES: u64 = 2 << 20;
/// Anchors have a score below this.
const ANCHOR_SCORE: u64 = (1 << u32::BITS) / (ANCHOR_DISTANCE_BYTES / BLOCK_BYTES as u64);

/// Where a file is cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cuts {
    /// Every [`CHUNK_BYTES`].
    Fixed,
    /// Before some entries of a tar archive, and at most [`CHUNK_BYTES`]
    /// apart. Any bytes are accepted.
    AtEntries,
}

/// Collects bytes, and returns them as chunks.
#[derive(Debug)]
pub struct Cutter {
    /// The start of the next chunk.
    pending: Vec<u8>,
    /// The entries that begin within `pending`.
    starts: Vec<EntryStart>,
    /// The bytes up to the end of the next tar header.
    header_ends_in: u64,
    /// Whether that header follows the rest of a name that is too long for it.
    has_long_name: bool,
}

#[derive(Debug)]
struct EntryStart {
    offset: usize,
    score: u64,
}

impl Cutter {
    /// A cutter at the start of a file.
    pub fn new(cuts: Cuts) -> Self {
        let header_ends_in = if cuts == Cuts::AtEntries { BLOCK_BYTES as u64 } else { u64::MAX };
        Cutter { pending: Vec::new(), starts: Vec::new(), header_ends_in, has_long_name: false }
    }

    /// Removes bytes from the front of `bytes` until a chunk is complete, and returns that chunk.
    /// `None` means that `bytes` is empty.
    pub fn cut(&mut self, bytes: &mut &[u8]) -> Option<Blob> {
        while !bytes.is_empty() {
            let room = CHUNK_BYTES - self.pending.len();
            let count = self.header_ends_in.min(room.min(bytes.len()) as u64) as usize;
            self.pending.reserve_exact(room);
            self.pending.extend_from_slice(&bytes[..count]);
            *bytes = &bytes[count..];
            self.header_ends_in -= count as u64;

            if self.header_ends_in == 0
                && let Some(start) = self.read_header().filter(|start| start.offset > 0)
            {
                if start.score < ANCHOR_SCORE {
                    return Some(self.cut_at(start.offset));
                }
                self.starts.push(start);
            }

            if self.pending.len() == CHUNK_BYTES {
                let preferred = self.starts.iter().filter(|start| start.offset >= PREFERRED_BYTES_MIN);
                // A cut within an entry would move with each earlier change, and one before it doesn't.
                let best = preferred.min_by_key(|start| start.score).or(self.starts.last());
                return Some(self.cut_at(best.map_or(CHUNK_BYTES, |start| start.offset)));
            }
        }
        None
    }

    /// Returns the last chunk, unless the file has ended at a cut.
    pub fn finish(&mut self) -> Option<Blob> {
        (!self.pending.is_empty()).then(|| self.cut_at(self.pending.len()))
    }

    fn cut_at(&mut self, offset: usize) -> Blob {
        let rest = self.pending.split_off(offset);
        let mut chunk = std::mem::replace(&mut self.pending, rest);
        self.starts.retain(|start| start.offset > offset);
        self.starts.iter_mut().for_each(|start| start.offset -= offset);
        chunk.shrink_to_fit();
        Blob::new(chunk)
    }

    /// Reads the header at the end of the pending bytes. `None` if it only announces a long name.
    fn read_header(&mut self) -> Option<EntryStart> {
        const GNU_LONG_NAME: u8 = b'L';
        let (before, header) = self.pending.split_at(self.pending.len() - BLOCK_BYTES);
        let blocks = content_bytes(&header[124..136]).div_ceil(BLOCK_BYTES as u64);
        self.header_ends_in = (blocks + 1).saturating_mul(BLOCK_BYTES as u64);
        // A header has only the first 100 bytes of a name, which all entries of a deep folder may share.
        let name = match std::mem::replace(&mut self.has_long_name, header[156] == GNU_LONG_NAME) {
            true => &before[before.len().saturating_sub(BLOCK_BYTES)..],
            false => &header[..100],
        };
        let [a, b, c, d, ..] = *BlobHash::of(name).as_bytes();
        let score = match self.header_ends_in > CHUNK_BYTES as u64 {
            true => 0,
            false => u64::from(u32::from_le_bytes([a, b, c, d])) / (blocks + 1),
        };
        (!self.has_long_name).then_some(EntryStart { offset: before.len(), score })
    }
}

/// The size field of a tar header: octal digits, or from 8 GiB on a flag and a binary number.
fn content_bytes(field: &[u8]) -> u64 {
    if field[0] & 0x80 != 0 {
        return field[4..].iter().fold(0, |size, byte| size << 8 | u64::from(*byte));
    }
    let digits = field.iter().filter(|byte| matches!(byte, b'0'..=b'7'));
    digits.fold(0, |size, digit| size << 3 | u64::from(digit - b'0'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn entry(name: &str, kind: u8, content: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0; BLOCK_BYTES];
        let kept = name.len().min(100);
        bytes[..kept].copy_from_slice(&name.as_bytes()[..kept]);
        bytes[124..135].copy_from_slice(format!("{:011o}", content.len()).as_bytes());
        bytes[156] = kind;
        bytes.extend(content);
        bytes.resize(bytes.len().next_multiple_of(BLOCK_BYTES), 0);
        bytes
    }

    /// An archive of the files with these numbers. Each has about 20 kB.
    fn archive(dir: &str, numbers: impl Iterator<Item = usize>) -> Vec<u8> {
        let file = |n: usize| {
            let name = format!("{dir}/{n}");
            let long =
                if name.len() > 100 { entry("././@LongLink", b'L', name.as_bytes()) } else { Vec::new() };
            [long, entry(&name, b'0', &vec![n as u8; 20_000 + n])].concat()
        };
        numbers.map(file).collect::<Vec<_>>().concat()
    }

    fn chunks(cuts: Cuts, bytes: &[u8], piece_bytes: usize) -> Vec<Blob> {
        let mut cutter = Cutter::new(cuts);
        let mut chunks = Vec::new();
        for mut piece in bytes.chunks(piece_bytes) {
            chunks.extend(std::iter::from_fn(|| cutter.cut(&mut piece)));
        }
        chunks.extend(cutter.finish());
        chunks
    }

    #[test]
    fn a_removed_entry_changes_only_the_chunks_around_it() {
        for dir in ["photos", &"deep/".repeat(30)] {
            for (cuts, changed_max) in [(Cuts::AtEntries, 0..3), (Cuts::Fixed, 10..20)] {
                let before = chunks(cuts, &archive(dir, 0..300), 70_000);
                let after = chunks(cuts, &archive(dir, (0..300).filter(|n| *n != 5)), 70_000);
                let changed = after.iter().filter(|chunk| !before.contains(chunk)).count();
                assert!(changed_max.contains(&changed), "{cuts:?}: {changed} of {}", after.len());
            }
        }
    }

    #[test]
    fn small_entries_need_few_more_chunks_than_a_plain_file() {
        let bytes = archive("photos", 0..600);
        let [at_entries, fixed] =
            [Cuts::AtEntries, Cuts::Fixed].map(|cuts| chunks(cuts, &bytes, 70_000).len());
        assert!(2 * at_entries < 3 * fixed, "{at_entries} and {fixed}");
    }

    #[test]
    fn the_cuts_of_an_archive_never_change() {
        let lengths: Vec<usize> =
            chunks(Cuts::AtEntries, &archive("photos", 0..80), 999).iter().map(|it| it.len()).collect();
        assert_eq!(lengths, [146_944, 419_840, 503_808, 377_856, 230_912]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn any_bytes_are_cut_alike_however_they_arrive(header: [u8; 12], count in 0..60_usize, piece in 1_000..900_000_usize) {
            let mut bytes = archive("a", 0..count);
            bytes.extend([&[0; 124], &header[..]].concat().iter().chain(&archive("b", 0..count)));
            let whole = chunks(Cuts::AtEntries, &bytes, usize::MAX);
            prop_assert_eq!(&chunks(Cuts::AtEntries, &bytes, piece), &whole);
            prop_assert!(whole.iter().all(|chunk| (1..=CHUNK_BYTES).contains(&chunk.len())));
            prop_assert!(whole.iter().map(|chunk| &chunk[..]).collect::<Vec<_>>().concat() == bytes);
        }
    }
}
