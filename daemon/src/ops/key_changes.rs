//! Lists the latest writes to many keys.
//!
//! An index by time would slow down every write. So this scans the earlier and the current values, in steps
//! between which the driver serves its peers.

use super::key::{is_listed, parse_pattern};
use super::member_name::{resolve, resolve_with_former};
use super::past::current_writes;
use super::reader::{self, Scope};
use crate::engine::{Engine, State};
use crate::events::Reporter;
use chinwag_api::cell::CELLS_PAGE_BYTES_MAX;
use chinwag_api::past::CHANGES_MAX;
use chinwag_api::{Failure, KeyChange, KeyChanges, KeyChangesQuery, PastWrite, Pattern};
use chinwag_base::limits::{PAST_VALUES_MAX, QUERY_STEP_VALUES_MAX};
use chinwag_base::{Key, WallTime};
use chinwag_crdt::{Hlc, KeyContent};
use chinwag_node::Node;
use chinwag_os::clock;
use std::collections::BTreeMap;
use std::ops::Bound;
use tokio::task::yield_now;

pub(crate) async fn list(state: &State, query: KeyChangesQuery) -> Result<KeyChanges, Failure> {
    let engine = state.member_engine().await?;
    let pattern = parse_pattern(query.pattern.as_deref())?;
    let mut selection = Selection {
        since_unix_ms: query.since_unix_ms.unwrap_or(0),
        limit: query.limit.unwrap_or(CHANGES_MAX).min(CHANGES_MAX) as usize,
        ..Selection::default()
    };
    if let Some(member) = query.member {
        selection.writer = Some(writer_name(&engine, member).await?);
    }
    let since = WallTime::from_unix_ms(selection.since_unix_ms).max(state.data_dir().joined_at());
    let selection = scan_earlier_values(&engine, &pattern, selection).await?;
    let selection = scan_current_values(&engine, &pattern, selection).await?;
    Ok(KeyChanges {
        more: selection.matches - selection.newest.len() as u64,
        changes: selection.newest.into_values().collect(),
        without_history: selection.without_history,
        recording: engine.past().is_recording(),
        cut: selection.is_cut || engine.past().may_be_cut(since, clock::wall()),
    })
}

async fn writer_name(engine: &Engine, typed: String) -> Result<String, Failure> {
    let member = typed.clone();
    let id = match resolve_with_former(engine, member, "history").await {
        Ok(node) => node.id,
        Err(_) => engine.query(move |node, reporter, now| resolve(node, reporter, now, &typed)).await??.id,
    };
    Ok(engine.query(move |_, reporter, _| reporter.name(&id)).await?)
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
        let Some(last) = keys.last() else { return Ok(selection) };
        start = Bound::Excluded(last.clone());
        keys.retain(|key| pattern.matches(key.root_str()));
        let step = engine.query(move |_, reporter, _| {
            for key in keys {
                selection.add_earlier(&key, &past.timed_writes(&key, clock::wall(), |id| reporter.name(id)));
            }
            selection
        });
        selection = step.await?;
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
        let step = move |node: &Node, reporter: &Reporter, _| {
            let replica = reader::read(node, reporter, Scope::Keys(&pattern))?;
            let mut values = 0;
            for key in
                replica.keys_after(pattern.prefix(), &after).take_while(|key| is_in_range(&pattern, key))
            {
                values += 1;
                if is_listed(&pattern, key.as_str())
                    && let Some(content) = replica.get(&key)
                {
                    values += content.values();
                    selection.add_current(&key, &content, reporter);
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

/// The newest of the writes that a query asks for.
#[derive(Default)]
struct Selection {
    since_unix_ms: u64,
    writer: Option<String>,
    limit: usize,
    /// By timestamp, which is higher than those of all writes that the writer had seen, even within one
    /// millisecond. Equal ones are in the order of the scan, which has the older writes of a key first.
    newest: BTreeMap<(Hlc, u64), KeyChange>,
    bytes: usize,
    /// The newest write that didn't fit. Older ones stay out too, so that the list has no holes.
    dropped: Hlc,
    matches: u64,
    without_history: u64,
    is_cut: bool,
}

impl Selection {
    fn add_earlier(&mut self, key: &Key, writes: &[(Hlc, PastWrite)]) {
        let mut values = writes.iter().filter(|(_, write)| write.what.value().is_some());
        let last_kept = values.nth(PAST_VALUES_MAX - 1);
        self.is_cut |= last_kept.is_some_and(|(_, oldest)| oldest.at_unix_ms >= self.since_unix_ms);
        self.add(key, writes);
    }

    fn add_current(&mut self, key: &Key, content: &KeyContent, reporter: &Reporter) {
        match content {
            KeyContent::Register { siblings, .. } => {
                let timestamps = siblings.iter().map(|sibling| sibling.hlc);
                self.add(key, &Vec::from_iter(timestamps.zip(current_writes(siblings, reporter))));
            }
            KeyContent::Conflict(all) => all.iter().for_each(|it| self.add_current(key, it, reporter)),
            KeyContent::Map(fields) => {
                for (name, content) in fields {
                    let field = key.field(name).expect("a valid path, because the replica has it");
                    self.add_current(&field, content, reporter);
                }
            }
            KeyContent::Counter(_) | KeyContent::Set(_) | KeyContent::Flag => self.without_history += 1,
        }
    }

    /// Adds the `writes` of one key, of which the newest is first.
    fn add(&mut self, key: &Key, writes: &[(Hlc, PastWrite)]) {
        for (at, (hlc, write)) in writes.iter().enumerate().rev() {
            if write.at_unix_ms < self.since_unix_ms || self.writer.is_some() && write.origin != self.writer {
                continue;
            }
            self.matches += 1;
            let deleted = writes.get(at + 1).filter(|_| write.what.value().is_none());
            if *hlc >= self.dropped {
                let change = KeyChange {
                    key: key.root_str().to_owned(),
                    field: key.fields().map(str::to_owned).collect(),
                    write: write.clone(),
                    was: deleted.and_then(|(_, old)| old.what.value().cloned()),
                };
                self.insert(*hlc, change);
            }
        }
    }

    fn insert(&mut self, hlc: Hlc, change: KeyChange) {
        let size = |change: &KeyChange| {
            let value = change.write.what.value().or(change.was.as_ref());
            change.key.len() + value.map_or(0, |value| value.as_bytes().len())
        };
        self.bytes += size(&change);
        self.newest.insert((hlc, self.matches), change);
        while (self.newest.len() > self.limit || self.bytes > CELLS_PAGE_BYTES_MAX)
            && let Some(((hlc, _), oldest)) = self.newest.pop_first()
        {
            self.bytes -= size(&oldest);
            self.dropped = hlc;
        }
    }
}
