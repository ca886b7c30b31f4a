//! The checks that need a running daemon.

mod blame;
mod hosts;
mod mdns;
mod members;
mod ports;
mod relays;

use super::clocks;
use crate::engine::problem::ProblemKind;
use crate::engine::{Engine, Gauges, State, health};
use crate::ops::members::namesakes;
use crate::ops::members::{OFFLINE_PROBLEM, contact_problem, version_problem};
use crate::ops::monitoring::status::NodeStats;
use crate::ops::overlay::grants::eviction_problems;
use crate::ops::relays::ExaminedRelay;
use crate::roster::Names;
use blame::{Contact, Evidence};
use chinwag_api::english::by_number;
use chinwag_api::status::CONFLICTS_COUNTED_MAX;
use chinwag_api::{CheckStatus, Failure, Finding};
use chinwag_base::{Address, MemberState, Moment, NodeId, tag};
use chinwag_membership::Route;
use chinwag_net::nat::NatReport;
use chinwag_node::Node;
use chinwag_os::lock;
use std::collections::BTreeMap;
use std::time::Duration;

/// Age at which an mDNS announcement is stale. Members repeat it every five minutes, and one may be lost.
const ANNOUNCEMENT_TTL: Duration = Duration::from_secs(660);
/// The maximum number of peers that one finding names.
const LISTED_PEERS_MAX: usize = 3;

/// A copy of what this node knows about another member.
struct Peer {
    id: NodeId,
    name: String,
    state: MemberState,
    /// Whether no other member has confirmed that the member is suspect or down.
    is_unverified: bool,
    /// The smoothed round-trip time.
    rtt: Option<Duration>,
    /// The time since the peer's last frame.
    heard: Option<Duration>,
    addresses: Vec<Address>,
    /// The peer's `health` tag, which the peer sets while it has a problem.
    health: Option<String>,
}

/// Checks the daemon's health, members, ports, discovery and clock.
///
/// # Errors
/// Only if the daemon is stopping or overloaded.
pub(super) async fn examine(state: &State) -> Result<Vec<Finding>, Failure> {
    // Concurrently, because all may wait for the network.
    let (node, lookups, examined) =
        tokio::join!(examine_node(state), examine_hosts(state), examine_relays(state));
    let (mut findings, mut evidence) = node?;
    if findings.iter().any(is_removal) {
        return Ok(findings);
    }

    let examined = examined?;
    // The members' addresses don't show a missing route if there is no other member yet.
    if evidence.contact == Contact::Silent && !examined.is_empty() && examined.iter().all(relays::lacks_route)
    {
        findings.push(members::offline_finding("this machine has no route to the internet"));
        evidence.contact = Contact::NoRoute;
    }
    findings.extend(blame::findings(evidence, &examined, &lookups?));
    Ok(findings)
}

async fn examine_relays(state: &State) -> Result<Vec<ExaminedRelay>, Failure> {
    let engine = state.engine().await?;
    if engine.check_responsive().is_err() {
        return Ok(Vec::new());
    }
    crate::ops::relays::dial(&engine).await?;
    crate::ops::relays::examine(&engine).await
}

/// Whether `finding` says that this node is a former member.
/// The members refuse it, so advice on the network would mislead.
pub(super) fn is_removal(finding: &Finding) -> bool {
    finding.check == ProblemKind::Evicted.as_str()
}

/// Resolves this member's DNS name, then those of unconnected members, then the rest.
async fn examine_hosts(state: &State) -> Result<Vec<hosts::Lookup>, Failure> {
    let engine = state.engine().await?;
    if engine.check_responsive().is_err() {
        return Ok(Vec::new());
    }
    let query = engine.query(|node, names, now| {
        let me = node.membership().me();
        let mut members: Vec<_> = node.membership().members(now).filter(|m| m.host.is_some()).collect();
        members.sort_by_key(|m| (m.id != me, m.connected));
        let named =
            members.into_iter().filter_map(|m| Some(((m.id != me).then(|| names.label(&m.id)), m.host?)));
        named.collect::<Vec<_>>()
    });
    Ok(hosts::look_up(query.await?).await)
}

/// Counts the keys on which concurrent writes have left several values.
fn conflicts_finding(keys: u64) -> Option<Finding> {
    let keys = match keys {
        0 => return None,
        CONFLICTS_COUNTED_MAX.. => format!("at least {keys} keys are"),
        _ => format!("{keys} {}", by_number(keys, "key is", "keys are")),
    };
    let message = format!("{keys} in conflict; no value is lost");
    Some(Finding::warning("conflicts", message, "chinwag keys --conflicts"))
}

