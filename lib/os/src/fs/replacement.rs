//! Replacing a file that a person maintains.
//!
//! The new content is written to another file, which gets the old file's access and is then renamed over it.
//! A rename can't replace a file that is mounted by itself, like `/etc/hosts` in a container, and would
//! change the owner of another user's file. Such a file is written in place, which is not atomic.

use super::{EntryKind, Location, OpenDir, imp, sync_user_file};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;

/// Like [`Replacement::write`], for a caller that doesn't read the old content.
pub fn replace_keeping_access(path: &Path, bytes: &[u8]) -> io::Result<()> {
    Replacement::open(path)?.write(bytes)
}

/// A file that is about to be replaced.
///
/// One handle supplies both the old content and the access of the new file. So if another user gives the name
/// to a file of root meanwhile, that file's content gets into no file that the user can read.
pub struct Replacement {
    target: Location,
    old: Option<File>,
    is_writable: bool,
}

impl Replacement {
    /// Follows the symbolic links of `path` by the rules of [`Location::resolve`]. The file may be missing.
    pub fn open(path: &Path) -> io::Result<Self> {
        let target = Location::resolve(path)?;
        let (old, is_writable) = match target.open_to_read_and_write() {
            Ok(old) => (old, true),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Ok(Replacement { target, old: None, is_writable: false });
            }
            // A rename can replace a file that this user may not write, such as one that `sudo` has left.
            Err(_) => (target.open_to_read()?, false),
        };
        target.check_not_planted(&old)?;
        if !old.metadata()?.is_file() {
            return Err(io::Error::new(ErrorKind::InvalidInput, "it is not a regular file"));
        }
        Ok(Replacement { target, old: Some(old), is_writable })
    }

    /// The present file, for reading. `None` if it is missing.
    pub fn old(&self) -> Option<&File> {
        self.old.as_ref()
    }

    /// Replaces the file durably, as the module describes.
    /// A missing file is created private, for the owner of its directory.
    ///
    /// If the disk has no room for the new content, the file is unchanged and no temporary file is left.
    pub fn write(self, bytes: &[u8]) -> io::Result<()> {
        let Replacement { target, old, is_writable } = self;
        if let Some(old) = &old
            && old.metadata()?.permissions().readonly()
        {
            return Err(io::Error::new(ErrorKind::PermissionDenied, "the file is read-only"));
        }

        let mut name = target.name().to_owned();
        name.push(format!(".{}.new", std::process::id()));
        let temporary = staging_location(&target, name)?;
        let write = || {
            // Never opens an existing file: under `sudo`, another user could have put a link there.
            let mut file = temporary.create_file(0o600)?;
            match &old {
                Some(old) => copy_access(old, &file)?,
                None => imp::copy_owner(&target.dir().metadata()?, &file),
            }
            file.write_all(bytes)?;
            sync_user_file(&file)?;
            move_over(&temporary, &file, &target, old.filter(|_| is_writable))
        };

        write().inspect_err(|_| _ = temporary.remove_file())?;
        if temporary.dir().path() == target.dir().path() { target.dir().sync() } else { Ok(()) }
    }

    /// Removes the file from the directory in which it was opened.
    pub fn remove(self) -> io::Result<()> {
        drop(self.old);
        self.target.remove_file()
    }
}

/// The place for a file `name` that serves to replace `target`. It is in the same directory, unless `target`
/// is mounted into a directory that this user can't write.
pub fn staging_location(target: &Location, name: impl AsRef<OsStr>) -> io::Result<Location> {
    let is_mounted = || {
        matches!(target.kind(), Ok(EntryKind::File))
            && target.open_to_read().is_ok_and(|file| imp::is_mount_root(&file))
    };
    if !target.dir().is_writable() && is_mounted() {
        Ok(OpenDir::open(&std::env::temp_dir())?.at(name))
    } else {
        Ok(target.dir().at(name))
    }
}

/// Gives `file` the permissions of `old`, which it will replace. On Unix, and as far as this user may, it
/// also gets the owner, the group and the extended attributes,
/// which on Linux include the access control list.
///
/// Setuid, setgid and capabilities are not copied, because they were granted to the old content.
pub fn copy_access(old: &File, file: &File) -> io::Result<()> {
    // A mounted file is written in place, and its new content may wait in a directory that all can read.
    if imp::is_mount_root(old) { Ok(()) } else { imp::copy_access(old, file) }
}

