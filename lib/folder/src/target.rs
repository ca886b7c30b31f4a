//! The new folder of a get.
//!
//! Another program may put a link anywhere in it while it is unpacked. So each path is walked with directory
//! handles, and no link is followed.

use crate::source::at;
use crate::{Content, Entry, below};
use cap_fs_ext::{
    DirExt as _, FollowSymlinks, OpenOptionsFollowExt as _, OpenOptionsMaybeDirExt as _,
    OpenOptionsSyncExt as _,
};
use cap_std::ambient_authority;
use cap_std::fs::{Dir, Metadata, OpenOptions};
use chinwag_os::fs as os;
use chinwag_os::lock;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// Its methods take paths in the folder; the empty path is the folder itself.
pub(super) struct Target {
    parent: Arc<Dir>,
    name: PathBuf,
    path: PathBuf,
    /// The directory that was located last, because the next entry is usually in it too.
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

    /// Opens the directory of `path`, and returns it with the last name.
    ///
    /// # Errors
    /// `NotFound` if a directory on the way is missing, or is something else.
    fn locate(&self, path: &Path) -> io::Result<(Arc<Dir>, PathBuf)> {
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
        Ok(opened.map_err(at(&below(&self.name, path)))?.into_std())
    }

    /// Creates `entry`, and returns it if it is a file. A directory stays writable.
    pub(super) fn create(&self, entry: &Entry, mut archive: impl Read + Seek) -> io::Result<Option<File>> {
        let (dir, _) = self.locate(&entry.path)?;
        let whole = below(&self.path, &entry.path);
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
        os::set_attributes(&dir, None, Some(entry.modified_unix_s))?;
        // A file system without modes, such as FAT, refuses this.
        let _ = os::changeable_mode(&about)
            .map(|mode| os::set_exact_mode(&dir, entry.mode & 0o700 | mode & 0o077));
        Ok(())
    }
}
