//! The base transports: TCP, QUIC and relay circuits, encrypted and multiplexed, but without admission.

use super::backpressure::{WithBackpressure, limit_unsent_bytes};
use super::dialling::on_tcp_accepted;
use super::first_answer::FirstAnswer;
use super::quic::Quic;
use super::relay::Circuits;
use super::segments::SmallSegmentTcp;
use super::{ANSWER_MS_MAX, HANDSHAKE_MS_MAX, NetworkError, QUIC_IDLE_MS_MAX, QUIC_KEEP_ALIVE_MS};
use super::{QUIC_CONNECTION_WINDOW_BYTES, QUIC_STREAM_WINDOW_BYTES, STREAMS_MAX};
use chinwag_base::Keypair;
use chinwag_base::limits::{CIRCUITS_PER_QUIC_MAX, CIRCUITS_PER_TCP_MAX};
use futures::io::BufReader;
use futures::{AsyncRead, AsyncWrite};
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::Boxed;
use libp2p::core::upgrade::Version;
use libp2p::{PeerId, Transport, identity, noise, quic, yamux};
use std::error::Error;
use std::io;
use std::time::Duration;

/// Bytes that one system call reads from a TCP connection. Noise asks for 8 KiB at a time.
const READ_BUFFER_BYTES: usize = 64 * 1024;
const ANSWER_TIMEOUT: Duration = Duration::from_millis(ANSWER_MS_MAX);

/// An encrypted and multiplexed connection, with the peer's proven identity.
pub(super) type Muxed = (PeerId, StreamMuxerBox);

/// Converts a node's key pair to libp2p's type.
pub(crate) fn libp2p_keypair(keypair: &Keypair) -> Result<identity::Keypair, NetworkError> {
    identity::Keypair::ed25519_from_bytes(keypair.secret())
        .map_err(|error| NetworkError::Transport(error.to_string()))
}

/// TCP and QUIC with encryption and multiplexing, but without admission.
/// A TCP dial waits `answer_timeout` for the host, and as long for the first bytes of the process.
pub(super) fn base_transport(
    keypair: &Keypair,
    answer_timeout: Duration,
) -> Result<Boxed<Muxed>, NetworkError> {
    // Yamux's limit counts the substreams of both ends together; QUIC's limit applies to each end separately.
    tcp_and_quic(
        keypair,
        STREAMS_MAX + 2 * CIRCUITS_PER_TCP_MAX,
        STREAMS_MAX + CIRCUITS_PER_QUIC_MAX,
        answer_timeout,
    )
}

/// [`base_transport`] with at most `streams_max` substreams per connection.
pub(crate) fn transport_with_stream_limit(
    keypair: &Keypair,
    streams_max: usize,
) -> Result<Boxed<Muxed>, NetworkError> {
    tcp_and_quic(keypair, streams_max, streams_max, ANSWER_TIMEOUT)
}

/// [`base_transport`] combined with the transport for relayed connections (circuits).
pub(super) fn transport_with_circuits(
    keypair: &Keypair,
    circuits: Circuits,
) -> Result<Boxed<Muxed>, NetworkError> {
    let circuits = with_noise_and_yamux(circuits, &libp2p_keypair(keypair)?, STREAMS_MAX, ANSWER_TIMEOUT)?;
    Ok(circuits
        .map_err(IoErrorAsSource)
        .or_transport(base_transport(keypair, ANSWER_TIMEOUT)?.map_err(IoErrorAsSource))
        .map(|either, _| either.into_inner())
        .boxed())
}

/// Adds Noise encryption and Yamux multiplexing to a transport of byte streams.
fn with_noise_and_yamux<T>(
    streams: T,
    keypair: &identity::Keypair,
    streams_max: usize,
    answer_timeout: Duration,
) -> Result<Boxed<Muxed>, NetworkError>
where
    T: Transport<Error = io::Error, Dial: Send, ListenerUpgrade: Send> + Send + Unpin + 'static,
    T::Output: AsyncRead + AsyncWrite + Send + Unpin,
{
    let noise = noise::Config::new(keypair).map_err(|error| NetworkError::Transport(error.to_string()))?;
    let mut yamux = yamux::Config::default();
    yamux.set_max_num_streams(streams_max);
    Ok(streams
        .map(move |stream, _| FirstAnswer::within(answer_timeout, stream))
        .map_err(IoErrorAsSource)
        .upgrade(Version::V1Lazy)
        .authenticate(noise)
        .multiplex(WithBackpressure(yamux))
        .boxed())
}

