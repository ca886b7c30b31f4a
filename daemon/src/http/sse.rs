//! Streams changes and events as server-sent events.
//!
//! A frame is produced only when the connection can send it, and clients share the frames that the
//! [bus](crate::events::bus) stores. So a client that stops reading makes the daemon hold only a few frames.

use super::Api;
use super::budget::with_permit;
use super::caller::Caller;
use super::extract::{Daemon, Query};
use super::response::{ApiResult, offload};
use crate::events::bus::encode;
use crate::ops::keys::watch::{IDLE_INTERVAL, WatchLimits, Watcher, WatcherOutput};
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, header};
use axum::response::{IntoResponse, Response};
use chinwag_api::event::{CELL, Level, Position, READY, RESET};
use chinwag_api::{EventsQuery, Ready, Reset, WatchQuery};
use chinwag_base::WallTime;
use futures::{Stream, StreamExt as _, stream};
use std::sync::Arc;
use tokio::time::timeout;

/// An idle stream sends this comment every [`IDLE_INTERVAL`], so that the client can detect a dead daemon.
const KEEP_ALIVE_FRAME: Bytes = Bytes::from_static(b":\n\n");

/// `GET /v1/watch`: the changes to the keys that match a pattern.
pub(super) async fn watch(
    State(api): State<Api>,
    caller: Caller,
    headers: HeaderMap,
    Query(mut query): Query<WatchQuery>,
) -> ApiResult {
    caller.check_pattern(query.pattern.as_deref())?;
    let reads = caller.read_turns();
    let access_ends = caller.clone().access_ends().await?;

    // A reconnecting client sends the last watch position that it has read: in the query, or as a browser in
    // `Last-Event-ID`.
    let header = headers.get("last-event-id").and_then(|id| id.to_str().ok()).filter(|id| !id.is_empty());
    query.position = query.position.or_else(|| header.map(|id| Position(id.to_owned())));
    let budget = api.responses.clone();
    // JSON at most doubles the size, except for control characters.
    let reserve = move |bytes: usize| budget.try_reserve(2 * bytes);
    let limits = WatchLimits {
        first_offset: caller.first_offset(),
        reserve: Arc::new(reserve),
        waiting: api.waiting_watches.clone(),
        reads,
    };
    let watcher = Watcher::open(&api.state, query, Some(limits)).await?;
    // An error ends the stream. The client then reconnects, and gets the error as the reply.
    let frames = stream::unfold((watcher, caller), |(mut watcher, caller)| async {
        let item = watcher.next().await.ok()?;
        caller.check_may_see(watcher.shown_to()).await.ok()?;
        let is_large = matches!(item, WatcherOutput::Cell(_, Some(_)));
        let frame = offload(is_large, || watch_frame(item)).await.ok()?;
        Some((frame, (watcher, caller)))
    });
    Ok(sse_response(frames.take_until(access_ends)))
}

fn watch_frame(item: WatcherOutput) -> Bytes {
    match item {
        WatcherOutput::Ready(ready) => encode(READY, &ready, ready.position.as_ref()).into(),
        WatcherOutput::Change { event, is_resumable: true } => event.into_encoded().frame(),
        WatcherOutput::Change { event, is_resumable: false } => event.into_encoded().frame_without_position(),
        WatcherOutput::Reset(why) => reset_frame(why),
        WatcherOutput::Cell(cell, None) => encode(CELL, &cell, None).into(),
        WatcherOutput::Cell(cell, Some(permit)) => with_permit(encode(CELL, &cell, None).into(), permit),
        WatcherOutput::Idle => KEEP_ALIVE_FRAME,
    }
}

/// `GET /v1/events`: the requested backlog, `ready`, then live events.
pub(super) async fn events(daemon: Daemon, Query(query): Query<EventsQuery>) -> ApiResult {
    let EventsQuery { level, since_unix_ms } = query;
    let (backlog, events) =
        daemon.events().subscribe(level.unwrap_or(Level::Trace), since_unix_ms.map(WallTime::from_unix_ms));
    let ready = encode(READY, &Ready { name: daemon.name().to_string(), position: None }, None);
    let events = stream::unfold(events, |mut events| async {
        let frame = match timeout(IDLE_INTERVAL, events.next()).await {
            Err(_) => KEEP_ALIVE_FRAME,
            Ok(event) => event?.map_or_else(|missed| reset_frame(missed.to_string()), |event| event.frame()),
        };
        Some((frame, events))
    });
    let backlog = stream::iter(backlog).map(|event| event.frame());
    Ok(sse_response(backlog.chain(stream::once(async { ready.into() })).chain(events)))
}

fn sse_response(frames: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    let head = [
        // Without a charset, Python's requests decodes text as Latin-1.
        (header::CONTENT_TYPE, "text/event-stream; charset=utf-8"),
        (header::CACHE_CONTROL, "no-cache"),
        // By default nginx holds a response back until its buffer is full.
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    (head, Body::from_stream(frames.map(Ok::<_, !>))).into_response()
}

fn reset_frame(message: String) -> Bytes {
    encode(RESET, &Reset { message }, None).into()
}
