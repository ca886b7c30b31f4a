//! A catalog and queries, for the tests and the fuzz target.

use chinwag_api::{
    Catalog, CatalogMember, CheckKind, HealthCheck, HealthStatus, Instance, MemberState, Service, Weights,
};
use chinwag_base::Keypair;
use std::net::IpAddr;

/// The overlay `home`: the service `web` with instances of each status and IP version, and `down`,
/// which is critical.
pub fn catalog() -> Catalog {
    let name = "ada.lan~7f3a";
    let id = Keypair::from_secret([1; 32]).id();
    let lan = |host| IpAddr::from([192, 168, 1, host]);

    let instance = |service: &str, address, port, status, tags: &[&str]| Instance {
        member: name.into(),
        member_id: id,
        address,
        status,
        service: Service {
            id: format!("{service}-{address}-{port}"),
            name: service.into(),
            port,
            registered_address: Some(address),
            tags: tags.iter().map(|tag| tag.to_string()).collect(),
            meta: Default::default(),
            weights: Weights { passing: 5, warning: 1 },
            checks: Vec::new(),
        },
    };

    let health = HealthCheck {
        id: "serfHealth".into(),
        name: String::new(),
        kind: CheckKind::Member,
        status: HealthStatus::Passing,
        notes: String::new(),
        output: String::new(),
    };
    let member = CatalogMember {
        name: name.into(),
        id,
        is_self: true,
        state: MemberState::Alive,
        address: lan(10),
        direct: true,
        port: 7171,
        tags: Default::default(),
        health,
    };

    let instances = vec![
        instance("down", lan(10), 80, HealthStatus::Critical, &[]),
        instance("web", lan(10), 8080, HealthStatus::Passing, &[]),
        instance("web", lan(10), 8081, HealthStatus::Passing, &[]),
        instance("web", lan(11), 8080, HealthStatus::Warning, &["Blue", "v1.2"]),
        instance("web", lan(12), 8080, HealthStatus::Critical, &["blue", "red"]),
        instance("web", IpAddr::from([0xfd00_u16, 0, 0, 0, 0, 0, 0, 1]), 8080, HealthStatus::Passing, &[]),
    ];
    Catalog { overlay_name: "home".into(), members: vec![member], instances }
}

/// Encodes a query that asks for recursion, as resolvers do.
/// `edns_bytes` adds an OPT record with this size of a datagram.
pub fn query(name: &str, record_type: u16, edns_bytes: Option<u16>) -> Vec<u8> {
    let mut bytes = vec![0xab, 0xcd, 1, 0, 0, 1, 0, 0, 0, 0, 0, u8::from(edns_bytes.is_some())];
    for label in name.split_terminator('.').chain([""]) {
        bytes.push(label.len() as u8);
        bytes.extend(label.bytes());
    }
    bytes.extend(record_type.to_be_bytes());
    bytes.extend([0, 1]);
    if let Some([high, low]) = edns_bytes.map(u16::to_be_bytes) {
        bytes.extend([0, 0, 41, high, low, 0, 0, 0, 0, 0, 0]);
    }
    bytes
}
