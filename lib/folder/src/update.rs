//! Makes a local folder or file equal to a stored one. It fetches and reads only what may have changed.
//!
//! 1. The [`Index`] supplies the entries in unchanged chunks. The others are read from the [`Archive`].
//! 2. A [`Comparison`] finds the local entries that differ.
//! 3. [`StagedEntries`] creates their replacements, and [`Moves`] exchanges each with the old entry, which
//!    goes to the [`HiddenFolder`].
//! 4. The [`report`] is read from the moved entries, because the user may have saved a file since step 2.
//!
//! Each step begins with what is on the disk, so the same update finishes an interrupted one.

mod archive;
mod copies;
mod hidden;
mod index;
mod mode;
mod moves;
mod plan;
mod report;
mod staging;

use super::exclusion::wanted;
use super::target::Target;
use super::unpack::read_entries;
use super::{Content, Entry, file_hash, pack};
use archive::Archive;
use chinwag_api::file::manifest::Child;
use chinwag_api::{FileUpdate, Pattern};
use chinwag_base::{Blob, FileAttributes};
use chinwag_os::fs as os;
use copies::FILE_OVERHEAD_BYTES;
use futures::{Stream, StreamExt as _};
use hidden::HiddenFolder;
use index::{Index, Tail};
use moves::Moves;
use plan::{Comparison, Plan};
use staging::StagedEntries;
use std::io::{self, ErrorKind};
use std::iter::once;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

pub use hidden::was_fetched;

/// The room for directories and lists.
const RESERVE_BYTES: u64 = 1 << 20;

/// Records that a get has created the folder at `path` with these entries, for a later update.
pub fn remember(path: &Path, entries: Vec<Entry>) -> io::Result<()> {
    let index = Index::new(Vec::new(), entries.into_iter().map(|it| (it, None)), Vec::new());
    HiddenFolder::open(path)?.save_index(&index.encode())
}

pub struct StoredFile<'a> {
    pub name: &'a str,
    pub attributes: FileAttributes,
    pub chunks: Vec<Child>,
}

pub struct UpdateOptions<'a> {
    /// Whether to remove the local entries that the archive lacks.
    pub deletes: bool,
    pub is_dry_run: bool,
    /// The entries that are neither written nor removed.
    pub excluded: &'a [Pattern],
}

/// One update of the file or folder at a path. `fetch` returns the bytes of some chunks, in any order.
pub struct Update<'a, F> {
    file: StoredFile<'a>,
    options: UpdateOptions<'a>,
    fetch: F,
    target: Target,
    hidden: HiddenFolder,
    index: Index,
    fetched_bytes: u64,
}

impl<'a, F: Fn(Vec<Child>) -> S, S: Stream<Item = io::Result<Blob>> + Unpin> Update<'a, F> {
    /// # Errors
    /// If `path` is of another type than the file, or another update of it is running.
    pub fn begin(
        path: &Path,
        file: StoredFile<'a>,
        options: UpdateOptions<'a>,
        fetch: F,
    ) -> io::Result<Self> {
        let path = os::follow_links(path)?;
        let is_folder = file.attributes.folder;
        if path
            .symlink_metadata()
            .is_ok_and(|about| if is_folder { !about.is_dir() } else { !about.is_file() })
        {
            let kind = if is_folder { "folder" } else { "file" };
            return Err(io::Error::new(
                ErrorKind::AlreadyExists,
                format!("{} is a {kind}, and this is none", file.name),
            ));
        }
        let target = Target::open(&path)?;
        let hidden = HiddenFolder::open(&path)?;
        Ok(Update { file, options, fetch, target, index: hidden.index(), hidden, fetched_bytes: 0 })
    }

    /// Changes the target unless this is a dry run, and reports the changes.
    pub async fn run(mut self) -> io::Result<FileUpdate> {
        let report = self.compare_and_apply().await.map_err(|error| self.hidden.explain(error))?;
        self.hidden.close(self.options.is_dry_run).map(|()| report)
    }

