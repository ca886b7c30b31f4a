//! Private files and directories, atomic replacement, and the properties of files that `std` has no portable
//! call for.
//!
//! *Private* means accessible only to the user of this process: mode 0600 or 0700 on Unix, and on Windows an
//! access control list without other users. Root and the administrators have access anyway.
//!
//! Under `sudo`, a file's directory may belong to the daemon's user. So a command uses a path that a user has
//! named only once, to get a [`Location`], and root follows no link that another user has made.

#[cfg(unix)]
mod attributes;
#[cfg_attr(unix, path = "fs/unix.rs")]
#[cfg_attr(windows, path = "fs/windows.rs")]
mod imp;
mod links;
mod location;
mod options;
mod replacement;
mod staging_dir;
mod sync_files;
mod writers;

pub use links::open_input;
pub use location::{EntryKind, Location, OpenDir};
pub use options::PrivateOptions;
pub use replacement::{Replacement, copy_access, move_over, replace_keeping_access, staging_location};
pub use staging_dir::StagingDir;
pub use sync_files::sync_files;
pub use writers::{OtherWriter, find_other_writer};

use crate::User;
use chinwag_base::limits::DISK_RESERVE_BYTES_MAX;
use std::ffi::OsStr;
use std::fs::{File, Metadata, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

const RENAME_TIMEOUT: Duration = Duration::from_secs(2);
const RENAME_RETRY_DELAY: Duration = Duration::from_millis(10);

/// Like [`std::fs::OpenOptions::new`], but a file that these options create is private.
pub fn private_options() -> PrivateOptions {
    PrivateOptions::new()
}

/// Opens a file for reading and writing. Creates a private one if it is missing.
pub fn open_private(path: &Path) -> io::Result<File> {
    private_options().read(true).write(true).create(true).truncate(false).open(path)
}

/// Opens a path that another program may have prepared, for reading.
/// Doesn't follow a symbolic link or block on a pipe.
pub fn open_untrusted(path: &Path) -> io::Result<File> {
    imp::open_untrusted(path)
}

/// Creates a private directory. Fails if it exists, or if its parent doesn't.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    imp::create_private_dir(path)
}

/// Durably creates a private directory and its missing parents. An existing directory keeps its permissions.
pub fn create_private_dir_all(path: &Path) -> io::Result<()> {
    if path.is_empty() {
        return Ok(());
    }
    let created = match (create_private_dir(path), path.parent()) {
        (Err(error), Some(parent)) if error.kind() == io::ErrorKind::NotFound => {
            create_private_dir_all(parent).and_then(|()| create_private_dir(path))
        }
        (created, _) => created,
    };
    // A user may be allowed to create a directory in a parent that they can't open.
    created
        .map(|()| _ = sync_dir(&path.join("..")))
        .or_else(|error| if path.is_dir() { Ok(()) } else { Err(error) })
}

/// Replaces a file atomically with a private one, by way of `PATH.new`.
///
/// After a crash the file has the old or the new content. Only [`sync_dir`] guarantees the new one.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension("new");
    let mut file = private_options().write(true).create(true).truncate(true).open(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    drop(file);
    rename(temporary, path)
}

/// As [`replace`], for a directory in which other users can create files. They could prepare `PATH.new` so
/// that they can read it, so this function creates a file with a random name.
pub fn replace_in_shared_dir(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".{}.new", chinwag_base::hex::encode(&crate::clock::entropy()[..8])));
    let mut file = private_options().write(true).create_new(true).open(&temporary)?;
    let written = file.write_all(bytes).and_then(|()| sync_user_file(&file));
    drop(file);

    written.and_then(|()| rename(&temporary, path)).inspect_err(|_| _ = std::fs::remove_file(&temporary))
}

/// Like [`std::fs::rename`]. On Windows it retries for two seconds while another program, such as a virus
/// scanner, holds one of the files open.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    let deadline = Instant::now() + RENAME_TIMEOUT;
    loop {
        match std::fs::rename(&from, &to) {
            Err(error) if imp::is_held_open(&error) && Instant::now() < deadline => {
                std::thread::sleep(RENAME_RETRY_DELAY);
            }
            renamed => return renamed,
        }
    }
}

/// Like [`Path::canonicalize`], but on Windows without the prefix `\\?\` unless the path needs it.
pub fn real_path(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    dunce::canonicalize(path)
}

/// Whether this system takes the file name for a device, as Windows does with `con` and `nul.json`.
pub fn is_device_name(name: &str) -> bool {
    imp::is_device_name(name)
}

