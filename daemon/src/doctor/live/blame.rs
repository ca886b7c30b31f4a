//! Decides which part of the way to the members is blamed.
//!
//! That way has four parts: this machine, its network, the relay, and the member. For example, a laptop
//! without Wi-Fi sees its relay and all members fail, although they are well. So the parts are judged from
//! near to far. Only the first one that fails gets hints, and a part that answers gets none.
//!
//! | what is known | the hints are about |
//! |---|---|
//! | this machine has no route | its cable and its Wi-Fi |
//! | nothing on the internet answers | the network, and then the relay, because both fail in the same way |
//! | the internet answers, but no relay is connected | the relay |
//! | a relay is connected, or there is none | the member |

use super::hosts::Lookup;
use super::{hosts, members, relays};
use crate::ops::relays::ExaminedRelay;
use chinwag_api::{Finding, RelayState};

const NETWORK_HINT: &str = "open any web page here, to see whether this network works or needs a login";

/// How far this machine is known to reach.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Contact {
    /// The system has no route.
    NoRoute,
    /// No member answers.
    #[default]
    Silent,
    /// Only members in this network answer, as they also do behind a captive portal.
    LocalNetwork,
    /// A member across the internet answers, or a relay does.
    Internet,
}

/// What the checks of this machine and of the members have found.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Evidence {
    pub(super) contact: Contact,
    /// Whether this daemon can't use UDP.
    pub(super) has_udp_fault: bool,
    /// Whether a member doesn't answer, for an unknown reason.
    pub(super) is_member_silent: bool,
    /// Whether a member has shut its daemon down.
    pub(super) is_member_stopped: bool,
    /// Whether this member has a relay or a folder for mail.
    pub(super) has_carrier: bool,
}

