//! The entries of an open directory: their creation, their names, their modes, and whether they have changed.
//!
//! A new entry gets its mode from the call that creates it. So the system applies the umask, or the group and
//! the default access control list of the directory, as for any other file there. `path` is the entry's
//! whole path, which Windows needs.

use super::imp;
use cap_std::fs::{Dir, Metadata};
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

/// Creates a file that doesn't exist yet, and opens it for writing.
pub fn create_file_in(dir: &Dir, path: &Path, mode: u32) -> io::Result<File> {
    imp::create_file_in(dir, path, mode & 0o777)
}

pub fn create_dir_in(dir: &Dir, path: &Path, mode: u32) -> io::Result<()> {
    imp::create_dir_in(dir, path, mode & 0o777)
}

/// On Windows a link needs a privilege, and one `to_dir` is of another kind.
pub fn symlink_in(dir: &Dir, path: &Path, target: &Path, to_dir: bool) -> io::Result<()> {
    imp::symlink_in(dir, path, target, to_dir)
}

/// Exchanges two entries atomically, so that no moment is left in which either name is vacant.
///
/// # Errors
/// If an entry is missing, or the system can't do this. Only Linux and macOS can, on most local file systems.
pub fn exchange(dir: &Dir, name: &Path, other_dir: &Dir, other_name: &Path) -> io::Result<()> {
    imp::exchange(dir, name, other_dir, other_name)
}

/// Renames an entry of `dir`. Where the system has no atomic call for that, the check precedes the rename.
///
/// # Errors
/// `AlreadyExists` if the name `to` is taken.
pub fn rename_to_vacant(dir: &Dir, from: &Path, to: &Path) -> io::Result<()> {
    match imp::rename_to_vacant(dir, from, to) {
        // Kernels, file systems and sandboxes refuse the call with different errors.
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => match dir.symlink_metadata(to) {
            Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => dir.rename(from, dir, to),
            Err(error) => Err(error),
        },
        renamed => renamed,
    }
}

/// A handle that can set the time of a directory that is open for reading. Only Windows needs a new one.
pub fn reopen_for_attributes(dir: File, path: &Path) -> File {
    if cfg!(windows) { imp::open_dir(path).unwrap_or(dir) } else { dir }
}

/// The permission bits; `None` if this system has none, or this user may not change them.
pub fn changeable_mode(about: &Metadata) -> Option<u32> {
    imp::changeable_mode(about)
}

/// The permission bits of `mode` that the umask allows.
pub fn without_umask(mode: u32) -> u32 {
    imp::without_umask(mode & 0o777)
}

/// Sets the permission bits. A directory keeps its setgid and sticky bits.
pub fn set_exact_mode(file: &File, mode: u32) -> io::Result<()> {
    imp::set_exact_mode(file, mode & 0o777)
}

/// Whether this user can move the entries of the directory `dir` to a new directory beside it.
pub fn has_room_beside(dir: &Path) -> bool {
    let parent = dir.with_file_name(".");
    let device = |path: &Path| Some(imp::stamp(&Metadata::from_just_metadata(path.metadata().ok()?))?.0);
    imp::may_write(&parent)
        && device(dir) == device(&parent)
        && !imp::open_dir(dir).is_ok_and(|it| imp::is_mount_root(&it))
}

/// A file's ctime and mtime in nanoseconds, its inode and its size.
pub type Stamp = [i64; 4];

/// A reading of the clock by which a file system sets ctimes. No program can set a ctime back.
#[derive(Debug, Clone, Copy)]
pub struct ChangeClock {
    device: u64,
    now_ns: i64,
}

impl ChangeClock {
    /// Reads the clock by changing the mtime of `probe`. `None` if the ctime doesn't show that, or only
    /// repeats the mtime, as on Windows, FAT and some network file systems.
    pub fn read(probe: &File) -> Option<Self> {
        let stamp = || imp::stamp(&Metadata::from_file(probe).ok()?);
        let (_, [before_ns, ..]) = stamp()?;
        probe.set_modified(UNIX_EPOCH + Duration::from_secs(1_000_000_000)).ok()?;
        let (device, [now_ns, modified_ns, ..]) = stamp()?;
        (now_ns > before_ns && now_ns != modified_ns).then_some(ChangeClock { device, now_ns })
    }

    /// A stamp that any later change of the file alters. `None` for a file that has changed since the
    /// reading: a second change in the same tick would keep its stamp (git, "racy-git").
    pub fn stamp(self, about: &Metadata) -> Option<Stamp> {
        let (device, stamp @ [changed_ns, ..]) = imp::stamp(about)?;
        (device == self.device && changed_ns < self.now_ns).then_some(stamp)
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_has_changed_in_the_tick_of_the_reading_has_no_stamp() {
        let about = Metadata::from_file(&tempfile::tempfile().unwrap()).unwrap();
        let (device, stamp) = imp::stamp(&about).unwrap();
        let stamps = [0, 1].map(|later_ns| ChangeClock { device, now_ns: stamp[0] + later_ns }.stamp(&about));
        assert_eq!(stamps, [None, Some(stamp)]);
    }
}
