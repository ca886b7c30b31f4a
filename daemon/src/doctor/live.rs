//! A running daemon: its listeners, its connections, its network, its clock.

use super::{clocks, quic};
use crate::engine;
use crate::engine::gauges::Gauges;
use crate::engine::health;
use crate::net::mdns::{LinkStatus, MdnsStatus};
use crate::net::nat::Report;
use crate::ops::join::format_sockets;
use crate::ops::members::{OFFLINE, isolation_problem};
use crate::ops::status::NodeStats;
use chinwag_api::{Failure, Finding, Problem, Verdict, human};
use chinwag_base::address::Transport;
use chinwag_base::limits::ADDRESSES_MAX;
use chinwag_base::{Address, NodeId, tag};
use chinwag_membership::State;
use chinwag_os::clock;
use chinwag_os::lock;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Members whose UDP port is tried: enough to tell a firewall here from one there.
const ASKED_MAX: usize = 8;
/// An announcement on the local network is this old at most: members repeat it every five minutes, and one may be lost.
const HEARD_WITHIN: Duration = Duration::from_secs(660);
/// Exchanges of state in a row that time out before it is a finding: one may fall into a pause of the peer.
const STUCK_MIN: u32 = 2;
/// Peers that one finding names.
const NAMED_MAX: usize = 3;
/// How long this machine may take to connect to itself.
const CONNECT_WITHIN: Duration = Duration::from_millis(700);

/// What the checks take from the node, in one look.
struct Other {
    id: NodeId,
    name: String,
    is_down: bool,
    is_stopped: bool,
    addresses: Vec<Address>,
    /// What it reports to be wrong with itself.
    health: Option<String>,
}

/// Examines a daemon from within.
///
/// # Errors
/// Only if the daemon is stopping or overwhelmed.
pub(crate) async fn examine(shared: &engine::State) -> Result<Vec<Finding>, Failure> {
    let engine = shared.engine().await?;
    let mut findings = health::findings(shared).await;
    if engine.check_responsive().is_err() {
        return Ok(findings);
    }
    let gauges = engine.gauges();
    if engine.credentials().is_none() {
        findings
            .push(Finding::unknown("listen", "it belongs to no overlay, so it does not listen for members"));
        return Ok(findings);
    }
    let external_addresses = engine.external_addresses();
    let look = engine.query(|node, reporter, now| {
        let me = node.membership().me();
        let others = node.membership().members(now).filter(|member| member.id != me);
        let others = others.map(|mut m| Other {
            id: m.id,
            name: reporter.name(&m.id),
            is_down: m.state == State::Down,
            is_stopped: m.state == State::Stopped,
            health: m.tags.remove(tag::HEALTH).filter(|_| m.state.is_present()),
            addresses: m.addresses,
        });
        (
            others.collect::<Vec<_>>(),
            isolation_problem(node, reporter, now),
            Report::new(external_addresses, node, reporter, now),
        )
    });
    let (others, silence, report) = look.await?;
    let addresses = shared.addresses();
    let names: BTreeMap<NodeId, String> = others.iter().map(|other| (other.id, other.name.clone())).collect();
    findings.extend(forks(&gauges, &names));
    let stats = NodeStats::query(&engine).await?;
    findings.extend(online(stats.members.online(), stats.in_sync.of, stats.unreplicated_writes));
    if let Some(silence) = silence {
        let is_offline = silence.kind == OFFLINE;
        findings.push(unreachable(silence));
        findings.extend(listeners(&addresses).await);
        if gauges.connections.is_empty() {
            findings.push(members(&others, &gauges));
        }
        if is_offline {
            // Other findings about the network would follow from this one, and their advice would be wrong.
            return Ok(findings);
        }
    } else {
        findings.extend(others.iter().filter_map(unwell));
        findings.extend(down(&others));
        let (listen, udp) = tokio::join!(listeners(&addresses), udp(&others, &gauges));
        findings.extend(listen);
        findings.push(reached(&addresses, &gauges, &names));
        findings.push(members(&others, &gauges));
        findings.extend(exchanges(&gauges, &names));
        findings.extend(udp);
    }
    findings.extend(report.finding());
    let mut lan = lock(shared.lan()).clone();
    let now = clock::now();
    lan.retain_unreachable(|(peer, heard)| {
        !gauges.connections.contains_key(peer) && now.since(*heard) < HEARD_WITHIN
    });
    findings.extend(multicast(shared.config().mdns, &lan));
    let clocks = engine.clocks().offsets(clock::now(), clock::wall());
    let named = clocks
        .into_iter()
        .map(|(id, difference)| (names.get(&id).cloned().unwrap_or_else(|| id.short()), difference));
    findings.push(clocks::compare(&named.collect::<Vec<_>>()));
    Ok(findings)
}

