//! The output file of a command.
//!
//! The bytes go to a hidden *part file* beside the destination, which is renamed once it is complete and
//! durable. So the destination never holds half a file, even after a crash, unless [`move_over`] must write
//! it in place. The part file's name depends only on the destination's, and a later get continues it. A
//! device, a pipe or `/dev/stdout` is written directly. The part file of a folder is its archive, which is
//! unpacked in a [`StagingDir`].
//!
//! The directory may belong to another user, who can give any of these names to another file at any moment.
//! So the path is resolved once, to a [`Location`], and each decision about a file uses that file's handle.

mod part;

use chinwag_api::{BlobHash, Failure, Kind, human};
use chinwag_base::FileAttributes;
use chinwag_folder as folder;
use chinwag_os::fs::{
    EntryKind, Location, StagingDir, copy_access, drop_from_cache, move_over, set_attributes,
    staging_location, sync_user_file,
};
use indicatif::ProgressBar;
use part::Part;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

/// After this many bytes a background sync starts, so that the disk works during the transfer and not only
/// after it.
const SYNC_EVERY_BYTES: u64 = 32 << 20;

/// The mode of a new file whose content has none, such as the value of a key. That content may be a password.
const PRIVATE_MODE: u32 = 0o600;

/// What happens if the destination exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Existing {
    /// The file [keeps its access](copy_access), instead of getting the mode of the new content.
    Replace,
    /// The error is `AlreadyExists`.
    Refuse,
}

/// A file that is being received. Dropping it before [`Destination::finish`] leaves the path as it was.
pub(crate) struct Destination {
    target: Location,
    existing: Existing,
    file: File,
    /// `None` if `file` is the destination itself.
    part: Option<Part>,
    attributes: FileAttributes,
    len: u64,
    /// The length at the start of the latest background sync.
    synced_len: u64,
    sync: Option<JoinHandle<io::Result<()>>>,
}

impl Destination {
    /// # Errors
    /// If `path` or its directory can't be written, another user may have planted it or a link on the way to
    /// it, or another process is receiving it.
    pub(crate) fn open(path: &Path, existing: Existing, attributes: FileAttributes) -> io::Result<Self> {
        let target = match existing {
            Existing::Replace => Location::resolve(path)?,
            // This drops a final slash, which the name of a new folder may have.
            Existing::Refuse => Location::resolve_parent(path.components().as_path())?,
        };
        Self::open_at(target, existing, attributes)
    }

    fn open_at(target: Location, existing: Existing, attributes: FileAttributes) -> io::Result<Self> {
        let old = match existing {
            Existing::Replace => target.open_to_write()?,
            Existing::Refuse => None,
        };
        let is_replacing = old.is_some();
        // A regular file is closed until the end, because it can't be run while it is open for writing.
        let (file, part) = match old {
            Some(file) if target.is_descriptor() || !file.metadata()?.is_file() => (file, None),
            _ => {
                let mode = attributes.mode.filter(|_| !is_replacing).unwrap_or(PRIVATE_MODE);
                let part = Part::of(&target, mode)?;
                let file = part.open().map_err(|error| match error.kind() {
                    ErrorKind::PermissionDenied if is_replacing => io::Error::new(
                        error.kind(),
                        format!("the new file can't be created beside it: {error}"),
                    ),
                    _ => error,
                })?;
                (file, Some(part))
            }
        };
        let len = if part.is_some() { file.metadata()?.len() } else { 0 };
        Ok(Destination { target, existing, file, part, attributes, len, synced_len: len, sync: None })
    }

    /// The unverified bytes of an interrupted get, if there are any.
    /// Call [`truncate`](Self::truncate) afterwards.
    pub(crate) fn earlier_bytes(&self) -> Option<&File> {
        (self.len > 0).then_some(&self.file)
    }

    /// Keeps the first `len` bytes, which the caller has verified, and continues behind them.
    pub(crate) fn truncate(mut self, len: u64) -> io::Result<Self> {
        self.len = len;
        self.synced_len = len;
        if len == 0 {
            return self.start_anew();
        }
        if let Some(part) = &self.part {
            part.restrict(&self.file)?;
        }
        self.file.set_len(len)?;
        self.file.seek(SeekFrom::Start(len))?;
        Ok(self)
    }

