//! Queries against a fixed catalog, and the bounds of connections.

use super::sample::catalog;
use super::*;
use proptest::collection::vec;
use proptest::prelude::*;
use simple_dns::rdata::RData;
use simple_dns::{Packet, PacketFlag, RCODE};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};
use tokio::net::TcpStream;

const A: u16 = 1;
const SOA: u16 = 6;
const AAAA: u16 = 28;
const SRV: u16 = 33;

fn query(name: &str, record_type: u16) -> Vec<u8> {
    sample::query(name, record_type, None)
}

fn describe(record: &simple_dns::ResourceRecord) -> String {
    assert_eq!(record.ttl, 0);
    match &record.rdata {
        RData::A(a) => Ipv4Addr::from(a.address).to_string(),
        RData::AAAA(a) => Ipv6Addr::from(a.address).to_string(),
        RData::SRV(srv) => format!("{} {} {}", srv.weight, srv.port, srv.target),
        RData::SOA(soa) => format!("SOA {} {}", record.name, soa.minimum),
        other => panic!("{other:?}"),
    }
}

/// The reply's code, then its records in sorted order, then its authority.
fn ask(name: &str, record_type: u16) -> String {
    let bytes = reply(&query(name, record_type), Transport::Udp, Some(&catalog())).unwrap();
    let packet = Packet::parse(&bytes).unwrap();
    let mut lines: Vec<String> = packet.answers.iter().map(describe).collect();
    lines.sort();
    lines.extend(packet.name_servers.iter().map(|record| format!("authority {}", describe(record))));
    format!("{:?}: {}", packet.rcode(), lines.join(", "))
}

#[test]
fn a_service_has_the_addresses_of_its_instances_that_are_not_critical() {
    for name in
        ["web.service.consul", "web.service.home.consul", "WEB.Service.CONSUL", "_web._tcp.service.consul"]
    {
        assert_eq!(ask(name, A), "NoError: 192.168.1.10, 192.168.1.11", "{name}");
        assert_eq!(ask(name, AAAA), "NoError: fd00::1", "{name}");
    }
    for name in ["_web._tcp.consul", "_web._tcp.home.consul"] {
        assert_eq!(ask(name, SRV), ask("_web._tcp.service.consul", SRV), "{name}");
    }
    for name in [
        "v1.2.web.service.consul",
        "blue.web.service.consul",
        "_web._blue.service.consul",
        "_web._blue.consul",
    ] {
        assert_eq!(ask(name, A), "NoError: 192.168.1.11", "{name}");
    }
}

#[test]
fn srv_records_have_weights_and_targets_that_resolve() {
    assert_eq!(
        ask("_web._tcp.service.consul", SRV),
        "NoError: 1 8080 c0a8010b.addr.consul, 5 8080 c0a8010a.addr.consul, \
         5 8080 fd000000000000000000000000000001.addr.consul, 5 8081 c0a8010a.addr.consul"
    );
    assert_eq!(ask("c0a8010b.addr.consul", A), "NoError: 192.168.1.11");
    assert_eq!(ask("fd000000000000000000000000000001.addr.consul", AAAA), "NoError: fd00::1");
    let bytes = reply(&query("web.service.consul", SRV), Transport::Udp, Some(&catalog())).unwrap();
    let additional = Packet::parse(&bytes).unwrap().additional_records;
    assert_eq!(additional.len(), 3);
    for record in &additional {
        let record_type = record.rdata.type_code().into();
        assert_eq!(ask(&record.name.to_string(), record_type), format!("NoError: {}", describe(record)));
    }
}

#[test]
fn a_member_has_its_address() {
    assert_eq!(ask("ada.lan-7f3a.node.consul", A), "NoError: 192.168.1.10");
}

#[test]
fn a_shared_name_stands_for_its_only_online_member() {
    use chinwag_api::HealthStatus::{Critical, Passing};
    let mut catalog = catalog();
    catalog
        .members
        .push(chinwag_api::CatalogMember { name: "ada.lan~0000".into(), ..catalog.members[0].clone() });
    for (statuses, expected) in [
        ([Passing, Critical], Some("ada.lan~7f3a")),
        ([Critical, Passing], Some("ada.lan~0000")),
        ([Passing, Passing], None),
        ([Critical, Critical], None),
    ] {
        catalog.members.iter_mut().zip(statuses).for_each(|(member, status)| member.health.status = status);
        assert_eq!(
            catalog.member_named(|name| name == "ada.lan").map(|member| member.name.as_str()),
            expected
        );
        assert_eq!(catalog.member_named(|name| name == "ada.lan~0000"), catalog.members.last());
    }
}

