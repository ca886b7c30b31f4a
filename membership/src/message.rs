//! The membership protocol's messages.
//!
//! For example, ada sends bob a [`Ping`], and he answers with an [`Ack`]. Both carry a few [`Update`]s, which
//! are gossip about members, and a *digest*: the hash of the sender's member list, its *view*.
//! [`swim`](crate::detector::swim) explains the probes, and [`view_diff`](crate::dissemination::view_diff)
//! the messages that follow if the digests differ.
//!
//! A connection has three *lanes*, classes of traffic with separate queues, so that a large transfer doesn't
//! hold up a ping. Pings, acks, indirect probes and hole punching use the probe lane, pushed updates the
//! gossip lane, and the exchange of views the bulk lane. The transport authenticates the sender. A statement
//! about a third member is either signed by that member (a [`Record`]), or is only a [`Claim`].

use crate::view::record::Record;
use crate::view::version::{State, Version};
use chinwag_base::limits::{
    ACCESS_CHANGES_PER_FRAME_MAX, PROBE_FRAME_BYTES_MAX, REACH_SILENT_MAX, UPDATES_PER_FRAME_MAX,
};
use chinwag_base::{AccessChange, Digest, Generation, Incarnation, NodeId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A frame between two members.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Message {
    /// A ping, which asks for an ack. Probe lane.
    Ping(Ping),
    /// Answers a ping. Probe lane.
    Ack(Ack),
    /// Asks the receiver to ping a third member over its own path. Probe lane.
    PingReq(PingReq),
    /// The result of an indirect probe. Probe lane.
    PingReqReply(PingReqReply),
    /// Updates about members. Gossip lane when pushed, bulk lane when requested.
    Updates(Vec<Update>),
    /// Requests updates about these members. Gossip lane.
    Want(Vec<NodeId>),
    /// The first frame on a connection: the sender's record and view digest. Bulk lane.
    Hello(Hello),
    /// Digests of the parts (id-prefix ranges) of the sender's view; answered with the parts that differ.
    /// Bulk lane.
    Summary(Summary),
    /// Versions of all members in the parts (id-prefix ranges) of the view whose digests differ. Bulk lane.
    ViewParts(ViewParts),
    /// A section of the whole view, for a newcomer; the receiver doesn't gossip it. Bulk lane.
    View(Vec<Update>),
    /// A reach query, flooded to all members. Bulk lane.
    ReachQuery(ReachQuery),
    /// One member's report on a reach query, on its way back to the origin. Bulk lane.
    ReachReply(ReachReply),
    /// Access changes. Gossip lane while they are new, bulk lane to a newly connected peer.
    AccessChanges(Vec<Arc<AccessChange>>),
    /// A hole-punch request: asks a member to dial the sender. Probe lane.
    HolePunch(HolePunch),
    /// The [`Message::View`] frames before this one had all members. Bulk lane.
    ViewEnd,
    /// The sender is about to leave, and asks whether the receiver is too. Bulk lane.
    Leaving {
        /// Repeated in the answer; random for each attempt.
        nonce: u64,
    },
    /// The answer to [`Message::Leaving`]. Bulk lane.
    LeavingAck {
        /// Nonce of the request.
        nonce: u64,
        /// Whether the sender is leaving too.
        is_leaving: bool,
    },
    /// Asks for a [`Message::Receipt`]. A receiver that can't give one yet doesn't answer. Gossip lane.
    ReceiptRequest,
    /// The sender's disk has the receiver as a member, and the access list with this digest. Gossip lane.
    Receipt(Digest),
}

/// A hole-punch request. It carries no addresses, because only the addresses in a signed record are dialled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HolePunch {
    /// The member that is dialling.
    pub from: NodeId,
    /// The member that should dial `from` at the same time.
    pub to: NodeId,
}

