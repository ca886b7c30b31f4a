//! The output file of a command.
//!
//! The bytes go to a hidden *part file* beside the destination, which is renamed once it is complete and
//! durable. So the destination never holds half a file, even after a crash, unless [`move_over`] must write
//! it in place. The part file's name depends only on the destination's, and a later get continues it. A
//! device or a pipe is written directly. The part file of a folder is its archive, which is unpacked into a
//! hidden directory; that directory is renamed.

use chinwag_api::{BlobHash, Failure, Kind, Pattern, human};
use chinwag_base::FileAttributes;
use chinwag_folder as folder;
use chinwag_os::User;
use chinwag_os::fs::{
    Access, FileId, copy_access, drop_from_cache, follow_links, move_over, open_untrusted, private_options,
    remove_tree, set_attributes, staging_path, starts_private, sync_dir, try_lock,
};
use indicatif::ProgressBar;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

/// After this many bytes a background sync starts, so that the disk works during the transfer and not only
/// after it.
const SYNC_EVERY_BYTES: u64 = 32 << 20;
/// Replaces the part file's extension for the directory into which a folder is unpacked.
const UNPACKED_EXTENSION: &str = "folder";

/// A file that is being received. Dropping it before [`Destination::finish`] leaves the path as it was.
pub(crate) struct Destination {
    file: File,
    /// The path of the part file, and the path that it gets in the end. `None` if `file` is the destination.
    rename: Option<(PathBuf, PathBuf)>,
    attributes: FileAttributes,
    len: u64,
    /// The length at the start of the latest background sync.
    synced_len: u64,
    sync: Option<JoinHandle<io::Result<()>>>,
}

impl Destination {
    /// A file that is replaced [keeps its access](copy_access), instead of getting the mode in `attributes`.
    ///
    /// # Errors
    /// If `path` or its directory can't be written, [`follow_links`] refuses it, or another process is
    /// receiving it.
    pub(crate) fn open(path: &Path, mut attributes: FileAttributes) -> io::Result<Self> {
        let path = follow_links(path)?;
        let replaced = match private_options().write(true).open(&path) {
            Ok(file) if !file.metadata()?.is_file() => {
                return Ok(Destination { file, rename: None, attributes, len: 0, synced_len: 0, sync: None });
            }
            Ok(file) => Some(file),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };

        // A hash, because the destination's name may have the maximum length already.
        let name_hash = BlobHash::of(path.file_name().unwrap_or_default().as_encoded_bytes()).to_string();
        let part = staging_path(&path, format!(".chinwag-{}.part", &name_hash[..16]));
        let is_private = replaced.is_some() || attributes.mode.is_some_and(starts_private);
        let file = open_part(&part, is_private).map_err(|error| match error.kind() {
            ErrorKind::PermissionDenied if replaced.is_some() => {
                io::Error::new(error.kind(), format!("the new file can't be created beside it: {error}"))
            }
            _ => error,
        })?;

        if let Some(replaced) = &replaced {
            copy_access(replaced, &file)?;
            attributes.mode = None;
        }
        // The part file may be that of another version. It must stay writable for the next attempt.
        set_attributes(&file, attributes.mode.map(|mode| mode | 0o600), None)?;
        let len = file.metadata()?.len();
        Ok(Destination { file, rename: Some((part, path)), attributes, len, synced_len: len, sync: None })
    }

    /// The unverified bytes of an interrupted get, if there are any.
    /// Call [`truncate`](Self::truncate) afterwards.
    pub(crate) fn earlier_bytes(&self) -> Option<&File> {
        (self.len > 0).then_some(&self.file)
    }

    /// Keeps the first `len` bytes, and continues behind them.
    pub(crate) fn truncate(&mut self, len: u64) -> io::Result<()> {
        self.len = len;
        self.synced_len = len;
        self.file.set_len(len)?;
        self.file.seek(SeekFrom::Start(len)).map(drop)
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.len += bytes.len() as u64;
        let is_due = self.rename.is_some() && self.len - self.synced_len >= SYNC_EVERY_BYTES;
        if is_due && self.sync.as_ref().is_none_or(JoinHandle::is_finished) {
            self.join_sync()?;
            let file = self.file.try_clone()?;
            self.sync =
                Some(std::thread::spawn(move || file.sync_data().inspect(|()| drop_from_cache(&file))));
            self.synced_len = self.len;
        }
        Ok(())
    }

    fn join_sync(&mut self) -> io::Result<()> {
        self.sync.take().map_or(Ok(()), |sync| sync.join().expect("no panic, because the thread only syncs"))
    }

