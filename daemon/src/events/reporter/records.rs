//! The default log's lines about files, and about conflicts of records.
//!
//! A put of a record may replace concurrent values in a second round. So a conflict is logged once the
//! changes of its record have settled.

use super::writes::{Attribution, authors, key_fields, siblings_command};
use crate::events::LogEvent;
use crate::roster::Names;
use chinwag_base::limits::LOG_PENDING_MAX;
use chinwag_base::{FileName, Key, Moment, ReplicaId, WallTime};
use chinwag_crdt::{Change, ChangeKind, KeyContent, Replica, Sibling};
use chinwag_dht::{Event, RecordKey};
use chinwag_gossip::Path;
use chinwag_node::{Node, files};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Changes have settled after this time without another one.
const SETTLE_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct RecordLog {
    /// Whether any change is yet to be looked at.
    has_changed: bool,
    /// Records that were in conflict after a change, with its time.
    records: BTreeMap<Key, Moment>,
    /// Names of files that have a new version.
    files: BTreeSet<FileName>,
    last_put: Option<FilePut>,
}

/// The write that has named a version of a file. The same batch then removes the earlier versions.
#[derive(Debug)]
struct FilePut {
    writer: Option<ReplicaId>,
    name: FileName,
    version: Key,
}

impl RecordLog {
    pub(super) fn on_event(&mut self, (now, at): (Moment, WallTime), event: &Event, node: &Node) {
        if let Event::Stored { key, .. } = event
            && conflict(key, at, node).is_some()
        {
            self.records.extend((self.records.len() < LOG_PENDING_MAX).then(|| (key.clone(), now)));
            self.has_changed = true;
        }
    }

    /// Returns the line for a change of a file's register, if the change puts or removes the file.
    pub(super) fn on_applied(
        &mut self,
        change: &Change,
        path: Path,
        (from, by): Attribution,
        replica: &Replica,
    ) -> Option<LogEvent> {
        let writer = change.dot.map(|dot| dot.replica);
        let named_by = |value| files::named_by(&change.key, value);
        let (ChangeKind::Set { was, .. } | ChangeKind::Deleted { was, .. }) = change.visible() else {
            return None;
        };

        if let ChangeKind::Set { value, .. } = change.visible()
            && let Some((name, size)) = named_by(value)
        {
            self.files.extend((self.files.len() < LOG_PENDING_MAX).then(|| name.clone()));
            self.has_changed = true;
            self.last_put = Some(FilePut { writer, name: name.clone(), version: change.key.clone() });
            return Some(LogEvent::FilePut { name: name.into(), bytes: size, from, by });
        }

        let (name, _) = was.iter().find_map(named_by)?;
        // A put also removes the versions that it replaces. The replica can't show that, because it may have
        // later puts and removals of the same commit. But it must serve for changes that arrive out of order.
        let is_replaced = if matches!(path, Path::Transferred { .. }) || change.overwritten.is_some() {
            !files::versions(replica, &name).is_empty()
        } else {
            let put = self.last_put.as_ref();
            put.is_some_and(|put| put.writer == writer && put.name == name && put.version != change.key)
        };
        (!is_replaced).then(|| LogEvent::FileRemoved { name: name.into(), from, by })
    }

    /// Returns the lines for the conflicts that still exist, if they have settled
    /// at `now`, or all of them without it.
    pub(super) fn flush(
        &mut self,
        (now, at): (Option<Moment>, WallTime),
        node: &Node,
        names: &Names,
    ) -> Vec<LogEvent> {
        if !self.has_changed {
            return Vec::new();
        }

        let has_settled = |changed: Moment| now.is_none_or(|now| now.since(changed) >= SETTLE_TIME);
        let line = |(key, _)| {
            let (shown, also) = authors(&conflict(&key, at, node)?, names);
            let command = siblings_command(&key, "dht get", "dht ls");
            let (key, field) = key_fields(&key);
            Some(LogEvent::RecordConflict { key, field, shown, also, r#try: command })
        };
        let (settled, unsettled): (BTreeMap<Key, Moment>, _) =
            std::mem::take(&mut self.records).into_iter().partition(|(_, at)| has_settled(*at));
        self.records = unsettled;
        let mut lines: Vec<_> = settled.into_iter().filter_map(line).collect();
        self.has_changed = !self.records.is_empty();

        for name in &std::mem::take(&mut self.files) {
            if let [shown, others @ ..] = &conflicting_versions(name, node)[..] {
                lines.push(LogEvent::FileConflict {
                    name: name.as_str().to_owned(),
                    shown: names.label(&shown.by),
                    also: names.labels(others.iter().map(|other| &other.by)),
                });
            }
        }
        lines
    }
}

/// The versions of a file, the shown one first; none unless their contents differ.
pub(super) fn conflicting_versions(name: &FileName, node: &Node) -> Vec<files::FileVersion> {
    let versions = files::versions(node.gossip().replica(), name);
    if versions.array_windows().any(|[one, next]| one.hash != next.hash) { versions } else { Vec::new() }
}

/// Whether this node has the record without a conflict. After a handoff, only the new owners know.
pub(super) fn is_record_resolved(key: &Key, at: WallTime, node: &Node) -> bool {
    node.dht().store().get(&RecordKey::Cell(key.clone()).id(), at).is_some()
        && conflict(key, at, node).is_none()
}

/// The conflicting values in this node's copy of a record.
fn conflict(key: &Key, at: WallTime, node: &Node) -> Option<Vec<Sibling>> {
    let cell = node.dht().store().get(&RecordKey::Cell(key.clone()).id(), at)?.cell()?;
    let Some(KeyContent::Register { value, siblings }) = cell.read_at(at) else { return None };
    siblings.iter().any(|sibling| sibling.value != value).then_some(siblings)
}
