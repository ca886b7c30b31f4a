//! Lists the latest writes to many keys and files.
//!
//! An index by time would slow down every write. So this scans the earlier and the current values, in steps
//! between which the driver serves its peers.

use super::key::{is_listed, parse_pattern};
use super::past::current_writes;
use super::reader::{self, Scope};
use crate::engine::{Engine, State};
use crate::ops::files::scan;
use crate::ops::members::member_name::resolve_with_former;
use crate::roster::Names;
use chinwag_api::cell::CELLS_PAGE_BYTES_MAX;
use chinwag_api::past::CHANGES_MAX;
use chinwag_api::{Failure, FileChange, KeyChange, KeyChanges, KeyChangesQuery, Pattern};
use chinwag_base::limits::{PAST_EDITS_MAX, PAST_VALUES_MAX, QUERY_STEP_VALUES_MAX};
use chinwag_base::{FileName, Key, NodeId, WallTime};
use chinwag_crdt::{Hlc, KeyContent};
use chinwag_node::Node;
use chinwag_node::files::{self, FileWrite};
use chinwag_os::clock;
use chinwag_store::TimedWrite;
use std::collections::BTreeMap;
use std::ops::Bound;
use tokio::task::yield_now;

pub(crate) async fn list(state: &State, query: KeyChangesQuery) -> Result<KeyChanges, Failure> {
    let engine = state.read_engine().await?;
    let pattern = parse_pattern(query.pattern.as_deref())?;

    let arrivals = engine.past().arrivals_since(WallTime::from_unix_ms(query.since_unix_ms.unwrap_or(0)));
    let mut selection = Selection {
        since_unix_ms: query.since_unix_ms.unwrap_or(0),
        limit: query.limit.unwrap_or(CHANGES_MAX).min(CHANGES_MAX) as usize,
        arrivals: Some(Box::new(arrivals)),
        ..Selection::default()
    };
    if let Some(member) = query.member {
        selection.writer = Some(resolve_with_former(&engine, member).await?.id);
    }
    let since = WallTime::from_unix_ms(selection.since_unix_ms).max(state.data_dir().joined_at());

    let selection = scan_earlier_values(&engine, &pattern, selection).await?;
    let selection = scan_current_values(&engine, &pattern, selection).await?;
    let selection = scan_files(&engine, pattern, selection).await?;

    let more = selection.matches - selection.newest.len() as u64;
    let mut changes = Vec::new();
    let mut files = Vec::new();
    let mut newest = Vec::from_iter(selection.newest);
    newest.sort_by_key(|((recency, _), _)| recency.hlc);
    for (_, listed) in newest {
        match listed {
            Listed::Key(change) => changes.push(change),
            Listed::File(change) => files.push(change),
        }
    }
    Ok(KeyChanges {
        changes,
        files,
        more,
        recording: state.config().past,
        cut: selection.is_cut || engine.past().may_be_cut(since, clock::wall()),
    })
}

/// Whether a sorted scan from the pattern's prefix has to go on at `key`.
fn is_in_range(pattern: &Pattern, key: &Key) -> bool {
    key.root_str().starts_with(pattern.prefix())
        && pattern.literal().is_none_or(|only| only == key.root_str() || only.ends_with('/'))
}

async fn scan_earlier_values(
    engine: &Engine,
    pattern: &Pattern,
    mut selection: Selection,
) -> Result<Selection, Failure> {
    let mut start = pattern.prefix().parse().map_or(Bound::Unbounded, Bound::Included);
    loop {
        let past = engine.past().clone();
        let mut keys = past.keys(start.as_ref(), QUERY_STEP_VALUES_MAX / PAST_VALUES_MAX);
        keys.retain(|key| is_in_range(pattern, key));
        if keys.is_empty() {
            return Ok(selection);
        }
        let pattern = pattern.clone();
        let step = engine.query(move |_, names, _| {
            let mut writes = 0;
            let mut next = Bound::Unbounded;
            for key in keys {
                if pattern.matches(key.root_str()) {
                    let earlier = past.timed_writes(&key, clock::wall(), |id| names.label(id));
                    let edits = past.edits(&key, clock::wall(), |id| names.label(id));
                    selection.add_earlier(&key, &earlier);
                    selection.add_edits(&key, &edits);
                    writes += earlier.len() + edits.len();
                }
                next = Bound::Excluded(key);
                if writes >= QUERY_STEP_VALUES_MAX {
                    break;
                }
            }
            (selection, next)
        });
        (selection, start) = step.await?;
        yield_now().await;
    }
}

