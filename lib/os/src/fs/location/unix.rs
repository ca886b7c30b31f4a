use super::{Location, OpenDir};
use crate::User;
use crate::fs::links::{check_hard_link, check_owner_in_shared_dir};
use crate::fs::sync_user_file;
use cap_std::fs::MetadataExt as _;
use rustix::fs::{Access, AtFlags, Mode, OFlags, RenameFlags};
use rustix::io::Errno;
use std::fs::{File, Permissions};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

/// Opens a directory that this user may search but not read.
#[cfg(target_os = "linux")]
const SEARCH_ONLY: OFlags = OFlags::PATH;
/// `O_EXEC`, which rustix lacks. macOS has it since version 13.
#[cfg(not(target_os = "linux"))]
const SEARCH_ONLY: OFlags = OFlags::from_bits_retain(0x4000_0000);

impl AsFd for OpenDir {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.handle.as_fd()
    }
}

impl OpenDir {
    /// Opens `/`, or the current directory for an empty path.
    pub(in crate::fs) fn start_of(path: &Path) -> io::Result<Self> {
        let start = Path::new(if path.has_root() { "/" } else { "" });
        let handle = search(|flags| rustix::fs::open(start.join("."), flags, Mode::empty()))?;
        Ok(OpenDir::new(handle, start.to_owned()))
    }
}

impl Location {
    /// Lets the kernel follow this name, which is a link in `/proc` or an entry of `/dev/fd`.
    pub(in crate::fs) fn into_descriptor(self) -> Self {
        Location { is_descriptor: true, ..self }
    }

    pub(in crate::fs) fn open(&self, flags: OFlags) -> rustix::io::Result<File> {
        let follow = if self.is_descriptor { OFlags::empty() } else { OFlags::NOFOLLOW };
        let flags = flags | follow | OFlags::NOCTTY | OFlags::CLOEXEC;
        rustix::fs::openat(&self.dir, &self.name, flags, Mode::empty()).map(File::from)
    }

    /// The directory at which a link of this name has arrived, under the link's path.
    pub(in crate::fs) fn adopt(&self, target: OpenDir) -> OpenDir {
        OpenDir { path: self.path(), ..target }
    }
}

/// Opens a directory with `open`. A path may lead through a directory that this user can't read.
fn search<T: Into<File>>(open: impl Fn(OFlags) -> rustix::io::Result<T>) -> io::Result<File> {
    let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
    let opened = match open(flags) {
        Err(Errno::ACCESS | Errno::PERM) => open(flags | SEARCH_ONLY),
        opened => opened,
    };
    match opened {
        // Some systems return this for a link.
        Err(Errno::LOOP) => Err(Errno::NOTDIR.into()),
        opened => Ok(opened?.into()),
    }
}

pub(super) fn sync(dir: &OpenDir) -> io::Result<()> {
    // The directory's own handle may be one that can only search.
    sync_user_file(&dir.at(".").open(OFlags::RDONLY)?)
}

pub(super) fn is_writable(dir: &OpenDir) -> bool {
    rustix::fs::accessat(dir, ".", Access::WRITE_OK, AtFlags::empty()).is_ok()
}

pub(super) fn open_dir(at: &Location) -> io::Result<File> {
    search(|flags| at.open(flags))
}

pub(super) fn open_to_read(at: &Location) -> io::Result<File> {
    let file = match at.open(OFlags::RDONLY | OFlags::NONBLOCK) {
        // A file server has a lease on this regular file, and gives it up for an open that waits.
        Err(Errno::WOULDBLOCK) => at.open(OFlags::RDONLY)?,
        opened => opened?,
    };
    check_hard_link(at, file)
}

