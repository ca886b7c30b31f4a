//! The local folder or file of an update.
//!
//! An earlier version of the folder, or another program, may have put a link anywhere in it. So each path is
//! walked with directory handles, and no link is followed.

use crate::folder::{below, file_hash, link_hash};
use crate::source::at;
use cap_fs_ext::{
    DirExt as _, FollowSymlinks, OpenOptionsFollowExt as _, OpenOptionsMaybeDirExt as _,
    OpenOptionsSyncExt as _,
};
use cap_std::ambient_authority;
use cap_std::fs::{Dir, OpenOptions};
use chinwag_base::BlobHash;
use chinwag_os::fs::{make_writable, set_attributes};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// What is at a path.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LocalEntry {
    Absent,
    Dir,
    /// A file or a link with its hash. It is `None` for another type, and for a file that may not be read.
    Leaf(Option<BlobHash>),
}

/// Its methods take paths in the folder; the empty path is the folder or file itself.
pub(super) struct Target {
    parent: Dir,
    name: PathBuf,
}

impl Target {
    /// `path` needn't exist, but its directory must.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let name = path.file_name().ok_or_else(|| io::Error::other("its path doesn't end with a name"))?;
        Ok(Target {
            parent: Dir::open_ambient_dir(path.with_file_name("."), ambient_authority())?,
            name: name.into(),
        })
    }

    pub(super) fn name(&self) -> &Path {
        &self.name
    }

    /// Opens the directory of `path`, and returns it with the last name.
    ///
    /// # Errors
    /// `NotFound` if a directory on the way is missing, or is something else.
    pub(super) fn locate(&self, path: &Path) -> io::Result<(Dir, PathBuf)> {
        let mut dir = self.parent.try_clone()?;
        let mut name = self.name.as_os_str();
        for next in path {
            if !dir.symlink_metadata(name)?.is_dir() {
                return Err(ErrorKind::NotFound.into());
            }
            dir = dir.open_dir_nofollow(name)?;
            name = next;
        }
        Ok((dir, name.into()))
    }

    /// Opens a file or a directory for reading. A pipe doesn't block.
    pub(super) fn open_file(&self, path: &Path) -> io::Result<File> {
        let mut options = OpenOptions::new();
        options.read(true).follow(FollowSymlinks::No).maybe_dir(true).nonblock(true);
        let opened = self.locate(path).and_then(|(dir, name)| dir.open_with(name, &options));
        Ok(opened.map_err(self.at(path))?.into_std())
    }

    pub(super) fn node(&self, path: &Path) -> io::Result<LocalEntry> {
        let read = || {
            let (dir, name) = self.locate(path)?;
            let about = dir.symlink_metadata(&name)?;
            Ok(if about.is_dir() {
                LocalEntry::Dir
            } else if about.is_symlink() {
                LocalEntry::Leaf(Some(link_hash(&dir.read_link_contents(&name)?)))
            } else {
                LocalEntry::Leaf(
                    about.is_file().then(|| self.open_file(path).and_then(file_hash).ok()).flatten(),
                )
            })
        };
        read().or_else(|error: io::Error| {
            if error.kind() == ErrorKind::NotFound {
                Ok(LocalEntry::Absent)
            } else {
                Err(self.at(path)(error))
            }
        })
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

    /// Creates a directory that other users can access only as far as `mode` allows.
    pub(super) fn create_dir(&self, path: &Path, mode: u32) -> io::Result<()> {
        self.locate(path).and_then(|(dir, name)| dir.create_dir(name)).map_err(self.at(path))?;
        set_attributes(&self.open_file(path)?, Some(mode | 0o700), None)
    }

    pub(super) fn make_writable(&self, dir: &Path) -> io::Result<()> {
        make_writable(&self.open_file(dir)?).map_err(self.at(dir))
    }

    /// Returns a function that adds `path` to an error.
    pub(super) fn at(&self, path: &Path) -> impl Fn(io::Error) -> io::Error {
        move |error| at(&below(&self.name, path))(error)
    }
}
