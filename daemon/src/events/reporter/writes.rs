//! The default log's lines about the replicated state: writes, catch-ups, conflicts and convergence.
//!
//! Each write appears once: in its own line, or in a one-second summary under load.
//! The lines about records and files share the rate limit.

use super::LogEvent;
use super::throttle::{Priority, Throttle, WriteSource};
use crate::events::EventSink;
use crate::events::names::{Names, key_as_arguments};
use crate::events::reporter::effect::op;
use chinwag_api::event::Level;
use chinwag_api::{HealthStatus, Service};
use chinwag_base::limits::LOG_PENDING_MAX;
use chinwag_base::{Key, Moment, NodeId, WallTime};
use chinwag_crdt::{Change, ChangeKind, Conflict, Replica};
use chinwag_gossip::{Event, Path};
use std::collections::BTreeSet;
use std::time::Duration;

/// A divergence that lasts this long is not just a write in flight, so the convergence that ends it is logged
/// even under load.
const LONG_DIVERGENCE: Duration = Duration::from_secs(1);

/// The current monotonic time and wall time.
type Now = (Moment, WallTime);

#[derive(Debug)]
pub(super) struct WriteLog {
    events: EventSink,
    throttle: Throttle,
    is_catching_up: bool,
    /// Keys with new conflicts. They are logged after the commit or catch-up, which may also bring a write
    /// that resolves them.
    conflicts: BTreeSet<Key>,
    /// The number of new conflicts that didn't fit into `conflicts`,
    /// which has at most [`LOG_PENDING_MAX`] keys.
    more_conflicts: u64,
}

impl WriteLog {
    pub(super) fn new(events: EventSink) -> Self {
        WriteLog {
            events,
            throttle: Throttle::default(),
            is_catching_up: false,
            conflicts: BTreeSet::new(),
            more_conflicts: 0,
        }
    }

    /// Logs a write that this node has applied, `age_ms` after it was made.
    pub(super) fn on_applied(
        &mut self,
        (now, at): Now,
        change: &Change,
        (path, age_ms): (Path, u64),
        replica: &Replica,
        names: &Names,
    ) {
        let adds = matches!(
            change.visible(),
            ChangeKind::Set { .. }
                | ChangeKind::Added { .. }
                | ChangeKind::Incremented { .. }
                | ChangeKind::Enabled
        );
        if adds && let Some((key, _)) = replica.conflict(&change.key) {
            if self.conflicts.len() < LOG_PENDING_MAX {
                self.conflicts.insert(key);
            } else if !self.conflicts.contains(&key) {
                self.more_conflicts += 1;
            }
        }
        let author = author(change, path);
        let (source, name, sender) = match path {
            Path::Local => (WriteSource::Local, "write.local", None),
            Path::Transferred { from } => (WriteSource::Transferred, "write.transferred", Some(from)),
            _ => (WriteSource::Received, "write.received", None),
        };
        let line = || {
            with_key(LogEvent::new(Level::Info, name), &change.key)
                .with("op", op(&change.what))
                .with_some("from", author.map(|author| names.label(&author)))
                .with_some("delay_ms", author.and(change.hlc).map(|_| age_ms))
                .with_some("peer", sender.map(|sender| names.label(&sender)))
                .with_some("overwritten", change.overwritten.is_some().then_some(true))
        };
        self.events.count(name);
        if let Some(line) = self.throttle.write(now, change.key.root_str(), source, author, line) {
            self.events.publish(at, line);
        }
    }

    /// Logs `line` for a gossip event other than an applied write, subject to the rate limit.
    pub(super) fn event(
        &mut self,
        now: Now,
        event: &Event,
        line: LogEvent,
        replica: &Replica,
        names: &Names,
    ) {
        let priority = match event {
            Event::CaughtUp { .. } => Priority::Urgent,
            Event::Converged { after, .. } if *after >= LONG_DIVERGENCE => Priority::Urgent,
            Event::Converged { .. } | Event::Partial { .. } => Priority::Convergence,
            _ => Priority::Normal,
        };
        match event {
            Event::CatchUpBegan => self.is_catching_up = true,
            Event::CaughtUp { .. } => self.is_catching_up = false,
            Event::Diverged { .. } => self.throttle.drop_convergence_line(),
            Event::Converged { .. } | Event::Partial { .. } => {
                self.throttle.drop_convergence_line();
                if !self.is_catching_up {
                    self.log_conflicts(now, replica, names);
                }
            }
            _ => {}
        }
        if priority == Priority::Urgent && line.level() >= Level::Info {
            self.throttle.expire_now(now.0);
            self.log_deferred(now, names);
        }
        self.log_or_defer(now, priority, line);
    }

