//! The default log's lines about the replicated state: writes, catch-ups, conflicts and convergence.
//!
//! Each write appears once: in its own line, or in a one-second summary under load.
//! The lines about records and files share the rate limit.

use super::throttle::{Priority, Throttle, WriteSource};
use super::{LogEvent, LogLine};
use crate::events::EventSink;
use crate::events::reporter::effect::{op, survives};
use crate::roster::names::{Names, key_as_arguments};
use chinwag_api::event::{EventKind, Level, MemberNames};
use chinwag_api::{HealthStatus, Service};
use chinwag_base::limits::LOG_PENDING_MAX;
use chinwag_base::{Key, Moment, NodeId, WallTime};
use chinwag_crdt::{Change, ChangeKind, Conflict, Replica, Sibling, WriteKind};
use chinwag_gossip::{Event, Path};
use std::collections::BTreeSet;
use std::time::Duration;

/// A divergence that lasts this long is not just a write in flight, so the line about its end is urgent.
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
    since_agreement: SinceAgreement,
    /// The members that were offline at the last agreement.
    missing: Vec<NodeId>,
}

/// What has happened since the last line about the members' agreement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SinceAgreement {
    Nothing,
    /// Only expired values were removed. The default log has no line for that, so it needs none for the
    /// agreement that follows.
    Expiry,
    News,
}

impl WriteLog {
    pub(super) fn new(events: EventSink) -> Self {
        WriteLog {
            events,
            throttle: Throttle::default(),
            is_catching_up: false,
            conflicts: BTreeSet::new(),
            more_conflicts: 0,
            since_agreement: SinceAgreement::News,
            missing: Vec::new(),
        }
    }

    /// Records a write, after which a reader waits for the members to agree. A deferred line about an
    /// agreement is out of date now.
    pub(super) fn on_write(&mut self) {
        self.since_agreement = SinceAgreement::News;
        self.throttle.drop_convergence_line();
    }

    /// Records a member's return. A deferred `converged.online` that names it as missing must not follow its
    /// `member.alive`.
    pub(super) fn on_member_alive(&mut self, member: &NodeId) {
        self.since_agreement = SinceAgreement::News;
        if self.missing.contains(member) {
            self.throttle.drop_convergence_line();
        }
    }

    /// Drops a deferred line about an agreement, if a `pause` of this process has made it old.
    pub(super) fn on_resumed(&mut self, pause: Duration) {
        // The rate limit itself delays a line by a second or two.
        const HARMLESS_PAUSE_MAX: Duration = Duration::from_secs(2);
        if pause > HARMLESS_PAUSE_MAX {
            self.throttle.drop_convergence_line();
        }
    }