/// The reason for a ping.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// An observer's regular ping: the ack schedules the next one.
    Observe,
    /// A ping outside the regular schedule, for example in an investigation.
    Check,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Ping {
    /// Repeated in the ack.
    pub sequence: u64,
    /// Whether this is an observer's regular ping.
    pub purpose: Purpose,
    /// The receiver's version (generation, incarnation, state) in the sender's view, so that an accused
    /// member can refute at once.
    pub belief: Option<Version>,
    /// Digest of the sender's view and access list.
    pub digest: Digest,
    /// Piggybacked updates.
    pub updates: Vec<Update>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Ack {
    /// Sequence number of the ping.
    pub sequence: u64,
    /// Milliseconds until this observer's next ping: the pinged member spreads the pings of its observers
    /// evenly over time.
    pub next_ms: Option<u32>,
    /// The receiver's version (generation, incarnation, state) in the sender's view.
    pub belief: Option<Version>,
    /// Digest of the sender's view and access list.
    pub digest: Digest,
    /// Piggybacked updates.
    pub updates: Vec<Update>,
}

/// A request to ping a third member: SWIM's ping-req.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct PingReq {
    /// The member to ping.
    pub subject: NodeId,
    /// Repeated in the reply; random for each round of an investigation.
    pub nonce: u64,
}

/// The reply to a [`PingReq`]. Any result but [`ProbeResult::Alive`] is a NACK.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct PingReqReply {
    /// The member that was pinged.
    pub subject: NodeId,
    /// Nonce of the request.
    pub nonce: u64,
    pub result: ProbeResult,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProbeResult {
    /// The subject answered.
    Alive,
    /// No answer within the prober's timeout.
    Silent,
    /// The subject's host refused the connection. A dead process causes this, a stalled one doesn't.
    Refused,
}

/// A gossiped item about one member: its record, its version, or an accusation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Update {
    /// The signed record of a member that the sender vouches for: it shows the member as alive or suspect,
    /// and has had a sign of life since it started or woke up.
    Record(Arc<Record>),
    /// A reference to a member's record. A receiver that lacks the record requests it.
    Version(MemberVersion),
    /// An accusation of a member.
    Claim(Claim),
    /// The signed record of a member that the sender doesn't vouch for. It proves membership, is no sign of
    /// life, and is no accusation either.
    Offline {
        record: Arc<Record>,
        /// The seconds for which the member has been offline, as far as the sender knows.
        offline_s: u32,
    },
}

/// A member's id and version, without the signed record or the claim that supports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberVersion {
    pub id: NodeId,
    /// The member's generation, incarnation and state.
    pub version: Version,
}

/// An accusation that a member is suspect or down.
/// The receiver accepts it only for the incarnation whose record it has.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Claim {
    /// The accused.
    pub id: NodeId,
    pub generation: Generation,
    pub incarnation: Incarnation,
    /// Whether the member is accused of being suspect or down.
    pub verdict: Verdict,
    /// The member that reached the verdict.
    pub by: NodeId,
    /// Phi of the verdict, in tenths.
    pub phi_tenths: u16,
}

/// The severity of a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Verdict {
    /// The member doesn't answer.
    Suspect,
    Down,
}

impl Verdict {
    pub(crate) fn state(self) -> State {
        match self {
            Verdict::Suspect => State::Suspect,
            Verdict::Down => State::Down,
        }
    }
}

impl Claim {
    /// The accused member's version (generation, incarnation, state) once this claim is accepted.
    pub fn version(&self) -> Version {
        Version { generation: self.generation, incarnation: self.incarnation, state: self.verdict.state() }
    }
}

/// The first frame on a connection.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Hello {
    /// The sender's record.
    pub record: Arc<Record>,
    /// Digest of the sender's view and access list.
    pub digest: Digest,
    /// Digest of the sender's access list. If the receiver's digest differs,
    /// each side sends the other its access changes.
    pub access_list: Digest,
    /// Whether the sender vouches for no other member, as after a start or a sleep, or may lack members.
    /// The sender is then sent the whole view.
    pub newcomer: bool,
    /// Whether this answers a repeated `Hello` of the receiver. It then gets no answer in turn.
    pub is_answer: bool,
}

