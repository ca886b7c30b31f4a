//! The admission exchange on the wire, see [`admission`](super).
//!
//! Each message is a length (four bytes, big-endian, checked before anything is allocated), eight bytes of
//! magic, and the message in bincode, which must fill the rest. Other libp2p programs open their first
//! substream with multistream-select, whose first bytes read as a length of 300 MB: they get no answer.
//!
//! These messages never change, so that any two releases can tell each other their versions.

use super::clocks::ClockReading;
use super::{Admission, AdmissionProof, Admitted, Issued, RefusalReason};
use crate::transport::DialFailure;
use chinwag_base::codec;
use chinwag_base::limits::ADMISSION_BYTES_MAX;
use chinwag_base::{Grant, NodeId, OverlayId, PROTOCOL_VERSION, Removal, WallTime};
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::core::muxing::{StreamMuxerBox, StreamMuxerExt, SubstreamBox};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::task::{Context, Poll};

const MAGIC: &[u8; 8] = b"chinwag\x01";

/// The dialler's message in the admission exchange.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(in crate::transport) struct Hello {
    pub(in crate::transport) version_min: u16,
    pub(in crate::transport) version_max: u16,
    pub(in crate::transport) overlay: OverlayId,
    /// A random number that changes when the sender has lost all connections to the receiver, for example by
    /// a restart or a move. The receiver then closes the connections with the old number,
    /// which may be half-open.
    pub(in crate::transport) instance: u64,
    pub(in crate::transport) proof: AdmissionProof,
    /// The dialler's clock, which `chinwag doctor` compares on the listener's side; `None` from a joiner.
    pub(in crate::transport) wall: Option<WallTime>,
}

impl Hello {
    pub(in crate::transport) fn new(overlay: OverlayId, instance: u64, proof: AdmissionProof) -> Self {
        Hello {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION,
            overlay,
            instance,
            proof,
            wall: None,
        }
    }
}

/// The listener's answer in the admission exchange.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(in crate::transport) enum Answer {
    Welcome(Welcome),
    Refused(RefusalReason),
    Evicted(Box<Removal>),
}

/// The listener's answer to a dialler that it admits.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(in crate::transport) struct Welcome {
    version: u16,
    instance: u64,
    pub(in crate::transport) grant: Box<Grant>,
    pub(in crate::transport) issued: Option<Box<Issued>>,
    wall: WallTime,
}

/// The result of a successful exchange with a member.
#[derive(Debug, Clone)]
pub(in crate::transport) struct Handshake {
    /// The verified grant; `None` for a relay server.
    pub(in crate::transport) grant: Option<Box<Grant>>,
    pub(in crate::transport) instance: u64,
    /// The instance number that this node has sent to the peer.
    pub(in crate::transport) own_instance: u64,
    /// The reading of the peer's clock, if it sent its time.
    pub(in crate::transport) clock: Option<ClockReading>,
}

/// The result of the listener's side of an exchange.
pub(in crate::transport) enum Outcome {
    /// The peer is admitted, and the connection is handed to the swarm.
    Admitted(Handshake),
    /// A joiner received its grant. The connection is not needed any more.
    Issued,
    /// A joiner is to be connected to this inviter.
    Guest(NodeId),
    /// The peer was refused, and was sent the reason.
    Refused(RefusalReason),
    /// The peer sent no valid message and got no answer.
    InvalidHello(RefusalReason),
}

fn encode<T: Serialize>(message: &T) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; 4];
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&codec::encode(message));
    let len = u32::try_from(bytes.len() - 4).map_err(io::Error::other)?;
    bytes[..4].copy_from_slice(&len.to_be_bytes());
    Ok(bytes)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    codec::decode::<ADMISSION_BYTES_MAX, T>(bytes.strip_prefix(MAGIC)?).ok()
}

/// The oldest and the newest version in an encoded [`Hello`]. They are read before the rest, because a build
/// with another protocol version may encode that in another way, and must still be refused for its version.
fn versions_in_hello(bytes: &[u8]) -> Option<(u16, u16)> {
    codec::decode_prefix(bytes.strip_prefix(MAGIC)?).map(|(versions, _)| versions)
}

