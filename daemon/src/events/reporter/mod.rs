//! Turns the node's events into rows of the log, events of the API and changes of a watch.
//!
//! There is no other source for them. The names of events and fields are stable, and the same in the log and the API.

mod absences;
mod effect;
mod hidden;
mod latest;
mod throttle;
mod writes;

use crate::events::names::Names;
use crate::events::reporter::effect::op;
use crate::events::reporter::latest::Latest;
use crate::events::{EventSink, LogEvent};
use crate::store::convert::{cell_kind, dot_text};
use crate::store::state::replaced::file_name;
use absences::Absences;
use chinwag_api::event::Level;
use chinwag_api::{Bytes, CellKind, Change, Count, TracePath, What, Writes};
use chinwag_base::limits::CHANGE_WAS_BYTES_MAX;
use chinwag_base::{Incarnation, Key, Moment, Name, NodeId, WallTime};
use chinwag_crdt::{Kind, Read, Replica};
use chinwag_dht::Event as Record;
use chinwag_gossip::{Event as Gossip, Gossip as Replication, Path};
use chinwag_membership::Event as Membership;
use chinwag_node::{Event, Node};
use hidden::Hidden;
use serde_json::{Value, json};
use writes::WriteLog;

/// Turns events into rows, logs them and hands them on.
#[derive(Debug)]
pub(crate) struct Reporter {
    names: Names,
    log: EventSink,
    latest: Latest,
    hidden: Hidden,
    absences: Absences,
    writes: WriteLog,
    /// Whether events have values and generations, which the checkers of tests need. A generation would help to guess a short
    /// value from two digests.
    is_private: bool,
}

const WRITE_APPLIED: &str = "write.applied";

impl Reporter {
    pub(crate) fn new(me: NodeId, name: Name, log: EventSink, is_private: bool) -> Self {
        let mut names = Names::default();
        names.insert(me, &name);
        let (latest, absences, writes) = (Latest::default(), Absences::default(), WriteLog::new(log.clone()));
        Reporter { names, log, latest, hidden: Hidden::default(), absences, writes, is_private }
    }

    /// Notes the members that a starting node remembers: they aren't new when they appear.
    pub(crate) fn start(&mut self, now: Moment, membership: &chinwag_membership::Membership) {
        self.absences = Absences::new(now, membership);
    }

