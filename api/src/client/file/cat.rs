//! Reads a file from the DHT.

use super::manifest::{Child, Manifest};
use super::{Blobs, CHUNKS_IN_FLIGHT_MAX, task_panic_failure};
use crate::dht::DhtFetched;
use crate::failure::{Failure, Kind};
use chinwag_base::BlobHash;
use std::collections::VecDeque;
use std::time::Instant;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::task::JoinHandle;

/// Writes the file with this `hash` to `writer`, and calls `progress` with the bytes written so far and the file's length. A
/// blob that is not a manifest, or any blob if `as_blob` is set, is written unchanged.
///
/// Every byte is checked against `hash` before it is written. After an error, the written bytes are a correct prefix of the file.
///
/// # Errors
/// `no_such_key` if the root blob or another blob of the file is not found, or `inconclusive` if an offline member may store that
/// blob; errors of the daemon and of `writer`.
pub async fn cat(
    blobs: &impl Blobs,
    hash: BlobHash,
    writer: &mut (impl AsyncWrite + Unpin),
    as_blob: bool,
    timeout_ms: Option<u64>,
    mut progress: impl FnMut(u64, u64),
) -> Result<DhtFetched, Failure> {
    let started = Instant::now();
    let mut got = DhtFetched { hash, bytes: 0, chunks: 0, is_file: true, took_ms: 0.0 };
    let blob = super::with_retries(|| blobs.blob(hash, timeout_ms), false).await?;
    let root = if as_blob { None } else { Manifest::from_blob(&blob).ok() };
    let Some(root) = root else {
        writer.write_all(&blob).await.map_err(|e| output_failure(&e))?;
        writer.flush().await.map_err(|e| output_failure(&e))?;
        let took_ms = started.elapsed().as_secs_f64() * 1_000.0;
        return Ok(DhtFetched { bytes: blob.len() as u64, chunks: 1, is_file: false, took_ms, ..got });
    };
    drop(blob);
    let total = root.len();
    let mut chunks = ChunkIter::new(blobs, timeout_ms, root);
    let mut fetches: VecDeque<ChunkFetch> = VecDeque::new();
    let mut more = true;
    progress(0, total);
    loop {
        while more && fetches.len() < CHUNKS_IN_FLIGHT_MAX {
            match chunks.next_chunk().await? {
                Some(chunk) => fetches.push_back(ChunkFetch::begin(blobs.clone(), chunk, timeout_ms)),
                None => more = false,
            }
        }
        let Some(next) = fetches.pop_front() else { break };
        let bytes =
            next.chunk().await.map_err(|failure| incomplete_output_failure(failure, got.bytes, total))?;
        writer.write_all(&bytes).await.map_err(|e| output_failure(&e))?;
        got.bytes += bytes.len() as u64;
        got.chunks += 1;
        progress(got.bytes, total);
    }
    writer.flush().await.map_err(|e| output_failure(&e))?;
    got.took_ms = started.elapsed().as_secs_f64() * 1_000.0;
    Ok(got)
}

/// A depth-first iterator over a file's chunks. `path` has the remaining children at each height.
pub(super) struct ChunkIter<'a, B> {
    blobs: &'a B,
    timeout_ms: Option<u64>,
    path: Vec<(u8, std::vec::IntoIter<Child>)>,
}

impl<'a, B: Blobs> ChunkIter<'a, B> {
    pub(super) fn new(blobs: &'a B, timeout_ms: Option<u64>, root: Manifest) -> Self {
        ChunkIter { blobs, timeout_ms, path: vec![(root.height(), root.into_children().into_iter())] }
    }

    pub(super) async fn next_chunk(&mut self) -> Result<Option<Child>, Failure> {
        while let Some((height, children)) = self.path.last_mut() {
            let height = *height;
            match children.next() {
                None => {
                    self.path.pop();
                }
                Some(chunk) if height == 0 => return Ok(Some(chunk)),
                Some(below) => {
                    let manifest = self.manifest(below, height - 1).await?;
                    self.path.push((height - 1, manifest.into_children().into_iter()));
                }
            }
        }
        Ok(None)
    }

    async fn manifest(&self, child: Child, height: u8) -> Result<Manifest, Failure> {
        let Child { hash, len } = child;
        let blob = super::with_retries(|| self.blobs.blob(hash, self.timeout_ms), true).await?;
        let foreign = |why: String| {
            Failure::new(Kind::Incompatible, "this hash does not name a whole file").because(why)
        };
        let manifest = Manifest::from_blob(&blob).map_err(|e| foreign(format!("blob {hash}: {e}")))?;
        if manifest.height() != height || manifest.len() != len {
            return Err(foreign(format!("blob {hash} is the manifest of something else")));
        }
        Ok(manifest)
    }
}

/// A running request for one chunk. Dropping this value cancels the request.
struct ChunkFetch(JoinHandle<Result<Vec<u8>, Failure>>);

impl ChunkFetch {
    fn begin(blobs: impl Blobs, chunk: Child, timeout_ms: Option<u64>) -> Self {
        let Child { hash, len } = chunk;
        ChunkFetch(tokio::spawn(async move {
            let bytes = super::with_retries(|| blobs.blob(hash, timeout_ms), true).await?;
            if bytes.len() as u64 != len {
                return Err(Failure::new(Kind::Incompatible, "this hash does not name a whole file")
                    .because(format!(
                        "chunk {hash} has {} bytes, and its manifest says {len}",
                        bytes.len()
                    )));
            }
            Ok(bytes)
        }))
    }

    async fn chunk(mut self) -> Result<Vec<u8>, Failure> {
        (&mut self.0).await.map_err(|e| task_panic_failure(&e))?
    }
}

impl Drop for ChunkFetch {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn incomplete_output_failure(failure: Failure, written: u64, total: u64) -> Failure {
    failure.because(format!("{written} of {total} bytes were received"))
}

fn output_failure(error: &std::io::Error) -> Failure {
    Failure::new(Kind::Permission, "the output cannot be written").because(error.to_string())
}
