//! The lines about this machine's network and its relays.
//!
//! A laptop loses its addresses and its relay with each sleep, and gets them back seconds after it wakes. That is
//! `debug`. The default log has a machine that is awake without a route, and warns of a relay that stays away.

use crate::events::{LogEvent, LogLine};
use chinwag_api::event::Level;
use chinwag_base::relay::RelayAddress;
use chinwag_base::{Moment, NodeId};
use chinwag_membership::{RelayState, RelayStatus};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// The time after a sleep in which the Wi-Fi may still be coming up.
const WAKING_TIME: Duration = Duration::from_secs(30);
/// The samples in a row, one a second, after which an unreachable relay gets a warning. Its server may reboot in
/// less. A time would not do, because it passes during a sleep too.
const OUTAGE_SAMPLES_MIN: u32 = 60;

#[derive(Debug, Default)]
pub(super) struct NetworkLog {
    waking_until: Moment,
    /// Whether the default log's last word is that this machine has no route.
    has_logged_no_route: bool,
    /// The addresses that went with the last route, if only the debug log has that because of a waking.
    unlogged_loss: Option<Vec<String>>,
    relays: BTreeMap<NodeId, Relay>,
}

#[derive(Debug, Default)]
struct Relay {
    /// Whether the default log's last word is that the relay is connected.
    is_logged_connected: bool,
    /// The samples in a row in which it was unreachable although this machine had a network.
    outage_samples: u32,
    has_warned: bool,
    /// The reason of the last failed dial. The node gets only the kind of a failure.
    failure: Option<String>,
}

impl NetworkLog {
    pub(super) fn on_waking(&mut self, now: Moment) {
        self.waking_until = now + WAKING_TIME;
        self.restart_outages();
    }

    fn restart_outages(&mut self) {
        self.relays.values_mut().for_each(|relay| relay.outage_samples = 0);
    }

    pub(super) fn change_line(
        &mut self,
        now: Moment,
        lost: &[IpAddr],
        gained: &[IpAddr],
        no_route: bool,
    ) -> LogLine {
        self.restart_outages();
        let is_news = no_route != self.has_logged_no_route && (!no_route || now >= self.waking_until);
        if is_news {
            self.has_logged_no_route = no_route;
        }
        let [lost, gained] = [lost, gained].map(|ips| ips.iter().map(ToString::to_string).collect());
        self.unlogged_loss = (no_route && !self.has_logged_no_route).then(|| Vec::clone(&lost));
        let level = if is_news { Level::Info } else { Level::Debug };
        LogLine::at(level, LogEvent::NetworkChanged { lost, gained, no_route })
    }

    /// The line for a machine whose network hasn't returned after a sleep.
    pub(super) fn late_loss_line(&mut self, now: Moment) -> Option<LogLine> {
        let lost = self.unlogged_loss.take_if(|_| now >= self.waking_until)?;
        self.has_logged_no_route = true;
        Some(LogLine::at(Level::Info, LogEvent::NetworkChanged { lost, gained: Vec::new(), no_route: true }))
    }

    pub(super) fn set_relay_failure(&mut self, relay: NodeId, why: String) {
        self.relays.entry(relay).or_default().failure = Some(why);
    }

    pub(super) fn lost_line(&self, relay: &NodeId, address: &RelayAddress) -> LogLine {
        let why = self.relays.get(relay).and_then(|relay| relay.failure.clone());
        LogEvent::RelayLost { address: address.to_string(), why }.into()
    }

    pub(super) fn connected_line(&mut self, relay: NodeId, address: &RelayAddress) -> LogLine {
        let before = self.relays.insert(relay, Relay { is_logged_connected: true, ..Relay::default() });
        let level = if before.is_some_and(|it| it.is_logged_connected) { Level::Debug } else { Level::Info };
        LogLine::at(level, LogEvent::RelayConnected { address: address.to_string() })
    }

    /// Returns the warnings that are due. Call it once a second.
    pub(super) fn sample(&mut self, relays: &[RelayStatus], has_network: impl Fn() -> bool) -> Vec<LogEvent> {
        self.relays.retain(|id, _| relays.iter().any(|relay| relay.id == *id));
        let mut warnings = Vec::new();
        for RelayStatus { id, address, .. } in relays.iter().filter(|it| it.state == RelayState::Unreachable)
        {
            let relay = self.relays.entry(*id).or_default();
            if relay.has_warned {
                continue;
            }
            relay.outage_samples = if has_network() { relay.outage_samples + 1 } else { 0 };
            if relay.outage_samples >= OUTAGE_SAMPLES_MIN {
                relay.has_warned = true;
                relay.is_logged_connected = false;
                let why = relay.failure.clone();
                warnings.push(LogEvent::RelayUnreachable { address: address.to_string(), why });
            }
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELAY: NodeId = NodeId::from_bytes([1; 32]);

    fn address() -> RelayAddress {
        "relay.example.org".parse().unwrap()
    }

    /// The number of warnings while the relay is unreachable for some seconds.
    fn outage(log: &mut NetworkLog, seconds: u32, has_network: bool) -> usize {
        let relays = [RelayStatus {
            id: RELAY,
            address: address(),
            state: RelayState::Unreachable,
            is_dialling: false,
        }];
        (0..seconds).map(|_| log.sample(&relays, || has_network).len()).sum()
    }

    #[test]
    fn a_relay_gets_one_warning_after_a_minute_with_a_network_and_then_its_end() {
        let log = &mut NetworkLog::default();
        assert_eq!(log.connected_line(RELAY, &address()).level(), Level::Info);
        assert_eq!([outage(log, 600, false), outage(log, 59, true)], [0, 0]);
        log.on_waking(Moment::ZERO);
        assert_eq!(outage(log, 59, true), 0);
        assert_eq!(log.connected_line(RELAY, &address()).level(), Level::Debug);

        assert_eq!([outage(log, 60, true), outage(log, 600, true)], [1, 0]);
        log.on_waking(Moment::ZERO);
        assert_eq!(outage(log, 600, true), 0);
        assert_eq!(log.connected_line(RELAY, &address()).level(), Level::Info);
    }

    #[test]
    fn the_default_log_has_only_a_machine_that_loses_its_route_while_it_is_awake() {
        let mut log = NetworkLog::default();
        log.on_waking(Moment::ZERO);
        let mut levels = |at, changes: &[bool]| {
            Vec::from_iter(changes.iter().map(|no_route| log.change_line(at, &[], &[], *no_route).level()))
        };
        assert_eq!(levels(Moment::ZERO, &[true, false]), [Level::Debug; 2]);
        assert_eq!(
            levels(Moment::ZERO + WAKING_TIME, &[false, true, true, false]),
            [Level::Debug, Level::Info, Level::Debug, Level::Info]
        );
        assert!(log.late_loss_line(Moment::ZERO + WAKING_TIME).is_none());
    }

    #[test]
    fn a_route_that_stays_away_after_a_waking_is_logged_once_and_so_is_its_return() {
        let mut log = NetworkLog::default();
        log.on_waking(Moment::ZERO);
        log.change_line(Moment::ZERO, &[], &[], true);
        let late = Moment::ZERO + WAKING_TIME;
        assert_eq!(
            [Moment::ZERO, late, late].map(|at| log.late_loss_line(at).is_some()),
            [false, true, false]
        );
        assert_eq!(log.change_line(late, &[], &[], false).level(), Level::Info);
    }
}
