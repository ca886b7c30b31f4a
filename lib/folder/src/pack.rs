use super::exclusion::{Filter, is_own_name};
use super::{Content, Entry, UNSUPPORTED_TYPE, check_depth, check_link};
use crate::source::{self, SourceFile, at};
use crate::tree::Tree;
use chinwag_os::fs::{EntryKind, OpenDir};
use std::io::{self, Cursor, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::mpsc::Sender;
use tar::{Builder, EntryType, Header};

pub(super) const BLOCK_BYTES: u64 = chinwag_api::file::cut::BLOCK_BYTES as u64;
/// The zeros that end an archive.
const END_BYTES: u64 = 2 * BLOCK_BYTES;

/// An entry that is left out of an archive, although the filter lets it pass.
#[derive(Debug)]
pub struct Omission {
    /// The entry's path, and why it is left out.
    pub text: String,
    /// Whether the archive lacks content for it. A socket, a device or a file that has vanished has none.
    pub is_loss: bool,
}

/// Returns the archive of the folder `root`, in which it is called `name`, and the archive's length if no
/// file changes. `omitted` receives some omissions only while the archive is read.
///
/// # Errors
/// If an entry can't be read, is the key in a data directory, or is too deep.
pub fn pack(
    root: OpenDir,
    name: &str,
    filter: &Filter<'_>,
    omitted: Sender<Omission>,
) -> io::Result<(impl Read + Send + use<>, u64)> {
    let mut tree = Tree::new(root);
    let entries = scan(&mut tree, filter, &omitted)?;
    let mut len = END_BYTES;
    for entry in &entries {
        len += headers(name, entry)?.len() as u64 + entry.len().next_multiple_of(BLOCK_BYTES);
    }
    let paths = entries.into_iter().rev().map(|entry| entry.path).collect();
    let packer = Packer { tree, name: name.to_owned(), paths, entry: Box::new(io::empty()), omitted };
    Ok((packer.chain(io::repeat(0).take(END_BYTES)), len))
}

/// Lists the entries of a folder in the order of its archive.
fn scan(tree: &mut Tree, filter: &Filter<'_>, omitted: &Sender<Omission>) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    let mut waiting = vec![PathBuf::new()];
    while let Some(inner) = waiting.pop() {
        let Some((entry, _)) = open(tree, &inner, omitted)? else { continue };
        if entry.content == Content::Dir {
            let names = match tree.open_dir(&inner).and_then(|dir| dir.names()) {
                // Its turn in the archive reports that.
                Err(error) if has_vanished(&error) => Vec::new(),
                names => names.map_err(at(&tree.path_of(&inner)))?,
            };
            let mut below: Vec<PathBuf> = names.iter().map(|name| inner.join(name)).collect();
            below.retain(|inner| !filter.excludes(inner, || tree.is_dir(inner)));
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
    tree: &mut Tree,
    inner: &Path,
    omitted: &Sender<Omission>,
) -> io::Result<Option<(Entry, Option<SourceFile>)>> {
    let path = tree.path_of(inner);
    let (why, is_loss) = match describe(tree, inner) {
        Ok((entry, file)) => {
            let checked = match &entry.content {
                Content::Link { target } => check_link(inner, target),
                Content::Dir | Content::File { .. } => Ok(()),
            };
            let Err(error) = checked else { return Ok(Some((entry, file))) };
            (error.to_string(), true)
        }
        Err(error) if inner.is_empty() => return Err(at(&path)(error)),
        Err(error) if has_vanished(&error) => ("it has vanished".to_owned(), false),
        Err(error) if error.kind() == ErrorKind::Unsupported => (error.to_string(), false),
        Err(error) => return Err(at(&path)(error)),
    };
    let _ = omitted.send(Omission { text: format!("{}: {why}", path.display()), is_loss });
    Ok(None)
}

fn has_vanished(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// # Errors
/// `Unsupported` for an entry that an archive can't have.
fn describe(tree: &mut Tree, inner: &Path) -> io::Result<(Entry, Option<SourceFile>)> {
    check_depth(inner)?;
    if is_own_name(inner) {
        return Err(io::Error::new(ErrorKind::Unsupported, "chinwag keeps its own files under that name"));
    }
    let location = tree.locate(inner)?;
    let path = tree.path_of(inner);
    let is_top = inner.is_empty();
    let kind = if is_top { EntryKind::Dir } else { location.kind()? };
    if source::is_key_file(&location) {
        let why = "it is a daemon's secret key, with which any member could act as that daemon";
        return Err(io::Error::new(ErrorKind::PermissionDenied, why));
    }

    let unsupported = || io::Error::new(ErrorKind::Unsupported, UNSUPPORTED_TYPE);
    let file = match kind {
        EntryKind::Link => {
            let target = location.read_link()?;
            return Ok((Entry::new(inner.to_owned(), Content::Link { target }, 0o777, 0), None));
        }
        // Opening a device can have an effect.
        EntryKind::Other => return Err(unsupported()),
        EntryKind::File | EntryKind::Dir => location.open_to_read()?,
    };

    // The name may have been given to another entry before the open, so only the handle counts from here on.
    let about = file.metadata()?;
    let attributes = source::attributes(&path, &about)?;
    let (content, source) = if about.is_dir() {
        (Content::Dir, None)
    } else if about.is_file() {
        (Content::File { len: about.len() }, Some(SourceFile::new(&path, file, about)))
    } else {
        return Err(unsupported());
    };
    let modified_unix_s = attributes.modified_unix_s.unwrap_or_default();
    Ok((Entry::new(inner.to_owned(), content, attributes.mode.unwrap_or_default(), modified_unix_s), source))
}

/// Reads the entries of an archive. Each file is taken as it is when its turn comes.
struct Packer {
    tree: Tree,
    name: String,
    /// The paths in the folder that remain, the next one last.
    paths: Vec<PathBuf>,
    entry: Box<dyn Read + Send>,
    omitted: Sender<Omission>,
}

impl Packer {
    fn open_entry(&mut self, inner: &Path) -> io::Result<Box<dyn Read + Send>> {
        let opened = open(&mut self.tree, inner, &self.omitted)?;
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