/// No member on another machine answers.
fn unreachable(silence: Problem) -> Finding {
    if silence.kind == OFFLINE {
        return Finding::bad(OFFLINE, silence.message, "check the cable, the Wi-Fi and the VPN: ip address");
    }
    Finding::warning(&silence.kind, silence.message, "ping the other machine; on it: chinwag status")
}

/// What another member reports of itself.
fn unwell(other: &Other) -> Option<Finding> {
    let health = other.health.as_ref()?.replace('_', " ");
    Some(Finding::warning(
        "health",
        format!("{} reports: {health}", other.name),
        "chinwag doctor, on that machine",
    ))
}

/// How many of all members are online, if some aren't. That is normal, unless writes then depend on this machine's disk.
fn online(online: u64, all: u64, only_here: u64) -> Option<Finding> {
    let counted = format!("{online} of {all} members online");
    let writes = if only_here == 1 { "write is" } else { "writes are" };
    (online < all).then(|| match only_here {
        0 => Finding::good("online", counted),
        _ => Finding::warning(
            "online",
            format!("{counted}; {only_here} {writes} only on this machine"),
            "start another member, which then receives a copy",
        ),
    })
}

/// The members that are down.
fn down(others: &[Other]) -> Option<Finding> {
    let names: Vec<&str> = others.iter().filter(|o| o.is_down).map(|o| o.name.as_str()).collect();
    let named = &names[..names.len().min(NAMED_MAX)];
    let message = match (named, names.len() - named.len()) {
        ([], _) => return None,
        ([one], _) => format!("{one} is down"),
        (_, 0) => format!("{} are down", named.join(", ")),
        (_, more) => format!("{} and {more} more are down", named.join(", ")),
    };
    let finding = Finding::new("down", Verdict::Warning, message);
    Some(named.iter().fold(finding, |finding, name| finding.hint(format!("chinwag explain {name}"))))
}

/// Whether the listeners take connections, seen from this machine.
async fn listeners(addresses: &[Address]) -> Vec<Finding> {
    if addresses.is_empty() {
        let message = "it listens on no address: its sockets are not open yet, or no network interface is up";
        return vec![Finding::bad(
            "listen",
            message,
            "chinwag status in a moment; if that does not change, see the daemon's log",
        )];
    }
    let tried =
        join_all(addresses.iter().take(ADDRESSES_MAX).map(async |address| (address, takes(address).await)))
            .await;
    let deaf: Vec<String> = tried.iter().filter(|(_, takes)| !takes).map(|(a, _)| a.to_string()).collect();
    // Both transports share a port.
    let sockets: BTreeSet<SocketAddr> = tried.iter().map(|(address, _)| address.socket).collect();
    let sockets: Vec<String> = sockets.iter().map(ToString::to_string).collect();
    vec![match deaf.is_empty() {
        true => Finding::good("listen", format!("{} answer on this machine", sockets.join(", "))),
        false => Finding::bad(
            "listen",
            format!("{} accept no connections, not even from this machine", deaf.join(", ")),
            "check the packet filter of this machine: nft list ruleset",
        ),
    }]
}

async fn takes(address: &Address) -> bool {
    match address.transport {
        Transport::Tcp => {
            matches!(timeout(CONNECT_WITHIN, TcpStream::connect(address.socket)).await, Ok(Ok(_)))
        }
        Transport::Quic => matches!(quic::ask(address.socket).await, Ok(Some(_))),
    }
}

