//! Files on Windows. A private file has an access control list that admits its user and SYSTEM.

#![allow(unsafe_code, reason = "calls of the Windows API")]

use super::options::CreateMode;
use crate::User;
use crate::hints::quote;
use crate::windows::{Security, check, has_code, own, wide, with_dacl};
use std::ffi::OsStr;
use std::fmt;
use std::fs::{File, Metadata, OpenOptions, TryLockError};
use std::io;
use std::os::windows::fs::{FileExt as _, OpenOptionsExt as _};
use std::os::windows::io::AsRawHandle as _;
use std::path::Path;
use std::ptr::null_mut;
use windows_sys::Win32::Foundation::{
    ERROR_ACCESS_DENIED, ERROR_CRC, ERROR_INVALID_FUNCTION, ERROR_IO_DEVICE, ERROR_LOCK_VIOLATION,
    ERROR_NOT_SUPPORTED, ERROR_SHARING_VIOLATION, GENERIC_ALL, GENERIC_EXECUTE, GENERIC_READ, GENERIC_WRITE,
};
use windows_sys::Win32::Storage::FileSystem::{
    BY_HANDLE_FILE_INFORMATION, CREATE_NEW, CreateDirectoryW, CreateFileW, DELETE, FILE_APPEND_DATA,
    FILE_ATTRIBUTE_NORMAL, FILE_DELETE_CHILD, FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_OPEN_REPARSE_POINT,
    FILE_READ_ATTRIBUTES, FILE_READ_DATA, FILE_SHARE_DELETE, FILE_SHARE_READ, FILE_SHARE_WRITE,
    FILE_STANDARD_INFO, FILE_WRITE_DATA, FileStandardInfo, GetDiskFreeSpaceExW, GetFileInformationByHandle,
    GetFileInformationByHandleEx, LOCKFILE_EXCLUSIVE_LOCK, LOCKFILE_FAIL_IMMEDIATELY, LockFileEx,
    READ_CONTROL, WRITE_DAC, WRITE_OWNER,
};
use windows_sys::Win32::System::IO::OVERLAPPED;

const PRIVATE_FILE: &str = "(A;;FA;;;USER)(A;;FA;;;SY)";
/// `OICI` passes the entries on to the files and directories that other programs create inside.
const PRIVATE_DIR: &str = "(A;OICI;FA;;;USER)(A;OICI;FA;;;SY)";
const ADMINISTRATORS: &str = "S-1-5-32-544";
/// SYSTEM and the administrators can take over any file, like root on Unix.
/// The last two SIDs stand for the owner.
const TRUSTED: [&str; 4] = ["S-1-5-18", ADMINISTRATORS, "S-1-3-0", "S-1-3-4"];
const READ_RIGHTS: u32 = FILE_READ_DATA | GENERIC_READ | GENERIC_EXECUTE;
const WRITE_RIGHTS: u32 = FILE_WRITE_DATA
    | FILE_APPEND_DATA
    | FILE_DELETE_CHILD
    | DELETE
    | WRITE_DAC
    | WRITE_OWNER
    | GENERIC_WRITE
    | GENERIC_ALL;

/// Encodes a path in the form `\\?\C:\…`, which may have more than 260 characters. Its parent must exist.
fn wide_path(path: &Path) -> io::Result<Vec<u16>> {
    let path = std::path::absolute(path)?;
    match (path.parent().map(Path::canonicalize), path.file_name()) {
        (Some(Ok(parent)), Some(name)) => wide(parent.join(name)),
        _ => wide(path),
    }
}

/// `std` can't pass a security descriptor, so the file is created first and then opened.
pub(super) fn open_private(path: &Path, options: OpenOptions, creation: CreateMode) -> io::Result<File> {
    if creation == CreateMode::New {
        create_private_file(path)?;
    }
    match options.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && creation == CreateMode::IfMissing => {
            match create_private_file(path) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
                _ => options.open(path),
            }
        }
        opened => opened,
    }
}

fn create_private_file(path: &Path) -> io::Result<()> {
    let path = wide_path(path)?;
    let shared = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
    with_dacl(PRIVATE_FILE, |attributes| {
        let path = path.as_ptr();
        let flags = FILE_ATTRIBUTE_NORMAL;
        // SAFETY: `path` ends with a zero, the attributes are valid during this closure,
        // and the handle is new.
        unsafe { own(CreateFileW(path, GENERIC_WRITE, shared, attributes, CREATE_NEW, flags, null_mut())) }
    })
    .map(drop)
}

