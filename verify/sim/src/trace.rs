//! Text form of a run, for `--trace` and scenario files.

use crate::observation::{Fact, Host, MailFact, Stop};
use chinwag_base::NodeId;
use chinwag_base::mail::Answer;
use chinwag_crdt::ChangeKind;
use chinwag_dht::Message as Dht;
use chinwag_gossip::LogAnswer;
use chinwag_gossip::Message as Gossip;
use chinwag_membership::{Message as Membership, ProbeResult, Update};
use chinwag_node::wire::{self, Frame};
use chinwag_node::{Event, Input};
use rustc_hash::FxHashMap;

/// Lets a trace name each node by its host.
pub(crate) type HostsById = FxHashMap<NodeId, Host>;

/// The source of a trace line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LineKind {
    /// An input of a node: a frame, a connection.
    Input,
    Event,
    /// A client operation, a fault, or a change of a node's state.
    Fact,
}

pub(crate) fn frame_kind(lane: chinwag_base::Lane, bytes: &[u8]) -> Option<&'static str> {
    Some(match wire::decode(lane, bytes).ok()? {
        Frame::Membership(message) => match message {
            Membership::HolePunch(_) => "hole-punch",
            Membership::Ping(_) => "ping",
            Membership::Ack(_) => "ack",
            Membership::PingReq(_) => "ping-req",
            Membership::PingReqReply(_) => "ping-req-reply",
            Membership::Updates(_) => "updates",
            Membership::View(_) => "view",
            Membership::Want(_) => "want",
            Membership::Hello(_) => "hello",
            Membership::Summary(_) => "view-summary",
            Membership::ViewParts(_) => "parts",
            Membership::ReachQuery(_) => "reach-query",
            Membership::ReachReply(_) => "reach-reply",
            Membership::AccessChanges(_) => "access-changes",
            Membership::ViewEnd => "view-end",
            Membership::Leaving { .. } => "leaving",
            Membership::LeavingAck { .. } => "leaving-ack",
            Membership::ReceiptRequest => "receipt-request",
            Membership::Receipt(_) => "receipt",
        },
        Frame::Gossip(message) => message.name(),
        Frame::Dht(_) => "record",
        Frame::Query(_) => "query",
    })
}

/// Formats a node's input for the trace; `None` if the trace omits this input.
pub(crate) fn describe_input(hosts: &HostsById, host: Host, input: &Input) -> Option<String> {
    match input {
        Input::Frame { from, lane, bytes } => {
            let from = name(hosts, from);
            let what = match wire::decode(*lane, bytes) {
                Ok(frame) => describe_frame(hosts, &frame),
                Err(why) => match chinwag_membership::FromRelay::decode(bytes) {
                    Some(chinwag_membership::FromRelay::Pong { sequence }) => format!("pong {sequence}"),
                    Some(chinwag_membership::FromRelay::AccessChanges(_)) => "access changes".to_owned(),
                    Some(chinwag_membership::FromRelay::Mail { answer: Answer::Listed(listing), .. }) => {
                        format!("listing of {} mailboxes", listing.mailboxes.len())
                    }
                    Some(other) => format!("{other:?}"),
                    None => format!("{why}"),
                },
            };
            Some(format!("{host} <- {from}  {what}"))
        }
        Input::RelayConnected { relay } => Some(format!("{host} connected to relay {}", name(hosts, relay))),
        Input::Connected { peer, .. } => Some(format!("{host} connected to {}", name(hosts, peer))),
        Input::Disconnected { peer, reason } => {
            Some(format!("{host} lost {} ({reason:?})", name(hosts, peer)).to_lowercase())
        }
        Input::Membership(chinwag_membership::Input::DialFailed { peer, why }) => {
            Some(format!("{host} cannot reach {} ({why:?})", name(hosts, peer)).to_lowercase())
        }
        Input::Membership(chinwag_membership::Input::Stalled { lasted }) => {
            Some(format!("{host} did not run for {} ms", lasted.as_millis()))
        }
        Input::Membership(chinwag_membership::Input::Suspended { lasted }) => {
            Some(format!("{host} slept for {} ms", lasted.as_millis()))
        }
        Input::Gossip(chinwag_gossip::Input::PersistFailed { why, .. }) => {
            Some(format!("{host} disk: {why}"))
        }
        _ => None,
    }
}

fn name(hosts: &HostsById, id: &NodeId) -> String {
    hosts.get(id).map_or_else(|| id.short(), |host| host.to_string())
}

