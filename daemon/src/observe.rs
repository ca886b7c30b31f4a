//! Turns the node's events into rows of the log, events of the API and changes of a watch.
//!
//! There is no other source for them. The names of events and fields are stable, and the same in the log and the API.

use crate::latest::Latest;
use crate::listeners::Listeners;
use crate::names::Names;
use crate::storage::replaced::file_name;
use chinwag_api::event::Level;
use chinwag_api::{Bytes, CellKind, Change, Count, NodeEvent, TracePath, What, Writes};
use chinwag_base::limits::CHANGE_WAS_BYTES_MAX;
use chinwag_base::{Key, Name, NodeId, WallTime};
use chinwag_crdt::{Kind, Read, Replica};
use chinwag_dht::Event as Record;
use chinwag_gossip::{Event as Gossip, Gossip as Replication, Path};
use chinwag_membership::Event as Membership;
use chinwag_node::{Event, Node};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Turns events into rows, logs them and hands them on.
#[derive(Debug)]
pub(crate) struct Observer {
    names: Names,
    listeners: Listeners,
    latest: Latest,
    /// Recent warnings by name: a peer must not be able to fill the log.
    warnings: BTreeMap<&'static str, Warnings>,
    /// How often each event has happened, logged or not.
    counts: BTreeMap<&'static str, u64>,
}

/// Warnings of one name within the present second.
#[derive(Debug, Default)]
struct Warnings {
    since: WallTime,
    count: u64,
    unsaid: u64,
}

/// Warnings of one name that are logged within a second. The next one has the number of those that were not.
const WARNINGS_PER_SECOND: u64 = 5;

const WRITE_APPLIED: &str = "write.applied";

impl Observer {
    pub(crate) fn new(me: NodeId, name: Name, listeners: Listeners) -> Self {
        let mut names = Names::default();
        names.insert(me, &name);
        Observer {
            names,
            listeners,
            latest: Latest::default(),
            warnings: BTreeMap::new(),
            counts: BTreeMap::new(),
        }
    }

    /// Learns a name from the address book.
    pub(crate) fn knows(&mut self, id: NodeId, name: &Name) {
        self.names.insert(id, name);
    }

    /// Takes the names of all members and former members.
    pub(crate) fn learn_names(&mut self, membership: &chinwag_membership::Membership) {
        for record in membership.records() {
            self.names.insert(record.id(), &record.statement().name);
        }
        let former = membership.former_records().map(|record| (record.id(), &record.statement().name));
        for (id, name) in
            membership.roll().removals().map(|removal| (removal.node(), removal.name())).chain(former)
        {
            if !membership.is_member(&id) {
                self.names.insert(id, name);
                self.names.part(&id);
            }
        }
    }

    /// What people call a node: see [`Names::label`].
    pub(crate) fn name(&self, id: &NodeId) -> String {
        self.names.label(id)
    }