pub(super) fn remove_group_access(_: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(super) fn create_private_dir(path: &Path) -> io::Result<()> {
    let path = wide_path(path)?;
    // SAFETY: `path` ends with a zero, and the attributes are valid during this closure.
    with_dacl(PRIVATE_DIR, |attributes| check(unsafe { CreateDirectoryW(path.as_ptr(), attributes) }))
}

pub(super) fn open_untrusted(path: &Path) -> io::Result<File> {
    let flags = FILE_FLAG_OPEN_REPARSE_POINT | FILE_FLAG_BACKUP_SEMANTICS;
    OpenOptions::new().read(true).custom_flags(flags).open(path)
}

/// Opens a file or a directory with exactly these rights.
fn open_with_rights(path: &Path, rights: u32) -> io::Result<File> {
    OpenOptions::new().access_mode(rights).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

pub(super) fn sync_dir(dir: &Path) -> io::Result<()> {
    match open_with_rights(dir, GENERIC_WRITE)?.sync_all() {
        // A network share can't flush a directory.
        Err(error) if has_code(&error, &[ERROR_INVALID_FUNCTION, ERROR_NOT_SUPPORTED]) => Ok(()),
        synced => synced,
    }
}

pub(super) fn is_held_open(error: &io::Error) -> bool {
    has_code(error, &[ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION, ERROR_LOCK_VIOLATION])
}

/// Locked bytes can't be read by other processes, so this locks one byte far beyond the content.
pub(super) fn try_lock(file: &File) -> Result<(), TryLockError> {
    let mut position = OVERLAPPED::default();
    position.Anonymous.Anonymous.OffsetHigh = 1;
    let flags = LOCKFILE_EXCLUSIVE_LOCK | LOCKFILE_FAIL_IMMEDIATELY;
    // SAFETY: The handle is open. The call doesn't wait, so it doesn't use `position` after it has returned.
    check(unsafe { LockFileEx(file.as_raw_handle(), flags, 0, 1, 0, &mut position) }).map_err(|error| {
        if has_code(&error, &[ERROR_LOCK_VIOLATION]) {
            TryLockError::WouldBlock
        } else {
            TryLockError::Error(error)
        }
    })
}

pub(super) fn is_device_error(error: &io::Error) -> bool {
    has_code(error, &[ERROR_CRC, ERROR_IO_DEVICE])
}

pub(super) fn drop_from_cache(_: &File) {}

pub(super) fn write_all_at(file: &File, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.seek_write(bytes, offset)? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => {
                bytes = &bytes[written..];
                offset += written as u64;
            }
        }
    }
    Ok(())
}

pub(super) fn is_deleted(file: &File) -> bool {
    let mut info = FILE_STANDARD_INFO::default();
    let start = (&raw mut info).cast();
    let bytes = size_of::<FILE_STANDARD_INFO>() as u32;
    // SAFETY: The handle is open, and `info` has the type and the size that this class requires.
    let is_known =
        unsafe { GetFileInformationByHandleEx(file.as_raw_handle(), FileStandardInfo, start, bytes) } != 0;
    is_known && (info.DeletePending != 0 || info.NumberOfLinks == 0)
}

pub(super) fn disk_space(dir: &Path) -> io::Result<super::DiskSpace> {
    // The path of a network share needs a final separator.
    let dir = wide(std::path::absolute(dir)?.join(""))?;
    let mut free = 0;
    let mut total = 0;
    // SAFETY: `dir` ends with a zero, `free` and `total` are writable, and the last result is optional.
    check(unsafe { GetDiskFreeSpaceExW(dir.as_ptr(), &mut free, &mut total, null_mut()) })?;
    Ok(super::DiskSpace { free_bytes: free, total_bytes: total })
}

pub(super) fn file_id(path: &Path, _: &Metadata) -> io::Result<u64> {
    let file = open_with_rights(path, FILE_READ_ATTRIBUTES)?;
    let mut info = BY_HANDLE_FILE_INFORMATION::default();
    // SAFETY: The handle is open, and `info` is writable.
    check(unsafe { GetFileInformationByHandle(file.as_raw_handle(), &mut info) })?;
    Ok(u64::from(info.nFileIndexHigh) << 32 | u64::from(info.nFileIndexLow))
}

pub(super) fn is_device_name(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or(name).to_ascii_lowercase();
    let port = stem.strip_prefix("com").or(stem.strip_prefix("lpt"));
    ["con", "prn", "aux", "nul"].contains(&stem.as_str())
        || port.is_some_and(|number| matches!(number.as_bytes(), [b'0'..=b'9']))
}

pub(super) fn entry_name(bytes: &[u8]) -> Option<&OsStr> {
    let name = std::str::from_utf8(bytes).ok()?;
    let is_reserved = |c: char| c < ' ' || r#"<>:"\|?*"#.contains(c);
    (!name.contains(is_reserved) && !name.ends_with(['.', ' ']) && !is_device_name(name))
        .then_some(OsStr::new(name))
}

pub(super) fn changeable_mode(_: &Metadata) -> Option<u32> {
    None
}

pub(super) fn without_umask(mode: u32) -> u32 {
    mode
}

pub(super) fn set_exact_mode(_: &File, _: u32) -> io::Result<()> {
    Ok(())
}

