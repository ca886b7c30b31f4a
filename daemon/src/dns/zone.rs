//! The records of the zone `consul.`, derived from the catalog. The overlay's name may stand before `consul`,
//! as Consul's datacenter does.
//!
//! | name | records |
//! |---|---|
//! | `MEMBER.node`, with `-` for `~` | A, AAAA |
//! | `[TAG.]NAME.service`, `_NAME._tcp[.service]`, `_NAME._TAG[.service]` | A, AAAA, SRV of the instances that aren't critical |
//! | `HEXIP.addr`, the target of an SRV record | A, AAAA |

use super::message::{Answer, Query};
use chinwag_api::{Catalog, HealthStatus, Instance};
use chinwag_base::hex;
use rand::seq::SliceRandom as _;
use simple_dns::rdata::{RData, SOA, SRV};
use simple_dns::{CLASS, Name, RCODE, ResourceRecord, TYPE};
use std::collections::BTreeSet;
use std::net::IpAddr;

const ZONE: &str = "consul";
/// The labels directly below the zone.
const KINDS: [&str; 3] = ["node", "service", "addr"];

/// What exists under a name.
enum Owner<'a> {
    /// The zone itself.
    Apex,
    /// A name with other names below it. NXDOMAIN would deny those too (RFC 8020).
    Branch,
    Host(IpAddr),
    /// At least one instance.
    Service(Vec<&'a Instance>),
}

/// Answers a question. Without a catalog the answer is SERVFAIL, so that the client asks its next server.
pub(super) fn answer(query: &Query, catalog: Option<&Catalog>) -> Answer {
    let labels = query.name().as_bytes().map(|label| String::from_utf8_lossy(label).to_ascii_lowercase());
    let labels: Vec<String> = labels.collect();
    let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
    let Some(labels) = labels.strip_suffix(&[ZONE]).filter(|_| query.is_internet()) else {
        return RCODE::Refused.into();
    };
    let Some(catalog) = catalog else { return RCODE::ServerFailure.into() };
    let mut answer = Answer::from(RCODE::NoError);
    match find(labels, catalog) {
        None => answer.code = RCODE::NameError,
        Some(Owner::Apex) => answer.records.push(start_of_authority()),
        Some(Owner::Branch) => {}
        Some(Owner::Host(ip)) => answer.records.push(address_record(query.name().clone(), ip)),
        Some(Owner::Service(instances)) => add_instances(&mut answer, query, instances),
    }
    answer.records.retain(|record| query.wants(record.rdata.type_code()));
    if answer.records.is_empty() {
        answer.authority.push(start_of_authority());
    }
    answer
}

/// Looks up a name, given in lower case and without the zone.
fn find<'a>(labels: &[&str], catalog: &'a Catalog) -> Option<Owner<'a>> {
    let is_overlay = |label: &str| catalog.overlay_name == label && !KINDS.contains(&label);
    let labels = match labels {
        [] => return Some(Owner::Apex),
        [rest @ .., last] if is_overlay(last) => rest,
        _ => labels,
    };

    match labels {
        [] => Some(Owner::Branch),
        [kind] if KINDS.contains(kind) || kind.starts_with('_') => Some(Owner::Branch),
        [digits, "addr"] => parse_hex_ip(digits).map(Owner::Host),
        [member @ .., "node"] => {
            // DNS ignores case, and a host name can't contain `~`.
            let wanted = member.join(".").replace('~', "-");
            let member = catalog.member_named(|name| name.replace('~', "-").eq_ignore_ascii_case(&wanted))?;
            // On this network, the private address of a member behind a NAT is another machine's.
            member.direct.then_some(Owner::Host(member.address))
        }
        [name, tag, "service"] | [name, tag] if name.starts_with('_') && tag.starts_with('_') => {
            find_service(catalog, &name[1..], Some(&tag[1..]).filter(|tag| *tag != "tcp"))
        }
        [name, "service"] => {
            find_service(catalog, name, None).or_else(|| name.starts_with('_').then_some(Owner::Branch))
        }
        [tag @ .., name, "service"] => find_service(catalog, name, Some(tag.join(".").as_str())),
        _ => None,
    }
}

fn find_service<'a>(catalog: &'a Catalog, name: &str, tag: Option<&str>) -> Option<Owner<'a>> {
    let is_match = |instance: &&Instance| {
        instance.status != HealthStatus::Critical
            && tag.is_none_or(|tag| instance.service.tags.iter().any(|own| own.eq_ignore_ascii_case(tag)))
    };
    let instances: Vec<&Instance> = catalog.instances_of(name).filter(is_match).collect();
    (!instances.is_empty()).then_some(Owner::Service(instances))
}

/// Adds the records of instances, each record once, and in random order: many clients use only the first.
fn add_instances(answer: &mut Answer, query: &Query, mut instances: Vec<&Instance>) {
    instances.shuffle(&mut rand::rng());
    let mut ips = BTreeSet::new();
    let mut sockets = BTreeSet::new();
    for Instance { address, status, service, .. } in instances {
        let is_new_ip = ips.insert(*address);
        if is_new_ip {
            answer.records.push(address_record(query.name().clone(), *address));
        }
        if query.wants(TYPE::SRV) && sockets.insert((*address, service.port)) {
            let target = hex_ip_name(*address);
            if is_new_ip {
                answer.additional.push(address_record(target.clone(), *address));
            }
            let is_passing = *status == HealthStatus::Passing;
            let weight = if is_passing { service.weights.passing } else { service.weights.warning };
            let srv = SRV { priority: 1, weight, port: service.port, target };
            answer.records.push(record(query.name().clone(), RData::SRV(srv)));
        }
    }
}

fn hex_ip_name(ip: IpAddr) -> Name<'static> {
    let digits = match ip {
        IpAddr::V4(ip) => hex::encode(&ip.octets()),
        IpAddr::V6(ip) => hex::encode(&ip.octets()),
    };
    Name::new_unchecked(&format!("{digits}.addr.{ZONE}")).into_owned()
}

fn parse_hex_ip(digits: &str) -> Option<IpAddr> {
    let bytes = hex::decode(digits)?;
    let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from)).ok()
}

fn address_record(name: Name<'static>, ip: IpAddr) -> ResourceRecord<'static> {
    match ip {
        IpAddr::V4(ip) => record(name, RData::A(ip.into())),
        IpAddr::V6(ip) => record(name, RData::AAAA(ip.into())),
    }
}

/// Its `minimum` of 0 keeps resolvers from caching that a name doesn't exist.
/// The other numbers are for secondary servers, of which there are none.
fn start_of_authority() -> ResourceRecord<'static> {
    let mname = Name::new_unchecked("ns.consul");
    let rname = Name::new_unchecked("hostmaster.consul");
    let soa = SOA { mname, rname, serial: 1, refresh: 3_600, retry: 600, expire: 86_400, minimum: 0 };
    record(Name::new_unchecked(ZONE), RData::SOA(soa))
}

/// A record with a TTL of 0, because health may change at any moment.
fn record(name: Name<'static>, data: RData<'static>) -> ResourceRecord<'static> {
    ResourceRecord::new(name, CLASS::IN, 0, data)
}
