//! Lists keys page by page, so that all pages show one moment.
//!
//! A page takes one or more steps, between which the driver serves other requests. If the first step doesn't
//! reach the last key, it opens a [view](chinwag_crdt::view), and the cursor of the next page names that view.
//!
//! A client that sets a limit often wants one page only, and its view would keep old values for nothing. So
//! that view ends with the page, and the cursor is a plain key. The list of conflicts has no view.

use super::key::is_listed;
use super::reader::{self, Scope};
use crate::engine::Engine;
use crate::roster::Names;
use chinwag_api::cell::{CELLS_PAGE_BYTES_MAX, search_form};
use chinwag_api::{Failure, Kind, Pattern, human};
use chinwag_base::Key;
use chinwag_base::limits::{QUERY_STEP_VALUES_MAX, VIEW_IDLE_MS_MAX, VIEWS_BYTES_MAX};
use chinwag_crdt::{Replica, View, ViewId};
use chinwag_node::Node;
use std::time::Duration;
use tokio::task::yield_now;

/// A cursor with a view is this text, the view's id, a dot, and the last key of the previous page.
const CURSOR_PREFIX: &str = "_view.";
const ID_DIGITS: usize = 16;

/// A client's request for a page.
pub(super) struct PageQuery {
    pub(super) pattern: Pattern,
    /// Only keys that contain this text.
    pub(super) contains: String,
    /// Only keys whose [`search_form`] contains this text.
    pub(super) search: Option<String>,
    /// Only keys with concurrent values or types.
    pub(super) conflicts: bool,
    pub(super) cursor: Option<String>,
    pub(super) limit: Option<u32>,
    /// The default of `limit`, and its maximum.
    pub(super) limit_max: u32,
}

impl PageQuery {
    /// A page of up to `limit_max` keys that match `pattern`.
    pub(super) fn of_pattern(pattern: Pattern, cursor: Option<String>, limit_max: u32) -> Self {
        PageQuery {
            pattern,
            contains: String::new(),
            search: None,
            conflicts: false,
            cursor,
            limit: None,
            limit_max,
        }
    }
}

/// One key of a page.
pub(super) struct Row<T> {
    pub(super) item: T,
    /// Its share of [`CELLS_PAGE_BYTES_MAX`].
    pub(super) bytes: usize,
    /// Its share of [`QUERY_STEP_VALUES_MAX`].
    pub(super) values: usize,
}

/// Returns the items of a page, and the cursor of the next one. `to_row` returns `None` for an absent key.
///
/// # Errors
/// `refused` if the view of the cursor is closed, or as [`reader::read`].
pub(super) async fn read<T: Send + 'static>(
    engine: &Engine,
    query: PageQuery,
    to_row: impl Fn(&View<'_>, &Names, &Key) -> Option<Row<T>> + Copy + Send + 'static,
) -> Result<(Vec<T>, Option<String>), Failure> {
    let mut scan = Scan::new(query);
    loop {
        let step = move |node: &Node, names: &Names, _| {
            let replica = reader::read(node, names, Scope::Keys(&scan.query.pattern))?;
            let end = scan.step(replica, |view, key| to_row(view, names, key))?;
            scan.keep_or_close_view(replica, end);
            Ok::<_, Failure>((scan, end))
        };
        let (continued, end) = engine.query(step).await??;
        scan = continued;
        match end {
            End::List => return Ok((scan.items, None)),
            End::Page => {
                let cursor = format_cursor(scan.view, &scan.last_listed);
                return Ok((scan.items, Some(cursor)));
            }
            // Without a yield, this task and the driver keep waking each other, and tokio polls no socket.
            End::Step => yield_now().await,
        }
    }
}

/// The largest unit that a step has completed.
#[derive(Clone, Copy)]
enum End {
    Step,
    Page,
    List,
}

/// A page in progress.
struct Scan<T> {
    query: PageQuery,
    view: Option<ViewId>,
    /// The page starts after this key. The view keeps all later ones, so that a client can repeat a request.
    start: String,
    last_scanned: String,
    /// The cursor has this key, because the client may have no right to see an unlisted one.
    last_listed: String,
    items: Vec<T>,
    bytes: usize,
}

impl<T> Scan<T> {
    fn new(query: PageQuery) -> Self {
        let cursor = query.cursor.as_deref().unwrap_or_default();
        let parsed = parse_cursor(cursor);
        let start = parsed.map_or(cursor, |(_, key)| key).to_owned();
        Scan {
            view: parsed.map(|(id, _)| id),
            last_scanned: start.clone(),
            last_listed: start.clone(),
            start,
            items: Vec::new(),
            bytes: 0,
            query,
        }
    }