    pub(super) fn on_expiry(&mut self) {
        // Under load the last agreement may still be deferred, and the next one then replaces it.
        if self.since_agreement == SinceAgreement::Nothing && self.throttle.next_deadline().is_none() {
            self.since_agreement = SinceAgreement::Expiry;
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
        // A base that loses changes no total.
        if (adds || change.operation == Some(WriteKind::Base))
            && let Some((key, _)) = replica.conflict(&change.key)
        {
            if self.conflicts.len() < LOG_PENDING_MAX {
                self.conflicts.insert(key);
            } else if !self.conflicts.contains(&key) {
                self.more_conflicts += 1;
            }
        }

        let author = author(change, path);
        let (source, kind) = match path {
            Path::Local => (WriteSource::Local, EventKind::WriteLocal),
            Path::Transferred { .. } => (WriteSource::Transferred, EventKind::WriteTransferred),
            _ => (WriteSource::Received, EventKind::WriteReceived),
        };
        let line = || write_line(change, (path, age_ms), replica, names).into();
        if kind == EventKind::WriteReceived && survives(change, replica) {
            // This line is the only trace of a delete that has lost, so it isn't summed with other writes.
            return self.log((now, at), line());
        }
        self.events.count(kind);
        if let Some(line) = self.throttle.write(now, change.key.root_str(), source, author, line) {
            self.events.publish(at, line);
        }
    }

    /// Logs `line` for a gossip event other than an applied write, subject to the rate limit.
    pub(super) fn event(
        &mut self,
        now: Now,
        event: &Event,
        mut line: LogLine,
        replica: &Replica,
        names: &Names,
    ) {
        let priority = match event {
            Event::Converged { after, .. } if *after >= LONG_DIVERGENCE => Priority::Urgent,
            _ => Priority::Normal,
        };

        match event {
            Event::CatchUpBegan => self.is_catching_up = true,
            Event::CaughtUp { .. } => self.is_catching_up = false,
            Event::Diverged { .. } => self.throttle.drop_convergence_line(),
            Event::Converged { .. } | Event::Partial { .. } => {
                if self.since_agreement == SinceAgreement::Expiry {
                    line = line.with_level(Level::Debug);
                }
                self.since_agreement = SinceAgreement::Nothing;
                self.missing =
                    if let Event::Partial { missing, .. } = event { missing.clone() } else { Vec::new() };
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
    pub(super) fn log(&mut self, now: Now, line: impl Into<LogLine>) {
        self.log_or_defer(now, Priority::Normal, line.into());
    }

    fn log_or_defer(&mut self, (now, at): Now, priority: Priority, line: LogLine) {
        self.events.count(line.kind());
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
                let line = LogLine::from(conflict_line(&key, &conflict, names));
                self.log(now, line.with_suppressed(std::mem::take(&mut more)));
            }
        }
    }
}

/// The member that made a write. `None` for a local one, and for the removals and sums of a state transfer,
/// which doesn't show their writers.
fn author(change: &Change, path: Path) -> Option<NodeId> {
    change.dot.filter(|_| path != Path::Local).map(|dot| dot.replica.node)
}

fn write_line(change: &Change, (path, age_ms): (Path, u64), replica: &Replica, names: &Names) -> LogEvent {
    let (key, field) = key_fields(&change.key);
    let op = op(change);
    let unchanged = change.what == ChangeKind::NoEffect;
    let from = author(change, path).map(|author| names.label(&author));
    let delay_ms = (from.is_some() && change.hlc.is_some()).then_some(age_ms);
    let overwritten = change.overwritten.is_some();
    let survives = survives(change, replica);

    match path {
        Path::Local => LogEvent::WriteLocal { key, field, op, unchanged },
        Path::Transferred { from: peer } => LogEvent::WriteTransferred {
            key,
            field,
            op,
            from,
            delay_ms,
            peer: names.label(&peer),
            overwritten,
        },
        _ => LogEvent::WriteReceived {
            key,
            field,
            op,
            from,
            delay_ms,
            overwritten,
            by: detour(path),
            unchanged,
            survives,
        },
    }
}

/// How a write has arrived that this member had missed.
fn detour(path: Path) -> Option<&'static str> {
    match path {
        Path::Local | Path::Pushed { .. } | Path::Relayed { .. } => None,
        Path::Synced { .. } => Some("anti-entropy"),
        Path::Transferred { .. } => Some("state-transfer"),
        Path::Mailed { .. } => Some("mail"),
    }
}

/// The fields `from` and `by` of a line about a file or a service.
pub(super) type Attribution = (Option<String>, Option<&'static str>);

pub(super) fn attribution(change: &Change, path: Path, names: &Names) -> Attribution {
    // The line of an overwritten write reports a removal, which its author hasn't made.
    let author = author(change, path).filter(|_| change.overwritten.is_none());
    let by = if change.overwritten.is_some() { Some("later-write") } else { detour(path) };
    (author.map(|author| names.label(&author)), by)
}

/// The line for a write to the key of a service.
pub(super) fn service_line(change: &Change, (from, by): Attribution) -> Option<LogEvent> {
    let name = change.key.root_str().splitn(3, '/').last()?.to_owned();
    let status = match change.visible() {
        ChangeKind::Set { value, .. } => {
            let service: Service = serde_json::from_slice(value.as_bytes()).ok()?;
            service.checks.iter().map(|check| check.status).max().unwrap_or(HealthStatus::Passing).as_str()
        }
        ChangeKind::Deleted { survives: false, .. } => "removed",
        _ => return None,
    };
    Some(LogEvent::ServiceChanged { name, status, from, by })
}

/// The line for a write to the key of a relay server.
pub(super) fn relay_line(change: &Change, (from, by): Attribution) -> Option<LogEvent> {
    let address = chinwag_node::relays::address_in(&change.key)?.to_string();
    match change.visible() {
        ChangeKind::Set { .. } => Some(LogEvent::RelayAdded { address, from, by }),
        ChangeKind::Deleted { survives: false, .. } => Some(LogEvent::RelayRemoved { address, from, by }),
        _ => None,
    }
}

/// The fields `key` and `field` of a line.
pub(super) fn key_fields(key: &Key) -> (String, Vec<String>) {
    (key.root_str().to_owned(), key.fields().map(str::to_owned).collect())
}

/// Builds the log line of a conflict. The line names the authors of the concurrent values, never the values.
fn conflict_line(key: &Key, conflict: &Conflict, names: &Names) -> LogEvent {
    let (siblings, types) = match conflict {
        Conflict::Values(siblings) => (&siblings[..], Vec::new()),
        Conflict::Kinds(kinds) => (&[][..], kinds.iter().map(|kind| kind.as_str()).collect()),
    };
    let (shown, also) = authors(siblings, names);
    let command = siblings_command(key, "get", "keys --conflicts");
    let (key, field) = key_fields(key);
    LogEvent::Conflict { key, field, shown, also, types, r#try: command }
}

/// The author of the value that a read shows, and those of the other values.
pub(super) fn authors(siblings: &[Sibling], names: &Names) -> (Option<String>, MemberNames) {
    let mut authors = siblings.iter().map(|sibling| &sibling.dot.replica.node);
    (authors.next().map(|id| names.label(id)), names.labels(authors))
}

/// The command that shows a conflict: `get` with the key, or else `list`.
pub(super) fn siblings_command(key: &Key, get: &str, list: &str) -> String {
    // Another member chooses the key, so the suggested command includes it only if it has no shell
    // metacharacters.
    let is_plain = |name: &str| {
        !name.starts_with('-') && name.chars().all(|c| c.is_alphanumeric() || "/._-:@+".contains(c))
    };
    match is_plain(key.root_str()) && key.fields().all(is_plain) {
        true => format!("chinwag {get} {} --siblings", key_as_arguments(key)),
        false => format!("chinwag {list}"),
    }
}
