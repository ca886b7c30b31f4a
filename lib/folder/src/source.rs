//! A local file that is being put, and that other programs may change meanwhile.

use chinwag_base::FileAttributes;
use chinwag_os::fs::{Access, Location};
use std::fs::{File, Metadata};
use std::io::{self, BufRead as _, Read, Seek as _};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// Reads the bytes that a file had at the start. If the file has changed since, and not only grown, the read
/// of the last bytes fails. So the daemon never receives a whole mixture of two versions.
pub struct SourceFile {
    path: PathBuf,
    file: io::Take<File>,
    before: Metadata,
    /// The checksum of the bytes so far.
    sum: crc32fast::Hasher,
}

impl SourceFile {
    /// `before` is the metadata of `file`.
    pub fn new(path: &Path, file: File, before: Metadata) -> Self {
        SourceFile {
            path: path.to_owned(),
            file: file.take(before.len()),
            before,
            sum: crc32fast::Hasher::new(),
        }
    }

    fn is_intact(&self) -> io::Result<bool> {
        let mut file = self.file.get_ref();
        let len = self.before.len();
        let now = file.metadata()?;
        if now.len() <= len {
            return Ok(now.len() == len && now.modified()? == self.before.modified()?);
        }
        file.rewind()?;
        let mut again = io::BufReader::new(file.take(len));
        let mut sum = crc32fast::Hasher::new();
        while let bytes @ [_, ..] = again.fill_buf()? {
            sum.update(bytes);
            again.consume(again.buffer().len());
        }
        Ok(sum.finalize() == self.sum.clone().finalize())
    }
}

impl Read for SourceFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() || self.file.limit() == 0 {
            return Ok(0);
        }
        let count = self.file.read(buffer).map_err(at(&self.path))?;
        self.sum.update(&buffer[..count]);
        if count == 0 || self.file.limit() == 0 && !self.is_intact().map_err(at(&self.path))? {
            return Err(at(&self.path)(io::Error::other("it changed while it was read")));
        }
        Ok(count)
    }
}

/// The mode and the time of the file or directory at `path`, which has this metadata.
pub fn attributes(path: &Path, about: &Metadata) -> io::Result<FileAttributes> {
    let modified_unix_s = about.modified()?.duration_since(UNIX_EPOCH).ok().map(|since| since.as_secs());
    Ok(FileAttributes { folder: false, mode: Some(Access::of(path, about)?.mode()), modified_unix_s })
}

/// Whether this is a file with a secret in a daemon's data directory, or in a copy of one. The daemon
/// recognises the keys of the members that it knows under any name. This rule covers the other members.
pub fn is_key_file(location: &Location) -> bool {
    let name = location.name().to_string_lossy();
    let Some(stem) = name.strip_suffix(".key") else { return false };
    // The keys of an earlier membership have an id after a dash.
    let kind = stem.split('-').next().unwrap_or_default();
    let has_sibling = |name: &&str| location.dir().at(name).kind().is_ok();
    matches!(kind, "identity" | "root" | "gateway" | "http")
        && ["store.redb", "overlay.toml"].iter().any(has_sibling)
}

/// Returns a function that adds `path` to an error.
pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    /// Reads a file of four bytes, which gets the bytes `later` after the first two.
    fn read_while_it_becomes(later: &str) -> io::Result<String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ledger");
        fs::write(&path, "abcd").unwrap();
        let file = File::options().read(true).write(true).open(&path).unwrap();
        file.set_modified(UNIX_EPOCH + std::time::Duration::from_secs(1_000_000_000)).unwrap();
        let before = file.metadata().unwrap();
        let mut source = SourceFile::new(&path, file, before);
        let mut text = String::new();
        source.by_ref().take(2).read_to_string(&mut text).unwrap();
        fs::write(&path, later).unwrap();
        source.take(2).read_to_string(&mut text).map(|_| text)
    }

    #[test]
    fn a_file_may_only_grow_while_it_is_read() {
        assert_eq!(read_while_it_becomes("abcdef").unwrap(), "abcd");
        for later in ["ABCD", "abCD", "ABCDEF", "Abcdef", "abc", ""] {
            let error = read_while_it_becomes(later).unwrap_err().to_string();
            assert!(error.ends_with("ledger: it changed while it was read"), "{later}: {error}");
        }
    }
}
