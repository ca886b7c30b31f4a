use super::{EntryKind, Location, OpenDir};
use crate::User;
use crate::fs::{Access, create_private_dir, private_options, rename, starts_private, sync_dir};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::windows::fs::{OpenOptionsExt as _, symlink_dir, symlink_file};
use std::path::{Path, PathBuf};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_OPEN_REPARSE_POINT, FILE_SHARE_READ, FILE_SHARE_WRITE,
};

pub(super) fn sync(dir: &OpenDir) -> io::Result<()> {
    sync_dir(&dir.path.join("."))
}

/// The answer matters only for a file that is mounted by itself, which Windows doesn't have.
pub(super) fn is_writable(_: &OpenDir) -> bool {
    true
}

pub(super) fn open_dir(at: &Location) -> io::Result<File> {
    let mut options = OpenOptions::new();
    // Without `FILE_SHARE_DELETE`, no process can rename the directory while it is open.
    options.read(true).share_mode(FILE_SHARE_READ | FILE_SHARE_WRITE);
    options.custom_flags(FILE_FLAG_BACKUP_SEMANTICS | FILE_FLAG_OPEN_REPARSE_POINT);
    let dir = options.open(at.path())?;
    if dir.metadata()?.is_dir() { Ok(dir) } else { Err(io::ErrorKind::NotADirectory.into()) }
}

/// The flag that opens a link itself would also bypass OneDrive and deduplication, so this checks first.
fn open(at: &Location, options: &OpenOptions) -> io::Result<File> {
    if matches!(at.kind(), Ok(EntryKind::Link)) {
        return Err(io::Error::other("it is a symbolic link"));
    }
    options.open(at.path())
}

pub(super) fn open_to_read(at: &Location) -> io::Result<File> {
    open(at, OpenOptions::new().read(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS))
}

pub(super) fn open_to_write(at: &Location) -> io::Result<File> {
    open(at, OpenOptions::new().write(true))
}

pub(super) fn open_to_read_and_write(at: &Location) -> io::Result<File> {
    open(at, OpenOptions::new().read(true).write(true))
}

pub(super) fn open_for_attributes(at: &Location) -> io::Result<File> {
    open(at, OpenOptions::new().write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS))
        .or_else(|_| open_to_read(at))
}

pub(super) fn check_not_planted(_: &Location, _: &File) -> io::Result<()> {
    Ok(())
}

pub(super) fn is_own_file(at: &Location, file: &File) -> io::Result<bool> {
    let about = file.metadata()?;
    Ok(about.is_file() && Access::of(&at.path(), &about)?.owner() == User::current())
}

pub(super) fn holds(at: &Location, _: &File) -> bool {
    at.path().exists()
}

pub(super) fn create_file(at: &Location, mode: u32) -> io::Result<File> {
    match starts_private(mode) {
        true => private_options().read(true).write(true).create_new(true).open(at.path()),
        false => File::create_new(at.path()),
    }
}

pub(super) fn create_dir(at: &Location, mode: u32) -> io::Result<()> {
    if starts_private(mode) { create_private_dir(&at.path()) } else { std::fs::create_dir(at.path()) }
}

pub(super) fn create_link(at: &Location, target: &Path, to_dir: bool) -> io::Result<()> {
    let link = at.path();
    // A link's target needs backslashes.
    let target: PathBuf = target.components().collect();
    if to_dir || link.with_file_name(&target).is_dir() {
        symlink_dir(target, &link)
    } else {
        symlink_file(target, &link)
    }?;
    // Wine reports success without creating the link.
    link.symlink_metadata().map(drop).map_err(|_| io::Error::other("this system has no symbolic links"))
}

pub(super) fn rename_over(from: &Location, to: &Location) -> io::Result<()> {
    rename(from.path(), to.path())
}

/// `std` has no such rename.
pub(super) fn rename_unless_taken(_: &Location, _: &Location) -> Option<io::Result<()>> {
    None
}

pub(super) fn remove_tree(at: &Location) -> io::Result<()> {
    std::fs::remove_dir_all(at.path())
}
