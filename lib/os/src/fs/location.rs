//! Open directories, and the names in them.
//!
//! For example, root writes `/home/bob/app/conf`. Between any two steps of that write, bob can replace `app`
//! or `conf` with a link. So a check of the path says nothing about the next use of the path.
//!
//! Therefore a command resolves the path once, by the rules of [`links`], and gets a [`Location`]: the open
//! directory `app`, and the name `conf`. No later step follows a link or leaves that directory. The name can
//! still lead to another file at each step, so a decision about a file must use the handle of that file.
//!
//! On Windows the steps use paths, but an open directory can't be renamed there.

#[cfg_attr(unix, path = "location/unix.rs")]
#[cfg_attr(windows, path = "location/windows.rs")]
mod imp;

use super::links;
use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

#[derive(Debug, Clone)]
pub struct OpenDir {
    handle: Arc<cap_std::fs::Dir>,
    /// For messages, and for the calls of Windows. Empty for the current directory.
    path: PathBuf,
}

impl OpenDir {
    /// # Errors
    /// `PermissionDenied` for a link on the way that another user may have planted.
    pub fn open(path: &Path) -> io::Result<Self> {
        links::open_dir(path)
    }

    /// Like [`open`](Self::open), but first creates the missing directories of `path` with `mode`.
    pub fn create_all(path: &Path, mode: u32) -> io::Result<Self> {
        match (OpenDir::open(path), path.parent(), path.file_name()) {
            (Err(error), Some(parent), Some(name)) if error.kind() == io::ErrorKind::NotFound => {
                let parent = OpenDir::create_all(parent, mode)?;
                match parent.at(name).create_dir(mode) {
                    Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                    _ => {}
                }
                // A user may be allowed to create a directory in a parent that they can't read.
                let _ = parent.sync();
                parent.at(name).open_dir()
            }
            (opened, ..) => opened,
        }
    }

    pub(super) fn new(handle: File, path: PathBuf) -> Self {
        OpenDir { handle: Arc::new(cap_std::fs::Dir::from_std_file(handle)), path }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// `name` has no separator. It needn't exist.
    pub fn at(&self, name: impl AsRef<OsStr>) -> Location {
        Location { dir: self.clone(), name: name.as_ref().to_owned(), is_descriptor: false }
    }

    /// The names of the entries, in no particular order.
    pub fn names(&self) -> io::Result<Vec<OsString>> {
        self.handle.entries()?.map(|entry| Ok(entry?.file_name())).collect()
    }

    /// The names of at most `count_max` entries, without those that aren't UTF-8.
    pub fn first_names(&self, count_max: usize) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in self.handle.entries()?.take(count_max) {
            names.extend(entry?.file_name().into_string());
        }
        Ok(names)
    }

    /// Makes the creation, renaming and removal of the entries durable.
    pub fn sync(&self) -> io::Result<()> {
        imp::sync(self)
    }

    pub(super) fn metadata(&self) -> io::Result<Metadata> {
        self.handle.try_clone()?.into_std_file().metadata()
    }

    pub(super) fn is_writable(&self) -> bool {
        imp::is_writable(self)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    File,
    Dir,
    Link,
    /// A device, a pipe or a socket.
    Other,
}

/// A name in an open directory. No method follows a symbolic link of that name, except the kernel's link to
/// an open file, such as `/proc/self/fd/1`.
#[derive(Debug, Clone)]
pub struct Location {
    dir: OpenDir,
    name: OsString,
    /// Whether the name is in `/proc` or `/dev/fd`, has passed the rules, and must be followed by the kernel.
    is_descriptor: bool,
}

impl Location {
    /// Follows the links of `path` to the place where a write belongs. Only its directory must exist.
    ///
    /// # Errors
    /// `PermissionDenied` for a link that another user may have planted.
    pub fn resolve(path: &Path) -> io::Result<Self> {
        links::resolve(path)
    }

    /// Like [`resolve`](Self::resolve), but if the last name of `path` is a link, this is the link itself.
    pub fn resolve_parent(path: &Path) -> io::Result<Self> {
        let (dir, name) = links::split(path);
        Ok(OpenDir::open(dir)?.at(name))
    }

    pub fn dir(&self) -> &OpenDir {
        &self.dir
    }

    pub fn name(&self) -> &OsStr {
        &self.name
    }

    /// Whether this is a file that a process has open, such as `/dev/stdout`. It can't be replaced.
    pub fn is_descriptor(&self) -> bool {
        self.is_descriptor
    }

    /// For messages. It may lead to another place by now.
    pub fn path(&self) -> PathBuf {
        self.dir.path.join(&self.name)
    }

    pub fn kind(&self) -> io::Result<EntryKind> {
        let about = self.dir.handle.symlink_metadata(&self.name)?;
        Ok(if about.is_symlink() {
            EntryKind::Link
        } else if about.is_dir() {
            EntryKind::Dir
        } else if about.is_file() {
            EntryKind::File
        } else {
            EntryKind::Other
        })
    }

    /// The size in bytes and the time of the last change; `None` unless this is a regular file.
    pub fn size_and_time(&self) -> io::Result<Option<(u64, SystemTime)>> {
        let about = self.dir.handle.symlink_metadata(&self.name)?;
        Ok(if about.is_file() { Some((about.len(), about.modified()?.into_std())) } else { None })
    }

