//! Checks the other members: their states, their connections, and their replication.

use super::{LISTED_PEERS_MAX, Peer};
use crate::engine::gauges::Gauges;
use crate::ops::members::OFFLINE_PROBLEM;
use crate::ops::overlay::join::format_sockets;
use chinwag_api::english;
use chinwag_api::english::by_number;
use chinwag_api::mail::Carrier;
use chinwag_api::{CheckStatus, Finding, on_member};
use chinwag_base::address::Transport;
use chinwag_base::{Address, MemberState, NodeId};
use chinwag_node::mail::Problem;
use std::collections::BTreeMap;

/// The consecutive anti-entropy timeouts with one peer from which the doctor reports that peer.
/// A single timeout may just be a pause of the peer.
const EXCHANGE_TIMEOUTS_MIN: u32 = 2;

/// Reports that this machine has no route. `message` says to where.
pub(super) fn offline_finding(message: impl Into<String>) -> Finding {
    let hint = format!("check the cable, the Wi-Fi and the VPN: {}", chinwag_os::hints::SHOW_ADDRESSES);
    Finding::info(OFFLINE_PROBLEM, message, hint)
}

/// Lists why a member may be out of reach. The daemon can't tell these causes apart, so no other text names
/// one of them. `network_hint` comes first, if the fault may lie in this machine's network.
pub(super) fn causes_finding(network_hint: Option<&str>) -> Finding {
    let network = if network_hint.is_some() { "a network" } else { "its network" };
    let message = format!(
        "a member may be off, asleep or without its daemon; or {network} is down, needs a login, or has a firewall"
    );
    let tries = Vec::from_iter(network_hint.map(str::to_owned));
    Finding { tries, ..Finding::new("causes", CheckStatus::Info, message) }
        .hint(on_member("that machine", "chinwag doctor"))
}

/// Names the ways to exchange writes with a member that is absent, although the relay at `address` answers.
pub(super) fn cures_finding(address: &str) -> Finding {
    let message = "the relay answers, but gets no mail, so writes pass only between members that are online";
    Finding::info("cures", message, format!("let it keep sealed letters: chinwag relay add {address} --mail"))
        .hint("keep both machines awake at the same time")
        .hint("add a member that is always on, such as a Raspberry Pi: chinwag invite")
}

/// Reports a carrier that takes no letters. The findings about the relays cover one that is unreachable.
pub(super) fn carrier_finding(carrier: &Carrier) -> Option<Finding> {
    let Carrier { is_folder, name, problem, .. } = carrier;
    let problem = problem.as_ref().filter(|problem| **problem != Problem::Unreachable.to_string())?;
    let hint = match is_folder {
        true => "plug it in or make room there; or stop using it: chinwag config unset mail_folder",
        false => "read the log of that relay, and check its flags --mail and --mail-max",
    };
    Some(Finding::warning("mail", format!("no letters pass, because {name} {problem}"), hint))
}

/// Reports a peer's `health` tag.
pub(super) fn health_tag_finding(peer: &Peer) -> Option<Finding> {
    let health = peer.health.as_ref()?.replace('_', " ");
    Some(Finding::warning(
        "health",
        format!("{} reports: {health}", peer.name),
        on_member("that machine", "chinwag doctor"),
    ))
}

/// Counts the online members if some are offline, and the writes that exist on this machine alone.
/// `online` is `None` while this machine is offline.
pub(super) fn online_count_finding(online: Option<u64>, all: u64, unreplicated: u64) -> Option<Finding> {
    let counted = match online {
        Some(online) if online >= all => return None,
        Some(online) => format!("{online} of {all} members online"),
        None => "it is not known which members are online".to_owned(),
    };
    let writes = english::count(unreplicated, "write");
    let unreplicated_message = format!("{counted}; {writes} may be only on this machine");
    Some(match (online, unreplicated) {
        (Some(_), 0) => Finding::good("online", counted),
        (Some(_), _) => {
            Finding::info("online", unreplicated_message, "start another member, which then receives a copy")
        }
        (None, 0) => Finding::unknown("online", counted),
        (None, _) => Finding::new("online", CheckStatus::Info, unreplicated_message),
    })
}

/// Lists the members that are down, and apart from them those that only this machine has found silent.
pub(super) fn down_members_findings(peers: &[Peer]) -> impl Iterator<Item = Finding> {
    let finding = move |(is_unverified, singular, plural): (bool, &str, &str)| {
        let down = peers.iter().filter(|peer| peer.state == MemberState::Down);
        let down = down.filter(|peer| peer.is_unverified == is_unverified);
        let names = Vec::from_iter(down.map(|peer| peer.name.clone()));
        if names.is_empty() {
            return None;
        }
        let named = &names[..names.len().min(LISTED_PEERS_MAX)];
        let message = format!(
            "{} {}",
            english::list_first(&names, LISTED_PEERS_MAX),
            by_number(names.len(), singular, plural)
        );
        let finding = Finding::new("down", CheckStatus::Info, message);
        Some(named.iter().fold(finding, |finding, name| finding.hint(format!("chinwag explain {name}"))))
    };
    [(false, "is down", "are down"), (true, "does not answer", "do not answer")]
        .into_iter()
        .filter_map(finding)
}