/// The findings about the relays, the members' DNS names, and the causes of a member's silence.
pub(super) fn findings(evidence: Evidence, examined: &[ExaminedRelay], lookups: &[Lookup]) -> Vec<Finding> {
    let contact =
        if examined.iter().any(relays::has_answered) { Contact::Internet } else { evidence.contact };
    if contact == Contact::NoRoute {
        return examined.iter().map(relays::unchecked_finding).collect();
    }

    let network_hint = (contact != Contact::Internet).then_some(NETWORK_HINT);
    let is_relay_connected = examined.iter().any(|it| it.relay.state == RelayState::Connected);

    let mut findings = Vec::new();
    for relay in examined {
        let is_another_connected = examined
            .iter()
            .any(|other| other.address != relay.address && other.relay.state == RelayState::Connected);
        findings.extend(relays::eviction_finding(relay, is_another_connected));
        if relay.relay.state == RelayState::Connected {
            findings.push(relays::connected_finding(relay, evidence.has_udp_fault));
        } else {
            findings.push(relays::unconnected_finding(relay, is_another_connected, network_hint));
        }
    }
    findings.extend(lookups.iter().map(|lookup| hosts::finding(lookup, network_hint)));

    let is_relay_blamed = !examined.is_empty() && !is_relay_connected;
    if evidence.is_member_silent && !is_relay_blamed {
        findings.push(members::causes_finding(network_hint.filter(|_| contact == Contact::Silent)));
    }
    if !evidence.has_carrier && (evidence.is_member_silent || evidence.is_member_stopped) {
        // The advice would make a thief's relay the overlay's own.
        let trusted =
            examined.iter().find(|it| it.relay.state == RelayState::Connected && !it.relay.added_by_evicted);
        findings.extend(trusted.map(|it| members::cures_finding(&it.relay.address)));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::CheckStatus;
    use chinwag_base::{HostAddress, NodeId};
    use chinwag_net::dns::LookupError;
    use chinwag_net::transport::DialFailure;
    use chinwag_net::transport::admission::RefusalReason;

    /// A relay whose last dial has ended with `failure`, or that is connected.
    fn relay(address: &str, failure: Option<DialFailure>) -> ExaminedRelay {
        let state = if failure.is_some() { "unreachable" } else { "connected" };
        let relay =
            serde_json::json!({"address": address, "code": "cwrelay-X", "added_by": [], "state": state});
        ExaminedRelay {
            relay: serde_json::from_value(relay).unwrap(),
            address: address.parse().unwrap(),
            failure,
        }
    }

    fn silent_relay() -> ExaminedRelay {
        relay("old.example.org", Some(DialFailure::TimedOut))
    }

    fn silent_member(contact: Contact) -> Evidence {
        Evidence { contact, is_member_silent: true, ..Evidence::default() }
    }

    fn unresolved_name() -> Lookup {
        Lookup {
            member: Some("pi".into()),
            host: HostAddress { name: "home.example.org".parse().unwrap(), port: 7171 },
            answer: Err(LookupError::Failed("no such name".into())),
        }
    }

    fn checks(findings: &[Finding]) -> Vec<&str> {
        findings.iter().map(|finding| finding.check.as_str()).collect()
    }

    fn hints(findings: &[Finding]) -> String {
        Vec::from_iter(findings.iter().map(|finding| finding.tries.join("\n"))).join("\n")
    }

    #[test]
    fn a_machine_without_a_route_blames_no_relay_name_or_member() {
        let found = findings(silent_member(Contact::NoRoute), &[silent_relay()], &[unresolved_name()]);
        assert_eq!(checks(&found), ["relay"]);
        assert_eq!(found[0].status, CheckStatus::Unknown);
        assert_eq!(hints(&found), "");
    }

    #[test]
    fn the_network_comes_before_the_relay_and_the_name_until_the_internet_answers() {
        for (contact, is_doubted) in
            [(Contact::Silent, true), (Contact::LocalNetwork, true), (Contact::Internet, false)]
        {
            let found = findings(silent_member(contact), &[silent_relay()], &[unresolved_name()]);
            assert_eq!(checks(&found), ["relay", "dns"], "the member is not blamed");
            for finding in &found {
                assert_eq!(finding.tries[0] == NETWORK_HINT, is_doubted, "{finding:?}");
            }
        }
    }

    #[test]
    fn a_server_that_has_answered_clears_the_network_and_its_firewall() {
        let other_code = DialFailure::WrongPeer(NodeId::from_bytes([1; 32]));
        for failure in [other_code, DialFailure::Denied(RefusalReason::Foreign)] {
            let found = findings(silent_member(Contact::Silent), &[relay("a.example", Some(failure))], &[]);
            assert_eq!(found[0].status, CheckStatus::Warning);
            let hints = hints(&found);
            assert!(!hints.contains(NETWORK_HINT) && !hints.contains("firewall"), "{hints}");
        }
    }

    #[test]
    fn a_connected_relay_leaves_the_blame_to_the_member_and_names_the_cures() {
        let connected = [relay("a.example", None)];
        let found = findings(silent_member(Contact::Silent), &connected, &[]);
        assert_eq!(checks(&found), ["relay", "causes", "cures"]);
        assert!(!hints(&found).contains(NETWORK_HINT), "{found:?}");

        let stopped = Evidence { is_member_stopped: true, ..Evidence::default() };
        assert_eq!(checks(&findings(stopped, &connected, &[])), ["relay", "cures"]);
        assert!(hints(&findings(stopped, &connected, &[])).contains("--mail"));
        assert_eq!(checks(&findings(Evidence { has_carrier: true, ..stopped }, &connected, &[])), ["relay"]);
        assert_eq!(checks(&findings(Evidence::default(), &connected, &[])), ["relay"]);
    }

    #[test]
    fn without_a_relay_the_network_is_a_cause_only_if_no_member_answers() {
        for (contact, is_doubted) in [(Contact::Silent, true), (Contact::LocalNetwork, false)] {
            let found = findings(silent_member(contact), &[], &[]);
            assert_eq!(checks(&found), ["causes"]);
            assert_eq!(hints(&found).contains(NETWORK_HINT), is_doubted, "{found:?}");
        }
    }

    #[test]
    fn the_removal_of_a_relay_is_suggested_only_while_another_one_is_connected() {
        let of_evicted = || {
            let mut examined = relay("old.example.org", None);
            examined.relay.added_by_evicted = true;
            examined
        };
        let evidence = silent_member(Contact::Internet);
        for (alone, beside_another) in [(silent_relay(), silent_relay()), (of_evicted(), of_evicted())] {
            let advice = hints(&findings(evidence, &[alone], &[]));
            assert!(advice.contains("relay add HOST") && !advice.contains("relay remove"), "{advice}");

            let advice = hints(&findings(evidence, &[relay("new.example.org", None), beside_another], &[]));
            assert!(advice.contains("chinwag relay remove old.example.org"), "{advice}");
        }
    }

    #[test]
    fn a_daemon_without_udp_does_not_blame_the_firewall_of_its_relay() {
        for (has_udp_fault, status) in [(false, CheckStatus::Info), (true, CheckStatus::Good)] {
            let mut by_tcp = relay("a.example", None);
            by_tcp.relay.connected_at = Some("/ip4/203.0.113.10/tcp/7171".parse().unwrap());
            let found = findings(Evidence { has_udp_fault, ..Evidence::default() }, &[by_tcp], &[]);
            assert_eq!(found[0].status, status);
        }
    }
}