    /// Without a verified byte, nothing shows that the earlier file is a part file. Another user may have
    /// given its name to any file of ours, so the bytes go to a new one.
    fn start_anew(mut self) -> io::Result<Self> {
        if let Some(part) = self.part.take() {
            part.location().remove_file()?;
        }
        let target = self.target.clone();
        let Destination { existing, attributes, .. } = self;
        // Windows may free the name only when the file is closed.
        drop(self);
        let anew = Self::open_at(target, existing, attributes)?;
        if anew.len > 0 { Err(part::in_use()) } else { Ok(anew) }
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.len += bytes.len() as u64;
        let is_due = self.part.is_some() && self.len - self.synced_len >= SYNC_EVERY_BYTES;
        if is_due && self.sync.as_ref().is_none_or(JoinHandle::is_finished) {
            self.join_sync()?;
            let file = self.file.try_clone()?;
            self.sync =
                Some(std::thread::spawn(move || sync_user_file(&file).inspect(|()| drop_from_cache(&file))));
            self.synced_len = self.len;
        }
        Ok(())
    }

    fn join_sync(&mut self) -> io::Result<()> {
        self.sync.take().map_or(Ok(()), |sync| sync.join().expect("no panic, because the thread only syncs"))
    }

    /// Adds to `failure` where the bytes so far are.
    pub(crate) fn note_kept_bytes(&self, failure: Failure) -> Failure {
        match &self.part {
            Some(part) if self.len > 0 => failure.because(format!(
                "{} are in {}, for the next attempt",
                human::size(self.len),
                part.location().path().display()
            )),
            _ => failure,
        }
    }

    /// Makes the bytes durable, and gives them the destination's name.
    ///
    /// # Errors
    /// `AlreadyExists` if the name is taken and may not be replaced. The part file stays then.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.join_sync()?;
        let Some(part) = self.part.take() else { return Ok(()) };
        let (old, is_writable) = match self.existing {
            Existing::Replace => self.open_old()?,
            Existing::Refuse => (None, false),
        };
        if let Some(old) = &old {
            if !old.metadata()?.is_file() {
                return Err(ErrorKind::AlreadyExists.into());
            }
            copy_access(old, &self.file)?;
        }
        let mode = old.is_none().then_some(self.attributes.mode.unwrap_or(PRIVATE_MODE));

        // The part file must stay writable, for the next attempt.
        set_attributes(&self.file, mode.map(|mode| mode | 0o600), self.attributes.modified_unix_s)?;
        sync_user_file(&self.file)?;
        match self.existing {
            Existing::Replace => {
                move_over(part.location(), &self.file, &self.target, old.filter(|_| is_writable))?
            }
            Existing::Refuse => part.location().rename_to_new(&self.target)?,
        }
        self.sync_name();

        let Some(mode) = mode.filter(|mode| mode & 0o600 != 0o600) else { return Ok(()) };
        set_attributes(&self.file, Some(mode), None).and_then(|()| sync_user_file(&self.file))
    }

    /// Opens the file that is about to be replaced, and returns whether it is open for writing.
    fn open_old(&self) -> io::Result<(Option<File>, bool)> {
        // The file can't be run while it is open for writing, so the long part of the sync comes first.
        sync_user_file(&self.file)?;
        match self.target.open_to_write() {
            // A rename can replace a program that has been started since.
            Err(error) if error.kind() == ErrorKind::ExecutableFileBusy => {
                let old = self.target.open_to_read()?;
                self.target.check_not_planted(&old)?;
                Ok((Some(old), false))
            }
            opened => Ok((opened?, true)),
        }
    }

    /// Unpacks the bytes as a folder, and gives that the destination's name.
    ///
    /// # Errors
    /// `AlreadyExists` if the name is taken. The archive stays after an error, for the next attempt.
    pub(crate) async fn finish_folder(
        &mut self,
        filter: &folder::Filter<'_>,
        bar: &ProgressBar,
    ) -> io::Result<()> {
        let Some(part) = &self.part else { return Err(ErrorKind::AlreadyExists.into()) };
        let staging = StagingDir::create(part.folder_location(), &self.file)?;
        folder::unpack(&self.file, staging.folder(), filter, bar).await?;
        staging.finish(&self.target)?;
        self.sync_name();
        self.len = 0;
        Ok(())
    }

    fn sync_name(&self) {
        // The directory may be one that this user can write but not read, or on a file system that can't sync
        // it.
        let _ = self.target.dir().sync();
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        if let Some(part) = &self.part
            && self.len == 0
        {
            // If this fails, only a hidden file remains.
            let _ = part.location().remove_file();
        }
    }
}

