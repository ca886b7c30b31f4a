//! The trace of SWIM's pings, acks and indirect probes.
//!
//! The lines are made from the frames, and only while the level `trace` has a reader. An event of the core
//! for each ping would cost every idle daemon and every simulation.

use crate::events::LogEvent;
use crate::roster::Names;
use chinwag_base::{Lane, NodeId};
use chinwag_membership::{Message, ProbeResult};
use chinwag_node::wire::{self, Frame};

/// The line for a frame of the probe lane, unless the frame has another purpose or is invalid.
pub(super) fn line(from: NodeId, to: NodeId, bytes: &[u8], names: &Names) -> Option<LogEvent> {
    let Ok(Frame::Membership(message)) = wire::decode(Lane::Probe, bytes) else { return None };
    let from = names.label(&from);
    let to = names.label(&to);
    Some(match message {
        Message::Ping(ping) => LogEvent::SwimPing { from, to, sequence: ping.sequence },
        Message::Ack(ack) => LogEvent::SwimAck { from, to, sequence: ack.sequence },
        Message::PingReq(request) => {
            LogEvent::SwimPingReq { from, to, subject: names.label(&request.subject) }
        }
        Message::PingReqReply(reply) => {
            let result = match reply.result {
                ProbeResult::Alive => "alive",
                ProbeResult::Silent => "silent",
                ProbeResult::Refused => "refused",
            };
            LogEvent::SwimProbed { from, to, subject: names.label(&reply.subject), result }
        }
        _ => return None,
    })
}
