//! A node must report when its state differs from a connected peer's and sync makes no progress,
//! whatever the cause.

use super::Checker;
use crate::observation::{Fact, Host, Observation};
use chinwag_base::{Digest, Moment};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time limit for a node to report a stuck sync: its own threshold of a minute,
/// plus a few rounds to notice the difference.
const REPORTED_WITHIN: Duration = Duration::from_secs(70);
/// A difference is observed once a second. After a gap longer than this, the checker counts a new difference.
const GAP_MAX: Duration = Duration::from_millis(1_500);
/// A host learns of the last progress by an exchange, which may wait behind long frames for this time.
const LONG_FRAMES_MAX: Duration = Duration::from_secs(40);

/// Tracks how long the states of connected hosts differ without progress.
#[derive(Debug, Default)]
pub struct LastingDifference {
    /// The current state differences, keyed by host and peer.
    differences: BTreeMap<(Host, Host), Difference>,
    /// The pairs (host, peer) for which the host's current process has reported a stuck sync.
    reported: BTreeSet<(Host, Host)>,
    checked: u64,
}

#[derive(Debug)]
struct Difference {
    states: Digest,
    since: Moment,
    /// How long after `since` a long frame was still on its way between the two hosts.
    delay: Duration,
    seen: Moment,
}

impl Checker for LastingDifference {
    fn name(&self) -> &'static str {
        "lasting-difference"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at;
        match observation.fact {
            Fact::Started { host } => self.reported.retain(|(observer, _)| *observer != host),
            Fact::TimeSkipped { .. } => self.differences.clear(),
            Fact::DifferenceReported { host, peer } => _ = self.reported.insert((host, peer)),
            Fact::BytesArrived { host, from } => {
                for pair in [(host, from), (from, host)] {
                    if let Some(difference) = self.differences.get_mut(&pair)
                        && now.since(difference.since) <= LONG_FRAMES_MAX
                    {
                        difference.delay = now.since(difference.since);
                    }
                }
            }
            Fact::Differs { host, peer, states } => {
                let new = || Difference { states, since: now, delay: Duration::ZERO, seen: now };
                let difference = self.differences.entry((host, peer)).or_insert_with(new);
                if difference.states != states || now.since(difference.seen) > GAP_MAX {
                    *difference = new();
                }

                let due = difference.since + difference.delay + REPORTED_WITHIN;
                if std::mem::replace(&mut difference.seen, now) < due && due <= now {
                    self.checked += 1;
                    if !self.reported.contains(&(host, peer)) {
                        violations.push(format!(
                            "{host} has differed from {peer} for {REPORTED_WITHIN:?} without a report"
                        ));
                    }
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![("lasting differences", self.checked)]
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    const HOSTS: (Host, Host) = (Host(0), Host(1));

    /// Counts the violations when two hosts differ for 100 s. `states` gives the digest at each second, and
    /// the fact `other` occurs halfway.
    fn violations(states: fn(u64) -> u8, other: Fact) -> usize {
        let (host, peer) = HOSTS;
        let differs = |s| (s * 1_000, Fact::Differs { host, peer, states: Digest::of("", &[states(s)]) });
        let history = (0..50).map(differs).chain([(50_000, other)]).chain((50..100).map(differs));
        run_checker(&mut LastingDifference::default(), history).len()
    }

    #[test]
    fn an_unreported_stuck_sync_between_connected_hosts_is_a_violation() {
        let (host, peer) = HOSTS;
        assert_eq!(violations(|_| 0, Fact::Healed), 1);
        assert_eq!(violations(|_| 0, Fact::DifferenceReported { host, peer }), 0);
        assert_eq!(violations(|second| (second / 60) as u8, Fact::Healed), 0, "it has made progress");
    }
}
