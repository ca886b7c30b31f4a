//! The log event for each event of the node.

use super::absences::{Circumstances, EARLIER};
use super::effect::{effect, op};
use super::known::{Known, KnownLog};
use super::network::NetworkLog;
use super::separation::Separation;
use crate::events::{LogEvent, LogLine};
use crate::roster::Names;
use crate::shown_digest::shown_digest;
use chinwag_api::TracePath;
use chinwag_api::convert::dot_text;
use chinwag_api::event::Level;
use chinwag_base::{NodeId, WallTime};
use chinwag_crdt::ChangeKind;
use chinwag_dht::Event as Record;
use chinwag_gossip::{Event as Gossip, Path};
use chinwag_membership::Event as Membership;
use chinwag_node::Node;
use chinwag_store::replaced_file_name;

/// Shorter stalls are common on a busy machine, and seldom make another member suspect this one.
const LOGGED_STALL_MS_MIN: u64 = 1_000;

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

    pub(super) fn record_event(&self, event: &Record) -> LogEvent {
        match event {
            Record::Stored { key, is_deleted, from } => {
                let key = key.as_str().to_owned();
                match from.map(|from| self.name(&from)) {
                    from if *is_deleted => LogEvent::RecordRemoved { key, from },
                    Some(from) => LogEvent::RecordReceived { key, from },
                    None => LogEvent::RecordPut { key },
                }
            }
            Record::ChunkReceived { .. } => LogEvent::ChunkReceived,
            Record::Refused { from, key, why } => {
                let peer = self.name(from);
                LogEvent::RecordRefused { key: key.to_string(), peer, why: why.clone() }
            }
            Record::Damaged { key, why } => {
                LogEvent::RecordDamaged { key: key.to_string(), why: why.clone() }
            }
            Record::Repaired { key } => LogEvent::RecordRepaired { key: key.to_string() },
            Record::Irreparable { key } => LogEvent::RecordIrreparable { key: key.to_string() },
            Record::ReadRepaired { key, owners } => {
                LogEvent::RecordReadRepaired { key: key.to_string(), owners: *owners }
            }
            Record::HandedOff { to, records, bytes, after } => LogEvent::HandoffDone {
                to: self.name(to),
                records: *records,
                bytes: *bytes,
                after_ms: *after,
            },
            Record::HandoffPaused { to, by } => {
                LogEvent::HandoffPaused { to: self.name(to), by: self.name(by) }
            }
            Record::Dropped { records } => LogEvent::RecordDropped { records: *records },
            Record::Collected { blobs } => LogEvent::RecordCollected { records: blobs.len() },
            Record::Expired { records } => LogEvent::RecordExpired { records: *records },
        }
    }

    pub(super) fn membership_line(
        &self,
        event: &Membership,
        node: &Node,
        circumstances: Circumstances,
        network: &mut NetworkLog,
    ) -> LogLine {
        let Circumstances { is_new, is_routine, is_repeated, is_earlier, is_after_sleep, absence } =
            circumstances;
        let time = is_earlier.then_some(EARLIER);
        let connection = |id| node.membership().is_refusing(id).then_some("refused");
        let line = match event {
            Membership::Alive { id, generation, incarnation, .. }
                if is_new && let Some(record) = node.membership().record_of(id) =>
            {
                LogEvent::MemberJoined {
                    name: self.name(id),
                    id: *id,
                    incarnation: self.is_private.then(|| incarnation.get()),
                    generation: self.is_private.then_some(*generation),
                    role: record.grant().role(),
                    invited_by: self.name(&record.grant().signer()),
                }
            }
            Membership::Alive { id, generation, incarnation, .. } => LogEvent::MemberAlive {
                name: self.name(id),
                id: *id,
                incarnation: self.is_private.then(|| incarnation.get()),
                generation: self.is_private.then_some(*generation),
                unstable: is_routine,
                away_ms: absence,
            },
            Membership::Tagged { id, tags, .. } => {
                // The event's own name is not used: `self.name` adds the end of the id if two members share a
                // name.
                let tags: Vec<String> = tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
                LogEvent::MemberTagged { name: self.name(id), tags: tags.join(" "), id: *id }
            }
            Membership::Suspect { id, generation, incarnation, by, phi, unverified, .. } => {
                LogEvent::MemberSuspect {
                    name: self.name(id),
                    id: *id,
                    incarnation: self.is_private.then(|| incarnation.get()),
                    generation: self.is_private.then_some(*generation),
                    phi: *phi,
                    by: self.name(by),
                    unverified: *unverified,
                    connection: connection(id),
                    unstable: is_routine,
                    after_sleep: is_after_sleep,
                }
            }
            Membership::Down { id, generation, incarnation, by, phi, unverified, .. } => {
                LogEvent::MemberDown {
                    name: self.name(id),
                    id: *id,
                    incarnation: self.is_private.then(|| incarnation.get()),
                    generation: self.is_private.then_some(*generation),
                    phi: Some(*phi),
                    silent_ms: absence,
                    by: Some(self.name(by)),
                    before_start: false,
                    unverified: *unverified,
                    connection: connection(id),
                    time,
                }
            }
            Membership::LinkUnstable { id, silences, down_after } => LogEvent::LinkUnstable {
                name: self.name(id),
                id: *id,
                count: silences.count,
                mean_ms: silences.mean,
                down_after_ms: *down_after,
            },
            Membership::LinkSteady { id } => LogEvent::LinkSteady { name: self.name(id), id: *id },
            Membership::Stopped { id, .. } => LogEvent::MemberStopped { name: self.name(id), id: *id, time },
            Membership::Granted { id, role, .. } => {
                LogEvent::MemberGranted { name: self.name(id), role: *role }
            }
            Membership::Evicted { id, by, .. } => {
                LogEvent::MemberEvicted { name: self.name(id), by: self.name(by) }
            }
            Membership::EvictionUnsettled { id, by, .. } => {
                LogEvent::EvictionUnsettled { name: self.name(id), by: self.name(by), id: *id }
            }
            Membership::Left { id, .. } => LogEvent::MemberLeft { name: self.name(id) },
            Membership::SelfRefuted { incarnation } => {
                LogEvent::SelfRefuted { incarnation: incarnation.get() }
            }
            Membership::SelfStalled { ms, is_sleep: true } => LogEvent::SelfSlept { lasted_ms: *ms },
            Membership::SelfStalled { ms, is_sleep: false } => LogEvent::SelfStalled { lasted_ms: *ms },
            // Both members have the same name, so only their ids tell them apart.
            Membership::NameConflict { name, first, second } => LogEvent::MemberNameConflict {
                name: name.to_string(),
                first: first.short(),
                second: second.short(),
                id: *first,
            },
            Membership::Conflict { generation } => LogEvent::SelfConflict { generation: *generation },
            Membership::Outdated { generation } => LogEvent::SelfOutdated { generation: *generation },
            Membership::RecordRefused { from, about, why } => LogEvent::MemberRecordRefused {
                peer: self.name(from),
                name: self.name(about),
                why: why.to_string(),
            },
            Membership::FrameRefused { from, why } => {
                LogEvent::FrameRefused { peer: self.name(from), lane: None, why: why.to_string() }
            }
            Membership::RelayConnected { id, address } => return network.connected_line(*id, address),
            Membership::RelayLost { id, address } => return network.lost_line(id, address),
            Membership::HolePunchRequested { peer } => LogEvent::HolepunchSent { peer: self.name(peer) },
            Membership::Discovered { peer, address, is_member } => {
                LogEvent::LanFound { peer: *peer, address: address.to_string(), known: *is_member }
            }
            Membership::Denied { peer, why } => {
                LogEvent::GrantRefused { peer: self.name(peer), why: why.to_string(), address: None }
            }
            Membership::Diverged { peer, digest } => {
                LogEvent::ViewDiverged { peer: self.name(peer), digest: *digest }
            }
        };
        let is_brief =
            matches!(event, Membership::SelfStalled { ms: ..LOGGED_STALL_MS_MIN, is_sleep: false });
        if is_routine || is_repeated || is_after_sleep || is_brief {
            LogLine::at(Level::Debug, line)
        } else {
            line.into()
        }
    }

    pub(super) fn gossip_line(
        &self,
        at: WallTime,
        event: &Gossip,
        node: &Node,
        separation: &mut Separation,
        known_log: &mut KnownLog,
    ) -> LogLine {
        let line = match event {
            Gossip::Applied { change, path, age_ms } => {
                let (path, from) = arrival_path(*path);
                // The default log has its own lines for writes, which are summarised under load (`WriteLog`).
                LogEvent::WriteApplied {
                    key: change.key.to_string(),
                    // A state transfer doesn't show which write removed a value.
                    origin: change.dot.map(|dot| self.name(&dot.replica.node)),
                    dot: change.dot.as_ref().map(dot_text),
                    age_ms: *age_ms,
                    path,
                    op: op(change),
                    unchanged: change.what == ChangeKind::NoEffect,
                    expired: change.is_expiry,
                    overwritten: change.overwritten.is_some(),
                    effect: self.is_private.then(|| Box::new(effect(&change.what))),
                    from: from.map(|peer| self.name(&peer)),
                }
            }
            Gossip::VisibilityChanged { key, .. } => LogEvent::LeaseToggled { key: key.to_string() },
            Gossip::ExchangeDone { peer, equal, sent, received, after } => LogEvent::SyncRound {
                peer: self.name(peer),
                equal: *equal,
                sent: *sent,
                received: *received,
                after_ms: *after,
            },
            Gossip::ExchangeAbandoned { peer, why } => {
                LogEvent::SyncAbandoned { peer: self.name(peer), why: format!("{why:?}").to_lowercase() }
            }
            Gossip::Partial { digest, members, missing } => LogEvent::ConvergedOnline {
                members: *members,
                of: members + missing.len(),
                missing: self.names.labels(missing),
                digest: shown_digest(node, *digest),
            },
            Gossip::Stuck { peer, they_lack, we_lack, after } => LogEvent::SyncStuck {
                peer: self.name(peer),
                they_lack: *they_lack,
                we_lack: *we_lack,
                lasted_ms: *after,
                id: *peer,
            },
            Gossip::CatchUpBegan => LogEvent::SyncBegan,
            Gossip::CaughtUp { peers, received, sent, by_cells, after } => LogEvent::SyncDone {
                peer: self.names.labels(peers),
                received: *received,
                sent: *sent,
                by: if *by_cells { "state-transfer" } else { "anti-entropy" },
                after_ms: *after,
            },
            // `of` gives the line the same counts as that of a partial agreement.
            Gossip::Converged { digest, members, after, took } => LogEvent::Converged {
                members: *members,
                of: *members,
                keys: node.gossip().replica().unreserved_len(),
                digest: shown_digest(node, *digest),
                apart_ms: separation.take(at, *took),
                after_ms: *after,
                took_ms: *took,
            },
            Gossip::Known { writes, members, behind, absent } => {
                let known = Known { writes, members: *members, behind, absent };
                return known_log.line(at, &known, node.gossip(), self.names);
            }
            Gossip::Diverged { digest } => LogEvent::Diverged { digest: shown_digest(node, *digest) },
            Gossip::Behind { peer, ops } => LogEvent::SyncBehind { peer: self.name(peer), ops: *ops },
            Gossip::Corrupt { peer, ours, theirs } => LogEvent::StateCorrupt {
                peer: self.name(peer),
                ours: shown_digest(node, *ours),
                theirs: shown_digest(node, *theirs),
            },
            Gossip::ClockAhead { peer, ms } => {
                LogEvent::ClockAhead { peer: self.name(peer), ahead_ms: *ms, id: *peer }
            }
            Gossip::EntryRefused { from, dot, why } => {
                LogEvent::EntryRefused { peer: self.name(from), dot: dot_text(dot), why: why.clone() }
            }
            Gossip::TransferProgress { from, cells, of } => {
                LogEvent::TransferProgress { peer: self.name(from), copied: *cells, of: *of }
            }
            Gossip::TransferDone { from, cells, after } => {
                LogEvent::TransferDone { peer: self.name(from), copied: *cells, after_ms: *after }
            }
            Gossip::Incomplete => LogEvent::StateIncomplete { lost: "writes to unknown keys" },
            Gossip::Complete { is_accepted } => {
                LogEvent::StateComplete { by: if *is_accepted { "accept-loss" } else { "peers" } }
            }
            Gossip::Replaced { from, keys, overwritten } => LogEvent::StateReplaced {
                peer: self.name(from),
                keys: *keys,
                overwritten: *overwritten,
                file: replaced_file_name(at),
            },
            Gossip::TransferRefused { from, why } => {
                LogEvent::TransferRefused { peer: self.name(from), why: why.to_string() }
            }
            Gossip::Forked { dot } => {
                LogEvent::WriteForked { author: self.name(&dot.replica.node), dot: dot_text(dot) }
            }
            Gossip::Skipped { from, to } => LogEvent::WritesSkipped { from: *from, to: *to },
            Gossip::CheckpointFailed { cells, why } => {
                LogEvent::CheckpointFailed { keys: *cells, why: why.clone() }
            }
            Gossip::MessageRefused { from, why } => {
                LogEvent::FrameRefused { peer: self.name(from), lane: None, why: why.to_string() }
            }
            Gossip::Overflow { from, entries } => {
                LogEvent::EntriesDropped { peer: self.name(from), entries: *entries }
            }
            Gossip::StorageFailed { entries, why } => {
                LogEvent::StorageFailed { entries: Some(*entries), why: why.clone() }
            }
        };
        match line {
            // Most exchanges find no difference, and they go on while the overlay is idle.
            LogEvent::SyncRound { equal: true, .. } => LogLine::at(Level::Trace, line),
            // Overwritten values are normal after a long absence; deleted keys are not.
            LogEvent::StateReplaced { keys: 0, .. } => LogLine::at(Level::Info, line),
            _ => line.into(),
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
        Path::Mailed { from } => (TracePath::Mailed, Some(from)),
    }
}
