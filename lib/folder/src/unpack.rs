//! Unpacks an archive that any member may have forged.
//!
//! Each entry is created anew, in a directory that an earlier entry has created.
//! So no entry is written through a link, and two names that the file system takes for one are an error.

use super::exclusion::{Filter, wanted};
use super::target::Target;
use super::{Content, Entry, PATH_BYTES_MAX, UNSUPPORTED_TYPE, check_depth, check_link};
use chinwag_os::fs::{self as os, Location, entry_name};
use indicatif::ProgressBar;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::PathBuf;
use tar::{Archive, EntryType};
use tokio::task::coop::consume_budget;

/// Creates the directory `root` with the folder in `archive`, durably.
/// After an error or a cancellation, a part of it remains.
pub async fn unpack(
    mut archive: impl Read + Seek,
    root: &Location,
    filter: &Filter<'_>,
    bar: &ProgressBar,
) -> io::Result<()> {
    let entries = read_entries(&mut archive).await?;
    let wanted = wanted(&entries, filter);
    let (top, below) = wanted.split_first().expect("an entry, because the folder itself is never excluded");
    let mut target = Target::create_top(root, top)?;
    create(bar.wrap_read(archive), below, &mut target).await?;
    for dir in wanted.iter().filter(|entry| entry.is_dir()) {
        target.finish_dir(dir).map_err(|error| entry_refusal(dir, error))?;
    }
    target.sync()
}

/// Reads and checks the entries of an archive. Each one follows its directory.
async fn read_entries(mut archive: impl Read + Seek) -> io::Result<Vec<Entry>> {
    let archive_len = archive.seek(SeekFrom::End(0))?;
    let mut entries: Vec<Entry> = Vec::new();
    let mut dirs = BTreeSet::new();
    while let Some(entry) = read_entry(&mut archive, entries.last().map_or(0, Entry::end))? {
        if entry.len() > archive_len.saturating_sub(entry.offset) {
            return Err(entry_refusal(&entry, io::Error::other("unexpected EOF in the archive")));
        }
        if !entry.path.parent().map_or(entry.is_dir(), |parent| dirs.contains(parent)) {
            return Err(entry_refusal(&entry, io::Error::other("it is not in a folder of the archive")));
        }
        if entry.is_dir() && !dirs.insert(entry.path.clone()) {
            return Err(entry_refusal(&entry, ErrorKind::AlreadyExists.into()));
        }
        entries.push(entry);
        // Lets Ctrl-C cancel.
        consume_budget().await;
    }
    for entry in &mut entries {
        entry.links_to_dir = entry.linked_path().is_some_and(|path| dirs.contains(&path));
    }
    if entries.is_empty() { Err(io::Error::other("the archive is empty")) } else { Ok(entries) }
}

/// Reads the entry at `start`; `None` at the end of the archive.
fn read_entry(mut archive: impl Read + Seek, start: u64) -> io::Result<Option<Entry>> {
    archive.seek(SeekFrom::Start(start))?;
    check_headers(&mut archive)?;
    archive.seek(SeekFrom::Start(start))?;
    let mut parser = Archive::new(archive);
    let Some(raw) = parser.entries()?.next().transpose()? else { return Ok(None) };
    let entry = describe(&raw).map_err(|error| refusal(&raw.path_bytes(), error))?;
    Ok(Some(Entry { offset: start + raw.raw_file_position(), ..entry }))
}

fn describe(entry: &tar::Entry<'_, impl Read>) -> io::Result<Entry> {
    let path = inner_path(&entry.path_bytes())?;
    let kind = entry.header().entry_type();
    check_depth(&path)?;
    if !kind.is_dir() && path.file_name().is_none() {
        return Err(io::Error::other("it is not in a folder of the archive"));
    }
    let content = if kind.is_symlink() {
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        check_link(&path, &target)?;
        return Ok(Entry::new(path, Content::Link { target }, 0o777, 0));
    } else if kind.is_dir() {
        Content::Dir
    } else if kind.is_file() {
        Content::File { len: entry.size() }
    } else {
        return Err(io::Error::other(UNSUPPORTED_TYPE));
    };
    // The sender could read the entry, perhaps through its group. The receiver will be its owner.
    let mode = entry.header().mode()? | if kind.is_dir() { 0o500 } else { 0o400 };
    Ok(Entry::new(path, content, mode, entry.header().mtime()?))
}

/// Nothing is durable before [`Target::sync`].
async fn create(mut archive: impl Read + Seek, entries: &[&Entry], root: &mut Target) -> io::Result<()> {
    // Windows creates entries by their paths, which must not lead through a link.
    let (links, others): (Vec<&Entry>, Vec<_>) =
        entries.iter().partition(|entry| matches!(entry.content, Content::Link { .. }));
    for entry in others.into_iter().chain(links) {
        let file = root.create(entry, &mut archive).map_err(|error| entry_refusal(entry, error))?;
        file.map_or(Ok(()), os::close_in_batch)?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Refuses the headers of the next entry that the parser would read into memory, whatever their size,
/// and all unsupported types.
fn check_headers(archive: impl Read) -> io::Result<()> {
    for header in Archive::new(archive).entries()?.raw(true) {
        let header = header?;
        match header.header().entry_type() {
            EntryType::Regular => break,
            EntryType::Directory | EntryType::Symlink if header.size() == 0 => break,
            EntryType::GNULongName | EntryType::GNULongLink if header.size() <= PATH_BYTES_MAX as u64 => {}
            _ => return Err(refusal(&header.path_bytes(), io::Error::other(UNSUPPORTED_TYPE))),
        }
    }
    Ok(())
}

fn entry_refusal(entry: &Entry, error: io::Error) -> io::Error {
    refusal(entry.path.as_os_str().as_encoded_bytes(), error)
}

fn refusal(name: &[u8], mut error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::AlreadyExists {
        error = io::Error::other("this system takes it for another name in the folder");
    }
    io::Error::new(error.kind(), format!("{}: {error}", String::from_utf8_lossy(name)))
}

/// The path of an entry without its first part, the sender's name for the folder.
fn inner_path(bytes: &[u8]) -> io::Result<PathBuf> {
    let mut parts = bytes.trim_suffix(b"/").split(|byte| *byte == b'/');
    let is_relative = !matches!(parts.next(), Some(b"" | b".."));
    let inner = parts.map(entry_name).collect::<Option<PathBuf>>().filter(|_| is_relative);
    inner.ok_or_else(|| {
        io::Error::other("its path leaves the folder, or has a name that this system can't hold")
    })
}
