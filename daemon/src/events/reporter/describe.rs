//! The log event for each event of the node. The book's chapter on monitoring lists the names and fields.

use super::effect::op;
use crate::events::LogEvent;
use crate::events::names::Names;
use chinwag_api::TracePath;
use chinwag_api::event::Level;
use chinwag_base::{Generation, Incarnation, NodeId};
use chinwag_dht::Event as Record;
use chinwag_gossip::{Event as Gossip, Path};
use chinwag_membership::{Event as Membership, SilenceOwner};
use chinwag_node::Event;
use chinwag_store::convert::dot_text;
use serde_json::{Value, json};

pub(super) const WRITE_APPLIED: &str = "write.applied";

pub(super) struct Describer<'a> {
    names: &'a Names,
    is_private: bool,
}

impl<'a> Describer<'a> {
    /// With `is_private`, events include values, generations and incarnations.
    pub(super) fn new(names: &'a Names, is_private: bool) -> Self {
        Describer { names, is_private }
    }

    fn name(&self, id: &NodeId) -> String {
        self.names.label(id)
    }

    pub(super) fn describe(&self, event: &Event) -> LogEvent {
        match event {
            Event::Membership(event) => self.describe_membership_event(event),
            Event::Gossip(event) => self.describe_gossip_event(event),
            Event::Dht(event) => self.describe_record_event(event),
            Event::FrameRefused { from, lane, why } => LogEvent::new(Level::Warn, "frame.refused")
                .with("peer", self.name(from))
                .with("lane", format!("{lane:?}").to_lowercase())
                .with("why", why.to_string()),
        }
    }

    fn refusal_event(&self, event: &'static str, from: &NodeId, why: &impl ToString) -> LogEvent {
        LogEvent::new(Level::Warn, event).with("peer", self.name(from)).with("why", why.to_string())
    }

    fn describe_record_event(&self, event: &Record) -> LogEvent {
        let about = |level, name, key: &chinwag_dht::RecordKey| {
            LogEvent::new(level, name).with("key", key.to_string())
        };
        match event {
            Record::Stored { key, is_deleted, from } => {
                let name = if from.is_some() { "record.received" } else { "record.put" };
                let line = LogEvent::new(Level::Info, if *is_deleted { "record.removed" } else { name });
                line.with("key", key.as_str()).with_some("from", from.map(|from| self.name(&from)))
            }
            Record::ChunkReceived { .. } => LogEvent::new(Level::Trace, "chunk.received"),
            Record::Refused { from, key, why } => {
                let peer = self.name(from);
                about(Level::Warn, "record.refused", key).with("peer", peer).with("why", why.as_str())
            }
            Record::Damaged { key, why } => {
                about(Level::Error, "record.damaged", key).with("why", why.as_str())
            }
            Record::Repaired { key } => about(Level::Info, "record.repaired", key),
            Record::Irreparable { key } => about(Level::Error, "record.irreparable", key),
            Record::ReadRepaired { key, owners } => {
                about(Level::Debug, "record.read_repaired", key).with("owners", *owners as u64)
            }
            Record::HandedOff { to, records, bytes, after } => LogEvent::new(Level::Info, "handoff.done")
                .with("to", self.name(to))
                .with("records", *records)
                .with("bytes", *bytes)
                .with("after_ms", millis(after)),
            Record::Dropped { records } => {
                LogEvent::new(Level::Debug, "record.dropped").with("records", *records as u64)
            }
            Record::Collected { blobs } => {
                LogEvent::new(Level::Debug, "record.collected").with("records", blobs.len() as u64)
            }
            Record::Expired { records } => {
                LogEvent::new(Level::Debug, "record.expired").with("records", *records as u64)
            }
        }
    }

    fn member_event(
        &self,
        level: Level,
        event: &'static str,
        id: &NodeId,
        generation: &Generation,
        incarnation: &Incarnation,
    ) -> LogEvent {
        LogEvent::about(level, event, id, self.names)
            .with_some("incarnation", self.is_private.then(|| incarnation.get()))
            .with_some("generation", self.is_private.then(|| generation.to_string()))
    }

