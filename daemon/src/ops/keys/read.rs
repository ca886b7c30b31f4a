//! Reads from the local replica: one cell (the value of a key or field), and pages of cells or keys.

use super::key::{first_shown, most_similar, neighbours, parse_field, parse_key, parse_pattern};
use super::pages::{self, PageQuery, Row};
use super::reader::{self, Scope};
use super::token::wait_until_visible;
use crate::engine::{Engine, State};
use crate::roster::Names;
use chinwag_api::cell::{CELLS_PAGE_MAX, KEYS_PAGE_MAX};
use chinwag_api::convert::{cell_kind, content, to_api_cell, writes_token};
use chinwag_api::file::normalize_name;
use chinwag_api::{
    Bytes, Cell, CellKind, CellQuery, Cells, CellsQuery, Content, Failure, KeyQuery, KeyRow, Keys, KeysQuery,
    Kind, LastWrite, paths,
};
use chinwag_base::limits::QUERY_STEP_VALUES_MAX;
use chinwag_base::{Key, ReservedPrefix, Value};
use chinwag_crdt::{KeyContent, KeyRead, Replica, Sibling, View};
use chinwag_node::{Node, files};
use chinwag_os::hints::quote;
use tokio::task::yield_now;

/// Returns the cell of `key`; `None` if the key doesn't exist.
pub(crate) async fn find(state: &State, key: &str) -> Result<Option<Cell>, Failure> {
    let engine = state.read_engine().await?;
    let key = parse_key(key)?;
    let find = move |node: &Node, names: &Names, _| {
        let replica = reader::read(node, names, Scope::Key(&key))?;
        Ok(replica.get(&key).map(|read| to_cell(replica, names, &key, &read, false)))
    };
    engine.query(find).await?
}

/// A key or field that exists.
pub(in crate::ops) struct FoundCell {
    /// As an export has it.
    pub(in crate::ops) cell: Cell,
    /// The writes to its registers. Other types have no single writer.
    pub(in crate::ops) writes: Vec<RegisterWrite>,
}

pub(in crate::ops) struct RegisterWrite {
    pub(in crate::ops) value: Value,
    pub(in crate::ops) written: LastWrite,
    /// Whether this member has made it.
    pub(in crate::ops) is_own: bool,
}

/// Reads each key or field; `None` where there is no key, or it doesn't exist.
pub(in crate::ops) async fn find_all(
    state: &State,
    keys: Vec<Option<Key>>,
) -> Result<Vec<Option<FoundCell>>, Failure> {
    let engine = state.read_engine().await?;
    let mut keys = keys.into_iter();
    let mut cells = Vec::new();

    while keys.len() > 0 {
        let step = move |node: &Node, names: &Names, _| {
            let mut values = 0;
            while values < QUERY_STEP_VALUES_MAX
                && let Some(key) = keys.next()
            {
                values += 1;
                let Some(key) = key else {
                    cells.push(None);
                    continue;
                };
                let replica = reader::read(node, names, Scope::Key(&key))?;
                let found = replica.get(&key);
                values += replica.skipped_values(&key) + found.as_ref().map_or(0, KeyContent::values);
                let includes = replica.increments(&key).as_ref().map(writes_token);
                cells.push(found.map(|read| FoundCell {
                    cell: Cell { includes, ..to_cell(replica, names, &key, &read, false) },
                    writes: register_writes(replica, names, &read),
                }));
            }
            Ok::<_, Failure>((keys, cells))
        };

        (keys, cells) = engine.query(step).await??;
        yield_now().await;
    }
    Ok(cells)
}

fn register_writes(replica: &Replica, names: &Names, content: &KeyContent) -> Vec<RegisterWrite> {
    let describe = |Sibling { value, dot, hlc, .. }: &Sibling| RegisterWrite {
        value: value.clone(),
        written: LastWrite { origin: names.label(&dot.replica.node), at_unix_ms: hlc.millis() },
        is_own: dot.replica.node == replica.me().node,
    };
    let within = |content| register_writes(replica, names, content);
    match content {
        KeyContent::Register { siblings, .. } => siblings.iter().map(describe).collect(),
        KeyContent::Map(fields) => fields.values().flat_map(within).collect(),
        KeyContent::Conflict(types) => types.iter().flat_map(within).collect(),
        KeyContent::Counter { .. } | KeyContent::Set(_) | KeyContent::Flag => Vec::new(),
    }
}

