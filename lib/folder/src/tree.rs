//! The entries below an open directory.
//!
//! Another program may put a link anywhere in a folder while it is packed or unpacked. So each path is walked
//! with directory handles, and no link is followed.

use chinwag_os::fs::{EntryKind, Location, OpenDir};
use std::io;
use std::path::{Path, PathBuf};

pub(super) struct Tree {
    root: OpenDir,
    /// The directory that was opened last, with its path, because the next entry is usually in it too.
    last_dir: (PathBuf, OpenDir),
}

impl Tree {
    pub(super) fn new(root: OpenDir) -> Self {
        Tree { last_dir: (PathBuf::new(), root.clone()), root }
    }

    /// The whole path of an entry, for messages.
    pub(super) fn path_of(&self, inner: &Path) -> PathBuf {
        self.root.path().join(inner)
    }

    /// Locates a path in the folder. The empty path is the folder itself.
    ///
    /// # Errors
    /// `NotFound` or `NotADirectory` if a directory on the way is missing, or is something else.
    pub(super) fn locate(&mut self, inner: &Path) -> io::Result<Location> {
        match (inner.parent(), inner.file_name()) {
            (Some(parent), Some(name)) => Ok(self.open_dir(parent)?.at(name)),
            _ => Ok(self.root.at(".")),
        }
    }

    /// As in `.gitignore`, a link to a directory is no directory.
    pub(super) fn is_dir(&mut self, inner: &Path) -> bool {
        matches!(self.locate(inner).and_then(|location| location.kind()), Ok(EntryKind::Dir))
    }

    pub(super) fn open_dir(&mut self, inner: &Path) -> io::Result<OpenDir> {
        let (last_path, last_dir) = &self.last_dir;
        let (mut dir, rest) = match inner.strip_prefix(last_path) {
            Ok(rest) => (last_dir.clone(), rest),
            Err(_) => (self.root.clone(), inner),
        };
        for name in rest {
            dir = dir.at(name).open_dir()?;
        }
        self.last_dir = (inner.to_owned(), dir.clone());
        Ok(dir)
    }
}
