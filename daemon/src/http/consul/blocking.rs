//! Blocking queries: a read with `?index=N` waits until its answer differs from the one that had this index.

use super::answer::Answer;
use super::catalog::{self, current_catalog};
use super::error::ConsulError;
use super::kv;
use super::request::{Block, Read};
use super::shared_reads::SharedReads;
use crate::events::bus::Subscription;
use crate::http::Api;
use crate::ops;
use axum::response::Response;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The reads of keys that are in progress.
#[derive(Default)]
pub(in crate::http) struct KvReads(SharedReads<kv::KvRead, Answer>);

/// Answers `read`, at once or when `block` ends.
pub(super) async fn read(api: &Api, read: &Read, block: Option<Block>) -> Result<Response, ConsulError> {
    let state = &*api.state;
    let Block { index: known, wait } = block.unwrap_or(Block { index: 0, wait: Duration::ZERO });
    let deadline = Instant::now() + wait;

    loop {
        // Subscribed before the read, so that no change falls between the two.
        // Keys need the catalog's signal too: it includes an eviction, and a join that replaces all keys.
        let mut catalog_changes = ops::services::catalog::changes(state);
        catalog_changes.mark_unchanged();
        let key_changes = match read {
            Read::Kv(kv) if block.is_some() => Some((kv, state.bus().changes())),
            _ => None,
        };

        // A waiting request holds no answer, because an answer can have megabytes.
        {
            let answer = current_answer(api, read).await?;
            let index = answer.index_after(known);
            if index != known || Instant::now() >= deadline {
                return Ok(answer.into_response(index));
            }
        }

        tokio::select! {
            Ok(()) = catalog_changes.changed() => {}
            Some(()) = key_change(key_changes) => {}
            () = sleep_until(deadline) => {}
        }
    }
}

async fn current_answer(api: &Api, read: &Read) -> Result<Answer, ConsulError> {
    current_catalog(&api.state).await?;
    match read {
        Read::Kv(read) => api.kv_reads.0.get(read, kv::read(&api.state, read)).await,
        Read::Catalog(read, filter) => catalog::read(api, read.clone(), filter.clone()).await,
    }
}

/// Waits until a key of the read may have changed. Returns `None` if there are no changes to wait for.
async fn key_change(changes: Option<(&kv::KvRead, Subscription)>) -> Option<()> {
    let (read, mut changes) = changes?;
    while changes.next_buffered().await?.is_ok_and(|change| !read.includes(change.subject())) {}
    Some(())
}