#[test]
fn a_member_behind_a_nat_has_no_address() {
    let mut catalog = catalog();
    catalog.members[0].direct = false;
    let reply = reply(&query("ada.lan.node.consul", A), Transport::Udp, Some(&catalog)).unwrap();
    assert_eq!(Packet::parse(&reply).unwrap().rcode(), RCODE::NameError);
}

#[test]
fn missing_names_differ_from_missing_types_and_other_zones() {
    for name in
        ["db.service", "down.service", "red.web.service", "web.service.work", "bob.node", "c0a8.addr", "x"]
    {
        assert_eq!(ask(&format!("{name}.consul"), A), "NameError: authority SOA consul 0", "{name}");
    }
    for name in ["service.consul", "_tcp.service.consul", "node.home.consul", "home.consul", "consul"] {
        assert_eq!(ask(name, A), "NoError: authority SOA consul 0", "{name}");
    }
    assert_eq!(ask("c0a8010b.addr.consul", AAAA), "NoError: authority SOA consul 0");
    assert_eq!(ask("consul", SOA), "NoError: SOA consul 0");
    assert_eq!(ask("example.org", A), "Refused: ");
    assert_eq!(ask("", A), "Refused: ");
}

#[test]
fn the_question_is_echoed_with_its_case_and_an_unknown_type() {
    let query = query("WeB.service.Consul", 65_280);
    let reply = reply(&query, Transport::Udp, Some(&catalog())).unwrap();
    assert_eq!(reply[..12], [query[0], query[1], 0x85, 0, 0, 1, 0, 0, 0, 1, 0, 0]);
    assert_eq!(reply[12..query.len()], query[12..]);
}

#[test]
fn without_a_catalog_the_zone_fails_and_is_never_empty() {
    let code = |name| {
        let bytes = reply(&query(name, A), Transport::Udp, None).unwrap();
        Packet::parse(&bytes).unwrap().rcode()
    };
    assert_eq!(code("web.service.consul"), RCODE::ServerFailure);
    assert_eq!(code("example.org"), RCODE::Refused);
}

#[test]
fn instances_are_shuffled() {
    let query = query("web.service.consul", A);
    let catalog = catalog();
    let replies: BTreeSet<_> = (0..100).map(|_| reply(&query, Transport::Udp, Some(&catalog))).collect();
    assert_eq!(replies.len(), 2);
}

#[test]
fn a_long_reply_loses_its_additional_records_before_it_is_truncated() {
    // The numbers of records and of additional records, and the flag TC.
    let sizes = |instances: u32, edns_bytes, transport, bytes_max: usize| {
        let mut catalog = catalog();
        let first = catalog.instances.iter().find(|instance| instance.service.name == "web").unwrap().clone();
        let at = |n| chinwag_api::Instance { address: Ipv4Addr::from(n).into(), ..first.clone() };
        catalog.instances = (0..instances).map(at).collect();
        let query = sample::query("web.service.consul", SRV, edns_bytes);
        let bytes = reply(&query, transport, Some(&catalog)).unwrap();
        assert!(bytes.len() <= bytes_max, "{}", bytes.len());
        let packet = Packet::parse(&bytes).unwrap();
        assert_eq!(packet.opt().is_some(), edns_bytes.is_some());
        (packet.answers.len(), packet.additional_records.len(), packet.has_flags(PacketFlag::TRUNCATION))
    };
    assert_eq!(sizes(6, None, Transport::Udp, 512), (6, 6, false));
    assert_eq!(sizes(11, None, Transport::Udp, 512), (11, 0, false));
    assert_eq!(sizes(12, None, Transport::Udp, 512), (11, 0, true));
    assert_eq!(sizes(12, Some(0), Transport::Udp, 512), (11, 0, true));
    assert_eq!(sizes(12, Some(4_096), Transport::Udp, 1_232), (12, 12, false));
    assert_eq!(sizes(100, Some(4_096), Transport::Udp, 1_232), (29, 0, true));
    assert_eq!(sizes(100, None, Transport::Tcp, 65_535), (100, 100, false));
    assert_eq!(sizes(2_000, None, Transport::Tcp, 65_535), (1_637, 0, true));
}

#[test]
fn malformed_queries_get_an_error_and_replies_get_nothing() {
    let code = |change: fn(&mut Vec<u8>)| {
        let mut bytes = query("web.service.consul", A);
        change(&mut bytes);
        reply(&bytes, Transport::Udp, Some(&catalog())).map(|reply| RCODE::from(u16::from(reply[3])))
    };
    assert_eq!(code(|_| {}), Some(RCODE::NoError));
    assert_eq!(code(|bytes| bytes.truncate(20)), Some(RCODE::FormatError));
    assert_eq!(code(|bytes| bytes[5] = 2), Some(RCODE::FormatError), "two questions");
    assert_eq!(code(|bytes| bytes[12] = 0xc0), Some(RCODE::FormatError), "a pointer");
    assert_eq!(code(|bytes| bytes[2] = 5 << 3), Some(RCODE::NotImplemented), "an update");
    assert_eq!(code(|bytes| bytes[35] = 3), Some(RCODE::Refused), "the class CH");
    assert_eq!(code(|bytes| *bytes = query(&"a.".repeat(127), A)), Some(RCODE::Refused), "255 bytes");
    assert_eq!(code(|bytes| *bytes = query(&"a.".repeat(128), A)), Some(RCODE::FormatError));
    assert_eq!(code(|bytes| bytes[2] |= 0x80), None);
    assert_eq!(code(|bytes| bytes.truncate(11)), None);
}