/// Digests of the 2^`bits` parts (id-prefix ranges) of a view.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// Number of leading bits of a member id that select a part of the view.
    pub bits: u8,
    /// One shortened digest per part.
    pub parts: Vec<u64>,
    /// Digest of the sender's access list.
    pub access_list: Digest,
}

/// All members in some parts (id-prefix ranges) of a view.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ViewParts {
    /// Number of leading bits of a member id that select a part of the view.
    pub bits: u8,
    /// The id prefixes of the listed parts of the view.
    pub parts: Vec<u16>,
    /// All members in these parts that the sender knows.
    pub members: Vec<MemberVersion>,
}

/// A reach query: asks all members which peers they receive frames from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReachQuery {
    /// The member that started the query.
    pub origin: NodeId,
    /// Distinguishes the queries of one origin.
    pub number: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReachReply {
    /// The member that started the query.
    pub origin: NodeId,
    /// The number of the query.
    pub number: u64,
    pub report: ReachReport,
}

/// One member's report on which peers it receives frames from.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReachReport {
    pub by: NodeId,
    /// Number of members that the author receives frames from.
    pub heard: u32,
    /// Members that the author expects frames from, but receives none.
    pub unreachable: Vec<UnreachablePeer>,
    /// Number of further unreachable members that didn't fit into the report,
    /// not counting members that are down.
    pub more: u32,
}

/// A member from which the author of a reach report receives no frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreachablePeer {
    pub id: NodeId,
    /// Why no frames arrive from the member.
    pub why: UnreachableReason,
}

/// The reason why one member receives no frames from another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum UnreachableReason {
    /// Connected, but no frame arrives, not even after pings.
    Silent,
    /// Dialling failed.
    Unconnected,
    Down,
}

/// Maximum number of leading id bits that select a part of the view: enough for ten thousand members with
/// about ten per part.
pub const PARTS_BITS_MAX: u8 = 10;

impl Update {
    /// The member that this update is about.
    pub fn id(&self) -> NodeId {
        match self {
            Update::Record(record) | Update::Offline { record, .. } => record.id(),
            Update::Version(member) => member.id,
            Update::Claim(claim) => claim.id,
        }
    }

    /// The member's generation, incarnation and state according to this update.
    pub fn version(&self) -> Version {
        match self {
            Update::Record(record) | Update::Offline { record, .. } => record.version(),
            Update::Version(member) => member.version,
            Update::Claim(claim) => claim.version(),
        }
    }

    /// Upper bound of the update's encoded size in bytes.
    pub fn weight(&self) -> usize {
        match self {
            Update::Record(record) => 1 + record.weight(),
            Update::Offline { record, .. } => 1 + record.weight() + 5,
            Update::Version(_) => 1 + VERSION_BYTES,
            Update::Claim(_) => 1 + VERSION_BYTES + 32 + 3,
        }
    }
}

/// Maximum size of a [`MemberVersion`]: an id, two numbers, a state.
pub(crate) const VERSION_BYTES: usize = 32 + 9 + 9 + 1;
/// Maximum size of a ping or an ack without updates.
const PROBE_HEADER_BYTES: usize = 1 + 9 + 6 + 20 + 19 + 3;
/// Maximum size of the updates on a ping or an ack.
pub(crate) const PIGGYBACK_BYTES_MAX: usize = PROBE_FRAME_BYTES_MAX - PROBE_HEADER_BYTES;

impl Message {
    /// The message's key in a send queue that keeps only the newest frame per key: frames with equal slots
    /// replace each other.
    pub fn slot(&self) -> u8 {
        // Six bits of the subject's id, so that concurrent investigations don't replace each other's frames.
        let subject = |id: &NodeId| id.as_bytes()[31] % 64;
        match self {
            Message::Ping(_) => 0,
            Message::Ack(_) => 1,
            Message::Updates(_) => 2,
            Message::Want(_) => 3,
            Message::Hello(_) => 4,
            Message::Summary(_) => 5,
            Message::ViewParts(_) => 6,
            Message::View(_) => 7,
            Message::ReachQuery(_) => 8,
            Message::ReachReply(_) => 9,
            Message::AccessChanges(_) => 10,
            Message::ViewEnd => 11,
            Message::Leaving { .. } => 12,
            Message::LeavingAck { .. } => 13,
            Message::ReceiptRequest => 14,
            Message::Receipt(_) => 15,
            Message::PingReq(request) => 64 + subject(&request.subject),
            Message::PingReqReply(reply) => 128 + subject(&reply.subject),
            Message::HolePunch(request) => 192 + (subject(&request.from) ^ subject(&request.to)),
        }
    }