    /// How often each event has happened since the start.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.counts.iter().map(|(event, count)| (*event, *count))
    }

    /// Logs and publishes an event of the node, whose replicated state is `replica`.
    pub(crate) fn node_event(&mut self, at: WallTime, event: &Event, replica: &Replica) {
        if let Event::Membership(Membership::Alive { id, name, .. }) = event {
            self.knows(*id, name);
        }
        if let Event::Gossip(Gossip::Applied { change, path, age_ms }) = event {
            let changes = self.changes(at, change, *path, *age_ms, replica);
            if let Some(dot) = change.dot {
                changes.iter().for_each(|change| self.latest.push(dot, change, *age_ms));
            }
            // The row takes longer to build than the write takes to apply.
            if !is_logged(level_of_write(*path)) && !self.listeners.has_event_readers() {
                *self.counts.entry(WRITE_APPLIED).or_default() += 1;
                return self.listeners.tell_changes(changes);
            }
            return self.tell(at, self.row(event), changes);
        }
        let row = match event {
            Event::Gossip(Gossip::Replaced { .. }) => self.row(event).with("file", file_name(at)),
            _ => self.row(event),
        };
        self.tell(at, row, None);
    }

    /// Notes which of the latest changes have reached all members.
    pub(crate) fn follow(&mut self, now: impl FnOnce() -> WallTime, gossip: &Replication) {
        self.latest.follow(now, gossip);
    }

    /// The latest changes, and which members have them.
    pub(crate) fn latest(&self, limit: usize, node: &Node) -> Writes {
        self.latest.list(limit, node.gossip(), self)
    }

    /// Logs and publishes an event, also one from outside the node: of the network, the disk.
    pub(crate) fn tell(&mut self, at: WallTime, row: Row, changes: impl IntoIterator<Item = Change>) {
        *self.counts.entry(row.event).or_default() += 1;
        let Some(row) = self.within_reason(at, row) else { return };
        log(&row);
        let Row { level, event, fields } = row;
        let event = NodeEvent { at_unix_ms: at.unix_ms(), level, event: event.to_owned(), fields };
        self.listeners.tell(&event, changes);
    }

    /// Drops warnings beyond [`WARNINGS_PER_SECOND`].
    fn within_reason(&mut self, at: WallTime, row: Row) -> Option<Row> {
        // A peer chooses its tags, and how often it changes them.
        if row.level != Level::Warn && row.event != "member.tagged" {
            return Some(row);
        }
        let seen = self.warnings.entry(row.event).or_default();
        if at < seen.since || at >= seen.since.plus_ms(1_000) {
            seen.since = at;
            seen.count = 0;
        }
        seen.count += 1;
        if seen.count > WARNINGS_PER_SECOND {
            seen.unsaid += 1;
            return None;
        }
        match std::mem::take(&mut seen.unsaid) {
            0 => Some(row),
            unsaid => Some(row.with("unsaid", unsaid)),
        }
    }

    fn row(&self, event: &Event) -> Row {
        match event {
            Event::Membership(event) => self.membership(event),
            Event::Gossip(event) => self.gossip(event),
            Event::Dht(event) => self.record(event),
            Event::FrameRefused { from, lane, why } => Row::new(Level::Warn, "frame.refused")
                .with("peer", self.name(from))
                .with("lane", format!("{lane:?}").to_lowercase())
                .with("why", why.to_string()),
        }
    }

    fn refused(&self, event: &'static str, from: &NodeId, why: &impl ToString) -> Row {
        Row::new(Level::Warn, event).with("peer", self.name(from)).with("why", why.to_string())
    }

    fn record(&self, event: &Record) -> Row {
        let about =
            |level, name, key: &chinwag_dht::RecordKey| Row::new(level, name).with("key", key.to_string());
        match event {
            Record::Refused { from, key, why } => {
                let by = from.map_or_else(|| "kademlia".to_owned(), |from| self.name(&from));
                about(Level::Warn, "record.refused", key).with("peer", by).with("why", why.as_str())
            }
            Record::Damaged { key, why } => {
                about(Level::Error, "record.damaged", key).with("why", why.as_str())
            }
            Record::Repaired { key } => about(Level::Info, "record.repaired", key),
            Record::Irreparable { key } => about(Level::Error, "record.irreparable", key),
            Record::ReadRepaired { key, owners } => {
                about(Level::Debug, "record.read_repaired", key).with("owners", *owners as u64)
            }
            Record::HandedOff { to, records } => Row::new(Level::Debug, "record.handed_off")
                .with("to", self.name(to))
                .with("records", *records as u64),
            Record::Dropped { records } => {
                Row::new(Level::Debug, "record.dropped").with("records", *records as u64)
            }
            Record::Expired { records } => {
                Row::new(Level::Debug, "record.expired").with("records", *records as u64)
            }
        }
    }

    fn membership(&self, event: &Membership) -> Row {
        match event {
            Membership::Alive { id, generation, incarnation, .. } => Row::new(Level::Info, "member.alive")
                .with("name", self.name(id))
                .with("inc", incarnation.get())
                .with("generation", generation.to_string()),
            Membership::Tagged { id, tags, .. } => {
                let tags: Vec<String> = tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
                Row::new(Level::Info, "member.tagged")
                    .with("name", self.name(id))
                    .with("tags", tags.join(" "))
            }
            Membership::Suspect { id, incarnation, by, phi, .. } => Row::new(Level::Info, "member.suspect")
                .with("name", self.name(id))
                .with("by", self.name(by))
                .with("phi", tenths(*phi))
                .with("inc", incarnation.get()),
            Membership::Down { id, incarnation, by, phi, unverified, .. } => {
                Row::new(Level::Info, "member.down")
                    .with("name", self.name(id))
                    .with("by", self.name(by))
                    .with("phi", tenths(*phi))
                    .with("inc", incarnation.get())
                    .with("unverified", *unverified)
            }
            Membership::Stopped { id, .. } => {
                Row::new(Level::Info, "member.stopped").with("name", self.name(id))
            }
            Membership::Granted { name, role, .. } => Row::new(Level::Info, "member.granted")
                .with("name", name.to_string())
                .with("role", role.to_string()),
            Membership::Evicted { name, by, .. } => Row::new(Level::Warn, "member.evicted")
                .with("name", name.to_string())
                .with("by", self.name(by)),
            Membership::Left { name, .. } => Row::new(Level::Info, "member.left").with("name", name.as_str()),
            Membership::Expired { name, .. } => {
                Row::new(Level::Info, "member.expired").with("name", name.as_str())
            }
            Membership::SelfRefuted { incarnation } => {
                Row::new(Level::Info, "self.refuted").with("inc", incarnation.get())
            }
            Membership::SelfStalled { ms } => Row::new(Level::Info, "self.stalled").with("ms", *ms),
            Membership::NameConflict { name, first, second } => Row::new(Level::Warn, "member.name_conflict")
                .with("name", name.as_str())
                .with("first", first.short())
                .with("second", second.short()),
            Membership::Conflict { generation } => {
                Row::new(Level::Error, "self.conflict").with("generation", generation.to_string())
            }
            Membership::Outdated { generation } => {
                Row::new(Level::Warn, "self.outdated").with("generation", generation.to_string())
            }
            Membership::RecordRefused { from, about, why } => Row::new(Level::Warn, "record.refused")
                .with("peer", self.name(from))
                .with("name", self.name(about))
                .with("why", why.to_string()),
            Membership::FrameRefused { from, why } => self.refused("frame.refused", from, why),
            Membership::Knocked { peer } => {
                Row::new(Level::Debug, "knock.sent").with("peer", self.name(peer))
            }
            Membership::Denied { peer, why } => self.refused("grant.refused", peer, why),
            Membership::Diverged { peer, digest } => Row::new(Level::Debug, "view.diverged")
                .with("peer", self.name(peer))
                .with("digest", digest.to_string()),
        }
    }

    fn gossip(&self, event: &Gossip) -> Row {
        match event {
            Gossip::Applied { change, path, age_ms } => {
                let level = level_of_write(*path);
                let (path, from) = arrival(*path);
                let row = Row::new(level, WRITE_APPLIED).with("key", change.key.to_string());
                // A whole cell does not show which write removed something.
                let row = match change.dot {
                    Some(dot) => row.with("origin", self.name(&dot.replica.node)).with("dot", dot_text(&dot)),
                    None => row,
                };
                let row = row.with("age_ms", *age_ms).with("path", json!(path)).with_effect(&change.what);
                match from {
                    Some(peer) => row.with("from", self.name(&peer)),
                    None => row,
                }
            }
            Gossip::ExchangeDone { peer, equal, sent, received, after } => {
                let level = if *equal { Level::Trace } else { Level::Debug };
                Row::new(level, "sync.round")
                    .with("peer", self.name(peer))
                    .with("equal", *equal)
                    .with("sent", *sent)
                    .with("received", *received)
                    .with("ms", millis(after))
            }
            Gossip::ExchangeAbandoned { peer, why } => Row::new(Level::Debug, "sync.abandoned")
                .with("peer", self.name(peer))
                .with("why", format!("{why:?}").to_lowercase()),
            Gossip::Converged { digest, members, after } => Row::new(Level::Info, "converged")
                .with("digest", digest.to_string())
                .with("members", *members)
                .with("ms", millis(after)),
            Gossip::Partial { digest, members, missing } => Row::new(Level::Info, "sync.partial")
                .with("members", *members)
                .with("of", members + missing.len())
                .with("missing", missing.iter().map(|id| self.name(id)).collect::<Vec<_>>().join(","))
                .with("digest", digest.to_string()),
            Gossip::Stuck { peer, they_lack, we_lack, after } => Row::new(Level::Warn, "sync.stuck")
                .with("peer", self.name(peer))
                .with("they_lack", *they_lack)
                .with("we_lack", *we_lack)
                .with("ms", millis(after)),
            Gossip::Diverged { digest } => {
                Row::new(Level::Debug, "diverged").with("digest", digest.to_string())
            }
            Gossip::Behind { peer, ops } => {
                Row::new(Level::Debug, "behind").with("peer", self.name(peer)).with("ops", *ops)
            }
            Gossip::Corrupt { peer, ours, theirs } => Row::new(Level::Error, "state.corrupt")
                .with("peer", self.name(peer))
                .with("ours", ours.to_string())
                .with("theirs", theirs.to_string()),
            Gossip::ClockAhead { peer, ms } => {
                Row::new(Level::Warn, "clock.ahead").with("peer", self.name(peer)).with("ms", *ms)
            }
            Gossip::EntryRefused { from, dot, why } => Row::new(Level::Warn, "entry.refused")
                .with("peer", self.name(from))
                .with("dot", dot_text(dot))
                .with("why", why.as_str()),
            Gossip::CellsComing { from, cells, of } => {
                let row = Row::new(Level::Info, "state.coming").with("peer", self.name(from));
                let row = row.with("cells", *cells);
                match of {
                    Some(of) => row.with("of", *of),
                    None => row,
                }
            }
            Gossip::CellsDone { from, cells, after } => Row::new(Level::Info, "state.came")
                .with("peer", self.name(from))
                .with("cells", *cells)
                .with("ms", millis(after)),
            Gossip::CellsLost { keys } => {
                let some: Vec<String> = keys.iter().take(16).map(|key| key.to_string()).collect();
                Row::new(Level::Error, "cells.lost").with("count", keys.len()).with("keys", some.join(" "))
            }
            Gossip::Replaced { from, keys, overwritten } => {
                // After each long absence there are newer values.
                let level = if *keys > 0 { Level::Warn } else { Level::Info };
                let row = Row::new(level, "state.replaced").with("peer", self.name(from));
                row.with("keys", *keys).with("overwritten", *overwritten)
            }
            Gossip::CellsRefused { from, why } => self.refused("state.refused", from, why),
            Gossip::Forked { dot } => Row::new(Level::Error, "write.forked")
                .with("author", self.name(&dot.replica.node))
                .with("dot", dot_text(dot)),
            Gossip::Skipped { from, to } => {
                Row::new(Level::Warn, "writes.skipped").with("from", *from).with("to", *to)
            }
            Gossip::CheckpointFailed { cells, why } => {
                Row::new(Level::Error, "checkpoint.failed").with("cells", *cells).with("why", why.as_str())
            }
            Gossip::MessageRefused { from, why } => self.refused("frame.refused", from, why),
            Gossip::Overflow { from, entries } => Row::new(Level::Warn, "entries.dropped")
                .with("peer", self.name(from))
                .with("entries", *entries),
            Gossip::StorageFailed { entries, why } => {
                Row::new(Level::Error, "storage.failed").with("entries", *entries).with("why", why.as_str())
            }
        }
    }

    /// What a client sees of a change. All that a commit makes visible becomes visible at once, so where concurrent writes met,
    /// the value is the one that `replica` shows now.
    fn changes(
        &self,
        at: WallTime,
        change: &chinwag_crdt::Change,
        path: Path,
        age_ms: u64,
        replica: &Replica,
    ) -> Vec<Change> {
        use chinwag_crdt::What as From;
        let mut was: Vec<Bytes> = Vec::new();
        let (mut is_concurrent, mut deleted) = (false, None);
        let whats = match &change.what {
            From::Set { value, was: replaced, concurrent: false, .. } => {
                was = replaced.iter().map(Bytes::from).collect();
                vec![What::Set { value: value.into() }]
            }
            From::Set { value, was: replaced, .. } => {
                is_concurrent = true;
                vec![merged(replica, &change.key, replaced.iter().chain([value]), &mut was)]
            }
            From::Deleted { kind: Kind::Register, was: gone, survives: true } => {
                is_concurrent = true;
                vec![merged(replica, &change.key, gone, &mut was)]
            }
            From::Deleted { kind: Kind::Set, was: gone, survives: true } => {
                gone.iter().map(|element| What::Rm { value: element.into() }).collect()
            }
            From::Deleted { kind: Kind::Flag, .. } => vec![What::Disable {}],
            From::Deleted { kind, was: gone, .. } => {
                // A later write of the same commit may have begun it anew, and has a change of its own.
                deleted = Some(cell_kind(*kind));
                was = gone.iter().map(Bytes::from).collect();
                vec![What::Del {}]
            }
            From::Incremented { by, total } => vec![What::Incr { by: Count(*by), count: Count(*total) }],
            // Increments that the reset had not seen are left.
            From::Reset { taken, total } if replica.kinds(&change.key).contains(&Kind::Counter) => {
                vec![What::Incr { by: Count(taken.saturating_neg()), count: Count(*total) }]
            }
            From::Reset { .. } => vec![What::Del {}],
            From::Added { element } => vec![What::Add { value: element.into() }],
            From::Removed { element } => vec![What::Rm { value: element.into() }],
            From::Enabled => vec![What::Enable {}],
            From::NoEffect => return Vec::new(),
        };
        let mut room = CHANGE_WAS_BYTES_MAX;
        was.retain(|value| {
            let fits = value.as_bytes().len() <= room;
            room = if fits { room - value.as_bytes().len() } else { 0 };
            fits
        });
        let origin = match (change.dot, path) {
            (Some(dot), _) => self.name(&dot.replica.node),
            (None, Path::Joined { from }) => self.name(&from),
            (None, _) => String::new(),
        };
        let kinds: Vec<CellKind> = replica.kinds(&change.key).into_iter().map(cell_kind).collect();
        let told = |what: What| Change {
            at_unix_ms: at.unix_ms(),
            key: change.key.root_str().to_owned(),
            field: change.key.fields().map(str::to_owned).collect(),
            beside: kinds
                .iter()
                .copied()
                .filter(|kind| ![what.kind(), deleted].contains(&Some(*kind)))
                .collect(),
            what,
            origin: origin.clone(),
            age_ms,
            // Where there are several changes, it is empty.
            was: std::mem::take(&mut was),
            concurrent: is_concurrent,
            position: None,
        };
        whats.into_iter().map(told).collect()
    }
}