async fn scan_current_values(
    engine: &Engine,
    pattern: &Pattern,
    mut selection: Selection,
) -> Result<Selection, Failure> {
    let mut next = Some(String::new());
    while let Some(after) = next {
        let pattern = pattern.clone();
        let step = move |node: &Node, names: &Names, _| {
            let replica = reader::read(node, names, Scope::Keys(&pattern))?;
            let mut values = 0;
            for key in
                replica.keys_after(pattern.prefix(), &after).take_while(|key| is_in_range(&pattern, key))
            {
                values += 1 + replica.skipped_values(&key);
                if is_listed(&pattern, key.as_str())
                    // Most writes are too old for the list, and reading their values would take most of the time.
                    && !replica.sole_write(&key).is_some_and(|(dot, hlc)| selection.skip(hlc, dot.replica.node))
                    && let Some(content) = replica.get(&key)
                {
                    values += content.values();
                    selection.add_current(&key, &content, names);
                }
                if values >= QUERY_STEP_VALUES_MAX {
                    return Ok((selection, Some(key.to_string())));
                }
            }
            Ok::<_, Failure>((selection, None))
        };

        (selection, next) = engine.query(step).await??;
        yield_now().await;
    }
    Ok(selection)
}

async fn scan_files(engine: &Engine, pattern: Pattern, selection: Selection) -> Result<Selection, Failure> {
    let hidden = engine.hidden_files();
    let prefix = pattern.prefix().to_owned();
    let visit = move |selection: &mut Selection, node: &Node, names: &Names, found: &[FileName]| {
        let replica = reader::read(node, names, Scope::Keys(&pattern))?;
        let hidden = hidden.versions(node);
        let matching = found.iter().filter(|name| pattern.matches(name.as_str()));
        for write in matching.flat_map(|name| files::writes(replica, name)) {
            if !hidden.has_version(write.file.pin) {
                selection.add_file(write, names);
            }
        }
        Ok(())
    };
    scan::names(engine, &prefix, selection, visit).await
}

/// Returns the arrival of a late write, given its writer and its time.
type Arrivals = Box<dyn Fn(&NodeId, WallTime) -> Option<WallTime> + Send + Sync>;

/// The newest of the writes that a query asks for.
#[derive(Default)]
struct Selection {
    since_unix_ms: u64,
    arrivals: Option<Arrivals>,
    writer: Option<NodeId>,
    limit: usize,
    /// Equally recent writes are in the order of the scan, which has the older writes of a key first.
    newest: BTreeMap<(Recency, u64), Listed>,
    bytes: usize,
    /// The newest write that didn't fit. Older ones stay out too, so that the list has no holes.
    dropped: Recency,
    matches: u64,
    is_cut: bool,
}

/// The order in which writes give way to a query's limit.
#[derive(Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Recency {
    /// A late write counts from its arrival, or it would always be the first to be left out.
    unix_ms: u64,
    /// Higher than the timestamps of all writes that the writer had seen, even within one millisecond.
    hlc: Hlc,
}

impl Selection {
    fn add_earlier(&mut self, key: &Key, writes: &[TimedWrite]) {
        let mut values = writes.iter().filter(|timed| timed.write.what.value().is_some());
        self.check_oldest(values.nth(PAST_VALUES_MAX - 1));
        self.add(key, writes);
    }

    fn add_edits(&mut self, key: &Key, edits: &[TimedWrite]) {
        self.check_oldest(edits.get(PAST_EDITS_MAX - 1));
        edits.chunks(1).rev().for_each(|edit| self.add(key, edit));
    }

    /// Notes whether writes before the `oldest` one of a full history would have been listed.
    fn check_oldest(&mut self, oldest: Option<&TimedWrite>) {
        if let Some(oldest) = oldest {
            let arrived_unix_ms = self.arrival_of_older_write(oldest.hlc, oldest.writer);
            self.is_cut |= arrived_unix_ms.unwrap_or(oldest.hlc.millis()) >= self.since_unix_ms;
        }
    }