/// These bytes as the name of an entry in a directory; `None` if this system would refuse them, or take them
/// for something else.
pub fn entry_name(bytes: &[u8]) -> Option<&OsStr> {
    imp::entry_name(bytes).filter(|_| !matches!(bytes, b"" | b"." | b"..") && !bytes.contains(&b'/'))
}

/// Whether a file or directory that will get this Unix mode must be created private.
/// On Unix it is private until it gets the mode; Windows keeps only that difference.
pub fn starts_private(mode: u32) -> bool {
    cfg!(unix) || mode & 0o077 == 0
}

/// Sets the time of the last change and, on Unix, the mode without its setuid, setgid and sticky bits and
/// without those of the umask. A file system that lacks them, such as FAT, keeps its own.
pub fn set_attributes(file: &File, mode: Option<u32>, modified_unix_s: Option<u64>) -> io::Result<()> {
    let modified = modified_unix_s.and_then(|seconds| UNIX_EPOCH.checked_add(Duration::from_secs(seconds)));
    let mut results = Vec::new();
    if let Some(modified) = modified {
        results.push(file.set_modified(modified));
    }
    if let Some(mode) = mode {
        results.push(set_exact_mode(file, imp::without_umask(mode)));
    }
    for result in results {
        if let Err(error) = result
            && error.kind() != io::ErrorKind::PermissionDenied
            && !imp::is_unsupported(&error)
        {
            return Err(error);
        }
    }
    Ok(())
}

/// The permission bits; `None` if this system has none, or this user may not change them.
pub fn changeable_mode(about: &Metadata) -> Option<u32> {
    imp::changeable_mode(about)
}

/// Sets the permission bits. A directory keeps its setgid and sticky bits.
pub fn set_exact_mode(file: &File, mode: u32) -> io::Result<()> {
    imp::set_exact_mode(file, mode & 0o777)
}

/// Like [`std::fs::remove_dir_all`], but also removes read-only directories.
pub fn remove_tree(dir: &Path) -> io::Result<()> {
    Location::resolve_parent(dir)?.remove_tree()
}

/// Makes a file or directory durable that a user has named, as far as its file system can.
///
/// On macOS [`File::sync_all`] is `F_FULLFSYNC`, which an SMB share refuses. This function then uses `fsync`,
/// which may leave the bytes in the drive's cache. That is not enough for the store.
pub fn sync_user_file(file: &File) -> io::Result<()> {
    imp::sync_user_file(file)
}

/// Closes one of many new files. It is durable after [`sync_batch`],
/// which on Unix is far quicker than a sync of each file.
pub fn close_in_batch(file: File) -> io::Result<()> {
    if cfg!(unix) { Ok(()) } else { file.sync_all() }
}

/// Makes the files of [`close_in_batch`] durable, which are below the open directory `dir`.
pub fn sync_batch(dir: &File) -> io::Result<()> {
    imp::sync_batch(dir)
}

/// Like [`File::try_lock`], but other processes can still read the file on every system.
/// Closing the file releases the lock.
pub fn try_lock(file: &File) -> Result<(), TryLockError> {
    imp::try_lock(file)
}

/// Whether another open file holds the lock of [`try_lock`]. To find that out, the call takes a shared lock
/// for a moment. So two such calls don't see each other, but a concurrent [`try_lock`] can fail.
pub fn is_locked(path: &Path) -> bool {
    let Ok(file) = open_untrusted(path) else { return false };
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
}

/// Makes the creation, renaming and removal of the files in `dir` durable.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    imp::sync_dir(dir)
}

/// Writes all of `bytes` at `offset`. The file's cursor is unspecified afterwards.
pub fn write_all_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    imp::write_all_at(file, bytes, offset)
}

/// Lets the system reuse the memory in which it caches a file's durable bytes. Only Linux takes this advice.
pub fn drop_from_cache(file: &File) {
    imp::drop_from_cache(file);
}

/// Whether the device or a checksum of the file system has caused this error. The error doesn't show whether
/// one block has failed, or the whole disk.
pub fn is_device_error(error: &io::Error) -> bool {
    imp::is_device_error(error)
}

/// Whether an open file has been removed from its directory.
pub fn is_deleted(file: &File) -> bool {
    imp::is_deleted(file)
}

/// The bytes available to this user on the file system of `dir`.
pub fn free_bytes(dir: &Path) -> io::Result<u64> {
    disk_space(dir).map(|disk| disk.free_bytes)
}

/// The size of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// The bytes available to this user.
    pub free_bytes: u64,
    /// The used and the free bytes.
    pub total_bytes: u64,
}

impl DiskSpace {
    /// The free bytes below which a daemon stores no more blobs on this disk.
    pub fn reserve_bytes(self) -> u64 {
        DISK_RESERVE_BYTES_MAX.min(self.total_bytes / 4)
    }
}

