//! Moves what an update replaces or removes to one directory `TIME` of the hidden folder.
//!
//! A user may save a file at any moment of an update, so no step relies on an earlier look at the target. A
//! new entry is first renamed into `TIME`, and then exchanged with the old one in one atomic call. Whatever
//! had the name at that moment is then in `TIME`. An exchange with the entry's temporary name would not do,
//! because after a kill the next update deletes those names.
//!
//! Afterwards the update hashes the files in `TIME` to find the edits. The file `TIME.moving` exists until
//! they are reported, so the next update reports them if this one is interrupted. That file lists the new
//! entries that have passed through `TIME`, because one that a kill leaves there is no edit.

use super::copies::{self, KeptCopy};
use crate::target::Target;
use crate::{Entry, below};
use cap_std::ambient_authority;
use cap_std::fs::Dir;
use chinwag_os::fs as os;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

/// The extension of the file beside a directory whose edits no update has reported yet.
pub(super) const UNREPORTED: &str = "moving";

pub(super) struct Moves<'a> {
    target: &'a Target,
    /// The directory `TIME`. It and the file `TIME.moving` exist from the first move on.
    dir: PathBuf,
    marker: Option<File>,
    can_exchange: bool,
}

/// The vacant name in `TIME` for a path of the target.
struct KeptName {
    parent: Dir,
    path: PathBuf,
}

impl KeptName {
    fn name(&self) -> &Path {
        Path::new(self.path.file_name().unwrap_or_default())
    }

    fn sync_parent(&self) -> io::Result<()> {
        os::sync_dir(&self.path.with_file_name(""))
    }
}

impl<'a> Moves<'a> {
    /// `work_dir` is a directory in `hidden` for scratch files.
    pub(super) fn new(target: &'a Target, hidden: &Path, work_dir: &Path) -> Self {
        let time = jiff::Zoned::now().strftime("%Y-%m-%dT%H-%M-%S").to_string();
        let names = std::iter::once(time.clone()).chain((2..).map(|number| format!("{time}_{number}")));
        let is_unused = |dir: &PathBuf| !dir.exists() && !dir.with_extension(UNREPORTED).exists();
        let dir = names.map(|name| hidden.join(name)).find(is_unused);
        let dir = dir.expect("a name, because the numbers don't end");
        Moves { target, dir, marker: None, can_exchange: try_exchange(work_dir).unwrap_or(false) }
    }

    /// The directory `TIME`, unless nothing was to be moved.
    pub(super) fn into_dir(self) -> Option<PathBuf> {
        self.marker.map(|_| self.dir)
    }

    /// Atomically replaces what the target has at the path of `tree` by `new`, which has these entries.
    /// Returns false, with nothing changed, if the system can't do that or the path is vacant.
    pub(super) fn exchange(&mut self, new: &Target, tree: &[&Entry]) -> io::Result<bool> {
        if !self.can_exchange {
            return Ok(false);
        }
        let path = &tree[0].path;
        let kept = self.prepare(path)?;
        let passing = tree.iter().filter_map(|entry| {
            Some(KeptCopy::new(below(self.target.name(), &entry.path), entry.len(), entry.hash?))
        });
        let lines = copies::encode(&Vec::from_iter(passing));
        self.marker()?.write_all(lines.as_bytes())?;
        let (dir, name) = self.target.locate(path)?;
        dir.rename(new.name(), &kept.parent, kept.name())?;
        if os::exchange(&kept.parent, kept.name(), &dir, &name).is_ok() {
            return Ok(true);
        }
        kept.parent.rename(kept.name(), &dir, new.name())?;
        Ok(false)
    }

    /// Durably moves what the target has at `path`, if anything.
    ///
    /// With `may_stay`, a file may also keep its name until the caller replaces it, so that no reader finds
    /// it missing. Returns whether it has.
    pub(super) fn take(&mut self, path: &Path, may_stay: bool) -> io::Result<bool> {
        let Some(about) = self.target.metadata(path)? else { return Ok(false) };
        let may_stay = may_stay && !about.is_dir();
        let kept = self.prepare(path)?;
        let (dir, name) = self.target.locate(path)?;
        // A save between the link and the caller's rename would be lost, so a link only serves a system that
        // has no exchange. FAT has no links either.
        if may_stay && !self.can_exchange && dir.hard_link(&name, &kept.parent, kept.name()).is_ok() {
            return kept.sync_parent().map(|()| true);
        }
        match dir.rename(&name, &kept.parent, kept.name()) {
            Ok(()) => kept.sync_parent().map(|()| false),
            // A file that is mounted by itself can't move.
            Err(error) if error.kind() == ErrorKind::ResourceBusy && may_stay => {
                self.copy(path).map(|()| true)
            }
            Err(error) => Err(error),
        }
    }

    /// Durably copies a file that will be written in place.
    pub(super) fn copy(&mut self, path: &Path) -> io::Result<()> {
        let kept = self.prepare(path)?;
        let mut copy = os::open_private(&kept.path)?;
        io::copy(&mut self.target.open_file(path)?, &mut copy)?;
        copy.sync_all()?;
        kept.sync_parent()
    }

    /// Creates the directories that the move of `path` needs.
    fn prepare(&mut self, path: &Path) -> io::Result<KeptName> {
        self.marker()?;
        let kept = below(&self.dir.join(self.target.name()), path);
        let parent = kept.with_file_name("");
        os::create_private_dir_all(&parent)?;
        // A rename would replace a file that was moved before, if this disk takes two names for one.
        if kept.symlink_metadata().is_ok() {
            return Err(io::Error::other("this disk takes it for another file"));
        }
        if self.target.is_dir(path) {
            // A move changes its entry `..`.
            self.target.make_writable(path)?;
        }
        Ok(KeptName { parent: Dir::open_ambient_dir(parent, ambient_authority())?, path: kept })
    }

    fn marker(&mut self) -> io::Result<&mut File> {
        let marker = match self.marker.take() {
            Some(marker) => marker,
            None => os::open_private(&self.dir.with_extension(UNREPORTED))?,
        };
        Ok(self.marker.insert(marker))
    }
}

/// Exchanges two scratch files, because a file system that ignored the request and renamed instead would
/// delete a user's file.
fn try_exchange(work_dir: &Path) -> io::Result<bool> {
    fs::create_dir_all(work_dir)?;
    let dir = Dir::open_ambient_dir(work_dir, ambient_authority())?;
    dir.create("one")?;
    dir.create("other")?;
    os::exchange(&dir, Path::new("one"), &dir, Path::new("other"))?;
    Ok(dir.exists("one") && dir.exists("other"))
}