async fn examine_node(state: &State) -> Result<(Vec<Finding>, Evidence), Failure> {
    let engine = state.engine().await?;
    let mut findings = health::findings(state).await;
    // A query to a stuck driver would never return. The members refuse a former member, so advice on its
    // network would mislead.
    if engine.check_responsive().is_err() || findings.iter().any(is_removal) {
        return Ok((findings, Evidence::default()));
    }
    let gauges = engine.gauges();
    if engine.credentials().is_none() {
        findings
            .push(Finding::unknown("listen", "it belongs to no overlay, so it does not listen for members"));
        return Ok((findings, Evidence::default()));
    }
    let (of_member, evidence) = examine_member(state, &engine, gauges).await?;
    findings.extend(of_member);
    Ok((findings, evidence))
}

/// The checks for a member of an overlay: of the other members, the network and the clocks.
async fn examine_member(
    state: &State,
    engine: &Engine,
    gauges: Gauges,
) -> Result<(Vec<Finding>, Evidence), Failure> {
    let mut findings = Vec::new();
    // Just after a start or a wake-up, it is not known yet which members can be reached.
    crate::ops::members::wait_for_first_dials(engine).await?;
    let external_addresses = engine.external_addresses();
    let query = engine.query(|node, names, now| {
        let peers = other_members(node, names, now);
        let isolation = contact_problem(node, names, now);
        let nat = NatReport::new(external_addresses, node, |id| names.label(id), now);
        (peers, isolation, nat)
    });
    let (peers, isolation, nat) = query.await?;

    let addresses = state.addresses();
    let names: BTreeMap<NodeId, String> = peers.iter().map(|peer| (peer.id, peer.name.clone())).collect();
    findings.extend(members::fork_findings(&gauges, &names));
    let ids = names.keys().copied().collect();
    findings.extend(version_and_eviction_findings(engine, gauges.clone(), ids).await?);

    let stats = NodeStats::query(engine).await?;
    let is_offline = isolation.as_ref().is_some_and(|problem| problem.kind == OFFLINE_PROBLEM);
    let evidence = Evidence {
        contact: if is_offline {
            Contact::NoRoute
        } else {
            contact_with_members(&gauges, isolation.is_some())
        },
        has_udp_fault: engine.udp_fault().is_some(),
        is_member_silent: isolation.is_some() || peers.iter().any(|peer| is_unexplained(peer, &gauges)),
        is_member_stopped: peers.iter().any(|peer| peer.state == MemberState::Stopped),
        has_carrier: engine.query(|node, _, _| !node.mail().carriers().is_empty()).await?,
    };
    let online = if is_offline { None } else { Some(stats.members.online()) };
    findings.extend(members::online_count_finding(online, stats.in_sync.of, stats.unreplicated_writes));
    findings.extend(conflicts_finding(stats.conflicts));
    let carriers = crate::ops::mail::status(state, engine).await?.into_iter().flat_map(|mail| mail.carriers);
    findings.extend(carriers.filter_map(|carrier| members::carrier_finding(&carrier)));
    for problem in engine.query_roster(namesakes::problems).await? {
        findings.push(Finding::warning(&problem.kind, problem.message, problem.hint.unwrap_or_default()));
    }

    findings.extend(ports::unusual_port_finding(state.config(), &addresses));
    findings.extend(engine.udp_fault().map(ports::udp_fault_finding));
    if gauges.connections.is_empty() && !is_offline {
        // A denied permission looks like unreachable hosts, so it is named whenever no member is connected.
        findings.extend(ports::local_network_finding());
    }
    findings.extend(mdns::unreachable_findings(engine, &peers, &gauges).await?);

    let is_alone = isolation.is_some() || stats.members.online() == 1;
    let mut connected = names.clone();
    connected.retain(|id, _| gauges.connections.contains_key(id));
    // If no member answers, one finding says so, in place of findings about single members.
    let clock = if let Some(isolation) = isolation {
        findings.extend(ports::listener_findings(&addresses).await);
        if is_offline {
            // Further network findings would only be symptoms of being offline,
            // and their hints would mislead.
            findings.push(members::offline_finding(isolation.message));
            return Ok((findings, evidence));
        }
        findings.push(Finding::new(&isolation.kind, CheckStatus::Info, isolation.message));
        if gauges.connections.is_empty() {
            findings.push(members::connections_finding(&peers, &gauges));
        }
        clocks::examine(engine, &BTreeMap::new()).await
    } else {
        findings.extend(peers.iter().filter_map(members::health_tag_finding));
        findings.extend(members::down_members_findings(&peers));
        let (listen, udp, clock) = tokio::join!(
            ports::listener_findings(&addresses),
            ports::udp_findings(&peers, &gauges),
            clocks::examine(engine, &connected)
        );
        findings.extend(listen);
        findings.push(ports::inbound_connection_finding(&addresses, &gauges, &names));
        findings.push(members::connections_finding(&peers, &gauges));
        findings.extend(members::stuck_exchanges(&peers, &gauges));
        // A daemon that can't use UDP is itself the reason for its connections by TCP.
        if !evidence.has_udp_fault {
            findings.extend(udp);
        }
        clock
    };

    findings.extend(nat.finding().map(|finding| super::as_info_if(is_alone, finding)));
    findings.extend(mdns::examine(state.config().mdns, &lock(state.mdns_status())));
    findings.push(clock);
    Ok((findings, evidence))
}

