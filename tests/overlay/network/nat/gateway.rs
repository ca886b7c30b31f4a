//! A router's service for port mappings, which sets real nftables rules. Debian's miniupnpd refuses
//! documentation addresses.

use chinwag_harness::namespace::Namespace;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};
use tokio::net::UdpSocket;

/// The external port that PCP and NAT-PMP grant. Like `LIFETIME_S`, it differs from what the client asks for,
/// as on a real router.
const PORT: u16 = 27_171;
const LIFETIME_S: u32 = 8;

pub(super) struct Gateway {
    router: Arc<Namespace>,
    external: Ipv4Addr,
    /// For each transport: the nftables rule of its mapping, and how often the mapping was requested.
    rules: Mutex<BTreeMap<&'static str, (String, usize)>>,
    /// The nonce of each PCP mapping, by its protocol and internal port.
    nonces: Mutex<BTreeMap<[u8; 3], Vec<u8>>>,
}

impl Gateway {
    /// Serves one protocol, `PCP` or `NAT-PMP`, until the test's runtime ends.
    pub(super) fn start(router: &Arc<Namespace>, external: Ipv4Addr, protocol: &str) -> Arc<Self> {
        let gateway = Arc::new(Gateway {
            router: router.clone(),
            external,
            rules: Mutex::default(),
            nonces: Mutex::default(),
        });
        let udp = router.call_inside(|| std::net::UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 5351)).unwrap());
        udp.set_nonblocking(true).unwrap();
        let answer = if protocol == "PCP" { Self::pcp } else { Self::nat_pmp };
        let this = gateway.clone();
        tokio::spawn(async move {
            let udp = UdpSocket::from_std(udp).unwrap();
            let mut request = [0; 1_100];
            while let Ok((len, from)) = udp.recv_from(&mut request).await {
                udp.send_to(&answer(&this, from.ip(), &request[..len]), from).await.unwrap();
            }
        });
        gateway
    }

    /// How often each mapping has been requested.
    pub(super) fn requests(&self) -> Vec<usize> {
        self.rules.lock().unwrap().values().map(|(_, requests)| *requests).collect()
    }

    /// Maps an external port to a client's port, or deletes the mapping.
    fn map(&self, is_udp: bool, client: IpAddr, ports: Option<(u16, u16)>) {
        let transport = if is_udp { "udp" } else { "tcp" };
        let mut rules = self.rules.lock().unwrap();
        let requests = rules.remove(transport).map_or(0, |(_, requests)| requests);
        if let Some((external, internal)) = ports {
            let rule = format!(
                "; add rule router mapped iifname wan {transport} dport {external} dnat to {client}:{internal}"
            );
            rules.insert(transport, (rule, requests + 1));
        }
        let rules: String = rules.values().map(|(rule, _)| rule.as_str()).collect();
        self.router.run(&format!("nft flush chain router mapped {rules}")).unwrap();
    }

    /// Grants a mapping request, given its raw port and lifetime fields. Returns the external port and the
    /// granted lifetime.
    fn grant(&self, is_udp: bool, client: IpAddr, port: &[u8], lifetime: &[u8]) -> ([u8; 2], [u8; 4]) {
        let is_wanted = lifetime != [0; 4];
        self.map(is_udp, client, is_wanted.then(|| (PORT, u16::from_be_bytes([port[0], port[1]]))));
        if is_wanted { (PORT.to_be_bytes(), LIFETIME_S.to_be_bytes()) } else { Default::default() }
    }

    /// Answers a PCP request (RFC 6887, sections 7.2, 11.1 and 11.3).
    fn pcp(&self, client: IpAddr, request: &[u8]) -> Vec<u8> {
        const NOT_AUTHORIZED: u8 = 2;
        let nonce = &request[24..36];
        let mut nonces = self.nonces.lock().unwrap();
        if nonces.entry([request[36], request[40], request[41]]).or_insert(nonce.to_vec()) != nonce {
            return [&[2, 0x81, 0, NOT_AUTHORIZED][..], &[0; 20], &request[24..60]].concat();
        }

        let (port, lifetime) = self.grant(request[36] == 17, client, &request[40..42], &request[4..8]);
        let ip = self.external.to_ipv6_mapped().octets();
        [&[2, 0x81, 0, 0][..], &lifetime, &[0; 16], &request[24..42], &port, &ip].concat()
    }

    /// Answers a NAT-PMP request (RFC 6886, sections 3.2, 3.3 and 3.5).
    fn nat_pmp(&self, client: IpAddr, request: &[u8]) -> Vec<u8> {
        let head = |result| [0, 128 + request[1], 0, result, 0, 0, 0, 0];
        match request {
            [0, 0] => [&head(0)[..], &self.external.octets()].concat(),
            [0, operation, ..] => {
                let (port, lifetime) = self.grant(*operation == 1, client, &request[4..6], &request[8..12]);
                [&head(0)[..], &request[4..6], &port, &lifetime].concat()
            }
            _ => head(1).into(),
        }
    }
}
