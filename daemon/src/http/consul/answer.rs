//! The answer to a read, and its index.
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

use crate::http::response::content_type_of;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;

/// The last step before it wraps to 1. An index then has at most 53 bits, and is exact in JavaScript.
const STEP_MAX: u64 = (1 << 21) - 1;

/// The result of a read, and its hash.
#[derive(Clone)]
pub(super) struct Answer {
    status: StatusCode,
    content_type: &'static str,
    body: Bytes,
    hash: u32,
}

impl Answer {
    /// An answer in JSON. Equal content must have equal text on every daemon: sorted, and without times.
    pub(super) fn json(body: impl Into<Vec<u8>>) -> Self {
        Self::new(StatusCode::OK, "application/json", body.into())
    }

    pub(super) fn raw(body: Vec<u8>) -> Self {
        Self::new(StatusCode::OK, content_type_of(&body), body)
    }

    /// A missing key or prefix. It has an index too, so that a client can wait for its creation.
    pub(super) fn missing() -> Self {
        Self::new(StatusCode::NOT_FOUND, "text/plain", Vec::new())
    }

    fn new(status: StatusCode, content_type: &'static str, body: Vec<u8>) -> Self {
        Answer { status, content_type, hash: hash(&body), body: body.into() }
    }

    /// Replaces the hash of the body by that of `index`.
    pub(super) fn with_hash_of(self, index: u64) -> Self {
        Answer { hash: index as u32, ..self }
    }

    /// The index of this answer for a client that has sent `known`.
    pub(super) fn index_after(&self, known: u64) -> u64 {
        next_index(known, self.hash)
    }

    pub(super) fn into_response(self, index: u64) -> Response {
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
}
