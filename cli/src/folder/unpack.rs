//! Unpacks an archive that any member may have forged.
//!
//! Each entry is created anew, in a directory that an earlier entry has created.
//! So no entry is written through a link, and two names that the file system takes for one are an error.

use super::{Content, Entry, UNSUPPORTED_TYPE, below, check_depth, check_link, file_hash, link_hash};
use crate::source::at;
use chinwag_os::fs::{self as os, entry_name, private_options, set_attributes, starts_private};
use indicatif::ProgressBar;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use tar::{Archive, EntryType};

/// The longest path or target of a link, as on Linux.
const PATH_BYTES_MAX: u64 = 4_096;

/// Creates the directory `root` with the folder in `archive`, durably, and returns its entries.
/// After an error or a cancellation, a part of it remains.
pub(crate) async fn unpack(
    mut archive: impl Read + Seek,
    root: &Path,
    bar: &ProgressBar,
) -> io::Result<Vec<Entry>> {
    let entries = read_entries(&mut archive).await?;
    create(bar.wrap_read(archive), &entries, root, |_| true).await?;
    let root_dir = os::open_dir(root)?;
    // Inner directories come first, because a mode may deny access to them.
    for entry in entries.iter().rev().filter(|entry| entry.content == Content::Dir) {
        let dir = os::open_dir(&root.join(&entry.path)).map_err(at(&entry.path))?;
        set_attributes(&dir, Some(entry.mode), Some(entry.modified_unix_s)).map_err(at(&entry.path))?;
    }
    os::sync_batch(&root_dir)?;
    Ok(entries)
}

/// Reads and checks the entries of an archive. Each one follows its directory.
pub(super) async fn read_entries(mut archive: impl Read + Seek) -> io::Result<Vec<Entry>> {
    archive.rewind()?;
    check_headers(&mut archive)?;
    archive.rewind()?;
    let mut entries = Vec::new();
    let mut dirs = BTreeSet::new();
    for entry in Archive::new(BufReader::new(archive)).entries()? {
        let mut entry = entry?;
        entries.push(read_entry(&mut entry, &mut dirs).map_err(|error| refusal(&entry.path_bytes(), error))?);
        // Lets Ctrl-C cancel.
        tokio::task::yield_now().await;
    }
    if entries.is_empty() { Err(io::Error::other("the archive is empty")) } else { Ok(entries) }
}

/// `dirs` has the directories so far.
fn read_entry(entry: &mut tar::Entry<'_, impl Read>, dirs: &mut BTreeSet<PathBuf>) -> io::Result<Entry> {
    let path = inner_path(&entry.path_bytes())?;
    let kind = entry.header().entry_type();
    check_depth(&path)?;
    if !path.parent().map_or(kind.is_dir(), |parent| dirs.contains(parent)) {
        return Err(io::Error::other("it is not in a folder of the archive"));
    }
    let (content, hash) = if kind.is_symlink() {
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        check_link(&path, &target)?;
        let hash = link_hash(&target);
        return Ok(Entry { hash: Some(hash), ..Entry::new(path, Content::Link { target }, 0o777, 0) });
    } else if kind.is_dir() {
        dirs.insert(path.clone());
        (Content::Dir, None)
    } else if kind.is_file() {
        (Content::File { len: entry.size() }, Some(file_hash(&mut *entry)?))
    } else {
        return Err(io::Error::other(UNSUPPORTED_TYPE));
    };
    // The next update must be able to read the entry.
    let mode = entry.header().mode()? | if kind.is_dir() { 0o500 } else { 0o400 };
    let modified_unix_s = entry.header().mtime()?;
    Ok(Entry { path, content, mode, modified_unix_s, hash, offset: entry.raw_file_position() })
}

/// Creates the entries at `root`. A file stays empty unless `is_needed` returns true for it.
/// Directories don't get their attributes, and nothing is durable before [`os::sync_batch`].
pub(super) async fn create(
    mut archive: impl Read + Seek,
    entries: &[Entry],
    root: &Path,
    is_needed: impl Fn(&Entry) -> bool,
) -> io::Result<()> {
    // Windows needs the target of a link first.
    let (links, others): (Vec<_>, Vec<_>) =
        entries.iter().partition(|entry| matches!(entry.content, Content::Link { .. }));
    for entry in others.into_iter().chain(links) {
        let created = create_entry(&mut archive, entry, &below(root, &entry.path), is_needed(entry));
        created.map_err(|error| refusal(entry.path.as_os_str().as_encoded_bytes(), error))?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

fn create_entry(
    mut archive: impl Read + Seek,
    entry: &Entry,
    path: &Path,
    is_needed: bool,
) -> io::Result<()> {
    let mut file = match (&entry.content, starts_private(entry.mode)) {
        (Content::Link { target }, _) => return os::symlink(target, path),
        (Content::Dir, true) => return os::create_private_dir(path),
        (Content::Dir, false) => return fs::create_dir(path),
        (Content::File { .. }, true) => private_options().write(true).create_new(true).open(path)?,
        (Content::File { .. }, false) => File::create_new(path)?,
    };
    if !is_needed {
        return Ok(());
    }
    archive.seek(SeekFrom::Start(entry.offset))?;
    if io::copy(&mut archive.take(entry.len()), &mut file)? < entry.len() {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    set_attributes(&file, Some(entry.mode), Some(entry.modified_unix_s))?;
    os::close_in_batch(file)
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

/// The path of an entry without its first part, the sender's name for the folder.
fn inner_path(bytes: &[u8]) -> io::Result<PathBuf> {
    let mut parts = bytes.strip_suffix(b"/").unwrap_or(bytes).split(|byte| *byte == b'/');
    let is_relative = !matches!(parts.next(), Some(b"" | b".."));
    let inner = parts.map(entry_name).collect::<Option<PathBuf>>().filter(|_| is_relative);
    inner.ok_or_else(|| {
        io::Error::other("its path leaves the folder, or has a name that this system can't hold")
    })
}