/// What a register shows now that concurrent writes have met in it. The values that it does not show are added to `was`.
fn merged<'a>(
    replica: &Replica,
    key: &Key,
    gone: impl IntoIterator<Item = &'a chinwag_base::Value>,
    was: &mut Vec<Bytes>,
) -> What {
    let reads = match replica.get(key) {
        Some(Read::Conflict(reads)) => reads,
        read => read.into_iter().collect(),
    };
    let register = reads.into_iter().find_map(|read| match read {
        Read::Register { value, siblings } => Some((value, siblings)),
        _ => None,
    });
    let (winner, siblings) = register.map_or_else(Default::default, |(value, all)| (Some(value), all));
    for value in gone.into_iter().cloned().chain(siblings.into_iter().map(|sibling| sibling.value)) {
        let bytes = Bytes::from(&value);
        if Some(value) != winner && !was.contains(&bytes) {
            was.push(bytes);
        }
    }
    match winner {
        Some(value) => What::Merge { value: (&value).into() },
        // A later write of the same commit has deleted it.
        None => What::Del {},
    }
}

/// The name that the API has for a type.
pub(crate) const fn cell_kind(kind: Kind) -> CellKind {
    match kind {
        Kind::Register => CellKind::Register,
        Kind::Counter => CellKind::Counter,
        Kind::Set => CellKind::Set,
        Kind::Flag => CellKind::Flag,
        Kind::Map => CellKind::Map,
    }
}