/// How far the connections to members reach. `is_isolated` means that those that remain prove nothing.
fn contact_with_members(gauges: &Gauges, is_isolated: bool) -> Contact {
    if is_isolated || gauges.connections.is_empty() {
        Contact::Silent
    } else if gauges.connections.values().any(|path| path.route == Route::Internet) {
        Contact::Internet
    } else {
        Contact::LocalNetwork
    }
}

/// Whether a member is down for an unknown reason. One with another version has a finding of its own.
fn is_unexplained(peer: &Peer, gauges: &Gauges) -> bool {
    peer.state == MemberState::Down && !gauges.refused_versions.contains_key(&peer.id)
}

fn other_members(node: &Node, names: &Names, now: Moment) -> Vec<Peer> {
    let me = node.membership().me();
    let members = node.membership().members(now).filter(|member| member.id != me);
    let peers = members.map(|member| Peer {
        id: member.id,
        name: names.label(&member.id),
        state: member.state,
        is_unverified: node.membership().is_unverified(&member.id),
        rtt: member.rtt,
        heard: member.heard,
        // The tag of an offline member may be long out of date.
        health: member.tags.get(tag::HEALTH).filter(|_| member.state.is_online()).cloned(),
        addresses: member.addresses,
    });
    peers.collect()
}

/// Reports the `members` whose protocol version doesn't fit, and the problems of evictions.
async fn version_and_eviction_findings(
    engine: &Engine,
    gauges: Gauges,
    members: Vec<NodeId>,
) -> Result<Vec<Finding>, Failure> {
    let problems = engine.query(move |node, names, now| {
        let versions = members.iter().filter_map(|id| version_problem(node, names, &gauges, id));
        Vec::from_iter(versions.chain(eviction_problems(node, names, now)))
    });
    let problems = problems.await?.into_iter();
    Ok(problems.map(|it| Finding::bad(&it.kind, it.message, it.hint.unwrap_or_default())).collect())
}

/// A laptop that has announced itself, has connected and has then gone to sleep was not unreachable.
fn is_announcement_current(age: Duration, heard: Option<Duration>) -> bool {
    age < ANNOUNCEMENT_TTL && heard.is_none_or(|heard| heard > age)
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Peer {
        pub(super) fn example(name: &str, state: MemberState) -> Self {
            Peer {
                id: NodeId::from_bytes([name.as_bytes()[0]; 32]),
                name: name.into(),
                state,
                is_unverified: false,
                rtt: None,
                heard: None,
                addresses: Vec::new(),
                health: None,
            }
        }
    }

    #[test]
    fn an_announcement_no_longer_counts_once_its_member_was_heard() {
        let minutes = |count: u64| Duration::from_mins(count);
        assert!(is_announcement_current(minutes(3), None));
        assert!(is_announcement_current(minutes(3), Some(minutes(60))));
        assert!(!is_announcement_current(minutes(3), Some(minutes(1))));
        assert!(!is_announcement_current(minutes(12), None));
    }

    #[test]
    fn conflicts_need_attention() {
        assert!(conflicts_finding(0).is_none());
        let finding = conflicts_finding(2).unwrap();
        assert!(
            finding.status.needs_action() && finding.message.starts_with("2 keys are in conflict"),
            "{finding:?}"
        );
    }
}
