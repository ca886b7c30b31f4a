//! Checks discovery on the local network.

use super::LISTED_PEERS_MAX;
use chinwag_api::Finding;
use chinwag_net::mdns::{LinkStatus, MdnsStatus};
use chinwag_os::hints::enable_multicast;

/// Returns one finding per interface, and one for members that announce themselves but can't be dialed.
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
    let mut findings: Vec<Finding> = status.links().iter().map(examine_interface).collect();
    if !status.unreachable().is_empty() {
        let peers: Vec<String> =
            status.unreachable().iter().take(LISTED_PEERS_MAX).map(|(peer, _)| peer.short()).collect();
        let message = format!(
            "{} members announce themselves on the local network, but no connection to them can be opened: {}",
            status.unreachable().len(),
            peers.join(", ")
        );
        findings.push(Finding::warning(
            "multicast",
            message,
            "`chinwag doctor` on those machines; --log chinwag=debug logs each attempt here",
        ));
    }
    findings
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
            format!("this machine hears itself on {ip}; no other member has been heard there"),
        ),
        _ => Finding::good(
            "multicast",
            format!("works on {ip}; {others} announcements of other members were heard"),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::CheckStatus;
    use chinwag_base::{Moment, NodeId};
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
        let unconnected = MdnsStatus::new(
            vec![link(1, 1, 5, None)],
            vec![(NodeId::from_bytes([3; 32]), Moment::from_millis(0))],
        );
        assert_eq!(statuses(true, &unconnected), [CheckStatus::Good, CheckStatus::Warning]);
    }
}