    /// Learns a member's name.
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
        self.log.counts().into_iter()
    }

    /// Logs and publishes an event of the node.
    pub(crate) fn node_event(&mut self, now: Moment, at: WallTime, event: &Event, node: &Node) {
        let replica = node.gossip().replica();
        match event {
            Event::Gossip(Gossip::Applied { change, path, age_ms }) => {
                let changes = self.applied(at, change, *path, *age_ms, replica);
                if let Some(dot) = change.dot {
                    changes.iter().for_each(|change| self.latest.push(dot, change, *age_ms));
                }
                self.log.bus().tell_changes(changes);
                // The row takes longer to build than the write takes to apply.
                if self.log.is_enabled(Level::Debug) {
                    self.log.emit_at(at, self.row(event));
                } else {
                    self.log.count(WRITE_APPLIED);
                }
                self.writes.applied((now, at), change, (*path, *age_ms), replica, &self.names);
            }
            Event::Gossip(Gossip::Toggled { key, stored }) => {
                let changes = self.toggled(at, key, stored, replica);
                self.tell(at, self.row(event), changes);
            }
            Event::Gossip(gossip) => {
                if matches!(gossip, Gossip::CaughtUp { .. } | Gossip::Converged { .. }) {
                    self.log_heard_again(now, at, node);
                }
                let row = match gossip {
                    Gossip::Replaced { .. } => self.row(event).with("file", file_name(at)),
                    Gossip::Converged { .. } => self.row(event).with_after("of", "keys", replica.len()),
                    _ => self.row(event),
                };
                self.writes.event((now, at), gossip, row, replica, &self.names);
            }
            Event::Membership(membership) => {
                if let Membership::Alive { id, name, .. } = membership {
                    self.knows(*id, name);
                }
                let row = self.row(event);
                let row = self.absences.describe(now, membership, row, node.membership(), &self.names);
                self.log.emit_at(at, row);
            }
            Event::Dht(_) | Event::FrameRefused { .. } => self.log.emit_at(at, self.row(event)),
        }
        if let Event::Gossip(Gossip::Converged { .. } | Gossip::Partial { .. }) = event {
            self.absences.has_met_overlay(node.membership());
        }
    }

    /// Logs the members that are silent without a verdict, or no longer. Call it once a second.
    pub(crate) fn check_silence(&mut self, now: Moment, at: WallTime, node: &Node) {
        self.log_heard_again(now, at, node);
        let rows = self.absences.newly_unreachable(now, node.membership(), &self.names);
        rows.into_iter().for_each(|row| self.log.emit_at(at, row));
    }

    fn log_heard_again(&mut self, now: Moment, at: WallTime, node: &Node) {
        let rows = self.absences.heard_again(now, node.membership(), &self.names);
        rows.into_iter().for_each(|row| self.log.emit_at(at, row));
    }

    /// Logs the lines that were held back and are due. Call it after the node's outputs, and at [`Reporter::next_deadline`].
    pub(crate) fn flush(&mut self, now: Moment, at: impl FnOnce() -> WallTime, node: &Node) {
        if self.writes.is_due(now) {
            self.writes.flush((now, at()), node.gossip().replica(), &self.names);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        self.writes.next_deadline()
    }

    /// Logs all lines that were held back, because the node stops.
    pub(crate) fn close(&mut self, now: Moment, at: WallTime, node: &Node) {
        self.writes.close((now, at), node.gossip().replica(), &self.names);
    }

    /// Notes which of the latest changes have reached all members.
    pub(crate) fn follow(&mut self, now: impl FnOnce() -> WallTime, gossip: &Replication) {
        self.latest.follow(now, gossip);
    }

    /// The latest changes, and which members have them.
    pub(crate) fn latest(&self, limit: usize, node: &Node) -> Writes {
        self.latest.list(limit, node.gossip(), self)
    }

    /// Logs and publishes an event from outside the node: of the network, the disk.
    pub(crate) fn tell(&mut self, at: WallTime, row: LogEvent, changes: impl IntoIterator<Item = Change>) {
        self.log.bus().tell_changes(changes);
        self.log.emit_at(at, row);
    }

    fn row(&self, event: &Event) -> LogEvent {
        match event {
            Event::Membership(event) => self.membership(event),
            Event::Gossip(event) => self.gossip(event),
            Event::Dht(event) => self.record(event),
            Event::FrameRefused { from, lane, why } => LogEvent::new(Level::Warn, "frame.refused")
                .with("peer", self.name(from))
                .with("lane", format!("{lane:?}").to_lowercase())
                .with("why", why.to_string()),
        }
    }

    fn refused(&self, event: &'static str, from: &NodeId, why: &impl ToString) -> LogEvent {
        LogEvent::new(Level::Warn, event).with("peer", self.name(from)).with("why", why.to_string())
    }

    fn record(&self, event: &Record) -> LogEvent {
        let about = |level, name, key: &chinwag_dht::RecordKey| {
            LogEvent::new(level, name).with("key", key.to_string())
        };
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
            Record::HandedOff { to, records } => LogEvent::new(Level::Debug, "record.handed_off")
                .with("to", self.name(to))
                .with("records", *records as u64),
            Record::Dropped { records } => {
                LogEvent::new(Level::Debug, "record.dropped").with("records", *records as u64)
            }
            Record::Expired { records } => {
                LogEvent::new(Level::Debug, "record.expired").with("records", *records as u64)
            }
        }
    }

    fn member(&self, level: Level, event: &'static str, id: &NodeId, incarnation: &Incarnation) -> LogEvent {
        LogEvent::about(level, event, id, &self.names)
            .with_some("inc", self.is_private.then(|| incarnation.get()))
    }

    fn membership(&self, event: &Membership) -> LogEvent {
        match event {
            Membership::Alive { id, generation, incarnation, .. } => {
                let row = self.member(Level::Info, "member.alive", id, incarnation);
                row.with_some("generation", self.is_private.then(|| generation.to_string()))
            }
            Membership::Tagged { id, tags, .. } => {
                let tags: Vec<String> = tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
                LogEvent::new(Level::Info, "member.tagged")
                    .with("name", self.name(id))
                    .with("tags", tags.join(" "))
            }
            Membership::Suspect { id, incarnation, by, phi, .. } => self
                .member(Level::Warn, "member.suspect", id, incarnation)
                .with("phi", tenths(*phi))
                .with("by", self.name(by)),
            Membership::Down { id, incarnation, by, phi, unverified, .. } => self
                .member(Level::Warn, "member.down", id, incarnation)
                .with("phi", tenths(*phi))
                .with("by", self.name(by))
                .with_some("unverified", unverified.then_some(true)),
            Membership::Stopped { id, .. } => LogEvent::about(Level::Info, "member.stopped", id, &self.names),
            Membership::Granted { name, role, .. } => LogEvent::new(Level::Info, "member.granted")
                .with("name", name.to_string())
                .with("role", role.to_string()),
            Membership::Evicted { name, by, .. } => LogEvent::new(Level::Warn, "member.evicted")
                .with("name", name.to_string())
                .with("by", self.name(by)),
            Membership::Left { name, .. } => {
                LogEvent::new(Level::Info, "member.left").with("name", name.as_str())
            }
            Membership::Expired { name, .. } => {
                LogEvent::new(Level::Info, "member.expired").with("name", name.as_str())
            }
            Membership::SelfRefuted { incarnation } => {
                LogEvent::new(Level::Info, "self.refuted").with("inc", incarnation.get())
            }
            Membership::SelfStalled { ms } => {
                LogEvent::new(Level::Info, "self.stalled").with("lasted_ms", *ms)
            }
            Membership::NameConflict { name, first, second } => {
                LogEvent::new(Level::Warn, "member.name_conflict")
                    .with("name", name.as_str())
                    .with("first", first.short())
                    .with("second", second.short())
            }
            Membership::Conflict { generation } => {
                LogEvent::new(Level::Error, "self.conflict").with("generation", generation.to_string())
            }
            Membership::Outdated { generation } => {
                LogEvent::new(Level::Warn, "self.outdated").with("generation", generation.to_string())
            }
            Membership::RecordRefused { from, about, why } => LogEvent::new(Level::Warn, "record.refused")
                .with("peer", self.name(from))
                .with("name", self.name(about))
                .with("why", why.to_string()),
            Membership::FrameRefused { from, why } => self.refused("frame.refused", from, why),
            Membership::Knocked { peer } => {
                LogEvent::new(Level::Debug, "knock.sent").with("peer", self.name(peer))
            }
            Membership::Denied { peer, why } => self.refused("grant.refused", peer, why),
            Membership::Diverged { peer, digest } => LogEvent::new(Level::Debug, "view.diverged")
                .with("peer", self.name(peer))
                .with("digest", short(digest)),
        }
    }

    fn gossip(&self, event: &Gossip) -> LogEvent {
        match event {
            Gossip::Applied { change, path, age_ms } => {
                let (path, from) = arrival(*path);
                let row = LogEvent::new(Level::Debug, WRITE_APPLIED).with("key", change.key.to_string());
                // A whole cell does not show which write removed something.
                let row = match change.dot {
                    Some(dot) => row.with("origin", self.name(&dot.replica.node)).with("dot", dot_text(&dot)),
                    None => row,
                };
                let row = row.with("age_ms", *age_ms).with("path", json!(path)).with("op", op(&change.what));
                let row = if self.is_private { row.with_effect(&change.what) } else { row };
                match from {
                    Some(peer) => row.with("from", self.name(&peer)),
                    None => row,
                }
            }
            Gossip::Toggled { key, .. } => {
                LogEvent::new(Level::Trace, "lease.toggled").with("key", key.to_string())
            }
            Gossip::ExchangeDone { peer, equal, sent, received, after } => {
                let level = if *equal { Level::Trace } else { Level::Debug };
                LogEvent::new(level, "sync.round")
                    .with("peer", self.name(peer))
                    .with("equal", *equal)
                    .with("sent", *sent)
                    .with("received", *received)
                    .with("took_ms", millis(after))
            }
            Gossip::ExchangeAbandoned { peer, why } => LogEvent::new(Level::Debug, "sync.abandoned")
                .with("peer", self.name(peer))
                .with("why", format!("{why:?}").to_lowercase()),
            Gossip::Partial { digest, members, missing } => LogEvent::new(Level::Info, "sync.partial")
                .with("members", *members)
                .with("of", members + missing.len())
                .with_names("missing", missing, &self.names)
                .with("digest", short(digest)),
            Gossip::Stuck { peer, they_lack, we_lack, after } => LogEvent::new(Level::Warn, "sync.stuck")
                .with("peer", self.name(peer))
                .with("they_lack", *they_lack)
                .with("we_lack", *we_lack)
                .with("lasted_ms", millis(after)),
            Gossip::CatchUpBegan => LogEvent::new(Level::Debug, "sync.began"),
            Gossip::CaughtUp { peers, received, sent, by_cells, after } => {
                let level = if (*received, *sent) == (0, 0) { Level::Debug } else { Level::Info };
                LogEvent::new(level, "sync.done")
                    .with_names("peer", peers, &self.names)
                    .with("received", *received)
                    .with("sent", *sent)
                    .with("by", if *by_cells { "state-transfer" } else { "anti-entropy" })
                    .with("took_ms", millis(after))
            }
            Gossip::Converged { digest, members, after } => LogEvent::new(Level::Info, "converged")
                .with("members", *members)
                .with("of", *members)
                .with("digest", short(digest))
                .with("after_ms", millis(after)),
            Gossip::Diverged { digest } => {
                LogEvent::new(Level::Debug, "diverged").with("digest", short(digest))
            }
            Gossip::Behind { peer, ops } => {
                LogEvent::new(Level::Debug, "behind").with("peer", self.name(peer)).with("ops", *ops)
            }
            Gossip::Corrupt { peer, ours, theirs } => LogEvent::new(Level::Error, "state.corrupt")
                .with("peer", self.name(peer))
                .with("ours", short(ours))
                .with("theirs", short(theirs)),
            Gossip::ClockAhead { peer, ms } => {
                LogEvent::new(Level::Warn, "clock.ahead").with("peer", self.name(peer)).with("ahead_ms", *ms)
            }
            Gossip::EntryRefused { from, dot, why } => LogEvent::new(Level::Warn, "entry.refused")
                .with("peer", self.name(from))
                .with("dot", dot_text(dot))
                .with("why", why.as_str()),
            Gossip::CellsComing { from, cells, of } => {
                let row = LogEvent::new(Level::Info, "state.coming").with("peer", self.name(from));
                let row = row.with("cells", *cells);
                match of {
                    Some(of) => row.with("of", *of),
                    None => row,
                }
            }
            Gossip::CellsDone { from, cells, after } => LogEvent::new(Level::Info, "state.came")
                .with("peer", self.name(from))
                .with("cells", *cells)
                .with("took_ms", millis(after)),
            Gossip::CellsLost { keys } => {
                let some: Vec<String> = keys.iter().take(16).map(|key| key.to_string()).collect();
                LogEvent::new(Level::Error, "cells.lost")
                    .with("count", keys.len())
                    .with("keys", some.join(" "))
            }
            Gossip::Replaced { from, keys, overwritten } => {
                // After each long absence there are newer values.
                let level = if *keys > 0 { Level::Warn } else { Level::Info };
                let row = LogEvent::new(level, "state.replaced").with("peer", self.name(from));
                row.with("keys", *keys).with("overwritten", *overwritten)
            }
            Gossip::CellsRefused { from, why } => self.refused("state.refused", from, why),
            Gossip::Forked { dot } => LogEvent::new(Level::Error, "write.forked")
                .with("author", self.name(&dot.replica.node))
                .with("dot", dot_text(dot)),
            Gossip::Skipped { from, to } => {
                LogEvent::new(Level::Warn, "writes.skipped").with("from", *from).with("to", *to)
            }
            Gossip::CheckpointFailed { cells, why } => LogEvent::new(Level::Error, "checkpoint.failed")
                .with("cells", *cells)
                .with("why", why.as_str()),
            Gossip::MessageRefused { from, why } => self.refused("frame.refused", from, why),
            Gossip::Overflow { from, entries } => LogEvent::new(Level::Warn, "entries.dropped")
                .with("peer", self.name(from))
                .with("entries", *entries),
            Gossip::StorageFailed { entries, why } => LogEvent::new(Level::Error, "storage.failed")
                .with("entries", *entries)
                .with("why", why.as_str()),
        }
    }

    /// What a client sees of an applied entry or cell.
    fn applied(
        &mut self,
        at: WallTime,
        change: &chinwag_crdt::Change,
        path: Path,
        age_ms: u64,
        replica: &Replica,
    ) -> Vec<Change> {
        let instead = self.hidden.applied(change, replica);
        let visible = instead.as_deref().unwrap_or(std::slice::from_ref(change));
        visible.iter().flat_map(|change| self.changes(at, change, path, age_ms, replica)).collect()
    }

    /// What a client sees when values are hidden or shown again. That is this member's decision, so it is the origin.
    fn toggled(&mut self, at: WallTime, key: &Key, stored: &[Read], replica: &Replica) -> Vec<Change> {
        let visible = self.hidden.toggled(key, stored, replica);
        let changes = visible.iter().flat_map(|change| self.changes(at, change, Path::Local, 0, replica));
        changes.map(|change| Change { origin: self.name(&replica.me().node), ..change }).collect()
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

/// A digest as `status` and `members` show it.
fn short(digest: &chinwag_base::Digest) -> String {
    format!("{digest:#}")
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
mod tests;
