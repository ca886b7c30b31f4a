//! Client methods for files. The daemon cuts, hashes and verifies them,
//! so a file is one stream on one connection.

use super::Client;
use super::request::{JSON, connection_lost, read_write_reply, with_timeout};
use crate::failure::{Failure, Kind};
use crate::file::manifest::{Child, ManifestError};
use crate::file::tree::{Seek, TreeCursor};
use crate::file::{
    CHUNK_BYTES, CHUNK_TIMEOUT_MS, FileGetQuery, FilePutQuery, FileRemoveQuery, FileRemoved, FileStored,
    Files, FilesQuery,
};
use crate::paths;
use crate::schema::Schema;
use chinwag_base::BlobHash;
use chinwag_base::limits::{CHUNK_OPERATION_MS_MAX, LISTED_CHUNKS_MAX};
use http_body_util::{BodyExt as _, Empty};
use hyper::Method;
use hyper::body::{Body, Bytes, Frame, Incoming};
use serde::de::DeserializeOwned;
use std::io::{self, Read};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;

const OCTETS: &str = "application/octet-stream";
/// The time by which a slow link can prolong a step of a transfer: a manifest, and two attempts for a chunk.
const SLOW_STEP_TIME_MAX: Duration = Duration::from_millis(3 * CHUNK_OPERATION_MS_MAX);

