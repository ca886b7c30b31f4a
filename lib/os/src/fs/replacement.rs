//! Replacing a file that a person maintains.
//!
//! The new content is written to another file, which gets the old file's access and is then renamed over it.
//! A rename can't replace a file that is mounted by itself, like `/etc/hosts` in a container, and would
//! change the owner of another user's file. Such a file is written in place, which is not atomic.

use super::{follow_links, imp, private_options, rename, sync_dir};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

/// Replaces a file durably, as the module describes. Follows a symbolic link.
/// A missing file is created private, for the owner of its directory.
///
/// If the disk has no room for the new content, the file is unchanged and no temporary file is left.
pub fn replace_keeping_access(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = std::path::absolute(follow_links(path)?)?;
    let dir = path.parent().unwrap_or(&path);
    let old = match private_options().read(true).open(&path) {
        Ok(old) if old.metadata()?.permissions().readonly() => {
            return Err(io::Error::new(ErrorKind::PermissionDenied, "the file is read-only"));
        }
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        opened => Some(opened?),
    };

    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}.new", std::process::id()));
    let temporary = staging_path(&path, name);
    let write = || {
        // Never opens an existing file: under `sudo`, another user could have put a link there.
        let mut file = private_options().read(true).write(true).create_new(true).open(&temporary)?;
        match &old {
            Some(old) => copy_access(old, &file)?,
            None => imp::copy_owner(&dir.metadata()?, &file),
        }
        drop(old);
        file.write_all(bytes)?;
        file.sync_all()?;
        drop(file);
        move_over(&temporary, &path)
    };

    write().inspect_err(|_| _ = fs::remove_file(&temporary))?;
    if temporary.parent() == Some(dir) { sync_dir(dir) } else { Ok(()) }
}

/// The path of a file `name` that serves to replace `path`. It is in the same directory, unless `path` is
/// mounted into a directory that this user can't write.
pub fn staging_path(path: &Path, name: impl AsRef<OsStr>) -> PathBuf {
    let is_mounted = || super::open_untrusted(path).is_ok_and(|file| imp::is_mount_root(&file));
    if !imp::may_write(&path.with_file_name(".")) && is_mounted() {
        std::env::temp_dir().join(name.as_ref())
    } else {
        path.with_file_name(name)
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

/// Gives `path` the content of the durable file `new`, which [`copy_access`] has prepared, and removes the
/// name `new`. The caller syncs the directory.
pub fn move_over(new: &Path, path: &Path) -> io::Result<()> {
    if let Ok(old) = private_options().write(true).open(path)
        && must_write_in_place(&old, new)?
    {
        return move_into(new, &old);
    }
    match rename(new, path) {
        // Linux before 5.8 doesn't tell that a file is mounted.
        Err(error) if error.kind() == ErrorKind::ResourceBusy => {
            move_into(new, &private_options().write(true).open(path)?)
        }
        renamed => renamed,
    }
}

/// Whether `old` is mounted by itself, or has an owner that [`copy_access`] could not give to `new`.
fn must_write_in_place(old: &File, new: &Path) -> io::Result<bool> {
    Ok(imp::is_mount_root(old) || !imp::has_same_owner(&old.metadata()?, &new.symlink_metadata()?))
}

/// Durably overwrites the open file `old` with the content of the file `new`, and removes `new`.
fn move_into(new: &Path, mut old: &File) -> io::Result<()> {
    imp::clear_set_id(old)?;
    let source = super::open_untrusted(new)?;
    let old_len = old.metadata()?.len();
    let mut copy = |from: u64, len: u64| {
        (&source).seek(SeekFrom::Start(from))?;
        old.seek(SeekFrom::Start(from))?;
        io::copy(&mut (&source).take(len), &mut old)
    };
    // A full disk can refuse only what the file grows by, so that comes first.
    if let Err(error) = copy(old_len, u64::MAX) {
        return old.set_len(old_len).and(Err(error));
    }
    copy(0, old_len)?;
    old.set_len(source.metadata()?.len())?;
    old.sync_all()?;
    fs::remove_file(new)
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    #[test]
    fn a_file_that_is_written_in_place_grows_and_shrinks() {
        let dir = tempfile::tempdir().unwrap();
        let [path, new] = ["file", "new"].map(|name| dir.path().join(name));
        fs::write(&path, "old").unwrap();
        for text in ["a longer text", "short", ""] {
            fs::write(&new, text).unwrap();
            move_into(&new, &File::options().write(true).open(&path).unwrap()).unwrap();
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
