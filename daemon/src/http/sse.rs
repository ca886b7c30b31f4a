//! Streams changes and events as server-sent events.
//!
//! A frame is produced only when the connection can send it, and all clients share the frames of the
//! [bus](crate::events::bus). So a client that stops reading makes the daemon hold only a few frames.

use super::Api;
use super::budget::with_permit;
use super::extract::{Daemon, Query};
use super::response::ApiResult;
use crate::events::bus::{Missed, Subscription, encode};
use crate::ops::key::parse_pattern;
use crate::ops::read::{self, to_cell};
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use chinwag_api::cell::CELLS_PAGE_MAX;
use chinwag_api::event::{CELL, Level, Position, READY, RESET};
use chinwag_api::{Cell, EventsQuery, Pattern, Ready, Reset, WatchQuery};
use chinwag_base::WallTime;
use chinwag_base::limits::{API_SMALL_ANSWER_BYTES, QUERY_STEP_VALUES_MAX};
use futures::{Stream, StreamExt as _, stream};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit as Permit;
use tokio::time::{Instant, sleep, timeout_at};

/// An idle stream sends a comment at this interval, so that the client can detect a dead daemon.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEP_ALIVE_FRAME: Bytes = Bytes::from_static(b":\n\n");
/// Delay before a cell that exceeded the response budget is read again.
const BUDGET_RETRY_DELAY: Duration = Duration::from_millis(100);

/// `GET /v1/watch`: the changes to the keys that match a pattern.
pub(super) async fn watch(
    State(api): State<Api>,
    headers: HeaderMap,
    Query(query): Query<WatchQuery>,
) -> ApiResult {
    let pattern = parse_pattern(query.pattern.as_deref())?;
    // A reconnecting client sends the last watch position that it has read: in the query, or as a browser in `Last-Event-ID`.
    let header = headers.get("last-event-id").and_then(|id| id.to_str().ok()).filter(|id| !id.is_empty());
    let after = query.after.or_else(|| header.map(|id| Position(id.to_owned())));
    let live = read::changes(&api.state).await?;
    let ready_at = live.offset();
    let (changes, phase) = match after.map(|position| api.state.bus().changes_after(&position)).transpose()? {
        None => (live, Phase::Changes { ready_at: Some(ready_at) }),
        Some(Ok(resumed)) => (resumed, Phase::Changes { ready_at: Some(ready_at) }),
        Some(Err(why)) => (live, Phase::Reset(why)),
    };
    let watcher = Watcher { api, pattern, changes, phase };
    Ok(sse_response(stream::unfold(watcher, |mut watcher| async { Some((watcher.frame().await?, watcher)) })))
}

/// `GET /v1/events`: the requested backlog, `ready`, then live events.
pub(super) async fn events(daemon: Daemon, Query(query): Query<EventsQuery>) -> ApiResult {
    let EventsQuery { level, since_unix_ms } = query;
    let (backlog, events) =
        daemon.events().subscribe(level.unwrap_or(Level::Trace), since_unix_ms.map(WallTime::from_unix_ms));
    let ready = encode(READY, &Ready { name: daemon.name().to_string(), position: None }, None);
    let events = stream::unfold(events, |mut events| async {
        let frame = match timeout_at(Instant::now() + KEEP_ALIVE_INTERVAL, events.next()).await {
            Err(_) => KEEP_ALIVE_FRAME,
            Ok(event) => event?.map_or_else(|missed| reset_frame(missed_text(missed)), |event| event.frame()),
        };
        Some((frame, events))
    });
    let backlog = stream::iter(backlog).map(|event| event.frame());
    Ok(sse_response(backlog.chain(stream::once(async { ready.into() })).chain(events)))
}

