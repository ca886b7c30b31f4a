use super::options::CreateMode;
use crate::User;
use crate::hints::quote;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::{DirBuilder, File, Metadata, OpenOptions, Permissions, TryLockError};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown,
};
use std::path::Path;
use std::sync::LazyLock;

const PRIVATE_FILE: u32 = 0o600;
const PRIVATE_DIR: u32 = 0o700;

pub(super) fn remove_group_access(path: &Path) -> io::Result<()> {
    // The group may be able to replace the file with a link or a pipe at any moment.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    let access = Access::of(path, &file.metadata()?)?;
    if access.owner() != User::current() {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    file.set_permissions(Permissions::from_mode(access.mode() & !0o070))
}

pub(super) fn open_private(path: &Path, mut options: OpenOptions, creation: CreateMode) -> io::Result<File> {
    // A new file replaces no link, not even one without a target.
    let path = match creation != CreateMode::New && path.is_symlink() {
        true => super::Location::resolve(path)?.path(),
        false => path.to_owned(),
    };
    // `NOFOLLOW` refuses a link that appears after the check. The directories are the caller's concern:
    // those of a daemon have passed `find_other_writer`.
    let flags = if is_descriptor_link(&path) { OFlags::empty() } else { OFlags::NOFOLLOW };
    options
        .custom_flags(flags.bits().cast_signed())
        .mode(PRIVATE_FILE)
        .create(creation == CreateMode::IfMissing)
        .create_new(creation == CreateMode::New)
        .open(path)
}

/// Whether `path` is the kernel's link to an open file, such as a pipe. No user can put a link there.
pub(super) fn is_descriptor_link(path: &Path) -> bool {
    let dir = path.parent().and_then(Path::to_str).unwrap_or_default();
    let process = dir.strip_circumfix("/proc/", "/fd");
    dir == "/dev/fd" || process.is_some_and(|process| !process.contains('/'))
}

pub(super) fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(PRIVATE_DIR).create(path)
}

pub(super) fn open_untrusted(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

pub(super) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

pub(super) fn sync_user_file(file: &File) -> io::Result<()> {
    match file.sync_all() {
        Err(error) if is_unsupported(&error) => Ok(rustix::fs::fsync(file)?),
        synced => synced,
    }
}

/// Whether the file system lacks an operation. `std` has no kind for the `ENOTSUP` of macOS.
pub(super) fn is_unsupported(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::Unsupported || Errno::from_io_error(error) == Some(Errno::NOTSUP)
}

pub(super) fn is_held_open(_: &io::Error) -> bool {
    false
}

pub(super) fn try_lock(file: &File) -> Result<(), TryLockError> {
    file.try_lock()
}

pub(super) fn write_all_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    file.write_all_at(bytes, offset)
}

#[cfg(target_os = "linux")]
pub(super) fn drop_from_cache(file: &File) {
    let _only_advice = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
}

#[cfg(not(target_os = "linux"))]
pub(super) fn drop_from_cache(_: &File) {}

pub(super) fn is_device_error(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::IO.raw_os_error())
}

pub(super) fn is_deleted(file: &File) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
}

pub(super) fn disk_space(dir: &Path) -> io::Result<super::DiskSpace> {
    let stat = rustix::fs::statvfs(dir)?;
    let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
    Ok(super::DiskSpace { free_bytes: bytes(stat.f_bavail), total_bytes: bytes(stat.f_blocks) })
}

pub(super) fn file_id(_: &Path, metadata: &Metadata) -> io::Result<u64> {
    Ok(metadata.ino())
}

pub(super) fn is_device_name(_: &str) -> bool {
    false
}

pub(super) fn entry_name(bytes: &[u8]) -> Option<&OsStr> {
    Some(OsStr::from_bytes(bytes))
}

/// Only setting the umask returns it. A file that another thread creates in between is private.
static UMASK: LazyLock<u32> = LazyLock::new(|| {
    let umask = rustix::process::umask(Mode::RWXG | Mode::RWXO);
    rustix::process::umask(umask);
    umask.bits() as _
});

pub(super) fn copy_owner(old: &Metadata, file: &File) {
    // Only root may give a file away, but a user may choose any of their groups.
    let _ = fchown(file, Some(old.uid()), Some(old.gid())).or_else(|_| fchown(file, None, Some(old.gid())));
}

pub(super) fn has_same_owner(one: &Metadata, other: &Metadata) -> bool {
    (one.uid(), one.gid()) == (other.uid(), other.gid())
}

pub(super) fn copy_access(old: &File, file: &File) -> io::Result<()> {
    let about = old.metadata()?;
    copy_owner(&about, file);
    super::attributes::copy(old, file)?;
    file.set_permissions(Permissions::from_mode(about.mode() & 0o777))
}

/// The system does this at a write too, but not for root.
pub(super) fn clear_set_id(file: &File) -> io::Result<()> {
    let mode = file.metadata()?.mode();
    if mode & 0o6000 == 0 || !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    file.set_permissions(Permissions::from_mode(mode & 0o777))
}

#[cfg(target_os = "linux")]
pub(super) fn is_mount_root(file: &File) -> bool {
    use rustix::fs::{AtFlags, StatxAttributes, StatxFlags, statx};
    statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::empty())
        .is_ok_and(|about| about.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

#[cfg(not(target_os = "linux"))]
pub(super) fn is_mount_root(_: &File) -> bool {
    false
}

pub(super) fn changeable_mode(about: &Metadata) -> Option<u32> {
    let user = rustix::process::geteuid();
    (user.is_root() || user.as_raw() == about.uid()).then(|| about.mode() & 0o777)
}

pub(super) fn without_umask(mode: u32) -> u32 {
    mode & !*UMASK
}

pub(super) fn set_exact_mode(file: &File, mode: u32) -> io::Result<()> {
    let about = file.metadata()?;
    let kept = if about.is_dir() { about.mode() & 0o3000 } else { 0 };
    // A change of the inode would wake backups and other programs that watch the file.
    if about.mode() & 0o777 == mode {
        Ok(())
    } else {
        file.set_permissions(Permissions::from_mode(kept | mode))
    }
}

#[cfg(target_os = "linux")]
pub(super) fn sync_batch(dir: &File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(dir)?)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn sync_batch(dir: &File) -> io::Result<()> {
    rustix::fs::sync();
    sync_user_file(dir)
}

#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("mode {mode:03o}")]
pub(super) struct Access {
    uid: u32,
    mode: u32,
    is_dir: bool,
}

impl Access {
    pub(super) fn of(_: &Path, metadata: &Metadata) -> io::Result<Self> {
        Ok(Access { uid: metadata.uid(), mode: metadata.mode() & 0o777, is_dir: metadata.is_dir() })
    }

    pub(super) fn owner(&self) -> User {
        User::from_uid(self.uid)
    }

    pub(super) fn is_private(&self) -> bool {
        self.mode & 0o077 == 0
    }

    pub(super) fn mode(&self) -> u32 {
        self.mode
    }

    pub(super) fn is_writable_by_all(&self) -> bool {
        self.mode & 0o002 != 0
    }

    pub(super) fn restrict_command(&self, path: &Path) -> String {
        format!("chmod {:o} {}", if self.is_dir { PRIVATE_DIR } else { PRIVATE_FILE }, quote(path))
    }
}
