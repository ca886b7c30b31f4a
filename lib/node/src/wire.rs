//! The wire codec between nodes: a version byte, then a [`Frame`] in bincode.
//!
//! The transport splits the stream into frames and limits their size per lane; this module strictly converts
//! between bytes and typed frames ([`chinwag_base::codec`]). It is pure, so the simulator's frames pass
//! through the same code.
//!
//! bincode writes a variant's position and no names. So each change of a message needs a new
//! [`PROTOCOL_VERSION`].
//!
//! For example, a pushed write begins with the bytes `[version, 1, 0]`, because `Gossip` is variant 1 of
//! [`Frame`], and `Push` is variant 0 of gossip's messages. [`crate::lanes`] explains lanes and slots.

use crate::FrameError;
use chinwag_base::codec::{self, DecodeError};
use chinwag_base::{Blob, Lane, OverlayId, PROTOCOL_VERSION};
use chinwag_crdt::{Bundle, Verifier};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A frame between two nodes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Frame {
    Membership(chinwag_membership::Message),
    /// A message of the replication protocol.
    Gossip(chinwag_gossip::Message),
    Dht(chinwag_dht::Message),
    /// A query for a member's log or for its value of a key, or the answer.
    Query(crate::queries::Message),
}

/// A frame that has passed [`Frame::into_verified`].
#[derive(Debug, Clone, PartialEq)]
pub struct VerifiedFrame(Frame);

impl VerifiedFrame {
    pub fn frame(&self) -> &Frame {
        &self.0
    }

    pub(crate) fn into_frame(self) -> Frame {
        self.0
    }
}

/// The reason why a frame can't be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    #[error("an empty frame")]
    Empty,
    /// The first byte has another protocol version.
    #[error("version {0} of the protocol")]
    Version(u8),
    /// The body can't be decoded.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// The send-queue slot number that marks a frame as sent by gossip.
pub(crate) const GOSSIP_SLOT: u8 = 0;
/// The send-queue slot number that marks a frame as sent by the DHT.
pub(crate) const DHT_SLOT: u8 = 1;
/// The send-queue slot number that marks a frame as a query for a log or a key, or as its answer.
pub(crate) const QUERY_SLOT: u8 = u8::MAX;
/// The send-queue slot number of all frames to a relay server.
pub(crate) const RELAY_SLOT: u8 = u8::MAX - 1;

const VERSION: u8 = PROTOCOL_VERSION as u8;

/// Encodes a frame. The cores keep frames within the size limit of their lane.
pub fn encode(frame: &Frame) -> Vec<u8> {
    /// Room for the fields around a blob, so that its bytes are copied once.
    const BLOB_MARGIN_BYTES: usize = 512;
    let Some(blob) = frame.blob() else { return codec::encode(&(VERSION, frame)) };
    let mut bytes = Vec::with_capacity(blob.len() + BLOB_MARGIN_BYTES);
    codec::encode_into(&(VERSION, frame), &mut bytes);
    bytes
}

/// Whether an encoded frame is of a kind that carries authors' signatures.
/// Reads only the enum tags, without decoding the frame.
pub fn may_be_signed(bytes: &[u8]) -> bool {
    const GOSSIP: u8 = 1;
    const DHT: u8 = 2;
    const PUSH: u8 = 0;
    const RELAY: u8 = 1;
    const LATEST: u8 = 8;
    const CHUNK: u8 = 12;
    matches!(bytes, [_, GOSSIP, PUSH | RELAY | LATEST | CHUNK, ..] | [_, DHT, ..])
}

/// Decodes a frame received on `lane`.
///
/// # Errors
/// [`WireError`] if the frame is invalid. Decoding allocates no more than the lane's size limit.
pub fn decode(lane: Lane, bytes: &[u8]) -> Result<Frame, WireError> {
    use chinwag_base::limits::{BULK_FRAME_BYTES_MAX, GOSSIP_FRAME_BYTES_MAX, PROBE_FRAME_BYTES_MAX};
    let (&version, body) = bytes.split_first().ok_or(WireError::Empty)?;
    if version != VERSION {
        return Err(WireError::Version(version));
    }
    let frame = match lane {
        Lane::Probe => codec::decode::<PROBE_FRAME_BYTES_MAX, _>(body),
        Lane::Gossip => codec::decode::<GOSSIP_FRAME_BYTES_MAX, _>(body),
        Lane::Bulk => codec::decode::<BULK_FRAME_BYTES_MAX, _>(body),
    };
    Ok(frame?)
}

impl Frame {
    /// The frame's replacement slot on the probe lane. On the bulk lane, the slot identifies which core sent
    /// a refused frame.
    pub fn slot(&self) -> u8 {
        match self {
            Frame::Membership(message) => message.slot(),
            Frame::Gossip(_) => GOSSIP_SLOT,
            Frame::Dht(_) => DHT_SLOT,
            Frame::Query(_) => QUERY_SLOT,
        }
    }

    /// The blob in this frame, which was hashed when the frame was decoded.
    pub fn blob(&self) -> Option<&Blob> {
        let Frame::Dht(message) = self else { return None };
        let chinwag_dht::Content::Blob(blob) = &message.record()?.content else { return None };
        Some(blob)
    }

    /// The signed writes in this frame.
    pub fn bundles(&self) -> &[Arc<Bundle>] {
        if let Frame::Gossip(message) = self { message.bundles() } else { &[] }
    }

    /// Checks a frame that has arrived on `lane`. This is costly, and any thread may do it.
    ///
    /// # Errors
    /// If the frame isn't allowed on that lane, or has an invalid signature.
    pub fn into_verified(
        self,
        lane: Lane,
        verifier: &Verifier,
        overlay: OverlayId,
    ) -> Result<VerifiedFrame, FrameError> {
        if !self.is_allowed_on(lane) {
            return Err(FrameError::Lane);
        }
        if !self.verify(verifier, overlay) {
            return Err(FrameError::Signature);
        }
        Ok(VerifiedFrame(self))
    }

    /// Whether the authors of all entries and records in the frame have signed them for this overlay.
    pub fn verify(&self, verifier: &Verifier, overlay: OverlayId) -> bool {
        match self {
            Frame::Gossip(message) => verifier.verify_all(message.bundles(), overlay),
            Frame::Dht(message) => message.record().is_none_or(|record| record.verify(verifier, overlay)),
            Frame::Membership(_) | Frame::Query(_) => true,
        }
    }

    pub fn is_allowed_on(&self, lane: Lane) -> bool {
        use chinwag_membership::Message::{Ack, HolePunch, Ping, PingReq, PingReqReply};
        match self {
            Frame::Membership(Ping(_) | Ack(_) | PingReq(_) | PingReqReply(_) | HolePunch(_)) => {
                lane == Lane::Probe
            }
            Frame::Membership(_) => lane != Lane::Probe,
            Frame::Gossip(message) => lane == message.lane(),
            Frame::Dht(_) | Frame::Query(_) => lane == Lane::Bulk,
        }
    }
}
