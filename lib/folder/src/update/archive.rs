//! The bytes of a stored file or folder, from local files and from fetched chunks.
//!
//! The archive is never written as a whole. Each chunk is verified when it is read, so a local file that
//! changes meanwhile fails the update, and never gives wrong bytes.

use crate::Entry;
use crate::pack::{BLOCK_BYTES, END_BYTES, headers};
use crate::target::Target;
use chinwag_api::file::CHUNK_BYTES;
use chinwag_api::file::cut::{Cuts, Cutter};
use chinwag_api::file::manifest::Child;
use chinwag_base::{Blob, BlobHash};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::PathBuf;

/// The verified chunks that stay in memory, so that the neighbours of a small change are read once.
const CACHED_CHUNKS_MAX: usize = 32;

pub(super) struct Archive {
    /// The chunks, each after its offset.
    chunks: Vec<(u64, Child)>,
    local: LocalArchive,
    /// The offsets at which `local` has had these chunks.
    local_chunks: BTreeMap<BlobHash, u64>,
    /// The directory with the fetched chunks, a file each.
    fetched: PathBuf,
    /// The chunks that are known to be local or fetched, the first ones with their bytes.
    verified: BTreeMap<BlobHash, Option<Vec<u8>>>,
    position: u64,
    /// The chunk that was read last, after its offset.
    current: (u64, Vec<u8>),
}

impl Archive {
    pub(super) fn new(chunks: &[Child], target: Target, fetched: PathBuf) -> Self {
        Archive {
            chunks: with_offsets(chunks),
            verified: BTreeMap::new(),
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

    /// Expects each chunk where the target, which is a file of `len` bytes, has had it or would have it.
    pub(super) fn expect_file(&mut self, len: u64, old_chunks: &[Child]) {
        self.local.parts.insert(0, ArchivePart::File { path: PathBuf::new(), len });
        self.local_chunks.extend(self.chunks.iter().rev().map(|(offset, chunk)| (chunk.hash, *offset)));
        self.expect_chunks(old_chunks);
    }

    /// Expects the chunks that the last archive of the folder `name` has had with these entries.
    pub(super) fn expect_folder<'a>(
        &mut self,
        name: &str,
        entries: impl Iterator<Item = &'a Entry>,
        old_chunks: &[Child],
    ) {
        self.expect_chunks(old_chunks);
        entries.for_each(|entry| _ = self.local.add(entry.start, name, entry));
    }

    fn expect_chunks(&mut self, chunks: &[Child]) {
        self.local_chunks.extend(with_offsets(chunks).iter().map(|(offset, chunk)| (chunk.hash, *offset)));
    }

    /// Finds the chunks of the archive that the folder `name` would have with these entries.
    pub(super) fn cut_folder<'a>(&mut self, name: &str, entries: impl Iterator<Item = &'a Entry>) {
        let len = entries.fold(0, |start, entry| self.local.add(start, name, entry)) + END_BYTES;
        let mut cutter = Cutter::new(Cuts::AtEntries);
        let mut offset = 0;
        let mut add = |chunk: Blob| {
            self.local_chunks.insert(chunk.hash(), offset);
            self.verified.insert(chunk.hash(), None);
            offset += chunk.len() as u64;
        };
        for start in (0..len).step_by(CHUNK_BYTES) {
            let bytes = self.local.read(start..len.min(start + CHUNK_BYTES as u64));
            let mut rest = &bytes[..];
            std::iter::from_fn(|| cutter.cut(&mut rest)).for_each(&mut add);
        }
        cutter.finish().into_iter().for_each(add);
    }

    /// The chunks of these `ranges` that are neither local nor fetched, each once. The caller must add them.
    pub(super) fn missing_chunks(&mut self, ranges: impl Iterator<Item = Range<u64>>) -> Vec<Child> {
        let mut missing = Vec::new();
        for range in ranges.filter(|range| !range.is_empty()) {
            let first = self.chunks.partition_point(|(offset, chunk)| offset + chunk.len <= range.start);
            for (_, chunk) in self.chunks[first..].iter().take_while(|(offset, _)| *offset < range.end) {
                if self.verified.contains_key(&chunk.hash) {
                    continue;
                }
                let mut bytes = self.load(*chunk);
                if bytes.is_none() && self.local_chunks.remove(&chunk.hash).is_some() {
                    bytes = self.load(*chunk);
                }
                missing.extend(bytes.is_none().then_some(*chunk));
                self.verified.insert(chunk.hash, bytes.filter(|_| self.verified.len() < CACHED_CHUNKS_MAX));
            }
        }
        missing
    }

    /// Removes the chunks that an unfinished update has fetched for another version.
    pub(super) fn remove_stale_chunks(&self) {
        let names = BTreeSet::from_iter(self.chunks.iter().map(|(_, chunk)| chunk.hash.to_string()));
        let files = self.fetched.read_dir().into_iter().flatten().flatten();
        files
            .filter(|file| !names.contains(&*file.file_name().to_string_lossy()))
            .for_each(|file| _ = fs::remove_file(file.path()));
    }

    pub(super) fn add_chunk(&self, chunk: &Blob) -> io::Result<()> {
        fs::create_dir_all(&self.fetched)?;
        fs::write(self.fetched.join(chunk.hash().to_string()), &chunk[..])
    }

    /// Whether `chunk` is local, and begins with the bytes that the archive has in `range`.
    pub(super) fn is_start_of(&mut self, range: Range<u64>, chunk: Child) -> bool {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.position = range.start;
        self.read_exact(&mut bytes).is_ok() && self.load(chunk).is_some_and(|old| old.starts_with(&bytes))
    }

    fn load(&self, chunk: Child) -> Option<Vec<u8>> {
        if let Some(Some(bytes)) = self.verified.get(&chunk.hash) {
            return Some(bytes.clone()).filter(|it| it.len() as u64 == chunk.len);
        }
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
    /// Adds an entry of the folder `name` at `start`, and returns its end.
    fn add(&mut self, start: u64, name: &str, entry: &Entry) -> u64 {
        // A forged archive may have had an entry that can't be packed. Its chunk is then fetched.
        let headers = headers(name, entry).unwrap_or_default();
        let offset = start + headers.len() as u64;
        self.parts.insert(start, ArchivePart::Headers(headers));
        if entry.len() > 0 {
            self.parts.insert(offset, ArchivePart::File { path: entry.path.clone(), len: entry.len() });
        }
        offset + entry.len().next_multiple_of(BLOCK_BYTES)
    }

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

/// Pairs each chunk with the offset at which it begins in the archive.
pub(super) fn with_offsets(chunks: &[Child]) -> Vec<(u64, Child)> {
    let mut pairs = Vec::with_capacity(chunks.len());
    let mut offset = 0;
    for chunk in chunks {
        pairs.push((offset, *chunk));
        offset += chunk.len;
    }
    pairs
}
