//! Guests: joiners that reach their inviter through a relay server.
//!
//! ```text
//! joiner                          server                        inviter
//!    | -- Hello {ticket's proof} --> |                              |
//!    | <-- Welcome, or Refused ----- | -- /chinwag/circuit/1 -----> |
//!    | <-- one byte: open ---------- |                              |
//!    | <=========== Noise, Yamux, the invite's exchange ==========> |
//! ```
//!
//! The substream of the admission exchange becomes one half of a [circuit](crate::transport::relay). The
//! server never admits a guest, so its connection keeps the [budget](super::budget) of a stranger.

use super::budget::Unadmitted;
use super::exchange::{self, Hello};
use super::{AdmissionProof, RefusalReason};
use crate::transport::DialFailure;
use crate::transport::address::to_node;
use crate::transport::base::secure_stream;
use crate::transport::relay::{self, Relay};
use chinwag_base::limits::{ADMISSION_LINGER_MS, GUEST_MS_MAX};
use chinwag_base::{InviteProof, Keypair, NodeId, OverlayId};
use libp2p::core::muxing::{StreamMuxerBox, SubstreamBox};
use std::io;
use std::time::Duration;
use tokio::time::timeout;

/// The server's side: connects a guest to `inviter`, unless there are too many guests.
pub(super) async fn serve(relay: Relay, inviter: NodeId, mut connection: Unadmitted, stream: SubstreamBox) {
    let Some(_permit) = relay.guest_permit() else { return };
    let spliced = exchange::run_with_muxer(connection.muxer(), relay.splice(stream, inviter));
    let _ended = timeout(Duration::from_millis(GUEST_MS_MAX), spliced).await;
    // The inviter's last bytes may still be on their way.
    let _closed =
        timeout(Duration::from_millis(ADMISSION_LINGER_MS), exchange::linger(connection.muxer())).await;
}

/// The joiner's side: asks the server at the other end of `muxer` for a circuit to the inviter. `None` if the
/// server has no connection to an inviter with this ticket.
pub(super) async fn open_circuit(
    muxer: &mut StreamMuxerBox,
    proof: InviteProof,
) -> Result<Option<SubstreamBox>, DialFailure> {
    let hello = Hello::new(OverlayId::from_bytes([0; 16]), 0, AdmissionProof::Invite(proof));
    let mut stream = exchange::open(muxer).await?;
    match exchange::send_hello_on(muxer, &mut stream, &hello).await {
        Ok(_) => {}
        Err(DialFailure::Denied(RefusalReason::InviteUnknown)) => return Ok(None),
        Err(failure) => return Err(failure),
    }
    let opened = exchange::run_with_muxer(muxer, relay::wait_until_open(&mut stream)).await;
    Ok(opened.is_ok().then_some(stream))
}

/// Runs the encryption handshake in a circuit. Returns the node at its other end, and the connection to it.
pub(super) async fn secure(keypair: &Keypair, circuit: SubstreamBox) -> io::Result<(NodeId, Unadmitted)> {
    let (peer, connection) = secure_stream(keypair, circuit).await?;
    let node = to_node(&peer).ok_or_else(|| io::Error::other("its key has an unsupported type"))?;
    Ok((node, connection))
}
