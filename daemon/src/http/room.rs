//! The bytes that clients make the daemon hold: bodies that they send, and answers that they do not read.
//!
//! Each kind has one bound for all clients together. What does not fit is refused with `busy` instead of waiting, because
//! clients that wait hold what they have already.

use super::Refused;
use crate::engine::State;
use axum::body::{Body, Bytes, HttpBody as _};
use axum::extract::{FromRequest, Request};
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

/// Room for bytes of one kind. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Room {
    free: Arc<Semaphore>,
    bytes_max: usize,
}

impl Room {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Room { free: Arc::new(Semaphore::new(bytes_max)), bytes_max }
    }

    /// Takes room for so many bytes until the permit is dropped; `None` if it is not there. More than there is in all counts
    /// as all of it.
    pub(super) fn take(&self, bytes: usize) -> Option<Permit> {
        let bytes = u32::try_from(bytes.min(self.bytes_max)).ok()?;
        self.free.clone().try_acquire_many_owned(bytes).ok()
    }
}

/// Bytes that take room until the last copy is dropped, which for an answer is when the client has read it.
struct Held {
    bytes: Bytes,
    _room: Permit,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The same bytes, which give their room back when they are dropped.
pub(super) fn held(bytes: Bytes, room: Permit) -> Bytes {
    Bytes::from_owner(Held { bytes, _room: room })
}

/// Takes room for each answer that is not small.
pub(super) async fn charge(answers: &Room, response: Response) -> Response {
    // A stream has no length, and brings its own bounds.
    let Some(length) = response.body().size_hint().exact() else { return response };
    if length <= API_SMALL_ANSWER_BYTES as u64 {
        return response;
    }
    let Some(room) = answers.take(usize::try_from(length).unwrap_or(usize::MAX)) else {
        let failure = Failure::new(Kind::Busy, "too many answers wait for clients that do not read them");
        return Refused::from(failure.hint("try again in a moment")).into_response();
    };
    let (head, body) = response.into_parts();
    match axum::body::to_bytes(body, usize::MAX).await {
        Ok(bytes) => Response::from_parts(head, Body::from(held(bytes, room))),
        Err(error) => {
            let failure = Failure::new(Kind::Internal, "the answer has no end").because(error.to_string());
            Refused::from(failure).into_response()
        }
    }
}

/// A request's body, whole. It takes room for as long as the request is worked on.
#[derive(Default)]
pub(crate) struct Text {
    bytes: Vec<u8>,
    _room: Option<Permit>,
}

impl Deref for Text {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

impl FromRequest<Arc<State>> for Text {
    type Rejection = Refused;

    async fn from_request(request: Request, daemon: &Arc<State>) -> Result<Self, Refused> {
        Ok(receive(request.into_body(), daemon.requests()).await?)
    }
}

async fn receive(body: Body, room: &Room) -> Result<Text, Failure> {
    let within = Duration::from_millis(API_RECEIVE_MS_MAX);
    let (mut body, mut received) = (body.into_data_stream(), Text::default());
    loop {
        let part = match timeout(within, body.next()).await {
            Ok(None) => return Ok(received),
            Ok(Some(Ok(part))) => part,
            Ok(Some(Err(error))) => {
                return Err(
                    Failure::new(Kind::BadRequest, "the request's body broke off").because(error.to_string())
                );
            }
            Err(_) => {
                let message =
                    format!("the next part of the request's body did not come within {} s", within.as_secs());
                return Err(Failure::new(Kind::BadRequest, message));
            }
        };
        if received.bytes.len() + part.len() > API_BODY_BYTES_MAX {
            let message =
                format!("a request's body has at most {API_BODY_BYTES_MAX} bytes, this one has more");
            return Err(Failure::new(Kind::TooLarge, message).hint("several requests with less in each"));
        }
        let Some(more) = room.take(part.len()) else {
            let message = format!("{API_REQUESTS_BYTES_MAX} bytes of requests are being worked on already");
            return Err(Failure::new(Kind::Busy, message).hint("try again in a moment"));
        };
        match &mut received._room {
            Some(room) => room.merge(more),
            none => *none = Some(more),
        }
        received.bytes.extend_from_slice(&part);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::limits::API_ANSWERS_BYTES_MAX;
    use futures::stream;
    use std::convert::Infallible;

    fn body(parts: usize) -> Body {
        let part = Bytes::from(vec![b'x'; 1024 * 1024]);
        Body::from_stream(stream::iter(vec![Ok::<_, Infallible>(part); parts]))
    }

    /// Clients that send the beginning of a large body and then nothing share one bound.
    #[tokio::test(start_paused = true)]
    async fn bodies_take_room_as_they_come_until_the_request_is_done() {
        let room = Room::new(API_REQUESTS_BYTES_MAX);
        let mut working = Vec::new();
        for _ in 0..API_REQUESTS_BYTES_MAX / API_BODY_BYTES_MAX {
            working.push(receive(body(8), &room).await.map_err(|e| e.kind).unwrap());
        }
        let refused = |result: Result<Text, Failure>| result.map(|_| ()).unwrap_err().kind;
        assert_eq!(refused(receive(body(1), &room).await), Kind::Busy);
        working.pop();
        assert_eq!(refused(receive(body(9), &room).await), Kind::TooLarge);
        assert_eq!(receive(body(8), &room).await.map_err(|e| e.kind).unwrap().len(), API_BODY_BYTES_MAX);
        let endless = Body::from_stream(stream::pending::<Result<Bytes, Infallible>>());
        let begun = tokio::time::Instant::now();
        assert_eq!(refused(receive(endless, &room).await), Kind::BadRequest);
        assert!(begun.elapsed().as_millis() as u64 >= API_RECEIVE_MS_MAX);
    }

    #[test]
    fn an_answer_gives_its_room_back_when_it_has_been_read() {
        let room = Room::new(API_ANSWERS_BYTES_MAX);
        let all = room.take(usize::MAX).expect("the largest answer fits");
        assert!(room.take(1).is_none());
        let answer = held(Bytes::from_static(b"answer"), all);
        let copy = answer.clone();
        drop(answer);
        assert!(room.take(1).is_none());
        drop(copy);
        assert!(room.take(1).is_some());
    }
}
