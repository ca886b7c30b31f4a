//! Checks discovery on the local network.

use super::LISTED_PEERS_MAX;
use crate::engine::{Engine, Gauges};
use chinwag_api::{Failure, Finding, human};
use chinwag_base::{Address, NodeId};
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

/// Names the peers that announce themselves, but can't be dialled.
pub(super) async fn unreachable_findings(
    engine: &Engine,
    status: &MdnsStatus,
    gauges: &Gauges,
) -> Result<Vec<Finding>, Failure> {
    let mut unreachable = status.unreachable().to_vec();
    // Such a peer has answered, and has a finding of its own.
    unreachable.retain(|(peer, _)| !gauges.refused_versions.contains_key(peer));
    let findings = engine.query(move |node, reporter, now| {
        let mut findings = Vec::new();
        let mut strangers = Vec::new();
        for (peer, announced) in unreachable {
            let age = now.since(announced);
            match node.membership().member(now, &peer) {
                Some(member) => {
                    findings.push(firewall_finding(&reporter.name(&peer), &member.addresses, age))
                }
                None => strangers.push(peer),
            }
        }
        findings.truncate(LISTED_PEERS_MAX);
        findings.extend(strangers_finding(&strangers));
        findings
    });
    Ok(findings.await?)
}

fn firewall_finding(name: &str, addresses: &[Address], announced_ago: Duration) -> Finding {
    let port = addresses.iter().find(|at| !at.is_loopback()).map_or(PORT, |at| at.socket.port());
    let message = format!(
        "{name} announced itself on the local network {} ago, but dials to it fail, probably at a firewall",
        human::duration(announced_ago)
    );
    Finding::warning("firewall", message, format!("allow TCP and UDP port {port} in the firewall of {name}"))
        .hint(format!("check the firewall of this machine: {SHOW_FIREWALL}"))
}

/// A peer that isn't in the list of members may be a new one, but also one that was evicted and is refused.
fn strangers_finding(strangers: &[NodeId]) -> Option<Finding> {
    if strangers.is_empty() {
        return None;
    }
    let ids: Vec<String> = strangers.iter().take(LISTED_PEERS_MAX).map(NodeId::short).collect();
    let message = format!(
        "unknown peers announce this overlay on the local network, but no connection to them can be opened: {}",
        ids.join(", ")
    );
    let hint = "`chinwag doctor` on those machines; --log chinwag=debug logs each attempt here";
    Some(Finding::warning("multicast", message, hint))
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
        let status = |links| MdnsStatus::new(links, Vec::new());
        let statuses = |is_enabled, status: &MdnsStatus| {
            let findings = examine(is_enabled, status);
            assert!(findings.iter().all(|f| f.status.needs_action() != f.tries.is_empty()), "{findings:?}");
            findings.iter().map(|f| f.status).collect::<Vec<_>>()
        };
        let all = status(vec![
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
