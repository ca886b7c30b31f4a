//! The part of the log that other members may read: events about members, keys, files and services.
//!
//! The lists have nothing about invites, paths, hooks or settings, no free text of an error, and no field of
//! `--log-private`. They are applied twice: by the member, and by the asker, which doesn't trust it.

use chinwag_api::NodeEvent;
use chinwag_api::event::Level;

const EVENTS: &[&str] = &[
    "cells.lost",
    "clock.ahead",
    "conflict",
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
    "link.steady",
    "link.unstable",
    "member.alive",
    "member.down",
    "member.evicted",
    "member.granted",
    "member.joined",
    "member.left",
    "member.stopped",
    "member.suspect",
    "network.changed",
    "record.conflict",
    "record.damaged",
    "record.irreparable",
    "record.put",
    "record.received",
    "record.removed",
    "record.repaired",
    "self.refuted",
    "self.slept",
    "self.stalled",
    "service.checked",
    "service.deregistered",
    "service.registered",
    "state.complete",
    "state.incomplete",
    "state.replaced",
    "sync.done",
    "sync.partial",
    "sync.stuck",
    "transfer.done",
    "transfer.progress",
    "write.local",
    "write.received",
    "writes",
];

/// The fields of those events, separated by spaces.
const FIELDS: &str = "after_ms ahead_ms also away_ms blobs by bytes cells check count delay_ms digest field from id key \
    keys lasted_ms local lost members missing more name of op others overwritten peer phi received records \
    release role sent service shown silent_ms status suppressed they_lack to took_ms types unverified we_lack \
    down_after_ms mean_ms";

pub(super) fn is_shared(event: &str) -> bool {
    EVENTS.contains(&event)
}

/// Parses an event, and keeps what other members may read of it; `None` if that is nothing.
pub(crate) fn parse(json: &str) -> Option<NodeEvent> {
    let mut event: NodeEvent = serde_json::from_str(json).ok()?;
    event.fields.retain(|name, _| FIELDS.split(' ').any(|field| field == name));
    (event.level >= Level::Info && is_shared(&event.event)).then_some(event)
}