fn describe_frame(hosts: &HostsById, frame: &Frame) -> String {
    match frame {
        Frame::Membership(message) => match message {
            Membership::HolePunch(_) => "hole-punch".into(),
            Membership::Ping(ping) => format!("ping {}", ping.sequence),
            Membership::Ack(ack) => format!("ack {}", ack.sequence),
            Membership::PingReq(verify) => format!("ping-req {}", name(hosts, &verify.subject)),
            Membership::PingReqReply(finding) => {
                let found = match finding.result {
                    ProbeResult::Alive => "alive",
                    ProbeResult::Silent => "silent",
                    ProbeResult::Refused => "refused",
                };
                format!("ping-req-reply {} {found}", name(hosts, &finding.subject))
            }
            Membership::Updates(updates) | Membership::View(updates) => {
                let updates: Vec<String> =
                    updates.iter().map(|update| describe_update(hosts, update)).collect();
                format!("updates {}", updates.join(", "))
            }
            Membership::Want(ids) => format!("wants {} records", ids.len()),
            Membership::Hello(_) => "hello".to_owned(),
            Membership::Summary(_) => "view summary".to_owned(),
            Membership::ViewParts(_) => "view parts".to_owned(),
            Membership::ViewEnd => "end of view".to_owned(),
            Membership::Leaving { .. } => "leaving".to_owned(),
            Membership::LeavingAck { is_leaving, .. } => format!("leaving too: {is_leaving}"),
            Membership::ReceiptRequest => "receipt request".to_owned(),
            Membership::Receipt(_) => "receipt".to_owned(),
            Membership::ReachQuery(call) => format!("reach query of {}", name(hosts, &call.origin)),
            Membership::AccessChanges(access_changes) => {
                let about: Vec<String> =
                    access_changes.iter().map(|change| name(hosts, &change.node())).collect();
                format!("access changes about {}", about.join(", "))
            }
            Membership::ReachReply(answer) => format!("reach reply of {}", name(hosts, &answer.report.by)),
        },
        Frame::Gossip(message) => match message {
            Gossip::Push { bundles, .. } | Gossip::Relay { bundles, .. } => {
                let entries = bundles.iter().flat_map(|bundle| bundle.entries());
                let keys: Vec<&str> = entries.map(|entry| entry.key.as_str()).collect();
                format!("{} {}", message.name(), keys.join(", "))
            }
            Gossip::Chunk { answer: LogAnswer::Cut { .. }, .. } => "chunk: the log is cut".to_owned(),
            Gossip::Want(want) if want.accepts_gaps => "want, even from a cut log".to_owned(),
            Gossip::Chunk { answer: LogAnswer::Bundles { bundles, .. }, .. } => {
                format!("chunk of {}", bundles.iter().map(|bundle| bundle.entries().len()).sum::<usize>())
            }
            other => other.name().to_owned(),
        },
        Frame::Dht(message) => match message {
            Dht::Put { .. } => "record put",
            Dht::PutReply { .. } => "record put reply",
            Dht::Get { .. } => "record get",
            Dht::GetReply { .. } => "record get reply",
            Dht::Compare { .. } => "records compare",
            Dht::Offer { .. } => "records offer",
            Dht::Missing { .. } => "records missing",
            Dht::Space(_) => "space for blobs",
            Dht::HandoffQuery(_) => "handoff query",
            Dht::HandoffReport(_) => "handoff report",
            Dht::Pin { .. } => "chunk pin",
            Dht::BlobMissing { .. } => "chunk missing",
            Dht::Progress => "progress",
            Dht::OfferDeferred { .. } => "offer deferred",
            Dht::Staged { .. } => "staged",
            Dht::PauseHandoff => "pause the handoff",
            Dht::ResumeHandoff => "resume the handoff",
            Dht::Census { .. } => "census",
            Dht::CensusReply { .. } => "census reply",
            Dht::Receiving(_) => "receiving a file",
        }
        .to_owned(),
        Frame::Query(_) => "query".into(),
    }
}

fn describe_update(hosts: &HostsById, update: &Update) -> String {
    match update {
        Update::Record(record) => {
            let version = record.version();
            format!("{} {} {}", name(hosts, &record.id()), version.state, version.incarnation)
        }
        Update::Version(brief) => format!("{} known", name(hosts, &brief.id)),
        Update::Offline { record, .. } => format!("offline member {}", name(hosts, &record.id())),
        Update::Claim(claim) => format!("{} {:?}", name(hosts, &claim.id), claim.verdict).to_lowercase(),
    }
}

