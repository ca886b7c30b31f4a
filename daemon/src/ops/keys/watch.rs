//! Watches keys: their changes, preceded by their current values on request or after missed changes.
//!
//! The subscription to changes starts before the first value is read, so no change falls between the two. A
//! change may repeat what a value already shows. That is harmless, because a change carries its result and
//! not only a difference.

use super::key::{is_listed, parse_pattern};
use super::read::to_cell;
use super::reader::{self, Scope};
use crate::engine::{Slots, State, stopping};
use crate::events::bus::{BufferedEvent, MEMBERSHIP_ENDED, Missed, Subscription};
use crate::roster::Names;
use chinwag_api::{Cell, Failure, Kind, Pattern, Ready, WatchQuery};
use chinwag_base::limits::{API_SMALL_ANSWER_BYTES, HTTP_READS_MAX, QUERY_STEP_VALUES_MAX};
use chinwag_crdt::Replica;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit as Permit;
use tokio::time::{Instant, sleep, timeout_at};

/// The interval at which a watch without changes checks that this node is still a member, and returns
/// [`WatcherOutput::Idle`].
pub(crate) const IDLE_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which a watch that lacks the memory for a cell tries to reserve it.
const RESERVE_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The interval at which a watch looks for the keys of an overlay that this daemon has yet to create or join.
const OVERLAY_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The current values that a watch holds at a time.
const PAGE_CELLS_MAX: usize = 256;

/// Reserves memory for a large cell of this many bytes; `None` if too much is reserved already.
pub(crate) type Reserve = Arc<dyn Fn(usize) -> Option<Permit> + Send + Sync>;

/// The bounds of a watch over HTTP. The watches of one server share the memory and the slots.
pub(crate) struct WatchLimits {
    /// The offset of the first change that the client may see. Earlier ones may have values that were deleted
    /// before its token existed.
    pub(crate) first_offset: u64,
    pub(crate) reserve: Reserve,
    /// Held while a watch waits for memory, so that only one of them polls.
    pub(crate) waiting: Slots<1>,
    /// One is held while the driver reads a page, so that other requests wait behind only a few pages.
    pub(crate) reads: Option<Slots<HTTP_READS_MAX>>,
}

impl WatchLimits {
    /// Waits until `bytes` are reserved. It polls, because a waiter of the budget's semaphore would collect
    /// all free bytes, and smaller answers would then fail with `busy`.
    async fn wait_for_memory(&self, bytes: usize) -> Permit {
        let _first = self.waiting.take().await;
        loop {
            if let Some(permit) = (self.reserve)(bytes) {
                return permit;
            }
            sleep(RESERVE_RETRY_DELAY).await;
        }
    }
}

pub(crate) enum WatcherOutput {
    /// All earlier changes or current values were returned.
    Ready(Ready),
    /// A client can't resume at a change that comes between the current values,
    /// because it lacks the remaining ones.
    Change { event: BufferedEvent, is_resumable: bool },
    /// The client has missed changes, for this reason. The current values follow.
    Reset(String),
    /// The current value of a key, with its reservation if it is large.
    Cell(Cell, Option<Permit>),
    /// No matching key has changed for [`IDLE_INTERVAL`].
    Idle,
}

/// The state of one client's watch.
pub(crate) struct Watcher {
    /// Weak, so that a forgotten watch doesn't keep a dropped daemon running.
    state: Weak<State>,
    pattern: Pattern,
    limits: Option<WatchLimits>,
    changes: Subscription,
    phase: Phase,
    idle_at: Instant,
}

enum Phase {
    /// Waits until the daemon has an overlay and its keys, because the client would take no cells for no
    /// keys. `Reset` follows if there is a reason for it, and else `Cells`.
    NoOverlay { reset: Option<String> },
    /// Returns changes, and `Ready` before the change at the offset `ready_at`.
    Changes { ready_at: Option<u64> },
    /// Returns `Reset` with this reason.
    Reset(String),
    /// Returns all cells, page by page. Each page is followed by the changes up to the offset `changes_to` at
    /// which the page was read; deferring them until the last page would make the watcher fall behind.
    Cells { page: ScannedCells, changes_to: u64 },
}

#[derive(Default)]
struct ScannedCells {
    cells: VecDeque<(Cell, Option<Permit>)>,
    /// The last key that was scanned.
    cursor: Option<String>,
    is_last: bool,
    /// The size of the next cell, if the page has ended because no memory could be reserved for it.
    lacking_bytes: Option<usize>,
}