    /// Adds to `failure` where the bytes so far are.
    pub(crate) fn note_kept_bytes(&self, failure: Failure) -> Failure {
        match &self.rename {
            Some((part, _)) if self.len > 0 => failure.because(format!(
                "{} are in {}, for the next attempt",
                human::size(self.len),
                part.display()
            )),
            _ => failure,
        }
    }

    /// Makes the bytes durable, and gives them the destination's name.
    ///
    /// # Errors
    /// `AlreadyExists` if the name is taken and `may_replace` is false. The part file stays then.
    pub(crate) fn finish(mut self, may_replace: bool) -> io::Result<()> {
        self.join_sync()?;
        let Some((part, path)) = self.rename.take() else { return Ok(()) };
        set_attributes(&self.file, None, self.attributes.modified_unix_s)?;
        self.file.sync_all()?;
        rename(&part, &path, may_replace)?;
        // The part file had the rest of the mode already.
        let Some(mode) = self.attributes.mode.filter(|mode| mode & 0o600 != 0o600) else { return Ok(()) };
        set_attributes(&self.file, Some(mode), None).and_then(|()| self.file.sync_all())
    }

    /// Unpacks the bytes as a folder, and gives that the destination's name.
    ///
    /// # Errors
    /// `AlreadyExists` if the name is taken. The archive stays after an error, for the next attempt.
    pub(crate) async fn finish_folder(&mut self, excluded: &[Pattern], bar: &ProgressBar) -> io::Result<()> {
        let Some((part, path)) = &self.rename else { return Err(ErrorKind::AlreadyExists.into()) };
        let unpacked = part.with_extension(UNPACKED_EXTENSION);
        // A process that was killed may have left it.
        let _ = remove_tree(&unpacked);
        folder::unpack(&self.file, &unpacked, excluded, bar).await?;
        rename(&unpacked, path, false)?;
        self.len = 0;
        Ok(())
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        let Some((part, _)) = &self.rename else { return };
        // If these fail, only hidden files remain.
        let _ = remove_tree(&part.with_extension(UNPACKED_EXTENSION));
        if self.len == 0 {
            let _ = fs::remove_file(part);
        }
    }
}

/// Replaces the file at `path` atomically, unless it has these bytes already. Returns whether it was written.
pub(crate) fn update(path: &Path, bytes: &[u8]) -> Result<bool, Failure> {
    let write = || {
        let path = follow_links(path)?;
        if path.is_file() && fs::read(&path).is_ok_and(|old| old == bytes) {
            return Ok(false);
        }
        let mut destination = Destination::open(&path, FileAttributes::default())?;
        if destination.earlier_bytes().is_some() {
            destination.truncate(0)?;
        }
        destination.write(bytes)?;
        destination.finish(true).map(|()| true)
    };
    write().map_err(|error| write_failure(path, &error))
}

/// Copies the file at `path` to a hidden file, which it returns, unless it has one of the `known` contents.
/// The `earlier` contents share one name, so only the last of them stays. The next [`update`] makes the name
/// durable.
pub(crate) fn keep_copy(path: &Path, known: &[&[u8]], earlier: &[&[u8]]) -> io::Result<Option<PathBuf>> {
    let path = follow_links(path)?;
    let old = path.is_file().then(|| fs::read(&path)).transpose()?;
    let Some(old) = old.filter(|old| !known.contains(&old.as_slice())) else { return Ok(None) };
    // Programs that read a whole directory of settings skip a name with the dot, or one with the tilde.
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let label = match earlier.contains(&old.as_slice()) {
        true => "previous".to_owned(),
        false => BlobHash::of(&old).to_string(),
    };
    let copy = staging_path(&path, format!(".{:.60}.{label:.8}~", name.trim_start_matches('.')));
    // The name is predictable, so another user may have prepared a link.
    if copy.symlink_metadata().is_ok() {
        fs::remove_file(&copy)?;
    }
    // No hard link, because the file may be written in place.
    let mut file = private_options().write(true).create_new(true).open(&copy)?;
    copy_access(&open_untrusted(&path)?, &file)?;
    file.write_all(&old)?;
    file.sync_all()?;
    Ok(Some(copy))
}

pub(crate) fn write_failure(path: &Path, error: &io::Error) -> Failure {
    Failure::new(Kind::Permission, format!("cannot write {}", path.display())).because(error.to_string())
}

fn rename(from: &Path, to: &Path, may_replace: bool) -> io::Result<()> {
    if !may_replace && to.symlink_metadata().is_ok() {
        return Err(ErrorKind::AlreadyExists.into());
    }
    move_over(from, to)?;
    // The directory may be one that this user can write but not open, or on a file system that can't sync it.
    let _ = sync_dir(&to.with_file_name("."));
    Ok(())
}

