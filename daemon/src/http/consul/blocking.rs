//! Blocking queries: a read with `?index=N` waits until its answer differs from the one that had this index.
//!
//! Consul's index is a position in its Raft log.
//! Replicas share no such position, so here the index describes the answer:
//!
//! ```text
//! index = step << 32 | 32 bits of the answer's hash
//! ```
//!
//! A request waits while the hash in its index is that of the current answer. A different answer gets the
//! client's step plus one, because clients expect indexes to rise. The daemon stores nothing, so a client can
//! continue after a restart or at another daemon, and a write that doesn't change its answer doesn't wake it.
//! The cost: indexes of unrelated reads have no order, and one change in 2³² goes unnoticed until the next.

use super::error::ConsulError;
use super::parameters::parse_duration;
use super::request::Read;
use super::{catalog, current_catalog, kv};
use crate::events::bus::Subscription;
use crate::http::Api;
use crate::ops;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use chinwag_base::limits::{CONSUL_WAIT_MS_DEFAULT, CONSUL_WAIT_MS_MAX};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The last step before it wraps to 1. An index then has at most 53 bits, and is exact in JavaScript.
const STEP_MAX: u64 = (1 << 21) - 1;

/// The parameters of a blocking query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Block {
    index: u64,
    wait: Duration,
}

impl Block {
    /// Parses `index` and `wait`. Without an index, or with 0, a request doesn't block.
    pub(super) fn parse(index: Option<&str>, wait: Option<&str>) -> Result<Option<Self>, ConsulError> {
        let index = index.map_or(Ok(0), str::parse::<u64>);
        let index = index.map_err(|_| ConsulError::invalid("`index` must be the value of X-Consul-Index"))?;
        let wait = wait.map(|text| parse_duration("wait", text)).transpose()?.filter(|wait| !wait.is_zero());
        let wait = wait.unwrap_or(Duration::from_millis(CONSUL_WAIT_MS_DEFAULT));
        Ok((index != 0).then_some(Block { index, wait: wait.min(Duration::from_millis(CONSUL_WAIT_MS_MAX)) }))
    }
}

/// The result of a read, and its hash.
pub(super) struct Answer {
    status: StatusCode,
    content_type: &'static str,
    body: Vec<u8>,
    hash: u32,
}

impl Answer {
    /// An answer in JSON. Equal content must have equal text on every daemon: sorted, and without times.
    pub(super) fn json(body: impl Into<Vec<u8>>) -> Self {
        Self::new(StatusCode::OK, "application/json", body.into())
    }

    pub(super) fn raw(body: Vec<u8>) -> Self {
        Self::new(StatusCode::OK, "text/plain", body)
    }

    /// A missing key or prefix. It has an index too, so that a client can wait for its creation.
    pub(super) fn missing() -> Self {
        Self::new(StatusCode::NOT_FOUND, "text/plain", Vec::new())
    }

    fn new(status: StatusCode, content_type: &'static str, body: Vec<u8>) -> Self {
        Answer { status, content_type, hash: hash(&body), body }
    }

    /// Replaces the hash of the body by that of `index`.
    pub(super) fn with_hash_of(self, index: u64) -> Self {
        Answer { hash: index as u32, ..self }
    }

    fn into_response(self, index: u64) -> Response {
        let headers = [
            ("x-consul-index", index.to_string()),
            ("x-consul-knownleader", "true".into()),
            ("x-consul-lastcontact", "0".into()),
            ("x-consul-effective-consistency", "stale".into()),
        ];
        (self.status, [(header::CONTENT_TYPE, self.content_type)], headers, self.body).into_response()
    }
}

fn hash(content: &[u8]) -> u32 {
    let [a, b, c, d, ..] = *blake3::hash(content).as_bytes();
    u32::from_le_bytes([a, b, c, d])
}

/// The index of `content` for a client that has none.
pub(super) fn first_index(content: &[u8]) -> u64 {
    next_index(0, hash(content))
}

/// The index of an answer with `hash`, for a client that has sent `known`.
fn next_index(known: u64, hash: u32) -> u64 {
    let step = known >> 32;
    if (1..=STEP_MAX).contains(&step) && known as u32 == hash {
        return known;
    }
    ((step % STEP_MAX + 1) << 32) | u64::from(hash)
}

/// Answers `read`, at once or when `block` ends.
pub(super) async fn read(api: &Api, read: &Read, block: Option<Block>) -> Result<Response, ConsulError> {
    let state = &*api.state;
    let Block { index: known, wait } = block.unwrap_or(Block { index: 0, wait: Duration::ZERO });
    let deadline = Instant::now() + wait;
    loop {
        // Subscribed before the read, so that no change falls between the two.
        // Keys need the catalog's signal too: it includes an eviction, and a join that replaces all keys.
        let mut catalog_changes = ops::catalog::changes(state);
        catalog_changes.mark_unchanged();
        let key_changes = match read {
            Read::Kv(kv) if block.is_some() => Some((kv, state.bus().changes())),
            _ => None,
        };
        // A waiting request holds no answer, because an answer can have megabytes.
        {
            let answer = current_answer(api, read).await?;
            let index = next_index(known, answer.hash);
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
        Read::Kv(read) => kv::read(&api.state, read).await,
        Read::Catalog(read, filter) => catalog::read(api, read.clone(), filter.clone()).await,
    }
}

/// Waits until a key of the read may have changed. Returns `None` if there are no changes to wait for.
async fn key_change(changes: Option<(&kv::KvRead, Subscription)>) -> Option<()> {
    let (read, mut changes) = changes?;
    while changes.next().await?.is_ok_and(|change| !read.includes(change.subject())) {}
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_stays_for_the_same_answer_and_rises_for_another() {
        let first = next_index(0, u32::MAX);
        assert_eq!(next_index(first, u32::MAX), first);
        assert!(next_index(first, 0) > first);
        assert_ne!(next_index(1, 1), 1, "a client that has reset its index to 1 gets an answer");
    }

    #[test]
    fn the_index_wraps_within_the_integers_of_javascript() {
        assert_eq!(next_index((STEP_MAX - 1) << 32, u32::MAX), (1 << 53) - 1);
        assert_eq!(next_index(STEP_MAX << 32, 7), (1 << 32) | 7);
        assert!(next_index(u64::MAX, u32::MAX) < 1 << 53);
    }

    #[test]
    fn the_wait_has_a_default_and_a_limit() {
        let wait = |text| Block::parse(Some("7"), text).unwrap().unwrap().wait.as_millis() as u64;
        assert_eq!([wait(Some("1m30.5s")), wait(Some("300001ms"))], [90_500, 300_001]);
        assert_eq!([wait(None), wait(Some("0s"))], [CONSUL_WAIT_MS_DEFAULT; 2]);
        assert_eq!(wait(Some("9h0m0s")), CONSUL_WAIT_MS_MAX);
        assert_eq!(Block::parse(Some("0"), Some("1s")).unwrap(), None);
    }
}