#[test]
fn an_unknown_edns_version_gets_badvers() {
    let mut query = sample::query("web.service.consul", A, Some(4_096));
    let opt = query.len() - 11;
    query[opt + 6] = 1;
    let reply = reply(&query, Transport::Udp, Some(&catalog())).unwrap();
    assert_eq!(reply[2..12], [0x81, 0, 0, 1, 0, 0, 0, 0, 0, 1]);
    assert_eq!(reply[opt..], [0, 0, 41, 4, 208, 1, 0, 0, 0, 0, 0], "the code 16, and version 0");
}

async fn send_over_tcp(stream: &mut (impl AsyncWrite + Unpin)) {
    let query = query("web.service.consul", A);
    stream.write_u16(query.len() as u16).await.unwrap();
    stream.write_all(&query).await.unwrap();
}

async fn read_code(stream: &mut (impl AsyncRead + Unpin)) -> RCODE {
    let mut bytes = vec![0; usize::from(stream.read_u16().await.unwrap())];
    stream.read_exact(&mut bytes).await.unwrap();
    Packet::parse(&bytes).unwrap().rcode()
}

#[tokio::test]
async fn a_connection_beyond_the_limit_waits_for_a_free_slot_while_udp_is_served() {
    let server = DnsServer::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let address = server.sockets.address;
    assert!(DnsServer::bind(address.to_string().parse().unwrap()).await.is_err());
    let started = tokio::time::Instant::now();
    let mut open = Vec::new();
    for _ in 0..DNS_CONNECTIONS_MAX {
        open.push(TcpStream::connect(address).await.unwrap());
    }
    let mut waiting = TcpStream::connect(address).await.unwrap();
    send_over_tcp(&mut waiting).await;

    let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    udp.send_to(&query("web.service.consul", A), address).await.unwrap();
    let mut bytes = [0; 512];
    let length = udp.recv(&mut bytes).await.unwrap();
    assert_eq!(Packet::parse(&bytes[..length]).unwrap().rcode(), RCODE::ServerFailure);

    let is_answered = timeout(Duration::from_millis(100), waiting.peek(&mut bytes)).await.is_ok();
    assert!(!is_answered || started.elapsed() >= Duration::from_millis(DNS_IDLE_MS_MAX));
    open.pop();
    assert_eq!(read_code(&mut waiting).await, RCODE::ServerFailure);
}

#[tokio::test(start_paused = true)]
async fn a_connection_serves_several_queries_and_is_closed_when_it_stalls() {
    let (mut client, server) = tokio::io::duplex(4_096);
    let started = tokio::time::Instant::now();
    tokio::spawn(serve_connection(server, None));
    send_over_tcp(&mut client).await;
    send_over_tcp(&mut client).await;
    assert_eq!([read_code(&mut client).await, read_code(&mut client).await], [RCODE::ServerFailure; 2]);
    client.write_all(&[0, 30, 1]).await.unwrap();
    assert!(client.read_u8().await.is_err());
    assert_eq!(started.elapsed().as_secs(), DNS_IDLE_MS_MAX / 1_000);
}

proptest! {
    /// A quick version of the fuzz target `dns`.
    #[test]
    fn a_corrupt_query_gets_a_bounded_reply_with_its_id(
        name in "((web|_web|_tcp|é|_|c0a8010a|service|node|addr|home)\\.){0,4}consul",
        changes in vec((any::<usize>(), any::<u8>()), 0..4),
        tail in vec(any::<u8>(), 0..20),
    ) {
        let mut bytes = [sample::query(&name, SRV, Some(4_096)), tail].concat();
        let length = bytes.len();
        for (at, byte) in changes {
            bytes[at % length] = byte;
        }
        if let Some(sent) = reply(&bytes, Transport::Udp, Some(&catalog())) {
            prop_assert!(sent.len() <= usize::from(DNS_DATAGRAM_BYTES_MAX));
            prop_assert_eq!(&sent[..2], &bytes[..2]);
            prop_assert_eq!(reply(&sent, Transport::Udp, None), None);
        }
    }
}
