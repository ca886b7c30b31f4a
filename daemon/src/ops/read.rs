//! Reads from the local replica: one cell (the value of a key or field), pages of cells or keys, and changes.

use super::key::{most_similar, parse_field, parse_pattern, suggestion_candidates};
use super::token::wait_until_visible;
use crate::engine::{Engine, State};
use crate::events::Reporter;
use crate::events::bus::Subscription;
use crate::store::convert::{cell_kind, content, to_api_cell};
use chinwag_api::cell::{CELLS_PAGE_BYTES_MAX, CELLS_PAGE_MAX, KEYS_PAGE_MAX};
use chinwag_api::{
    Cell, CellKind, CellQuery, Cells, CellsQuery, Failure, KeyRow, Keys, KeysQuery, Kind, paths,
};
use chinwag_base::Key;
use chinwag_base::limits::QUERY_STEP_VALUES_MAX;
use chinwag_crdt::KeyContent;
use chinwag_node::Node;
use tokio::task::yield_now;

/// A request for one key, or for one field of a map.
pub(crate) struct CellRequest {
    pub(crate) key: String,
    pub(crate) field: Vec<String>,
    pub(crate) query: CellQuery,
    /// Whether the client may have left a slash in the key unescaped, so that the rest was parsed as a field.
    pub(crate) may_be_unescaped: bool,
}

/// Returns the value of `key` in the replica's own types.
pub(crate) async fn get(state: &State, key: Key) -> Result<Option<KeyContent>, Failure> {
    let engine = state.member_engine().await?;
    Ok(engine.query(move |node, _, _| node.gossip().replica().get(&key)).await?)
}

/// Returns a key or field in the API's types. A missing key is an error, which suggests a similar one.
pub(crate) async fn cell(state: &State, request: CellRequest) -> Result<Cell, Failure> {
    let CellRequest { key, field, query, may_be_unescaped } = request;
    let engine = state.member_engine().await?;
    let key = parse_field(&key, &field)?;
    wait_until_visible(&engine, query.after.as_ref(), query.timeout_ms).await?;
    let wanted = key.clone();
    let found = engine.query(move |node, reporter, _| match node.gossip().replica().get(&wanted) {
        Some(read) => Ok(to_cell(node, reporter, &wanted, &read, query.siblings)),
        None => Err(suggestion_candidates(node)),
    });
    found.await?.map_err(|candidates| no_such_key(&key, &candidates, may_be_unescaped))
}

fn no_such_key(key: &Key, candidates: &[Key], may_be_unescaped: bool) -> Failure {
    let mut failure = Failure::new(Kind::NoSuchKey, format!("no such key: {key}"));
    if key.has_fields() {
        // The client may have meant a key that contains a slash.
        let joined = std::iter::once(key.root_str()).chain(key.fields()).collect::<Vec<_>>().join("/");
        let exists = candidates.iter().any(|key| key.as_str() == joined);
        if exists || may_be_unescaped {
            let path = paths::cell(&joined, &[]);
            failure = failure.because(format!("a slash within a key is %2F in a path: {path}"));
        }
        if exists {
            return failure.hint(format!("chinwag get {joined}"));
        }
    }
    match most_similar(key.root_str(), candidates).filter(|similar| similar != key.root_str()) {
        Some(similar) => failure.hint(format!("chinwag get {similar}")),
        None if key.has_fields() => failure.hint(format!("chinwag get {}", key.root_str())),
        None => failure,
    }
}

/// Converts the value of `key` to the API's type, and adds its version and expiry times.
pub(crate) fn to_cell(
    node: &Node,
    reporter: &Reporter,
    key: &Key,
    read: &KeyContent,
    siblings: bool,
) -> Cell {
    let replica = node.gossip().replica();
    let content = content(read, siblings, &|dot| reporter.name(&dot.replica.node));
    Cell { version: replica.version(key), ..to_api_cell(key, content, &replica.expiries(key)) }
}

/// Returns one page of cells. A former member may still call it, to export its keys.
pub(crate) async fn cells(state: &State, query: CellsQuery) -> Result<Cells, Failure> {
    cells_of(&*state.engine().await?, query).await
}