pub(super) fn copy_owner(_: &Metadata, _: &File) {}

pub(super) fn has_same_owner(_: &Metadata, _: &Metadata) -> bool {
    true
}

pub(super) fn copy_access(old: &File, file: &File) -> io::Result<()> {
    file.set_permissions(old.metadata()?.permissions())
}

pub(super) fn clear_set_id(_: &File) -> io::Result<()> {
    Ok(())
}

pub(super) fn is_mount_root(_: &File) -> bool {
    false
}

pub(super) fn sync_user_file(file: &File) -> io::Result<()> {
    file.sync_all()
}

pub(super) fn is_unsupported(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::Unsupported
}

pub(super) fn sync_batch(_: &File) -> io::Result<()> {
    Ok(())
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Access {
    owner: User,
    /// The other users and groups that may read or write, each with its access mask.
    others: Vec<(String, u32)>,
    is_dir: bool,
}

impl Access {
    pub(super) fn of(path: &Path, metadata: &Metadata) -> io::Result<Self> {
        let Security { owner, mut allowed } = Security::of(&open_with_rights(path, READ_CONTROL)?)?;
        // The files that a user creates in an elevated shell belong to the administrators.
        let owner = if owner == ADMINISTRATORS { User::current() } else { User::from_sid(owner) };
        allowed.retain(|(sid, mask)| {
            sid != owner.sid() && !TRUSTED.contains(&sid.as_str()) && mask & (READ_RIGHTS | WRITE_RIGHTS) != 0
        });
        Ok(Access { owner, others: allowed, is_dir: metadata.is_dir() })
    }

    pub(super) fn owner(&self) -> User {
        self.owner.clone()
    }

    pub(super) fn is_private(&self) -> bool {
        self.others.is_empty()
    }

    pub(super) fn mode(&self) -> u32 {
        (if self.is_dir { 0o755 } else { 0o644 }) & (if self.is_private() { 0o700 } else { 0o777 })
    }

    pub(super) fn is_writable_by_all(&self) -> bool {
        self.others.iter().any(|(sid, mask)| name_of_all_users(sid).is_some() && mask & WRITE_RIGHTS != 0)
    }

    pub(super) fn restrict_command(&self, path: &Path) -> String {
        let inherited = if self.is_dir { "(OI)(CI)" } else { "" };
        let removed: String = self.others.iter().map(|(sid, _)| format!(" /remove:g *{sid}")).collect();
        format!("icacls {} /inheritance:r /grant:r \"*{}:{inherited}F\"{removed}", quote(path), self.owner)
    }
}

/// The name of the group `sid`, if all users of a machine are in it.
fn name_of_all_users(sid: &str) -> Option<&'static str> {
    match sid {
        "S-1-1-0" => Some("Everyone"),
        "S-1-5-4" => Some("Interactive"),
        "S-1-5-11" => Some("Authenticated Users"),
        "S-1-5-32-545" => Some("Users"),
        _ => None,
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.others.iter().map(|(sid, _)| name_of_all_users(sid).unwrap_or(sid));
        match self.is_private() {
            true => f.write_str("private"),
            false => write!(f, "shared with {}", names.collect::<Vec<_>>().join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_admits_everyone_is_not_private() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("shared");
        let path = wide_path(&dir).unwrap();
        with_dacl("(A;OICI;FA;;;USER)(A;OICI;FA;;;WD)", |attributes| {
            // SAFETY: `path` ends with a zero, and the attributes are valid during this closure.
            check(unsafe { CreateDirectoryW(path.as_ptr(), attributes) })
        })
        .unwrap();
        let access = |path: &Path| Access::of(path, &path.metadata().unwrap()).unwrap();
        assert!(!access(&dir).is_private());
        assert_eq!(access(&dir).to_string(), "shared with Everyone");
        assert!(access(&dir).restrict_command(&dir).ends_with("(OI)(CI)F\" /remove:g *S-1-1-0"));

        crate::fs::replace(&dir.join("key"), b"secret").unwrap();
        assert!(access(&dir.join("key")).is_private(), "a private file inherits nothing");
    }

    #[test]
    fn a_name_that_windows_would_take_for_another_is_refused() {
        for name in ["a:stream", "C:", r"a\b", "why?", "dot.", "space ", "nul.txt", "a\tb"] {
            assert_eq!(entry_name(name.as_bytes()), None, "{name}");
        }
        assert!(entry_name(b"\xff").is_none() && entry_name(".résumé (2).txt".as_bytes()).is_some());
    }

    #[test]
    fn device_names_are_recognised_in_any_case_and_with_any_extension() {
        assert!(["con", "NUL.json", "Com1.a.b", "lpt9"].into_iter().all(is_device_name));
        assert!(!["con-2", "console", "com", "com10", ".con"].into_iter().any(is_device_name));
    }
}