    async fn compare_and_apply(&mut self) -> io::Result<FileUpdate> {
        let mut archive = self.open_archive()?;
        let edited_earlier = self.find_earlier_edits()?;
        self.make_room(0);
        let entries = self.read_entries(&mut archive).await?;
        let has_modes = self.file.attributes.folder || self.file.attributes.mode.is_some();
        let comparison = Comparison::new(&self.target, &self.hidden, self.options.excluded);
        let plan = comparison.run(&entries, has_modes, &self.index)?;

        let (deleted, extra) = match self.options.deletes {
            true => (&plan.unknown[..], Vec::new()),
            false => (&[][..], report::leaves(&self.target, &plan.unknown)),
        };
        let mut report;
        if self.options.is_dry_run {
            report =
                report::planned(&self.target, &plan, &report::leaves(&self.target, deleted), &self.index);
        } else {
            let moved_to = self.apply(archive, &entries, &plan, deleted).await?;
            report = report::done(&self.target, &plan, deleted, moved_to.as_deref())?;
            if let Some(dir) = &moved_to {
                let edited = self.hidden.find_edits(dir, &self.index)?;
                report.edited = edited.iter().map(|path| path.display().to_string()).collect();
            }
            let stamped = entries.iter().map(|entry| (entry.clone(), plan.stamps.get(&entry.start).copied()));
            self.save(Index::new(self.file.chunks.clone(), stamped, self.index.written_at(&extra)))?;
            // Only now, because after a failed update a copy may be the last version that has all its bytes.
            report.shortage = self.hidden.leave_reserve(self.index.folder_bytes(), moved_to.as_deref());
            report.moved_to = moved_to.filter(|dir| dir.exists()).map(|dir| dir.display().to_string());
        }
        report.fetched_bytes = self.fetched_bytes;
        report.extra = report::labels(&self.target, &extra);
        report.edited_earlier = edited_earlier;
        Ok(report)
    }

    /// The edits that interrupted updates have moved, by their paths in the hidden folder.
    fn find_earlier_edits(&mut self) -> io::Result<Vec<String>> {
        let mut paths = Vec::new();
        for dir in self.hidden.unreported_dirs()? {
            let edited = self.hidden.find_edits(&dir, &self.index)?;
            paths.extend(edited.iter().map(|path| dir.join(path).display().to_string()));
        }
        Ok(paths)
    }

    /// Saves the lists of copies first, because only the old index can tell a copy from an edit.
    fn save(&mut self, index: Index) -> io::Result<()> {
        self.hidden.remove_work()?;
        if self.hidden.save_lists().is_err() {
            // A list is far smaller than its copies, so their deletion lets a full disk take it.
            self.make_room(RESERVE_BYTES);
            self.hidden.save_lists()?;
        }
        if index != self.index {
            let encoded = index.encode();
            self.make_room(encoded.len() as u64 + FILE_OVERHEAD_BYTES);
            self.hidden.save_index(&encoded)?;
            self.index = index;
        }
        Ok(())
    }

    /// Finds the chunks that the target has: by the index, or else by cutting it as a put would.
    fn open_archive(&self) -> io::Result<Archive> {
        let StoredFile { name, attributes, chunks } = &self.file;
        let mut archive = Archive::new(chunks, Target::open(self.target.path())?, self.hidden.work_dir());
        archive.remove_stale_chunks();
        match self.target.metadata(Path::new(""))? {
            None => {}
            Some(about) if !attributes.folder => archive.expect_file(about.len(), self.index.chunks()),
            Some(_) if !self.index.chunks().is_empty() => {
                archive.expect_folder(name, self.index.entries(), self.index.chunks())
            }
            // The index has the sender's modes and times, and omits local additions. Both keep the chunks
            // equal.
            Some(_) if self.index.entries().next().is_some() => {
                archive.cut_folder(name, self.index.entries())
            }
            Some(_) => {
                let entries =
                    pack::scan(self.target.path(), self.options.excluded, &std::sync::mpsc::channel().0);
                archive.cut_folder(name, entries.unwrap_or_default().iter());
            }
        }
        Ok(archive)
    }