/// Opens and locks the part file, which is created if it is missing.
fn open_part(part: &Path, is_private: bool) -> io::Result<File> {
    // The name is predictable, so another user may have prepared a link or a file of their own.
    let is_own = |about: &fs::Metadata| {
        about.is_file() && Access::of(part, about).is_ok_and(|access| access.owner() == User::current())
    };
    let file = match part.symlink_metadata() {
        Ok(about) if is_own(&about) => private_options().read(true).write(true).open(part)?,
        found => {
            if found.is_ok() {
                fs::remove_file(part)?;
            }
            if is_private {
                private_options().read(true).write(true).create_new(true).open(part)?
            } else {
                File::create_new(part)?
            }
        }
    };

    // A file system without locks still gets its file.
    let is_locked = matches!(try_lock(&file), Err(TryLockError::WouldBlock));
    // The process that held the lock may have renamed the file since it was opened.
    if is_locked || FileId::of(part, &file.metadata()?)? != FileId::of(part, &part.symlink_metadata()?)? {
        return Err(io::Error::other("another process is fetching a file to this path"));
    }
    Ok(file)
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    fn open(path: &Path) -> io::Result<Destination> {
        Destination::open(path, FileAttributes::default())
    }

    fn write(path: &Path, text: &str) {
        let mut destination = open(path).unwrap();
        destination.write(text.as_bytes()).unwrap();
        destination.finish(true).unwrap();
    }

    #[test]
    fn a_file_that_appears_during_the_transfer_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("out");
        let mut destination = open(&path).unwrap();
        destination.write(b"fetched").unwrap();
        fs::write(&path, "mine").unwrap();
        assert_eq!(destination.finish(false).unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::read_to_string(&path).unwrap(), "mine");
        assert!(open(&path).unwrap().earlier_bytes().is_some());
    }

    #[test]
    fn replacing_a_file_keeps_its_mode_and_follows_a_symlink() {
        let dir = tempfile::tempdir().unwrap();
        let [shared, link] = ["shared", "link"].map(|name| dir.path().join(name));
        fs::write(&shared, "a longer text").unwrap();
        fs::set_permissions(&shared, fs::Permissions::from_mode(0o640)).unwrap();
        symlink("shared", &link).unwrap();
        for (path, text) in [(&shared, "one"), (&link, "two")] {
            write(path, text);
            assert_eq!(fs::read_to_string(&shared).unwrap(), text);
        }
        assert!(link.is_symlink());
        assert_eq!(fs::metadata(&shared).unwrap().permissions().mode() & 0o777, 0o640);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }

    #[test]
    fn a_private_file_is_private_while_it_arrives() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        open(&path).unwrap().write(b"a public version").unwrap();
        let destination =
            Destination::open(&path, FileAttributes { mode: Some(0o4400), ..Default::default() }).unwrap();
        assert_eq!(destination.file.metadata().unwrap().permissions().mode() & 0o7777, 0o600);
        destination.finish(false).unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o7777, 0o400);
    }

    #[test]
    fn a_new_file_may_have_a_name_of_255_bytes_or_be_behind_a_symlink() {
        let dir = tempfile::tempdir().unwrap();
        let [long, link, target] = [&"n".repeat(255), "link", "target"].map(|name| dir.path().join(name));
        symlink("target", &link).unwrap();
        for (path, file) in [(&long, &long), (&link, &target)] {
            drop(open(path).unwrap());
            assert!(!file.exists(), "it appears only when it is whole");
            write(path, "new");
            assert_eq!(fs::read_to_string(file).unwrap(), "new");
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
    }

    #[test]
    fn a_part_file_has_one_writer_and_is_never_a_planted_link() {
        let dir = tempfile::tempdir().unwrap();
        let [path, victim] = ["out", "victim"].map(|name| dir.path().join(name));
        let first = open(&path).unwrap();
        assert!(open(&path).is_err());
        let (part, _) = first.rename.clone().unwrap();
        drop(first);
        fs::write(&victim, "untouched").unwrap();
        symlink(&victim, part).unwrap();
        write(&path, "new");
        assert_eq!([&path, &victim].map(|path| fs::read_to_string(path).unwrap()), ["new", "untouched"]);
    }

    #[test]
    fn the_copy_of_an_old_file_is_never_a_planted_link() {
        let dir = tempfile::tempdir().unwrap();
        let [path, victim] = ["out", "victim"].map(|name| dir.path().join(name));
        fs::write(&path, "edited").unwrap();
        let copy = keep_copy(&path, &[], &[]).unwrap().unwrap();
        fs::remove_file(&copy).unwrap();
        symlink(&victim, &copy).unwrap();
        keep_copy(&path, &[], &[]).unwrap();
        assert_eq!(fs::read_to_string(&copy).unwrap(), "edited");
        assert!(!victim.exists());
    }
}
