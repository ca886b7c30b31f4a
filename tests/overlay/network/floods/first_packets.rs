//! A flood of QUIC's first packets (RFC 9000, section 17.2.2), which never completes a handshake.

use quinn::rustls::crypto::aws_lc_rs::{self, cipher_suite, kx_group};
use quinn::rustls::quic::{ClientConnection, Suite, Version};
use quinn::rustls::{ClientConfig, RootCertStore, Side};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The sender's connection id in all packets.
const SOURCE_ID: [u8; 8] = *b"stranger";
/// The largest `max_ack_delay` that QUIC allows. It makes quinn keep a closed connection for 52 s.
const ACK_DELAY_MS: u16 = 16_383;
const TAG_BYTES: usize = 16;

#[derive(Clone, Copy)]
pub(super) struct FirstPackets {
    pub(super) per_second: u32,
    /// The size of each packet's frames, with their padding.
    pub(super) payload_bytes: usize,
    /// The number of loopback addresses that send in turn. Members use none of them.
    pub(super) addresses: u8,
    /// Whether the sender proves its address when asked. If not, the addresses might as well be forged.
    pub(super) answers_retry: bool,
}

impl FirstPackets {
    /// Sends until `goes_on` is false, and returns the number of connections that it has begun.
    ///
    /// # Panics
    /// If it should answer each Retry, and has got none.
    pub(super) fn send(self, to: SocketAddr, goes_on: impl Fn() -> bool) -> u64 {
        let sockets = Vec::from_iter((0..self.addresses).map(|number| {
            let socket = UdpSocket::bind((Ipv4Addr::new(127, 0, 66, number + 1), 0)).unwrap();
            socket.set_nonblocking(true).unwrap();
            socket
        }));
        let packets = PacketBuilder::new(self.payload_bytes);

        let started = Instant::now();
        let mut sent = 0;
        let mut has_answered = false;
        for socket in sockets.iter().cycle().take_while(|_| goes_on()) {
            let _buffer_is_full = socket.send_to(&packets.initial(&u64::to_be_bytes(sent), &[]), to);
            sent += 1;

            let mut answer = [0; 1_500];
            while self.answers_retry
                && let Ok(len) = socket.recv(&mut answer)
            {
                if let Some((connection_id, token)) = parse_retry(&answer[..len]) {
                    let _buffer_is_full = socket.send_to(&packets.initial(connection_id, token), to);
                    has_answered = true;
                }
            }

            let due = Duration::from_secs(sent) / self.per_second;
            std::thread::sleep(due.saturating_sub(started.elapsed()));
        }
        assert_eq!(has_answered, self.answers_retry);
        sent
    }
}

/// The listener's connection id and its token, if `packet` is a Retry (RFC 9000, section 17.2.5).
fn parse_retry(packet: &[u8]) -> Option<(&[u8], &[u8])> {
    if packet[0] & 0b1011_0000 != 0b1011_0000 {
        return None;
    }
    // The flags, the version, and our own connection id with its length come first.
    let (&id_len, rest) = packet[1 + 4 + 1 + SOURCE_ID.len()..].split_first()?;
    Some(rest[..rest.len() - TAG_BYTES].split_at(id_len.into()))
}

struct PacketBuilder {
    suite: Suite,
    /// A CRYPTO frame with a valid ClientHello, and padding.
    frames: Vec<u8>,
}

impl PacketBuilder {
    fn new(payload_bytes: usize) -> Self {
        let hello = client_hello();
        let mut frames = [&[0x06, 0][..], &varint(hello.len()), &hello].concat();
        assert!(frames.len() <= payload_bytes);
        frames.resize(payload_bytes, 0);

        let suite = cipher_suite::TLS13_AES_128_GCM_SHA256.tls13().unwrap().quic_suite().unwrap();
        PacketBuilder { suite, frames }
    }

    /// An Initial packet with number 0, protected as in RFC 9001, section 5.
    fn initial(&self, connection_id: &[u8], token: &[u8]) -> Vec<u8> {
        let flags_and_version = [0xc0, 0, 0, 0, 1];
        let ids =
            [&[connection_id.len() as u8], connection_id, &[SOURCE_ID.len() as u8], &SOURCE_ID].concat();
        let length = varint(1 + self.frames.len() + TAG_BYTES);
        let mut header = [&flags_and_version[..], &ids, &varint(token.len()), token, &length, &[0]].concat();

        let keys = self.suite.keys(connection_id, Side::Client, Version::V1).local;
        let mut payload = self.frames.clone();
        let tag = keys.packet.encrypt_in_place(0, &header, &mut payload).unwrap();
        let [flags, .., number] = &mut header[..] else { unreachable!() };
        let sample = &payload[3..][..keys.header.sample_len()];
        keys.header.encrypt_in_place(sample, flags, std::slice::from_mut(number)).unwrap();

        [&header[..], &payload, tag.as_ref()].concat()
    }
}

/// A ClientHello that libp2p accepts. It has no post-quantum key, so that it fits in one packet.
fn client_hello() -> Vec<u8> {
    let mut provider = aws_lc_rs::default_provider();
    provider.kx_groups = vec![kx_group::X25519];
    let builder = ClientConfig::builder_with_provider(provider.into()).with_safe_default_protocol_versions();
    let mut config = builder.unwrap().with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    config.alpn_protocols = vec![b"libp2p".to_vec()];

    // The transport parameters `initial_source_connection_id` and `max_ack_delay` (RFC 9000, section 18.2).
    let parameters =
        [&[0x0f, 8][..], &SOURCE_ID, &[0x0b, 2], &(0x4000 | ACK_DELAY_MS).to_be_bytes()].concat();
    let name = "l".try_into().unwrap();
    let mut hello = Vec::new();
    ClientConnection::new(Arc::new(config), Version::V1, name, parameters).unwrap().write_hs(&mut hello);
    hello
}

/// QUIC's integer of four bytes (RFC 9000, section 16).
fn varint(value: usize) -> [u8; 4] {
    (0x8000_0000 | value as u32).to_be_bytes()
}
