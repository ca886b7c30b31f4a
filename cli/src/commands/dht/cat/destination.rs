//! The output file of `dht cat --output`. The file changes as with `> FILE`, but only once all bytes have arrived.
//!
//! The bytes are written to a temporary file first, which is renamed if the destination is new. An existing file is overwritten
//! in place, because a rename would lose its mode, owner and links. A device or a pipe is written directly.

use chinwag_os::fs::private_options;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Seek as _};
use std::path::{Path, PathBuf};

/// A file that is being received. Dropping it before [`Destination::finish`] leaves the path as it was.
pub(super) struct Destination {
    path: PathBuf,
    /// The file that receives the bytes.
    file: File,
    on_finish: Finish,
}

enum Finish {
    /// `file` is the destination.
    Direct,
    /// `file` is a temporary file at this path, and is renamed to the destination.
    Rename(PathBuf),
    /// `file` is an unlinked temporary file, and is copied over the destination.
    Copy,
}

impl Destination {
    /// # Errors
    /// If `path` can't be written.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let name = format!(".chinwag-{:08x}.part", rand::random::<u32>());
        let (file, on_finish) = match OpenOptions::new().write(true).open(path) {
            Ok(file) if !file.metadata()?.is_file() => (file, Finish::Direct),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Err(_) if !path.is_symlink() => {
                let part = path.with_file_name(name);
                (File::create_new(&part)?, Finish::Rename(part))
            }
            _ => {
                let unnamed = |part: PathBuf| {
                    let file = private_options().read(true).write(true).create_new(true).open(&part)?;
                    fs::remove_file(part).map(|()| file)
                };
                // A file may be writable although its directory isn't.
                let file = unnamed(path.with_file_name(&name))
                    .or_else(|_| unnamed(std::env::temp_dir().join(&name)));
                (file?, Finish::Copy)
            }
        };
        Ok(Destination { path: path.to_owned(), file, on_finish })
    }

    /// A handle for writing the bytes.
    pub(super) fn writer(&self) -> io::Result<tokio::fs::File> {
        self.file.try_clone().map(tokio::fs::File::from_std)
    }

    /// Moves or copies the received bytes to the destination, and syncs them to disk.
    ///
    /// # Errors
    /// I/O errors. An existing file may be incomplete then.
    pub(super) fn finish(mut self) -> io::Result<()> {
        match &self.on_finish {
            Finish::Direct => Ok(()),
            Finish::Rename(part) => {
                self.file.sync_all().and_then(|()| chinwag_os::fs::rename(part, &self.path))
            }
            Finish::Copy => {
                self.file.rewind()?;
                let mut target = File::create(&self.path)?;
                io::copy(&mut self.file, &mut target)?;
                target.sync_all()
            }
        }
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        if let Finish::Rename(part) = &self.on_finish {
            // The temporary file is incomplete, unless it has been renamed already.
            let _ = fs::remove_file(part);
        }
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use std::io::Write as _;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    fn write(path: &Path, text: &str) {
        let mut destination = Destination::open(path).unwrap();
        destination.file.write_all(text.as_bytes()).unwrap();
        destination.finish().unwrap();
    }

    #[test]
    fn overwriting_a_file_keeps_its_mode_and_links() {
        let dir = tempfile::tempdir().unwrap();
        let [private, hard, soft] = ["private", "hard", "soft"].map(|name| dir.path().join(name));
        fs::write(&private, "a longer text").unwrap();
        fs::set_permissions(&private, fs::Permissions::from_mode(0o600)).unwrap();
        fs::hard_link(&private, &hard).unwrap();
        symlink("private", &soft).unwrap();
        for (path, text) in [(&private, "one"), (&soft, "two")] {
            write(path, text);
            assert_eq!(fs::read_to_string(&hard).unwrap(), text);
        }
        assert!(soft.is_symlink());
        assert_eq!(fs::metadata(&private).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
    }

    #[test]
    fn a_new_file_may_have_a_name_of_255_bytes_or_be_behind_a_symlink() {
        let dir = tempfile::tempdir().unwrap();
        let [long, link, target] = [&"n".repeat(255), "link", "target"].map(|name| dir.path().join(name));
        symlink("target", &link).unwrap();
        for (path, file) in [(&long, &long), (&link, &target)] {
            drop(Destination::open(path).unwrap());
            assert!(!file.exists(), "it appears only when it is whole");
            write(path, "new");
            assert_eq!(fs::read_to_string(file).unwrap(), "new");
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
    }
}