/// Formats a node's event for the trace; `None` if the trace omits this event.
pub(crate) fn describe_event(hosts: &HostsById, host: Host, event: &Event) -> Option<String> {
    use chinwag_gossip::Event as G;
    use chinwag_membership::Event as M;
    let what = match event {
        Event::Membership(event) => match event {
            M::Alive { id, incarnation, .. } => {
                format!("{} is alive, incarnation {incarnation}", name(hosts, id))
            }
            M::Suspect { id, by, phi, .. } => {
                format!("suspects {}, by {}, phi {phi:.1}", name(hosts, id), name(hosts, by))
            }
            M::Down { id, by, phi, unverified, .. } => {
                let how = if *unverified { ", by silence alone" } else { "" };
                format!("{} is down, by {}, phi {phi:.1}{how}", name(hosts, id), name(hosts, by))
            }
            M::Tagged { id, tags, .. } => format!("{} has the tags {tags:?}", name(hosts, id)),
            M::Stopped { id, .. } => format!("{} has stopped", name(hosts, id)),
            M::Left { id, .. } => format!("{} has left", name(hosts, id)),
            M::Evicted { id, by, .. } => format!("{} is evicted by {}", name(hosts, id), name(hosts, by)),
            M::EvictionUnsettled { id, .. } => format!("the eviction of {} has no effect", name(hosts, id)),
            M::Granted { id, role, .. } => format!("{} is {role}", name(hosts, id)),
            M::LinkUnstable { id, down_after, .. } => {
                format!("finds the link to {} unstable: down after {down_after:.1?}", name(hosts, id))
            }
            M::SelfRefuted { incarnation } => format!("refutes, incarnation {incarnation}"),
            M::SelfStalled { ms, .. } => format!("detects its own stall of {ms} ms"),
            M::Diverged { peer, .. } => format!("and {} reconcile their views", name(hosts, peer)),
            other => format!("{other:?}"),
        },
        Event::Gossip(event) => match event {
            // The trace shows this event as a `Fact` instead.
            G::Applied { .. } => return None,
            G::ExchangeDone { equal: true, .. } | G::VisibilityChanged { .. } => return None,
            G::ExchangeDone { peer, sent, received, .. } => {
                format!("synced with {}: {sent} sent, {received} received", name(hosts, peer))
            }
            G::ExchangeAbandoned { peer, why } => {
                format!("abandons an exchange with {} ({why:?})", name(hosts, peer)).to_lowercase()
            }
            G::TransferProgress { .. } | G::CatchUpBegan | G::CaughtUp { .. } => return None,
            G::TransferDone { from, cells, .. } => {
                format!("finished a state transfer from {}: {cells} cells received", name(hosts, from))
            }
            G::Converged { members, .. } => format!("sees {members} members in sync"),
            G::Partial { members, missing, .. } => {
                format!("sees {members} of {} members in sync", members + missing.len())
            }
            G::Known { writes, members, .. } => {
                format!(
                    "knows that {} writes have reached all {members} members",
                    writes.count_minus(&Default::default())
                )
            }
            G::Diverged { .. } => "sees that members differ".to_owned(),
            G::Behind { peer, ops } => format!("sees {} behind by {ops}", name(hosts, peer)),
            other => format!("{other:?}"),
        },
        Event::Dht(event) => format!("{event:?}"),
        Event::Mail(event) => format!("mail: {event:?}"),
        Event::FrameRefused { from, why, .. } => format!("refuses a frame of {}: {why}", name(hosts, from)),
    };
    Some(format!("{host} {what}"))
}