    /// A plain file is taken for an archive with one entry.
    async fn read_entries(&mut self, archive: &mut Archive) -> io::Result<Vec<Entry>> {
        let FileAttributes { folder, mode, modified_unix_s } = self.file.attributes;
        // The index knows the entries in the unchanged chunks, so those chunks needn't be read. That doesn't
        // hold if a file has become a folder, or a folder a file.
        let is_same_type = self.index.entries().next().is_some_and(|root| root.is_dir() == folder);
        let (mut known, tails) =
            self.index.entries_within(if is_same_type { &self.file.chunks } else { &[] });
        if folder {
            self.fetch_missing(archive, tails.iter().map(Tail::range).collect()).await?;
            for tail in tails {
                if let Some(entry) = tail.verify(archive) {
                    known.insert(entry.start, entry);
                }
            }
            // The new and the changed entries lie between the known ones.
            let mut gaps = Vec::new();
            let mut gap_start = 0;
            for (&start, entry) in &known {
                gaps.push(gap_start..start);
                gap_start = entry.end();
            }
            gaps.push(gap_start..archive.len());
            self.fetch_missing(archive, gaps).await?;
            return read_entries(archive, known).await;
        }
        let len = archive.len();
        let mut hash = match known.get(&0) {
            Some(old) if old.len() == len => old.hash,
            _ => None,
        };
        if hash.is_none() {
            self.fetch_missing(archive, Vec::from_iter(once(0..len))).await?;
            hash = Some(file_hash(archive)?);
        }
        let modified_unix_s = modified_unix_s.unwrap_or(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
        Ok(vec![Entry {
            hash,
            ..Entry::new(PathBuf::new(), Content::File { len }, mode.unwrap_or(0o666), modified_unix_s)
        }])
    }

    /// Stores the chunks of these ranges that the target lacks, also for the repetition of an interrupted
    /// update.
    async fn fetch_missing(&mut self, archive: &mut Archive, ranges: Vec<Range<u64>>) -> io::Result<()> {
        let missing = archive.missing_chunks(ranges.into_iter());
        if missing.is_empty() {
            return Ok(());
        }
        // No copy is given up before the first chunk has arrived, nor unless the new files will fit too.
        let chunk_bytes: u64 = missing.iter().map(|chunk| chunk.len + FILE_OVERHEAD_BYTES).sum();
        let mut needed_bytes = Some(RESERVE_BYTES + 2 * chunk_bytes);
        let mut chunks = (self.fetch)(missing);
        while let Some(chunk) = chunks.next().await.transpose()? {
            if let Some(bytes) = needed_bytes.take() {
                self.make_room(bytes);
            }
            archive.add_chunk(&chunk)?;
            self.fetched_bytes += chunk.len() as u64;
        }
        Ok(())
    }

    fn make_room(&mut self, bytes: u64) {
        if !self.options.is_dry_run {
            self.hidden.make_room(self.index.folder_bytes(), bytes);
        }
    }

    /// Returns the directory with the old entries, if there were any.
    async fn apply(
        &mut self,
        mut archive: Archive,
        entries: &[Entry],
        plan: &Plan<'_>,
        deleted: &[PathBuf],
    ) -> io::Result<Option<PathBuf>> {
        if plan.changed.is_empty() && plan.modes.is_empty() && plan.leftovers.is_empty() && deleted.is_empty()
        {
            return Ok(None);
        }
        let changed = || plan.changed.values().flatten();
        self.fetch_missing(&mut archive, changed().map(|it| it.offset..it.offset + it.len()).collect())
            .await?;
        plan.touched_dirs(deleted).iter().try_for_each(|dir| self.target.make_writable(dir))?;
        plan.leftovers.iter().try_for_each(|path| self.target.remove(path))?;
        staging::remove_leftover_beside(&self.target);
        self.make_room(RESERVE_BYTES + changed().map(|entry| entry.len() + FILE_OVERHEAD_BYTES).sum::<u64>());
        let mut staging = StagedEntries::new(&self.target);
        // A directory becomes private before its new entries appear.
        for (path, change) in plan.modes.iter().filter(|(path, _)| !plan.changed.contains_key(*path)) {
            let file = self.target.open_file(path)?;
            change.apply(&file, &file).map_err(self.target.at(path))?;
        }
        for (path, tree) in &plan.changed {
            staging.add(&mut archive, tree, plan.modes.get(path).copied()).await?;
        }
        // Windows moves no directory that is open.
        drop(archive);
        // A name must not lead to bytes that a power cut can lose.
        self.hidden.sync_all()?;
        let mut moves = Moves::new(&self.target, self.hidden.path(), &self.hidden.work_dir());
        for path in deleted {
            moves.take(path, false).map_err(self.target.at(path))?;
        }
        staging.commit(&mut moves)?;
        for dir in wanted(entries, self.options.excluded).into_iter().filter(|entry| entry.is_dir()) {
            self.target.finish_dir(dir)?;
        }
        self.hidden.sync_all()?;
        Ok(moves.into_dir())
    }
}

#[cfg(test)]
mod tests;