pub(super) fn open_to_write(at: &Location) -> io::Result<File> {
    // The first check comes before the open, because a planted pipe would block that.
    check_owner_in_shared_dir(at, at.dir.handle.symlink_metadata(&at.name)?.uid())?;
    // The shell has truncated its file already, unless the user has asked to append.
    let append = if at.is_descriptor { OFlags::APPEND } else { OFlags::empty() };
    let file = at.open(OFlags::WRONLY | append)?;
    check_not_planted(at, &file)?;
    let file = check_hard_link(at, file)?;
    if at.is_descriptor { share_offset(at, file) } else { Ok(file) }
}

/// Returns standard output or error itself, if `at` names it. On Linux a second open has an offset of its own,
/// so the next output of the shell would overwrite what is written there.
fn share_offset(at: &Location, file: File) -> io::Result<File> {
    let own = match at.name.to_str() {
        Some("1") => File::from(io::stdout().as_fd().try_clone_to_owned()?),
        Some("2") => File::from(io::stderr().as_fd().try_clone_to_owned()?),
        _ => return Ok(file),
    };
    // The name may be that of another process's descriptor.
    let id = |file: &File| file.metadata().map(|about| (about.dev(), about.ino()));
    Ok(if id(&own)? == id(&file)? { own } else { file })
}

pub(super) fn open_to_read_and_write(at: &Location) -> io::Result<File> {
    check_hard_link(at, at.open(OFlags::RDWR)?)
}

pub(super) fn open_for_attributes(at: &Location) -> io::Result<File> {
    Ok(at.open(OFlags::RDONLY | OFlags::DIRECTORY)?)
}

pub(super) fn check_not_planted(at: &Location, file: &File) -> io::Result<()> {
    check_owner_in_shared_dir(at, file.metadata()?.uid())
}

pub(super) fn is_own_file(_: &Location, file: &File) -> io::Result<bool> {
    let about = file.metadata()?;
    Ok(about.is_file() && about.uid() == User::current().uid() && about.nlink() == 1)
}

pub(super) fn holds(at: &Location, file: &File) -> bool {
    let Ok(named) = at.dir.handle.symlink_metadata(&at.name) else { return false };
    file.metadata().is_ok_and(|opened| opened.ino() == named.ino())
}

pub(super) fn create_file(at: &Location, mode: u32) -> io::Result<File> {
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    Ok(rustix::fs::openat(&at.dir, &at.name, flags, Mode::from_raw_mode(mode as _))?.into())
}

pub(super) fn create_dir(at: &Location, mode: u32) -> io::Result<()> {
    Ok(rustix::fs::mkdirat(&at.dir, &at.name, Mode::from_raw_mode(mode as _))?)
}

pub(super) fn create_link(at: &Location, target: &Path, _: bool) -> io::Result<()> {
    Ok(rustix::fs::symlinkat(target, &at.dir, &at.name)?)
}

pub(super) fn rename_over(from: &Location, to: &Location) -> io::Result<()> {
    Ok(rustix::fs::renameat(&from.dir, &from.name, &to.dir, &to.name)?)
}

/// `None` if the file system, such as NFS, or a sandbox lacks this kind of rename.
pub(super) fn rename_unless_taken(from: &Location, to: &Location) -> Option<io::Result<()>> {
    match rustix::fs::renameat_with(&from.dir, &from.name, &to.dir, &to.name, RenameFlags::NOREPLACE) {
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP | Errno::PERM) => None,
        renamed => Some(renamed.map_err(io::Error::from)),
    }
}

pub(super) fn remove_tree(at: &Location) -> io::Result<()> {
    let handle = match at.open(OFlags::RDONLY | OFlags::DIRECTORY) {
        Err(Errno::NOTDIR | Errno::LOOP) => return at.remove_file(),
        opened => opened?,
    };
    // A file system without modes refuses this. If the mode is in the way, the next step fails.
    let _ = handle.set_permissions(Permissions::from_mode(0o700));
    let dir = OpenDir::new(handle, at.path());
    for name in dir.names()? {
        remove_tree(&dir.at(name))?;
    }
    at.remove_dir()
}