async fn write<T: Serialize>(stream: &mut (impl AsyncWrite + Unpin), message: &T) -> io::Result<()> {
    stream.write_all(&encode(message)?).await?;
    stream.flush().await
}

/// Reads a message; `None` if it is damaged, or belongs to another protocol.
async fn read<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<T>> {
    Ok(read_bytes(stream).await?.and_then(|bytes| decode(&bytes)))
}

/// Reads the bytes of a message, after its length; `None` if it is too long.
async fn read_bytes(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Vec<u8>>> {
    let mut head = [0; 4];
    stream.read_exact(&mut head).await?;
    let len = u32::from_be_bytes(head) as usize;
    if len > ADMISSION_BYTES_MAX - head.len() {
        return Ok(None);
    }
    let mut bytes = vec![0; len];
    stream.read_exact(&mut bytes).await?;
    Ok(Some(bytes))
}

/// Decodes a stream's first bytes as a dialler's message and as a listener's answer, and encodes them again.
/// For fuzzing.
pub fn reread(bytes: &[u8]) -> [Option<Vec<u8>>; 2] {
    fn reread<T: Serialize + DeserializeOwned>(mut stream: &[u8]) -> Option<Vec<u8>> {
        let message = futures::executor::block_on(read::<T>(&mut stream)).ok()??;
        encode(&message).ok()
    }
    [reread::<Hello>(bytes), reread::<Answer>(bytes)]
}

/// Runs `future`, which uses a substream of `muxer`, and polls the muxer,
/// without which no substream makes progress.
pub(in crate::transport) async fn run_with_muxer<T>(
    muxer: &mut StreamMuxerBox,
    future: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let mut future = pin!(future);
    poll_fn(|cx| {
        // Bounded, because a muxer could report address changes forever.
        for _ in 0..16 {
            if let Poll::Ready(result) = future.as_mut().poll(cx) {
                return Poll::Ready(result);
            }
            match muxer.poll_unpin(cx) {
                Poll::Ready(Ok(_)) => {}
                // The substream may still hold data that arrived before the connection ended.
                Poll::Ready(Err(error)) => return future.as_mut().poll(cx).map_err(|_| error),
                Poll::Pending => return Poll::Pending,
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

pub(in crate::transport) async fn open(muxer: &mut StreamMuxerBox) -> io::Result<SubstreamBox> {
    stream(muxer, |muxer, cx| muxer.poll_outbound_unpin(cx)).await
}

/// Waits for the next substream from `poll`, and drives the muxer meanwhile.
async fn stream(
    muxer: &mut StreamMuxerBox,
    poll: fn(&mut StreamMuxerBox, &mut Context<'_>) -> Poll<io::Result<SubstreamBox>>,
) -> io::Result<SubstreamBox> {
    poll_fn(|cx| {
        if let Poll::Ready(stream) = poll(muxer, cx)? {
            return Poll::Ready(Ok(stream));
        }
        let _address_change = muxer.poll_unpin(cx)?;
        Poll::Pending
    })
    .await
}

/// Sends `hello` and returns the listener's answer.
/// Only the protocol version in the answer is checked, not the grant.
pub(in crate::transport) async fn send_hello(
    muxer: &mut StreamMuxerBox,
    hello: &Hello,
) -> Result<Welcome, DialFailure> {
    let mut stream = open(muxer).await?;
    send_hello_on(muxer, &mut stream, hello).await
}

/// Like [`send_hello`], on a substream that the caller keeps.
pub(super) async fn send_hello_on(
    muxer: &mut StreamMuxerBox,
    stream: &mut SubstreamBox,
    hello: &Hello,
) -> Result<Welcome, DialFailure> {
    let answer = run_with_muxer(muxer, async {
        write(&mut *stream, hello).await?;
        read::<Answer>(stream).await
    })
    .await?;
    match answer {
        Some(Answer::Welcome(welcome)) if welcome.version == PROTOCOL_VERSION => Ok(welcome),
        Some(Answer::Refused(why)) => Err(DialFailure::Denied(why)),
        Some(Answer::Evicted(eviction)) => Err(DialFailure::Evicted(eviction)),
        Some(Answer::Welcome(_)) | None => Err(DialFailure::Denied(RefusalReason::Malformed)),
    }
}

/// The dialler's side: sends this node's grant and checks the listener's.
pub(in crate::transport) async fn dial(
    muxer: &mut StreamMuxerBox,
    peer: NodeId,
    admission: &dyn Admission,
    instance: u64,
) -> Result<Handshake, DialFailure> {
    let mut hello = Hello::new(admission.overlay(), instance, AdmissionProof::Grant(admission.grant()));
    let sent = admission.now();
    hello.wall = Some(sent);
    let own_instance = instance;
    let Welcome { instance, grant, wall, .. } = send_hello(muxer, &hello).await?;
    let clock = Some(ClockReading::round_trip(sent, wall, admission.now()));
    let admit = admission.admit(peer, AdmissionProof::Grant(*grant));
    match run_with_muxer(muxer, async { Ok(admit.await) }).await?.map_err(DialFailure::Denied)? {
        Admitted::Member(grant) => Ok(Handshake { grant: Some(grant), instance, own_instance, clock }),
        Admitted::Joiner(_) | Admitted::Guest(_) => Err(DialFailure::Denied(RefusalReason::Malformed)),
    }
}

/// Like [`dial`], for a relay server. Its key is all that identifies it, so its grant and its clock are ignored.
pub(super) async fn dial_relay_server(
    muxer: &mut StreamMuxerBox,
    admission: &dyn Admission,
    own_instance: u64,
) -> Result<Handshake, DialFailure> {
    let hello = Hello::new(admission.overlay(), own_instance, AdmissionProof::Grant(admission.grant()));
    let Welcome { instance, .. } = send_hello(muxer, &hello).await?;
    Ok(Handshake { grant: None, instance, own_instance, clock: None })
}

/// The listener's side: reads and checks the peer's credential, and answers.
/// If `full` (no more connections fit), every peer is refused.
pub(in crate::transport) async fn listen(
    muxer: &mut StreamMuxerBox,
    peer: NodeId,
    admission: &dyn Admission,
    instance: u64,
    full: bool,
) -> io::Result<(Outcome, SubstreamBox)> {
    let mut stream = stream(muxer, |muxer, cx| muxer.poll_inbound_unpin(cx)).await?;
    let answer = answer_hello(&mut stream, peer, admission, instance, full);
    let outcome = run_with_muxer(muxer, answer).await?;
    Ok((outcome, stream))
}

/// Reads the dialler's [`Hello`] from `stream`, and writes the [`Answer`].
async fn answer_hello(
    stream: &mut SubstreamBox,
    peer: NodeId,
    admission: &dyn Admission,
    instance: u64,
    full: bool,
) -> io::Result<Outcome> {
    // The versions are read first, because the rest of the hello may have another version's format.
    let bytes = read_bytes(stream).await?.unwrap_or_default();
    let Some((min, max)) = versions_in_hello(&bytes) else {
        return Ok(Outcome::InvalidHello(RefusalReason::Malformed));
    };
    let version = PROTOCOL_VERSION;
    if !(min..=max).contains(&version) {
        let ours = RefusalReason::Version { min: version, max: version };
        return refuse(stream, ours, RefusalReason::Version { min, max }).await;
    }

    let Some(hello) = decode::<Hello>(&bytes) else {
        return Ok(Outcome::InvalidHello(RefusalReason::Malformed));
    };
    match decide_admission(&hello, peer, admission, instance, full).await {
        Err(why) => {
            let eviction = match &hello.proof {
                AdmissionProof::Grant(shown) if why == RefusalReason::Revoked => admission.eviction(shown),
                _ => None,
            };
            let Some(eviction) = eviction else { return refuse(stream, why, why).await };
            write(stream, &Answer::Evicted(eviction)).await?;
            Ok(Outcome::Refused(why))
        }
        Ok((outcome, issued)) => {
            let grant = Box::new(admission.grant());
            let wall = admission.now();
            write(stream, &Answer::Welcome(Welcome { version, instance, grant, issued, wall })).await?;
            Ok(outcome)
        }
    }
}

/// Sends the refusal `sent` to the peer, and returns `reported` for the local event.
/// They differ after a version mismatch, where each side reports the other side's versions.
async fn refuse(
    stream: &mut (impl AsyncWrite + Unpin),
    sent: RefusalReason,
    reported: RefusalReason,
) -> io::Result<Outcome> {
    write(stream, &Answer::Refused(sent)).await?;
    Ok(Outcome::Refused(reported))
}

/// Decides whether to admit the peer that sent `hello`. `full` means that no more connections fit.
async fn decide_admission(
    hello: &Hello,
    peer: NodeId,
    admission: &dyn Admission,
    own_instance: u64,
    full: bool,
) -> Result<(Outcome, Option<Box<Issued>>), RefusalReason> {
    // A joiner cannot name the overlay yet.
    if matches!(hello.proof, AdmissionProof::Grant(_)) && hello.overlay != admission.overlay() {
        return Err(RefusalReason::Foreign);
    }
    if full {
        return Err(RefusalReason::Busy);
    }
    let clock = hello.wall.map(|wall| ClockReading::one_way(wall, admission.now()));
    Ok(match admission.admit(peer, hello.proof.clone()).await? {
        Admitted::Member(grant) => {
            let handshake = Handshake { grant: Some(grant), instance: hello.instance, own_instance, clock };
            (Outcome::Admitted(handshake), None)
        }
        Admitted::Guest(inviter) => (Outcome::Guest(inviter), None),
        Admitted::Joiner(issued) => (Outcome::Issued, Some(issued)),
    })
}

/// Polls the connection until the peer closes it, so that the last message arrives.
/// The caller limits the time.
pub(in crate::transport) async fn linger(muxer: &mut StreamMuxerBox) {
    poll_fn(|cx| {
        while let Poll::Ready(event) = muxer.poll_unpin(cx) {
            if event.is_err() {
                return Poll::Ready(());
            }
        }
        // Drops further substreams. On QUIC only polling for substreams reveals that the connection has
        // ended.
        while let Poll::Ready(stream) = muxer.poll_inbound_unpin(cx) {
            if stream.is_err() {
                return Poll::Ready(());
            }
        }
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Keypair;
    use chinwag_world::examples::{self, Variants};
    use futures::io::Cursor;
    use proptest::prelude::*;

    fn hello() -> Hello {
        let key = Keypair::from_secret([1; 32]);
        let grant = Grant::by_root(&key, key.id(), chinwag_base::Role::Admin);
        Hello::new(OverlayId::of_root(&key.id()), 7, AdmissionProof::Grant(grant))
    }

    #[test]
    fn a_hello_round_trips_and_trailing_bytes_are_refused() {
        let bytes = encode(&hello()).unwrap();
        assert_eq!(decode::<Hello>(&bytes[4..]), Some(hello()));
        let mut longer = bytes[4..].to_vec();
        longer.push(0);
        assert_eq!(decode::<Hello>(&longer), None);
    }

    /// No variant can be added: each release must read the greeting of every other.
    #[test]
    fn the_greeting_is_that_of_the_first_release() {
        let mut variants = Variants::default();
        for (_, hello) in examples::read::<Hello>(include_str!("../tests/hellos.txt")) {
            variants.add(&hello);
            assert_eq!(encode(&hello).unwrap()[4..], [b"chinwag\x01", &codec::encode(&hello)[..]].concat());
        }
        let answers = examples::read::<Answer>(include_str!("../tests/answers.txt"));
        answers.iter().for_each(|(_, answer)| _ = variants.add(answer));
        assert_eq!(variants.missing(), [""; 0]);
    }

    #[test]
    fn a_multistream_select_header_is_malformed() {
        let mut stream = Cursor::new(b"\x13/multistream/1.0.0\n".to_vec());
        let read = futures::executor::block_on(read::<Hello>(&mut stream)).unwrap();
        assert_eq!(read, None);
    }

    proptest! {
        #[test]
        fn decoding_random_bytes_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = decode::<Hello>(&bytes);
            let mut ours = MAGIC.to_vec();
            ours.extend(bytes);
            let _ = decode::<Hello>(&ours);
            let _ = decode::<Answer>(&ours);
        }

        #[test]
        fn decoding_a_corrupt_hello_never_panics(at in 0usize..200, to in any::<u8>()) {
            let mut bytes = encode(&hello()).unwrap();
            let at = 4 + at % (bytes.len() - 4);
            bytes[at] = to;
            let _ = decode::<Hello>(&bytes[4..]);
        }
    }
}
