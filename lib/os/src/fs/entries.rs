//! The entries of an open directory: their creation and their modes.
//!
//! A new entry gets its mode from the call that creates it. So the system applies the umask, or the group and
//! the default access control list of the directory, as for any other file there. `path` is the entry's
//! whole path, which Windows needs.

use super::imp;
use cap_std::fs::{Dir, Metadata};
use std::fs::File;
use std::io;
use std::path::Path;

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

/// A handle that can set the time of a directory that is open for reading. Only Windows needs a new one.
pub fn reopen_for_attributes(dir: File, path: &Path) -> File {
    if cfg!(windows) { imp::open_dir(path).unwrap_or(dir) } else { dir }
}

/// The permission bits; `None` if this system has none, or this user may not change them.
pub fn changeable_mode(about: &Metadata) -> Option<u32> {
    imp::changeable_mode(about)
}

/// Sets the permission bits. A directory keeps its setgid and sticky bits.
pub fn set_exact_mode(file: &File, mode: u32) -> io::Result<()> {
    imp::set_exact_mode(file, mode & 0o777)
}