/// How a write arrived, and from which member.
pub(crate) const fn arrival(path: Path) -> (TracePath, Option<NodeId>) {
    match path {
        Path::Local => (TracePath::Local, None),
        Path::Pushed { by } => (TracePath::Pushed, Some(by)),
        Path::Relayed { by } => (TracePath::Relayed, Some(by)),
        Path::Synced { from } => (TracePath::Synced, Some(from)),
        Path::Joined { from } => (TracePath::Joined, Some(from)),
    }
}

/// One row of the log.
#[derive(Debug)]
pub(crate) struct Row {
    level: Level,
    event: &'static str,
    fields: Map<String, Value>,
}

impl Row {
    pub(crate) fn new(level: Level, event: &'static str) -> Self {
        Row { level, event, fields: Map::new() }
    }

    #[cfg(test)]
    pub(crate) fn fields(&self) -> &Map<String, Value> {
        &self.fields
    }

    pub(crate) fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.fields.insert(name.to_owned(), value.into());
        self
    }
}

/// Writes a row to `tracing`, under the target `chinwag`, with its fields as JSON. The log's own formatters take them apart
/// again.
fn log(row: &Row) {
    // Levels of `tracing` are static, hence a macro.
    macro_rules! at {
        ($level:ident) => {
            tracing::event!(target: "chinwag", tracing::Level::$level, event = row.event, fields = %json!(row.fields))
        };
    }
    match row.level {
        Level::Trace => at!(TRACE),
        Level::Debug => at!(DEBUG),
        Level::Info => at!(INFO),
        Level::Warn => at!(WARN),
        Level::Error => at!(ERROR),
    }
}