impl Watcher {
    /// Subscribes to the changes that `query` selects.
    /// Without `limits`, the memory of large cells is not limited.
    pub(crate) async fn open(
        state: &Arc<State>,
        query: WatchQuery,
        limits: Option<WatchLimits>,
    ) -> Result<Self, Failure> {
        state.member_engine().await?;
        let pattern = parse_pattern(query.pattern.as_deref())?;

        let live = state.bus().changes();
        let now = live.offset();
        let first_offset = limits.as_ref().map_or(0, |limits| limits.first_offset);
        let (changes, mut phase) =
            match query.position.map(|at| state.bus().changes_after(&at)).transpose()? {
                None if query.current => {
                    (live, Phase::Cells { page: ScannedCells::default(), changes_to: now })
                }
                None => (live, Phase::Changes { ready_at: Some(now) }),
                Some(Ok(resumed)) if resumed.offset() < first_offset => {
                    (live, Phase::Reset("the position is from before the first use of this token".into()))
                }
                Some(Ok(resumed)) => (resumed, Phase::Changes { ready_at: Some(now) }),
                Some(Err(why)) => (live, Phase::Reset(why)),
            };

        // Changes are true on an incomplete member too, but current values may be missing.
        if !matches!(phase, Phase::Changes { .. }) {
            match check_cells(state, pattern.clone()).await {
                Err(failure) if failure.kind == Kind::NoOverlay => {
                    let reset = if let Phase::Reset(why) = phase { Some(why) } else { None };
                    phase = Phase::NoOverlay { reset };
                }
                checked => checked?,
            }
        }

        let idle_at = Instant::now() + IDLE_INTERVAL;
        Ok(Watcher { state: Arc::downgrade(state), pattern, limits, changes, phase, idle_at })
    }

    /// Waits for the next item. Cancel safe.
    ///
    /// # Errors
    /// `leaving` if the daemon has stopped, `not_member` if this node is no longer a member.
    pub(crate) async fn next(&mut self) -> Result<WatcherOutput, Failure> {
        loop {
            // A batch gives each of hundreds of watchers a thousand changes at once, and they share the thread.
            tokio::task::coop::consume_budget().await;
            if let Some(item) = self.step().await? {
                self.idle_at = Instant::now() + IDLE_INTERVAL;
                return Ok(item);
            }
        }
    }

    /// The items that follow without any waiting, except for large cells.
    pub(crate) fn at_hand(&mut self) -> impl Iterator<Item = WatcherOutput> {
        let step = move || match &mut self.phase {
            Phase::Changes { ready_at } if ready_at.is_none_or(|offset| self.changes.offset() < offset) => {
                let next = self.changes.try_next_buffered()?;
                Some(self.on_change(next, true))
            }
            Phase::Cells { page, .. } => {
                let (cell, _) = page.cells.pop_front_if(|(_, permit)| permit.is_none())?;
                Some(Some(WatcherOutput::Cell(cell, None)))
            }
            _ => None,
        };
        // Changes that don't match cost time too.
        std::iter::from_fn(step).take(PAGE_CELLS_MAX).flatten()
    }

    /// The items that were returned so far show nothing of the changes from this offset on.
    pub(crate) fn shown_to(&self) -> u64 {
        match self.phase {
            Phase::Cells { changes_to, .. } => changes_to.max(self.changes.offset()),
            _ => self.changes.offset(),
        }
    }

    /// Handles one change, cell or page. Returns `None` if that yields no item.
    async fn step(&mut self) -> Result<Option<WatcherOutput>, Failure> {
        let (next, is_resumable) = match &mut self.phase {
            Phase::NoOverlay { reset } => {
                let reset = reset.clone();
                return self.wait_for_overlay(reset).await;
            }
            Phase::Changes { ready_at: Some(offset) } if self.changes.offset() >= *offset => {
                let state = self.state()?;
                self.phase = Phase::Changes { ready_at: None };
                let position = Some(state.bus().position(self.changes.offset()));
                return Ok(Some(WatcherOutput::Ready(Ready { name: state.name().to_string(), position })));
            }
            Phase::Changes { .. } => match timeout_at(self.idle_at, self.changes.next_buffered()).await {
                Ok(next) => (next.ok_or_else(stopping)?, true),
                Err(_) => {
                    self.state()?.member_engine().await?;
                    return Ok(Some(WatcherOutput::Idle));
                }
            },
            Phase::Reset(why) => {
                let why = std::mem::take(why);
                self.changes = self.state()?.bus().changes();
                self.phase =
                    Phase::Cells { page: ScannedCells::default(), changes_to: self.changes.offset() };
                return Ok(Some(WatcherOutput::Reset(why)));
            }
            Phase::Cells { page, changes_to } => {
                if let Some((cell, permit)) = page.cells.pop_front() {
                    return Ok(Some(WatcherOutput::Cell(cell, permit)));
                }
                if self.changes.offset() < *changes_to
                    && let Some(next) = self.changes.try_next_buffered()
                {
                    (next, false)
                } else {
                    self.phase = if page.is_last {
                        Phase::Changes { ready_at: Some(self.changes.offset()) }
                    } else {
                        let cursor = page.cursor.clone();
                        let lacking_bytes = page.lacking_bytes;
                        self.read_page(cursor, lacking_bytes).await?
                    };
                    return Ok(None);
                }
            }
        };

        Ok(self.on_change(next, is_resumable))
    }

