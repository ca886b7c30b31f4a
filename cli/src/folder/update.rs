//! Makes a local folder or file equal to a stored one, and fetches only the chunks that it lacks.
//!
//! 1. [`Archive`] cuts the local copy as a put would, and fetches the other chunks.
//! 2. The entries are compared with the local ones, and created in the [`HiddenFolder`], the unchanged files
//!    as empty ones. The file system then shows which names it takes for one, and which local names the
//!    archive lacks.
//! 3. Each changed entry is renamed into the [`Target`], after the old one has a name in the hidden folder.
//!
//! Each step begins with what is on the disk, so the same update finishes an interrupted one.

mod archive;
mod hidden;
mod target;

use super::unpack::{create, read_entries};
use super::{Content, Entry, below, file_hash, pack};
use crate::render::time::now_unix_ms;
use archive::Archive;
use chinwag_api::FileUpdate;
use chinwag_api::file::cut::Cuts;
use chinwag_api::file::manifest::Child;
use chinwag_base::{Blob, BlobHash, FileAttributes};
use chinwag_os::fs::{self as os, copy_access, must_write_in_place, set_attributes};
use hidden::{HiddenFolder, WrittenEntries};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use target::{LocalEntry, Target};

pub(crate) use hidden::was_fetched;

/// Records that a get has created the folder at `path` with these entries, for a later update.
pub(crate) fn remember(path: &Path, entries: Vec<Entry>) -> io::Result<()> {
    HiddenFolder::open(path)?.save_written(WrittenEntries::new(entries, Vec::new()))
}

/// One update of the file or folder at a path.
pub(crate) struct Update {
    attributes: FileAttributes,
    target: Target,
    hidden: HiddenFolder,
    written: WrittenEntries,
    archive: Archive,
}

/// The differences between the target and the archive, by paths in the folder.
#[derive(Default)]
struct UpdatePlan {
    /// The entries that the target lacks, or has with other content.
    changed: BTreeSet<PathBuf>,
    /// The topmost local paths that the archive lacks.
    unknown: Vec<PathBuf>,
    /// The files, links and empty directories that appear, that give way, and that are in `unknown`.
    added: Vec<PathBuf>,
    replaced: Vec<PathBuf>,
    extra: Vec<PathBuf>,
}

impl Update {
    /// Reads the local copy at `path` of the file `name`, which has these `chunks` now.
    ///
    /// # Errors
    /// If `path` is of another type than the file, or another update of it is running.
    pub(crate) fn begin(
        path: &Path,
        name: &str,
        attributes: FileAttributes,
        cuts: Cuts,
        chunks: Vec<Child>,
    ) -> io::Result<Self> {
        let path = os::follow_links(path)?;
        let about = path.symlink_metadata().ok();
        if about
            .as_ref()
            .is_some_and(|about| if attributes.folder { !about.is_dir() } else { !about.is_file() })
        {
            let kind = if attributes.folder { "folder" } else { "file" };
            return Err(io::Error::new(
                ErrorKind::AlreadyExists,
                format!("{name} is a {kind}, and this is none"),
            ));
        }
        let target = Target::open(&path)?;
        let hidden = HiddenFolder::open(&path)?;
        let written = hidden.written();
        let mut archive = Archive::new(chunks, Target::open(&path)?, hidden.work_dir()?);
        match about {
            None => {}
            Some(about) if !attributes.folder => archive.index_file(about.len()),
            // The list has the sender's modes and times, and omits local additions.
            // Both keep the chunks equal.
            Some(_) if !written.entries().is_empty() => {
                archive.index_folder(name, written.entries(), cuts)?
            }
            Some(_) => {
                let entries = pack::scan(&path, &[], &std::sync::mpsc::channel().0).unwrap_or_default();
                archive.index_folder(name, &entries, cuts)?;
            }
        }
        Ok(Update { attributes, target, hidden, written, archive })
    }

    /// The chunks that [`Update::add_chunk`] must receive.
    pub(crate) fn missing_chunks(&self) -> Vec<Child> {
        self.archive.missing_chunks()
    }

    /// Stores a chunk, also for the repetition of an interrupted update.
    pub(crate) fn add_chunk(&self, chunk: &Blob) -> io::Result<()> {
        self.archive.add_chunk(chunk)
    }

    /// Changes the target unless this is a dry run, and reports the changes.
    /// `deletes` removes the local entries that the archive lacks.
    pub(crate) async fn finish(mut self, deletes: bool, is_dry_run: bool) -> io::Result<FileUpdate> {
        let entries = self.read_entries().await?;
        let staged = self.hidden.staging_path()?;
        let mut plan = self.compare(&entries)?;
        create(&mut self.archive, &entries, &staged, |entry| {
            !is_dry_run && plan.changed.contains(&entry.path)
        })
        .await?;
        self.find_extra(&entries, &staged, &mut plan)?;

        let removed = if deletes { std::mem::take(&mut plan.extra) } else { Vec::new() };
        let (known, edited) = self.tell_edits(plan.replaced.iter().chain(&removed))?;
        let mut report = FileUpdate {
            added: self.labels(&plan.added),
            replaced: self.labels(&plan.replaced),
            removed: self.labels(&removed),
            extra: self.labels(&plan.extra),
            edited: self.labels(&edited),
            ..FileUpdate::default()
        };
        if is_dry_run {
            return self.hidden.abandon().map(|()| report);
        }
        self.hidden.begin_moves(known);
        self.apply(&entries, &plan, &staged, deletes)?;
        report.moved_to = self.hidden.moved_to().map(|path| path.display().to_string());
        let extra: BTreeSet<&PathBuf> = plan.extra.iter().collect();
        let left = self.written.all().filter(|entry| extra.contains(&entry.path)).cloned().collect();
        self.hidden.save_written(WrittenEntries::new(entries, left))?;
        self.hidden.clean()?;
        Ok(report)
    }

