//! Unpacks an archive that any member may have forged.
//!
//! Each entry is created anew, in a directory that an earlier entry has created.
//! So no entry is written through a link, and two names that the file system takes for one are an error.

use super::{UNSUPPORTED_TYPE, check_depth, check_link};
use crate::source::at;
use chinwag_os::fs::{self as os, entry_name, private_options, set_attributes, starts_private};
use indicatif::ProgressBar;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read, Seek};
use std::path::{Path, PathBuf};
use tar::{Archive, Entry, EntryType};

/// The longest path or target of a link, as on Linux.
const PATH_BYTES_MAX: u64 = 4_096;

/// Creates the directory `root` with the folder in `archive`, durably. After an error or a cancellation, a
/// part of it remains.
pub(crate) async fn unpack(mut archive: impl Read + Seek, root: &Path, bar: &ProgressBar) -> io::Result<()> {
    archive.rewind()?;
    check_headers(&mut archive)?;
    archive.rewind()?;
    let mut unpacker = Unpacker { root, dirs: BTreeMap::new(), links: Vec::new() };
    for entry in Archive::new(BufReader::new(bar.wrap_read(archive))).entries()? {
        let mut entry = entry?;
        unpacker.add(&mut entry).map_err(|error| refusal(&entry.path_bytes(), error))?;
        // Lets Ctrl-C cancel.
        tokio::task::yield_now().await;
    }
    unpacker.finish()
}

/// Refuses the headers that the parser would read into memory, whatever their size,
/// and all unsupported types.
fn check_headers(archive: impl Read + Seek) -> io::Result<()> {
    Archive::new(archive).entries_with_seek()?.raw(true).try_for_each(|entry| {
        let entry = entry?;
        match entry.header().entry_type() {
            EntryType::Regular | EntryType::Directory | EntryType::Symlink => Ok(()),
            EntryType::GNULongName | EntryType::GNULongLink if entry.size() <= PATH_BYTES_MAX => Ok(()),
            _ => Err(refusal(&entry.path_bytes(), io::Error::other(UNSUPPORTED_TYPE))),
        }
    })
}

fn refusal(name: &[u8], mut error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::AlreadyExists {
        error = io::Error::other("this system takes it for another name in the folder");
    }
    io::Error::other(format!("{}: {error}", String::from_utf8_lossy(name)))
}

struct Unpacker<'a> {
    root: &'a Path,
    /// The directories by their path in the folder, each with the mode and the time that it gets once it is
    /// complete.
    dirs: BTreeMap<PathBuf, (u32, u64)>,
    /// The links by their path in the folder, each with its target. Windows needs the targets first.
    links: Vec<(PathBuf, PathBuf)>,
}

impl Unpacker<'_> {
    fn add(&mut self, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let inner = inner_path(&entry.path_bytes())?;
        let kind = entry.header().entry_type();
        check_depth(&inner)?;
        if !inner.parent().map_or(kind.is_dir(), |parent| self.dirs.contains_key(parent)) {
            return Err(io::Error::other("it is not in a folder of the archive"));
        }
        if kind.is_symlink() {
            let target = entry.link_name()?.unwrap_or_default().into_owned();
            check_link(&inner, &target)?;
            self.links.push((inner, target));
            return Ok(());
        }
        let path = self.root.join(&inner);
        let mode = entry.header().mode()?;
        let time = entry.header().mtime()?;
        if kind.is_dir() {
            self.dirs.insert(inner, (mode, time));
            return if starts_private(mode) { os::create_private_dir(&path) } else { fs::create_dir(&path) };
        } else if !kind.is_file() {
            return Err(io::Error::other(UNSUPPORTED_TYPE));
        }
        let mut file = match starts_private(mode) {
            true => private_options().write(true).create_new(true).open(&path)?,
            false => File::create_new(&path)?,
        };
        io::copy(entry, &mut file)?;
        set_attributes(&file, Some(mode), Some(time))?;
        os::close_in_batch(file)
    }

    fn finish(self) -> io::Result<()> {
        if self.dirs.is_empty() {
            return Err(io::Error::other("the archive is empty"));
        }
        for (inner, target) in &self.links {
            let linked = os::symlink(target, &self.root.join(inner));
            linked.map_err(|error| refusal(inner.as_os_str().as_encoded_bytes(), error))?;
        }
        let root = os::open_dir(self.root)?;
        // Inner directories come first, because a mode may deny access to them.
        for (inner, (mode, time)) in self.dirs.iter().rev() {
            let dir = os::open_dir(&self.root.join(inner)).map_err(at(inner))?;
            set_attributes(&dir, Some(*mode), Some(*time)).map_err(at(inner))?;
        }
        os::sync_batch(&root)
    }
}

/// The path of an entry without its first part, the sender's name for the folder.
fn inner_path(bytes: &[u8]) -> io::Result<PathBuf> {
    let mut parts = bytes.strip_suffix(b"/").unwrap_or(bytes).split(|byte| *byte == b'/');
    let is_relative = !matches!(parts.next(), Some(b"" | b".."));
    let inner = parts.map(entry_name).collect::<Option<PathBuf>>().filter(|_| is_relative);
    inner.ok_or_else(|| {
        io::Error::other("its path leaves the folder, or has a name that this system can't hold")
    })
}