    fn on_change(
        &mut self,
        next: Result<BufferedEvent, Missed>,
        is_resumable: bool,
    ) -> Option<WatcherOutput> {
        match next {
            Ok(event) => is_listed(&self.pattern, event.subject())
                .then_some(WatcherOutput::Change { event, is_resumable }),
            Err(missed) if self.changes.was_discarded(missed) => {
                self.phase = Phase::NoOverlay { reset: Some(MEMBERSHIP_ENDED.into()) };
                None
            }
            Err(missed) => {
                self.phase = Phase::Reset(missed.to_string());
                None
            }
        }
    }

    /// One step of [`Phase::NoOverlay`].
    async fn wait_for_overlay(&mut self, reset: Option<String>) -> Result<Option<WatcherOutput>, Failure> {
        sleep(OVERLAY_POLL_INTERVAL).await;
        let state = self.state()?;
        match check_cells(&state, self.pattern.clone()).await {
            Ok(()) => {}
            // `init` and `join` replace the engine, which fails a query to the old one with `leaving`. A new
            // member is then inconclusive until its keys have arrived.
            Err(failure) if matches!(failure.kind, Kind::NoOverlay | Kind::Leaving | Kind::Inconclusive) => {
                // This fails if the whole daemon is stopping.
                state.engine().await?;
                return Ok((Instant::now() >= self.idle_at).then_some(WatcherOutput::Idle));
            }
            Err(failure) => return Err(failure),
        }

        // The cells include the changes up to now.
        self.changes = state.bus().changes();
        self.phase = match reset {
            Some(why) => Phase::Reset(why),
            None => Phase::Cells { page: ScannedCells::default(), changes_to: self.changes.offset() },
        };
        Ok(None)
    }

    fn state(&self) -> Result<Arc<State>, Failure> {
        self.state.upgrade().ok_or_else(stopping)
    }

    /// Reads the next cells after the key `cursor`, up to the memory limit of one client.
    async fn read_page(
        &self,
        cursor: Option<String>,
        lacking_bytes: Option<usize>,
    ) -> Result<Phase, Failure> {
        let mut reserved = None;
        let mut turn = None;
        if let Some(limits) = &self.limits {
            // The driver builds a cell to learn its size, so it must not try again before the cell fits.
            if let Some(bytes) = lacking_bytes {
                reserved = Some(limits.wait_for_memory(bytes).await);
            }
            if let Some(reads) = &limits.reads {
                turn = Some(reads.take().await);
            }
        }

        let state = self.state()?;
        let engine = state.engine().await?;
        let pattern = self.pattern.clone();
        let reserve = self.limits.as_ref().map(|limits| limits.reserve.clone());
        let page = engine.query(move |node, names, _| {
            // The query keeps the turn, because it still runs if its client has disconnected.
            let _turn = turn;
            let replica = reader::read(node, names, Scope::Keys(&pattern))?;
            Ok::<_, Failure>(scan_page(replica, names, &pattern, cursor, reserve.as_ref(), reserved))
        });
        let page = page.await??;
        Ok(Phase::Cells { page, changes_to: state.bus().change_count() })
    }
}

/// Checks that this daemon can answer a read of the keys that match `pattern`.
async fn check_cells(state: &State, pattern: Pattern) -> Result<(), Failure> {
    let engine = state.read_engine().await?;
    engine.query(move |node, names, _| reader::read(node, names, Scope::Keys(&pattern)).map(drop)).await?
}

/// Collects the matching cells behind the key `after`, until the page is full or a reservation fails.
/// `reserved` keeps the memory for the first large cell free.
fn scan_page(
    replica: &Replica,
    names: &Names,
    pattern: &Pattern,
    after: Option<String>,
    reserve: Option<&Reserve>,
    mut reserved: Option<Permit>,
) -> ScannedCells {
    let mut page = ScannedCells { cursor: after.clone(), ..ScannedCells::default() };
    let mut bytes = 0;
    let mut values = 0;

    let keys = replica.keys_after(pattern.prefix(), after.as_deref().unwrap_or(""));
    for (scanned, key) in keys.enumerate() {
        // Keys that don't match cost time too, so the scan has its own limit.
        let is_full = page.cells.len() == PAGE_CELLS_MAX || bytes >= API_SMALL_ANSWER_BYTES;
        if is_full || values >= QUERY_STEP_VALUES_MAX || scanned == 16 * PAGE_CELLS_MAX {
            return page;
        }

        values += replica.skipped_values(&key);
        if is_listed(pattern, key.as_str())
            && let Some(read) = replica.get(&key)
        {
            let cell = to_cell(replica, names, &key, &read, false);
            let cell_bytes = cell.content.bytes();
            let mut permit = None;
            if let Some(reserve) = reserve.filter(|_| cell_bytes > API_SMALL_ANSWER_BYTES) {
                // The cell's size may have changed since that reservation, so a new one replaces it.
                drop(reserved.take());
                permit = reserve(cell_bytes);
                if permit.is_none() {
                    page.lacking_bytes = Some(cell_bytes);
                    return page;
                }
            }
            bytes += key.as_str().len() + cell_bytes;
            values += read.values();
            page.cells.push_back((cell, permit));
        }
        page.cursor = Some(key.to_string());
    }

    page.is_last = true;
    page
}
