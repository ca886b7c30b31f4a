//! The part of the log that other members may read: events about members, keys, files and services.
//!
//! Any other warning or error is shared by its name, with the names of its private fields.
//!
//! The lists have nothing about invites, paths, hooks or settings, no free text of an error, and no field of
//! `--log-private`. They are applied twice: by the member, and by the asker, which doesn't trust it.

use chinwag_api::NodeEvent;
use chinwag_api::event::Level;

const EVENTS: &[&str] = &[
    "clock.ahead",
    "conflict",
    "connection.direct",
    "connection.relayed",
    "converged",
    "daemon.started",
    "daemon.stopped",
    "eviction.unsettled",
    "file.adopted",
    "file.conflict",
    "file.put",
    "file.received",
    "file.removed",
    "handoff.done",
    "link.unstable",
    "log.truncated",
    "member.down",
    "member.evicted",
    "member.granted",
    "member.joined",
    "member.left",
    "member.name_conflict",
    "member.stopped",
    "member.suspect",
    "network.changed",
    "record.conflict",
    "record.damaged",
    "record.irreparable",
    "record.lookup",
    "record.put",
    "record.received",
    "record.removed",
    "self.refuted",
    "self.slept",
    "self.stalled",
    "service.changed",
    "service.checked",
    "service.deregistered",
    "service.registered",
    "state.incomplete",
    "state.replaced",
    "state.restored",
    "sync.done",
    "sync.partial",
    "sync.stuck",
    "transfer.done",
    "transfer.progress",
    "write.local",
    "write.received",
    "write.transferred",
    "writes",
];

/// The events at level `info` that end the state of a warning. They are shared and kept like the warnings.
pub(super) const ENDS_OF_WARNINGS: &[&str] = &[
    "address.bound",
    "clock.corrected",
    "conflict.resolved",
    "daemon.healthy",
    "eviction.settled",
    "file.resolved",
    "host.resolved",
    "link.steady",
    "member.alive",
    "names.distinct",
    "record.repaired",
    "record.resolved",
    "state.complete",
    "sync.resumed",
];

/// The fields of those events, separated by spaces.
const FIELDS: &str = "after_ms ahead_ms also away_ms blobs by bytes cells check count delay_ms digest field from id key \
    keys lasted_ms local lost members missing more name of op others overwritten peer phi received records \
    release role sent service shown silent_ms status suppressed they_lack to took_ms types unverified we_lack \
    down_after_ms mean_ms end time cause finished found first second transferred relay";
/// The fields of all other warnings and errors.
const WARNING_FIELDS: &str = "author kinds peer private suppressed time";

pub(super) fn is_shared(level: Level, event: &str) -> bool {
    let is_name = || event.len() <= 32 && event.chars().all(|c| matches!(c, 'a'..='z' | '.' | '_'));
    level >= Level::Warn && is_name() && !is_about_stranger(event) || level == Level::Info && is_listed(event)
}

/// Such a warning names an outside client, which can repeat it at will.
pub(super) fn is_about_stranger(event: &str) -> bool {
    event == "gateway.refused"
}

fn is_listed(event: &str) -> bool {
    EVENTS.contains(&event) || ENDS_OF_WARNINGS.contains(&event)
}

/// Parses an event, and keeps what other members may read of it; `None` if that is nothing.
pub(crate) fn parse(json: &str) -> Option<NodeEvent> {
    let mut event: NodeEvent = serde_json::from_str(json).ok()?;
    let shared = if is_listed(&event.event) { FIELDS } else { WARNING_FIELDS };
    let private =
        Vec::from_iter(event.fields.keys().filter(|name| !shared.split(' ').any(|it| it == *name)).cloned());
    event.fields.retain(|name, _| !private.contains(name));
    if !is_listed(&event.event) && !private.is_empty() {
        event.fields.insert("private".into(), private.into());
    }
    is_shared(event.level, &event.event).then_some(event)
}
