use super::{UNSUPPORTED_TYPE, check_depth, check_link};
use crate::source::{self, Source, at};
use std::fs::{self, File};
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use tar::{Builder, EntryType, Header};

const BLOCK_BYTES: u64 = 512;

/// Returns the archive of the folder `root`, in which it is called `name`,
/// and the archive's length if no file changes.
///
/// # Errors
/// If an entry can't be read, is the key in a data directory, or [`unpack`](super::unpack) would refuse it.
pub(crate) fn pack(root: &Path, name: &str) -> io::Result<(impl Read + Send + use<>, u64)> {
    // The final separator follows a link to the folder.
    let mut packer =
        Packer { root: root.join(""), name: name.into(), paths: Vec::new(), entry: Box::new(io::empty()) };
    let mut waiting = vec![PathBuf::new()];
    let mut len = 0;
    while let Some(inner) = waiting.pop() {
        let path = packer.root.join(&inner);
        len += packer.open(&inner).map_err(at(&path))?.1;
        if path.symlink_metadata()?.is_dir() {
            let below = path.read_dir().map_err(at(&path))?.map(|entry| Ok(inner.join(entry?.file_name())));
            let mut below: Vec<PathBuf> = below.collect::<io::Result<_>>()?;
            below.sort_by(|a, b| b.cmp(a));
            waiting.extend(below);
        }
        packer.paths.push(inner);
    }
    packer.paths.reverse();
    Ok((packer.chain(io::repeat(0).take(2 * BLOCK_BYTES)), len + 2 * BLOCK_BYTES))
}

/// Reads the entries of an archive. Each file is taken as it is when its turn comes.
struct Packer {
    root: PathBuf,
    name: PathBuf,
    /// The paths in the folder that remain, the next one last.
    paths: Vec<PathBuf>,
    entry: Box<dyn Read + Send>,
}

impl Packer {
    /// Returns the bytes of an entry, and their number.
    fn open(&self, inner: &Path) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let path = self.root.join(inner);
        let name = self.name.join(inner);
        check_depth(inner)?;
        let mut about = path.symlink_metadata()?;
        let mut header = Header::new_gnu();
        let mut builder = Builder::new(Vec::new());
        let mut content: Box<dyn Read + Send> = Box::new(io::empty());
        let mut size: u64 = 0;
        if path.ends_with("identity.key") && path.with_file_name("store.redb").exists() {
            let why = "it is a daemon's secret key, with which any member could act as that daemon";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, why));
        } else if about.is_file() {
            let file = File::open(&path)?;
            about = file.metadata()?;
            content = Box::new(Source::new(&path, file, about.clone()));
            size = about.len();
        }
        header.set_size(size);
        if about.is_symlink() {
            let target = fs::read_link(&path)?;
            check_link(inner, &target)?;
            header.set_entry_type(EntryType::Symlink);
            header.set_mode(0o777);
            builder.append_link(&mut header, name, target)?;
        } else if about.is_dir() || about.is_file() {
            let attributes = source::attributes(&path, &about)?;
            header.set_entry_type(if about.is_dir() { EntryType::Directory } else { EntryType::Regular });
            header.set_mode(attributes.mode.unwrap_or_default());
            header.set_mtime(attributes.modified_unix_s.unwrap_or_default());
            builder.append_data(&mut header, name, io::empty())?;
        } else {
            return Err(io::Error::other(UNSUPPORTED_TYPE));
        }
        let headers = std::mem::take(builder.get_mut());
        let padded = size.next_multiple_of(BLOCK_BYTES);
        let len = headers.len() as u64 + padded;
        Ok((Box::new(Cursor::new(headers).chain(content).chain(io::repeat(0).take(padded - size))), len))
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
            self.entry = self.open(&inner).map_err(at(&self.root.join(&inner)))?.0;
        }
    }
}
