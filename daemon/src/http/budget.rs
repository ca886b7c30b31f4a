//! Bounds the memory that clients can make the daemon hold: request bodies,
//! and responses that they don't read.
//!
//! Requests and responses each have one budget for all clients. A request that exceeds a budget fails with
//! `busy` instead of waiting, because a waiting request would keep its part of the budget reserved.

use super::response::ApiError;
use axum::body::{BodyDataStream, Bytes, HttpBody as _};
use axum::response::{IntoResponse, Response};
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::{
    API_BODY_BYTES_MAX, API_RECEIVE_MS_MAX, API_REQUESTS_BYTES_MAX, API_SMALL_ANSWER_BYTES,
};
use futures::StreamExt as _;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit as Permit, Semaphore};
use tokio::time::timeout;

/// A number of bytes that can be reserved. Clones share the budget.
#[derive(Debug, Clone)]
pub(super) struct ByteBudget {
    available: Arc<Semaphore>,
    bytes_max: usize,
}

impl ByteBudget {
    pub(super) fn new(bytes_max: usize) -> Self {
        ByteBudget { available: Arc::new(Semaphore::new(bytes_max)), bytes_max }
    }

    /// Reserves `bytes` until the permit is dropped.
    /// A request for more than the whole budget reserves all of it.
    pub(super) fn try_reserve(&self, bytes: usize) -> Option<Permit> {
        let bytes = u32::try_from(bytes.min(self.bytes_max)).ok()?;
        self.available.clone().try_acquire_many_owned(bytes).ok()
    }
}

/// Bytes together with their reservation.
struct ChargedBytes {
    bytes: Bytes,
    _permit: Permit,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Ties `permit` to `bytes`. The permit is released with the last clone of the bytes, that is, once a client
/// has read a response.
pub(super) fn with_permit(bytes: Bytes, permit: Permit) -> Bytes {
    Bytes::from_owner(ChargedBytes { bytes, _permit: permit })
}

/// Reserves the size of a large response, or replaces the response by a `busy` error.
pub(super) async fn charge(budget: &ByteBudget, response: Response) -> Response {
    // A stream has no length, and bounds its own memory.
    let Some(length) = response.body().size_hint().exact() else { return response };
    if length <= API_SMALL_ANSWER_BYTES as u64 {
        return response;
    }
    let Some(permit) = budget.try_reserve(usize::try_from(length).unwrap_or(usize::MAX)) else {
        let failure = Failure::new(Kind::Busy, "too many responses are waiting for clients to read them");
        return ApiError::from(failure.hint("try again in a moment")).into_response();
    };
    let (head, body) = response.into_parts();
    match axum::body::to_bytes(body, usize::MAX).await {
        Ok(bytes) => Response::from_parts(head, axum::body::Body::from(with_permit(bytes, permit))),
        Err(error) => {
            let failure =
                Failure::new(Kind::Internal, "cannot buffer the response").because(error.to_string());
            ApiError::from(failure).into_response()
        }
    }
}

/// A complete request body. Its size stays reserved until it is dropped.
#[derive(Default)]
pub(super) struct Body {
    bytes: Vec<u8>,
    _permit: Option<Permit>,
}

impl Deref for Body {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Reads a request body, and reserves each chunk as it arrives.
pub(super) async fn receive(body: axum::body::Body, budget: &ByteBudget) -> Result<Body, Failure> {
    let idle_timeout = Duration::from_millis(API_RECEIVE_MS_MAX);
    let mut body = body.into_data_stream();
    let mut received = Body::default();
    loop {
        let chunk = match timeout(idle_timeout, body.next()).await {
            Ok(None) => return Ok(received),
            Ok(Some(Ok(chunk))) => chunk,
            Ok(Some(Err(error))) => return Err(incomplete_body(error)),
            Err(_) => {
                let message = format!(
                    "the next part of the request's body did not arrive within {} s",
                    idle_timeout.as_secs()
                );
                return Err(Failure::new(Kind::BadRequest, message));
            }
        };

        if received.bytes.len() + chunk.len() > API_BODY_BYTES_MAX {
            let message =
                format!("a request's body has at most {API_BODY_BYTES_MAX} bytes, this one has more");
            return Err(Failure::new(Kind::TooLarge, message).hint("split it into several requests"));
        }
        let Some(permit) = budget.try_reserve(chunk.len()) else {
            let message = format!("{API_REQUESTS_BYTES_MAX} bytes of requests are already in progress");
            return Err(Failure::new(Kind::Busy, message).hint("try again in a moment"));
        };

        match &mut received._permit {
            Some(reserved) => reserved.merge(permit),
            none => *none = Some(permit),
        }
        received.bytes.extend_from_slice(&chunk);
    }
}

pub(super) fn incomplete_body(error: axum::Error) -> Failure {
    Failure::new(Kind::BadRequest, "the request's body is incomplete").because(error.to_string())
}

/// Reads the rest of a refused request's body.
/// Closing the connection while the client sends would hide the reply from it.
pub(super) fn discard(body: BodyDataStream) {
    tokio::spawn(timeout(Duration::from_millis(API_RECEIVE_MS_MAX), body.count()));
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::limits::API_ANSWERS_BYTES_MAX;
    use futures::stream;

    fn body(chunks: usize) -> axum::body::Body {
        let chunk = Bytes::from(vec![b'x'; 1024 * 1024]);
        axum::body::Body::from_stream(stream::iter(vec![Ok::<_, !>(chunk); chunks]))
    }

    #[tokio::test(start_paused = true)]
    async fn request_bodies_share_one_budget_until_they_are_dropped() {
        let budget = ByteBudget::new(API_REQUESTS_BYTES_MAX);
        let mut in_progress = Vec::new();
        for _ in 0..API_REQUESTS_BYTES_MAX / API_BODY_BYTES_MAX {
            in_progress.push(receive(body(8), &budget).await.map_err(|e| e.kind).unwrap());
        }
        let refused = |result: Result<Body, Failure>| result.map(|_| ()).unwrap_err().kind;
        assert_eq!(refused(receive(body(1), &budget).await), Kind::Busy);
        in_progress.pop();
        assert_eq!(refused(receive(body(9), &budget).await), Kind::TooLarge);
        assert_eq!(receive(body(8), &budget).await.map_err(|e| e.kind).unwrap().len(), API_BODY_BYTES_MAX);
        let endless = axum::body::Body::from_stream(stream::pending::<Result<Bytes, !>>());
        let started = tokio::time::Instant::now();
        assert_eq!(refused(receive(endless, &budget).await), Kind::BadRequest);
        assert!(started.elapsed().as_millis() as u64 >= API_RECEIVE_MS_MAX);
    }

    #[test]
    fn the_reserved_bytes_of_a_response_are_released_when_its_last_clone_is_dropped() {
        let budget = ByteBudget::new(API_ANSWERS_BYTES_MAX);
        let all = budget.try_reserve(usize::MAX).expect("the largest answer fits");
        assert!(budget.try_reserve(1).is_none());
        let response = with_permit(Bytes::from_static(b"answer"), all);
        let copy = response.clone();
        drop(response);
        assert!(budget.try_reserve(1).is_none());
        drop(copy);
        assert!(budget.try_reserve(1).is_some());
    }
}
