//! Walks a path one name at a time, as the kernel does, so that each link is checked when it is followed.

use super::{LINKS_MAX, refusal, split, too_many_links};
use crate::User;
use crate::fs::{Location, OpenDir};
use rustix::fs::{AtFlags, OFlags};
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};
use std::sync::LazyLock;

/// The mode bits of a directory like `/tmp`: it is sticky, and all users may write it.
const SHARED: u32 = 0o1002;

pub(super) fn open_dir(path: &Path) -> io::Result<OpenDir> {
    Walk::default().open_dir(&OpenDir::start_of(path)?, path)
}

pub(super) fn resolve(path: &Path) -> io::Result<Location> {
    Walk::default().resolve(path)
}

pub(super) fn open_input(path: &Path) -> io::Result<File> {
    let at = resolve(path)?;
    let file = at.open(OFlags::RDONLY)?;
    check_hard_link(&at, file)
}

/// Returns `file`, which was opened at `at`, unless this process is root's and another user may have linked
/// the file there.
pub(in crate::fs) fn check_hard_link(at: &Location, file: File) -> io::Result<File> {
    /// Whether the system lets a user link only files that the user may read and write. macOS doesn't.
    static ARE_PROTECTED: LazyLock<bool> =
        LazyLock::new(|| std::fs::read("/proc/sys/fs/protected_hardlinks").is_ok_and(|on| on == b"1\n"));

    if !User::current().is_superuser() || *ARE_PROTECTED || !may_be_foreign_link(at, &file)? {
        return Ok(file);
    }
    let why = format!("root follows no hard link that another user may have made: {}", at.path().display());
    Err(io::Error::new(ErrorKind::PermissionDenied, why))
}

/// Whether `file` has several names, and a user other than its owner and root can write the directory of `at`.
pub(super) fn may_be_foreign_link(at: &Location, file: &File) -> io::Result<bool> {
    let opened = file.metadata()?;
    let dir = at.dir().metadata()?;
    let has_one_writer = dir.mode() & 0o022 == 0;
    let is_dir_trusted =
        has_one_writer && (dir.uid() == opened.uid() || User::from_uid(dir.uid()).is_superuser());
    if is_dir_trusted || !opened.is_file() || at.is_descriptor() {
        return Ok(false);
    }
    // One call must show both the file and its number of names, because the link may be removed meanwhile.
    let named = rustix::fs::statat(at.dir(), at.name(), AtFlags::SYMLINK_NOFOLLOW)?;
    Ok(named.st_ino != opened.ino() || named.st_nlink != 1)
}

/// Refuses an entry with this owner if it is in a directory like `/tmp`, and another user has put it there.
pub(in crate::fs) fn check_owner_in_shared_dir(at: &Location, uid: u32) -> io::Result<()> {
    let owner = User::from_uid(uid);
    if owner == User::current() || owner.is_superuser() {
        return Ok(());
    }
    let dir = at.dir().metadata()?;
    if dir.mode() & SHARED != SHARED || dir.uid() == uid {
        return Ok(());
    }
    let path = at.path();
    let why = format!("{} belongs to user {owner}, in a directory that all users may write", path.display());
    Err(io::Error::new(ErrorKind::PermissionDenied, why))
}

struct Link {
    uid: u32,
    target: PathBuf,
}

impl Link {
    /// Whether this process is root's, and the link is another user's.
    fn is_foreign_to_root(&self) -> bool {
        User::current().is_superuser() && !User::from_uid(self.uid).is_superuser()
    }
}

/// The resolution of one path.
#[derive(Default)]
struct Walk {
    links: usize,
}

impl Walk {
    fn resolve(&mut self, path: &Path) -> io::Result<Location> {
        let mut start = OpenDir::start_of(path)?;
        let mut path = path.to_owned();
        loop {
            let (dir, name) = split(&path);
            let at = self.open_dir(&start, dir)?.at(name);
            let Some(link) = self.checked_link(&at)? else {
                // On macOS an entry of `/dev/fd` is no link, and looks like the open file itself.
                let is_descriptor = at.dir().path() == Path::new("/dev/fd");
                return Ok(if is_descriptor { at.into_descriptor() } else { at });
            };
            if link.is_foreign_to_root() {
                return Err(refusal(&at.path()));
            }
            // The text of `/proc/self/fd/1` may be `pipe:[7]`, or the former name of a removed file.
            if is_in_proc(&at) {
                return Ok(at.into_descriptor());
            }
            start = at.dir().clone();
            path = link.target;
        }
    }