/// Whether others have come in by themselves: the one proof that the port can be reached from elsewhere.
fn reached(addresses: &[Address], gauges: &Gauges, names: &BTreeMap<NodeId, String>) -> Finding {
    let here = |ip: IpAddr| ip.is_loopback() || addresses.iter().any(|own| own.socket.ip() == ip);
    let inbound = gauges.connections.iter().filter(|(_, path)| !path.dialled);
    let mut inbound = inbound.filter_map(|(id, path)| Some((id, path.address?.socket.ip())));
    if let Some((id, ip)) = inbound.find(|(_, ip)| !here(*ip)) {
        let name = names.get(id).cloned().unwrap_or_else(|| id.short());
        return Finding::good("port", format!("other machines can connect: {name} did from {ip}"));
    }
    if addresses.iter().all(Address::is_loopback) {
        return Finding::unknown("port", "it listens on loopback only, so other machines cannot connect");
    }
    let message = "not checked: no other machine has connected to this one lately";
    Finding::unknown("port", message).hint("chinwag doctor on another machine, if this one is down there")
}

fn members(others: &[Other], gauges: &Gauges) -> Finding {
    if others.is_empty() {
        return Finding::unknown("members", "there is no other member yet").hint("chinwag invite");
    }
    let connections = &gauges.connections;
    if connections.is_empty() && others.iter().all(|other| other.is_stopped) {
        let message = "all other members are shut down, so new writes are only on this machine";
        return Finding::warning("members", message, "start one of them: chinwag up -d, on its machine");
    }
    if connections.is_empty() {
        let at = |other: &Other| {
            let elsewhere: Vec<Address> =
                other.addresses.iter().filter(|address| !address.is_loopback()).copied().collect();
            let addresses = if elsewhere.is_empty() { &other.addresses } else { &elsewhere };
            format!("{} at {}", other.name, format_sockets(addresses))
        };
        let tried: Vec<String> = others.iter().take(NAMED_MAX).map(at).collect();
        let more = others.len() - tried.len();
        let more = if more == 0 { String::new() } else { format!("; and {more} more") };
        let message = format!("no other member is connected; tried {}{more}", tried.join("; "));
        return Finding::warning("members", message, "check that their daemons run, and this machine's network")
            .hint("if all of their addresses have changed: chinwag invite on one of them, and chinwag join TOKEN here");
    }
    let over = |transport| {
        connections.values().filter_map(|path| path.address).filter(|at| at.transport == transport).count()
    };
    let (tcp, quic) = (over(Transport::Tcp), over(Transport::Quic));
    let relayed = match connections.len() - tcp - quic {
        0 => String::new(),
        relayed => format!(", {relayed} through a relay"),
    };
    Finding::good(
        "members",
        format!("{} connected, {tcp} by TCP and {quic} by QUIC{relayed}", connections.len()),
    )
}

/// Whether UDP gets through to connected members.
async fn udp(others: &[Other], gauges: &Gauges) -> Vec<Finding> {
    let asked: Vec<(&Other, Address, SocketAddr)> = others
        .iter()
        // The connection to a killed process can outlive it for some seconds.
        .filter(|other| !other.is_down && !other.is_stopped)
        .filter_map(|other| {
            let connected = gauges.connections.get(&other.id)?.address?;
            // A NAT drops the question, which comes from another port than the connection.
            if connected.is_public() && !other.addresses.iter().any(Address::is_open) {
                return None;
            }
            Some((other, connected, quic_port(other, &connected)?))
        })
        .take(ASKED_MAX)
        .collect();
    if asked.is_empty() {
        return vec![Finding::unknown("udp", "not checked: no connected member has an open QUIC port")];
    }
    let answers = join_all(asked.iter().map(|(_, _, to)| quic::ask(*to))).await;
    let mut reached = Vec::new();
    let mut findings = Vec::new();
    for ((other, connected, to), answer) in asked.iter().zip(answers) {
        let name = &other.name;
        let why = match answer {
            Ok(Some(took)) => {
                reached.push((name.as_str(), *to, took));
                continue;
            }
            Ok(None) => "does not answer".to_owned(),
            Err(error) => format!("cannot be reached ({error})"),
        };
        let how = if connected.transport == Transport::Tcp { "TCP" } else { "QUIC" };
        findings.push(Finding::warning(
            "udp",
            format!("{name} {why} over UDP at {to}, and is connected by {how}"),
            format!("allow UDP port {} in the packet filters of both machines", to.port()),
        ));
    }
    if let Some((.., slowest)) = reached.iter().max_by_key(|(.., took)| *took) {
        let names = reached.iter().map(|(name, ..)| *name).collect::<Vec<_>>().join(", ");
        findings.insert(
            0,
            Finding::good("udp", format!("{names} answered within {}", human::duration(*slowest))),
        );
    }
    findings.extend(large_packets(&reached).await);
    findings
}