/// Checks that no state transfer is arriving, for a client that takes a missing key for a deleted one.
///
/// # Errors
/// `busy` during a transfer.
pub(crate) async fn check_no_transfer(state: &State) -> Result<(), Failure> {
    let engine = state.read_engine().await?;
    if engine.query(|node, _, _| node.gossip().transfer_progress().is_some()).await? {
        return Err(Failure::new(Kind::Busy, "this daemon is still receiving the overlay's keys")
            .hint("chinwag status"));
    }
    Ok(())
}

/// Returns a register's value, or a counter's sum in decimal digits, and the number of concurrent values that
/// have lost against it.
pub(crate) async fn plain_value(
    state: &State,
    key: &str,
    field: &[String],
    query: KeyQuery,
) -> Result<(Bytes, usize), Failure> {
    let engine = state.read_engine().await?;
    let parsed = parse_field(key, field)?;
    wait_until_visible(&engine, query.token.as_ref(), query.timeout_ms).await?;

    let read = move |node: &Node, names: &Names, _| {
        let replica = reader::read(node, names, Scope::Key(&parsed))?;
        get(replica, &parsed).map(|read| to_content(names, &read, false))
    };
    match engine.query(read).await?? {
        Content::Register { value, siblings } => Ok((value, siblings.len().saturating_sub(1))),
        Content::Counter { count, siblings } => {
            Ok((count.to_string().into(), siblings.len().saturating_sub(1)))
        }
        other => Err(Failure::new(
            Kind::WrongKind,
            format!("`{}` is a {}", parse_field(key, field)?, other.kind()),
        )
        .because("only a register or a counter has a plain value")
        .hint(format!("GET {}", paths::cell(key, field, &CellQuery::default())))),
    }
}

/// Returns a key or field in the API's types. A missing key is an error, which suggests a similar one.
pub(crate) async fn cell(
    state: &State,
    key: &str,
    field: &[String],
    query: CellQuery,
) -> Result<Cell, Failure> {
    let engine = state.read_engine().await?;
    let key = parse_field(key, field)?;
    wait_until_visible(&engine, query.token.as_ref(), query.timeout_ms).await?;
    let read = move |node: &Node, names: &Names, _| {
        let replica = reader::read(node, names, Scope::Key(&key))?;
        get(replica, &key).map(|read| to_cell(replica, names, &key, &read, query.siblings))
    };
    engine.query(read).await?
}

fn get(replica: &Replica, key: &Key) -> Result<KeyContent, Failure> {
    if let Some(read) = replica.get(key) {
        return Ok(read);
    }
    let failure = no_such_key(replica, key);
    match is_file(replica, key) {
        true => Err(failure.hint("chinwag file --help    a shared file has this name")),
        false => Err(failure),
    }
}

fn is_file(replica: &Replica, key: &Key) -> bool {
    let name = normalize_name(key.as_str()).parse();
    name.is_ok_and(|name| !files::versions(replica, &name).is_empty())
}

/// The error for a missing key. A miss is an ordinary answer, so its cost must not grow with the number of
/// keys.
fn no_such_key(replica: &Replica, key: &Key) -> Failure {
    let is_suggested = |key: &str| ReservedPrefix::of(key).is_none();
    let exists =
        |key: &str| is_suggested(key) && key.parse().is_ok_and(|key| !replica.kinds(&key).is_empty());
    let get = |key: &str| format!("chinwag get {}", quote(key));
    let root = key.root_str();

    let failure = Failure::new(Kind::NoSuchKey, format!("no such key: {key}"));
    if key.has_fields() {
        // The client may have meant a key that contains a slash.
        let joined = std::iter::once(root).chain(key.fields()).collect::<Vec<_>>().join("/");
        if let Some(found) = [&joined, root].into_iter().find(|key| exists(key)) {
            return failure.hint(get(found));
        }
    }

    // `cfg`, `cfg/` and `cfg/*` probably mean all keys below `cfg/`.
    let prefix = format!("{}/", root.trim_end_matches(['*', '/']));
    if !key.has_fields()
        && is_suggested(&prefix)
        && first_shown(replica, replica.keys_after(&prefix, "")).next().is_some()
    {
        return failure.hint(format!("chinwag keys -l {}", quote(prefix)));
    }

    match most_similar(root, neighbours(replica, key)) {
        Some(similar) => failure.hint(get(&similar)),
        None if key.has_fields() => failure.hint(get(root)),
        None => failure,
    }
}

