//! Holds back the new chunks of a put that could displace removed files, until the file is known to fit.
//!
//! For example, the members have room for 4 GiB, of which a removed film takes 3. A pipe's first gibibyte is
//! stored as it arrives, and the rest waits in a file without a name in the data directory. If the pipe ends
//! in time, that rest is stored, and displaces the film. If it exceeds the room or breaks off, the film can
//! still be restored.
//!
//! The same holds for a new version of a file that fits only if it shares chunks with the present one. The
//! shared chunks take no room, so they never wait. Nor does any chunk once the rest of the file would fit.

use super::room::FreeBytes;
use chinwag_api::{BlobHash, Failure, Kind};
use chinwag_base::Blob;
use chinwag_os::fs::{disk_space, open_private};
use chinwag_os::task::spawn_blocking;
use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

pub(super) struct Spool {
    dir: PathBuf,
    /// The members' room before the put. Later announcements count an unknown part of its chunks.
    free: FreeBytes,
    /// The length of the file, if it is known.
    len: Option<u64>,
    /// The bytes of the first new blobs, which needn't wait.
    direct_bytes: u64,
    /// The blobs that need no further room: those of the earlier version, and those stored by this put.
    stored: BTreeSet<BlobHash>,
    /// The bytes of all other blobs so far.
    new_bytes: u64,
    held: BTreeSet<BlobHash>,
    /// The lengths of the blobs in `file`, and the offset of the first.
    lengths: VecDeque<usize>,
    offset: u64,
    file: Option<File>,
}

impl Spool {
    pub(super) fn new(
        dir: &Path,
        free: FreeBytes,
        len: Option<u64>,
        direct_bytes: u64,
        stored: BTreeSet<BlobHash>,
    ) -> Self {
        Spool {
            dir: dir.to_owned(),
            free,
            len,
            direct_bytes,
            stored,
            new_bytes: 0,
            held: BTreeSet::new(),
            lengths: VecDeque::new(),
            offset: 0,
            file: None,
        }
    }

    pub(super) fn free(&self) -> &FreeBytes {
        &self.free
    }

    pub(super) fn new_bytes(&self) -> u64 {
        self.new_bytes
    }

    /// Whether the file fits even if all bytes after its first `read_bytes` are new.
    pub(super) fn does_rest_fit(&self, read_bytes: u64) -> bool {
        let rest = self.len.and_then(|len| len.checked_sub(read_bytes));
        rest.is_some_and(|rest| self.free.may_fit(self.new_bytes + rest))
    }

    /// Takes the next blob of the file. Returns false if the caller may store it at once.
    ///
    /// # Errors
    /// `storage` if the disk has no room for it.
    pub(super) async fn hold(&mut self, blob: &Blob) -> Result<bool, Failure> {
        let hash = blob.hash();
        if self.stored.contains(&hash) {
            return Ok(false);
        }
        if self.held.contains(&hash) {
            return Ok(true);
        }
        self.new_bytes += blob.len() as u64;
        if self.new_bytes <= self.direct_bytes {
            self.stored.insert(hash);
            return Ok(false);
        }

        let dir = self.dir.clone();
        let file = self.file.take();
        let bytes = blob.clone();
        let appended = spawn_blocking(move || append(&dir, file, &bytes)).await;
        let failed = |error| match self.len {
            Some(_) => failure(error),
            None => failure(error).hint("chinwag file put PATH    needs no such copy if the whole file fits"),
        };
        self.file = Some(appended.unwrap_or_else(|panic| Err(panic.into())).map_err(failed)?);
        self.held.insert(hash);
        self.lengths.push_back(blob.len());
        Ok(true)
    }

    /// Returns the next blob that was held back. No further one may be added then.
    pub(super) async fn release(&mut self) -> Result<Option<Blob>, Failure> {
        let Some((mut file, len)) = self.file.take().zip(self.lengths.pop_front()) else { return Ok(None) };
        let offset = self.offset;
        let read = spawn_blocking(move || {
            let mut bytes = vec![0; len];
            file.seek(SeekFrom::Start(offset))?;
            file.read_exact(&mut bytes)?;
            io::Result::Ok((file, Blob::new(bytes)))
        });
        let (file, blob) = read.await.unwrap_or_else(|panic| Err(panic.into())).map_err(failure)?;
        // The manifests list the hashes from before the disk had the bytes.
        if !self.held.contains(&blob.hash()) {
            return Err(failure(io::Error::other("the disk has returned other bytes")));
        }
        self.file = Some(file);
        self.offset += len as u64;
        Ok(Some(blob))
    }
}

fn append(dir: &Path, file: Option<File>, bytes: &[u8]) -> io::Result<File> {
    // Within the reserve of its disk, this member would delete removed files itself.
    if let Ok(disk) = disk_space(dir)
        && disk.total_bytes > 0
        && disk.free_bytes < disk.reserve_bytes() + bytes.len() as u64
    {
        return Err(io::Error::other(format!("the disk of {} is nearly full", dir.display())));
    }
    let mut file = match file {
        Some(file) => file,
        None => {
            let path = dir.join(format!("put-{:016x}", rand::random::<u64>()));
            let file = open_private(&path)?;
            fs::remove_file(&path)?;
            file
        }
    };
    file.write_all(bytes)?;
    Ok(file)
}

fn failure(error: io::Error) -> Failure {
    Failure::new(Kind::Storage, "cannot keep the input until it is known to fit; no file was stored")
        .caused_by(error)
        .because("storing it at once could displace removed files, although it may not fit")
        .hint("chinwag file ls --removed    lists them; purge those that you no longer need")
}