    fn add_current(&mut self, key: &Key, content: &KeyContent, names: &Names) {
        match content {
            KeyContent::Register { siblings, .. } => {
                for (sibling, write) in siblings.iter().zip(current_writes(siblings, names)).rev() {
                    self.add(
                        key,
                        &[TimedWrite { hlc: sibling.hlc, writer: Some(sibling.dot.replica.node), write }],
                    );
                }
            }
            KeyContent::Conflict(all) => all.iter().for_each(|it| self.add_current(key, it, names)),
            KeyContent::Map(fields) => {
                for (name, content) in fields {
                    let field = key.field(name).expect("a valid path, because the replica has it");
                    self.add_current(&field, content, names);
                }
            }
            // Their edits are in the past.
            KeyContent::Counter { .. } | KeyContent::Set(_) | KeyContent::Flag => {}
        }
    }

    /// Adds the `writes` of one key, of which the newest is first.
    fn add(&mut self, key: &Key, writes: &[TimedWrite]) {
        for (at, TimedWrite { hlc, writer, write }) in writes.iter().enumerate().rev() {
            let deleted = writes.get(at + 1).filter(|_| write.what.value().is_none());
            self.select(*hlc, *writer, |arrived_unix_ms| {
                Listed::Key(KeyChange {
                    key: key.root_str().to_owned(),
                    field: key.fields().map(str::to_owned).collect(),
                    write: write.clone(),
                    was: deleted.and_then(|old| old.write.what.value().cloned()),
                    arrived_unix_ms,
                })
            });
        }
    }

    fn add_file(&mut self, write: FileWrite, names: &Names) {
        let FileWrite { file, is_removal, writer, hlc } = write;
        self.select(hlc, Some(writer), |arrived_unix_ms| {
            Listed::File(FileChange {
                name: file.name.into(),
                removed: is_removal,
                hash: file.hash,
                bytes: file.size,
                origin: names.label(&writer),
                at_unix_ms: hlc.millis(),
                arrived_unix_ms,
            })
        });
    }

    /// Adds a write if the query asks for it. `describe` gets the time of its arrival, if that is the reason.
    fn select(&mut self, hlc: Hlc, writer: Option<NodeId>, describe: impl FnOnce(Option<u64>) -> Listed) {
        let Some((recency, arrived_unix_ms)) = self.recency(hlc, writer) else { return };
        self.matches += 1;
        if recency >= self.dropped {
            self.insert(recency, describe(arrived_unix_ms));
        }
    }

    /// Like [`Selection::select`], for a write that wouldn't be listed. Returns false for any other.
    fn skip(&mut self, hlc: Hlc, writer: NodeId) -> bool {
        let Some((recency, _)) = self.recency(hlc, Some(writer)) else { return true };
        let is_too_old = recency < self.dropped;
        self.matches += u64::from(is_too_old);
        is_too_old
    }

    /// A write's recency, and its arrival if it counts from that. `None` if the query doesn't ask for it.
    fn recency(&self, hlc: Hlc, writer: Option<NodeId>) -> Option<(Recency, Option<u64>)> {
        if self.writer.is_some() && writer != self.writer {
            return None;
        }
        let arrived_unix_ms = self.arrival_of_older_write(hlc, writer);
        let recency = Recency { unix_ms: arrived_unix_ms.unwrap_or(hlc.millis()), hlc };
        (recency.unix_ms >= self.since_unix_ms).then_some((recency, arrived_unix_ms))
    }

    /// When a write from before the query's time has arrived, if it was late.
    fn arrival_of_older_write(&self, hlc: Hlc, writer: Option<NodeId>) -> Option<u64> {
        if hlc.millis() >= self.since_unix_ms {
            return None;
        }
        let arrival_of = self.arrivals.as_ref()?;
        arrival_of(&writer?, hlc.wall()).map(WallTime::unix_ms)
    }

    fn insert(&mut self, recency: Recency, change: Listed) {
        self.bytes += change.bytes();
        self.newest.insert((recency, self.matches), change);
        while (self.newest.len() > self.limit || self.bytes > CELLS_PAGE_BYTES_MAX)
            && let Some(((recency, _), oldest)) = self.newest.pop_first()
        {
            self.bytes -= oldest.bytes();
            self.dropped = recency;
        }
    }
}

enum Listed {
    Key(KeyChange),
    File(FileChange),
}

impl Listed {
    fn bytes(&self) -> usize {
        match self {
            Listed::Key(change) => {
                let value = change.write.what.value().or(change.was.as_ref());
                change.key.len() + value.map_or(0, |value| value.as_bytes().len())
            }
            Listed::File(change) => change.name.len(),
        }
    }
}