    fn describe_membership_event(&self, event: &Membership) -> LogEvent {
        match event {
            Membership::Alive { id, generation, incarnation, .. } => {
                self.member_event(Level::Info, "member.alive", id, generation, incarnation)
            }
            Membership::Tagged { id, tags, .. } => {
                // The event's own name is not used: `self.name` adds the end of the id if two members share a
                // name.
                let tags: Vec<String> = tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
                LogEvent::new(Level::Info, "member.tagged")
                    .with("name", self.name(id))
                    .with("tags", tags.join(" "))
            }
            // `unverified` appears only when it is true, which keeps the usual line short.
            Membership::Suspect { id, generation, incarnation, by, phi, unverified, .. } => self
                .member_event(Level::Warn, "member.suspect", id, generation, incarnation)
                .with("phi", round_to_tenths(*phi))
                .with("by", self.name(by))
                .with_some("unverified", unverified.then_some(true)),
            Membership::Down { id, generation, incarnation, by, phi, unverified, .. } => self
                .member_event(Level::Warn, "member.down", id, generation, incarnation)
                .with("phi", round_to_tenths(*phi))
                .with("by", self.name(by))
                .with_some("unverified", unverified.then_some(true)),
            Membership::LinkUnstable { id, silences, down_after } => {
                LogEvent::about(Level::Warn, "link.unstable", id, self.names)
                    .with_some("end", (silences.owner == SilenceOwner::Link).then_some("either"))
                    .with("count", silences.count)
                    .with("mean_ms", millis(&silences.mean))
                    .with("down_after_ms", millis(down_after))
            }
            Membership::LinkSteady { id } => LogEvent::about(Level::Info, "link.steady", id, self.names),
            Membership::Stopped { id, .. } => LogEvent::about(Level::Info, "member.stopped", id, self.names),
            Membership::Granted { name, role, .. } => LogEvent::new(Level::Info, "member.granted")
                .with("name", name.to_string())
                .with("role", role.to_string()),
            Membership::Evicted { name, by, .. } => LogEvent::new(Level::Warn, "member.evicted")
                .with("name", name.to_string())
                .with("by", self.name(by)),
            Membership::EvictionUnsettled { id, name, by } => {
                LogEvent::new(Level::Warn, "eviction.unsettled")
                    .with("name", name.as_str())
                    .with("by", self.name(by))
                    .with("id", id.to_string())
            }
            Membership::Left { name, .. } => {
                LogEvent::new(Level::Info, "member.left").with("name", name.as_str())
            }
            Membership::SelfRefuted { incarnation } => {
                LogEvent::new(Level::Info, "self.refuted").with("incarnation", incarnation.get())
            }
            Membership::SelfStalled { ms, is_sleep } => {
                LogEvent::new(Level::Info, if *is_sleep { "self.slept" } else { "self.stalled" })
                    .with("lasted_ms", *ms)
            }
            Membership::NameConflict { name, first, second } => {
                LogEvent::new(Level::Warn, "member.name_conflict")
                    .with("name", name.as_str())
                    // Both members have the same name, so only their ids tell them apart.
                    .with("first", first.short())
                    .with("second", second.short())
            }
            Membership::Conflict { generation } => {
                LogEvent::new(Level::Error, "self.conflict").with("generation", generation.to_string())
            }
            Membership::Outdated { generation } => {
                LogEvent::new(Level::Warn, "self.outdated").with("generation", generation.to_string())
            }
            Membership::RecordRefused { from, about, why } => {
                LogEvent::new(Level::Warn, "member.record_refused")
                    .with("peer", self.name(from))
                    .with("name", self.name(about))
                    .with("why", why.to_string())
            }
            Membership::FrameRefused { from, why } => self.refusal_event("frame.refused", from, why),
            Membership::HolePunchRequested { peer } => {
                LogEvent::new(Level::Debug, "holepunch.sent").with("peer", self.name(peer))
            }
            Membership::Denied { peer, why } => self.refusal_event("grant.refused", peer, why),
            Membership::Diverged { peer, digest } => LogEvent::new(Level::Debug, "view.diverged")
                .with("peer", self.name(peer))
                .with("digest", short_digest(digest)),
        }
    }

