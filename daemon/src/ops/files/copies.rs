//! Estimates the number of copies of files.
//!
//! A file has as many copies as its rarest blob. Asking for every blob would take minutes for a large file,
//! so the root and an even sample of chunks stand for all. The sample shows an absent owner for certain if
//! all members own all chunks, and a running handoff or a full member almost certainly.
//! It can miss a single lost chunk.

use super::blobs::{FileLabel, FileSource, Tree, holders};
use crate::engine::State;
use chinwag_api::file::CHUNK_BYTES;
use chinwag_api::{BlobHash, Failure, FileInfo, Kind};
use futures::future::try_join_all;
use futures::{StreamExt as _, stream};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const SAMPLE_CHUNKS: u64 = 16;
const CONCURRENT_FILES: usize = 8;
/// The time for all files. It is below the client's timeout.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Sets the copies and holders of the files whose owners answer in time.
pub(super) async fn count(state: &State, files: &mut [FileInfo]) {
    let deadline = Instant::now() + TIMEOUT;
    let counts: Vec<_> = files.iter_mut().map(|file| set_copies(state, file)).collect();
    let _ = timeout_at(deadline, stream::iter(counts).buffer_unordered(CONCURRENT_FILES).count()).await;
}

async fn set_copies(state: &State, file: &mut FileInfo) {
    file.copies = match sample_holders(state, file.hash).await {
        Ok(sample) => {
            file.held_by = BTreeSet::from_iter(sample.concat()).into_iter().collect();
            sample.iter().map(|holders| holders.len() as u64).min()
        }
        Err(Failure { kind: Kind::NoSuchKey | Kind::Inconclusive, .. }) => Some(0),
        Err(_) => None,
    };
}

/// The holders of each blob in the sample.
async fn sample_holders(state: &State, root: BlobHash) -> Result<Vec<Vec<String>>, Failure> {
    let engine = state.member_engine().await?;
    let mut tree = Tree::open(state, FileSource::new(root, FileLabel::Hash, None)).await?;
    let last_chunk = tree.file_bytes().saturating_sub(1) / CHUNK_BYTES as u64;
    let mut sample = vec![root];
    for step in 0..SAMPLE_CHUNKS {
        let offset = last_chunk * step / (SAMPLE_CHUNKS - 1) * CHUNK_BYTES as u64;
        sample.extend(tree.chunk_at(state, offset).await?.map(|(_, chunk)| chunk.hash));
    }
    sample.dedup();
    let finds: Vec<_> = sample.into_iter().map(|hash| holders(&engine, hash)).collect();
    try_join_all(finds).await
}
