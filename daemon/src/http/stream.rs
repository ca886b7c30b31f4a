//! Changes and events as they happen: server-sent events.
//!
//! A stream is made frame by frame, when the connection has room for the next one. Changes and events are frames that all
//! clients share ([`crate::events::bus`]). So a client that does not read makes the daemon hold a few frames and no more.

use super::room::held;
use super::{Daemon, Refused, parse_query};
use crate::engine;
use crate::events::bus::{Missed, Subscription, encode};
use crate::ops::read::{parse_pattern, shown};
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, Uri, header};
use axum::response::{IntoResponse, Response};
use chinwag_api::cell::CELLS_PAGE_MAX;
use chinwag_api::event::{CELL, Level, Position, READY, RESET};
use chinwag_api::{Cell, EventsQuery, Pattern, Ready, Reset, WatchQuery};
use chinwag_base::WallTime;
use chinwag_base::limits::{API_SMALL_ANSWER_BYTES, LOOK_VALUES_MAX};
use futures::{Stream, StreamExt as _, stream};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit as Permit;
use tokio::time::{Instant, sleep, timeout_at};

/// A comment this often, so that a client notices a daemon that is gone.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
const COMMENT: Bytes = Bytes::from_static(b":\n\n");
/// How soon a cell is read again for which there was no room.
const AGAIN_AFTER: Duration = Duration::from_millis(100);

pub(super) async fn watch(State(daemon): Daemon, headers: HeaderMap, uri: Uri) -> Result<Response, Refused> {
    let query: WatchQuery = parse_query(&uri)?;
    let pattern = query.pattern.as_deref().map_or_else(|| Ok(Pattern::all()), parse_pattern)?;
    // The last position that a returning client has read. A browser sends it in a header, by itself.
    let header = headers.get("last-event-id").and_then(|id| id.to_str().ok()).filter(|id| !id.is_empty());
    let after = query.after.or_else(|| header.map(|id| Position(id.to_owned())));
    let here = daemon.bus().changes();
    let ready_at = here.offset();
    let (changes, next) = match after.map(|position| daemon.bus().changes_after(&position)).transpose()? {
        None => (here, Next::Changes { ready_at: Some(ready_at) }),
        Some(Ok(earlier)) => (earlier, Next::Changes { ready_at: Some(ready_at) }),
        Some(Err(why)) => (here, Next::Reset(why)),
    };
    let watcher = Watcher { daemon, pattern, changes, next };
    Ok(serve(stream::unfold(watcher, |mut watcher| async { Some((watcher.frame().await?, watcher)) })))
}

pub(super) async fn events(State(daemon): Daemon, uri: Uri) -> Result<Response, Refused> {
    let EventsQuery { level, since_unix_ms } = parse_query(&uri)?;
    let (past, events) =
        daemon.events().read(level.unwrap_or(Level::Trace), since_unix_ms.map(WallTime::from_unix_ms));
    let ready = encode(READY, &Ready { name: daemon.name().to_string(), position: None }, None);
    let events = stream::unfold(events, |mut events| async {
        let frame = match timeout_at(Instant::now() + KEEP_ALIVE, events.next()).await {
            Err(_) => COMMENT,
            Ok(told) => told?.map_or_else(|missed| reset(missed_text(missed)), |told| told.frame()),
        };
        Some((frame, events))
    });
    let past = stream::iter(past).map(|told| told.frame());
    Ok(serve(past.chain(stream::once(async { ready.into() })).chain(events)))
}

