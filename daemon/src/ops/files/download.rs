//! Reads a file.

use super::blobs::{FileLabel, FileSource, Tree};
use super::pipeline::Pipeline;
use crate::engine::State;
use bytes::Bytes;
use chinwag_api::{BlobHash, Failure, FileGetQuery, Kind};
use chinwag_base::Blob;
use std::sync::Arc;

/// The verified bytes of a file, in order. Chunks are fetched ahead of the reader.
pub(crate) struct Download {
    state: Arc<State>,
    tree: Tree,
    fetches: Pipeline<Blob>,
    /// The offset of the first chunk that hasn't been requested.
    requested: u64,
    /// The bytes of the next chunk that lie before the download's offset.
    skip: usize,
    len: u64,
}

impl Download {
    /// Starts to read the file with this hash.
    pub(super) async fn begin(
        state: &Arc<State>,
        hash: BlobHash,
        label: FileLabel,
        query: FileGetQuery,
    ) -> Result<Self, Failure> {
        // A get waits for no flush, so it needs no wide window.
        let fetches = Pipeline::new(state, |_| false).await?;
        let mut tree = Tree::open(state, FileSource::new(hash, label, query.timeout_ms)).await?;

        let offset = query.offset.unwrap_or(0);
        let len = tree.file_bytes().checked_sub(offset).ok_or_else(|| {
            Failure::new(
                Kind::BadRequest,
                format!("`offset` is beyond the file's {} bytes", tree.file_bytes()),
            )
        })?;
        let skip = tree.chunk_at(state, offset).await?.map_or(0, |(start, _)| offset - start);

        Ok(Download {
            state: state.clone(),
            tree,
            fetches,
            requested: offset - skip,
            skip: skip as usize,
            len,
        })
    }

    /// The number of bytes from the download's offset to the end of the file.
    pub(crate) fn total_bytes(&self) -> u64 {
        self.len
    }

    /// The next bytes; `None` at the end of the file.
    ///
    /// # Errors
    /// `inconclusive` if only offline members may have a chunk, and `no_such_key` if no member has it.
    /// The download is over then.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        let Some(chunk) = self.next_chunk().await? else { return Ok(None) };
        let skip = std::mem::take(&mut self.skip);
        Ok(Some(Bytes::from_owner(chunk).slice(skip..)))
    }

    pub(super) async fn next_chunk(&mut self) -> Result<Option<Blob>, Failure> {
        while self.fetches.has_room() {
            let Some((_, chunk)) = self.tree.chunk_at(&self.state, self.requested).await? else { break };
            self.requested += chunk.len;
            let state = self.state.clone();
            let source = self.tree.source().clone();
            self.fetches.start(async move { source.chunk(&state, chunk).await });
        }
        self.fetches.next().await
    }
}