    /// Upper bound of the message's encoded size in bytes.
    pub fn weight(&self) -> usize {
        // Each sum adds the largest encodings of the fields: 1 byte for a variant or a flag, 3 for a `u16` or
        // the length of a list, 5 for a `u32`, 9 for a `u64`, 19 for a digest and 32 for an id.
        let weight = |updates: &[Update]| updates.iter().map(Update::weight).sum::<usize>();
        match self {
            Message::Ping(ping) => PROBE_HEADER_BYTES + weight(&ping.updates),
            Message::Ack(ack) => PROBE_HEADER_BYTES + weight(&ack.updates),
            Message::PingReq(_) => 1 + 32 + 9,
            Message::PingReqReply(_) => 1 + 32 + 9 + 1,
            Message::Updates(updates) | Message::View(updates) => 4 + weight(updates),
            Message::Want(ids) => 4 + 32 * ids.len(),
            Message::Hello(hello) => 1 + 2 * 19 + 1 + hello.record.weight(),
            Message::Summary(summary) => 6 + 19 + 9 * summary.parts.len(),
            Message::AccessChanges(changes) => {
                4 + changes.iter().map(|change| change.weight()).sum::<usize>()
            }
            Message::ReachQuery(_) => 1 + 32 + 9,
            Message::ViewEnd | Message::Leaving { .. } | Message::LeavingAck { .. } => 1 + 9 + 1,
            Message::ReceiptRequest | Message::Receipt(_) => 1 + 19,
            Message::HolePunch(_) => 1 + 32 + 32,
            Message::ReachReply(reply) => 1 + 32 + 9 + 32 + 5 + 4 + 33 * reply.report.unreachable.len() + 5,
            Message::ViewParts(parts) => 10 + 3 * parts.parts.len() + VERSION_BYTES * parts.members.len(),
        }
    }

    /// Whether the message's lists are within the limits of a frame.
    pub(crate) fn is_within_bounds(&self) -> bool {
        match self {
            Message::Ping(Ping { updates, .. })
            | Message::Ack(Ack { updates, .. })
            | Message::Updates(updates)
            | Message::View(updates) => updates.len() <= UPDATES_PER_FRAME_MAX,
            Message::PingReq(_)
            | Message::PingReqReply(_)
            | Message::Hello(_)
            | Message::ReachQuery(_)
            | Message::ViewEnd
            | Message::Leaving { .. }
            | Message::LeavingAck { .. }
            | Message::ReceiptRequest
            | Message::Receipt(_)
            | Message::HolePunch(_) => true,
            Message::ReachReply(reply) => reply.report.unreachable.len() <= REACH_SILENT_MAX,
            Message::Want(ids) => ids.len() <= UPDATES_PER_FRAME_MAX,
            Message::AccessChanges(changes) => changes.len() <= ACCESS_CHANGES_PER_FRAME_MAX,
            // `bits` is checked first, because a larger shift would overflow.
            Message::Summary(Summary { bits, parts, .. }) => {
                *bits <= PARTS_BITS_MAX && parts.len() == 1 << *bits
            }
            Message::ViewParts(ViewParts { bits, parts, members }) => {
                if *bits > PARTS_BITS_MAX {
                    return false;
                }
                let part_count = 1_usize << *bits;
                parts.len() <= part_count
                    && parts.iter().all(|&part| usize::from(part) < part_count)
                    && members.len() <= UPDATES_PER_FRAME_MAX
            }
        }
    }
}