    /// A plain file is taken for an archive with one entry.
    async fn read_entries(&mut self) -> io::Result<Vec<Entry>> {
        if self.attributes.folder {
            return read_entries(&mut self.archive).await;
        }
        let content = Content::File { len: self.archive.len() };
        let modified_unix_s = self.attributes.modified_unix_s.unwrap_or(now_unix_ms() / 1_000);
        let entry =
            Entry::new(PathBuf::new(), content, self.attributes.mode.unwrap_or(0o666), modified_unix_s);
        Ok(vec![Entry { hash: Some(file_hash(&mut self.archive)?), ..entry }])
    }

    fn compare(&self, entries: &[Entry]) -> io::Result<UpdatePlan> {
        let mut plan = UpdatePlan::default();
        for (index, entry) in entries.iter().enumerate() {
            match self.target.node(&entry.path)? {
                LocalEntry::Dir if entry.content == Content::Dir => continue,
                LocalEntry::Leaf(hash @ Some(_)) if hash == entry.hash => continue,
                LocalEntry::Absent
                    if entries.get(index + 1).is_some_and(|next| next.path.starts_with(&entry.path)) => {}
                LocalEntry::Absent => plan.added.push(entry.path.clone()),
                LocalEntry::Dir | LocalEntry::Leaf(_) => {
                    plan.replaced.extend(self.target.leaves(&entry.path))
                }
            }
            plan.changed.insert(entry.path.clone());
        }
        Ok(plan)
    }

    fn find_extra(&self, entries: &[Entry], staged: &Path, plan: &mut UpdatePlan) -> io::Result<()> {
        for dir in entries
            .iter()
            .filter(|entry| entry.content == Content::Dir && !plan.changed.contains(&entry.path))
        {
            for path in self.target.children(&dir.path)? {
                if staged
                    .join(&path)
                    .symlink_metadata()
                    .is_err_and(|error| error.kind() == ErrorKind::NotFound)
                {
                    plan.extra.extend(self.target.leaves(&path));
                    plan.unknown.push(path);
                }
            }
        }
        Ok(())
    }

    /// Returns the hashes of those `paths` that a get has written, and the other paths.
    fn tell_edits<'a>(
        &self,
        paths: impl Iterator<Item = &'a PathBuf>,
    ) -> io::Result<(BTreeSet<BlobHash>, Vec<PathBuf>)> {
        let written: BTreeSet<BlobHash> = self.written.all().filter_map(|entry| entry.hash).collect();
        let mut known = BTreeSet::new();
        let mut edited = Vec::new();
        for path in paths {
            match self.target.node(path)? {
                LocalEntry::Leaf(Some(hash)) if written.contains(&hash) => drop(known.insert(hash)),
                LocalEntry::Leaf(_) => edited.push(path.clone()),
                LocalEntry::Dir | LocalEntry::Absent => {}
            }
        }
        Ok((known, edited))
    }

    fn apply(
        &mut self,
        entries: &[Entry],
        plan: &UpdatePlan,
        staged: &Path,
        deletes: bool,
    ) -> io::Result<()> {
        let deleted = if deletes { &plan.unknown[..] } else { &[] };
        // As with a plain get, a replaced file keeps its access. In a folder it gets the stored mode later.
        for Entry { path, content, .. } in entries.iter().filter(|entry| plan.changed.contains(&entry.path)) {
            let (Content::File { .. }, Ok(old)) = (content, self.target.open_file(path)) else { continue };
            if !old.metadata()?.is_file() {
                continue;
            }
            // Windows needs the right to write for that, which on Unix the new mode may deny.
            let new = below(staged, path);
            copy_access(&old, &File::options().write(true).open(&new).or_else(|_| File::open(&new))?)?;
            if !self.attributes.folder && must_write_in_place(&old, &new)? {
                self.hidden.copy(&self.target, path)?;
                return self.hidden.overwrite(&self.target, path);
            }
        }
        // A name must not lead to bytes that a power cut can lose.
        self.hidden.sync_all()?;
        let touched: BTreeSet<&Path> =
            plan.changed.iter().chain(deleted).filter_map(|path| path.parent()).collect();
        for dir in touched.iter().filter(|dir| !plan.changed.contains(**dir)) {
            self.target.make_writable(dir)?;
        }
        for path in deleted {
            self.hidden.take(&self.target, path, false)?;
        }
        for entry in entries.iter().filter(|entry| plan.changed.contains(&entry.path)) {
            let is_dir = entry.content == Content::Dir;
            self.hidden.take(&self.target, &entry.path, !is_dir)?;
            match is_dir {
                true => self.target.create_dir(&entry.path, entry.mode)?,
                false => self.hidden.give(&self.target, &entry.path)?,
            }
        }
        for entry in entries.iter().filter(|_| self.attributes.folder) {
            self.set_attributes(entry)?;
        }
        self.hidden.sync_all()
    }

    /// Gives a file or a directory of the target its mode, and a directory its time, unless they have them.
    fn set_attributes(&self, entry: &Entry) -> io::Result<()> {
        if let Content::Link { .. } = entry.content {
            return Ok(());
        }
        let file = self.target.open_file(&entry.path)?;
        let modified = file.metadata()?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let is_outdated = entry.content == Content::Dir && modified != entry.modified_unix_s;
        set_attributes(&file, Some(entry.mode), is_outdated.then_some(entry.modified_unix_s))
    }

    fn labels(&self, paths: &[PathBuf]) -> Vec<String> {
        paths.iter().map(|path| below(self.target.name(), path).display().to_string()).collect()
    }
}