/// Whether the log may want rows of this level.
fn is_logged(level: Level) -> bool {
    let level = match level {
        Level::Trace => tracing::Level::TRACE,
        Level::Debug => tracing::Level::DEBUG,
        Level::Info => tracing::Level::INFO,
        Level::Warn => tracing::Level::WARN,
        Level::Error => tracing::Level::ERROR,
    };
    level <= tracing::level_filters::LevelFilter::current()
}

/// At `info` a write is one row at its origin; the other members log that they converged.
fn level_of_write(path: Path) -> Level {
    if path == Path::Local { Level::Info } else { Level::Debug }
}

/// A dot as text.
pub(crate) fn dot_text(dot: &chinwag_crdt::Dot) -> String {
    format!("{}.{}:{}", dot.replica.node.short(), dot.replica.generation, dot.counter)
}

fn tenths(phi: f64) -> Value {
    json!((phi * 10.0).round() / 10.0)
}

fn millis(d: &std::time::Duration) -> Value {
    json!((d.as_secs_f64() * 10_000.0).round() / 10.0)
}

#[cfg(test)]
mod mirror;

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Keypair;

    #[test]
    fn a_flood_of_warnings_is_counted_and_not_logged() {
        let listeners = Listeners::new(1);
        let mut told = listeners.events();
        let id = Keypair::from_secret([1; 32]).id();
        let mut observer = Observer::new(id, "alpha".parse().unwrap(), listeners);
        let at = WallTime::from_unix_ms(1_000_000);
        let warn = || Row::new(Level::Warn, "grant.refused");
        (0..100).for_each(|_| observer.tell(at, warn(), None));
        observer.tell(at, Row::new(Level::Warn, "clock.ahead"), None);
        observer.tell(at, Row::new(Level::Info, "member.alive"), None);
        observer.tell(at.plus_ms(1_000), warn(), None);
        let rows: Vec<_> = std::iter::from_fn(|| told.try_next()).map(Result::unwrap).collect();
        assert_eq!(rows.len() as u64, WARNINGS_PER_SECOND + 3);
        let last: NodeEvent = serde_json::from_str(rows.last().unwrap().json()).unwrap();
        assert_eq!(last.fields["unsaid"], 95);
    }
}
