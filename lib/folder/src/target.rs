//! The local folder or file of a get.
//!
//! An earlier version of the folder, or another program, may have put a link anywhere in it. So each path is
//! walked with directory handles, and no link is followed.

use crate::source::at;
use crate::{Content, Entry, below, file_hash, link_hash};
use cap_fs_ext::{
    DirExt as _, FollowSymlinks, OpenOptionsFollowExt as _, OpenOptionsMaybeDirExt as _,
    OpenOptionsSyncExt as _,
};
use cap_std::ambient_authority;
use cap_std::fs::{Dir, Metadata, OpenOptions};
use chinwag_base::BlobHash;
use chinwag_os::fs::{self as os, make_writable};
use chinwag_os::lock;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::UNIX_EPOCH;

/// Its methods take paths in the folder; the empty path is the folder or file itself.
pub(super) struct Target {
    parent: Arc<Dir>,
    name: PathBuf,
    path: PathBuf,
    /// The directory that was located last. To move a directory, its parent is located, which replaces this.
    last_dir: Mutex<Option<(PathBuf, Arc<Dir>)>>,
}

impl Target {
    /// `path` needn't exist, but its directory must.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let name = path.file_name().ok_or_else(|| io::Error::other("its path doesn't end with a name"))?;
        Ok(Target {
            parent: Dir::open_ambient_dir(path.with_file_name("."), ambient_authority())?.into(),
            name: name.into(),
            path: path.to_owned(),
            last_dir: Mutex::default(),
        })
    }

    /// The entry `name` in the directory of `path`, as a target of its own.
    pub(super) fn sibling(&self, path: &Path, name: &str) -> io::Result<Self> {
        let (parent, _) = self.locate(path).map_err(self.at(path))?;
        Ok(Target {
            parent,
            name: name.into(),
            path: below(&self.path, path).with_file_name(name),
            last_dir: Mutex::default(),
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn name(&self) -> &Path {
        &self.name
    }

    /// Opens the directory of `path`, and returns it with the last name.
    ///
    /// # Errors
    /// `NotFound` if a directory on the way is missing, or is something else.
    pub(super) fn locate(&self, path: &Path) -> io::Result<(Arc<Dir>, PathBuf)> {
        let mut last_dir = lock(&self.last_dir);
        if let Some((_, dir)) = last_dir.as_ref().filter(|(last, _)| path.parent() == Some(last)) {
            return Ok((dir.clone(), path.file_name().unwrap_or_default().into()));
        }
        let mut dir = self.parent.clone();
        let mut name = self.name.as_os_str();
        for next in path {
            if !dir.symlink_metadata(name)?.is_dir() {
                return Err(ErrorKind::NotFound.into());
            }
            dir = dir.open_dir_nofollow(name)?.into();
            name = next;
        }
        *last_dir = path.parent().map(|parent| (parent.to_owned(), dir.clone()));
        Ok((dir, name.into()))
    }

    /// Opens a file or a directory for reading. A pipe doesn't block.
    pub(super) fn open_file(&self, path: &Path) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.read(true).follow(FollowSymlinks::No).maybe_dir(true).nonblock(true);
        let opened = self.locate(path).and_then(|(dir, name)| dir.open_with(name, &options));
        Ok(opened.map_err(self.at(path))?.into_std())
    }

    /// `None` if nothing is at `path`.
    pub(super) fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        match self.locate(path).and_then(|(dir, name)| dir.symlink_metadata(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            about => about.map(Some).map_err(self.at(path)),
        }
    }

    pub(super) fn is_dir(&self, path: &Path) -> bool {
        matches!(self.metadata(path), Ok(Some(about)) if about.is_dir())
    }

    /// Reads a file or a link. `None` for anything else, and for a file that may not be read.
    pub(super) fn hash(&self, path: &Path) -> Option<BlobHash> {
        let (dir, name) = self.locate(path).ok()?;
        match dir.symlink_metadata(&name).ok()? {
            about if about.is_symlink() => Some(link_hash(&dir.read_link_contents(&name).ok()?)),
            about if about.is_file() => self.open_file(path).and_then(file_hash).ok(),
            _ => None,
        }
    }

    /// The sorted paths in a directory.
    pub(super) fn children(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let list = || {
            let (dir, name) = self.locate(path)?;
            let entries = dir.open_dir_nofollow(name)?.entries()?;
            entries.map(|entry| Ok(path.join(entry?.file_name()))).collect::<io::Result<Vec<_>>>()
        };
        let mut paths = list().map_err(self.at(path))?;
        paths.sort();
        Ok(paths)
    }

    /// The paths at or below `path` that have nothing below them that can be listed.
    pub(super) fn leaves(&self, path: &Path) -> Vec<PathBuf> {
        let mut leaves = Vec::new();
        let mut waiting = vec![path.to_owned()];
        while let Some(path) = waiting.pop() {
            match self.children(&path) {
                Ok(children) if !children.is_empty() => waiting.extend(children.into_iter().rev()),
                _ => leaves.push(path),
            }
        }
        leaves
    }

    /// Creates `entry` at `path`, and returns it if it is a file. A directory stays writable.
    pub(super) fn create(
        &self,
        path: &Path,
        entry: &Entry,
        mut archive: impl Read + Seek,
    ) -> io::Result<Option<File>> {
        let (dir, _) = self.locate(path)?;
        let whole = below(&self.path, path);
        let mut file = match &entry.content {
            Content::Link { target } => {
                return os::symlink_in(&dir, &whole, target, entry.links_to_dir).map(|()| None);
            }
            Content::Dir => return os::create_dir_in(&dir, &whole, entry.mode | 0o700).map(|()| None),
            Content::File { .. } => os::create_file_in(&dir, &whole, entry.mode)?,
        };
        archive.seek(SeekFrom::Start(entry.offset))?;
        if io::copy(&mut archive.take(entry.len()), &mut file)? < entry.len() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        os::set_attributes(&file, None, Some(entry.modified_unix_s)).map(|()| Some(file))
    }

    /// Gives a directory its time and its owner's permissions, once its entries are in place.
    pub(super) fn finish_dir(&self, entry: &Entry) -> io::Result<()> {
        let dir = os::reopen_for_attributes(self.open_file(&entry.path)?, &below(&self.path, &entry.path));
        let about = Metadata::from_file(&dir)?;
        let modified = about.modified()?.into_std().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        os::set_attributes(&dir, None, Some(entry.modified_unix_s).filter(|wanted| *wanted != modified))?;
        // A file system without modes, such as FAT, refuses this.
        let _ = os::changeable_mode(&about)
            .map(|mode| os::set_exact_mode(&dir, entry.mode & 0o700 | mode & 0o077));
        Ok(())
    }

    /// Removes whatever is at and below `path`.
    pub(super) fn remove(&self, path: &Path) -> io::Result<()> {
        let (dir, name) = self.locate(path)?;
        if self.is_dir(path) { dir.remove_dir_all(name) } else { dir.remove_file_or_symlink(name) }
    }

    pub(super) fn make_writable(&self, dir: &Path) -> io::Result<()> {
        make_writable(&self.open_file(dir)?).map_err(self.at(dir))
    }

    /// Returns a function that adds `path` to an error.
    pub(super) fn at(&self, path: &Path) -> impl Fn(io::Error) -> io::Error {
        move |error| at(&below(&self.name, path))(error)
    }
}
