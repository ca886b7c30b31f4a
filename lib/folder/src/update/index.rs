//! The index: what the last get has written. Like git's, it spares an update the reading of unchanged files.
//!
//! It is only a cache. Without it an update reads the whole copy, and keeps all that it replaces.

use super::archive::{Archive, with_offsets};
use super::copies::FILE_OVERHEAD_BYTES;
use crate::Entry;
use chinwag_api::file::manifest::Child;
use chinwag_base::{BlobHash, codec};
use chinwag_os::fs::Stamp;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The checksum's context, which also names the format.
const FORMAT: &str = "chinwag folder index 1";

#[derive(Default, PartialEq)]
pub(super) struct Index {
    /// The chunks of the last archive; empty if they are unknown.
    chunks: Vec<Child>,
    /// The entries of that archive, in its order. Each file had that content while it had the stamp.
    entries: Vec<(Entry, Option<Stamp>)>,
    /// The entries of earlier archives that are still in the target.
    earlier: Vec<Entry>,
}

impl Index {
    pub(super) fn new(
        chunks: Vec<Child>,
        entries: impl Iterator<Item = (Entry, Option<Stamp>)>,
        earlier: Vec<Entry>,
    ) -> Self {
        Index { chunks, entries: entries.collect(), earlier }
    }

    /// `None` if the bytes are damaged.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (sum, body) = bytes.split_first_chunk()?;
        if *sum != blake3::derive_key(FORMAT, body) {
            return None;
        }
        let ((chunks, earlier), mut at) = codec::decode_prefix(body)?;
        let mut entries = Vec::new();
        while let Some((entry, len)) = codec::decode_prefix(&body[at..]) {
            entries.push(entry);
            at += len;
        }
        Some(Index { chunks, entries, earlier })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = codec::encode(&(&self.chunks, &self.earlier));
        // One by one, because the codec bounds the size of a value.
        self.entries.iter().for_each(|entry| codec::encode_into(entry, &mut body));
        [&blake3::derive_key(FORMAT, &body)[..], &body].concat()
    }

    pub(super) fn chunks(&self) -> &[Child] {
        &self.chunks
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().map(|(entry, _)| entry)
    }

    pub(super) fn by_path(&self) -> HashMap<&Path, &(Entry, Option<Stamp>)> {
        self.entries.iter().map(|known| (known.0.path.as_path(), known)).collect()
    }

    /// The hashes of all that gets have written. Any other content may be a local edit.
    pub(super) fn hashes(&self) -> BTreeSet<BlobHash> {
        self.entries().chain(&self.earlier).filter_map(|entry| entry.hash).collect()
    }

    /// The room that copies of all entries would take.
    pub(super) fn folder_bytes(&self) -> u64 {
        self.entries().chain(&self.earlier).map(|entry| entry.len() + FILE_OVERHEAD_BYTES).sum()
    }

    pub(super) fn written_at(&self, paths: &[PathBuf]) -> Vec<Entry> {
        let paths = BTreeSet::from_iter(paths);
        self.entries().chain(&self.earlier).filter(|entry| paths.contains(&entry.path)).cloned().collect()
    }

    /// The entries that lie within a run of chunks that the archive of `chunks` has too, by their start
    /// there. Also returns the files that end in the chunk after such a run.
    pub(super) fn entries_within(&self, chunks: &[Child]) -> (BTreeMap<u64, Entry>, Vec<Tail>) {
        let old = with_offsets(&self.chunks);
        // In reverse, so that a repeated chunk keeps its first position.
        let positions: BTreeMap<BlobHash, usize> =
            self.chunks.iter().enumerate().rev().map(|(at, it)| (it.hash, at)).collect();
        let mut found = BTreeMap::new();
        let mut tails = Vec::new();
        let new = with_offsets(chunks);
        let mut rest = &new[..];
        while let [(new_start, first), ..] = *rest {
            let Some(&position) = positions.get(&first.hash) else {
                rest = &rest[1..];
                continue;
            };
            // The run lasts as long as both archives continue with the same chunks.
            let candidates = &old[position..];
            let run_len = candidates.iter().zip(rest).take_while(|((_, old), (_, new))| old == new).count();
            rest = &rest[run_len.max(1)..];
            let Some((last_start, last)) = candidates[..run_len].last() else { continue };
            let (old_start, _) = candidates[0];
            let later = &self.entries[self.entries.partition_point(|(entry, _)| entry.start < old_start)..];
            let run_end = last_start + last.len;
            let moved = |at| at - old_start + new_start;
            for (old, _) in later.iter().take_while(|(old, _)| old.offset <= run_end) {
                let entry = Entry { start: moved(old.start), offset: moved(old.offset), ..old.clone() };
                let tail_bytes = (old.offset + old.len()).saturating_sub(run_end);
                if tail_bytes == 0 {
                    found.insert(entry.start, entry);
                } else if let Some(&(_, old_chunk)) = candidates.get(run_len) {
                    let ends_in_next_chunk = tail_bytes <= old_chunk.len;
                    // Verifying a tail reads it and the old chunk. A smaller file is cheaper to read whole.
                    if ends_in_next_chunk && old.len() > tail_bytes + old_chunk.len {
                        tails.push(Tail { entry, start: moved(run_end), old_chunk });
                    }
                }
            }
        }
        (found, tails)
    }
}

/// The end of a large file whose other chunks are unchanged. It shares its chunk with the next entries.
pub(super) struct Tail {
    entry: Entry,
    start: u64,
    old_chunk: Child,
}

impl Tail {
    pub(super) fn range(&self) -> Range<u64> {
        self.start..self.entry.offset + self.entry.len()
    }

    /// Returns the file's entry if its end is unchanged too.
    pub(super) fn verify(self, archive: &mut Archive) -> Option<Entry> {
        archive.is_start_of(self.range(), self.old_chunk).then_some(self.entry)
    }
}