impl Client {
    /// Lists the files.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn files(&self, query: &FilesQuery) -> Result<Files, Failure> {
        self.get(&(paths::FILES.to_owned() + &paths::query(query)), self.timeout).await
    }

    /// Lists the files of one name, newest first. There are several after concurrent puts.
    ///
    /// # Errors
    /// `no_such_key`, or a transport error.
    pub async fn file_versions(&self, name: &str) -> Result<Files, Failure> {
        self.get(&format!("{}/versions", paths::file(name)), self.timeout).await
    }

    /// Stores the bytes of `reader` under `name`, and calls `progress` with the number of bytes sent so far.
    ///
    /// # Errors
    /// `storage` if the file doesn't fit, another error reply, an error of `reader`, or a transport error.
    /// Only after a transport error may the file have been stored.
    pub async fn put_file(
        &self,
        name: &str,
        reader: impl Read + Send + 'static,
        query: &FilePutQuery,
        progress: impl FnMut(u64),
    ) -> Result<FileStored, Failure> {
        let path = paths::file(name) + &paths::query(query);
        let stall = self.stall_timeout(query.timeout_ms);
        self.upload(Method::PUT, &path, reader, stall, progress).await
    }

    /// Sends the bytes of `reader` as a request's body. The daemon accepts each piece, and replies, as in
    /// [`await_transfer`](Self::await_transfer).
    pub(super) async fn upload<T: Schema + DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        reader: impl Read + Send + 'static,
        stall: Duration,
        mut progress: impl FnMut(u64),
    ) -> Result<T, Failure> {
        let (sender, pieces) = mpsc::channel(1);
        let response = self.send_body(method, path, UploadBody { pieces }, Some(OCTETS), JSON);
        let mut reply = pin!(read_write_reply(response));

        let send = async move {
            let mut read = read_in_background(reader);
            let mut sent = 0;
            while let Some(piece) = read.recv().await {
                let piece = piece.map_err(|error| read_failure(&error))?;
                sent += piece.len() as u64;
                // Only the daemon's delay has a limit, not that of the reader.
                if self.await_transfer(stall, sender.send(piece)).await?.is_err() {
                    break;
                }
                progress(sent);
            }
            Ok::<(), Failure>(())
        };

        tokio::select! {
            biased;
            sent = send => sent?,
            early = &mut reply => return early,
        }
        self.await_transfer(stall, reply).await.map_err(Failure::after_write)?
    }

    /// Starts to fetch the file with this hash from `offset` on.
    ///
    /// # Errors
    /// `no_such_key`; `inconclusive` if the members that may hold the file are offline; or a transport error.
    pub async fn get_file(
        &self,
        hash: BlobHash,
        offset: u64,
        timeout_ms: Option<u64>,
    ) -> Result<FileStream, Failure> {
        let query = paths::query(&FileGetQuery { offset: Some(offset), timeout_ms });
        let path = paths::file(&hash.to_string()) + &query;
        let request = self.send_body(Method::GET, &path, Empty::<Bytes>::new(), None, "*/*");
        let body = self.await_transfer(self.stall_timeout(timeout_ms), request).await??;
        let Some(len) = body.size_hint().exact().and_then(|rest| rest.checked_add(offset)) else {
            return Err(Failure::new(Kind::Incompatible, "the reply does not state the file's length"));
        };
        Ok(FileStream { client: self.clone(), hash, timeout_ms, body, opened_at: offset, offset, len })
    }

    /// Lists the chunks of the file with this hash.
    ///
    /// # Errors
    /// As for [`get_file`](Self::get_file).
    async fn file_chunks(&self, hash: BlobHash, timeout_ms: Option<u64>) -> Result<Vec<Child>, Failure> {
        let timeout_ms = timeout_ms.or(Some(CHUNK_TIMEOUT_MS));
        let invalid = |error: ManifestError| {
            Failure::new(Kind::Incompatible, format!("{hash} is not a valid file: {error}"))
        };
        let mut cursor = TreeCursor::new(hash, &self.dht_blob(hash, timeout_ms).await?).map_err(invalid)?;

        let mut offset = 0;
        let mut chunks = Vec::new();
        loop {
            match cursor.seek(offset) {
                Seek::End => return Ok(chunks),
                Seek::Manifest(below) => {
                    cursor.descend(offset, &self.dht_blob(below, timeout_ms).await?).map_err(invalid)?;
                }
                Seek::Chunk(..) if chunks.len() == LISTED_CHUNKS_MAX => {
                    return Err(Failure::new(
                        Kind::TooLarge,
                        format!("{hash} has more than {LISTED_CHUNKS_MAX} chunks"),
                    ));
                }
                Seek::Chunk(_, chunk) => {
                    offset += chunk.len;
                    chunks.push(chunk);
                }
            }
        }
    }

    /// Returns the number of bytes at the start of `partial` that are verified chunks of the file with this
    /// hash.
    ///
    /// # Errors
    /// If a manifest can't be fetched, or `partial` can't be read.
    pub async fn verified_prefix(
        &self,
        hash: BlobHash,
        partial: &mut impl Read,
        timeout_ms: Option<u64>,
    ) -> Result<u64, Failure> {
        let mut offset = 0;
        let mut bytes = Vec::new();
        for chunk in self.file_chunks(hash, timeout_ms).await? {
            bytes.clear();
            partial.by_ref().take(chunk.len).read_to_end(&mut bytes).map_err(|e| read_failure(&e))?;
            if BlobHash::of(&bytes) != chunk.hash {
                break;
            }
            offset += chunk.len;
        }
        Ok(offset)
    }

    /// Removes the files of a name.
    ///
    /// # Errors
    /// `no_such_key`, another error reply, or a transport error.
    pub async fn remove_file(&self, name: &str, query: FileRemoveQuery) -> Result<FileRemoved, Failure> {
        let path = paths::file(name) + &paths::query(&query);
        // The daemon may wait for missed writes before it waits for the online members.
        let timeout = self.timeout + Duration::from_millis(chinwag_base::limits::MEMBER_WAIT_MS);
        self.send_write(Method::DELETE, &path, Bytes::new(), JSON, timeout).await
    }

    /// Brings back the file of this name that was removed last, or the removed file with this hash.
    ///
    /// # Errors
    /// `no_such_key` if it is gone, and the errors of [`put_file`](Self::put_file) and
    /// [`get_file`](Self::get_file).
    pub async fn restore_file(&self, name: &str, query: &FilePutQuery) -> Result<FileStored, Failure> {
        // The daemon itself ends a restore that makes no progress.
        const RESTORE_TIMEOUT: Duration = Duration::from_hours(7 * 24);
        let path = format!("{}/restore{}", paths::file(name), paths::query(query));
        self.send_write(Method::POST, &path, Bytes::new(), JSON, RESTORE_TIMEOUT).await
    }

    /// Waits for a step of a transfer. Only the daemon sees whether the bytes of a chunk still move, and it
    /// ends the transfer if they stop. So after each `stall` the wait goes on if the daemon is responsive.
    pub(super) async fn await_transfer<T>(
        &self,
        stall: Duration,
        step: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        let watch_daemon = async {
            loop {
                tokio::time::sleep(stall).await;
                // A refusal, such as `busy`, is an answer too.
                if let Err(failure @ Failure { kind: Kind::Timeout, .. }) = self.status().await {
                    return failure;
                }
            }
        };
        let watched = async {
            tokio::select! {
                biased;
                result = step => Ok(result),
                failure = watch_daemon => Err(failure),
            }
        };
        with_timeout(stall.saturating_add(SLOW_STEP_TIME_MAX), watched).await
    }

    /// The time in which the daemon ends a transfer whose bytes have stopped. It tries each chunk twice, and
    /// others may be ahead of it.
    fn stall_timeout(&self, chunk_timeout_ms: Option<u64>) -> Duration {
        self.timeout_for(Some(chunk_timeout_ms.unwrap_or(CHUNK_TIMEOUT_MS).saturating_mul(3)))
    }
}

