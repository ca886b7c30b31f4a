//! The new folder of a get.

use crate::tree::Tree;
use crate::{Content, Entry};
use chinwag_os::fs::{self as os, Location};
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::Path;

pub(super) struct Target {
    tree: Tree,
}

impl Target {
    /// Creates the folder itself, which is the entry `top` of its archive.
    pub(super) fn create_top(at: &Location, top: &Entry) -> io::Result<Self> {
        at.create_dir(top.mode | 0o700)?;
        Ok(Target { tree: Tree::new(at.open_dir()?) })
    }

    /// Creates `entry`, and returns it if it is a file. A directory stays writable.
    pub(super) fn create(
        &mut self,
        entry: &Entry,
        mut archive: impl Read + Seek,
    ) -> io::Result<Option<File>> {
        let at = self.tree.locate(&entry.path)?;
        let mut file = match &entry.content {
            Content::Link { target } => return at.create_link(target, entry.links_to_dir).map(|()| None),
            Content::Dir => return at.create_dir(entry.mode | 0o700).map(|()| None),
            Content::File { .. } => at.create_file(entry.mode)?,
        };
        archive.seek(SeekFrom::Start(entry.offset))?;
        if io::copy(&mut archive.take(entry.len()), &mut file)? < entry.len() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        os::set_attributes(&file, None, Some(entry.modified_unix_s)).map(|()| Some(file))
    }

    /// Gives a directory its time and its owner's permissions, once its entries are in place.
    pub(super) fn finish_dir(&mut self, entry: &Entry) -> io::Result<()> {
        let dir = self.tree.locate(&entry.path)?.open_for_attributes()?;
        let about = dir.metadata()?;
        os::set_attributes(&dir, None, Some(entry.modified_unix_s))?;
        // A file system without modes, such as FAT, refuses this.
        let _ = os::changeable_mode(&about)
            .map(|mode| os::set_exact_mode(&dir, entry.mode & 0o700 | mode & 0o077));
        Ok(())
    }

    /// Makes all entries durable.
    pub(super) fn sync(mut self) -> io::Result<()> {
        os::sync_batch(&self.tree.locate(Path::new(""))?.open_to_read()?)
    }
}