/// Members that small packets reach and full ones do not. It asks for no action: chinwag's own packets stay small enough.
async fn large_packets(reached: &[(&str, SocketAddr, Duration)]) -> Option<Finding> {
    let answers = join_all(reached.iter().map(|(_, to, _)| quic::ask_in_full(*to))).await;
    let lost = reached.iter().zip(answers).filter(|(_, answer)| matches!(answer, Ok(None)));
    let names: Vec<&str> = lost.map(|((name, ..), _)| *name).collect();
    (!names.is_empty()).then(|| {
        let message = format!(
            "packets of 1500 bytes are lost on the way to {}, as over some VPN and PPPoE links; chinwag sends smaller ones",
            names.join(", ")
        );
        Finding::unknown("mtu", message).hint("ip link set dev INTERFACE mtu 1280, if other programs hang there")
    })
}

/// Connected members with which one exchange of state after the other times out, although probes are answered.
fn exchanges(gauges: &Gauges, names: &BTreeMap<NodeId, String>) -> Option<Finding> {
    let stuck = gauges.stuck_exchanges.iter();
    let stuck: Vec<String> = stuck
        .filter(|(peer, count)| **count >= STUCK_MIN && gauges.connections.contains_key(peer))
        .map(|(peer, count)| {
            let name = names.get(peer).cloned().unwrap_or_else(|| peer.short());
            format!("{name} ({count} exchanges in a row timed out)")
        })
        .take(NAMED_MAX)
        .collect();
    (!stuck.is_empty()).then(|| {
        let message = format!("connected, and no state arrives from {}", stuck.join(", "));
        let hint = "chinwag doctor there: a slow disk, a busy machine or a network that drops packets";
        Finding::warning("state", message, hint)
    })
}

/// The members that have signed two versions of one write, until they are evicted.
fn forks(gauges: &Gauges, names: &BTreeMap<NodeId, String>) -> Vec<Finding> {
    let finding = |name: &String| {
        let message = format!("{name} has signed two versions of one write: its key may be stolen");
        Finding::bad("fork", message, format!("chinwag evict {name} --dry-run"))
    };
    gauges.forked.iter().filter_map(|id| names.get(id)).map(finding).collect()
}

/// The member's QUIC address on the network on which it is connected, or else any.
fn quic_port(other: &Other, connected: &Address) -> Option<SocketAddr> {
    let quic = || other.addresses.iter().filter(|a| a.transport == Transport::Quic && a.is_usable());
    let same = quic().find(|a| a.socket.ip() == connected.socket.ip());
    let elsewhere = || quic().find(|a| a.is_loopback() == connected.is_loopback());
    same.or_else(elsewhere).map(|address| address.socket)
}

fn multicast(wanted: bool, lan: &MdnsStatus) -> Vec<Finding> {
    if !wanted {
        return vec![Finding::unknown(
            "multicast",
            "turned off, so members on the local network are not found automatically",
        )];
    }
    if lan.links().is_empty() {
        let message = "not used: it listens on loopback only, or no interface has an address";
        return vec![Finding::unknown("multicast", message)];
    }
    let mut findings: Vec<Finding> = lan.links().iter().map(multicast_on).collect();
    if !lan.unreachable().is_empty() {
        let peers: Vec<String> =
            lan.unreachable().iter().take(NAMED_MAX).map(|(peer, _)| peer.short()).collect();
        let message = format!(
            "{} members announce themselves on the local network, but no connection to them can be opened: {}",
            lan.unreachable().len(),
            peers.join(", ")
        );
        findings.push(Finding::warning(
            "multicast",
            message,
            "chinwag doctor on those machines; chinwagd --log chinwag=debug logs each attempt here",
        ));
    }
    findings
}

