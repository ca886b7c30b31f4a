//! Files by name.

use super::time::{from_unix_ms, to_ms};
use super::{BlobHash, Error, ErrorKind, Result, Wait};
use crate::engine::State;
use crate::ops::files::{self, Put};
use chinwag_api::file::CHUNK_BYTES;
use chinwag_api::{FileGetQuery, FilePutQuery, FileRemoveQuery, FilesQuery};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// The overlay's files, like `chinwag file`; see [`Node::files`](super::Node::files). Every member knows
/// their names, and a few members store each chunk. A transfer holds only a few megabytes in memory.
#[derive(Clone, Copy)]
#[must_use]
pub struct Files<'a> {
    state: &'a Arc<State>,
    options: FilePutQuery,
}

impl<'a> Files<'a> {
    pub(super) fn new(state: &'a Arc<State>) -> Self {
        Files { state, options: FilePutQuery::default() }
    }

    /// Lets stored files expire after `ttl`. By default they are kept until they are removed.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl_ms = Some(to_ms(ttl));
        self
    }

    /// Lets a put wait for these owners of each chunk, instead of a majority of those that are online and
    /// have room.
    pub fn wait(mut self, owners: Wait) -> Self {
        self.options.wait = Some(owners);
        self
    }

    /// Gives up when a chunk has made no progress for this long. The default is a minute.
    /// With a timeout, [`wait`](Self::wait) awaits offline members too.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout_ms = Some(to_ms(timeout));
        self
    }

    /// Stores the bytes of `reader`, such as a `&[u8]` or a `tokio::fs::File`, and replaces the file of this
    /// name. A put that is cancelled keeps nothing.
    ///
    /// # Errors
    /// [`ErrorKind::Storage`] if the file doesn't fit; [`ErrorKind::Refused`] if too few members are online
    /// for a [`wait`](Self::wait) without a timeout; [`ErrorKind::NoOverlay`]; [`ErrorKind::BadRequest`] if
    /// `name` is a path or looks like a hash.
    pub async fn put(self, name: &str, mut reader: impl AsyncRead + Unpin) -> Result<FileStored> {
        let mut put = Put::begin(self.state, name, self.options).await?;
        put.check_room(None).await?;
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            match reader.read(&mut buffer).await.map_err(|e| io_error("the file cannot be read", e))? {
                0 => return put.finish().await.map(FileStored::new),
                count => put.write(&buffer[..count]).await?,
            }
        }
    }

    /// Writes the file with this hash, or the newest file of this name, to `writer`, and returns its length.
    /// Every byte is verified first.
    ///
    /// # Errors
    /// [`ErrorKind::NoSuchKey`] if the file or a part of it doesn't exist; [`ErrorKind::Inconclusive`] if
    /// only offline members may have it. After an error, the written bytes are the start of the file.
    pub async fn get(self, name_or_hash: &str, mut writer: impl AsyncWrite + Unpin) -> Result<u64> {
        let query = FileGetQuery { offset: None, timeout_ms: self.options.timeout_ms };
        let mut download = files::get(self.state, name_or_hash, query).await?;
        let failed = |error: std::io::Error| io_error("the output cannot be written", error);
        while let Some(bytes) = download.next().await? {
            writer.write_all(&bytes).await.map_err(failed)?;
        }
        writer.flush().await.map_err(failed)?;
        Ok(download.total_bytes())
    }

    /// Lists the files whose names match `pattern`, with their copies.
    /// After concurrent puts a name occurs several times.
    ///
    /// # Errors
    /// [`ErrorKind::BadRequest`] if the pattern is too long.
    pub async fn list(self, pattern: &str) -> Result<Vec<FileInfo>> {
        let query = FilesQuery { pattern: Some(pattern.to_owned()), removed: false, copies: true };
        Ok(files::list(self.state, query).await?.files.into_iter().map(FileInfo::new).collect())
    }

    /// Removes a file. It can be [restored](Self::restore) for a week, unless its space is needed.
    ///
    /// # Errors
    /// [`ErrorKind::NoSuchKey`]. [`ErrorKind::Inconclusive`] if this node has removed what it has, but still
    /// lacks writes that it has missed, after a wait of three seconds.
    pub async fn remove(self, name: &str) -> Result<()> {
        self.remove_with(name, FileRemoveQuery { purge: false }).await
    }

    /// Removes a file, and the removed files of its name, for good. Their space returns at once.
    ///
    /// # Errors
    /// Those of [`remove`](Self::remove).
    pub async fn purge(self, name: &str) -> Result<()> {
        self.remove_with(name, FileRemoveQuery { purge: true }).await
    }

    async fn remove_with(self, name: &str, query: FileRemoveQuery) -> Result<()> {
        let removed = files::remove(self.state, name, query).await?;
        match &removed.behind[..] {
            [] => Ok(()),
            behind => Err(chinwag_api::Failure::behind_after_removal(behind)),
        }
    }

    /// Brings back the file of this name that was removed or replaced last,
    /// or the removed file with this hash.
    ///
    /// # Errors
    /// As for [`get`](Self::get) and [`put`](Self::put).
    pub async fn restore(self, name_or_hash: &str) -> Result<FileStored> {
        files::restore(self.state, name_or_hash, self.options).await.map(FileStored::new)
    }
}

/// A file of the overlay; see [`Files::list`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileInfo {
    /// The file's name.
    pub name: String,
    /// The hash that identifies the content.
    pub hash: BlobHash,
    /// The file's length.
    pub bytes: u64,
    /// Whether the bytes are a tar archive of a folder, as `chinwag file put` makes it.
    pub is_folder: bool,
    /// The fewest copies on online members of any chunk in a sample; `None` if they weren't counted in time.
    pub copies: Option<u64>,
    /// The name of the member that has put the file.
    pub origin: String,
    /// The time of the put, by that member's clock.
    pub added_at: SystemTime,
    /// When the file expires; `None` if it is kept until it is removed.
    pub expires_at: Option<SystemTime>,
}

impl FileInfo {
    fn new(file: chinwag_api::FileInfo) -> Self {
        FileInfo {
            name: file.name,
            hash: file.hash,
            bytes: file.bytes,
            is_folder: file.attributes.folder,
            copies: file.copies,
            origin: file.by,
            added_at: from_unix_ms(file.added_unix_ms),
            expires_at: file.expires_unix_ms.map(from_unix_ms),
        }
    }
}

/// The result of [`Files::put`] and [`Files::restore`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileStored {
    /// The file's name.
    pub name: String,
    /// The hash that identifies the content.
    pub hash: BlobHash,
    /// The file's length.
    pub bytes: u64,
    /// The fewest members that have confirmed storing any one chunk, or the name. More may follow.
    pub copies: u64,
    /// The number of owners that a chunk has while every member is online.
    pub owners: u64,
    /// Whether the name referred to other content before, which now counts as removed.
    pub has_replaced: bool,
}

impl FileStored {
    fn new(stored: chinwag_api::FileStored) -> Self {
        FileStored {
            name: stored.name,
            hash: stored.hash,
            bytes: stored.bytes,
            copies: stored.copies,
            owners: stored.owners,
            has_replaced: stored.replaced,
        }
    }
}

pub(super) fn io_error(message: &str, error: std::io::Error) -> Error {
    Error::new(ErrorKind::Permission, message).caused_by(error)
}