fn tcp_and_quic(
    keypair: &Keypair,
    tcp_streams_max: usize,
    quic_streams_max: usize,
    answer_timeout: Duration,
) -> Result<Boxed<Muxed>, NetworkError> {
    let keypair = libp2p_keypair(keypair)?;

    let tcp = SmallSegmentTcp::new(answer_timeout).map(|stream, _| {
        on_tcp_accepted();
        limit_unsent_bytes(&stream);
        BufReader::with_capacity(READ_BUFFER_BYTES, stream)
    });
    let tcp = with_noise_and_yamux(tcp, &keypair, tcp_streams_max, answer_timeout)?.map_err(IoErrorAsSource);

    let mut config = quic::Config::new(&keypair);
    // The first answer to a dial completes the handshake.
    config.handshake_timeout = Duration::from_millis(HANDSHAKE_MS_MAX);
    config.max_idle_timeout = QUIC_IDLE_MS_MAX;
    config.keep_alive_interval = Duration::from_millis(QUIC_KEEP_ALIVE_MS);
    config.max_concurrent_stream_limit = quic_streams_max as u32;
    config.max_stream_data = QUIC_STREAM_WINDOW_BYTES;
    config.max_connection_data = QUIC_CONNECTION_WINDOW_BYTES;
    let quic = Quic::new(config)
        .map_err(|error| IoErrorAsSource(quic_to_io_error(error)))
        .map(|(peer, muxer), _| (peer, StreamMuxerBox::new(muxer)));

    Ok(tcp.or_transport(quic).map(|either, _| either.into_inner()).boxed())
}

fn quic_to_io_error(error: quic::Error) -> io::Error {
    match error {
        quic::Error::Io(error) => error,
        quic::Error::HandshakeTimedOut => io::ErrorKind::TimedOut.into(),
        quic::Error::Connection(error) if is_quic_timeout(&error) => io::ErrorKind::TimedOut.into(),
        other => io::Error::other(other),
    }
}

/// Whether `error` is quinn's `ConnectionError::TimedOut`, or a wrapper that displays it unchanged.
///
/// libp2p keeps quinn's error in a private field, and doesn't return it from `source()`. So only the text
/// shows the variant. A test below fails if a new version of quinn changes that text.
pub(super) fn is_quic_timeout(error: &dyn Error) -> bool {
    error.to_string() == "timed out"
}

/// Wraps an I/O error so that `source()` returns that error. libp2p's `Either` exposes only the source of the
/// error inside it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct IoErrorAsSource(#[source] io::Error);

/// The innermost I/O error with a specific kind.
pub(crate) fn innermost_io_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a io::Error> {
    let mut found = None;
    let mut next = Some(error);
    while let Some(error) = next {
        next = error.source();
        // `noise::Error::Io` is transparent: its `source()` skips the I/O error inside it.
        if let Some(noise::Error::Io(io)) = error.downcast_ref() {
            return Some(innermost_io_error(io).unwrap_or(io));
        }
        if let Some(io) = error.downcast_ref::<io::Error>() {
            match io.get_ref() {
                Some(inner) => found = innermost_io_error(inner).or(found),
                None => return Some(io),
            }
            if io.kind() != io::ErrorKind::Other {
                found = found.or(Some(io));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use quinn_proto::ConnectionError;

    /// `a_killed_quic_peer_times_out` tests the same through libp2p's wrappers.
    #[test]
    fn a_timeout_of_quinn_is_recognized_by_its_text() {
        assert!(is_quic_timeout(&ConnectionError::TimedOut));
        assert!(!is_quic_timeout(&ConnectionError::Reset));
        assert!(!is_quic_timeout(&ConnectionError::LocallyClosed));
    }
}