/// The size of the file system of `dir`.
pub fn disk_space(dir: &Path) -> io::Result<DiskSpace> {
    imp::disk_space(dir)
}

/// Identifies a file within its file system. A file that replaces an open file has a different id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileId(u64);

impl FileId {
    /// The id of the file at `path`, which has this metadata.
    pub fn of(path: &Path, metadata: &Metadata) -> io::Result<Self> {
        imp::file_id(path, metadata).map(FileId)
    }
}

/// The id and the length of the file at `path`. It doesn't read the file's times: after that, Linux gives the
/// next write a time of its own, and so the next fsync a changed inode to store.
pub fn id_and_len(path: &Path) -> io::Result<(FileId, u64)> {
    #[cfg(target_os = "linux")]
    {
        use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
        // A sandbox may refuse `statx`.
        if let Ok(about) = statx(CWD, path, AtFlags::empty(), StatxFlags::INO | StatxFlags::SIZE) {
            return Ok((FileId(about.stx_ino), about.stx_size));
        }
    }
    let about = path.metadata()?;
    Ok((FileId::of(path, &about)?, about.len()))
}

/// Removes the group's permissions from a file or directory.
///
/// # Errors
/// If `path` is a link or belongs to another user, also for root. Always on Windows, which has no such group.
pub fn remove_group_access(path: &Path) -> io::Result<()> {
    imp::remove_group_access(path)
}

/// The owner and the permissions of a file or directory. Displays the permissions, for example `mode 644` or
/// `shared with Users`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub struct Access(imp::Access);

impl Access {
    /// Reads the owner and the permissions of the file at `path`, which has this metadata.
    pub fn of(path: &Path, metadata: &Metadata) -> io::Result<Self> {
        imp::Access::of(path, metadata).map(Access)
    }

    pub fn owner(&self) -> User {
        self.0.owner()
    }

    /// Whether only the owner has access.
    pub fn is_private(&self) -> bool {
        self.0.is_private()
    }

    /// The permission bits. Windows has those of a usual private or shared file.
    pub fn mode(&self) -> u32 {
        self.0.mode()
    }

    fn is_writable_by_all(&self) -> bool {
        self.0.is_writable_by_all()
    }

    /// The shell command after which not all users may write the file, which is at `path`.
    pub fn protect_command(&self, path: &Path) -> String {
        // The file may be a parent that other users still have to read.
        if cfg!(unix) {
            format!("chmod o-w {}", crate::hints::quote(path))
        } else {
            self.restrict_command(path)
        }
    }

    /// The shell command that makes the file, which is at `path`, private.
    pub fn restrict_command(&self, path: &Path) -> String {
        self.0.restrict_command(path)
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
            let access = Access::of(&path, &path.metadata().unwrap()).unwrap();
            assert!(access.is_private() && access.owner() == User::current(), "{path:?}: {access}");
        }
    }

    #[test]
    fn replace_leaves_a_file_with_another_id() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let id = || FileId::of(&path, &path.metadata().unwrap()).unwrap();
        replace(&path, b"old").unwrap();
        let old = id();
        assert_eq!(id_and_len(&path).unwrap(), (old, 3));
        replace(&path, b"new").unwrap();
        assert_ne!(id(), old);
        assert_eq!(std::fs::read(&path).unwrap(), b"new");
    }

    #[test]
    #[cfg_attr(windows, ignore = "Wine 8 removes a file only when it is closed")]
    fn an_open_file_is_deleted_once_it_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let file = open_private(&dir.path().join("file")).unwrap();
        assert!(!is_deleted(&file));
        std::fs::remove_file(dir.path().join("file")).unwrap();
        assert!(is_deleted(&file));
    }

    #[test]
    fn a_locked_file_can_be_read_but_not_locked() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let holder = open_private(&path).unwrap();
        assert!(!is_locked(&path));
        try_lock(&holder).unwrap();
        assert!(is_locked(&path));
        write_all_at(&holder, b"23", 1).unwrap();
        write_all_at(&holder, b"1", 0).unwrap();
        assert!(matches!(try_lock(&open_private(&path).unwrap()), Err(TryLockError::WouldBlock)));
        assert_eq!(std::fs::read(&path).unwrap(), b"123");
    }

    #[test]
    fn a_real_path_is_plain_and_its_disk_has_space() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("Zoë's files");
        create_private_dir(&dir).unwrap();
        let real = real_path(dir.join(".")).unwrap();
        assert!(real.ends_with("Zoë's files") && !real.to_string_lossy().contains('?'), "{real:?}");
        assert!(free_bytes(&real).unwrap() > 0);
    }
}