    fn describe_gossip_event(&self, event: &Gossip) -> LogEvent {
        match event {
            Gossip::Applied { change, path, age_ms } => {
                let (path, from) = arrival_path(*path);
                // The default log has its own lines for writes, which are summarised under load (`WriteLog`).
                let line = LogEvent::new(Level::Debug, WRITE_APPLIED).with("key", change.key.to_string());
                // A state transfer doesn't show which write removed a value.
                let line = match change.dot {
                    Some(dot) => {
                        line.with("origin", self.name(&dot.replica.node)).with("dot", dot_text(&dot))
                    }
                    None => line,
                };
                let line =
                    line.with("age_ms", *age_ms).with("path", json!(path)).with("op", op(&change.what));
                let line = line.with_some("overwritten", change.overwritten.is_some().then_some(true));
                // A log has more readers than the store, so it has values only for the history checkers of
                // tests.
                let line = if self.is_private { line.with_effect(&change.what) } else { line };
                match from {
                    Some(peer) => line.with("from", self.name(&peer)),
                    None => line,
                }
            }
            Gossip::VisibilityChanged { key, .. } => {
                LogEvent::new(Level::Trace, "lease.toggled").with("key", key.to_string())
            }
            Gossip::ExchangeDone { peer, equal, sent, received, after } => {
                // Most exchanges find no difference, and they go on while the overlay is idle.
                let level = if *equal { Level::Trace } else { Level::Debug };
                LogEvent::new(level, "sync.round")
                    .with("peer", self.name(peer))
                    .with("equal", *equal)
                    .with("sent", *sent)
                    .with("received", *received)
                    .with("after_ms", millis(after))
            }
            Gossip::ExchangeAbandoned { peer, why } => LogEvent::new(Level::Debug, "sync.abandoned")
                .with("peer", self.name(peer))
                .with("why", format!("{why:?}").to_lowercase()),
            Gossip::Partial { digest, members, missing } => LogEvent::new(Level::Info, "sync.partial")
                .with("members", *members)
                .with("of", members + missing.len())
                .with_names("missing", missing, self.names)
                .with("digest", short_digest(digest)),
            Gossip::Stuck { peer, they_lack, we_lack, after } => LogEvent::new(Level::Warn, "sync.stuck")
                .with("peer", self.name(peer))
                .with("they_lack", *they_lack)
                .with("we_lack", *we_lack)
                .with("lasted_ms", millis(after))
                .with("id", peer.to_string()),
            Gossip::CatchUpBegan => LogEvent::new(Level::Debug, "sync.began"),
            Gossip::CaughtUp { peers, received, sent, by_cells, after } => {
                // Every new connection leads to a catch-up. It is news only if writes were missing.
                let level = if (*received, *sent) == (0, 0) { Level::Debug } else { Level::Info };
                LogEvent::new(level, "sync.done")
                    .with_names("peer", peers, self.names)
                    .with("received", *received)
                    .with("sent", *sent)
                    .with("by", if *by_cells { "state-transfer" } else { "anti-entropy" })
                    .with("after_ms", millis(after))
            }
            Gossip::Converged { digest, members, after, took } => LogEvent::new(Level::Info, "converged")
                .with("members", *members)
                // Always equal to `members`. The line has the same counts as `sync.partial`.
                .with("of", *members)
                .with("digest", short_digest(digest))
                .with("after_ms", millis(after))
                .with("took_ms", millis(took)),
            Gossip::Diverged { digest } => {
                LogEvent::new(Level::Debug, "diverged").with("digest", short_digest(digest))
            }
            Gossip::Behind { peer, ops } => {
                LogEvent::new(Level::Debug, "sync.behind").with("peer", self.name(peer)).with("ops", *ops)
            }
            Gossip::Corrupt { peer, ours, theirs } => LogEvent::new(Level::Error, "state.corrupt")
                .with("peer", self.name(peer))
                .with("ours", short_digest(ours))
                .with("theirs", short_digest(theirs)),
            Gossip::ClockAhead { peer, ms } => LogEvent::new(Level::Warn, "clock.ahead")
                .with("peer", self.name(peer))
                .with("ahead_ms", *ms)
                .with("id", peer.to_string()),
            Gossip::EntryRefused { from, dot, why } => LogEvent::new(Level::Warn, "entry.refused")
                .with("peer", self.name(from))
                .with("dot", dot_text(dot))
                .with("why", why.as_str()),
            Gossip::TransferProgress { from, cells, of } => {
                let line = LogEvent::new(Level::Info, "transfer.progress").with("peer", self.name(from));
                let line = line.with("cells", *cells);
                match of {
                    Some(of) => line.with("of", *of),
                    None => line,
                }
            }
            Gossip::TransferDone { from, cells, after } => LogEvent::new(Level::Info, "transfer.done")
                .with("peer", self.name(from))
                .with("cells", *cells)
                .with("after_ms", millis(after)),
            Gossip::Incomplete => {
                LogEvent::new(Level::Error, "state.incomplete").with("lost", "writes to unknown keys")
            }
            Gossip::Complete { is_accepted } => LogEvent::new(Level::Info, "state.complete")
                .with("by", if *is_accepted { "accept-loss" } else { "peers" }),
            Gossip::Replaced { from, keys, overwritten } => {
                // Overwritten values are normal after a long absence; deleted keys are not.
                let level = if *keys > 0 { Level::Warn } else { Level::Info };
                let line = LogEvent::new(level, "state.replaced").with("peer", self.name(from));
                line.with("keys", *keys).with("overwritten", *overwritten)
            }
            Gossip::TransferRefused { from, why } => self.refusal_event("transfer.refused", from, why),
            Gossip::Forked { dot } => LogEvent::new(Level::Error, "write.forked")
                .with("author", self.name(&dot.replica.node))
                .with("dot", dot_text(dot)),
            Gossip::Skipped { from, to } => {
                LogEvent::new(Level::Warn, "writes.skipped").with("from", *from).with("to", *to)
            }
            Gossip::CheckpointFailed { cells, why } => LogEvent::new(Level::Error, "checkpoint.failed")
                .with("cells", *cells)
                .with("why", why.as_str()),
            Gossip::MessageRefused { from, why } => self.refusal_event("frame.refused", from, why),
            Gossip::Overflow { from, entries } => LogEvent::new(Level::Warn, "entries.dropped")
                .with("peer", self.name(from))
                .with("entries", *entries),
            Gossip::StorageFailed { entries, why } => LogEvent::new(Level::Error, "storage.failed")
                .with("entries", *entries)
                .with("why", why.as_str()),
        }
    }
}

/// The path on which a write arrived, and the member that sent it.
pub(crate) const fn arrival_path(path: Path) -> (TracePath, Option<NodeId>) {
    match path {
        Path::Local => (TracePath::Local, None),
        Path::Pushed { by } => (TracePath::Pushed, Some(by)),
        Path::Relayed { by } => (TracePath::Relayed, Some(by)),
        Path::Synced { from } => (TracePath::Synced, Some(from)),
        Path::Transferred { from } => (TracePath::Transferred, Some(from)),
    }
}

/// A digest as `status` and `members` show it.
fn short_digest(digest: &chinwag_base::Digest) -> String {
    format!("{digest:#}")
}

fn round_to_tenths(phi: f64) -> Value {
    json!((phi * 10.0).round() / 10.0)
}

/// Milliseconds, rounded to tenths.
pub(super) fn millis(duration: &std::time::Duration) -> Value {
    json!((duration.as_secs_f64() * 10_000.0).round() / 10.0)
}