/// The bytes of a file, which the daemon has verified. Dropping the stream cancels the transfer.
#[derive(Debug)]
pub struct FileStream {
    client: Client,
    hash: BlobHash,
    timeout_ms: Option<u64>,
    body: Incoming,
    /// The offset at which `body` began.
    opened_at: u64,
    offset: u64,
    len: u64,
}

impl FileStream {
    /// The length of the whole file.
    pub fn file_bytes(&self) -> u64 {
        self.len
    }

    /// Returns the next bytes; `None` at the end of the file.
    ///
    /// # Errors
    /// As for [`Client::get_file`]. The bytes so far are correct.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        while self.offset < self.len {
            let stall = self.client.stall_timeout(self.timeout_ms);
            match self.client.await_transfer(stall, self.body.frame()).await? {
                Some(Ok(frame)) => {
                    let bytes = frame.into_data().unwrap_or_default();
                    self.offset += bytes.len() as u64;
                    return Ok(Some(bytes));
                }
                _ if self.offset == self.opened_at => {
                    return Err(connection_lost(&"it sent no part of the file"));
                }
                // A body can only break off. A request for the rest gets the rest, or the reason.
                _ => *self = self.client.get_file(self.hash, self.offset, self.timeout_ms).await?,
            }
        }
        Ok(None)
    }
}

/// Reads on a thread of its own, which may block on a pipe for good without keeping the runtime from ending.
/// An empty piece is the last, and stands for the end of the file.
fn read_in_background(mut reader: impl Read + Send + 'static) -> mpsc::Receiver<io::Result<Bytes>> {
    let (sender, pieces) = mpsc::channel(2);
    std::thread::spawn(move || {
        loop {
            let mut piece = Vec::with_capacity(CHUNK_BYTES);
            let read = reader.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut piece);
            let piece = read.map(|_| Bytes::from(piece));
            let has_more = piece.as_ref().is_ok_and(|piece| !piece.is_empty());
            if sender.blocking_send(piece).is_err() || !has_more {
                return;
            }
        }
    });
    pieces
}

/// A request body that ends at an empty piece. If its sender goes before that, the body breaks off, so that
/// the daemon doesn't take a part for the whole file.
struct UploadBody {
    pieces: mpsc::Receiver<Bytes>,
}

impl Body for UploadBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.pieces.poll_recv(cx).map(|piece| match piece {
            Some(piece) if piece.is_empty() => None,
            Some(piece) => Some(Ok(Frame::data(piece))),
            None => Some(Err(io::ErrorKind::UnexpectedEof.into())),
        })
    }
}

fn read_failure(error: &io::Error) -> Failure {
    Failure::new(Kind::Permission, "the file cannot be read").because(error.to_string())
}