    pub fn read_link(&self) -> io::Result<PathBuf> {
        self.dir.handle.read_link_contents(&self.name)
    }

    /// # Errors
    /// `NotADirectory` also for a link to a directory.
    pub fn open_dir(&self) -> io::Result<OpenDir> {
        Ok(OpenDir::new(imp::open_dir(self)?, self.path()))
    }

    /// Opens a file or a directory. A pipe doesn't block.
    pub fn open_to_read(&self) -> io::Result<File> {
        imp::open_to_read(self)
    }

    /// Opens a file, a device or a pipe, and doesn't truncate it. `None` if the name is free.
    ///
    /// # Errors
    /// Those of [`check_not_planted`](Self::check_not_planted).
    pub fn open_to_write(&self) -> io::Result<Option<File>> {
        match imp::open_to_write(self) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.map(Some),
        }
    }

    pub fn open_to_read_and_write(&self) -> io::Result<File> {
        imp::open_to_read_and_write(self)
    }

    /// Opens a directory so that its time and its mode can be set.
    pub fn open_for_attributes(&self) -> io::Result<File> {
        imp::open_for_attributes(self)
    }

    /// Checks the owner of `file`, which was opened here.
    ///
    /// # Errors
    /// `PermissionDenied` for another user's file in a directory like `/tmp`.
    pub fn check_not_planted(&self, file: &File) -> io::Result<()> {
        imp::check_not_planted(self, file)
    }

    /// Whether `file`, which was opened here, belongs to this user and has no other name.
    pub fn is_own_file(&self, file: &File) -> io::Result<bool> {
        imp::is_own_file(self, file)
    }

    /// Whether `file`, which was opened here, still has this name. Windows shows only that the name exists.
    pub fn holds(&self, file: &File) -> bool {
        imp::holds(self, file)
    }

    /// Creates a file that doesn't exist yet, and opens it for reading and writing.
    ///
    /// A new entry gets its mode from the call that creates it. So the system applies the umask, or the group
    /// and the default access control list of the directory, as for any other file there.
    pub fn create_file(&self, mode: u32) -> io::Result<File> {
        imp::create_file(self, mode & 0o777)
    }

    pub fn create_dir(&self, mode: u32) -> io::Result<()> {
        imp::create_dir(self, mode & 0o777)
    }

    /// On Windows a link needs a privilege, and one `to_dir` is of another kind.
    pub fn create_link(&self, target: &Path, to_dir: bool) -> io::Result<()> {
        imp::create_link(self, target, to_dir)
    }

    /// Replaces the file at `to`, if there is one.
    pub fn rename_over(&self, to: &Location) -> io::Result<()> {
        imp::rename_over(self, to)
    }

    /// # Errors
    /// `AlreadyExists` if the name `to` is taken.
    pub fn rename_to_new(&self, to: &Location) -> io::Result<()> {
        if let Some(renamed) = imp::rename_unless_taken(self, to) {
            return renamed;
        }
        // Here a file that another process creates between the two steps is lost.
        static RENAMING: Mutex<()> = Mutex::new(());
        let _turn = crate::lock(&RENAMING);
        if to.kind().is_ok() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.rename_over(to)
    }

    /// Removes a file or a link.
    pub fn remove_file(&self) -> io::Result<()> {
        self.dir.handle.remove_file(&self.name)
    }

    /// Removes an empty directory.
    pub fn remove_dir(&self) -> io::Result<()> {
        self.dir.handle.remove_dir(&self.name)
    }

    /// Removes a directory with all that is in it, also if it is read-only.
    pub(super) fn remove_tree(&self) -> io::Result<()> {
        imp::remove_tree(self)
    }
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    #[test]
    fn a_location_stays_in_its_directory_after_that_is_replaced_with_a_link() {
        let root = tempfile::tempdir().unwrap();
        let [dir, moved, other] = ["dir", "moved", "other"].map(|name| root.path().join(name));
        fs::create_dir(&dir).unwrap();
        fs::create_dir(&other).unwrap();
        let location = Location::resolve(&dir.join("file")).unwrap();

        fs::rename(&dir, &moved).unwrap();
        symlink(&other, &dir).unwrap();
        location.create_file(0o600).unwrap();
        assert!(moved.join("file").exists() && !other.join("file").exists());
    }

    #[test]
    fn no_step_follows_a_link_that_appears_later() {
        let root = tempfile::tempdir().unwrap();
        let [to_file, to_dir] =
            ["to-file", "to-dir"].map(|name| Location::resolve(&root.path().join(name)).unwrap());
        let dir = root.path().join("dir");
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("file"), "").unwrap();
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o755)).unwrap();
        symlink("dir/file", to_file.path()).unwrap();
        symlink("dir", to_dir.path()).unwrap();

        assert!(to_file.open_to_read().is_err());
        assert!(to_file.open_to_write().is_err());
        assert!(to_file.open_to_read_and_write().is_err());
        assert_eq!(to_dir.open_dir().unwrap_err().kind(), io::ErrorKind::NotADirectory);
        to_dir.remove_tree().unwrap();
        assert!(dir.join("file").exists());
        assert_eq!(dir.metadata().unwrap().permissions().mode() & 0o777, 0o755);
    }
}