fn sse_response(frames: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    let head = [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-cache")];
    (head, Body::from_stream(frames.map(Ok::<_, Infallible>))).into_response()
}

fn reset_frame(message: String) -> Bytes {
    encode(RESET, &Reset { message }, None).into()
}

fn missed_text(Missed(missed): Missed) -> String {
    format!("this client reads too slowly, and has missed {missed} events")
}

/// The state of one client's watch.
struct Watcher {
    api: Api,
    pattern: Pattern,
    changes: Subscription,
    phase: Phase,
}

enum Phase {
    /// Sends changes, and `ready` before the change at the offset `ready_at`.
    Changes { ready_at: Option<u64> },
    /// Sends `reset` with this reason, because the client has missed changes.
    Reset(String),
    /// Sends all cells after a reset, page by page. Each page is followed by the changes up to the offset `changes_to` at which
    /// the page was read; deferring them until the last page would make the watcher fall behind again. These changes have no
    /// position, because a client can't resume before it has all cells.
    Cells { frames: VecDeque<Bytes>, changes_to: u64, after: Option<String>, is_last: bool },
}

impl Watcher {
    /// The next server-sent event; `None` when the daemon stops or is no longer a member.
    async fn frame(&mut self) -> Option<Bytes> {
        let keep_alive_at = Instant::now() + KEEP_ALIVE_INTERVAL;
        loop {
            match &mut self.phase {
                Phase::Changes { ready_at: Some(offset) } if self.changes.offset() >= *offset => {
                    self.phase = Phase::Changes { ready_at: None };
                    return Some(self.ready_frame());
                }
                Phase::Changes { .. } => match timeout_at(keep_alive_at, self.changes.next()).await {
                    // End the stream if this node is no longer a member. The client then reconnects, and gets
                    // the `not_member` error.
                    Err(_) => return self.api.state.member_engine().await.ok().map(|_| KEEP_ALIVE_FRAME),
                    Ok(event) => match event? {
                        Ok(event) if self.pattern.matches(event.subject()) => return Some(event.frame()),
                        Ok(_) => {}
                        Err(missed) => self.phase = Phase::Reset(missed_text(missed)),
                    },
                },
                Phase::Reset(why) => {
                    let frame = reset_frame(std::mem::take(why));
                    self.changes = self.api.state.bus().changes();
                    let changes_to = self.changes.offset();
                    self.phase =
                        Phase::Cells { frames: VecDeque::new(), changes_to, after: None, is_last: false };
                    return Some(frame);
                }
                Phase::Cells { frames, changes_to, after, is_last } => {
                    if let Some(cell) = frames.pop_front() {
                        return Some(cell);
                    }
                    if self.changes.offset() < *changes_to
                        && let Some(event) = self.changes.try_next()
                    {
                        match event {
                            Ok(event) if self.pattern.matches(event.subject()) => {
                                return Some(event.frame_without_position());
                            }
                            Ok(_) => {}
                            Err(missed) => self.phase = Phase::Reset(missed_text(missed)),
                        }
                        continue;
                    }
                    if *is_last {
                        self.phase = Phase::Changes { ready_at: Some(self.changes.offset()) };
                        continue;
                    }
                    let after = after.take();
                    let page = self.page(after.clone()).await?;
                    if page.cells.is_empty() && !page.is_last && page.last == after {
                        sleep(BUDGET_RETRY_DELAY).await;
                    }
                    let frame = |(cell, permit): (Cell, Option<Permit>)| {
                        let frame = Bytes::from(encode(CELL, &cell, None));
                        match permit {
                            Some(permit) => with_permit(frame, permit),
                            None => frame,
                        }
                    };
                    let frames = page.cells.into_iter().map(frame).collect();
                    let changes_to = self.api.state.bus().changes().offset();
                    self.phase = Phase::Cells { frames, changes_to, after: page.last, is_last: page.is_last };
                }
            }
        }
    }

    fn ready_frame(&self) -> Bytes {
        let position = self.api.state.bus().position(self.changes.offset());
        let ready = Ready { name: self.api.state.name().to_string(), position: Some(position.clone()) };
        encode(READY, &ready, Some(&position)).into()
    }

    /// Reads the next cells after the key `after`, up to the memory limit of one client.
    async fn page(&self, after: Option<String>) -> Option<Page> {
        let engine = self.api.state.engine().await.ok()?;
        let (pattern, budget) = (self.pattern.clone(), self.api.responses.clone());
        let page = engine.query(move |node, reporter, _| {
            let mut page = Page { cells: Vec::new(), last: after.clone(), is_last: false };
            let (mut bytes, mut values) = (0, 0);
            let replica = node.gossip().replica();
            let keys = replica.keys_after(pattern.prefix(), after.as_deref().unwrap_or(""));
            for (scanned, key) in keys.enumerate() {
                // Keys that don't match cost time too, so the scan has its own limit.
                let is_full = page.cells.len() == CELLS_PAGE_MAX as usize || bytes >= API_SMALL_ANSWER_BYTES;
                if is_full || values >= QUERY_STEP_VALUES_MAX || scanned == 16 * CELLS_PAGE_MAX as usize {
                    return page;
                }
                if pattern.matches(key.as_str())
                    && let Some(read) = replica.get(&key)
                {
                    let cell = to_cell(node, reporter, &key, &read, false);
                    let cell_bytes = cell.content.bytes();
                    let mut permit = None;
                    if cell_bytes > API_SMALL_ANSWER_BYTES {
                        // JSON at most doubles the size, except for control characters.
                        permit = budget.try_reserve(2 * cell_bytes);
                        if permit.is_none() {
                            return page;
                        }
                    }
                    bytes += key.as_str().len() + cell_bytes;
                    values += read.values();
                    page.cells.push((cell, permit));
                }
                page.last = Some(key.to_string());
            }
            page.is_last = true;
            page
        });
        page.await.ok()
    }
}

/// A page of cells. Each large cell has a reservation in the response budget.
struct Page {
    cells: Vec<(Cell, Option<Permit>)>,
    /// The last key that was scanned.
    last: Option<String>,
    is_last: bool,
}
