//! The two messages of multicast discovery, in the DNS format: a question,
//! and the answer that announces a member.
//!
//! They follow libp2p's specification of discovery over mDNS (`discovery/mdns.md`), which is DNS-SD
//! (RFC 6763) on multicast DNS (RFC 6762) with a TXT record of multiaddrs. From it we take the name for
//! private networks: the service is `_p2p-FINGERPRINT._udp.local`, with a hash of the overlay's id, so that
//! neither other overlays nor other libp2p programs answer,
//! and none of them needs to be dialled to find that out.
//!
//! Any machine on the same network can send these packets, so the number of records is checked before they
//! are read.

use chinwag_base::limits::{LAN_ADDRESSES_MAX, LAN_RECORDS_MAX};
use chinwag_base::{Address, Digest, NodeId, OverlayId};
use simple_dns::rdata::{PTR, RData, TXT};
use simple_dns::{
    CLASS, Name, Packet, PacketFlag, ParsingOptions, QCLASS, QTYPE, Question, ResourceRecord, TYPE,
    WritingOptions, header_buffer,
};

/// The TTL of an announcement in seconds, as RFC 6762, section 10, recommends for records that name a host.
const TTL_S: u32 = 120;
const TXT_ATTRIBUTE: &str = "dnsaddr";

/// The service of one overlay, as a DNS name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service(Name<'static>);

impl Service {
    /// The service name of an overlay: a one-way hash of its id.
    pub fn of(overlay: OverlayId) -> Self {
        let fingerprint = Digest::of("chinwag lan 1", overlay.as_bytes()).to_bytes();
        let name = format!("_p2p-{}._udp.local", chinwag_base::hex::encode(&fingerprint));
        Service(Name::new_unchecked(&name).into_owned())
    }

    /// `_p2p-FINGERPRINT._udp.local`.
    pub(crate) fn name(&self) -> String {
        self.0.to_string()
    }
}

/// A parsed mDNS packet for this overlay's service name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// A query for all members.
    Question,
    /// One member's response.
    Announcement(Announcement),
}

/// A member's mDNS announcement of its id and addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Announcement {
    pub peer: NodeId,
    pub addresses: Vec<Address>,
}

/// Encodes the mDNS query that asks all members of the overlay's `service` to announce themselves.
pub fn question(service: &Service) -> Vec<u8> {
    let mut packet = Packet::new_query(0);
    packet.questions.push(Question::new(service.0.clone(), TYPE::PTR.into(), CLASS::IN.into(), false));
    bytes_of(&packet)
}

/// Encodes an announcement. `instance` is a random label.
pub fn announcement(service: &Service, instance: &str, announced: &Announcement) -> Vec<u8> {
    let owner = format!("{instance}.{}", service.name());
    let owner = Name::new_unchecked(&owner);
    let mut texts = TXT::new();
    for address in announced.addresses.iter().take(LAN_ADDRESSES_MAX) {
        let text = format!("{address}/p2p/{}", announced.peer);
        texts
            .add_attribute(TXT_ATTRIBUTE, Some(text.as_bytes()))
            .expect("a short text, because an address and an id are");
    }
    let mut packet = Packet::new_reply(0);
    packet.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
    let pointer = RData::PTR(PTR(owner.clone()));
    packet.answers.push(ResourceRecord::new(service.0.clone(), CLASS::IN, TTL_S, pointer));
    let texts = ResourceRecord::new(owner, CLASS::IN, TTL_S, RData::TXT(texts));
    packet.additional_records.push(texts.with_cache_flush(true));
    bytes_of(&packet)
}

fn bytes_of(packet: &Packet) -> Vec<u8> {
    let options = WritingOptions::new().mdns(true);
    packet.build_bytes_vec_with(options).expect("bytes, because a vector takes all that is written")
}