/// Converts the value of `key` to the API's type, and adds its version and expiry times.
pub(crate) fn to_cell(
    replica: &Replica,
    names: &Names,
    key: &Key,
    read: &KeyContent,
    siblings: bool,
) -> Cell {
    let content = to_content(names, read, siblings);
    Cell { version: replica.version(key), ..to_api_cell(key, content, &replica.expiries(key)) }
}

fn to_content(names: &Names, read: &KeyContent, siblings: bool) -> Content {
    content(read, siblings, &|dot| names.label(&dot.replica.node))
}

/// Returns one page of cells. A former member may still call it, to export its keys.
pub(crate) async fn cells(state: &State, query: CellsQuery) -> Result<Cells, Failure> {
    let engine = state.engine().await?;
    state.check_readable(&engine).await?;
    cells_of(&engine, query).await
}

/// Like [`cells`], but reads from the given engine, so that a caller gets all pages from the same engine.
pub(crate) async fn cells_of(engine: &Engine, query: CellsQuery) -> Result<Cells, Failure> {
    let CellsQuery {
        pattern,
        contains,
        search,
        conflicts,
        siblings,
        includes,
        limit,
        cursor,
        token,
        timeout_ms,
    } = query;
    let pattern = parse_pattern(pattern.as_deref())?;
    wait_until_visible(engine, token.as_ref(), timeout_ms).await?;

    let contains = contains.unwrap_or_default();
    let search = search.as_deref().map(chinwag_api::cell::search_form);
    let query = PageQuery { pattern, contains, search, conflicts, cursor, limit, limit_max: CELLS_PAGE_MAX };
    let to_row = move |view: &View<'_>, names: &Names, key: &Key| {
        let KeyRead { content, version, expiries, increments } = view.read(key)?;
        let includes = increments.as_ref().filter(|_| includes).map(writes_token);
        let token_bytes = includes.as_ref().map_or(0, |token| token.as_str().len());
        let cell =
            Cell { version, includes, ..to_api_cell(key, to_content(names, &content, siblings), &expiries) };
        Some(Row {
            bytes: key.as_str().len() + cell.content.bytes() + token_bytes,
            values: content.values(),
            item: cell,
        })
    };
    let (cells, next) = pages::read(engine, query, to_row).await?;
    Ok(Cells { cells, next })
}

/// Returns one page of the keys that match a pattern.
pub(crate) async fn keys(state: &State, query: KeysQuery) -> Result<Keys, Failure> {
    let KeysQuery { pattern, conflicts, limit, cursor, token, timeout_ms } = query;
    let engine = state.read_engine().await?;
    let pattern = parse_pattern(pattern.as_deref())?;
    wait_until_visible(&engine, token.as_ref(), timeout_ms).await?;

    let query = PageQuery { conflicts, limit, ..PageQuery::of_pattern(pattern, cursor, KEYS_PAGE_MAX) };
    let to_row = |view: &View<'_>, _: &Names, key: &Key| {
        let item = KeyRow { kind: kind_of(&view.kinds(key))?, key: key.to_string() };
        Some(Row { item, bytes: 0, values: 1 })
    };
    let (keys, next) = pages::read(&engine, query, to_row).await?;
    Ok(Keys { keys, next })
}

fn kind_of(kinds: &[chinwag_crdt::Kind]) -> Option<CellKind> {
    match kinds {
        [] => None,
        [kind] => Some(cell_kind(*kind)),
        _ => Some(CellKind::Conflict),
    }
}