/// Formats a fact for the trace; `None` if the trace omits this fact.
pub(crate) fn describe_fact(fact: &Fact) -> Option<String> {
    Some(match fact {
        Fact::Started { host } => format!("-- {host} starts"),
        Fact::Stopped { host, how: Stop::Killed } => format!("-- {host} is killed"),
        Fact::Stopped { host, how: Stop::PowerCut } => format!("-- {host} loses power"),
        Fact::Stopped { host, how: Stop::Clean } => format!("-- {host} shuts down"),
        Fact::TimeSkipped { time } => format!("-- {} hours pass", time.as_secs() / 3_600),
        Fact::RecordDeleteRequested { request, key } => {
            format!("request {} deletes the record {key}", request.0)
        }
        Fact::UploadBegan { host, version, chunks } => {
            let chunks: Vec<String> = chunks.iter().map(ToString::to_string).collect();
            format!("{host} is requested to upload {version}: {}", chunks.join(", "))
        }
        Fact::FileEnds { version, after } => format!("-- {version} is given up in {} s", after.as_secs()),
        Fact::FileNamed { host, version, .. } => format!("{host} names {version}"),
        Fact::ChunkDropped { host, chunk, .. } => format!("-- {host} drops the last copy of {chunk}"),
        Fact::Paused { host } => format!("-- {host} is paused"),
        Fact::Resumed { host } => format!("-- {host} resumes"),
        Fact::Damaged { host, how, lost } => {
            let how = how.map_or_else(|| "a hostile member".to_owned(), |how| format!("{how:?}"));
            format!("-- the disk of {host}: {how}, {} writes lost", lost.len())
        }
        Fact::ProbesStalled { from, to, .. } => format!("-- loss stalls the probes {from} -> {to}"),
        Fact::Cut { from, to } => format!("-- {from} -> {to} is cut"),
        Fact::Restored { from, to } => format!("-- {from} -> {to} is restored"),
        Fact::Moved { host } => format!("-- {host} gets another address"),
        Fact::RelayChanged { relay, mode } => format!("-- relay {relay} is {mode:?}").to_lowercase(),
        Fact::Metered { host, is_metered: true } => format!("-- {host} is metered"),
        Fact::Metered { host, is_metered: false } => format!("-- {host} is no longer metered"),
        Fact::SilenceBlamed { host } => format!("{host} has counted a dropout of its own"),
        Fact::Healed => "-- all faults have ended".to_owned(),
        Fact::Meshed => "-- all hosts see each other alive".to_owned(),
        Fact::WriteRequested { host, ops, .. } => {
            let ops: Vec<String> = ops.iter().map(describe_op).collect();
            format!("{host} is requested to {}", ops.join(", "))
        }
        Fact::WriteAnswered { request, answer } => match answer {
            crate::observation::Answer::Written { holders, met, .. } => {
                let wait = if *met { "" } else { ", too few" };
                format!("request {} is durable on {holders}{wait}", request.0)
            }
            crate::observation::Answer::Refused => format!("request {} is refused", request.0),
        },
        Fact::Applied { host, key, what, .. } => format!("{host} {}", describe_change(key.as_str(), what)),
        Fact::Mail(MailFact::Posted { host, to, name, bytes, .. }) => {
            format!("{host} posts {name} for {to}, {bytes} bytes")
        }
        Fact::Mail(MailFact::CarrierChanged { is_sound }) => {
            format!("the carrier {}", if *is_sound { "is sound" } else { "has a fault" })
        }
        _ => return None,
    })
}

fn describe_op(op: &chinwag_crdt::Op) -> String {
    use chinwag_crdt::Op;
    let text = |value: &chinwag_base::Value| value.as_text().unwrap_or("?").to_owned();
    match op {
        Op::Set { key, value } => format!("set {key} {}", text(value)),
        Op::Delete { key, .. } => format!("delete {key}"),
        Op::Increment { key, by } => format!("add {by} to {key}"),
        Op::Base { key, base } => format!("import {key} as {}", base.count()),
        Op::Add { key, element } => format!("add {} to {key}", text(element)),
        Op::Remove { key, element } => format!("remove {} from {key}", text(element)),
        Op::Enable { key } => format!("enable {key}"),
        Op::Disable { key } => format!("disable {key}"),
        Op::Leased { op, .. } => format!("as a lease: {}", describe_op(op)),
        Op::Concurrent { op } => format!("beside other values: {}", describe_op(op)),
        Op::If { op, .. } | Op::IfPresent { op } => format!("conditionally: {}", describe_op(op)),
    }
}

fn describe_change(key: &str, what: &ChangeKind) -> String {
    let text = |value: &chinwag_base::Value| value.as_text().unwrap_or("?").to_owned();
    let list = |values: &[chinwag_base::Value]| values.iter().map(text).collect::<Vec<_>>().join(", ");
    match what {
        ChangeKind::Set { value, was, concurrent, .. } => {
            let instead = if was.is_empty() { String::new() } else { format!(" instead of {}", list(was)) };
            let beside = if *concurrent { ", with concurrent values" } else { "" };
            format!("has {key} = {}{instead}{beside}", text(value))
        }
        ChangeKind::Enabled => format!("has {key} on"),
        ChangeKind::Deleted { kind: chinwag_crdt::Kind::Flag, .. } => format!("has {key} off"),
        ChangeKind::Deleted { was, survives, .. } => {
            let left = if *survives { ", other values remain" } else { "" };
            format!("has deleted {} of {key}{left}", list(was))
        }
        ChangeKind::Incremented { by, total } => format!("has {key} = {total} ({by:+})"),
        ChangeKind::Reset { taken, total } => format!("has {key} = {total}, reset by {taken}"),
        ChangeKind::Added { element } => format!("has {} in {key}", text(element)),
        ChangeKind::Removed { element } => format!("no longer has {} in {key}", text(element)),
        ChangeKind::NoEffect => format!("receives a write of {key} without effect"),
    }
}
