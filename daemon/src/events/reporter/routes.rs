//! Logs when a member becomes relayed, and when it is direct again.
//!
//! Many connections begin on a relay, and become direct within seconds. So a route is logged only once it has
//! lasted. A member that goes offline keeps its logged route: a laptop that wakes behind the same relay every
//! morning is logged once.

use crate::events::LogEvent;
use crate::roster::Names;
use chinwag_base::NodeId;
use chinwag_membership::{Membership, Route};
use std::collections::BTreeMap;

/// The samples in a row, one a second, that make a route worth a line. They cover the first two attempts at
/// hole punching. A time would not do: it passes during a sleep too, after which the connections are stale.
const SAMPLES_MIN: u32 = 10;

/// The relay of a connection; `None` for a direct one.
type Via = Option<NodeId>;

#[derive(Debug, Default)]
pub(super) struct RouteLog {
    /// The relay of each member that the log has last shown as relayed.
    logged: BTreeMap<NodeId, NodeId>,
    /// The routes that differ from the log, each with its number of samples.
    pending: BTreeMap<NodeId, (Via, u32)>,
}

impl RouteLog {
    /// Samples the routes, and returns the lines that are due. Call it once a second.
    pub(super) fn lines(&mut self, membership: &Membership, names: &Names) -> Vec<LogEvent> {
        self.logged.retain(|peer, _| membership.is_member(peer));
        let alive = membership.connected().filter(|peer| membership.is_alive(peer));
        let routes = alive.map(|peer| match membership.route(&peer) {
            Some(Route::Relay(relay)) => (peer, Some(relay)),
            Some(Route::Local | Route::Internet) | None => (peer, None),
        });
        let line = |(peer, via): (NodeId, Via)| {
            let peer = names.label(&peer);
            match via {
                Some(relay) => LogEvent::ConnectionRelayed { peer, relay: names.label(&relay) },
                None => LogEvent::ConnectionDirect { peer },
            }
        };
        self.sample(routes).into_iter().map(line).collect()
    }

    /// Takes the routes of the connected members, and returns those that have changed and lasted.
    fn sample(&mut self, routes: impl Iterator<Item = (NodeId, Via)>) -> Vec<(NodeId, Via)> {
        let earlier = std::mem::take(&mut self.pending);
        let mut changes = Vec::new();
        for (peer, via) in routes {
            if self.logged.get(&peer).copied() == via {
                continue;
            }
            let same = earlier.get(&peer).filter(|(before, _)| *before == via);
            let samples = same.map_or(1, |(_, samples)| samples + 1);
            if samples < SAMPLES_MIN {
                self.pending.insert(peer, (via, samples));
                continue;
            }
            match via {
                Some(relay) => self.logged.insert(peer, relay),
                None => self.logged.remove(&peer),
            };
            changes.push((peer, via));
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOB: NodeId = NodeId::from_bytes([1; 32]);
    const ADA: Via = Some(NodeId::from_bytes([2; 32]));
    const EVE: Via = Some(NodeId::from_bytes([3; 32]));
    const DIRECT: Via = None;

    /// The routes that are logged while bob has this route for some seconds.
    fn connected(log: &mut RouteLog, via: Via, seconds: u32) -> Vec<Via> {
        (0..seconds).flat_map(|_| log.sample([(BOB, via)].into_iter())).map(|(_, via)| via).collect()
    }

    #[test]
    fn each_lasting_change_is_logged_once() {
        let mut log = RouteLog::default();
        assert_eq!(connected(&mut log, DIRECT, 60), []);
        for via in [ADA, EVE, DIRECT] {
            assert_eq!(connected(&mut log, via, 60), [via]);
        }
    }

    #[test]
    fn a_route_that_does_not_last_is_not_logged() {
        let mut log = RouteLog::default();
        for via in [ADA, DIRECT, ADA, EVE, ADA, DIRECT] {
            assert_eq!(connected(&mut log, via, SAMPLES_MIN - 1), []);
        }
    }

    #[test]
    fn a_disconnect_is_no_change_of_route() {
        let mut log = RouteLog::default();
        assert_eq!(connected(&mut log, ADA, 60), [ADA]);
        for via in [ADA, DIRECT, DIRECT] {
            assert_eq!(log.sample(std::iter::empty()), []);
            assert_eq!(connected(&mut log, via, SAMPLES_MIN - 1), []);
        }
        assert_eq!(connected(&mut log, ADA, 60), []);
    }
}