/// Parses a packet. `None` if it is malformed or belongs to another service.
pub fn read(bytes: &[u8], service: &Service) -> Option<Message> {
    use header_buffer::{additional_records, answers, name_servers, questions};
    // The header has the numbers of records, so a packet with too many is dropped before it is parsed.
    let counts = [questions(bytes), answers(bytes), name_servers(bytes), additional_records(bytes)];
    if counts.into_iter().flatten().map(usize::from).sum::<usize>() > LAN_RECORDS_MAX {
        return None;
    }
    let options = ParsingOptions::default().mdns(true).with_derived_budget(bytes.len());
    let packet = Packet::parse_with(bytes, options).ok()?;
    if !packet.has_flags(PacketFlag::RESPONSE) {
        let is_ours = |question: &Question| {
            question.qname == service.0
                && [TYPE::PTR.into(), QTYPE::ANY].contains(&question.qtype)
                && question.qclass == QCLASS::CLASS(CLASS::IN)
        };
        return packet.questions.iter().any(is_ours).then_some(Message::Question);
    }
    read_announcement(&packet, service).map(Message::Announcement)
}

fn read_announcement(packet: &Packet<'_>, service: &Service) -> Option<Announcement> {
    let mut addresses = Vec::new();
    let mut peer = None;
    for record in packet.answers.iter().chain(&packet.name_servers).chain(&packet.additional_records) {
        // An instance name has one label before the service name. A TTL of zero withdraws the record.
        let is_ours = record.name.is_subdomain_of(&service.0) && record.name.get_labels().len() == 4;
        let RData::TXT(texts) = &record.rdata else { continue };
        if !is_ours || record.ttl == 0 {
            continue;
        }
        for (of, address) in texts.iter_raw().filter_map(parse_dnsaddr) {
            // Only the addresses of the first peer count.
            let first_peer = *peer.get_or_insert(of);
            if of == first_peer && addresses.len() < LAN_ADDRESSES_MAX && !addresses.contains(&address) {
                addresses.push(address);
            }
        }
    }
    Some(Announcement { peer: peer?, addresses })
}

