//! Checks the connections to the overlay's relay servers.

use crate::ops::relays::ExaminedRelay;
use chinwag_api::{Finding, RelayState};
use chinwag_base::address::Transport;
use chinwag_net::transport::DialFailure;
use chinwag_net::transport::admission::RefusalReason;

const CHECK: &str = "relay";

pub(super) fn finding(examined: &ExaminedRelay) -> Finding {
    let ExaminedRelay { relay, address, .. } = examined;
    let remove = format!("chinwag relay remove {address}");
    if relay.added_by_evicted {
        let message = format!("{address} was added by a machine that has been evicted");
        return Finding::warning(CHECK, message, format!("if you don't know that server: {remove}"))
            .hint(format!("to keep it: chinwag relay add {address}"));
    }
    match relay.state {
        RelayState::Connected | RelayState::Unused => connection_finding(examined),
        _ => connection_finding(examined).hint(format!("if the address is wrong or outdated: {remove}")),
    }
}

fn connection_finding(examined: &ExaminedRelay) -> Finding {
    let ExaminedRelay { relay, address, failure } = examined;
    let port = address.port();
    let message = format!("{address} is {}", relay.describe());
    let serve = format!("chinwag relay serve {}", relay.code);
    let firewall = format!("allow TCP and UDP port {port} in that server's firewall");

    match (relay.state, failure) {
        (RelayState::Connected, _) => match relay.connected_at {
            // TCP is the first choice on a private network.
            Some(at) if at.transport == Transport::Tcp && at.is_public() => Finding::info(
                CHECK,
                format!("{message}: UDP seems blocked, so connections to members may stay relayed"),
                format!(
                    "allow UDP port {port} in the server's firewall, and in that of this network; the daemon tries it again within ten minutes"
                ),
            ),
            _ => Finding::good(CHECK, message),
        },
        (RelayState::Unused, _) => Finding::info(CHECK, message, "chinwag relay list"),
        (_, Some(DialFailure::Unresolved(_))) => {
            Finding::warning(CHECK, message, "check the name's DNS record, and that this machine is online")
        }
        (_, Some(DialFailure::WrongPeer(_))) => {
            Finding::warning(CHECK, message, format!("on the server, run this in its place: {serve}"))
        }
        (_, Some(DialFailure::Denied(RefusalReason::Version { .. }))) => {
            Finding::warning(CHECK, message, "install the same release of chinwag on the server and here")
        }
        (_, Some(DialFailure::Refused)) => {
            Finding::warning(CHECK, message, format!("on the server: {serve}")).hint(firewall)
        }
        _ => {
            let message = if failure.is_some() { message } else { format!("{address} has not answered yet") };
            Finding::warning(CHECK, message, firewall).hint(format!("check that it runs there: {serve}"))
        }
    }
}