/// A file that holds the value of a key. It serves for one write, because its path may lead elsewhere later.
pub(crate) struct ValueFile<'a> {
    path: &'a Path,
    target: Location,
}

impl<'a> ValueFile<'a> {
    pub(crate) fn resolve(path: &'a Path) -> Result<Self, Failure> {
        let target = Location::resolve(path).map_err(|error| write_failure(path, &error))?;
        Ok(ValueFile { path, target })
    }

    /// Replaces the file atomically, unless it has these bytes already. Returns whether it was written.
    pub(crate) fn update(&self, bytes: &[u8]) -> Result<bool, Failure> {
        // A file that can't be read may still be written.
        if matches!(self.read(), Ok(Some((_, old))) if old == bytes) {
            return Ok(false);
        }
        let write = || {
            let attributes = FileAttributes::default();
            let mut destination = Destination::open_at(self.target.clone(), Existing::Replace, attributes)?;
            if destination.earlier_bytes().is_some() {
                destination = destination.truncate(0)?;
            }
            destination.write(bytes)?;
            destination.finish()
        };
        write().map(|()| true).map_err(|error| write_failure(self.path, &error))
    }

    /// Copies the file to a hidden file, which it returns, unless it has one of the `known` contents. The
    /// `earlier` contents share one name, so only the last of them stays. The next [`update`](Self::update)
    /// makes the name durable.
    pub(crate) fn keep_copy(&self, known: &[&[u8]], earlier: &[&[u8]]) -> io::Result<Option<PathBuf>> {
        let Some((old_file, old)) = self.read()? else { return Ok(None) };
        if known.contains(&old.as_slice()) {
            return Ok(None);
        }

        // Programs that read a whole directory of settings skip a name with the dot, or one with the tilde.
        let name = self.target.name().to_string_lossy();
        let label = match earlier.contains(&old.as_slice()) {
            true => "previous".to_owned(),
            false => BlobHash::of(&old).to_string(),
        };
        let name = format!(".{:.60}.{label:.8}~", name.trim_start_matches('.'));
        let copy = staging_location(&self.target, name)?;
        // The name is predictable, so another user may have prepared a link.
        if copy.kind().is_ok() {
            copy.remove_file()?;
        }

        // No hard link, because the file may be written in place.
        let mut file = copy.create_file(0o600)?;
        copy_access(&old_file, &file)?;
        file.write_all(&old)?;
        sync_user_file(&file)?;
        Ok(Some(copy.path()))
    }

    /// `None` if there is no regular file.
    pub(crate) fn content(&self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.read()?.map(|(_, bytes)| bytes))
    }

    /// Returns the open file and its content; `None` if there is no regular file.
    fn read(&self) -> io::Result<Option<(File, Vec<u8>)>> {
        // Opening a device or a pipe can have an effect.
        if !matches!(self.target.kind(), Ok(EntryKind::File)) {
            return Ok(None);
        }
        let mut file = self.target.open_to_read()?;
        self.target.check_not_planted(&file)?;
        if !file.metadata()?.is_file() {
            return Ok(None);
        }
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(Some((file, bytes)))
    }
}

pub(crate) fn write_failure(path: &Path, error: &io::Error) -> Failure {
    Failure::new(Kind::Permission, format!("cannot write {}", path.display())).because(error.to_string())
}

#[cfg(test)]
#[cfg(unix)]
mod tests;
