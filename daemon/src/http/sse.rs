//! Streams changes and events as server-sent events.
//!
//! A frame is produced only when the connection can send it, and clients share the frames that the
//! [bus](crate::events::bus) stores. So a client that stops reading makes the daemon hold only its connection's
//! buffer.

use super::Api;
use super::budget::with_permit;
use super::caller::Caller;
use super::extract::{Daemon, Query};
use super::response::{ApiResult, offload};
use crate::engine::Slots;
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
use std::iter::once;
use std::sync::Arc;
use tokio::task::yield_now;
use tokio::time::timeout;

/// An idle stream sends this comment every [`IDLE_INTERVAL`], so that the client can detect a dead daemon.
const KEEP_ALIVE_FRAME: Bytes = Bytes::from_static(b":\n\n");

/// Frames that are ready together are joined until they have this size.
const CHUNK_BYTES: usize = 32 * 1024;
/// The watches that send such a chunk before the runtime serves its other sockets: about a millisecond.
pub(super) const SENDING_WATCHES_MAX: usize = 8;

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
    let turns = api.sending_watches.clone();
    let chunks = stream::unfold((watcher, caller, turns), |(mut watcher, caller, turns)| async {
        let item = watcher.next().await.ok()?;
        let is_large = matches!(item, WatcherOutput::Cell(_, Some(_)));
        let first = offload(is_large, || watch_frame(item)).await.ok()?;
        let chunks = join_frames(first, watcher.at_hand().map(watch_frame), &turns).await;
        caller.check_may_see(watcher.shown_to()).await.ok()?;
        Some((stream::iter(chunks), (watcher, caller, turns)))
    });
    Ok(sse_response(chunks.flatten().take_until(access_ends)))
}

/// A batch gives each of hundreds of watches a thousand frames at once. Joined frames cost the daemon and the
/// client far less than a chunk for each, and the watches take turns, so that other requests don't wait for all.
///
/// `further` is no stream, because a watch that has sent a chunk may not be polled again for minutes. A frame
/// that it had begun would keep its slots for so long.
async fn join_frames(
    first: Bytes,
    mut further: impl Iterator<Item = Bytes>,
    turns: &Slots<SENDING_WATCHES_MAX>,
) -> Vec<Bytes> {
    let is_small = |frame: &Bytes| frame.len() < CHUNK_BYTES;
    let Some(second) = is_small(&first).then(|| further.next()).flatten() else { return vec![first] };

    let _turn = turns.take().await;
    yield_now().await;
    let mut chunk = first.to_vec();
    for frame in once(second).chain(further) {
        if !is_small(&frame) {
            return vec![chunk.into(), frame];
        }
        chunk.extend_from_slice(&frame);
        if chunk.len() >= CHUNK_BYTES {
            break;
        }
    }
    vec![chunk.into()]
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

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::poll_immediate;
    use std::sync::atomic::{AtomicUsize, Ordering};

    fn frames(lengths: &[usize]) -> Vec<Bytes> {
        lengths.iter().zip(0..=u8::MAX).map(|(len, byte)| Bytes::from(vec![byte; *len])).collect()
    }

    fn join_all(frames: Vec<Bytes>, turns: Slots<SENDING_WATCHES_MAX>) -> impl Stream<Item = Bytes> {
        let chunks = stream::unfold((frames.into_iter(), turns), |(mut frames, turns)| async {
            let chunks = join_frames(frames.next()?, &mut frames, &turns).await;
            Some((stream::iter(chunks), (frames, turns)))
        });
        chunks.flatten()
    }

    #[tokio::test]
    async fn ready_frames_are_joined_in_order_and_a_large_one_is_not_copied() {
        let half = CHUNK_BYTES / 2;
        let frames = frames(&[10, 20, CHUNK_BYTES, half, half, 30, 40]);
        let chunks: Vec<Bytes> = join_all(frames.clone(), Slots::default()).collect().await;
        assert_eq!(Vec::from_iter(chunks.iter().map(Bytes::len)), [30, CHUNK_BYTES, CHUNK_BYTES, 70]);
        assert_eq!(chunks.concat(), frames.concat());
        assert_eq!(chunks[1].as_ptr(), frames[2].as_ptr());
    }

    #[tokio::test]
    async fn a_single_frame_waits_for_no_turn() {
        let turns = Slots::<SENDING_WATCHES_MAX>::default();
        let _all_taken = Vec::from_iter(std::iter::from_fn(|| turns.try_take()));
        let chunks = join_all(frames(&[10]), turns.clone()).collect();
        assert_eq!(poll_immediate(chunks).await, Some(frames(&[10])));
    }

    #[tokio::test]
    async fn other_tasks_run_after_each_few_chunks_of_many_watches() {
        let turns = Slots::default();
        let sent = Arc::new(AtomicUsize::new(0));
        for _ in 0..300 {
            let chunks = join_all(frames(&[CHUNK_BYTES / 2; 8]), turns.clone());
            let sent = sent.clone();
            tokio::spawn(chunks.map(move |_| sent.fetch_add(1, Ordering::Relaxed)).count());
        }
        let other = async move {
            let mut seen = 0;
            let mut most_at_once = 0;
            while seen < 300 * 4 {
                yield_now().await;
                let before = std::mem::replace(&mut seen, sent.load(Ordering::Relaxed));
                most_at_once = most_at_once.max(seen - before);
            }
            most_at_once
        };
        let most_at_once = tokio::spawn(other).await.unwrap();
        assert!(most_at_once <= 2 * SENDING_WATCHES_MAX, "{most_at_once}");
    }
}
