//! The bytes of a stored file or folder, from local files and from fetched chunks.
//!
//! The archive is never written as a whole. Each chunk is verified when it is read, so a local file that
//! changes meanwhile fails the update, and never gives wrong bytes.

use super::target::Target;
use crate::folder::Entry;
use crate::folder::pack::{BLOCK_BYTES, END_BYTES, headers};
use chinwag_api::file::CHUNK_BYTES;
use chinwag_api::file::cut::{Cuts, Cutter};
use chinwag_api::file::manifest::Child;
use chinwag_base::{Blob, BlobHash};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::PathBuf;

pub(super) struct Archive {
    /// The chunks, each after its offset.
    chunks: Vec<(u64, Child)>,
    local: LocalArchive,
    /// The offsets of the chunks in `local`.
    local_chunks: BTreeMap<BlobHash, u64>,
    /// The directory with the fetched chunks, a file each.
    fetched: PathBuf,
    position: u64,
    /// The chunk that was read last, after its offset.
    current: (u64, Vec<u8>),
}

impl Archive {
    pub(super) fn new(chunks: Vec<Child>, target: Target, fetched: PathBuf) -> Self {
        let mut end = 0;
        let with_offset = |chunk: Child| {
            end += chunk.len;
            (end - chunk.len, chunk)
        };
        Archive {
            chunks: chunks.into_iter().map(with_offset).collect(),
            local: LocalArchive { target, parts: BTreeMap::new() },
            local_chunks: BTreeMap::new(),
            fetched,
            position: 0,
            current: (0, Vec::new()),
        }
    }

    pub(super) fn len(&self) -> u64 {
        self.chunks.last().map_or(0, |(offset, chunk)| offset + chunk.len)
    }

    /// Finds the chunks of the target, which is a file of `len` bytes.
    pub(super) fn index_file(&mut self, len: u64) {
        self.local.parts.insert(0, ArchivePart::File { path: PathBuf::new(), len });
        self.index(len, Cuts::Fixed);
    }

    /// Finds the chunks of the archive that the folder `name` would have with these entries.
    pub(super) fn index_folder(&mut self, name: &str, entries: &[Entry], cuts: Cuts) -> io::Result<()> {
        let mut offset = 0;
        for entry in entries {
            let headers = headers(name, entry)?;
            let start = offset + headers.len() as u64;
            self.local.parts.insert(offset, ArchivePart::Headers(headers));
            if entry.len() > 0 {
                self.local
                    .parts
                    .insert(start, ArchivePart::File { path: entry.path.clone(), len: entry.len() });
            }
            offset = start + entry.len().next_multiple_of(BLOCK_BYTES);
        }
        self.index(offset + END_BYTES, cuts);
        Ok(())
    }

    fn index(&mut self, len: u64, cuts: Cuts) {
        let mut cutter = Cutter::new(cuts);
        let mut offset = 0;
        let mut add = |chunk: Blob| {
            self.local_chunks.insert(chunk.hash(), offset);
            offset += chunk.len() as u64;
        };
        for start in (0..len).step_by(CHUNK_BYTES) {
            let bytes = self.local.read(start..len.min(start + CHUNK_BYTES as u64));
            let mut rest = &bytes[..];
            std::iter::from_fn(|| cutter.cut(&mut rest)).for_each(&mut add);
        }
        cutter.finish().into_iter().for_each(add);
    }

    /// The chunks that are neither local nor fetched, each once.
    pub(super) fn missing_chunks(&self) -> Vec<Child> {
        let mut seen = BTreeSet::new();
        let chunks = self.chunks.iter().map(|(_, chunk)| *chunk).filter(|chunk| seen.insert(chunk.hash));
        chunks
            .filter(|chunk| !self.local_chunks.contains_key(&chunk.hash) && self.load(*chunk).is_none())
            .collect()
    }

    pub(super) fn add_chunk(&self, chunk: &Blob) -> io::Result<()> {
        fs::write(self.fetched.join(chunk.hash().to_string()), &chunk[..])
    }

    fn load(&self, chunk: Child) -> Option<Vec<u8>> {
        let bytes = match self.local_chunks.get(&chunk.hash) {
            Some(&offset) => self.local.read(offset..offset + chunk.len),
            None => fs::read(self.fetched.join(chunk.hash.to_string())).ok()?,
        };
        (bytes.len() as u64 == chunk.len && BlobHash::of(&bytes) == chunk.hash).then_some(bytes)
    }
}

impl Read for Archive {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position >= self.len() {
            return Ok(0);
        }
        let (offset, chunk) =
            self.chunks[self.chunks.partition_point(|(offset, _)| *offset <= self.position) - 1];
        if self.current.0 != offset || self.current.1.is_empty() {
            let changed = || io::Error::other("a file has changed during the update; repeat the command");
            self.current = (offset, self.load(chunk).ok_or_else(changed)?);
        }
        let count = (&self.current.1[(self.position - offset) as usize..]).read(buffer)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for Archive {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(by) => self.position.checked_add_signed(by),
            SeekFrom::End(by) => self.len().checked_add_signed(by),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

/// The archive of the target as it is now.
struct LocalArchive {
    target: Target,
    /// The parts by their offset. The bytes between them are zeros.
    parts: BTreeMap<u64, ArchivePart>,
}

enum ArchivePart {
    Headers(Vec<u8>),
    File { path: PathBuf, len: u64 },
}

impl LocalArchive {
    /// Bytes that can't be read are zeros. Their chunk then has another hash, and is fetched.
    fn read(&self, range: Range<u64>) -> Vec<u8> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        let first = self.parts.range(..=range.start).next_back().map_or(0, |(offset, _)| *offset);
        for (&offset, part) in self.parts.range(first..range.end) {
            let skip = range.start.saturating_sub(offset);
            let room = &mut bytes[offset.saturating_sub(range.start) as usize..];
            let _ = match part {
                ArchivePart::Headers(headers) => {
                    headers.get(skip as usize..).unwrap_or_default().read(room).map(drop)
                }
                ArchivePart::File { path, len } => self.target.open_file(path).and_then(|mut file| {
                    let count = len.saturating_sub(skip).min(room.len() as u64);
                    file.seek(SeekFrom::Start(skip))?;
                    file.read_exact(&mut room[..count as usize])
                }),
            };
        }
        bytes
    }
}