    fn open_dir(&mut self, start: &OpenDir, path: &Path) -> io::Result<OpenDir> {
        let mut dir = start.clone();
        for component in path.components() {
            dir = match component {
                Component::RootDir => OpenDir::start_of(path)?,
                name => self.enter(&dir.at(name))?,
            };
        }
        Ok(dir)
    }

    /// Opens the directory at `at`, or the one to which a link there leads.
    fn enter(&mut self, at: &Location) -> io::Result<OpenDir> {
        let not_a_dir = match at.open_dir() {
            Err(error) if error.kind() == ErrorKind::NotADirectory => error,
            opened => return opened,
        };
        let link = self.checked_link(at)?.ok_or(not_a_dir)?;

        // The text of a link such as `/proc/7/root` may be a path in another mount namespace.
        let is_in_proc = is_in_proc(at);
        let target = match is_in_proc {
            true => at.clone().into_descriptor().open_dir()?,
            false => self.open_dir(at.dir(), &link.target)?,
        };

        // In a user namespace, `/proc/self` seems to belong to another user.
        let is_own_process = is_in_proc && at.name() == "self";
        if link.is_foreign_to_root() && link.uid != target.metadata()?.uid() && !is_own_process {
            return Err(refusal(&at.path()));
        }
        Ok(at.adopt(target))
    }

    /// Reads the link at `at`, and applies the rules that hold for all users. `None` if there is no link.
    fn checked_link(&mut self, at: &Location) -> io::Result<Option<Link>> {
        let link = match read_link(at) {
            Ok(Some(link)) => link,
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => return Ok(None),
        };
        self.links += 1;
        if self.links > LINKS_MAX {
            return Err(too_many_links());
        }
        check_owner_in_shared_dir(at, link.uid)?;
        Ok(Some(link))
    }
}

/// Reads the owner and the text through one handle, so that both are those of the same link.
#[cfg(target_os = "linux")]
fn read_link(at: &Location) -> io::Result<Option<Link>> {
    let handle = at.open(OFlags::PATH)?;
    let about = handle.metadata()?;
    if !about.is_symlink() {
        return Ok(None);
    }
    let text = rustix::fs::readlinkat(&handle, "", Vec::new())?;
    Ok(Some(Link { uid: about.uid(), target: OsString::from_vec(text.into_bytes()).into() }))
}

/// Without a handle for a link, this looks before and after it reads the text. A rename changes the `ctime`.
#[cfg(not(target_os = "linux"))]
fn read_link(at: &Location) -> io::Result<Option<Link>> {
    use rustix::fs::{FileType, Stat, readlinkat, statat};
    let before = statat(at.dir(), at.name(), AtFlags::SYMLINK_NOFOLLOW)?;
    if FileType::from_raw_mode(before.st_mode) != FileType::Symlink {
        return Ok(None);
    }
    let text = readlinkat(at.dir(), at.name(), Vec::new())?;
    let after = statat(at.dir(), at.name(), AtFlags::SYMLINK_NOFOLLOW)?;
    let version = |about: &Stat| (about.st_ino, about.st_ctime, about.st_ctime_nsec);
    if version(&before) != version(&after) {
        return Err(io::Error::other(format!("{} changed while it was read", at.path().display())));
    }
    Ok(Some(Link { uid: before.st_uid, target: OsString::from_vec(text.into_bytes()).into() }))
}

#[cfg(target_os = "linux")]
fn is_in_proc(at: &Location) -> bool {
    rustix::fs::fstatfs(at.dir()).is_ok_and(|about| about.f_type == rustix::fs::PROC_SUPER_MAGIC)
}

#[cfg(not(target_os = "linux"))]
fn is_in_proc(_: &Location) -> bool {
    false
}
