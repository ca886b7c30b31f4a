use super::exclusion::{is_excluded, is_own_name};
use super::{Content, Entry, UNSUPPORTED_TYPE, check_depth, check_link};
use crate::source::{self, SourceFile, at};
use chinwag_api::Pattern;

use std::fs::{self, File};
use std::io::{self, Cursor, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::mpsc::Sender;
use tar::{Builder, EntryType, Header};

pub(super) const BLOCK_BYTES: u64 = chinwag_api::file::cut::BLOCK_BYTES as u64;
/// The zeros that end an archive.
const END_BYTES: u64 = 2 * BLOCK_BYTES;

/// Returns the archive of the folder `root`, in which it is called `name`, and the archive's length if no
/// file changes. `omitted` receives the path of each entry that is left out without being `excluded`, and the
/// reason; some only while the archive is read.
///
/// # Errors
/// If an entry can't be read, is the key in a data directory, or is too deep.
pub fn pack(
    root: &Path,
    name: &str,
    excluded: &[Pattern],
    omitted: Sender<String>,
) -> io::Result<(impl Read + Send + use<>, u64)> {
    let entries = scan(root, excluded, &omitted)?;
    let mut len = END_BYTES;
    for entry in &entries {
        len += headers(name, entry)?.len() as u64 + entry.len().next_multiple_of(BLOCK_BYTES);
    }
    let paths = entries.into_iter().rev().map(|entry| entry.path).collect();
    let packer =
        Packer { root: root.to_owned(), name: name.to_owned(), paths, entry: Box::new(io::empty()), omitted };
    Ok((packer.chain(io::repeat(0).take(END_BYTES)), len))
}

/// Lists the entries of a folder in the order of its archive.
fn scan(root: &Path, excluded: &[Pattern], omitted: &Sender<String>) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    let mut waiting = vec![PathBuf::new()];
    while let Some(inner) = waiting.pop() {
        let Some((entry, _)) = open(root, &inner, omitted)? else { continue };
        if entry.content == Content::Dir {
            let path = root.join(&inner);
            let names = match path.read_dir() {
                // Its turn in the archive reports that.
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                names => names.and_then(Iterator::collect).map_err(at(&path))?,
            };
            let mut below: Vec<PathBuf> =
                names.iter().map(|name: &fs::DirEntry| inner.join(name.file_name())).collect();
            below.retain(|inner| !is_excluded(excluded, inner, || root.join(inner).is_dir()));
            below.sort_by(|a, b| b.cmp(a));
            waiting.extend(below);
        }
        entries.push(entry);
    }
    Ok(entries)
}

/// The tar headers of an entry in the folder `name`.
fn headers(name: &str, entry: &Entry) -> io::Result<Vec<u8>> {
    let path = Path::new(name).join(&entry.path);
    let mut header = Header::new_gnu();
    let mut builder = Builder::new(Vec::new());
    header.set_size(entry.len());
    header.set_mode(entry.mode);
    if let Content::Link { target } = &entry.content {
        header.set_entry_type(EntryType::Symlink);
        builder.append_link(&mut header, path, target)?;
    } else {
        header.set_entry_type(if entry.content == Content::Dir {
            EntryType::Directory
        } else {
            EntryType::Regular
        });
        header.set_mtime(entry.modified_unix_s);
        builder.append_data(&mut header, path, io::empty())?;
    }
    Ok(std::mem::take(builder.get_mut()))
}

/// Describes an entry as it is now, and opens it if it is a file. `None` if it is left out.
fn open(
    root: &Path,
    inner: &Path,
    omitted: &Sender<String>,
) -> io::Result<Option<(Entry, Option<SourceFile>)>> {
    // For the folder itself, the final separator follows a link to it.
    let path = root.join(inner);
    let why = match describe(&path, inner) {
        Ok(opened) => return Ok(Some(opened)),
        Err(error) if inner.as_os_str().is_empty() => return Err(at(&path)(error)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            "it has vanished".to_owned()
        }
        Err(error) if error.kind() == ErrorKind::Unsupported => error.to_string(),
        Err(error) => return Err(at(&path)(error)),
    };
    let _ = omitted.send(format!("{}: {why}", path.display()));
    Ok(None)
}

/// # Errors
/// `Unsupported` for an entry that an archive can't have.
fn describe(path: &Path, inner: &Path) -> io::Result<(Entry, Option<SourceFile>)> {
    check_depth(inner)?;
    if is_own_name(inner) {
        return Err(io::Error::new(ErrorKind::Unsupported, "chinwag keeps its own files under that name"));
    }
    let mut about = path.symlink_metadata()?;
    let mut source = None;
    // The daemon recognises the keys of its own overlay under any name. This rule covers other overlays.
    if path.ends_with("identity.key") && path.with_file_name("store.redb").exists() {
        let why = "it is a daemon's secret key, with which any member could act as that daemon";
        return Err(io::Error::new(ErrorKind::PermissionDenied, why));
    }

    let content = if about.is_symlink() {
        let target = fs::read_link(path)?;
        check_link(inner, &target)?;
        return Ok((Entry::new(inner.to_owned(), Content::Link { target }, 0o777, 0), None));
    } else if about.is_dir() {
        Content::Dir
    } else if about.is_file() {
        let file = File::open(path)?;
        about = file.metadata()?;
        source = Some(SourceFile::new(path, file, about.clone()));
        Content::File { len: about.len() }
    } else {
        return Err(io::Error::new(ErrorKind::Unsupported, UNSUPPORTED_TYPE));
    };

    let attributes = source::attributes(path, &about)?;
    let modified_unix_s = attributes.modified_unix_s.unwrap_or_default();
    Ok((Entry::new(inner.to_owned(), content, attributes.mode.unwrap_or_default(), modified_unix_s), source))
}

/// Reads the entries of an archive. Each file is taken as it is when its turn comes.
struct Packer {
    root: PathBuf,
    name: String,
    /// The paths in the folder that remain, the next one last.
    paths: Vec<PathBuf>,
    entry: Box<dyn Read + Send>,
    omitted: Sender<String>,
}

impl Packer {
    fn open_entry(&mut self, inner: &Path) -> io::Result<Box<dyn Read + Send>> {
        let opened = open(&self.root, inner, &self.omitted)?;
        // An archive has no entry without its directory, even if that appears again.
        if opened.as_ref().is_none_or(|(entry, _)| entry.content != Content::Dir) {
            while self.paths.pop_if(|next| next.starts_with(inner)).is_some() {}
        }
        let Some((entry, source)) = opened else { return Ok(Box::new(io::empty())) };
        let headers = Cursor::new(headers(&self.name, &entry)?);
        let Some(source) = source else { return Ok(Box::new(headers)) };
        let padding = entry.len().next_multiple_of(BLOCK_BYTES) - entry.len();
        Ok(Box::new(headers.chain(source).chain(io::repeat(0).take(padding))))
    }
}

impl Read for Packer {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.entry.read(buffer)?;
            let is_entry_over = count == 0 && !buffer.is_empty();
            if !is_entry_over {
                return Ok(count);
            }
            let Some(inner) = self.paths.pop() else { return Ok(0) };
            self.entry = self.open_entry(&inner)?;
        }
    }
}
