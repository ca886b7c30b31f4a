//! Files of any size in a DHT whose blobs are small.
//!
//! A file is cut into *chunks*, blobs of [`CHUNK_BYTES`] each except the last. Their hashes are listed in a *manifest*, which
//! is a blob too. If one manifest is full, a manifest above it lists several, and so on: a hash tree (Merkle, "A Digital
//! Signature Based on a Conventional Encryption Function", CRYPTO 1987), as in IPFS and BitTorrent v2. The hash of the root
//! manifest names the file, and verifies every byte regardless of its sender. [`manifest`] defines the encoding.
//!
//! Each file has exactly one tree: the same bytes have the same name wherever they are added, and chunks that two files
//! share are stored once. An empty file has a manifest too, so a name that [`add`] returned is never that of a plain blob.
//!
//! [`add`] and [`cat`] hold at most [`IN_FLIGHT`] chunks and one manifest of each height in memory: some megabytes,
//! regardless of the file's size. The root is put last, once a quorum of owners holds everything below it.

mod add;
mod cat;
pub mod manifest;
#[cfg(test)]
mod tests;

pub use add::add;
pub use cat::cat;

use crate::failure::{Failure, Kind};
use chinwag_base::limits::RECORD_BYTES_MAX;
use std::time::Duration;

/// Bytes of a chunk: the largest blob, because each costs its owners a row and the network a round trip.
pub const CHUNK_BYTES: usize = RECORD_BYTES_MAX;
/// Chunks in transfer at once: enough to keep five owners' disks busy, few enough for a slow peer's bulk lane.
pub const IN_FLIGHT: usize = 8;

/// Attempts for one chunk before the transfer fails.
const ATTEMPTS_MAX: u32 = 6;
/// The pause after a failed attempt. It doubles each time, three seconds in all.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Repeats a request for one blob until it succeeds, or another attempt cannot help.
async fn with_retries<T, F>(request: impl Fn() -> F, retry_missing: bool) -> Result<T, Failure>
where
    F: Future<Output = Result<T, Failure>>,
{
    let mut pause = RETRY_DELAY;
    for _ in 1..ATTEMPTS_MAX {
        match request().await {
            Err(Failure { kind: Kind::Busy | Kind::Timeout, .. }) => {}
            // A chunk that a manifest names was stored: its owners can be handing it over at this moment.
            Err(Failure { kind: Kind::NoSuchKey | Kind::Inconclusive, .. }) if retry_missing => {}
            done => return done,
        }
        tokio::time::sleep(pause).await;
        pause *= 2;
    }
    request().await
}

/// A transfer task that panicked.
fn panicked(error: &tokio::task::JoinError) -> Failure {
    Failure::new(Kind::Internal, "the transfer task panicked").because(error.to_string())
}