    fn step(
        &mut self,
        replica: &Replica,
        to_row: impl Fn(&View<'_>, &Key) -> Option<Row<T>>,
    ) -> Result<End, Failure> {
        let PageQuery { pattern, contains, search, conflicts, limit, limit_max, .. } = &self.query;
        let limit = limit.unwrap_or(*limit_max).clamp(1, *limit_max) as usize;
        let view = match self.view {
            Some(id) => replica.continue_view(id, pattern.prefix(), &self.start).ok_or_else(closed_view)?,
            None => View::present(replica),
        };
        let after = self.last_scanned.clone();
        let candidates: Box<dyn Iterator<Item = Key>> = match conflicts {
            true => Box::new(replica.conflicts_after(&after)),
            false => Box::new(view.keys_after(pattern.prefix(), &after)),
        };

        let mut values = 0;
        for key in candidates {
            if values >= QUERY_STEP_VALUES_MAX {
                return Ok(End::Step);
            }
            let mut row = None;
            // A pattern may match few of many keys, and leases may hide many, so those count too.
            let mut skipped = 0;
            let is_found = search.as_ref().is_none_or(|text| search_form(key.as_str()).contains(text));
            if is_found && key.as_str().contains(contains.as_str()) && is_listed(pattern, key.as_str()) {
                skipped = replica.skipped_values(&key);
                let is_full = self.items.len() == limit || self.bytes >= CELLS_PAGE_BYTES_MAX;
                let is_wanted = !conflicts || replica.shows_conflict(&key);
                if is_wanted && !is_full {
                    row = to_row(&view, &key);
                } else if is_wanted && !view.kinds(&key).is_empty() {
                    return Ok(End::Page);
                }
            }
            values += skipped + row.as_ref().map_or(1, |row| row.values);
            key.as_str().clone_into(&mut self.last_scanned);
            if let Some(row) = row {
                self.items.push(row.item);
                self.bytes += row.bytes;
                self.last_listed.clone_from(&self.last_scanned);
            }
        }
        Ok(End::List)
    }

    /// This must run in the same query as the step, so that no write comes between the two.
    fn keep_or_close_view(&mut self, replica: &Replica, end: End) {
        let is_needed = match end {
            End::Step => true,
            End::Page => self.query.limit.is_none(),
            End::List => false,
        };
        if !is_needed || self.query.conflicts {
            if let Some(id) = self.view.take() {
                replica.close_view(id);
            }
        } else if self.view.is_none() {
            let id = ViewId(rand::random());
            replica.open_view(id, self.query.pattern.prefix(), &self.start);
            self.view = Some(id);
        }
    }
}

/// Moves a cursor forward, past practically all keys that begin with `prefix`.
pub(crate) fn skip_prefix(cursor: String, prefix: &str) -> String {
    let (view, last) = parse_cursor(&cursor).map_or((None, &*cursor), |(id, key)| (Some(id), key));
    // A scan can seek only to a valid key.
    match format!("{prefix}{}", char::MAX).parse::<Key>() {
        Ok(end) if end.as_str() > last => format_cursor(view, end.as_str()),
        _ => cursor,
    }
}

fn format_cursor(view: Option<ViewId>, key: &str) -> String {
    match view {
        Some(ViewId(id)) => format!("{CURSOR_PREFIX}{id:0ID_DIGITS$x}.{key}"),
        None => key.to_owned(),
    }
}

/// `None` for a plain key.
fn parse_cursor(cursor: &str) -> Option<(ViewId, &str)> {
    let (id, rest) = cursor.strip_prefix(CURSOR_PREFIX)?.split_at_checked(ID_DIGITS)?;
    Some((ViewId(u64::from_str_radix(id, 16).ok()?), rest.strip_prefix('.')?))
}

fn closed_view() -> Failure {
    let idle = human::duration(Duration::from_millis(VIEW_IDLE_MS_MAX));
    let changed = human::size(VIEWS_BYTES_MAX as u64);
    Failure::new(Kind::Refused, "the remaining keys can't be read as they were at the start of this read")
        .because(format!(
            "that ends after a pause of {idle}, at a restart, when {changed} of unread values have changed, \
             or if too many such reads are open"
        ))
        .hint("read again from the start")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_names_its_view_and_any_other_text_is_a_key() {
        let cursor = format_cursor(Some(ViewId(10)), "a.b/c");
        assert_eq!(parse_cursor(&cursor), Some((ViewId(10), "a.b/c")));
        for key in ["", "a.b/c", "_view.", "_view.a.b", "_view.000000000000000é.b", "_view.000000000000000ab"]
        {
            assert_eq!(parse_cursor(key), None, "{key}");
        }
    }
}
