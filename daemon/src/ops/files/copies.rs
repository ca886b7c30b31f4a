//! Estimates the number of copies of files.
//!
//! A file has as many copies as its rarest blob. Asking for every blob would take minutes for a large file,
//! so the root and an even sample of chunks stand for all. The sample shows an absent owner for certain if
//! all members own all chunks, and a running handoff or a full member almost certainly.
//! It can miss a single lost chunk, so [`find_lacking`] asks for all of them.

use super::blobs::{FileLabel, FileSource, Tree, holders};
use crate::engine::{Engine, State};
use chinwag_api::file::CHUNK_BYTES;
use chinwag_api::{BlobHash, Failure, FileInfo, Kind};
use chinwag_dht::RecordKey;
use futures::future::try_join_all;
use futures::{StreamExt as _, stream};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

const SAMPLE_CHUNKS: u64 = 16;
const CONCURRENT_FILES: usize = 8;
const CONCURRENT_CHUNKS: usize = 64;
/// The time for all files of a list. It is below the client's timeout.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

/// Sets the copies and holders of the files whose owners answer in time.
pub(super) async fn count(state: &State, files: &mut [FileInfo], time: Duration) {
    let counts: Vec<_> = files.iter_mut().map(|file| set_copies(state, file)).collect();
    let _ = timeout(time, stream::iter(counts).buffer_unordered(CONCURRENT_FILES).count()).await;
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

/// Returns those of `members` that lack the root or a chunk of one of the `files`, although they own it.
pub(super) async fn find_lacking(
    state: &State,
    files: &[FileInfo],
    members: &[String],
) -> Result<Vec<String>, Failure> {
    let engine = state.member_engine().await?;
    let mut lacking = BTreeSet::new();
    for file in files {
        let mut tree = Tree::open(state, FileSource::new(file.hash, FileLabel::Hash, None)).await?;
        let mut hashes = vec![file.hash];
        let mut offset = 0;
        loop {
            while hashes.len() < CONCURRENT_CHUNKS
                && let Some((start, chunk)) = tree.chunk_at(state, offset).await?
            {
                hashes.push(chunk.hash);
                offset = start + chunk.len.max(1);
            }
            if hashes.is_empty() {
                break;
            }
            let finds: Vec<_> = hashes.drain(..).map(|hash| owners_without(&engine, hash)).collect();
            let owners = try_join_all(finds).await?.concat();
            lacking.extend(owners.into_iter().filter(|owner| members.contains(owner)));
            if lacking.len() == members.len() {
                return Ok(members.to_vec());
            }
        }
    }
    Ok(lacking.into_iter().collect())
}

/// The names of the owners of a blob that don't hold it.
async fn owners_without(engine: &Engine, hash: BlobHash) -> Result<Vec<String>, Failure> {
    let holders = holders(engine, hash).await?;
    let owners = engine.query(move |node, names, _| {
        let owners = node.dht().owners_of(&RecordKey::Blob(hash));
        owners.iter().map(|id| names.label(id)).filter(|name| !holders.contains(name)).collect()
    });
    Ok(owners.await?)
}
