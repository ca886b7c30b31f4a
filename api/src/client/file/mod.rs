//! Files of any size in a DHT whose blobs are small.
//!
//! A file is cut into *chunks*, blobs of [`CHUNK_BYTES`] each except the last. Their hashes are listed in a *manifest*, which
//! is a blob too. If one manifest is full, a manifest above it lists several, and so on: a hash tree (Merkle, "A Digital
//! Signature Based on a Conventional Encryption Function", CRYPTO 1987), as in IPFS and BitTorrent v2. The hash of the root
//! manifest names the file, and verifies every byte regardless of its sender. [`manifest`] defines the encoding.
//!
//! Each file has exactly one tree: the same bytes have the same root hash wherever they are added, and chunks that two files
//! share are stored once. An empty file has a manifest too, so a hash that [`add`] returns always names a manifest.
//!
//! [`add`] and [`cat`] keep at most [`CHUNKS_IN_FLIGHT_MAX`] chunks and one manifest of each height in memory: some megabytes,
//! regardless of the file's size. The root is stored last, once a quorum of owners has stored every other blob of the file.

mod add;
mod cat;
pub mod manifest;
#[cfg(test)]
mod tests;

pub use add::add;
pub use cat::cat;

use super::Client;
use crate::dht::{DhtBlob, DhtBlobQuery};
use crate::failure::{Failure, Kind};
use chinwag_base::BlobHash;
use chinwag_base::limits::RECORD_BYTES_MAX;
use std::time::Duration;

/// The size of a chunk. It is the maximum blob size, because each blob costs its owners a row and the network a round trip.
pub const CHUNK_BYTES: usize = RECORD_BYTES_MAX;
/// Number of chunks transferred at once: enough to keep five owners' disks busy, and few enough for a slow peer's bulk lane.
pub const CHUNKS_IN_FLIGHT_MAX: usize = 8;

/// Attempts for one chunk before the transfer fails.
const ATTEMPTS_MAX: u32 = 6;
/// The delay after the first failed attempt. The delay doubles with each attempt, for three seconds in total.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Access to the blobs of the DHT: through a daemon's socket, or through a node in this process.
pub trait Blobs: Clone + Send + Sync + 'static {
    /// Stores a blob on a quorum of its owners.
    fn put_blob(
        &self,
        bytes: &[u8],
        query: DhtBlobQuery,
    ) -> impl Future<Output = Result<DhtBlob, Failure>> + Send;

    /// Fetches a blob, whose bytes match `hash`.
    fn blob(
        &self,
        hash: BlobHash,
        timeout_ms: Option<u64>,
    ) -> impl Future<Output = Result<Vec<u8>, Failure>> + Send;
}

impl Blobs for Client {
    async fn put_blob(&self, bytes: &[u8], query: DhtBlobQuery) -> Result<DhtBlob, Failure> {
        self.dht_put_blob(bytes.to_vec(), &query).await
    }

    async fn blob(&self, hash: BlobHash, timeout_ms: Option<u64>) -> Result<Vec<u8>, Failure> {
        self.dht_blob(hash, timeout_ms).await
    }
}

/// Retries a request for one blob after transient errors. With `retry_missing`, a blob that isn't found is retried too.
async fn with_retries<T, F>(request: impl Fn() -> F, retry_missing: bool) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    let mut pause = RETRY_DELAY;
    for _ in 1..ATTEMPTS_MAX {
        match request().await {
            Err(Failure { kind: Kind::Busy | Kind::Timeout, .. }) => {}
            // A blob that a manifest lists was stored, but may be moving to new owners at this moment.
            Err(Failure { kind: Kind::NoSuchKey | Kind::Inconclusive, .. }) if retry_missing => {}
            done => return done,
        }
        tokio::time::sleep(pause).await;
        pause *= 2;
    }
    request().await
}

/// Converts the panic of a transfer task into a `Failure`.
fn task_panic_failure(error: &tokio::task::JoinError) -> Failure {
    Failure::new(Kind::Internal, "the transfer task panicked").because(error.to_string())
}
