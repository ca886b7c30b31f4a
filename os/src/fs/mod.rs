//! Private files and directories, atomic replacement, and the properties of files that `std` has no portable call for.
//!
//! *Private* means accessible only to the user of this process: mode 0600 or 0700 on Unix.

#[cfg_attr(unix, path = "unix.rs")]
mod imp;

use crate::User;
use std::fmt;
use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;

/// Like [`OpenOptions::new`], but a file that these options create is private.
pub fn private_options() -> OpenOptions {
    imp::private_options()
}

/// Opens a file for reading and writing. Creates a private one if it is missing.
pub fn open_private(path: &Path) -> io::Result<File> {
    private_options().read(true).write(true).create(true).truncate(false).open(path)
}

/// Opens a path that another program may have prepared, for reading. Doesn't follow a symbolic link or block on a pipe.
pub fn open_untrusted(path: &Path) -> io::Result<File> {
    imp::open_untrusted(path)
}

/// Creates a private directory. Fails if it exists, or if its parent doesn't.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    imp::private_dir_builder().create(path)
}

/// Creates a private directory and its missing parents. An existing directory keeps its permissions.
pub fn create_private_dir_all(path: &Path) -> io::Result<()> {
    imp::private_dir_builder().recursive(true).create(path)
}

/// Replaces a file atomically with a private one, by way of `PATH.new`.
///
/// After a crash the file has the old or the new content. Only [`sync_dir`] guarantees the new one.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let mut file = private_options().write(true).create(true).truncate(true).open(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    std::fs::rename(&temporary, path)
}

/// Replaces a file that a person maintains, atomically and durably. Follows a symbolic link, and keeps the file's permissions
/// and, on Unix, its owner. A missing file is created private, for the owner of its directory.
///
/// If writing fails, the file is unchanged and no temporary file is left.
pub fn replace_keeping_access(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
    let dir = path.parent().unwrap_or(&path);
    let old = path.metadata().ok();
    if old.as_ref().is_some_and(|old| old.permissions().readonly()) {
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, "the file is read-only"));
    }
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".{}.new", std::process::id()));
    let write = || {
        // Never opens an existing file: under `sudo`, another user could have put a link there.
        let mut file = private_options().write(true).create_new(true).open(&temporary)?;
        #[cfg(unix)]
        {
            use std::os::unix::fs::{MetadataExt as _, fchown};
            let model = old.clone().map_or_else(|| dir.metadata(), Ok)?;
            // Only root may give a file away.
            let _ = fchown(&file, Some(model.uid()), Some(model.gid()));
        }
        if let Some(old) = &old {
            file.set_permissions(old.permissions())?;
        }
        file.write_all(bytes)?;
        file.sync_all()?;
        drop(file);
        std::fs::rename(&temporary, &path)
    };
    write().inspect_err(|_| _ = std::fs::remove_file(&temporary))?;
    sync_dir(dir)
}

/// Makes the creation, renaming and removal of the files in `dir` durable.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    imp::sync_dir(dir)
}

/// Writes all of `bytes` at `offset`. The file's cursor is unspecified afterwards.
pub fn write_all_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    imp::write_all_at(file, bytes, offset)
}

/// Whether an open file has been removed from its directory.
pub fn is_deleted(file: &File) -> bool {
    imp::is_deleted(file)
}

/// The bytes available to this user on the file system of `dir`.
pub fn free_bytes(dir: &Path) -> io::Result<u64> {
    imp::free_bytes(dir)
}

/// Identifies a file within its file system. A file that replaces an open file has a different id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileId(u64);

impl FileId {
    /// The id of the file with this metadata.
    pub fn of(metadata: &Metadata) -> Self {
        FileId(imp::file_id(metadata))
    }
}

/// The owner and the permissions of a file or directory. Displays the permissions, for example `mode 644`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Access(imp::Access);

impl Access {
    /// Reads the owner and the permissions from a file's metadata.
    pub fn of(metadata: &Metadata) -> Self {
        Access(imp::Access::of(metadata))
    }

    /// The owning user.
    pub fn owner(&self) -> User {
        self.0.owner()
    }

    /// Whether only the owner has access.
    pub fn is_private(&self) -> bool {
        self.0.is_private()
    }

    /// Whether users other than the owner may write.
    pub fn is_writable_by_others(&self) -> bool {
        self.0.is_writable_by_others()
    }

    /// The shell command that makes the file, which is at `path`, private.
    pub fn restrict_command(&self, path: &Path) -> String {
        self.0.restrict_command(path)
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn created_files_and_directories_are_private() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("a/b");
        assert!(create_private_dir(&dir).is_err(), "its parent is missing");
        create_private_dir_all(&dir).unwrap();
        open_private(&dir.join("opened")).unwrap();
        replace(&dir.join("replaced"), b"text").unwrap();
        sync_dir(&dir).unwrap();
        for path in [dir.join("opened"), dir.join("replaced"), dir] {
            let access = Access::of(&path.metadata().unwrap());
            assert!(access.is_private() && access.owner() == User::current(), "{path:?}: {access}");
        }
    }

    #[cfg(unix)]
    #[test]
    fn replace_keeping_access_follows_a_link_and_keeps_the_mode() {
        use std::os::unix::fs::{PermissionsExt as _, symlink};
        let dir = tempfile::tempdir().unwrap();
        let (file, link) = (dir.path().join("file"), dir.path().join("link"));
        replace_keeping_access(&file, b"old").unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
        symlink(&file, &link).unwrap();
        replace_keeping_access(&link, b"new").unwrap();
        assert!(link.is_symlink());
        assert_eq!(std::fs::read(&file).unwrap(), b"new");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o644);
        assert_eq!(dir.path().read_dir().unwrap().count(), 2);
    }

    #[test]
    fn replace_leaves_a_new_file_and_deletes_the_old_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let old = open_private(&path).unwrap();
        assert!(!is_deleted(&old));
        replace(&path, b"new").unwrap();
        assert!(is_deleted(&old));
        assert_ne!(FileId::of(&old.metadata().unwrap()), FileId::of(&path.metadata().unwrap()));
        assert_eq!(std::fs::read(&path).unwrap(), b"new");
    }
}