/// Parses `dnsaddr=/ip4/192.168.1.20/tcp/7171/p2p/12D3KooW…`.
/// `None` for an address that other machines can't use.
fn parse_dnsaddr((name, value): (&[u8], Option<&[u8]>)) -> Option<(NodeId, Address)> {
    if name != TXT_ATTRIBUTE.as_bytes() {
        return None;
    }
    let text = std::str::from_utf8(value?).ok()?;
    let (address, peer) = text.rsplit_once("/p2p/")?;
    let address: Address = address.parse().ok()?;
    let peer: NodeId = peer.parse().ok()?;
    (address.is_usable() && !address.is_loopback()).then_some((peer, address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Keypair;
    use proptest::prelude::*;

    fn service(n: u8) -> Service {
        Service::of(OverlayId::from_bytes([n; 16]))
    }

    fn sample_announcement() -> Announcement {
        Announcement {
            peer: Keypair::from_secret([7; 32]).id(),
            addresses: ["/ip4/192.168.1.20/tcp/7171", "/ip4/192.168.1.20/udp/7171/quic-v1"]
                .map(|a| a.parse().unwrap())
                .to_vec(),
        }
    }

    #[test]
    fn packets_of_another_overlay_are_ignored() {
        let packet = announcement(&service(1), "word", &sample_announcement());
        assert_eq!(read(&packet, &service(1)), Some(Message::Announcement(sample_announcement())));
        assert_eq!(read(&packet, &service(2)), None);
        assert_eq!(read(&question(&service(1)), &service(1)), Some(Message::Question));
        assert_eq!(read(&question(&service(1)), &service(2)), None);
    }

    #[test]
    fn packets_do_not_reveal_the_overlay_id() {
        let overlay = OverlayId::from_bytes(*b"an overlay's id.");
        let name = Service::of(overlay).name();
        assert!(name.starts_with("_p2p-") && name.ends_with("._udp.local"), "{name}");
        assert!(!name.contains(&overlay.to_string()), "{name}");
        assert_ne!(Service::of(overlay), service(1));
        let packet = announcement(&Service::of(overlay), "word", &sample_announcement());
        let id = overlay.to_string();
        let contains = |word: &[u8]| packet.windows(word.len()).any(|part| part.eq_ignore_ascii_case(word));
        assert!(!contains(id.as_bytes()) && !contains(overlay.as_bytes()));
        assert!(packet.len() < 512, "{} bytes", packet.len());
    }

    #[test]
    fn the_largest_announcement_fits_one_ethernet_frame() {
        let address =
            |n| format!("/ip6/fd00:ffff:ffff:ffff:ffff:ffff:ffff:fff{n}/udp/65535/quic-v1").parse().unwrap();
        let many = Announcement { addresses: (0..9).map(address).collect(), ..sample_announcement() };
        let packet = announcement(&service(1), &"i".repeat(32), &many);
        assert!(packet.len() <= 1_400, "{}", packet.len());
        let Some(Message::Announcement(read)) = read(&packet, &service(1)) else { panic!("not read") };
        assert_eq!(read.addresses, many.addresses[..LAN_ADDRESSES_MAX]);
    }

    #[test]
    fn name_compression_pointers_must_point_backwards() {
        // Two questions: the first asks for an address, the second has a pointer for its name.
        let ours = service(1);
        let mut packet = question(&ours);
        packet[5] = 2;
        let pointer = packet.len();
        packet[pointer - 3] = 1;
        packet.extend_from_slice(&[0xc0, 12, 0, 12, 0x80, 1]);
        assert_eq!(read(&packet, &ours), Some(Message::Question));
        packet[pointer + 1] = pointer as u8;
        assert_eq!(read(&packet, &ours), None, "to itself");
        packet[pointer + 1] = pointer as u8 + 4;
        assert_eq!(read(&packet, &ours), None, "forwards");
    }

    #[test]
    fn a_packet_with_too_many_records_is_refused() {
        let ours = service(1);
        let bytes = question(&ours);
        let mut packet = Packet::parse(&bytes).unwrap();
        packet.questions = vec![packet.questions[0].clone(); LAN_RECORDS_MAX];
        assert_eq!(read(&bytes_of(&packet), &ours), Some(Message::Question));
        packet.questions.push(packet.questions[0].clone());
        assert_eq!(read(&bytes_of(&packet), &ours), None);
    }

    #[test]
    fn an_announcement_keeps_only_usable_addresses_of_one_peer() {
        let other = Keypair::from_secret([8; 32]).id();
        let me = sample_announcement().peer;
        let texts = [
            "something=else".to_owned(),
            format!("dnsaddr=/ip4/127.0.0.1/tcp/1/p2p/{me}"),
            format!("dnsaddr=/ip6/fe80::1/tcp/1/p2p/{me}"),
            format!("dnsaddr=/ip4/10.0.0.1/tcp/0/p2p/{me}"),
            format!("dnsaddr=/ip4/10.0.0.1/tcp/1/p2p/{me}"),
            format!("dnsaddr=/ip4/10.0.0.2/tcp/1/p2p/{other}"),
            "dnsaddr=/ip4/10.0.0.1/tcp/1".to_owned(),
        ];
        let texts = texts.iter().fold(TXT::new(), |all, text| all.with_string(text).unwrap());
        let owner = format!("x.{}", service(1).name());

        let packet = |ttl_s| {
            let mut packet = Packet::new_reply(0);
            let owner = Name::new_unchecked(&owner);
            let texts = RData::TXT(texts.clone());
            packet.answers.push(ResourceRecord::new(owner, CLASS::IN, ttl_s, texts));
            bytes_of(&packet)
        };

        let expected = Announcement { peer: me, addresses: vec!["/ip4/10.0.0.1/tcp/1".parse().unwrap()] };
        assert_eq!(read(&packet(TTL_S), &service(1)), Some(Message::Announcement(expected)));
        assert_eq!(read(&packet(0), &service(1)), None, "withdrawn");
    }

    proptest! {
        #[test]
        fn parsing_random_bytes_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = read(&bytes, &service(1));
        }

        #[test]
        fn parsing_a_corrupt_announcement_never_panics(at in 0_usize..400, byte: u8, cut in 0_usize..400) {
            let mut packet = announcement(&service(1), "word", &sample_announcement());
            let len = packet.len();
            packet[at % len] = byte;
            packet.truncate(len - cut % len);
            let _ = read(&packet, &service(1));
        }
    }

    #[test]
    fn the_service_name_is_that_of_the_first_release() {
        assert_eq!(service(1).name(), "_p2p-841964649311664b9ad609df5dec00c6._udp.local");
    }
}