/// Gives `target` the content of the durable `file`, and removes that file's name `new`. The caller syncs the
/// directory.
///
/// `old` is the file at `target`, open for writing. It must be the handle that [`copy_access`] has got,
/// because another file that has the name by now must not be written in place.
pub fn move_over(new: &Location, file: &File, target: &Location, old: Option<File>) -> io::Result<()> {
    // Windows writes no file in place, and may refuse to replace one that is open.
    let Some(old) = old.filter(|_| cfg!(unix)) else { return new.rename_over(target) };
    if !must_write_in_place(&old, file)? {
        match new.rename_over(target) {
            // Linux before 5.8 doesn't tell that a file is mounted.
            Err(error) if error.kind() == ErrorKind::ResourceBusy => {}
            renamed => return renamed,
        }
    }
    write_in_place(file, &old)?;
    new.remove_file()
}

/// Whether `old` is mounted by itself, or has an owner that [`copy_access`] could not give to `new`.
fn must_write_in_place(old: &File, new: &File) -> io::Result<bool> {
    Ok(imp::is_mount_root(old) || !imp::has_same_owner(&old.metadata()?, &new.metadata()?))
}

/// Durably overwrites `old` with the content of `source`.
fn write_in_place(mut source: &File, mut old: &File) -> io::Result<()> {
    imp::clear_set_id(old)?;
    let old_len = old.metadata()?.len();
    let mut copy = |from: u64, len: u64| {
        source.seek(SeekFrom::Start(from))?;
        old.seek(SeekFrom::Start(from))?;
        io::copy(&mut source.take(len), &mut old)
    };
    // A full disk can refuse only what the file grows by, so that comes first.
    if let Err(error) = copy(old_len, u64::MAX) {
        return old.set_len(old_len).and(Err(error));
    }
    copy(0, old_len)?;
    old.set_len(source.metadata()?.len())?;
    sync_user_file(old)
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    #[test]
    fn a_replacement_removes_no_file_behind_a_link_that_has_appeared_since() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for name in ["app", "etc"] {
            fs::create_dir(at(name)).unwrap();
            fs::write(at(name).join("file"), name).unwrap();
        }

        let replacement = Replacement::open(&at("app/file")).unwrap();
        fs::rename(at("app"), at("moved")).unwrap();
        symlink("etc", at("app")).unwrap();
        replacement.remove().unwrap();
        assert!(at("etc/file").exists() && !at("moved/file").exists());
    }

    #[test]
    fn a_replacement_has_the_access_of_the_file_that_was_read() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for (name, mode) in [("file", 0o600), ("public", 0o666)] {
            fs::write(at(name), "").unwrap();
            fs::set_permissions(at(name), fs::Permissions::from_mode(mode)).unwrap();
        }

        let replacement = Replacement::open(&at("file")).unwrap();
        fs::rename(at("public"), at("file")).unwrap();
        replacement.write(b"secret").unwrap();
        assert_eq!(at("file").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_file_that_is_written_in_place_grows_and_shrinks() {
        let dir = tempfile::tempdir().unwrap();
        let [path, new] = ["file", "new"].map(|name| dir.path().join(name));
        fs::write(&path, "old").unwrap();
        for text in ["a longer text", "short", ""] {
            fs::write(&new, text).unwrap();
            let old = File::options().write(true).open(&path).unwrap();
            write_in_place(&File::open(&new).unwrap(), &old).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
    }

    #[test]
    fn a_link_is_followed_and_the_mode_stays_without_setuid_and_setgid() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        let link = dir.path().join("link");
        replace_keeping_access(&file, b"old").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o6755)).unwrap();
        symlink(&file, &link).unwrap();
        replace_keeping_access(&link, b"new").unwrap();
        assert!(link.is_symlink());
        assert_eq!(fs::read(&file).unwrap(), b"new");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o7777, 0o755);
        assert_eq!(dir.path().read_dir().unwrap().count(), 2);
    }
}