    /// Logs a line, subject to the rate limit.
    pub(super) fn log(&mut self, now: Now, line: LogEvent) {
        self.log_or_defer(now, Priority::Normal, line);
    }

    fn log_or_defer(&mut self, (now, at): Now, priority: Priority, line: LogEvent) {
        self.events.count(line.name());
        let line =
            if line.level() < Level::Info { Some(line) } else { self.throttle.line(now, priority, line) };
        if let Some(line) = line {
            self.events.publish(at, line);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.throttle.next_deadline()
    }

    /// Whether [`WriteLog::flush`] has anything to do.
    pub(super) fn is_due(&self, now: Moment) -> bool {
        !self.is_catching_up && !self.conflicts.is_empty()
            || self.next_deadline().is_some_and(|due| due <= now)
    }

    pub(super) fn flush(&mut self, (now, at): Now, replica: &Replica, names: &Names) {
        if !self.is_catching_up {
            self.log_conflicts((now, at), replica, names);
        }
        self.log_deferred((now, at), names);
    }

    fn log_deferred(&mut self, (now, at): Now, names: &Names) {
        self.throttle.flush(now, names).into_iter().for_each(|line| self.events.publish(at, line));
    }

    pub(super) fn close(&mut self, (now, at): Now, replica: &Replica, names: &Names) {
        self.log_conflicts((now, at), replica, names);
        self.throttle.close(names).into_iter().for_each(|line| self.events.publish(at, line));
    }

    fn log_conflicts(&mut self, now: Now, replica: &Replica, names: &Names) {
        let mut more = std::mem::take(&mut self.more_conflicts);
        for key in std::mem::take(&mut self.conflicts) {
            if let Some((key, conflict)) = replica.conflict(&key) {
                let line = conflict_line(&key, &conflict, false, names);
                self.log(now, line.with_suppressed(std::mem::take(&mut more)));
            }
        }
    }
}

/// The member that made a write. `None` for a local one, and for the removals and sums of a state transfer,
/// which doesn't show their writers.
pub(super) fn author(change: &Change, path: Path) -> Option<NodeId> {
    change.dot.filter(|_| path != Path::Local).map(|dot| dot.replica.node)
}

/// The line for a write to the key of a service.
pub(super) fn service_line(change: &Change) -> Option<LogEvent> {
    let line = LogEvent::new(Level::Info, "service.changed")
        .with("name", change.key.root_str().splitn(3, '/').last()?);
    let status = match change.visible() {
        ChangeKind::Set { value, .. } => {
            let service: Service = serde_json::from_slice(value.as_bytes()).ok()?;
            service.checks.iter().map(|check| check.status).max().unwrap_or(HealthStatus::Passing).as_str()
        }
        ChangeKind::Deleted { survives: false, .. } => "removed",
        _ => return None,
    };
    Some(line.with("status", status))
}

pub(super) fn with_key(line: LogEvent, key: &Key) -> LogEvent {
    let fields: Vec<&str> = key.fields().collect();
    line.with("key", key.root_str()).with_some("field", Some(fields).filter(|fields| !fields.is_empty()))
}

/// Builds the log line of a conflict. The line names the authors of the concurrent values, never the values.
pub(super) fn conflict_line(key: &Key, conflict: &Conflict, is_record: bool, names: &Names) -> LogEvent {
    let (name, get, list) = if is_record {
        ("record.conflict", "dht get", "dht ls")
    } else {
        ("conflict", "get", "keys --conflicts")
    };
    let line = with_key(LogEvent::new(Level::Warn, name), key);
    let line = match conflict {
        Conflict::Values(siblings) => {
            let mut authors = siblings.iter().map(|sibling| &sibling.dot.replica.node);
            line.with_some("shown", authors.next().map(|id| names.label(id)))
                .with_names("also", authors, names)
        }
        Conflict::Kinds(kinds) => {
            line.with("types", kinds.iter().map(|kind| kind.as_str()).collect::<Vec<_>>())
        }
    };
    // Another member chooses the key, so the suggested command includes it only if it has no shell
    // metacharacters.
    let is_plain = |name: &str| {
        !name.starts_with('-') && name.chars().all(|c| c.is_alphanumeric() || "/._-:@+".contains(c))
    };
    let command = match is_plain(key.root_str()) && key.fields().all(is_plain) {
        true => format!("chinwag {get} {} --siblings", key_as_arguments(key)),
        false => format!("chinwag {list}"),
    };
    line.with("try", command)
}
