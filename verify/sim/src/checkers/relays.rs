//! Members that can reach a sound relay server are connected, and show each other as alive.
//!
//! The rule applies [`SETTLE_TIME`] after the last fault of a host or a server has begun or ended, whatever the
//! other servers do. It doesn't depend on the idle budget of dials, because the member that arrives last at a
//! server dials the others.

use super::Checker;
use super::paths::{Paths, is_fault};
use super::quiet_links::QuietLinks;
use crate::observation::{Fact, Host, Observation};
use crate::plan::RelayMode;
use chinwag_base::Moment;
use chinwag_membership::QUIET_VERDICT_DELAY;
use std::collections::BTreeSet;
use std::time::Duration;

pub const APPLIED: &str = "pairs that had to meet at a relay server";
/// An idle member notices at its next ping, within 20 s, that a server has lost its connection.
pub const SETTLE_TIME: Duration = Duration::from_secs(35);
/// A failure across a quiet link is noticed later. No drawn outage is so long that a metered member slows its
/// dials of the server.
pub(super) const METERED_SETTLE_TIME: Duration = SETTLE_TIME.saturating_add(QUIET_VERDICT_DELAY);

#[derive(Debug, Default)]
pub(super) struct Relays {
    sound: BTreeSet<usize>,
    paths: Paths,
    quiet_links: QuietLinks,
    removed: BTreeSet<Host>,
    last_fault: Moment,
    /// The pairs that were judged since the last fault, and those of them that have failed.
    judged: BTreeSet<(Host, Host)>,
    failed: BTreeSet<(Host, Host)>,
    applied: u64,
}

impl Relays {
    fn must_have_met(&self, one: Host, other: Host, now: Moment) -> bool {
        let is_present = |host| self.paths.is_online(host) && !self.removed.contains(&host);
        let is_quiet = self.quiet_links.was_quiet(one, other, self.last_fault);
        let is_calm = now.since(self.last_fault) >= if is_quiet { METERED_SETTLE_TIME } else { SETTLE_TIME };
        one != other && is_calm && !self.sound.is_empty() && is_present(one) && is_present(other)
    }
}

impl Checker for Relays {
    fn name(&self) -> &'static str {
        "relays"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        let now = observation.at;
        // An eviction ends the circuits through that member.
        let is_eviction =
            matches!(observation.fact, Fact::Evicted { about, .. } if self.removed.insert(about));
        if is_eviction || is_fault(&observation.fact) {
            self.last_fault = now;
            self.judged.clear();
            self.failed.clear();
        }
        self.paths.observe(&observation.fact);
        self.quiet_links.observe(observation);

        match observation.fact {
            Fact::RelayChanged { relay, mode: RelayMode::Sound } => _ = self.sound.insert(relay),
            Fact::RelayChanged { relay, .. } => _ = self.sound.remove(&relay),
            Fact::PeersReached { host, ref reached } => {
                for peer in Vec::from_iter(self.paths.hosts().filter(|it| self.must_have_met(host, *it, now)))
                {
                    self.applied += u64::from(self.judged.insert((host, peer)));
                    if !reached.contains(&peer) && self.failed.insert((host, peer)) {
                        let calm = now.since(self.last_fault);
                        violations
                            .push(format!("{host} doesn't reach {peer} {calm:.1?} after the last fault"));
                    }
                }
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![(APPLIED, self.applied)]
    }
}