fn multicast_on(link: &LinkStatus) -> Finding {
    let LinkStatus { ip, sent, own, others, fault } = link;
    let route = match ip {
        IpAddr::V4(_) => "ip route add 224.0.0.0/4 dev INTERFACE, or turn it off: --no-mdns",
        IpAddr::V6(_) => "ip -6 route add ff00::/8 dev INTERFACE table local, or turn it off: --no-mdns",
    };
    if let Some(why) = fault {
        return Finding::warning("multicast", format!("not possible on {ip}: {why}"), route);
    }
    if *sent > 0 && *own == 0 {
        let message = format!("{sent} packets were sent on {ip}, and none came back");
        return Finding::warning(
            "multicast",
            message,
            "allow UDP port 5353 in this machine's packet filter, or turn it off: --no-mdns",
        );
    }
    match others {
        0 => Finding::good("multicast", format!("works on {ip}; no other member has been heard there")),
        _ => Finding::good(
            "multicast",
            format!("works on {ip}; {others} announcements of other members were heard"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Moment;

    #[test]
    fn offline_members_are_a_warning_only_if_writes_have_no_copy() {
        assert_eq!(online(3, 3, 5), None);
        assert_eq!(online(1, 3, 0), Some(Finding::good("online", "1 of 3 members online")));
        let alone = online(1, 3, 1).unwrap();
        assert_eq!(alone.verdict, Verdict::Warning);
        assert_eq!(alone.message, "1 of 3 members online; 1 write is only on this machine");
    }

    #[test]
    fn members_that_are_down_are_a_problem() {
        let other = |name: &str, is_down| Other {
            is_stopped: false,
            id: NodeId::from_bytes([3; 32]),
            name: name.into(),
            is_down,
            addresses: Vec::new(),
            health: None,
        };
        assert_eq!(down(&[other("ada", false)]), None);
        let one = Finding::warning("down", "cy is down", "chinwag explain cy");
        assert_eq!(down(&[other("ada", false), other("cy", true)]), Some(one));
        let many = down(&["a", "b", "c", "d", "e"].map(|name| other(name, true))).unwrap();
        assert_eq!((many.message.as_str(), many.tries.len()), ("a, b, c and 2 more are down", NAMED_MAX));
    }

    #[test]
    fn the_author_of_a_fork_is_named_while_it_is_a_member() {
        let [ada, cy, evicted] = [1, 2, 3].map(|n| NodeId::from_bytes([n; 32]));
        let mut gauges = Gauges::default();
        gauges.forked.extend([cy, evicted]);
        let found = forks(&gauges, &[(ada, "ada".into()), (cy, "cy".into())].into());
        assert!(matches!(&found[..], [one] if one.message.starts_with("cy has signed two")), "{found:?}");
    }

    #[test]
    fn multicast_is_judged_by_what_comes_back() {
        let link = |sent, own, others, fault: Option<&str>| LinkStatus {
            ip: IpAddr::from([10, 0, 0, 1]),
            sent,
            own,
            others,
            fault: fault.map(Into::into),
        };
        let lan = |links| MdnsStatus::new(links, Vec::new());
        let verdicts = |wanted, lan: &MdnsStatus| {
            let findings = multicast(wanted, lan);
            assert!(findings.iter().all(|f| f.verdict.needs_action() != f.tries.is_empty()), "{findings:?}");
            findings.iter().map(|f| f.verdict).collect::<Vec<_>>()
        };
        let all = lan(vec![
            link(3, 2, 0, None),
            link(3, 0, 0, None),
            link(0, 0, 0, Some("no route")),
            link(0, 0, 0, None),
        ]);
        assert_eq!(verdicts(true, &all), [Verdict::Good, Verdict::Warning, Verdict::Warning, Verdict::Good]);
        assert_eq!(verdicts(false, &all), [Verdict::Unknown]);
        assert_eq!(verdicts(true, &MdnsStatus::default()), [Verdict::Unknown]);
        let crowd = MdnsStatus::new(
            vec![link(1, 1, 5, None)],
            vec![(NodeId::from_bytes([3; 32]), Moment::from_millis(0))],
        );
        assert_eq!(verdicts(true, &crowd), [Verdict::Good, Verdict::Warning]);
    }

    #[tokio::test]
    async fn a_listener_that_takes_nothing_is_found() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = Address::new(Transport::Tcp, listener.local_addr().unwrap());
        assert_eq!(listeners(&[address]).await[0].verdict, Verdict::Good);
        drop(listener);
        let found = listeners(&[address, Address::new(Transport::Quic, address.socket)]).await;
        assert_eq!(found[0].verdict, Verdict::Bad);
        assert!(found[0].message.contains("quic-v1") && found[0].message.contains("/tcp/"), "{found:?}");
        assert_eq!(listeners(&[]).await[0].verdict, Verdict::Bad);
    }
}
