//! Holds back the part of a stream that could displace removed files, until the stream's length is known.
//!
//! For example, the members have room for 4 GiB, of which a removed film takes 3. A pipe's first gibibyte is
//! stored as it arrives, and the rest waits in a file without a name in the data directory. If the pipe ends
//! in time, that rest is stored, and displaces the film. If it exceeds the room or breaks off, the film can
//! still be restored.

use super::room::FreeBytes;
use chinwag_api::{Failure, Kind};
use chinwag_os::fs::{disk_space, open_private};
use chinwag_os::task::spawn_blocking;
use std::fs::{self, File};
use std::io::{self, Seek as _, Write as _};
use std::path::{Path, PathBuf};

pub(super) struct Spool {
    dir: PathBuf,
    /// The members' room before the put. Later announcements count an unknown part of its chunks.
    free: FreeBytes,
    /// The bytes at the start of the stream that needn't wait.
    direct_bytes: u64,
    /// The bytes of the stream so far.
    len: u64,
    file: Option<File>,
}

impl Spool {
    pub(super) fn new(dir: &Path, free: FreeBytes, direct_bytes: u64) -> Self {
        Spool { dir: dir.to_owned(), free, direct_bytes, len: 0, file: None }
    }

    pub(super) fn free(&self) -> &FreeBytes {
        &self.free
    }

    pub(super) fn stream_bytes(&self) -> u64 {
        self.len
    }

    /// Takes the next bytes of the stream. Returns false if the caller may store them at once.
    ///
    /// # Errors
    /// `storage` if the disk has no room for them.
    pub(super) async fn hold(&mut self, bytes: &[u8]) -> Result<bool, Failure> {
        self.len += bytes.len() as u64;
        if self.len <= self.direct_bytes {
            return Ok(false);
        }
        let dir = self.dir.clone();
        let file = self.file.take();
        let bytes = bytes.to_vec();
        let appended = spawn_blocking(move || append(&dir, file, &bytes)).await;
        self.file = Some(appended.unwrap_or_else(|panic| Err(panic.into())).map_err(failure)?);
        Ok(true)
    }

    /// The bytes that were held back, if any.
    pub(super) fn into_held(self) -> Result<Option<tokio::fs::File>, Failure> {
        let Some(mut file) = self.file else { return Ok(None) };
        file.rewind().map_err(failure)?;
        Ok(Some(tokio::fs::File::from_std(file)))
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

pub(super) fn failure(error: io::Error) -> Failure {
    Failure::new(Kind::Storage, "cannot keep the input until its length is known; no file was stored")
        .caused_by(error)
        .because("storing it at once could displace removed files, although it may not fit")
        .hint("chinwag file put PATH    needs no such copy")
}
