//! Adds a file to the DHT.

use super::manifest::{CHILDREN_MAX, Child, HEIGHT_MAX, Manifest};
use super::{Blobs, CHUNK_BYTES, CHUNKS_IN_FLIGHT_MAX, task_panic_failure};
use crate::dht::{DhtAdded, DhtBlobQuery};
use crate::failure::{Failure, Kind};
use chinwag_base::BlobHash;
use std::time::Instant;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::task::JoinSet;

/// Stores the remaining bytes of `reader` as a file in the DHT, using `query` for each blob. Calls `progress` with the
/// number of bytes stored so far.
///
/// The file ends at the first end-of-file. Bytes that another process appends later are not added.
///
/// # Errors
/// If the file can't be read, or a blob is refused. Stored chunks stay until they expire; a second attempt reuses them.
pub async fn add(
    blobs: &impl Blobs,
    reader: &mut (impl AsyncRead + Unpin),
    query: &DhtBlobQuery,
    progress: impl FnMut(u64),
) -> Result<DhtAdded, Failure> {
    let mut upload = Upload::new(blobs, *query, progress);
    loop {
        let chunk = next_chunk(reader).await?;
        // A short chunk is the last one: reading on would find more in a file that is growing.
        let is_last = chunk.len() < CHUNK_BYTES;
        if !chunk.is_empty() {
            let len = chunk.len() as u64;
            upload.chunks += 1;
            let hash = upload.put(chunk, len).await?;
            upload.append(0, Child { hash, len }).await?;
        }
        if is_last {
            return upload.finish().await;
        }
    }
}

/// The next chunk; shorter than [`CHUNK_BYTES`] only at the end of the file.
async fn next_chunk(reader: &mut (impl AsyncRead + Unpin)) -> Result<Vec<u8>, Failure> {
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    reader
        .take(CHUNK_BYTES as u64)
        .read_to_end(&mut chunk)
        .await
        .map_err(|e| Failure::new(Kind::Permission, "the file cannot be read").because(e.to_string()))?;
    Ok(chunk)
}

/// An upload in progress.
pub(super) struct Upload<'a, B, P> {
    blobs: &'a B,
    query: DhtBlobQuery,
    /// The running blob uploads. Each returns its number of file bytes, and the blob's expiry.
    puts: JoinSet<Result<(u64, Option<u64>), Failure>>,
    /// For each height of the hash tree, the children that no manifest lists yet.
    levels: Vec<Vec<Child>>,
    stored_bytes: u64,
    chunks: u64,
    manifests: u64,
    expires: Option<u64>,
    progress: P,
    started: Instant,
}

impl<'a, B: Blobs, P: FnMut(u64)> Upload<'a, B, P> {
    pub(super) fn new(blobs: &'a B, query: DhtBlobQuery, progress: P) -> Self {
        Upload {
            blobs,
            query,
            puts: JoinSet::new(),
            levels: vec![Vec::new()],
            stored_bytes: 0,
            chunks: 0,
            manifests: 0,
            expires: None,
            progress,
            started: Instant::now(),
        }
    }

    /// Starts to upload a blob once fewer than [`CHUNKS_IN_FLIGHT_MAX`] uploads are running, and returns the blob's hash.
    async fn put(&mut self, blob: Vec<u8>, file_bytes: u64) -> Result<BlobHash, Failure> {
        let hash = BlobHash::of(&blob);
        while self.puts.len() >= CHUNKS_IN_FLIGHT_MAX {
            self.finish_one_put().await?;
        }
        let (blobs, query) = (self.blobs.clone(), self.query);
        self.puts.spawn(async move {
            let put = super::with_retries(|| blobs.put_blob(&blob, query), false).await?;
            if put.hash != hash {
                return Err(Failure::new(
                    Kind::Incompatible,
                    "the daemon stored different bytes than it was sent",
                )
                .because(format!("{} instead of {hash}", put.hash)));
            }
            Ok((file_bytes, put.expires_unix_ms))
        });
        Ok(hash)
    }

    async fn finish_one_put(&mut self) -> Result<(), Failure> {
        let Some(put) = self.puts.join_next().await else { return Ok(()) };
        let (file_bytes, expires) = put.map_err(|e| task_panic_failure(&e))??;
        self.expires = self.expires.into_iter().chain(expires).min();
        self.stored_bytes += file_bytes;
        (self.progress)(self.stored_bytes);
        Ok(())
    }

    /// Appends a child to the level `height`. A full level becomes a manifest only when another child follows, because the
    /// last manifest may be the file's root.
    pub(super) async fn append(&mut self, height: usize, child: Child) -> Result<(), Failure> {
        let mut carried = Some((height, child));
        while let Some((height, child)) = carried.take() {
            if self.levels.len() <= height {
                self.levels.push(Vec::new());
            }
            if self.levels[height].len() == CHILDREN_MAX {
                carried = Some((height + 1, self.close(height).await?));
            }
            self.levels[height].push(child);
        }
        Ok(())
    }

    /// Uploads a manifest of the children at `height`, and returns the reference to the new manifest.
    async fn close(&mut self, height: usize) -> Result<Child, Failure> {
        let children = std::mem::take(&mut self.levels[height]);
        let too_long = || Failure::new(Kind::TooLarge, "the file is longer than the DHT supports");
        let height = u8::try_from(height).ok().filter(|h| *h <= HEIGHT_MAX).ok_or_else(too_long)?;
        let manifest = Manifest::new(height, children).map_err(|e| too_long().because(e.to_string()))?;
        let len = manifest.len();
        self.manifests += 1;
        let hash = self.put(manifest.to_blob(), 0).await?;
        Ok(Child { hash, len })
    }

    pub(super) async fn finish(mut self) -> Result<DhtAdded, Failure> {
        let mut height = 0;
        while height + 1 < self.levels.len() {
            let below = self.close(height).await?;
            self.append(height + 1, below).await?;
            height += 1;
        }
        // The root is stored last, so a file that can be found is complete.
        while !self.puts.is_empty() {
            self.finish_one_put().await?;
        }
        let Child { hash, len } = self.close(height).await?;
        while !self.puts.is_empty() {
            self.finish_one_put().await?;
        }
        Ok(DhtAdded {
            hash,
            bytes: len,
            chunks: self.chunks,
            manifests: self.manifests,
            took_ms: self.started.elapsed().as_secs_f64() * 1_000.0,
            expires_unix_ms: self.expires,
        })
    }
}