/// Like [`cells`], but reads from the given engine, so that a caller gets all pages from the same engine.
pub(super) async fn cells_of(engine: &Engine, query: CellsQuery) -> Result<Cells, Failure> {
    let CellsQuery { prefix, siblings, limit, after, after_write, timeout_ms } = query;
    wait_until_visible(engine, after_write.as_ref(), timeout_ms).await?;
    let limit = limit.unwrap_or(CELLS_PAGE_MAX).clamp(1, CELLS_PAGE_MAX) as usize;
    let is_full = move |page: &Cells, bytes| page.cells.len() == limit || bytes >= CELLS_PAGE_BYTES_MAX;
    let (mut page, mut bytes) = (Cells { cells: Vec::new(), next: after }, 0);
    // A page of large maps or sets takes several queries, so that the driver can serve other requests in between.
    loop {
        let prefix = prefix.clone().unwrap_or_default();
        let fill = move |node: &Node, reporter: &Reporter, _| {
            let (after, mut values) = (page.next.take().unwrap_or_default(), 0);
            for key in node.gossip().replica().keys_after(&prefix, &after) {
                if is_full(&page, bytes) || values >= QUERY_STEP_VALUES_MAX {
                    page.next = page.cells.last().map(|cell| cell.key.clone());
                    break;
                }
                let Some(read) = node.gossip().replica().get(&key) else { continue };
                let cell = to_cell(node, reporter, &key, &read, siblings);
                bytes += key.as_str().len() + cell.content.bytes();
                values += read.values();
                page.cells.push(cell);
            }
            (page, bytes)
        };
        (page, bytes) = engine.query(fill).await?;
        if page.next.is_none() || is_full(&page, bytes) {
            return Ok(page);
        }
        // Without a yield, this task and the driver keep waking each other, and tokio polls no socket.
        yield_now().await;
    }
}

/// Returns one page of the keys that match a pattern.
pub(crate) async fn keys(state: &State, query: KeysQuery) -> Result<Keys, Failure> {
    let engine = state.member_engine().await?;
    let pattern = parse_pattern(query.pattern.as_deref())?;
    let limit = query.limit.unwrap_or(KEYS_PAGE_MAX).clamp(1, KEYS_PAGE_MAX) as usize;
    wait_until_visible(&engine, query.after_write.as_ref(), query.timeout_ms).await?;
    let (mut keys, mut next) = (Vec::new(), Some(query.after.unwrap_or_default()));
    // A pattern may match few of many keys, so each query scans a bounded number.
    while let Some(after) = next.take().filter(|_| keys.len() <= limit) {
        let pattern = pattern.clone();
        let scan = move |node: &Node, _: &Reporter, _| {
            let replica = node.gossip().replica();
            let scanned: Vec<Key> = if query.conflicts {
                replica.conflicts_after(&after).take(QUERY_STEP_VALUES_MAX).collect()
            } else {
                replica.keys_after(pattern.prefix(), &after).take(QUERY_STEP_VALUES_MAX).collect()
            };
            let matching = scanned.iter().filter(|key| pattern.matches(key.as_str()));
            keys.extend(
                matching.map(|key| KeyRow { kind: kind_of(&replica.kinds(key)), key: key.to_string() }),
            );
            (keys, scanned.get(QUERY_STEP_VALUES_MAX - 1).map(Key::to_string))
        };
        (keys, next) = engine.query(scan).await?;
        yield_now().await;
    }
    let next = (keys.len() > limit).then(|| keys[limit - 1].key.clone());
    keys.truncate(limit);
    Ok(Keys { keys, next })
}

fn kind_of(kinds: &[chinwag_crdt::Kind]) -> CellKind {
    match kinds {
        [kind] => cell_kind(*kind),
        _ => CellKind::Conflict,
    }
}

/// Subscribes to the changes that this node applies from now on.
pub(crate) async fn changes(state: &State) -> Result<Subscription, Failure> {
    state.member_engine().await?;
    Ok(state.bus().changes())
}