/// Counts the connections by transport, or explains why there is none.
pub(super) fn connections_finding(peers: &[Peer], gauges: &Gauges) -> Finding {
    if peers.is_empty() && gauges.members_partial_since.is_some() {
        return Finding::unknown("members", "this member doesn't have the list of members")
            .hint("start another member, which sends it");
    }
    if peers.is_empty() {
        return Finding::unknown("members", "there is no other member yet").hint("chinwag invite");
    }

    let connections = &gauges.connections;
    if connections.is_empty() && peers.iter().all(|peer| peer.state == MemberState::Stopped) {
        let message =
            "all other members were shut down when last seen, so new writes are only on this machine";
        return Finding::info("members", message, on_member("one of them", "chinwag up"));
    }

    if connections.is_empty() {
        let at = |peer: &Peer| {
            let remote: Vec<Address> =
                peer.addresses.iter().filter(|address| !address.is_loopback()).copied().collect();
            let addresses = if remote.is_empty() { &peer.addresses } else { &remote };
            format!("{} at {}", peer.name, format_sockets(addresses))
        };
        let tried: Vec<String> = peers.iter().take(LISTED_PEERS_MAX).map(at).collect();
        let more = peers.len() - tried.len();
        let more = if more == 0 { String::new() } else { format!("; and {more} more") };
        let message = format!("no other member is connected; tried {}{more}", tried.join("; "));
        let hint = "if one of them has another address now: chinwag connect ADDRESS";
        return Finding::info("members", message, hint);
    }

    let count_of = |transport| {
        connections.values().filter_map(|path| path.address).filter(|at| at.transport == transport).count()
    };
    let tcp = count_of(Transport::Tcp);
    let quic = count_of(Transport::Quic);
    let relayed = match connections.len() - tcp - quic {
        0 => String::new(),
        relayed => format!(", {relayed} through a relay"),
    };
    Finding::good(
        "members",
        format!("{} connected, {tcp} by TCP and {quic} by QUIC{relayed}", connections.len()),
    )
}

/// Lists the connected members that acknowledge probes, but whose anti-entropy exchanges keep timing out.
pub(super) fn stuck_exchanges(peers: &[Peer], gauges: &Gauges) -> Option<Finding> {
    let describe = |peer: &Peer| {
        let count = gauges.stuck_exchanges.get(&peer.id).filter(|count| **count >= EXCHANGE_TIMEOUTS_MIN)?;
        Some(format!("{} ({count} in a row)", peer.name))
    };
    // The exchanges with a laptop that has just been closed time out too.
    let answering = peers.iter().filter(|peer| peer.state == MemberState::Alive);
    let connected = answering.filter(|peer| gauges.connections.contains_key(&peer.id));
    let stuck: Vec<String> = connected.filter_map(describe).take(LISTED_PEERS_MAX).collect();
    (!stuck.is_empty()).then(|| {
        let message = format!("connected, but comparisons of the state time out with {}", stuck.join(", "));
        let hint = "`chinwag doctor` there: a slow disk, a busy machine or a network that drops packets";
        Finding::warning("state", message, hint)
    })
}

/// Lists the members that have signed two versions of one write, until they are evicted.
pub(super) fn fork_findings(gauges: &Gauges, names: &BTreeMap<NodeId, String>) -> Vec<Finding> {
    let finding = |name: &String| {
        let message = format!("{name} has signed two versions of one write: its key may be stolen");
        Finding::bad("fork", message, format!("chinwag evict {name} --dry-run"))
    };
    gauges.forked.iter().filter_map(|id| names.get(id)).map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_membership::Route;
    use chinwag_net::transport::Path;

    #[test]
    fn the_count_of_online_members_names_unreplicated_writes() {
        assert_eq!(online_count_finding(Some(3), 3, 5), None);
        assert_eq!(
            online_count_finding(Some(1), 3, 0),
            Some(Finding::good("online", "1 of 3 members online"))
        );
        let alone = online_count_finding(Some(1), 3, 1).unwrap();
        assert_eq!(alone.status, CheckStatus::Info);
        assert_eq!(alone.message, "1 of 3 members online; 1 write may be only on this machine");
        assert_eq!(online_count_finding(None, 3, 0).unwrap().status, CheckStatus::Unknown);
    }

    #[test]
    fn down_members_are_named() {
        let findings = |peers: &[Peer]| Vec::from_iter(down_members_findings(peers));
        let down = |name: &str| Peer::example(name, MemberState::Down);
        assert_eq!(findings(&[Peer::example("ada", MemberState::Alive)]), []);
        assert_eq!(
            findings(&[Peer { is_unverified: true, ..down("bob") }, down("cy")]),
            [
                Finding::info("down", "cy is down", "chinwag explain cy"),
                Finding::info("down", "bob does not answer", "chinwag explain bob")
            ]
        );
        let many = &findings(&["a", "b", "c", "d", "e"].map(down))[0];
        assert_eq!(
            (many.message.as_str(), many.tries.len()),
            ("a, b, c and 2 more are down", LISTED_PEERS_MAX)
        );
    }

    #[test]
    fn timeouts_of_exchanges_are_reported_only_for_a_member_that_answers_pings() {
        let mut bob = Peer::example("bob", MemberState::Alive);
        let mut gauges = Gauges::default();
        gauges.connections.insert(bob.id, Path { route: Route::Local, address: None, dialled: true });
        gauges.stuck_exchanges.insert(bob.id, 2);
        let finding = stuck_exchanges(std::slice::from_ref(&bob), &gauges).unwrap();
        assert!(finding.message.ends_with("bob (2 in a row)"), "{finding:?}");
        bob.state = MemberState::Suspect;
        assert_eq!(stuck_exchanges(&[bob], &gauges), None);
    }

    #[test]
    fn a_member_that_signed_two_versions_of_a_write_is_reported_until_evicted() {
        let [ada, cy, evicted] = [1, 2, 3].map(|n| NodeId::from_bytes([n; 32]));
        let mut gauges = Gauges::default();
        gauges.forked.extend([cy, evicted]);
        let found = fork_findings(&gauges, &[(ada, "ada".into()), (cy, "cy".into())].into());
        assert!(matches!(&found[..], [one] if one.message.starts_with("cy has signed two")), "{found:?}");
    }
}