fn serve(frames: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    let head = [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-cache")];
    (head, Body::from_stream(frames.map(Ok::<_, Infallible>))).into_response()
}

fn reset(message: String) -> Bytes {
    encode(RESET, &Reset { message }, None).into()
}

fn missed_text(Missed(missed): Missed) -> String {
    format!("this reader is too slow, and {missed} events were left out")
}

/// What one client watches, and how far it is.
struct Watcher {
    daemon: Arc<engine::State>,
    pattern: Pattern,
    changes: Subscription,
    next: Next,
}

/// What comes next in a watch.
enum Next {
    /// Changes; and `ready` before the one at this place.
    Changes { ready_at: Option<u64> },
    /// Changes are lost, for this reason.
    Reset(String),
    /// After a reset the cells, page by page. After each page come the changes up to the place where they were when it was
    /// read, whether they are in the cells or not: a watcher that waited for all pages would miss some of them again. They
    /// have no position, because a watcher can't resume before it has all cells. Then `ready`.
    Cells { read: VecDeque<Bytes>, changes_to: u64, after: Option<String>, is_last: bool },
}

impl Watcher {
    /// The next frame; `None` when the daemon stops or is no longer a member.
    async fn frame(&mut self) -> Option<Bytes> {
        let quiet_until = Instant::now() + KEEP_ALIVE;
        loop {
            match &mut self.next {
                Next::Changes { ready_at: Some(place) } if self.changes.offset() >= *place => {
                    self.next = Next::Changes { ready_at: None };
                    return Some(self.ready());
                }
                Next::Changes { .. } => match timeout_at(quiet_until, self.changes.next()).await {
                    // A former member receives no changes. The client reconnects, and gets the error.
                    Err(_) => return self.daemon.member_engine().await.ok().map(|_| COMMENT),
                    Ok(told) => match told? {
                        Ok(told) if self.pattern.matches(told.subject()) => return Some(told.frame()),
                        Ok(_) => {}
                        Err(missed) => self.next = Next::Reset(missed_text(missed)),
                    },
                },
                Next::Reset(why) => {
                    let frame = reset(std::mem::take(why));
                    self.changes = self.daemon.bus().changes();
                    let changes_to = self.changes.offset();
                    self.next =
                        Next::Cells { read: VecDeque::new(), changes_to, after: None, is_last: false };
                    return Some(frame);
                }
                Next::Cells { read, changes_to, after, is_last } => {
                    if let Some(cell) = read.pop_front() {
                        return Some(cell);
                    }
                    if self.changes.offset() < *changes_to
                        && let Some(told) = self.changes.try_next()
                    {
                        match told {
                            Ok(told) if self.pattern.matches(told.subject()) => {
                                return Some(told.frame_without_position());
                            }
                            Ok(_) => {}
                            Err(missed) => self.next = Next::Reset(missed_text(missed)),
                        }
                        continue;
                    }
                    if *is_last {
                        self.next = Next::Changes { ready_at: Some(self.changes.offset()) };
                        continue;
                    }
                    let after = after.take();
                    let page = self.page(after.clone()).await?;
                    if page.cells.is_empty() && !page.is_last && page.last == after {
                        sleep(AGAIN_AFTER).await;
                    }
                    let frame = |(cell, room): (Cell, Option<Permit>)| {
                        let frame = Bytes::from(encode(CELL, &cell, None));
                        match room {
                            Some(room) => held(frame, room),
                            None => frame,
                        }
                    };
                    let read = page.cells.into_iter().map(frame).collect();
                    let changes_to = self.daemon.bus().changes().offset();
                    self.next = Next::Cells { read, changes_to, after: page.last, is_last: page.is_last };
                }
            }
        }
    }

    fn ready(&self) -> Bytes {
        let position = self.daemon.bus().position(self.changes.offset());
        let ready = Ready { name: self.daemon.name().to_string(), position: Some(position.clone()) };
        encode(READY, &ready, Some(&position)).into()
    }

    /// The cells after a key, as many as one client may make the daemon hold.
    async fn page(&self, after: Option<String>) -> Option<Page> {
        let engine = self.daemon.engine().await.ok()?;
        let (pattern, answers) = (self.pattern.clone(), self.daemon.answers().clone());
        let page = engine.query(move |node, reporter, _| {
            let mut page = Page { cells: Vec::new(), last: after.clone(), is_last: false };
            let (mut bytes, mut values) = (0, 0);
            let replica = node.gossip().replica();
            let keys = replica.keys_after(pattern.prefix(), after.as_deref().unwrap_or(""));
            for (looked_at, key) in keys.enumerate() {
                // Keys that do not match cost little, but something.
                let is_full = page.cells.len() == CELLS_PAGE_MAX as usize || bytes >= API_SMALL_ANSWER_BYTES;
                if is_full || values >= LOOK_VALUES_MAX || looked_at == 16 * CELLS_PAGE_MAX as usize {
                    return page;
                }
                if pattern.matches(key.as_str())
                    && let Some(read) = replica.get(&key)
                {
                    let cell = shown(node, &key, &read, false, reporter);
                    let weight = cell.content.bytes();
                    let mut room = None;
                    if weight > API_SMALL_ANSWER_BYTES {
                        // Encoded it has twice as many bytes at most, unless it is made of control characters.
                        room = answers.take(2 * weight);
                        if room.is_none() {
                            return page;
                        }
                    }
                    bytes += key.as_str().len() + weight;
                    values += read.values();
                    page.cells.push((cell, room));
                }
                page.last = Some(key.to_string());
            }
            page.is_last = true;
            page
        });
        page.await.ok()
    }
}

/// Some cells, with the room that large ones take.
struct Page {
    cells: Vec<(Cell, Option<Permit>)>,
    /// The last key that was looked at.
    last: Option<String>,
    is_last: bool,
}
