//! Checks discovery on the local network.

use super::{LISTED_PEERS_MAX, Peer, is_announcement_current};
use crate::engine::{Engine, Gauges};
use chinwag_api::{Failure, Finding, human};
use chinwag_base::Address;
use chinwag_net::PORT;
use chinwag_net::mdns::{LinkStatus, MdnsStatus};
use chinwag_os::hints::{SHOW_FIREWALL, enable_multicast};
use std::time::Duration;

/// Returns one finding per interface.
pub(super) fn examine(is_enabled: bool, status: &MdnsStatus) -> Vec<Finding> {
    if !is_enabled {
        return vec![Finding::unknown(
            "multicast",
            "turned off, so members on the local network are not found automatically",
        )];
    }
    if status.links().is_empty() {
        let message = "not used: it listens on loopback only, or no interface has an address";
        return vec![Finding::unknown("multicast", message)];
    }
    status.links().iter().map(examine_interface).collect()
}

/// Names the members that announce themselves, but can't be dialled.
pub(super) async fn unreachable_findings(
    engine: &Engine,
    peers: &[Peer],
    gauges: &Gauges,
) -> Result<Vec<Finding>, Failure> {
    let query = engine.query(|node, _, now| (node.membership().announced_but_unreachable().clone(), now));
    let (unreachable, now) = query.await?;

    let mut findings = Vec::new();
    // A peer with another version has answered, and has a finding of its own.
    for peer in peers.iter().filter(|peer| !gauges.refused_versions.contains_key(&peer.id)) {
        let Some(announced) = unreachable.get(&peer.id) else { continue };
        let age = now.since(*announced);
        if is_announcement_current(age, peer.heard) {
            findings.push(firewall_finding(&peer.name, &peer.addresses, age));
        }
    }
    findings.truncate(LISTED_PEERS_MAX);
    Ok(findings)
}

fn firewall_finding(name: &str, addresses: &[Address], announced_ago: Duration) -> Finding {
    let port = addresses.iter().find(|at| !at.is_loopback()).map_or(PORT, |at| at.socket.port());
    let message = format!(
        "{name} announced itself on the local network {} ago, but dials to it fail",
        human::duration(announced_ago)
    );
    Finding::warning("firewall", message, format!("allow TCP and UDP port {port} in the firewall of {name}"))
        .hint(format!("check the firewall of this machine: {SHOW_FIREWALL}"))
}

fn examine_interface(link: &LinkStatus) -> Finding {
    let LinkStatus { ip, sent, own, others, fault } = link;
    if let Some(why) = fault {
        let hint = format!("{}, or turn it off: --mdns off", enable_multicast(*ip));
        return Finding::warning("multicast", format!("not possible on {ip}: {why}"), hint);
    }
    if *sent > 0 && *own == 0 {
        let message = format!("{sent} packets were sent on {ip}, and none was looped back");
        return Finding::warning(
            "multicast",
            message,
            "allow UDP port 5353 in this machine's packet filter, or turn it off: --mdns off",
        );
    }

    match others {
        0 if *sent == 0 => Finding::unknown("multicast", format!("nothing has been sent on {ip} yet")),
        0 => Finding::good(
            "multicast",
            format!("this machine receives its own announcements on {ip}, but none of another member yet"),
        ),
        _ => Finding::good(
            "multicast",
            format!("works on {ip}; {others} announcements of other members were received"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::CheckStatus;
    use std::net::IpAddr;

    #[test]
    fn the_multicast_check_passes_if_our_own_packets_loop_back() {
        let link = |sent, own, others, fault: Option<&str>| LinkStatus {
            ip: IpAddr::from([10, 0, 0, 1]),
            sent,
            own,
            others,
            fault: fault.map(Into::into),
        };
        let statuses = |is_enabled, status: &MdnsStatus| {
            let findings = examine(is_enabled, status);
            assert!(findings.iter().all(|f| f.status.needs_action() != f.tries.is_empty()), "{findings:?}");
            findings.iter().map(|f| f.status).collect::<Vec<_>>()
        };

        let all = MdnsStatus::new(vec![
            link(3, 2, 0, None),
            link(3, 0, 0, None),
            link(0, 0, 0, Some("no route")),
            link(0, 0, 0, None),
        ]);
        assert_eq!(
            statuses(true, &all),
            [CheckStatus::Good, CheckStatus::Warning, CheckStatus::Warning, CheckStatus::Unknown]
        );
        assert_eq!(statuses(false, &all), [CheckStatus::Unknown]);
        assert_eq!(statuses(true, &MdnsStatus::default()), [CheckStatus::Unknown]);
    }
}
