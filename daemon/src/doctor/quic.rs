//! Probes whether UDP reaches a peer's QUIC port and returns.
//!
//! A QUIC server replies to an unknown version with a Version Negotiation packet (RFC 9000, section 6.1;
//! section 15 reserves the versions `?a?a?a?a` for this). That needs no connection and no state on the
//! server, and tests both directions.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};
use tokio::net::UdpSocket;
use tokio::time::timeout;

/// The size of a probe. A QUIC server ignores shorter datagrams, to prevent amplification (RFC 9000,
/// section 14.1).
const DATAGRAM_BYTES: usize = 1_200;
/// The payload of a full Ethernet packet of 1,500 bytes, less the headers of IP and UDP.
const FULL_DATAGRAM_V4_BYTES: usize = 1_472;
const FULL_DATAGRAM_V6_BYTES: usize = 1_452;
const RESERVED_VERSION: [u8; 4] = [0x0a, 0x1a, 0x2a, 0x3a];
const CONNECTION_ID_BYTES: usize = 8;
/// How often a probe is sent. If a fifth of the packets is lost each way, all fail once in 3,500 times.
const PROBE_ATTEMPTS: u32 = 8;
const PROBE_INTERVAL: Duration = Duration::from_millis(150);

/// Sends the smallest valid probe, and returns the round-trip time; `None` without a reply.
/// `rtt` is the round-trip time that is expected.
pub(super) async fn probe(to: SocketAddr, rtt: Duration) -> io::Result<Option<Duration>> {
    probe_with_size(DATAGRAM_BYTES, to, rtt).await
}

/// Probes with a packet of 1,500 bytes. If an interface or a router reports a smaller MTU, the kernel
/// fragments it. So a missing reply means that the path silently drops large packets.
pub(super) async fn probe_full_size(to: SocketAddr, rtt: Duration) -> io::Result<Option<Duration>> {
    probe_with_size(if to.is_ipv4() { FULL_DATAGRAM_V4_BYTES } else { FULL_DATAGRAM_V6_BYTES }, to, rtt).await
}

async fn probe_with_size(bytes: usize, to: SocketAddr, rtt: Duration) -> io::Result<Option<Duration>> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(to).await?;

    // Each attempt has an id of its own, so that a late reply is timed correctly.
    let mut sent = Vec::new();
    for attempt in 1..=PROBE_ATTEMPTS {
        let source_id: [u8; CONNECTION_ID_BYTES] = rand::random();
        sent.push((source_id, Instant::now()));

        // A closed port makes either `send` or `recv` fail.
        let answered = async {
            socket.send(&probe_datagram(&source_id, &rand::random(), bytes)).await?;
            let mut buffer = [0; DATAGRAM_BYTES];
            loop {
                let len = socket.recv(&mut buffer).await?;
                if let Some((_, at)) = sent.iter().find(|(id, _)| is_version_negotiation(&buffer[..len], id))
                {
                    return io::Result::Ok(at.elapsed());
                }
            }
        };

        let wait = if attempt < PROBE_ATTEMPTS { PROBE_INTERVAL } else { PROBE_INTERVAL + rtt * 2 };
        match timeout(wait, answered).await {
            Ok(Ok(rtt)) => return Ok(Some(rtt)),
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => return Ok(None),
            Ok(Err(error)) => return Err(error),
            Err(_elapsed) => {}
        }
    }
    Ok(None)
}

fn probe_datagram(
    source_id: &[u8; CONNECTION_ID_BYTES],
    destination_id: &[u8; CONNECTION_ID_BYTES],
    datagram_bytes: usize,
) -> Vec<u8> {
    // A long header with the fixed bit. In an unknown version,
    // the bytes after the connection ids have no meaning.
    let mut bytes = vec![0xc0];
    bytes.extend_from_slice(&RESERVED_VERSION);
    bytes.push(CONNECTION_ID_BYTES as u8);
    bytes.extend_from_slice(destination_id);
    bytes.push(CONNECTION_ID_BYTES as u8);
    bytes.extend_from_slice(source_id);
    bytes.resize(datagram_bytes, 0);
    bytes
}

/// Whether `bytes` is the reply to our probe: a long header with version zero, addressed to `source_id`.
pub fn is_version_negotiation(bytes: &[u8], source_id: &[u8; CONNECTION_ID_BYTES]) -> bool {
    bytes.first().is_some_and(|first| first & 0x80 != 0)
        && bytes.get(1..5) == Some(&[0; 4])
        && bytes.get(5) == Some(&(CONNECTION_ID_BYTES as u8))
        && bytes.get(6..6 + CONNECTION_ID_BYTES) == Some(source_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_quic_probe_accepts_only_a_version_negotiation_with_its_connection_id() {
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let to = server.local_addr().unwrap();
        let serve = async {
            let mut buffer = [0; 2_000];
            let (len, from) = server.recv_from(&mut buffer).await.unwrap();
            assert_eq!(len, DATAGRAM_BYTES);
            assert_eq!(buffer[1..5], RESERVED_VERSION);
            // First a reply to another id, then a valid one (RFC 9000, section 17.2.1).
            server.send_to(&[0x80, 0, 0, 0, 0, 8, 1, 2, 3, 4, 5, 6, 7, 8], from).await.unwrap();
            let mut answer = vec![0x80, 0, 0, 0, 0, 8];
            answer.extend_from_slice(&buffer[15..23]);
            answer.extend_from_slice(&[0, 0, 0, 0, 1]);
            server.send_to(&answer, from).await.unwrap();
        };
        let (rtt, ()) = tokio::join!(probe(to, Duration::ZERO), serve);
        assert!(rtt.unwrap().is_some());
        assert_eq!(probe(to, Duration::ZERO).await.unwrap(), None, "a silent socket");
        drop(server);
        assert_eq!(probe(to, Duration::ZERO).await.unwrap(), None, "a closed port");
    }

    #[tokio::test]
    async fn a_probe_outlasts_lost_packets_and_a_long_round_trip() {
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let delay = Duration::from_millis(900);
        let answer_only_the_last = async {
            let mut buffer = [0; 2_000];
            for _ in 1..PROBE_ATTEMPTS {
                server.recv_from(&mut buffer).await.unwrap();
            }
            let (_, from) = server.recv_from(&mut buffer).await.unwrap();
            tokio::time::sleep(delay).await;
            server.send_to(&[&[0x80, 0, 0, 0, 0, 8], &buffer[15..23]].concat(), from).await.unwrap();
        };
        // The margin is for a loaded machine.
        let (rtt, ()) = tokio::join!(probe(server.local_addr().unwrap(), delay * 10), answer_only_the_last);
        assert!(rtt.unwrap() >= Some(delay));
    }
}
